//! `cmsgpack`

use super::{Arguments, DEPTH_MAX, Native, RESULTS_MAX, integer};
use crate::number;
use crate::value::{Id, Value};
use crate::vm::{Fault, Vm};

pub(super) const FUNCTIONS: &[Native] = &[
    Native("pack", pack),
    Native("unpack", |vm, arguments| unpack(vm, arguments, 0, 0)),
    Native("unpack_limit", |vm, arguments| {
        let (limit, offset) = (arguments.integer(vm, 1)?, arguments.integer_or(vm, 2, 0)?);
        unpack(vm, arguments, limit, offset)
    }),
    Native("unpack_one", |vm, arguments| {
        let offset = arguments.integer_or(vm, 1, 0)?;
        unpack(vm, arguments, 1, offset)
    }),
];

fn pack(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    if arguments.count == 0 {
        return Err(vm.error("bad argument #0 to 'pack' (MessagePack pack needs input.)"));
    }
    let mut out = Vec::new();
    arguments.rest(vm, 0).into_iter().try_for_each(|value| write(vm, value, 0, &mut out))?;
    vm.give_string(&out)
}

fn write(vm: &Vm<'_>, value: Value, depth: usize, out: &mut Vec<u8>) -> Result<(), Fault> {
    /// Tables that are deeper are written as nil, which also ends a cycle.
    const NESTING_MAX: usize = 16;
    match value {
        Value::False => out.push(0xc2),
        Value::True => out.push(0xc3),
        Value::Number(number) => write_number(number, out),
        Value::String(string) => {
            let string = &vm.heap.strings[string].bytes;
            match u8::try_from(string.len()) {
                Ok(length @ 32..) => out.extend([0xd9, length]),
                _ => write_length(string.len(), (0xa0, 32), 0xda, out),
            }
            vm.extend(out, string)?;
        }
        Value::Table(table) if depth < NESTING_MAX => write_table(vm, table, depth + 1, out)?,
        Value::Table(_) | Value::Function(_) | Value::Thread(_) | Value::Cell(_) => out.push(0xc0),
        Value::Nil | Value::Null => out.push(0xc0),
    }
    vm.extend(out, &[])
}

fn write_number(number: f64, out: &mut Vec<u8>) {
    let Some(integer) = number::exact(number) else {
        let short = number::float_bytes(number);
        return match f64::from(f32::from_be_bytes(short)) == number {
            true => out.extend([0xca].into_iter().chain(short)),
            false => out.extend([0xcb].into_iter().chain(number::double_bytes(number))),
        };
    };
    let (first, bits) = match integer {
        -32..128 => return out.push(integer.to_le_bytes()[0]),
        128.. => (0xcc, 64 - integer.leading_zeros()),
        _ => (0xd0, 65 - integer.leading_ones()),
    };
    let (tag, length) =
        (first..).zip([1, 2, 4, 8]).find(|it| 8 * it.1 >= bits as usize).expect("8");
    out.push(tag);
    out.extend(&integer.to_be_bytes()[8 - length..]);
}

/// In a byte with the `short` tag if it is below that limit; else behind the `long` tag.
fn write_length(length: usize, (short, limit): (u8, u8), long: u8, out: &mut Vec<u8>) {
    let bytes = (length as u64).to_be_bytes();
    match length {
        _ if length < usize::from(limit) => out.push(short | bytes[7]),
        ..0x1_0000 => out.extend([long].iter().chain(&bytes[6..])),
        _ => out.extend([long + 1].iter().chain(&bytes[4..])),
    }
}

fn write_table(vm: &Vm<'_>, table: Id, depth: usize, out: &mut Vec<u8>) -> Result<(), Fault> {
    let array = vm.heap.as_array(table)?;
    let dense = array.filter(|(last, count)| last.unsigned_abs() == *count as u64);
    if let Some((length, count)) = dense {
        write_length(count, (0x90, 16), 0xdc, out);
        let mut keys = (1..=length).map(integer);
        return keys.try_for_each(|key| write(vm, vm.heap.get(table, key), depth, out));
    }
    write_length(vm.heap.count(table)?, (0x80, 16), 0xde, out);
    let mut position = 0;
    while let Some(pair) = vm.heap.next(table, &mut position)? {
        pair.into_iter().try_for_each(|value| write(vm, value, depth, out))?;
    }
    Ok(())
}

