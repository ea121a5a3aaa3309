//! The arguments of `user`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::values;

/// Each prefix becomes several patterns, and a user has at most 1,024.
pub(crate) const PREFIXES_MAX: usize = 32;
/// With [`PREFIXES_MAX`], this keeps the rules of a user below 64 KiB.
const PREFIX_BYTES_MAX: usize = 100;

const EXAMPLES: &str = "\
Examples:
  warlock-admin user add shop --prefix shop: --out shop.credentials
  warlock-admin user add reports --prefix shop: --prefix stock: --read-only --out r.credentials
  warlock-admin user add patroni --prefix /service/ --etcd --out patroni.credentials
  warlock-admin user add oncall --operator --out oncall.credentials";

#[derive(Debug, Subcommand)]
pub(crate) enum UserAction {
    /// Create the user of an application, and its credentials file.
    ///
    /// The user gets the keys, locks and channels that begin with a prefix, as well as sessions,
    /// transactions and scripts. It cannot administer the cluster, flush databases or scripts, or
    /// change functions. The command prints the redis-cli line that logs in as this user.
    ///
    /// It never changes an existing user or file. It can be repeated with the same arguments, also
    /// after an interruption.
    #[command(after_help = EXAMPLES)]
    Add(NewUser),
    /// List the users, with the number of their passwords and their key patterns.
    List,
    /// Remove a user, close its connections and revoke its certificates.
    ///
    /// Its keys stay, and its locks until they expire. A user that does not exist is not an error.
    Remove {
        /// The name of the user.
        #[arg(value_parser = name)]
        name: String,
    },
    /// Replace the password of a user, without locking out its clients.
    ///
    /// The command adds a password, and writes it into the credentials file. When every client has
    /// that file, --finish removes the old password. It refuses while a client of any node uses
    /// the old password, or if a node cannot be asked.
    ///
    /// Both steps can be repeated with the same arguments, also after an interruption.
    Rotate(Rotation),
}

#[derive(Debug, Args)]
pub(crate) struct Rotation {
    /// The name of the user.
    #[arg(value_parser = name)]
    pub(crate) name: String,
    /// The credentials file with the new password. It is created, or updated if it has the old one.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Remove the old password.
    #[arg(long)]
    pub(crate) finish: bool,
    /// Also refuse to finish if a client that is no longer connected has used the old password
    /// within this time.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = values::wait)]
    #[arg(requires = "finish")]
    pub(crate) unused_for: Duration,
    /// Finish even if clients may use the old password.
    #[arg(long, requires = "finish")]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct NewUser {
    /// The name of the user.
    #[arg(value_parser = name)]
    pub(crate) name: String,
    /// Allow the keys, locks and channels that begin with this text of up to 100 bytes. It is no
    /// pattern: * and ? stand for themselves. Repeat the flag for up to 32 prefixes.
    #[arg(long, value_name = "TEXT", value_parser = prefix)]
    #[arg(required_unless_present_any = ["all_keys", "operator"])]
    pub(crate) prefix: Vec<String>,
    /// Allow all keys, locks and channels, in place of --prefix.
    #[arg(long, conflicts_with = "prefix")]
    pub(crate) all_keys: bool,
    /// Allow only reading and subscribing.
    #[arg(long)]
    pub(crate) read_only: bool,
    /// Also allow the etcd API, for the same prefixes.
    #[arg(long)]
    pub(crate) etcd: bool,
    /// Create a user for somebody on call, in place of an application's. It can run status, top,
    /// locks, history, sessions and force-unlock, and open the same pages of the console. It can
    /// read etcd's candidates, but no other value.
    #[arg(long, conflicts_with_all = ["prefix", "all_keys", "read_only", "etcd"])]
    pub(crate) operator: bool,
    /// The credentials file to create. Only its owner can read it. Under sudo, that is the user who
    /// ran sudo.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
}

fn name(text: &str) -> Result<String, &'static str> {
    match text.is_empty() || has_blanks(text) {
        true => Err("a name is one word, without spaces or control characters"),
        false => Ok(text.to_owned()),
    }
}

fn prefix(text: &str) -> Result<String, String> {
    if text.is_empty() {
        Err("it is empty. To allow all keys, pass --all-keys".to_owned())
    } else if text.ends_with('*') {
        Err("a prefix is no pattern: write it without the *, or pass --all-keys".to_owned())
    } else if has_blanks(text) {
        Err("a rule cannot hold spaces or control characters: end the prefix before them".into())
    } else if text.len() > PREFIX_BYTES_MAX {
        Err(format!("a prefix has at most {PREFIX_BYTES_MAX} bytes"))
    } else {
        Ok(text.to_owned())
    }
}

fn has_blanks(text: &str) -> bool {
    text.contains(|it: char| it.is_whitespace() || it.is_control())
}
