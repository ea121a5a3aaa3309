//! The arguments of `warlockd`, and their help texts.

use std::num::NonZeroU64;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Args, CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use super::dev;
use crate::settings::{Key, RETIRED, counterpart, keys};

/// Settings that were given as flags, by key.
pub(super) type Flags = Vec<(String, String)>;

const ABOUT: &str =
    "A strongly consistent lock manager and key-value store that speaks the Redis protocol";

const LONG_ABOUT: &str = "\
A strongly consistent lock manager and key-value store that speaks the Redis protocol.

Each warlockd process is one node. A cluster of 3, 5 or 7 nodes keeps working while any minority
fails. Any Redis client can connect to any node.";

const EXAMPLES: &str = "\
Examples:
  warlockd                                      run a single node for development
  warlockd dev                                  run a cluster of 3 nodes on this machine
  warlockd check-config w.toml                  check a settings file
  warlockd --config w.toml                      run a node
  warlockd --config w.toml --bootstrap          run the first node of a new cluster
  warlockd --config w.toml --join node1:7379    run a node that joins the cluster of node1
  warlockd --config w.toml --log.level debug    override a setting with a flag
  WARLOCK_NODE_ID=2 warlockd --config w.toml    override a setting with a variable
  warlockd restore all.backup --config w.toml   start a new cluster from a backup
  warlockd recover --config w.toml              continue after losing a majority permanently
  warlockd migrate --config w.toml              convert a data directory of the first release

Precedence:
A flag (--client.listen) overrides its environment variable (WARLOCK_CLIENT_LISTEN), which
overrides the settings file, which overrides the default.

Exit status:
  0  orderly stop (SIGTERM, Ctrl-C): leadership is transferred, and clients get their replies
  1  the node failed; the reason is on standard error
  2  the command line or the settings are invalid
  3  restarting does not help: the node was removed from its cluster, or is too old for it";

#[derive(Debug, Parser)]
#[command(name = "warlockd", version = env!("VERSION_AND_COMMIT"))]
#[command(about = ABOUT, long_about = LONG_ABOUT, after_help = EXAMPLES)]
pub(super) struct Cli {
    /// Read settings from this TOML file
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Start a new cluster of this node alone, for others to join. Ignored once it exists
    #[arg(long, conflicts_with = "join")]
    pub(super) bootstrap: bool,

    /// Join the cluster of the member with this peer address
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) join: Option<String>,

    /// Discard the state below this slot and fetch it from peers, for `warlock-admin reset`
    #[arg(long, hide = true, value_name = "SLOT", require_equals = true)]
    pub(super) forget_state: Option<NonZeroU64>,

    /// Stop when standard input ends, so that the node ends with the process that started it
    #[arg(long, hide = true)]
    pub(super) exit_with_stdin: bool,

    #[command(subcommand)]
    pub(super) command: Option<Action>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Run a development cluster on this machine until Ctrl-C
    ///
    /// Once a master serves, a line that starts with `ready` lists the addresses and process ids.
    /// Each change of master and each exit of a node then prints a line. Settings given as flags
    /// apply to every node. Each node reserves 320 MB of disk.
    Dev(dev::DevOptions),
    /// Check a settings file, and show where it is wrong
    CheckConfig {
        /// The TOML file
        file: PathBuf,
    },
    /// Start a new cluster of this node from a backup
    ///
    /// The data directory must be empty. The new cluster is independent of the old one, even with
    /// the same name. Start the node as usual, and join the others to it with empty data
    /// directories, whatever cluster.initial_members says.
    ///
    /// As in Redis, TTLs keep running: keys that would have expired since the backup are removed.
    Restore(RestoreArguments),
    /// Continue with this node's data after a majority was permanently lost
    ///
    /// Run it on the stopped node that has the most data. It shows what the node has and what may
    /// be lost, and asks for confirmation. The node then becomes a new cluster, which the others
    /// join with empty data directories, and the old cluster ends. It refuses while a majority
    /// responds.
    Recover(RecoverArguments),
    /// Convert a data directory of the first release (0.1.0, commit 2296fbd)
    ///
    /// Stop all nodes, and run this on each to see its log position. Add --yes on the node with the
    /// highest ballot and, among those, the highest slot: it becomes a new cluster with its data.
    /// Add --join and --yes on the others. The old files are kept in the subdirectory
    /// pre-migration.
    Migrate(MigrateArguments),
    /// Make an administrator with a new password, when nobody can log in
    ///
    /// Run it on the machine of a running member, as root or as the user of the node. The cluster
    /// needs a majority. It prints the password. An existing user of that name loses its other
    /// passwords and rules, and gets all rights. The audit trail records it.
    ResetAdmin(ResetAdminArguments),
    /// Print the completion script for a shell
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write the manual pages into a directory
    #[command(hide = true)]
    Man { directory: PathBuf },
}