/// With a limit or an offset, the first result is where the next value begins, or -1.
fn unpack(vm: &mut Vm<'_>, arguments: Arguments, limit: i64, offset: i64) -> Result<(), Fault> {
    let (packed, takes_all) = (arguments.string(vm, 0)?, limit == 0 && offset == 0);
    let (Ok(most), Ok(start)) = (usize::try_from(limit), usize::try_from(offset)) else {
        let text =
            format!("Invalid request to unpack with offset of {offset} and limit of {limit}.");
        return Err(vm.error(text));
    };
    let Some(mut rest) = packed.get(start..) else {
        let length = packed.len();
        let text = format!("Start offset {start} greater than input length {length}.");
        return Err(vm.error(text));
    };
    let mut values = Vec::new();
    while !rest.is_empty() && (takes_all || values.len() < most) {
        if values.len() == RESULTS_MAX {
            return Err(vm.error("stack overflow (too many return values at once)"));
        }
        values.push(read(vm, &mut rest, 0)?);
    }
    if !takes_all {
        let next = packed.len() - rest.len();
        vm.push(if rest.is_empty() { integer(-1) } else { Value::count(next) });
    }
    vm.give_all(values)
}

fn read(vm: &mut Vm<'_>, rest: &mut &[u8], depth: usize) -> Result<Value, Fault> {
    /// Elements for which an array gets room before they are read and paid for.
    const RESERVED_MAX: usize = 16;
    let tag = take(vm, rest, 1)?[0];
    let mut behind = |first: u8, least: usize| take(vm, rest, least << (tag - first));
    let size = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    let length = match tag {
        0x00..=0x7f | 0xe0..=0xff => return Ok(integer(tag.cast_signed().into())),
        0xc0 => return Ok(Value::Nil),
        0xc2 | 0xc3 => return Ok(Value::boolean(tag == 0xc3)),
        0xca | 0xcb => return Ok(Value::Number(number::from_float_bytes(behind(0xca, 4)?))),
        0xcc..=0xcf => return Ok(Value::Number(number::from_bytes(behind(0xcc, 1)?, false))),
        0xd0..=0xd3 => return Ok(Value::Number(number::from_bytes(behind(0xd0, 1)?, true))),
        0x80..=0x9f => usize::from(tag & 0x0f),
        0xa0..=0xbf => usize::from(tag & 0x1f),
        0xd9..=0xdb => size(behind(0xd9, 1)?),
        0xdc | 0xdd => size(behind(0xdc, 2)?),
        0xde | 0xdf => size(behind(0xde, 2)?),
        _ => return Err(vm.error("Bad data format in input.")),
    };
    if matches!(tag, 0xa0..=0xbf | 0xd9..=0xdb) {
        let bytes = take(vm, rest, length)?;
        return Ok(vm.heap.new_string(bytes)?);
    }
    if depth == DEPTH_MAX {
        return Err(vm.error("stack overflow (too many nested tables)"));
    }
    let is_map = matches!(tag, 0x80..=0x8f | 0xde | 0xdf);
    let (elements, entries) = if is_map { (0, length) } else { (length, 0) };
    let table = vm.heap.new_table(Vec::with_capacity(elements.min(RESERVED_MAX)))?;
    vm.heap.tables[table].reserve(entries);
    for index in 0..length {
        let key = if is_map { read(vm, rest, depth + 1)? } else { Value::count(index + 1) };
        let value = read(vm, rest, depth + 1)?;
        match is_map {
            true => vm.set_raw(table, key, value)?,
            false => vm.heap.change(table, |it, strings| it.set_list(index, &[value], strings))?,
        }
    }
    Ok(Value::Table(table))
}

#[inline]
fn take<'p>(vm: &mut Vm<'_>, rest: &mut &'p [u8], length: usize) -> Result<&'p [u8], Fault> {
    vm.heap.spend(4)?;
    rest.split_off(..length).ok_or_else(|| vm.error("Missing bytes in input."))
}
