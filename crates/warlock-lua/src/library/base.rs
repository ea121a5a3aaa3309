//! The basic functions.

use std::sync::Arc;

use super::{Arguments, Native, RESULTS_MAX, bind, integer, position};
use crate::value::Value;
use crate::vm::{Fault, Vm};
use crate::{COMPILING_FUEL, SOURCE_LENGTH_MAX, compile};

pub(super) const FUNCTIONS: &[Native] = &[
    Native("assert", assert),
    Native("collectgarbage", collect_garbage),
    Native("error", error),
    Native("gcinfo", |vm, _| vm.give(Value::count(vm.heap.bytes() / KIB))),
    Native("getmetatable", get_metatable),
    Native("ipairs", |vm, arguments| iterate(vm, arguments, &NEXT_ELEMENT, Value::count(0))),
    Native("load", load),
    Native("loadstring", load_string),
    NEXT,
    Native("pairs", |vm, arguments| iterate(vm, arguments, &NEXT, Value::Nil)),
    Native("pcall", protected_call),
    Native("rawequal", raw_equal),
    Native("rawget", raw_get),
    Native("rawset", raw_set),
    Native("select", select),
    Native("setmetatable", set_metatable),
    Native("tonumber", to_number),
    Native("tostring", to_string),
    Native("type", type_name),
    Native("unpack", unpack),
    Native("xpcall", handled_call),
];

/// The metatable of the globals.
pub(super) const STRICT: &[Native] = &[Native("__index", refuse_global)];

const NEXT: Native = Native("next", next);
const NEXT_ELEMENT: Native = Native("(for generator)", next_element);

fn refuse_global(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let name = arguments.string(vm, 1)?;
    let text = [b"Script attempted to access nonexistent global variable '", &*name, b"'"];
    Err(vm.error_at(1, &text.concat()))
}

fn assert(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    if arguments.any(vm, 0)?.is_true() {
        return vm.give_all(arguments.rest(vm, 0));
    }
    if arguments.get(vm, 1).is_nil() {
        return Err(vm.error("assertion failed!"));
    }
    let text = arguments.string(vm, 1)?;
    Err(vm.error_at(1, &text))
}

fn error(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (error, level) = (arguments.get(vm, 0), arguments.integer_or(vm, 1, 1)?);
    Err(match (vm.heap.coerced(error), usize::try_from(level)) {
        (Some(text), Ok(level @ 1..)) => vm.error_at(level, &text),
        _ => Fault::Error(error),
    })
}

fn protected_call(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    arguments.any(vm, 0)?;
    vm.push(Value::True);
    let start = vm.thread.stack.len();
    vm.give_all(arguments.rest(vm, 0))?;
    let Some(mut error) = vm.try_call(start)? else { return Ok(()) };
    // Scripts that are older than Redis 7 expect the error of a command as a string.
    if let Value::Table(table) = error
        && let text @ Value::String(_) = vm.heap.field(table, "err")
    {
        error = text;
    }
    vm.thread.stack[start - 1] = Value::False;
    vm.give(error)
}

fn handled_call(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let handler = arguments.any(vm, 1)?;
    vm.push(Value::True);
    let start = vm.thread.stack.len();
    vm.push(arguments.get(vm, 0));
    let Some(error) = vm.try_call(start)? else { return Ok(()) };
    vm.thread.stack[start - 1] = Value::False;
    vm.give_all([handler, error])?;
    if vm.try_call(start)?.is_some() {
        return vm.give_string(b"error in error handling");
    }
    vm.thread.stack.resize(start + 1, Value::Nil);
    Ok(())
}

fn iterate(
    vm: &mut Vm<'_>,
    arguments: Arguments,
    next: &'static Native,
    first: Value,
) -> Result<(), Fault> {
    let (table, next) = (arguments.table(vm, 0)?, bind(vm.heap, next, &[])?);
    vm.give_all([next, Value::Table(table), first])
}

fn next(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (table, key) = (arguments.table(vm, 0)?, arguments.get(vm, 1));
    let Some(mut position) = vm.heap.tables[table].position_behind(key, &vm.heap.strings) else {
        return Err(vm.bare_error(b"invalid key to 'next'"));
    };
    match vm.heap.next(table, &mut position)? {
        Some(pair) => vm.give_all(pair),
        None => vm.give(Value::Nil),
    }
}

fn next_element(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (table, key) = (arguments.table(vm, 0)?, integer(arguments.integer(vm, 1)? + 1));
    let value = vm.heap.get(table, key);
    if value.is_nil() { Ok(()) } else { vm.give_all([key, value]) }
}

fn select(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    if vm.heap.coerced(arguments.get(vm, 0)).is_some_and(|text| text.starts_with(b"#")) {
        return vm.give(Value::count(arguments.count - 1));
    }
    match position(arguments.integer(vm, 0)?, arguments.count - 1) {
        0 => Err(vm.bad_argument(0, "index out of range")),
        first => vm.give_all(arguments.rest(vm, first)),
    }
}

fn unpack(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let table = arguments.table(vm, 0)?;
    let length = super::tables::length(vm, table);
    let (first, last) = (arguments.integer_or(vm, 1, 1)?, arguments.integer_or(vm, 2, length)?);
    if usize::try_from(last - first + 1).is_ok_and(|count| count + arguments.count > RESULTS_MAX) {
        return Err(vm.error("too many results to unpack"));
    }
    (first..=last).try_for_each(|index| vm.give(vm.heap.get(table, integer(index))))
}

