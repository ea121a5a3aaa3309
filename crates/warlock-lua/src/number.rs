//! Numbers as C reads, prints and converts them on x86-64, whatever the processor.

use super::Edition;
use super::value::Bytes;

/// Reads a number as `strtod` does, with nothing but white space around it. As in C, a zero byte
/// ends the text.
pub fn parse(text: &[u8]) -> Option<f64> {
    /// An integer with so many digits is exact.
    const DIGITS_MAX: usize = 15;
    if (1..=DIGITS_MAX).contains(&text.len()) && text.iter().all(u8::is_ascii_digit) {
        return Some(text.iter().fold(0.0, |sum, digit| sum * 10.0 + f64::from(digit - b'0')));
    }
    let text = std::str::from_utf8(text.split(|byte| *byte == 0).next()?).ok()?;
    let text = text.trim_matches(|it| u8::try_from(it).is_ok_and(is_space));
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let Some(digits) = unsigned.strip_prefix("0x").or(unsigned.strip_prefix("0X")) else {
        return text.parse().ok();
    };
    let magnitude = parse_hexadecimal(digits)?;
    Some(if text.starts_with('-') { -magnitude } else { magnitude })
}

fn parse_hexadecimal(text: &str) -> Option<f64> {
    let (digits, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let add = |sum: f64, digit: char| Some(sum * 16.0 + f64::from(digit.to_digit(16)?));
    let mantissa = whole.chars().chain(fraction.chars()).try_fold(0.0, add)?;
    let shift = i32::try_from(4 * fraction.len()).ok()?;
    Some(libm::ldexp(mantissa, exponent.parse::<i32>().ok()?.saturating_sub(shift)))
}

/// `isspace`
pub(crate) const fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// The whole part; the lowest integer for what has none that fits.
#[inline]
pub fn truncate(number: f64) -> i64 {
    #[expect(clippy::cast_possible_truncation, reason = "that is what is asked for")]
    if number.abs() < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// The same where the numbers from 2^63 on fit, and negative ones wrap.
pub(crate) fn truncate_unsigned(number: f64) -> u64 {
    let is_high = number >= i64::MAX as f64;
    truncate(if is_high { number - u64::MAX as f64 } else { number }).cast_unsigned()
}

/// The number as an integer, if it is one.
#[inline]
pub fn exact(number: f64) -> Option<i64> {
    Some(truncate(number)).filter(|integer| *integer as f64 == number)
}

/// As Lua shows a number. The second edition rounds no whole number that a double holds exactly,
/// because fencing tokens have 16 digits.
pub(crate) fn show(number: f64, edition: Edition) -> Bytes {
    const DIGITS: usize = 14;
    let most = match edition {
        Edition::First => 1e14 - 1.0,
        Edition::Second => (1_u64 << f64::MANTISSA_DIGITS) as f64,
    };
    let is_short = number.abs() <= most && (number != 0.0 || number.is_sign_positive());
    match exact(number).filter(|_| is_short) {
        Some(integer) => itoa::Buffer::new().format(integer).as_bytes().into(),
        None => general(number, DIGITS, false).as_bytes().into(),
    }
}

/// `%.*f`
pub(crate) fn fixed(number: f64, precision: usize) -> String {
    unusual(number).unwrap_or_else(|| format!("{number:.precision$}"))
}

/// `%.*e`
pub(crate) fn scientific(number: f64, precision: usize) -> String {
    unusual(number).unwrap_or_else(|| {
        let (mantissa, exponent) = split(number, precision);
        format!("{mantissa}e{exponent:+03}")
    })
}

/// `%.*g`, or `%#.*g` if it `keeps_zeros`.
pub(crate) fn general(number: f64, precision: usize, keeps_zeros: bool) -> String {
    if let Some(text) = unusual(number) {
        return text;
    }
    let trimmed = |text: String| match text.contains('.') && !keeps_zeros {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text,
    };
    let behind_first = precision.saturating_sub(1);
    let (mantissa, exponent) = split(number, behind_first);
    match behind_first.checked_add_signed(-exponent).filter(|_| exponent >= -4) {
        Some(decimals) => trimmed(fixed(number, decimals)),
        None => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

fn split(number: f64, precision: usize) -> (String, isize) {
    let text = format!("{number:.precision$e}");
    let (mantissa, exponent) = text.split_once('e').expect("a finite number has an exponent");
    (mantissa.to_owned(), exponent.parse().expect("an exponent is a number"))
}

/// The sign of what is no number depends on the processor, so it is not shown as it is.
fn unusual(number: f64) -> Option<String> {
    let text = match number {
        f64::INFINITY => "inf",
        f64::NEG_INFINITY => "-inf",
        _ if number.is_nan() => "-nan",
        _ => return None,
    };
    Some(text.to_owned())
}

/// The bits of a number, big-endian; the same for all that are none.
pub(crate) const fn double_bytes(number: f64) -> [u8; 8] {
    if number.is_nan() { [0xff, 0xf8, 0, 0, 0, 0, 0, 0] } else { number.to_be_bytes() }
}

/// The same in single precision.
pub(crate) const fn float_bytes(number: f64) -> [u8; 4] {
    #[expect(clippy::cast_possible_truncation, reason = "that is what is asked for")]
    if number.is_nan() { [0xff, 0xc0, 0, 0] } else { (number as f32).to_be_bytes() }
}

/// The integer that has these bytes, of which there are at most eight, the highest first.
pub(crate) fn from_bytes(bytes: &[u8], is_signed: bool) -> f64 {
    let is_negative = is_signed && bytes.first().is_some_and(|byte| *byte >= 0x80);
    let bits = bytes.iter().fold(-i128::from(is_negative), |sum, it| sum << 8 | i128::from(*it));
    bits as f64
}

/// The floating point number that has these four or eight bytes, the highest first.
pub(crate) fn from_float_bytes(bytes: &[u8]) -> f64 {
    let double = || f64::from_be_bytes(bytes.try_into().expect("four bytes or eight"));
    bytes.try_into().map_or_else(|_| double(), |float| f32::from_be_bytes(float).into())
}
