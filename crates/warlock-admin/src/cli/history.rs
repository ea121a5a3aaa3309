//! The arguments of `history`.

use std::ffi::OsString;

use clap::Args;
use clap::builder::RangedU64ValueParser;
use warlock_node::Date;
use warlock_node::limits::HISTORY_COUNT_MAX;

use super::values::duration;

pub(super) const EXAMPLES: &str = "\
Examples:
  warlock-admin history nightly-invoices       who held this lock
  warlock-admin history --lost --since 12h     every lock that was not released
  warlock-admin history 'jobs:*' --last 10     the last holds under a prefix
  warlock-admin history report --since '2027-01-03 22:00:00Z' --until '2027-01-04 06:00:00Z'
                                               who held this lock in that night";

#[derive(Debug, Args)]
pub(crate) struct HistoryRequest {
    /// The name of a lock, or a prefix with a final *, such as 'jobs:*'.
    #[arg(default_value = "*")]
    pub(crate) name: OsString,
    /// Only the holds that ended without a release.
    #[arg(long)]
    pub(crate) lost: bool,
    /// Only the holds that have ended after this time, or not yet. A time is a date with a zone,
    /// such as '2027-01-04 02:00:00Z', or a duration before now, such as 12h.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) since: Option<String>,
    /// Only the holds that were granted up to this time.
    #[arg(long, value_name = "TIME", value_parser = time_with_unit)]
    pub(crate) until: Option<String>,
    /// At most so many holds, up to 10000. The default is 50 on a terminal, and otherwise 10000.
    #[arg(long, value_name = "COUNT")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=HISTORY_COUNT_MAX as u64))]
    pub(crate) last: Option<usize>,
}

/// Turns a date or a duration into an argument of `LOCK.HISTORY`.
fn time(text: &str) -> Result<String, String> {
    match duration(text) {
        Ok(ago) => Ok(ago.as_millis().to_string()),
        Err(why) if !text.contains(['-', ':']) => Err(format!("{why}, or as a date with a zone")),
        Err(_) => text.parse::<Date>().map(|_| text.to_owned()).map_err(str::to_owned),
    }
}

/// A number alone may be meant as a Unix time, or as a time of day.
fn time_with_unit(text: &str) -> Result<String, String> {
    match text.parse::<f64>() {
        Ok(_) => {
            Err("write a duration with its unit, such as 8h, or a date with a zone".to_owned())
        }
        Err(_) => time(text),
    }
}
