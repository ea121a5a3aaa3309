//! The arithmetic of `INCRBYFLOAT`.
//!
//! Redis computes in the 80-bit extended precision of x86 (64 bits of mantissa) and shows 17
//! digits after the point. Both are done here in integers, so the result is that of Redis, bit
//! for bit, and the same on every machine. Hexadecimal numbers are refused, and so are those beyond
//! the range of a `double`, which no client means: Redis takes thousands of digits more where the
//! processor has them, and a pipeline of such sums would block the log for seconds.

use std::ops::RangeInclusive;

/// Reads a floating point number as Redis does: infinity is one, and what is too large or too small
/// for a `double` is none.
pub fn parse_double(text: &[u8]) -> Option<f64> {
    // Most scores are integers, and a double holds 15 digits exactly.
    let with_digit = |sum: i64, byte: &u8| {
        byte.is_ascii_digit().then(|| sum.wrapping_mul(10).wrapping_add(i64::from(byte & 0xf)))
    };
    if (1..=15).contains(&text.len())
        && let Some(integer) = text.iter().try_fold(0, with_digit)
    {
        return Some(integer as f64);
    }
    let text = std::str::from_utf8(text).ok()?;
    let number: f64 = text.parse().ok()?;
    if number.is_normal() {
        return Some(number);
    }
    let digits = text.split(['e', 'E']).next().unwrap_or_default();
    let has = |digits: RangeInclusive<char>| text.contains(|it| digits.contains(&it));
    let is_out_of_range = match number {
        0.0 => digits.contains(|it| ('1'..='9').contains(&it)),
        number => number.is_infinite() && has('0'..='9'),
    };
    (!number.is_nan() && !is_out_of_range).then_some(number)
}

/// The result of `INCRBYFLOAT` in the first release, which had the full range of a `long double`.
/// Its logs are replayed with this, so the results must never change.
pub fn first_release_float_sum(old: &[u8], amount: &[u8]) -> Option<String> {
    let parse = |text| LongDouble::parse_within(text, &EXTENDED);
    Some(parse(old)?.plus_within(parse(amount)?, &EXTENDED)?.to_decimal())
}

/// The numbers that are accepted.
struct Bounds {
    /// The decimal exponents that are converted exactly. Conversion time grows with them.
    magnitudes: RangeInclusive<i64>,
    /// The binary exponent of the largest number, whose mantissa is an integer of 64 bits.
    exponent_max: i32,
}

/// Below 10^-60 a number is less than the last bit of any that is not shown as zero.
const DOUBLE: Bounds = Bounds { magnitudes: -60..=308, exponent_max: 1023 - 63 };
const EXTENDED: Bounds = Bounds { magnitudes: MAGNITUDE_MIN..=4950, exponent_max: 16383 - 63 };

/// `mantissa * 2^exponent`, negated or not; the mantissa has its highest bit set or is zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LongDouble {
    negative: bool,
    mantissa: u64,
    exponent: i32,
}

impl From<f64> for LongDouble {
    /// The same number, which is finite.
    fn from(number: f64) -> Self {
        const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;
        let bits = number.to_bits();
        let exponent = i32::try_from(bits >> FRACTION_BITS & 0x7ff).expect("11 bits");
        let fraction = bits & ((1 << FRACTION_BITS) - 1);
        let (mantissa, exponent) = match exponent {
            0 => (fraction, 1),
            exponent => (fraction | 1 << FRACTION_BITS, exponent),
        };
        if mantissa == 0 {
            return Self::ZERO;
        }
        let shift = mantissa.leading_zeros();
        let exponent = exponent - 1075 - i32::try_from(shift).expect("at most 63");
        Self { negative: number.is_sign_negative(), mantissa: mantissa << shift, exponent }
    }
}

impl LongDouble {
    pub const ZERO: Self = Self { negative: false, mantissa: 0, exponent: 0 };

    /// Reads a decimal number as `strtold` does: sign, digits with or without a point, exponent.
    /// `None` for anything else, for infinity, and for numbers out of range.
    pub fn parse(text: &[u8]) -> Option<Self> {
        Self::parse_within(text, &DOUBLE)
    }

