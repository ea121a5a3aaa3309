//! The command line. The doc comments of the arguments are their `--help`.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Parser, Subcommand};
use clap_complete::Shell;
use warlock_admin::shared::duration;
use warlock_resp::units::parse_size;

use crate::time::Time;

const EXAMPLES: &str = "\
Examples:
  sudo warlock-archive setup s3://backups/warlock --key-out archive.key
  sudo warlock-archive setup s3://backups/warlock --encrypt-to age1...
  warlock-archive list s3://backups/warlock
  warlock-archive verify s3://backups/warlock --key archive.key
  warlock-archive get s3://backups/warlock --key archive.key newest.backup

Stores:
  s3://BUCKET/FOLDER     AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION,
                         and AWS_ENDPOINT_URL for a store other than Amazon's
  gs://BUCKET/FOLDER     GOOGLE_APPLICATION_CREDENTIALS
  az://CONTAINER/FOLDER  AZURE_STORAGE_ACCOUNT_NAME, AZURE_STORAGE_ACCOUNT_KEY
  file:///FOLDER
  Without credentials, the role of the machine or the pod is used.

Exit status:
  0   Success.
  1   The command was refused, or the archive lacks what it needs.
  2   The command line is invalid.
  3   The store or the cluster cannot be reached.
  9   get, verify: The state is whole, but the archive lacks the key of the CA.
  13  The cluster refused the login.";

/// Copy the log of a Warlock cluster to object storage, and get a backup of any moment back.
#[derive(Debug, Parser)]
#[command(name = "warlock-archive", version = env!("VERSION_AND_COMMIT"), after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// Print exactly one JSON object; for run, one for each line.
    #[arg(long, global = true)]
    pub(crate) json: bool,

    #[command(subcommand)]
    pub(crate) action: Action,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Test the store, and start the service warlock-archive on this machine.
    ///
    /// Run it as root on every machine: on the first with --key-out, and on the others as the first
    /// prints it. It saves its arguments and the variables of the store in
    /// /etc/warlock/archive.env. sudo drops those variables, unless it has --preserve-env.
    Setup(Setup),
    /// Copy the log to the store until the process is stopped. The service runs this.
    ///
    /// It may run on every machine. One process works at a time, and another takes over if it
    /// fails. It needs the rights of a backup.
    Run(Run),
    /// List the periods that can be restored.
    List {
        /// The URL of the archive.
        #[arg(env = "WARLOCK_ARCHIVE_STORE", hide_env_values = true)]
        store: String,
    },
    /// Write the state of some moment as an ordinary backup.
    ///
    /// `warlock-admin init --restore` starts a cluster from it, and `warlock-admin import --match`
    /// copies some of its keys into a cluster that serves.
    Get(Get),
    /// Restore the newest state without a cluster, and check every object of the archive.
    Verify(Restore),
    /// Make a key, and print its public half.
    Keygen {
        /// The new file for the private key.
        file: PathBuf,
    },
    /// Print the completion script for a shell.
    Completions { shell: Shell },
    /// Write the manual pages into a directory.
    #[command(hide = true)]
    Man { directory: PathBuf },
}

