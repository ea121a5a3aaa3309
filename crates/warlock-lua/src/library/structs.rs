//! `struct`: values as the bytes of a C structure, with the sizes that it has on x86-64.

use super::{Arguments, Native, RESULTS_MAX};
use crate::number;
use crate::value::Value;
use crate::vm::{Fault, Vm};

pub(super) const FUNCTIONS: &[Native] =
    &[Native("pack", pack), Native("size", size), Native("unpack", unpack)];

/// A format that is being read.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

/// One letter of a format that stands for bytes.
struct Field {
    letter: u8,
    /// 0 for a string of any length.
    size: usize,
    /// Bytes to be left free before it.
    padding: usize,
}

impl<'a> Format<'a> {
    const fn new(rest: &'a [u8]) -> Self {
        Self { rest, is_big_endian: false, alignment: 1 }
    }

    /// The next field, which comes behind so many bytes.
    fn next(&mut self, vm: &mut Vm<'_>, offset: usize) -> Result<Option<Field>, Fault> {
        while let Some(&letter) = self.rest.split_off_first() {
            vm.heap.spend(8)?;
            let size = match letter {
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b's' => 0,
                b'c' => self.number(vm, 1)?,
                b'i' | b'I' => self.number(vm, 4)?,
                _ => {
                    self.follow(vm, letter)?;
                    continue;
                }
            };
            if letter != b'c' && size > 32 {
                let text = format!("integral size {size} is larger than limit of 32");
                return Err(vm.error(text));
            }
            let alignment = if letter == b'c' { 1 } else { size.clamp(1, self.alignment) };
            let padding = offset.next_multiple_of(alignment) - offset;
            return Ok(Some(Field { letter, size, padding }));
        }
        Ok(None)
    }

    fn follow(&mut self, vm: &mut Vm<'_>, letter: u8) -> Result<(), Fault> {
        match letter {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = letter == b'>',
            b'!' => match self.number(vm, 8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => {
                    return Err(vm.error(format_args!("alignment {other} is not a power of 2")));
                }
            },
            _ => {
                let letter = char::from(letter);
                return Err(vm.bad_argument(0, format_args!("invalid format option '{letter}'")));
            }
        }
        Ok(())
    }

    fn number(&mut self, vm: &mut Vm<'_>, default: usize) -> Result<usize, Fault> {
        let length = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        vm.heap.spend(length)?;
        let digits = String::from_utf8_lossy(self.rest.split_off(..length).unwrap_or_default());
        match digits.parse::<i32>() {
            Ok(number) => Ok(number.unsigned_abs() as usize),
            Err(_) if length == 0 => Ok(default),
            Err(_) => Err(vm.error("integral size overflow")),
        }
    }

    /// Turns bytes that have the highest first into those of the format, and back.
    fn ordered(&self, bytes: &[u8]) -> Vec<u8> {
        if self.is_big_endian { bytes.to_vec() } else { bytes.iter().rev().copied().collect() }
    }
}

fn pack(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let format = arguments.string(vm, 0)?;
    let (mut format, mut out, mut index) = (Format::new(&format), Vec::new(), 0);
    while let Some(Field { letter, size, padding }) = format.next(vm, out.len())? {
        out.resize(out.len() + padding, 0);
        index += usize::from(letter != b'x');
        let bytes = match letter {
            b'x' => vec![0],
            b'f' => format.ordered(&number::float_bytes(arguments.number(vm, index)?)),
            b'd' => format.ordered(&number::double_bytes(arguments.number(vm, index)?)),
            b's' => [&arguments.string(vm, index)?[..], &[0]].concat(),
            b'c' => {
                let text = arguments.string(vm, index)?;
                let text = if size == 0 { Some(&text[..]) } else { text.get(..size) };
                text.ok_or_else(|| vm.bad_argument(index + 1, "string too short"))?.to_vec()
            }
            _ => {
                let bits = number::truncate_unsigned(arguments.number(vm, index)?);
                let wide = [&[0; 24][..], &bits.to_be_bytes()].concat();
                format.ordered(&wide[wide.len() - size..])
            }
        };
        vm.extend(&mut out, &bytes)?;
    }
    vm.give_string(&out)
}

fn unpack(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (format, data) = (arguments.string(vm, 0)?, arguments.string(vm, 1)?);
    let Ok(mut offset) = usize::try_from(arguments.integer_or(vm, 2, 1)? - 1) else {
        return Err(vm.bad_argument(2, "offset must be 1 or greater"));
    };
    let (mut format, mut values) = (Format::new(&format), Vec::new());
    while let Some(Field { letter, size, padding }) = format.next(vm, offset)? {
        let rest = data.get(offset + padding..);
        let size = match (letter, size) {
            (b's', _) => {
                let end = rest.and_then(|rest| memchr::memchr(0, rest));
                end.ok_or_else(|| vm.error("unfinished string in data"))? + 1
            }
            (b'c', 0) => {
                let size = values.pop().and_then(|value| vm.heap.number(value));
                let size = size.ok_or_else(|| vm.error("format 'c0' needs a previous size"))?;
                usize::try_from(number::truncate(size)).unwrap_or(usize::MAX)
            }
            _ => size,
        };
        let bytes = rest.and_then(|rest| rest.get(..size));
        let bytes = bytes.ok_or_else(|| vm.bad_argument(1, "data string too short"))?;
        offset += padding + size;
        values.push(match letter {
            _ if values.len() == RESULTS_MAX => return Err(vm.error("too many results")),
            b'x' => continue,
            b'c' => vm.heap.new_string(bytes)?,
            b's' => vm.heap.new_string(&bytes[..size - 1])?,
            b'f' | b'd' => Value::Number(number::from_float_bytes(&format.ordered(bytes))),
            _ => {
                let low = &format.ordered(bytes)[size.saturating_sub(8)..];
                Value::Number(number::from_bytes(low, letter.is_ascii_lowercase()))
            }
        });
    }
    vm.give_all(values.into_iter().chain([Value::count(offset + 1)]))
}

fn size(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let format = arguments.string(vm, 0)?;
    let (mut format, mut offset) = (Format::new(&format), 0);
    while let Some(Field { letter, size, padding }) = format.next(vm, offset)? {
        match (letter, size) {
            (b's', _) => return Err(vm.bad_argument(0, "option 's' has no fixed size")),
            (b'c', 0) => return Err(vm.bad_argument(0, "option 'c0' has no fixed size")),
            _ => offset += padding + size,
        }
    }
    vm.give(Value::count(offset))
}