    fn parse_within(text: &[u8], bounds: &Bounds) -> Option<Self> {
        if text.len() >= TEXT_LENGTH_MAX {
            return None;
        }
        let decimal = Decimal::parse(text)?;
        if decimal.digits.is_zero() {
            return Some(Self { negative: decimal.negative, ..Self::ZERO });
        }
        match decimal.magnitude() {
            magnitude if bounds.magnitudes.contains(&magnitude) => {}
            // Neither a sum nor 17 digits can show a difference.
            MAGNITUDE_MIN..0 => return Some(Self::ZERO),
            _ => return None,
        }
        let power = Natural::power_of_ten(decimal.exponent.unsigned_abs());
        if decimal.exponent >= 0 {
            let numerator = decimal.digits.times(&power);
            Self::from_ratio(decimal.negative, numerator, Natural::from(1), bounds)
        } else {
            Self::from_ratio(decimal.negative, decimal.digits, power, bounds)
        }
    }

    /// The sum, rounded to 64 bits, ties to even; `None` if it is out of range.
    pub fn plus(self, other: Self) -> Option<Self> {
        self.plus_within(other, &DOUBLE)
    }

    /// The difference; `None` if it is out of range.
    pub fn minus(self, other: Self) -> Option<Self> {
        self.plus(Self { negative: !other.negative, ..other })
    }

    /// Whether it is the smaller number.
    pub fn is_below(self, other: Self) -> bool {
        // Only numbers with different signs have a difference that is out of range.
        self.minus(other).map_or(self.negative, |it| it.negative && it.mantissa != 0)
    }

    fn plus_within(self, other: Self, bounds: &Bounds) -> Option<Self> {
        if self.mantissa == 0 {
            return Some(other);
        }
        if other.mantissa == 0 {
            return Some(self);
        }
        let (large, small) = if (self.exponent, self.mantissa) >= (other.exponent, other.mantissa) {
            (self, other)
        } else {
            (other, self)
        };
        let wide = u128::from(large.mantissa) << GUARD;
        let shift = large.exponent.abs_diff(small.exponent);
        let addend = shift_right_sticky(u128::from(small.mantissa) << GUARD, shift);
        let sum = if large.negative == small.negative { wide + addend } else { wide - addend };
        Self::round(large.negative, sum, large.exponent - i32::from(GUARD), bounds)
    }

    /// As Redis shows it: 17 digits after the point, without trailing zeros, never an exponent.
    pub fn to_decimal(self) -> String {
        let text = if self.exponent >= 0 {
            let integer = Natural::from(self.mantissa).shifted_left(self.exponent.unsigned_abs());
            integer.to_decimal()
        } else {
            let scaled = u128::from(self.mantissa) * SCALE;
            let rounded = shift_right_even(scaled, self.exponent.unsigned_abs());
            let (integer, fraction) = (rounded / SCALE, rounded % SCALE);
            let text = format!("{integer}.{fraction:0width$}", width = DIGITS);
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        };
        if self.negative && text != "0" { format!("-{text}") } else { text }
    }

    /// The quotient rounded to 64 bits, ties to even. Neither number is zero.
    fn from_ratio(negative: bool, top: Natural, bottom: Natural, bounds: &Bounds) -> Option<Self> {
        let length = |natural: &Natural| i32::try_from(natural.bits()).expect("limited digits");
        // Scaled so that the quotient lies between 1/2 and 2.
        let scale = length(&bottom) - length(&top);
        let (mut rest, divisor) = if scale >= 0 {
            (top.shifted_left(scale.unsigned_abs()), bottom)
        } else {
            (top, bottom.shifted_left(scale.unsigned_abs()))
        };
        let mut quotient: u128 = 0;
        for _ in 0..QUOTIENT_BITS {
            quotient <<= 1;
            if let Some(difference) = rest.minus(&divisor) {
                rest = difference;
                quotient |= 1;
            }
            rest = rest.shifted_left(1);
        }
        let sticky = u128::from(!rest.is_zero());
        let exponent = -scale - (QUOTIENT_BITS - 1);
        // One more bit for what is left over.
        Self::round(negative, (quotient << 1) | sticky, exponent - 1, bounds)
    }

