//! Counts, sizes, times and fractions. An error says what is allowed.

use std::time::Duration;

use warlock_resp::units::{UnitError, parse_count, parse_duration, parse_size};

use super::given::Given;

/// The units in which messages show sizes, with their powers of two.
const SIZE_UNITS: [(&str, u32); 4] = [("tb", 40), ("gb", 30), ("mb", 20), ("kb", 10)];

/// The unit of a time that is given without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeUnit {
    Seconds,
    Milliseconds,
    Microseconds,
}

impl TimeUnit {
    const fn length(self) -> Duration {
        match self {
            Self::Seconds => Duration::from_secs(1),
            Self::Milliseconds => Duration::from_millis(1),
            Self::Microseconds => Duration::from_micros(1),
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Seconds => "seconds",
            Self::Milliseconds => "milliseconds",
            Self::Microseconds => "microseconds",
        }
    }
}

pub(crate) fn count(given: &Given, min: u64, max: u64) -> Result<u64, String> {
    let in_thousands = |word: &str| match word.ends_with(['k', 'K']) {
        true => parse_size(word),
        false => parse_count(word),
    };
    let number = read(given, in_thousands);
    let allowed = format!("must be a whole number from {min} to {max}");
    number.ok().filter(|it| (min..=max).contains(it)).ok_or_else(|| with_cause(allowed, number))
}

pub(crate) fn size(given: &Given, min: u64, max: u64) -> Result<u64, String> {
    let number = read(given, |word| parse_size(word));
    let allowed = format!("must be a size from {} to {}", shown_size(min), shown_size(max));
    match number {
        Ok(bytes) if (min..=max).contains(&bytes) => Ok(bytes),
        Ok(bytes) if bytes < min && plain(given).is_some() && (1..=max >> 20).contains(&bytes) => {
            Err(format!("{allowed}, and a number without a unit is bytes; did you mean {bytes}mb?"))
        }
        Ok(_) | Err(_) => Err(with_cause(allowed, number)),
    }
}

/// The time as a number of `unit`. A part of one is refused: rounded down, it may mean "never".
pub(crate) fn time(given: &Given, min: u64, max: u64, unit: TimeUnit) -> Result<u64, String> {
    let number = read(given, |word| {
        let (nanos, length) = (parse_duration(word, unit.length())?.as_nanos(), unit.length());
        match nanos % length.as_nanos() {
            0 => u64::try_from(nanos / length.as_nanos()).map_err(|_| UnitError::TooLarge),
            _ => Err(UnitError::Fraction),
        }
    });
    let allowed = format!("must be a time from {min} to {max} {}", unit.name());
    match number {
        Ok(count) if (min..=max).contains(&count) => Ok(count),
        Ok(count) if plain(given).is_some() && count < min && count * 1000 >= min => {
            Err(format!("{allowed}; for seconds, write {count}s"))
        }
        Err(UnitError::Fraction) if unit == TimeUnit::Seconds => {
            Err(format!("{allowed}, without a part of one"))
        }
        Err(UnitError::Fraction) => {
            Err(format!("{allowed}, without a part of one; for seconds, add the unit, as in 1.5s"))
        }
        Ok(_) | Err(_) => Err(with_cause(allowed, number)),
    }
}

/// Thousandths below `limit`, rounded up: a larger clock error is the safer one.
pub(crate) fn per_mille(given: &Given, limit: u64) -> Result<u64, String> {
    let word = given.word().unwrap_or_default();
    let (word, factor) = word.strip_suffix('%').map_or((word, 1000.0), |it| (it.trim_end(), 10.0));
    let wanted = word.parse::<f64>().ok().filter(|it| *it >= 0.0).map(|it| it * factor - 1e-9);
    wanted
        .and_then(|wanted| (0..1000_u32).find(|thousandths| f64::from(*thousandths) >= wanted))
        .map(u64::from)
        .filter(|thousandths| *thousandths < limit)
        .ok_or_else(|| {
            let comma = if word.contains(',') { ", with a point and no comma" } else { "" };
            format!("must be a fraction from 0 to 0.{:03}{comma}", limit - 1)
        })
}

/// The number, if it is given without a unit.
pub(crate) fn plain(given: &Given) -> Option<u64> {
    match given {
        Given::Integer(_, number) => *number,
        Given::Text(_) | Given::Literal(_) | Given::Table(_) | Given::List(_) | Given::Date => {
            given.word()?.replace('_', "").parse().ok()
        }
    }
}

/// A size in the largest unit of which it is a multiple.
pub(crate) fn shown_size(bytes: u64) -> String {
    let unit = SIZE_UNITS.iter().find(|(_, shift)| bytes > 0 && bytes.trailing_zeros() >= *shift);
    unit.map_or_else(|| bytes.to_string(), |(unit, shift)| format!("{}{unit}", bytes >> shift))
}

fn read(given: &Given, parse: impl Fn(&str) -> Result<u64, UnitError>) -> Result<u64, UnitError> {
    plain(given).map_or_else(|| parse(given.word().ok_or(UnitError::NoNumber)?), Ok)
}

/// Adds the cause, unless the range says it all.
fn with_cause(allowed: String, number: Result<u64, UnitError>) -> String {
    match number {
        Ok(_) | Err(UnitError::NoNumber | UnitError::Negative | UnitError::TooLarge) => allowed,
        Err(cause) => format!("{allowed}; this value {cause}"),
    }
}
