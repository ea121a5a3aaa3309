//! The arguments of `quota`.

use clap::Subcommand;
use warlock_resp::units::parse_size;

pub(super) const EXAMPLES: &str = "\
Examples:
  warlock-admin quota set reports: 512mb        limit the keys that begin with reports:
  warlock-admin quota                           list the quotas and their use
  warlock-admin quota del reports:";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum QuotaAction {
    /// Create a quota, or change its limit.
    ///
    /// The command returns when the existing keys are counted. From then on the quota is enforced.
    #[command(alias = "add")]
    Set {
        /// What the keys begin with, such as reports: (not a pattern).
        #[arg(value_parser = prefix)]
        prefix: String,
        /// The limit, in bytes or as in 512mb.
        #[arg(value_parser = size, allow_negative_numbers = true)]
        size: u64,
    },
    /// Delete a quota. Its keys stay.
    #[command(aliases = ["delete", "remove", "rm"])]
    Del {
        /// The prefix of the quota.
        #[arg(value_parser = prefix)]
        prefix: String,
    },
    /// List the quotas and their use. This is the default.
    #[command(alias = "ls")]
    List,
}

fn prefix(text: &str) -> Result<String, &'static str> {
    match text.contains(char::is_control) {
        true => {
            Err("it has a control character, such as a line end: remove it, or use WARLOCK QUOTA")
        }
        false => Ok(text.to_owned()),
    }
}

fn size(text: &str) -> Result<u64, &'static str> {
    parse_size(text).map_err(|_| "write a number of bytes, or a size such as 512mb")
}