    /// `value * 2^exponent`, rounded to 64 bits, ties to even; `None` beyond the largest number.
    fn round(negative: bool, value: u128, exponent: i32, bounds: &Bounds) -> Option<Self> {
        if value == 0 {
            return Some(Self::ZERO);
        }
        let excess = MANTISSA_BITS - i32::try_from(value.leading_zeros()).expect("at most 128");
        let mut exponent = exponent + excess;
        let mut mantissa = match excess > 0 {
            true => shift_right_even(value, excess.unsigned_abs()),
            false => value << excess.unsigned_abs(),
        };
        if mantissa > u128::from(u64::MAX) {
            mantissa >>= 1;
            exponent += 1;
        }
        (exponent <= bounds.exponent_max).then(|| Self {
            negative,
            mantissa: u64::try_from(mantissa).expect("rounded to 64 bits"),
            exponent,
        })
    }
}

/// `(-1)^negative * digits * 10^exponent`
struct Decimal {
    negative: bool,
    digits: Natural,
    /// Number of digits without leading zeros.
    length: i64,
    exponent: i64,
}

impl Decimal {
    fn parse(text: &[u8]) -> Option<Self> {
        let (negative, text) = split_sign(text);
        let end = text.iter().position(|byte| matches!(byte, b'e' | b'E'));
        let (number, exponent) = text.split_at(end.unwrap_or(text.len()));
        let mut exponent = match exponent {
            [] => 0,
            [_, digits @ ..] => parse_exponent(digits)?,
        };
        let point = number.iter().position(|byte| *byte == b'.');
        let (integer, fraction) = number.split_at(point.unwrap_or(number.len()));
        let fraction = fraction.get(1..).unwrap_or_default();
        if integer.is_empty() && fraction.is_empty() {
            return None;
        }
        let mut digits = Natural::from(0);
        let mut length = 0;
        // As many digits at once as fit into a limb.
        let (mut power, mut group) = (1, 0);
        for byte in integer.iter().chain(fraction) {
            let digit = char::from(*byte).to_digit(10)?;
            (power, group) = (power * 10, group * 10 + digit);
            if u64::from(power) == GROUP {
                digits.times_small_plus(power, group);
                (power, group) = (1, 0);
            }
            length += i64::from(length > 0 || digit > 0);
        }
        digits.times_small_plus(power, group);
        exponent -= i64::try_from(fraction.len()).ok()?;
        Some(Self { negative, digits, length, exponent })
    }

    /// Decimal exponent of the first digit.
    fn magnitude(&self) -> i64 {
        self.exponent + self.length - 1
    }
}

/// Returns whether a number is negative, and its text without the sign.
fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    }
}

fn parse_exponent(text: &[u8]) -> Option<i64> {
    let (negative, digits) = split_sign(text);
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // The ceiling is far beyond every range, also when the digits are counted in.
    let append = |sum: i64, digit: &u8| (sum * 10 + i64::from(digit - b'0')).min(EXPONENT_CEILING);
    let exponent = digits.iter().fold(0, append);
    Some(if negative { -exponent } else { exponent })
}

/// A number of any size: 32 bits each, the lowest first, without leading zeros.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Natural(Vec<u32>);

impl From<u64> for Natural {
    fn from(value: u64) -> Self {
        Self::trimmed(vec![low(value), low(value >> LIMB_BITS)])
    }
}

impl Natural {
    fn power_of_ten(exponent: u64) -> Self {
        let mut power = Self::from(1);
        for _ in 0..exponent {
            power.times_small_plus(10, 0);
        }
        power
    }

    fn is_zero(&self) -> bool {
        self.0.is_empty()
    }

    fn bits(&self) -> usize {
        let top = self.0.last().map_or(0, |limb| limb.leading_zeros() as usize);
        self.0.len() * LIMB_BITS as usize - top
    }

    /// Multiplies by `factor`, which is not 0, and adds `addend`.
    fn times_small_plus(&mut self, factor: u32, addend: u32) {
        let mut carry = u64::from(addend);
        for limb in &mut self.0 {
            carry += u64::from(*limb) * u64::from(factor);
            *limb = low(carry);
            carry >>= LIMB_BITS;
        }
        if carry > 0 {
            self.0.push(low(carry));
        }
    }

