//! `string.format`

use super::Arguments;
use crate::heap::DIGITS_FUEL;
use crate::number;
use crate::vm::{Fault, Vm};

pub(super) fn format(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let template = arguments.string(vm, 0)?;
    let (mut rest, mut out, mut index) = (&template[..], Vec::new(), 0);
    while let Some(place) = memchr::memchr(b'%', rest) {
        vm.extend(&mut out, &rest[..place])?;
        rest = &rest[place + 1..];
        if let Some(behind) = rest.strip_prefix(b"%") {
            out.push(b'%');
            rest = behind;
            continue;
        }
        index += 1;
        if index >= arguments.count {
            return Err(vm.bad_argument(index, "no value"));
        }
        let conversion = Conversion::take(&mut rest).map_err(|text| vm.error(text))?;
        let text = conversion.apply(vm, arguments, index)?;
        vm.extend(&mut out, &text)?;
    }
    vm.extend(&mut out, rest)?;
    vm.give_string(&out)
}

/// What stands behind a `%`.
struct Conversion<'a> {
    flags: &'a [u8],
    width: usize,
    precision: Option<usize>,
    letter: u8,
}

impl<'a> Conversion<'a> {
    fn take(rest: &mut &'a [u8]) -> Result<Self, &'static str> {
        const FLAGS: &[u8] = b"-+ #0";
        let mut take = |is_taken: fn(&u8) -> bool, most: usize| {
            let length = rest.iter().take(most).take_while(|byte| is_taken(byte)).count();
            rest.split_off(..length).unwrap_or_default()
        };
        let sum =
            |digits: &[u8]| digits.iter().fold(0, |sum, it| 10 * sum + usize::from(it - b'0'));
        let flags = take(|byte| FLAGS.contains(byte), FLAGS.len() + 1);
        let width = sum(take(u8::is_ascii_digit, 2));
        let has_precision = !take(|byte| *byte == b'.', 1).is_empty();
        let precision = has_precision.then(|| sum(take(u8::is_ascii_digit, 2)));
        match take(|_| true, 1).first().copied().unwrap_or(b' ') {
            _ if flags.len() > FLAGS.len() => Err("invalid format (repeated flags)"),
            b'0'..=b'9' => Err("invalid format (width or precision too long)"),
            letter => Ok(Self { flags, width, precision, letter }),
        }
    }

    fn apply(&self, vm: &mut Vm<'_>, arguments: Arguments, index: usize) -> Result<Vec<u8>, Fault> {
        vm.heap.spend(40)?;
        Ok(match self.letter {
            b'c' => self.padded("", &arguments.integer(vm, index)?.to_le_bytes()[..1], false),
            b'd' | b'i' | b'u' | b'o' | b'x' | b'X' => self.integer(arguments.number(vm, index)?),
            b'e' | b'E' | b'f' | b'g' | b'G' => {
                let text = self.float(arguments.number(vm, index)?);
                vm.heap.spend(DIGITS_FUEL * (1 + text.len() / 16))?;
                text
            }
            b's' => {
                let text = arguments.string(vm, index)?;
                let length = text.len().min(self.precision.unwrap_or(usize::MAX));
                self.padded("", &text[..length], false)
            }
            b'q' => {
                let text = arguments.string(vm, index)?;
                vm.heap.expect(4 * text.len())?;
                vm.heap.spend(text.len())?;
                quoted(&text)
            }
            other => {
                let letter = char::from(other);
                return Err(vm.error(format_args!("invalid option '%{letter}' to 'format'")));
            }
        })
    }

    fn integer(&self, number: f64) -> Vec<u8> {
        let (integer, bits) = (number::truncate(number), number::truncate_unsigned(number));
        let marked = |mark| if self.has(b'#') && bits != 0 { mark } else { "" };
        let (prefix, digits) = match self.letter {
            b'u' => ("", bits.to_string()),
            b'o' => (marked("0"), format!("{bits:o}")),
            b'x' => (marked("0x"), format!("{bits:x}")),
            b'X' => (marked("0X"), format!("{bits:X}")),
            _ => (self.sign(integer < 0), integer.unsigned_abs().to_string()),
        };
        let least = self.precision.unwrap_or(1);
        let digits = format!("{:0>least$}", digits.trim_start_matches('0'));
        self.padded(prefix, digits.as_bytes(), self.precision.is_none())
    }

    fn float(&self, number: f64) -> Vec<u8> {
        let precision = self.precision.unwrap_or(6);
        let mut text = match self.letter.to_ascii_lowercase() {
            b'e' => number::scientific(number, precision),
            b'f' => number::fixed(number, precision),
            _ => number::general(number, precision, self.has(b'#')),
        };
        if self.letter.is_ascii_uppercase() {
            text.make_ascii_uppercase();
        }
        let digits = text.trim_start_matches('-').as_bytes();
        self.padded(self.sign(text.starts_with('-')), digits, number.is_finite())
    }

    fn sign(&self, is_negative: bool) -> &'static str {
        match () {
            () if is_negative => "-",
            () if self.has(b'+') => "+",
            () if self.has(b' ') => " ",
            () => "",
        }
    }

    fn padded(&self, prefix: &str, text: &[u8], takes_zeros: bool) -> Vec<u8> {
        let (prefix, missing) =
            (prefix.as_bytes(), self.width.saturating_sub(prefix.len() + text.len()));
        match () {
            () if self.has(b'-') => [prefix, text, &b" ".repeat(missing)].concat(),
            () if self.has(b'0') && takes_zeros => [prefix, &b"0".repeat(missing), text].concat(),
            () => [&b" ".repeat(missing), prefix, text].concat(),
        }
    }

    fn has(&self, flag: u8) -> bool {
        self.flags.contains(&flag)
    }
}

/// As Lua reads it back.
fn quoted(text: &[u8]) -> Vec<u8> {
    let mut out = vec![b'"'];
    for byte in text {
        match byte {
            b'"' | b'\\' | b'\n' => out.extend([b'\\', *byte]),
            b'\r' => out.extend(b"\\r"),
            0 => out.extend(b"\\000"),
            _ => out.push(*byte),
        }
    }
    out.push(b'"');
    out
}
