//! The arguments of `history`.

use std::time::Duration;

use clap::Args;
use clap::builder::RangedU64ValueParser;
use warlock_node::limits::HISTORY_COUNT_MAX;

use super::values::duration;

pub(super) const EXAMPLES: &str = "\
Examples:
  warlock-admin history nightly-invoices       who held this lock
  warlock-admin history --lost --since 12h     every lock that was not released
  warlock-admin history 'jobs:*' --last 10     the last holds under a prefix";

#[derive(Debug, Args)]
pub(crate) struct HistoryRequest {
    /// The name of a lock, or a prefix with a final *, such as 'jobs:*'.
    #[arg(default_value = "*")]
    pub(crate) name: String,
    /// Only the holds that ended without a release.
    #[arg(long)]
    pub(crate) lost: bool,
    /// Only the holds that have ended within this time, such as 12h, or not yet.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) since: Option<Duration>,
    /// At most so many holds, up to 10000. The default is 50 on a terminal, and otherwise 10000.
    #[arg(long, value_name = "COUNT")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=HISTORY_COUNT_MAX as u64))]
    pub(crate) last: Option<usize>,
}