    fn times(&self, other: &Self) -> Self {
        let mut product = vec![0u32; self.0.len() + other.0.len()];
        for (shift, factor) in other.0.iter().enumerate() {
            let mut carry = 0u64;
            for (limb, place) in self.0.iter().zip(&mut product[shift..]) {
                carry += u64::from(*limb) * u64::from(*factor) + u64::from(*place);
                *place = low(carry);
                carry >>= LIMB_BITS;
            }
            product[shift + self.0.len()] = low(carry);
        }
        Self::trimmed(product)
    }

    /// The difference, unless it is negative.
    fn minus(&self, other: &Self) -> Option<Self> {
        if self.0.len() < other.0.len() {
            return None;
        }
        let mut difference = self.0.clone();
        let mut borrow = 0u32;
        for (index, limb) in difference.iter_mut().enumerate() {
            let taken = other.0.get(index).copied().unwrap_or(0);
            let (value, first) = limb.overflowing_sub(taken);
            let (value, second) = value.overflowing_sub(borrow);
            *limb = value;
            borrow = u32::from(first || second);
        }
        (borrow == 0).then(|| Self::trimmed(difference))
    }

    fn shifted_left(&self, bits: u32) -> Self {
        let (limbs, bits) = (bits / LIMB_BITS, bits % LIMB_BITS);
        let mut shifted = vec![0; limbs as usize];
        let mut carry = 0u64;
        for limb in &self.0 {
            carry |= u64::from(*limb) << bits;
            shifted.push(low(carry));
            carry >>= LIMB_BITS;
        }
        shifted.push(low(carry));
        Self::trimmed(shifted)
    }

    fn to_decimal(&self) -> String {
        let mut rest = self.0.clone();
        let mut groups = Vec::new();
        while rest.iter().any(|limb| *limb != 0) {
            let mut remainder = 0u64;
            for limb in rest.iter_mut().rev() {
                let value = (remainder << LIMB_BITS) | u64::from(*limb);
                *limb = low(value / GROUP);
                remainder = value % GROUP;
            }
            groups.push(remainder);
        }
        let mut text = groups.pop().unwrap_or(0).to_string();
        for group in groups.iter().rev() {
            text.push_str(&format!("{group:09}"));
        }
        text
    }

    /// The number with these limbs, without their leading zeros.
    fn trimmed(mut limbs: Vec<u32>) -> Self {
        while limbs.last() == Some(&0) {
            limbs.pop();
        }
        Self(limbs)
    }
}

/// Shifts right; the lowest bit is set if a bit was lost.
fn shift_right_sticky(value: u128, bits: u32) -> u128 {
    match value.checked_shr(bits) {
        Some(shifted) => shifted | u128::from(shifted << bits != value),
        None => u128::from(value != 0),
    }
}