#[derive(Debug, Args)]
pub(super) struct RestoreArguments {
    /// A file that `warlock-admin backup` wrote, or - for standard input. A pipe is copied into
    /// TMPDIR first
    pub(super) file: PathBuf,

    /// Read the settings of the node from this TOML file
    #[arg(id = "restore_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Make a copy that runs beside the original cluster, at other addresses
    #[arg(long)]
    pub(super) copy: bool,

    /// Restore even if a node of the old cluster may be running
    #[arg(long, conflicts_with = "copy")]
    pub(super) force: bool,
}

#[derive(Debug, Args)]
pub(super) struct ResetAdminArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "reset_admin_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// The name of the administrator
    #[arg(long, value_name = "NAME", default_value = "admin")]
    pub(super) user: String,
}

#[derive(Debug, Args)]
pub(super) struct RecoverArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "recover_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Do not ask for confirmation
    #[arg(long)]
    pub(super) yes: bool,

    /// Override the objection that the command reports without this flag
    #[arg(long)]
    pub(super) force: bool,

    /// Ignore an unrelated cluster at this address of a member. Can be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) beside: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct MigrateArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "migrate_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Convert the directory. Without this, only show what it holds
    #[arg(long)]
    pub(super) yes: bool,

    /// Set this node's data aside, and join the migrated node with this peer address at the next
    /// start
    #[arg(id = "migrate_join", long = "join", value_name = "HOST:PORT")]
    pub(super) join: Option<String>,

    /// Migrate even if another node cannot be reached, or this node was removed
    #[arg(long, conflicts_with = "migrate_join")]
    pub(super) force: bool,
}

/// Suggests the flag that does what an unknown one does in Redis, not one that looks like it.
pub(super) fn with_counterpart(mut error: clap::Error) -> clap::Error {
    let given = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let meant = given.and_then(|flag| counterpart(flag.trim_start_matches('-')));
    if let Some(key) = keys().iter().find(|key| Some(key.path) == meant) {
        error.insert(ContextKind::SuggestedArg, ContextValue::String(format!("--{}", key.flag())));
        error.remove(ContextKind::Usage);
    }
    error
}

/// The derived command, with one flag for each setting. All subcommands that read settings take
/// them; they are shown where they are of use.
pub(super) fn command() -> clap::Command {
    let flag = |key: &'static Key, is_shown: bool| {
        Arg::new(key.path)
            .long(key.flag())
            .visible_aliases(key.path.strip_suffix(".kind"))
            .value_name(key.value_name())
            .help(key.help())
            .help_heading("Settings")
            .allow_negative_numbers(true)
            .hide(!is_shown)
    };
    let retired = || RETIRED.iter().map(|path| Arg::new(path).long(path).hide(true));
    let with_settings = |command: clap::Command| {
        let is_dev = command.get_name() == "dev";
        let is_offline = ["restore", "recover", "migrate"].contains(&command.get_name());
        let is_shown = |key: &Key| {
            (is_dev && !dev::OWN_SETTINGS.contains(&key.path))
                || (is_offline && ["data_dir", "cluster.name"].contains(&key.path))
        };
        command.args(keys().iter().map(|key| flag(key, is_shown(key)))).args(retired())
    };
    Cli::command()
        .args(keys().iter().map(|key| flag(key, true)))
        .args(retired())
        .mut_subcommands(with_settings)
}

/// Settings given as flags, before or after a subcommand.
pub(super) fn setting_flags(matches: &ArgMatches) -> Flags {
    let innermost = matches.subcommand().map(|(_, inner)| inner);
    let given = |path: &str| {
        let inner = innermost.and_then(|inner| inner.get_one::<String>(path));
        inner.or_else(|| matches.get_one::<String>(path)).cloned()
    };
    let paths = keys().iter().map(|key| key.path).chain(RETIRED.iter().copied());
    paths.filter_map(|path| Some((path.to_owned(), given(path)?))).collect()
}

/// What `--bootstrap` and `--join` stand for.
pub(super) fn start_flags(bootstrap: bool, join: Option<String>) -> Flags {
    let flag = |path: &str, value: String| (path.to_owned(), value);
    match (bootstrap, join) {
        (true, _) => vec![flag("cluster.start", "bootstrap".to_owned())],
        (false, Some(address)) => {
            vec![flag("cluster.start", "join".to_owned()), flag("cluster.join", address)]
        }
        (false, None) => Vec::new(),
    }
}
