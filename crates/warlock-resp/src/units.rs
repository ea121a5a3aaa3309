//! Sizes and times as people write them in settings: `512mb`, `1.5 GiB`, `500ms`, `1m30s`.
//!
//! Letter case and surrounding blanks do not matter. A number may have `_` between its digits, a
//! fraction, and an exponent, which is how templates print large numbers (`1.073741824e+09`).

use core::time::Duration;

/// The most digits of a number. With them, no product of a number and a unit exceeds 128 bits.
const DIGITS_MAX: u32 = 24;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// The units of sizes in bytes. Those that Redis has mean what they mean there.
const SIZES: &[(&[&str], u128)] = &[
    (&["b", "byte", "bytes"], 1),
    (&["k"], 1_000),
    (&["kb", "kib", "ki"], 1 << 10),
    (&["m"], 1_000_000),
    (&["mb", "mib", "mi"], 1 << 20),
    (&["g"], 1_000_000_000),
    (&["gb", "gib", "gi"], 1 << 30),
    (&["t"], 1_000_000_000_000),
    (&["tb", "tib", "ti"], 1 << 40),
];

/// The units of times in nanoseconds. Keyboards produce two different signs for "micro".
const TIMES: &[(&[&str], u128)] = &[
    (&["ns"], 1),
    (&["us", "\u{b5}s", "\u{3bc}s", "usec", "microsecond", "microseconds"], 1_000),
    (&["ms", "msec", "millis", "millisecond", "milliseconds"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], NANOS_PER_SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * NANOS_PER_SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * NANOS_PER_SECOND),
    (&["d", "day", "days"], 86_400 * NANOS_PER_SECOND),
];

/// Why a text is no size, time or count. The message continues a sentence about the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UnitError {
    /// It does not start with a number.
    #[error("is not a number")]
    NoNumber,
    /// It is below zero.
    #[error("is negative")]
    Negative,
    /// It has a comma, which separates thousands in some countries and a fraction in others.
    #[error("has a comma, which can mean thousands or a fraction: write 1500 or 1.5")]
    Comma,
    /// It has a fraction and no unit.
    #[error("is not a whole number")]
    Fraction,
    /// What follows the number is no unit of a size.
    #[error("has an unknown unit: for a size, use kb, mb or gb (of 1024), or k, m or g (of 1000)")]
    SizeUnit,
    /// What follows the number is no unit of a time.
    #[error("has an unknown unit: for a time, use us, ms, s, m, h or d")]
    TimeUnit,
    /// Something follows a number that takes no unit.
    #[error("is a count, which takes no unit")]
    CountUnit,
    /// It does not fit into 64 bits.
    #[error("is too large")]
    TooLarge,
}

/// Reads a size in bytes. As in Redis, `1k` is 1000 and `1kb` is 1024; `1KiB` and `1Ki` are 1024
/// too. A number without a unit is in bytes, and a fraction of a byte is dropped.
///
/// # Errors
///
/// If `text` is no size.
pub fn parse_size(text: impl AsRef<[u8]>) -> Result<u64, UnitError> {
    let (number, unit) = Number::split(text.as_ref())?;
    let bytes = match unit {
        [] => number.whole()?,
        _ => number.times(factor(SIZES, unit).ok_or(UnitError::SizeUnit)?)?,
    };
    u64::try_from(bytes).map_err(|_| UnitError::TooLarge)
}

/// Reads a time such as `5s`, `0.5 s` or `1m30s`. A number without a unit counts `bare_unit`.
///
/// # Errors
///
/// If `text` is no time.
pub fn parse_duration(text: impl AsRef<[u8]>, bare_unit: Duration) -> Result<Duration, UnitError> {
    let (number, rest) = Number::split(text.as_ref())?;
    let nanos = match rest {
        [] => number.whole()?.checked_mul(bare_unit.as_nanos()).ok_or(UnitError::TooLarge)?,
        _ => sum_of_times(text.as_ref())?,
    };
    let seconds = u64::try_from(nanos / NANOS_PER_SECOND).map_err(|_| UnitError::TooLarge)?;
    let rest = u32::try_from(nanos % NANOS_PER_SECOND).map_err(|_| UnitError::TooLarge)?;
    Ok(Duration::new(seconds, rest))
}