/// Divides by `2^bits`, rounding to the nearest integer, ties to even.
fn shift_right_even(value: u128, bits: u32) -> u128 {
    let Some(shifted) = value.checked_shr(bits) else { return 0 };
    if bits == 0 {
        return shifted;
    }
    let lost = value - (shifted << bits);
    let half = 1u128 << (bits - 1);
    let up = lost > half || (lost == half && shifted % 2 == 1);
    shifted + u128::from(up)
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half is what is asked for")]
fn low(value: u64) -> u32 {
    value as u32
}

const LIMB_BITS: u32 = 32;
/// Nine decimal digits are converted at once.
const GROUP: u64 = 1_000_000_000;
/// Digits after the point, and ten to that power.
const DIGITS: usize = 17;
const SCALE: u128 = 100_000_000_000_000_000;
/// Bits below the larger mantissa that an addition keeps; one above it is for the carry.
const GUARD: u8 = 62;
const MANTISSA_BITS: i32 = 64;
const QUOTIENT_BITS: i32 = 67;
/// What Redis takes for a number is not below 10^-4950.
const MAGNITUDE_MIN: i64 = -4950;
const EXPONENT_CEILING: i64 = 1_000_000;
/// Redis keeps a number in a buffer of 5 KiB while it reads it.
const TEXT_LENGTH_MAX: usize = 5 * 1024;

/// A size as `INFO` shows it: with two decimals and a unit.
#[must_use]
pub fn human(bytes: u64) -> String {
    let unit = bytes.max(1).ilog(1024).min(4);
    let hundredths = (u128::from(bytes) * 100) >> (10 * unit);
    match ["B", "K", "M", "G", "T"][unit as usize] {
        "B" => format!("{bytes}B"),
        unit => format!("{}.{:02}{unit}", hundredths / 100, hundredths % 100),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(one: &str, two: &str) -> String {
        let parse = |text: &str| LongDouble::parse(text.as_bytes()).expect(text);
        parse(one).plus(parse(two)).expect("in range").to_decimal()
    }

    #[test]
    fn sums_are_those_of_redis() {
        let sums = [
            ("0.1", "0.2", "0.3"),
            ("10.5", "0.1", "10.6"),
            ("5.0e3", "2.0e2", "5200"),
            ("3.0e3", "1e-5", "3000.00001000000000007"),
            ("1", "-1", "0"),
            ("-0.5", "0.25", "-0.25"),
            ("1.5", "-3", "-1.5"),
            ("0", "-0", "0"),
            ("17179869184", "1.5", "17179869185.5"),
            ("9007199254740993", "0", "9007199254740993"),
            ("1e20", "1", "100000000000000000000"),
            ("1e19", "1", "10000000000000000001"),
            ("1e-17", "0", "0.00000000000000001"),
            ("1e-18", "0", "0"),
            (".5", "5.", "5.5"),
            ("+1", "1e+1", "11"),
            ("1", "1e-61", "1"),
            ("1e-59", "-1e-4900", "0"),
        ];
        for (one, two, expected) in sums {
            assert_eq!(sum(one, two), expected, "{one} + {two}");
            assert_eq!(sum(two, one), expected, "{two} + {one}");
        }
    }

    #[test]
    fn the_ends_of_the_range_are_known() {
        let parse = |text: &str| LongDouble::parse(text.as_bytes());
        let largest = "1.797693134862315708e308";
        assert_eq!(parse(largest).unwrap().to_decimal().len(), 309);
        assert!(parse("1.8e308").is_none());
        assert!(parse("1e309").is_none());
        assert!(parse("1e-4950").is_some());
        assert!(parse("1e-4960").is_none());
        assert!(parse("1e999999999999999999999").is_none());
        assert!(parse("0e999999999999999999999").is_some());
        let largest = parse(largest).unwrap();
        assert!(largest.plus(largest).is_none());
    }

    #[test]
    fn first_release_has_the_range_of_a_long_double() {
        let sum = |old: &str, new: &str| first_release_float_sum(old.as_bytes(), new.as_bytes());
        assert_eq!(sum("3.0e3", "1e-5").unwrap(), "3000.00001000000000007");
        assert_eq!(sum("1.1e4932", "1").unwrap().len(), 4933);
        assert_eq!(sum("1e-4950", "0").unwrap(), "0");
        for (old, new) in [("1e4932", "1e4932"), ("1e4933", "-1e4933"), ("1e-4951", "0")] {
            assert_eq!(sum(old, new), None, "{old} + {new}");
        }
    }

    #[test]
    fn what_is_no_number_is_refused() {
        let long = format!("0.{}", "1".repeat(TEXT_LENGTH_MAX));
        for text in ["", "-", ".", "e5", "1e", "1e+", " 1", "1 ", "inf", "nan", "0x10", "1.2.3"] {
            assert!(LongDouble::parse(text.as_bytes()).is_none(), "{text:?}");
        }
        assert!(LongDouble::parse(long.as_bytes()).is_none());
        assert!(LongDouble::parse(&long.as_bytes()[..4900]).is_some());
    }

    #[test]
    fn numbers_that_a_double_holds_come_back() {
        for value in [0.1f32, 1.5, -3.25, 1e-5, 123_456.79, 8_388_608.5] {
            let exact = f64::from(value);
            let text = format!("{exact:.60}");
            let number = LongDouble::parse(text.as_bytes()).unwrap();
            let shown: f64 = number.to_decimal().parse().unwrap();
            assert!((shown - exact).abs() <= 5e-18_f64.max(exact.abs() * 1e-16));
        }
    }
}
