//! `bit`: operations on integers of 32 bits.

use super::{Arguments, Native, integer};
use crate::vm::{Fault, Vm};

pub(super) const FUNCTIONS: &[Native] = &[
    Native("arshift", |vm, it| {
        shift(vm, it, |a, b| a.cast_signed().wrapping_shr(b).cast_unsigned())
    }),
    Native("band", |vm, it| combine(vm, it, |a, b| a & b)),
    Native("bnot", |vm, it| word(vm, it, 0).and_then(|word| give(vm, !word))),
    Native("bor", |vm, it| combine(vm, it, |a, b| a | b)),
    Native("bswap", |vm, it| word(vm, it, 0).and_then(|word| give(vm, word.swap_bytes()))),
    Native("bxor", |vm, it| combine(vm, it, |a, b| a ^ b)),
    Native("lshift", |vm, it| shift(vm, it, u32::wrapping_shl)),
    Native("rol", |vm, it| shift(vm, it, u32::rotate_left)),
    Native("ror", |vm, it| shift(vm, it, u32::rotate_right)),
    Native("rshift", |vm, it| shift(vm, it, u32::wrapping_shr)),
    Native("tobit", |vm, it| word(vm, it, 0).and_then(|word| give(vm, word))),
    Native("tohex", to_hexadecimal),
];

fn combine(vm: &mut Vm<'_>, it: Arguments, operation: fn(u32, u32) -> u32) -> Result<(), Fault> {
    let mut result = word(vm, it, 0)?;
    for index in 1..it.count {
        result = operation(result, word(vm, it, index)?);
    }
    give(vm, result)
}

fn shift(vm: &mut Vm<'_>, it: Arguments, operation: fn(u32, u32) -> u32) -> Result<(), Fault> {
    let (word, places) = (word(vm, it, 0)?, word(vm, it, 1)?);
    give(vm, operation(word, places))
}

fn to_hexadecimal(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let number = word(vm, arguments, 0)?;
    let digits = if arguments.count > 1 { word(vm, arguments, 1)?.cast_signed() } else { 8 };
    let text = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    vm.give_string(&text.as_bytes()[text.len().saturating_sub(digits.unsigned_abs() as usize)..])
}

/// The lowest bits of a number that is rounded to an integer.
fn word(vm: &mut Vm<'_>, arguments: Arguments, index: usize) -> Result<u32, Fault> {
    // In the sum they are the lowest bits of the mantissa.
    const SHIFTER: f64 = (3_u64 << 51) as f64;
    let bytes = crate::number::double_bytes(arguments.number(vm, index)? + SHIFTER);
    Ok(u32::from_be_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]))
}

fn give(vm: &mut Vm<'_>, word: u32) -> Result<(), Fault> {
    vm.give(integer(word.cast_signed().into()))
}