/// Reads a whole number that has no unit, such as `10_000`.
///
/// # Errors
///
/// If `text` is no such number.
pub fn parse_count(text: impl AsRef<[u8]>) -> Result<u64, UnitError> {
    match Number::split(text.as_ref())? {
        (number, []) => u64::try_from(number.whole()?).map_err(|_| UnitError::TooLarge),
        _ => Err(UnitError::CountUnit),
    }
}

/// The nanoseconds of one or more numbers with units. The units must descend.
fn sum_of_times(mut text: &[u8]) -> Result<u128, UnitError> {
    let (mut sum, mut previous) = (0_u128, u128::MAX);
    while !text.is_empty() {
        let (number, rest) = Number::split(text)?;
        let end = rest.iter().position(u8::is_ascii_digit).unwrap_or(rest.len());
        let unit = factor(TIMES, rest[..end].trim_ascii()).filter(|unit| *unit < previous);
        previous = unit.ok_or(UnitError::TimeUnit)?;
        sum = sum.checked_add(number.times(previous)?).ok_or(UnitError::TooLarge)?;
        text = &rest[end..];
    }
    Ok(sum)
}

fn factor(units: &[(&[&str], u128)], unit: &[u8]) -> Option<u128> {
    let is_unit = |name: &&str| name.as_bytes().eq_ignore_ascii_case(unit);
    units.iter().find(|(names, _)| names.iter().any(is_unit)).map(|(_, factor)| *factor)
}

/// An exact decimal number.
#[derive(Clone, Copy)]
struct Number {
    numerator: u128,
    denominator: u128,
}

impl Number {
    /// The number at the start of `text`, and what follows it.
    fn split(text: &[u8]) -> Result<(Self, &[u8]), UnitError> {
        let text = match text.trim_ascii() {
            [b'-', b'0'..=b'9' | b'.', ..] => return Err(UnitError::Negative),
            [b'+', text @ ..] | text => text,
        };
        let mut number = Self { numerator: 0, denominator: 1 };
        let (mut rest, mut digits, mut in_fraction) = (text, 0, false);
        loop {
            match rest {
                [b'0'..=b'9', ..] if digits == DIGITS_MAX => return Err(UnitError::TooLarge),
                [digit @ b'0'..=b'9', ..] => {
                    digits += 1;
                    number.numerator = number.numerator * 10 + u128::from(digit - b'0');
                    number.denominator *= if in_fraction { 10 } else { 1 };
                }
                [b'_', b'0'..=b'9', ..] if digits > 0 => {}
                [b'.', b'0'..=b'9', ..] if !in_fraction => in_fraction = true,
                _ if digits == 0 => return Err(UnitError::NoNumber),
                [b',', b'0'..=b'9', ..] => return Err(UnitError::Comma),
                _ => return number.with_exponent(rest),
            }
            rest = &rest[1..];
        }
    }

    /// Applies the exponent at the start of `text`, if there is one. Returns what follows it.
    fn with_exponent(mut self, text: &[u8]) -> Result<(Self, &[u8]), UnitError> {
        let (scaled, rest) = match text {
            [b'e' | b'E', b'-', b'0'..=b'9', ..] => (&mut self.denominator, &text[2..]),
            [b'e' | b'E', b'+', b'0'..=b'9', ..] => (&mut self.numerator, &text[2..]),
            [b'e' | b'E', b'0'..=b'9', ..] => (&mut self.numerator, &text[1..]),
            _ => return Ok((self, text.trim_ascii())),
        };
        let end = rest.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(rest.len());
        let exponent = rest[..end].iter().fold(0_u32, |sum, digit| {
            sum.saturating_mul(10).saturating_add(u32::from(digit - b'0'))
        });
        let product = 10_u128.checked_pow(exponent).and_then(|power| scaled.checked_mul(power));
        *scaled = product.ok_or(UnitError::TooLarge)?;
        Ok((self, rest[end..].trim_ascii()))
    }