#[derive(Debug, Args)]
#[command(mut_group("sealing", |group| group.arg("key_out")))]
pub(crate) struct Setup {
    /// Make the key of a new archive, and write it into this file. Move the file off the machine:
    /// only `get` and `verify` need it, and nothing can be restored without it.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) run: Run,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("sealing").required(true).args(["encrypt_to", "plain"]))]
pub(crate) struct Run {
    /// The URL of the archive, such as s3://backups/warlock or file:///mnt/backups/warlock.
    #[arg(env = "WARLOCK_ARCHIVE_STORE", hide_env_values = true)]
    pub(crate) store: String,
    /// Encrypt everything to this public key, which begins with age1.
    #[arg(long, env = "WARLOCK_ARCHIVE_ENCRYPT_TO", value_name = "RECIPIENT")]
    #[arg(hide_env_values = true)]
    pub(crate) encrypt_to: Option<String>,
    /// Do not encrypt. The archive then lacks the key of the built-in CA.
    #[arg(long, env = "WARLOCK_ARCHIVE_PLAIN")]
    pub(crate) plain: bool,
    /// How often new writes are stored, at most 1m.
    #[arg(long, env = "WARLOCK_ARCHIVE_INTERVAL", value_name = "TIME", default_value = "1s")]
    #[arg(value_parser = interval)]
    pub(crate) interval: Duration,
    /// How far back a restore must reach, such as 12h or 30d. Older objects are deleted.
    #[arg(long, env = "WARLOCK_ARCHIVE_KEEP", value_name = "TIME", default_value = "7d")]
    #[arg(value_parser = retention)]
    pub(crate) keep: Duration,
    /// The data directory of this machine's node, whose keyring has the key of the built-in CA.
    /// The default is that of /etc/warlock/warlock.toml.
    #[arg(long, env = "WARLOCK_ARCHIVE_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
}

/// How to reach the cluster. `warlock-admin` interprets these, and their variables.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterFlags {
    /// Client addresses of nodes, as for warlock-admin, or WARLOCK_ADDR. The default is the node of
    /// this machine.
    #[arg(short = 'u', long, value_name = "HOST:PORT")]
    pub(crate) addr: Option<OsString>,
    /// Log in with this credentials file, or WARLOCK_CREDENTIALS. The default is the login that
    /// `warlock-admin init` or `join` has stored for root.
    #[arg(long, value_name = "FILE")]
    pub(crate) credentials: Option<OsString>,
    /// Use TLS, and trust the certificate authorities in this PEM file instead of the system's.
    #[arg(long, env = "WARLOCK_ARCHIVE_TLS_CA", value_name = "FILE")]
    pub(crate) tls_ca: Option<OsString>,
}

impl ClusterFlags {
    /// The flags that are given, with their values.
    pub(crate) fn given(&self) -> impl Iterator<Item = (&str, &OsStr)> {
        let all = [
            ("--addr", &self.addr),
            ("--credentials", &self.credentials),
            ("--tls-ca", &self.tls_ca),
        ];
        all.into_iter().filter_map(|(flag, value)| Some((flag, value.as_deref()?)))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Get {
    #[command(flatten)]
    pub(crate) restore: Restore,
    /// The backup to write, or - for standard output.
    pub(crate) file: PathBuf,
    /// Replace the file if it exists.
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Also write the key of the built-in CA, for `warlock-admin init --restore --ca-key`.
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) ca_key_out: Option<PathBuf>,
}

/// Which state to compute, and with what.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The URL of the archive.
    pub(crate) store: String,
    /// The file with the private key, unless the archive is plain.
    #[arg(long, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// The moment, with its zone, such as '2027-01-09 02:00:00Z'. The default is the newest state.
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<Time>,
    /// The id of the cluster or its first digits, as `list` shows it, if the archive has several.
    #[arg(long, value_name = "ID")]
    pub(crate) cluster: Option<String>,
    /// The Redis or Valkey for the data of the redis backend, as in the setting backend.program.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) backend_program: Option<String>,
    /// Replay larger data on disk: beside the backup, or else in TMPDIR. The default is half of the
    /// memory.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(crate) memory_max: Option<u64>,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = Some(duration(text)?).filter(|it| *it <= Duration::from_mins(1));
    interval.ok_or_else(|| "it must be at most 1m".to_owned())
}

/// Parses `--keep`, which needs a unit: `--keep 7` means days to most people, and seconds would
/// delete their archive.
fn retention(text: &str) -> Result<Duration, String> {
    match text.ends_with(|last: char| last.is_ascii_digit()) {
        true => Err(format!("it needs a unit, such as {text}d or {text}h")),
        false => duration(text),
    }
}

fn size(text: &str) -> Result<u64, String> {
    parse_size(text).map_err(|why| format!("the size {why}; write it like 512mb or 4gb"))
}
