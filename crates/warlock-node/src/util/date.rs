//! Formats dates for log lines and messages, and parses those that users write.

use std::fmt;
use std::str::FromStr;

use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcDateTime};

/// Microseconds since the Unix epoch, shown as date and time in UTC.
#[derive(Clone, Copy, Debug)]
pub struct Date(pub u64);

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = UtcDateTime::from_unix_timestamp_nanos(i128::from(self.0) * 1000);
        let at = at.unwrap_or(UtcDateTime::MAX);
        let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.as_hms());
        let month = u8::from(month);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
    }
}

impl FromStr for Date {
    type Err = &'static str;

    /// Parses RFC 3339, which also allows a space in place of the `T`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |text: &str| OffsetDateTime::parse(text, &Rfc3339);
        let date = parse(text).map_err(|_| match parse(&format!("{text}Z")) {
            Ok(_) => "it needs a zone: add Z for UTC, or an offset such as +01:00",
            Err(_) => "write it like '2027-01-09 02:00:00Z' or '2027-01-09 03:00:00+01:00'",
        })?;
        u64::try_from(date.unix_timestamp_nanos() / 1000).map(Self).map_err(|_| "it is before 1970")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        let shown = |seconds: u64| Date(seconds * 1_000_000).to_string();
        assert_eq!(shown(0), "1970-01-01T00:00:00Z");
        assert_eq!(shown(951_782_399), "2000-02-28T23:59:59Z");
        assert_eq!(shown(951_782_400), "2000-02-29T00:00:00Z");
        assert_eq!(shown(1_798_761_599), "2026-12-31T23:59:59Z");
        assert_eq!(shown(4_107_542_400), "2100-03-01T00:00:00Z");
        assert_eq!(Date(u64::MAX).to_string(), "9999-12-31T23:59:59Z");
    }
}
