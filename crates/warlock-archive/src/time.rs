//! Points in time.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use serde::{Serialize, Serializer};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use warlock_node::Date;

/// Microseconds since the Unix epoch. The text form is RFC 3339, and loses nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Time(pub(crate) u64);

impl Time {
    /// The wall clock of this machine.
    pub(crate) fn now() -> Self {
        Self(micros(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()))
    }

    pub(crate) fn before(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(micros(span)))
    }

    /// The time since `earlier`, or zero if `earlier` is later.
    pub(crate) const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    pub(crate) const fn distance(self, other: Self) -> Duration {
        Duration::from_micros(self.0.abs_diff(other.0))
    }
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

impl FromStr for Time {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(|Date(micros)| Self(micros))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = OffsetDateTime::from_unix_timestamp_nanos(i128::from(self.0) * 1000).ok();
        let text = date.and_then(|date| date.format(&Rfc3339).ok());
        f.pad(text.as_deref().unwrap_or("after the year 9999"))
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone_and_its_text_is_exact() {
        let two = Time(1_799_460_000_000_000);
        for text in ["2027-01-09 02:00:00Z", "2027-01-09T03:00:00+01:00", "2027-01-09t02:00:00z"] {
            assert_eq!(text.parse(), Ok(two), "{text}");
        }
        assert_eq!(Time(two.0 + 1).to_string().parse(), Ok(Time(two.0 + 1)));
        assert!("2027-01-09 02:00:00".parse::<Time>().unwrap_err().contains("zone"));
        for wrong in ["", "yesterday", "2027-01-09", "2027-02-30 02:00:00Z", "1969-01-01 00:00:00Z"]
        {
            assert!(wrong.parse::<Time>().is_err(), "{wrong}");
        }
    }
}