    fn whole(self) -> Result<u128, UnitError> {
        match self.numerator % self.denominator {
            0 => Ok(self.numerator / self.denominator),
            _ => Err(UnitError::Fraction),
        }
    }

    /// The product with `factor`, rounded down.
    fn times(self, factor: u128) -> Result<u128, UnitError> {
        Ok(self.numerator.checked_mul(factor).ok_or(UnitError::TooLarge)? / self.denominator)
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::{UnitError, parse_count, parse_duration, parse_size};

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn sizes_mean_what_they_mean_in_redis() {
        for (text, bytes) in [
            ("0", 0),
            ("512", 512),
            ("512b", 512),
            ("1k", 1_000),
            ("1kb", 1_024),
            ("1m", 1_000_000),
            ("1G", 1_000_000_000),
            (" 1 GB ", 1 << 30),
            ("512MiB", 512 << 20),
            ("512Mi", 512 << 20),
            ("1.5gb", 3 << 29),
            (".5kb", 512),
            ("0.1kb", 102),
            ("1_000", 1_000),
            ("+2tb", 2 << 40),
            ("1.073741824e+09", 1 << 30),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text:?}");
        }
    }

    #[test]
    fn what_is_no_size_has_its_cause() {
        for (text, error) in [
            ("", UnitError::NoNumber),
            ("gb", UnitError::NoNumber),
            ("_1", UnitError::NoNumber),
            ("-1", UnitError::Negative),
            ("1,5gb", UnitError::Comma),
            ("1,000", UnitError::Comma),
            ("1.5", UnitError::Fraction),
            ("5s", UnitError::SizeUnit),
            ("1gbit", UnitError::SizeUnit),
            ("1 000", UnitError::SizeUnit),
            ("1.2.3", UnitError::SizeUnit),
            ("50%", UnitError::SizeUnit),
            ("18446744073709551616", UnitError::TooLarge),
            ("999999999999999999999999tb", UnitError::TooLarge),
            ("1000000000000000000000000", UnitError::TooLarge),
            ("1e99999999999", UnitError::TooLarge),
        ] {
            assert_eq!(parse_size(text), Err(error), "{text:?}");
        }
    }

    #[test]
    fn times_have_units_or_count_the_bare_one() {
        for (text, micros) in [
            ("250", 250_000),
            ("250us", 250),
            ("250\u{b5}s", 250),
            ("500MS", 500_000),
            ("5s", 5_000_000),
            ("0.5 seconds", 500_000),
            ("2m", 120_000_000),
            ("1m30s", 90_000_000),
            ("1h 30 min", 5_400_000_000),
            ("1d", 86_400_000_000),
            ("1e-3s", 1_000),
        ] {
            let expected = Ok(Duration::from_micros(micros));
            assert_eq!(parse_duration(text, MILLISECOND), expected, "{text:?}");
        }
        for (text, error) in [
            ("1.5", UnitError::Fraction),
            ("1mb", UnitError::TimeUnit),
            ("1m30", UnitError::TimeUnit),
            ("1s1m", UnitError::TimeUnit),
            ("1m-5s", UnitError::TimeUnit),
            ("999999999999999999999999d", UnitError::TooLarge),
        ] {
            assert_eq!(parse_duration(text, MILLISECOND), Err(error), "{text:?}");
        }
    }

    #[test]
    fn counts_have_no_unit() {
        assert_eq!(parse_count(b"10_000"), Ok(10_000));
        assert_eq!(parse_count("5000.0"), Ok(5_000));
        assert_eq!(parse_count("5s"), Err(UnitError::CountUnit));
    }
}