fn get_metatable(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let value = arguments.any(vm, 0)?;
    let shown = Some(vm.metamethod(value, "__metatable")).filter(|shown| !shown.is_nil());
    vm.give(shown.or(vm.metatable(value).map(Value::Table)).unwrap_or_default())
}

fn set_metatable(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let table = arguments.table(vm, 0)?;
    let metatable = match (arguments.count, arguments.get(vm, 1)) {
        (2.., Value::Nil) => None,
        (_, Value::Table(metatable)) => Some(metatable),
        _ => return Err(vm.bad_argument(1, "nil or table expected")),
    };
    if !vm.metamethod(Value::Table(table), "__metatable").is_nil() {
        return Err(vm.error("cannot change a protected metatable"));
    }
    if vm.heap.tables[table].is_read_only {
        return Err(vm.bare_error(b"Attempt to modify a readonly table"));
    }
    vm.heap.tables[table].metatable = metatable;
    vm.give(Value::Table(table))
}

fn raw_equal(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (first, second) = (arguments.any(vm, 0)?, arguments.any(vm, 1)?);
    vm.give(Value::boolean(vm.heap.strings.are_equal(first, second)))
}

fn raw_get(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (table, key) = (arguments.table(vm, 0)?, arguments.any(vm, 1)?);
    vm.give(vm.heap.get(table, key))
}

fn raw_set(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (table, key, value) =
        (arguments.table(vm, 0)?, arguments.any(vm, 1)?, arguments.any(vm, 2)?);
    vm.set_raw(table, key, value)?;
    vm.give(Value::Table(table))
}

fn type_name(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let value = arguments.any(vm, 0)?;
    vm.give_string(value.type_name().as_bytes())
}

fn to_string(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let value = arguments.any(vm, 0)?;
    match (vm.metamethod(value, "__tostring"), value) {
        (Value::Nil, Value::String(_)) => vm.give(value),
        (Value::Nil, _) => match vm.heap.coerced(value) {
            Some(digits) => vm.give_string(&digits),
            None => vm.give_string(value.describe().as_bytes()),
        },
        (handler, _) => vm.call(handler, &[value]).and_then(|text| vm.give(text)),
    }
}

fn to_number(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let number = match u32::try_from(arguments.integer_or(vm, 1, 10)?) {
        Ok(10) => arguments.any(vm, 0).map(|value| vm.heap.number(value))?,
        Ok(base @ 2..=36) => {
            let text = arguments.string(vm, 0)?;
            vm.heap.spend(text.len())?;
            parse_in_base(text.trim_ascii(), base)
        }
        _ => return Err(vm.bad_argument(1, "base out of range")),
    };
    vm.give(number.map_or(Value::Nil, Value::Number))
}

/// As `strtoul` reads it.
fn parse_in_base(text: &[u8], base: u32) -> Option<f64> {
    let is_negative = text.starts_with(b"-");
    let digits = match &text[usize::from(is_negative || text.starts_with(b"+"))..] {
        [b'0', b'x' | b'X', digits @ ..] if base == 16 => digits,
        digits => digits,
    };
    let sum = digits.iter().try_fold(0_u64, |sum, byte| {
        let digit = char::from(*byte).to_digit(base)?;
        Some(sum.saturating_mul(base.into()).saturating_add(digit.into()))
    });
    let sum = sum.filter(|_| !digits.is_empty())?;
    Some(if is_negative { sum.wrapping_neg() } else { sum } as f64)
}

fn collect_garbage(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let option = vm.heap.coerced(arguments.get(vm, 0));
    match option.as_deref().unwrap_or(b"collect") {
        b"count" => vm.give(Value::Number(vm.heap.bytes() as f64 / KIB as f64)),
        b"collect" => vm.collect().and_then(|()| vm.give(Value::count(0))),
        b"step" => vm.give(Value::True),
        b"stop" | b"restart" | b"setpause" | b"setstepmul" => vm.give(Value::count(0)),
        _ => Err(vm.bad_argument(0, "invalid option")),
    }
}

fn load(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (reader, mut source) = (arguments.function(vm, 0)?, Vec::new());
    while source.len() <= SOURCE_LENGTH_MAX
        && let Some(part) = vm.call(reader, &[]).map(|part| vm.heap.coerced(part))?
        && !part.is_empty()
    {
        vm.extend(&mut source, &part[..part.len().min(SOURCE_LENGTH_MAX + 1)])?;
    }
    give_compiled(vm, "(load)", &source)
}

fn load_string(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    const SHOWN: usize = 43;
    let source = arguments.string(vm, 0)?;
    let name = vm.heap.coerced(arguments.get(vm, 1)).unwrap_or_else(|| source.clone());
    let length = name.iter().take(SHOWN).take_while(|it| !matches!(it, b'\r' | b'\n')).count();
    let shown = String::from_utf8_lossy(&name[..length]);
    let name = match shown.strip_prefix(['=', '@']) {
        Some(name) => name.to_owned(),
        None => format!("[string \"{shown}{}\"]", if length < name.len() { "..." } else { "" }),
    };
    give_compiled(vm, &name, &source)
}

fn give_compiled(vm: &mut Vm<'_>, name: &str, source: &[u8]) -> Result<(), Fault> {
    if source.len() > SOURCE_LENGTH_MAX {
        return Err(vm.error("the source is too long"));
    }
    vm.heap.spend(COMPILING_FUEL * (16 + source.len()))?;
    match compile(name, source) {
        Ok(chunk) => vm.load(&Arc::new(chunk)).and_then(|function| vm.give(function)),
        Err(text) => vm.give(Value::Nil).and_then(|()| vm.give_string(text.as_bytes())),
    }
}

const KIB: usize = 1024;
