//! `cjson`. Its strings are any bytes, and its errors are those that scripts may look at.

use super::{Arguments, DEPTH_MAX, Edition, Native, bind, integer, table_of};
use crate::heap::{DIGITS_FUEL, Heap};
use crate::value::{Id, Value};
use crate::vm::{Fault, Vm};
use crate::{Exhausted, number};

const FUNCTIONS: &[Native] = &[
    Native("decode", decode),
    Native("decode_invalid_numbers", |vm, it| switch(vm, it, |it| &mut it.decodes_invalid)),
    Native("decode_max_depth", |vm, it| set(vm, it, 0, |it| &mut it.decode_depth)),
    Native("encode", encode),
    Native("encode_invalid_numbers", |vm, it| switch(vm, it, |it| &mut it.encodes_invalid)),
    Native("encode_keep_buffer", |vm, it| switch(vm, it, |it| &mut it.keeps_buffer)),
    Native("encode_max_depth", |vm, it| set(vm, it, 0, |it| &mut it.encode_depth)),
    Native("encode_number_precision", |vm, it| set(vm, it, 0, |it| &mut it.precision)),
    Native("encode_sparse_array", |vm, arguments| {
        switch(vm, arguments, |it| &mut it.converts_sparse)?;
        set(vm, arguments, 1, |it| &mut it.sparse_ratio)?;
        set(vm, arguments, 2, |it| &mut it.sparse_safe)
    }),
];

const MARK_ARRAYS: Native =
    Native("decode_array_with_array_mt", |vm, it| switch(vm, it, |it| &mut it.marks_arrays));

/// A table whose metatable has this field is an array, even if it is empty.
const ARRAY_MARK: &str = "__is_cjson_array";

pub(super) fn install(heap: &mut Heap, edition: Edition) -> Result<Id, Exhausted> {
    let json = table_of(heap, FUNCTIONS)?;
    heap.set_field(json, "null", Value::Null)?;
    if edition == Edition::Second {
        let function = bind(heap, &MARK_ARRAYS, &[])?;
        heap.set_field(json, MARK_ARRAYS.0, function)?;
    }
    Ok(json)
}

pub(super) fn array_metatable(heap: &mut Heap) -> Result<Id, Exhausted> {
    let metatable = heap.new_table(Vec::new())?;
    heap.set_field(metatable, ARRAY_MARK, Value::True)?;
    Ok(metatable)
}

/// What a script has set; the next one finds the defaults again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    encode_depth: usize,
    decode_depth: usize,
    precision: usize,
    encodes_invalid: bool,
    decodes_invalid: bool,
    /// Decoded arrays get the [mark](ARRAY_MARK).
    marks_arrays: bool,
    /// Has no effect.
    keeps_buffer: bool,
    /// An array that is longer than `sparse_safe`, and `sparse_ratio` times as long as it has
    /// elements, becomes an object instead of an error.
    converts_sparse: bool,
    sparse_ratio: usize,
    sparse_safe: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            encode_depth: DEPTH_MAX,
            decode_depth: DEPTH_MAX,
            precision: 14,
            encodes_invalid: false,
            decodes_invalid: true,
            marks_arrays: false,
            keeps_buffer: true,
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_safe: 10,
        }
    }
}

fn switch(vm: &mut Vm<'_>, it: Arguments, of: fn(&mut Settings) -> &mut bool) -> Result<(), Fault> {
    let given = it.get(vm, 0);
    if !given.is_nil() {
        let is_off = vm.heap.coerced(given).is_some_and(|text| *text == *b"off");
        *of(&mut vm.scratch.json) = given.is_true() && !is_off;
    }
    let is_on = *of(&mut vm.scratch.json);
    vm.give(Value::boolean(is_on))
}

fn set(
    vm: &mut Vm<'_>,
    arguments: Arguments,
    index: usize,
    of: fn(&mut Settings) -> &mut usize,
) -> Result<(), Fault> {
    if !arguments.get(vm, index).is_nil() {
        let given = usize::try_from(arguments.integer(vm, index)?);
        *of(&mut vm.scratch.json) = given.map_err(|_| vm.bad_argument(index, "out of range"))?;
    }
    let number = *of(&mut vm.scratch.json);
    vm.give(Value::count(number))
}

fn encode(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    if arguments.count != 1 {
        return Err(vm.bad_argument(0, "expected 1 argument"));
    }
    let mut out = Vec::new();
    write(vm, arguments.get(vm, 0), 1, &mut out)?;
    vm.give_string(&out)
}

fn write(vm: &mut Vm<'_>, value: Value, depth: usize, out: &mut Vec<u8>) -> Result<(), Fault> {
    match value {
        Value::Nil | Value::Null => vm.extend(out, b"null"),
        Value::False => vm.extend(out, b"false"),
        Value::True => vm.extend(out, b"true"),
        Value::Number(number) => write_number(vm, number, out),
        Value::String(string) => write_string(vm, &vm.heap.strings[string].bytes, out),
        Value::Table(_) if depth > vm.scratch.json.encode_depth.min(DEPTH_MAX) => {
            Err(vm.error(format_args!("Cannot serialise, excessive nesting ({depth})")))
        }
        Value::Table(table) => write_table(vm, table, depth + 1, out),
        Value::Function(_) | Value::Thread(_) | Value::Cell(_) => {
            Err(refusal(vm, value, "type not supported"))
        }
    }
}

fn write_number(vm: &mut Vm<'_>, number: f64, out: &mut Vec<u8>) -> Result<(), Fault> {
    let Settings { precision, encodes_invalid, .. } = vm.scratch.json;
    if !number.is_finite() && !encodes_invalid {
        return Err(refusal(vm, Value::Number(number), "must not be NaN or Inf"));
    }
    if let Some(digits) = vm.heap.coerced(Value::Number(number)).filter(|_| precision >= 14) {
        return vm.extend(out, &digits);
    }
    vm.heap.spend(DIGITS_FUEL)?;
    vm.extend(out, number::general(number, precision, false).as_bytes())
}

fn write_string(vm: &Vm<'_>, string: &[u8], out: &mut Vec<u8>) -> Result<(), Fault> {
    vm.heap.spend(string.len() / 2)?;
    let is_special = |byte: &u8| byte.is_ascii_control() || matches!(byte, b'"' | b'\\' | b'/');
    out.push(b'"');
    for part in string.split_inclusive(is_special) {
        let Some((byte, plain)) = part.split_last().filter(|(last, _)| is_special(last)) else {
            vm.extend(out, part)?;
            continue;
        };
        vm.extend(out, plain)?;
        match ESCAPES.iter().find(|(_, meant)| meant == byte) {
            Some((letter, _)) => out.extend([b'\\', *letter]),
            None => {
                let digit = |digit: u8| b"0123456789abcdef"[usize::from(digit)];
                out.extend([b'\\', b'u', b'0', b'0', digit(byte >> 4), digit(byte & 15)]);
            }
        }
    }
    vm.extend(out, b"\"")
}

fn write_table(vm: &mut Vm<'_>, table: Id, depth: usize, out: &mut Vec<u8>) -> Result<(), Fault> {
    let is_marked = is_marked(vm, table);
    let length = match is_marked {
        true => i64::try_from(vm.heap.tables[table].length()).unwrap_or(i64::MAX),
        false => array_length(vm, table)?,
    };
    if length > 0 || is_marked {
        out.push(b'[');
        for index in 1..=length {
            out.extend((index > 1).then_some(b','));
            write(vm, vm.heap.get(table, integer(index)), depth, out)?;
        }
        return vm.extend(out, b"]");
    }
    out.push(b'{');
    let mut position = 0;
    while let Some([key, value]) = vm.heap.next(table, &mut position)? {
        if out.last() != Some(&b'{') {
            out.push(b',');
        }
        let Some(name) = vm.heap.coerced(key) else {
            return Err(refusal(vm, key, "table key must be a number or string"));
        };
        write_string(vm, &name, out)?;
        out.push(b':');
        write(vm, value, depth, out)?;
    }
    vm.extend(out, b"}")
}

fn is_marked(vm: &Vm<'_>, table: Id) -> bool {
    let metatable = vm.libraries.array_metatable.and(vm.heap.tables[table].metatable);
    metatable.is_some_and(|it| vm.heap.field(it, ARRAY_MARK).is_true())
}

/// The highest index of a table that is an array; else 0.
fn array_length(vm: &mut Vm<'_>, table: Id) -> Result<i64, Fault> {
    let Some((length, count)) = vm.heap.as_array(table)? else { return Ok(0) };
    let Settings { converts_sparse, sparse_ratio, sparse_safe, .. } = vm.scratch.json;
    let allowed = count.saturating_mul(sparse_ratio).max(sparse_safe);
    match sparse_ratio > 0 && length.unsigned_abs() > allowed as u64 {
        true if converts_sparse => Ok(0),
        true => Err(refusal(vm, Value::Table(table), "excessively sparse array")),
        false => Ok(length),
    }
}

fn refusal(vm: &mut Vm<'_>, value: Value, reason: &str) -> Fault {
    vm.error(format_args!("Cannot serialise {}: {reason}", value.type_name()))
}

fn decode(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    if arguments.count != 1 {
        return Err(vm.bad_argument(0, "expected 1 argument"));
    }
    let text = arguments.string(vm, 0)?;
    vm.heap.spend(text.len())?;
    let mut decoder = Decoder { vm, text: &text, start: 0, end: 0 };
    let first = decoder.token()?;
    let value = decoder.value(first, 1)?;
    match decoder.token()? {
        (_, "T_END") => vm.give(value),
        (_, other) => Err(decoder.unexpected("the end", other)),
    }
}

/// A token is its value, if it has one, and what errors call it.
struct Decoder<'a, 'v> {
    vm: &'a mut Vm<'v>,
    text: &'a [u8],
    /// Where the last token is.
    start: usize,
    end: usize,
}

impl Decoder<'_, '_> {
    fn value(&mut self, token: (Value, &'static str), depth: usize) -> Result<Value, Fault> {
        let last = match token {
            (Value::Nil, "T_OBJ_BEGIN") => "T_OBJ_END",
            (Value::Nil, "T_ARR_BEGIN") => "T_ARR_END",
            (Value::Nil, other) => return Err(self.unexpected("value", other)),
            (value, _) => return Ok(value),
        };
        if depth > self.vm.scratch.json.decode_depth.min(DEPTH_MAX) {
            let at = self.end;
            let text = format!("Found too many nested data structures ({depth}) at character {at}");
            return Err(self.vm.error(text));
        }
        let (table, mut token) = (self.vm.heap.new_table(Vec::new())?, self.token()?);
        if last == "T_ARR_END" && self.vm.scratch.json.marks_arrays {
            self.vm.heap.tables[table].metatable = self.vm.libraries.array_metatable;
        }
        if token.1 == last {
            return Ok(Value::Table(table));
        }
        for index in 1.. {
            let mut key = integer(index);
            if last == "T_OBJ_END" {
                key = self.key(token)?;
                token = self.token()?;
            }
            let value = self.value(token, depth + 1)?;
            self.vm.set_raw(table, key, value)?;
            token = match self.token()?.1 {
                "T_COMMA" => self.token()?,
                end if end == last => break,
                other if last == "T_OBJ_END" => {
                    return Err(self.unexpected("comma or object end", other));
                }
                other => return Err(self.unexpected("comma or array end", other)),
            };
        }
        Ok(Value::Table(table))
    }

    /// A key, and the colon behind it.
    fn key(&mut self, (key, kind): (Value, &'static str)) -> Result<Value, Fault> {
        if kind != "T_STRING" {
            return Err(self.unexpected("object key string", kind));
        }
        match self.token()?.1 {
            "T_COLON" => Ok(key),
            other => Err(self.unexpected("colon", other)),
        }
    }

    fn token(&mut self) -> Result<(Value, &'static str), Fault> {
        self.vm.heap.spend(4)?;
        let rest = &self.text[self.end..];
        self.start = self.end + rest.iter().take_while(|it| b" \t\r\n".contains(it)).count();
        let rest = &self.text[self.start..];
        let (length, value, kind) = match rest {
            [] => (0, Value::Nil, "T_END"),
            [b'{', ..] => (1, Value::Nil, "T_OBJ_BEGIN"),
            [b'}', ..] => (1, Value::Nil, "T_OBJ_END"),
            [b'[', ..] => (1, Value::Nil, "T_ARR_BEGIN"),
            [b']', ..] => (1, Value::Nil, "T_ARR_END"),
            [b':', ..] => (1, Value::Nil, "T_COLON"),
            [b',', ..] => (1, Value::Nil, "T_COMMA"),
            [b'"', ..] => return self.string(),
            _ if rest.starts_with(b"true") => (4, Value::True, "T_BOOLEAN"),
            _ if rest.starts_with(b"false") => (5, Value::False, "T_BOOLEAN"),
            _ if rest.starts_with(b"null") => (4, Value::Null, "T_NULL"),
            _ => return Ok(self.number()),
        };
        self.end = self.start + length;
        Ok((value, kind))
    }

    fn number(&mut self) -> (Value, &'static str) {
        let rest = &self.text[self.start..];
        let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let word = &rest[..rest.iter().take_while(is_part).count()];
        self.end = self.start + word.len();
        self.vm.heap.strings.charge(8 + 4 * word.len());
        let is_regular = match word.strip_prefix(b"-").unwrap_or(word) {
            [b'0', b'0'..=b'9' | b'x' | b'X', ..] => false,
            digits => digits.first().is_some_and(u8::is_ascii_digit),
        };
        let is_taken = is_regular || self.vm.scratch.json.decodes_invalid;
        match (number::parse(word).filter(|_| is_taken), word) {
            (Some(number), _) => (Value::Number(number), "T_NUMBER"),
            (None, [b'-' | b'0'..=b'9', ..]) => (Value::Nil, "invalid number"),
            (None, _) => (Value::Nil, "invalid token"),
        }
    }

    fn string(&mut self) -> Result<(Value, &'static str), Fault> {
        let (mut string, mut rest) = (Vec::new(), &self.text[self.start + 1..]);
        let wrong = loop {
            let plain = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
            self.vm.extend(&mut string, rest.split_off(..plain).unwrap_or_default())?;
            rest = match rest {
                [b'"', behind @ ..] => {
                    self.end = self.text.len() - behind.len();
                    return Ok((self.vm.heap.new_string(&string)?, "T_STRING"));
                }
                [b'\\', b'u', ..] => match character(rest) {
                    Some(it) => {
                        string.extend(it.encode_utf8(&mut [0; 4]).bytes());
                        &rest[UNIT_LENGTH * it.len_utf16()..]
                    }
                    None => break "invalid unicode escape code",
                },
                [b'\\', letter, behind @ ..] => match ESCAPES.iter().find(|it| it.0 == *letter) {
                    Some((_, meant)) => {
                        string.push(*meant);
                        behind
                    }
                    None => break "invalid escape code",
                },
                _ => break "unexpected end of string",
            };
        };
        self.start = self.text.len() - rest.len();
        Ok((Value::Nil, wrong))
    }

    fn unexpected(&mut self, wanted: &str, found: &str) -> Fault {
        let at = self.start + 1;
        self.vm.error(format_args!("Expected {wanted} but found {found} at character {at}"))
    }
}

/// What one escape such as `\u00e9` stands for, or two.
fn character(text: &[u8]) -> Option<char> {
    let units = text.as_chunks::<UNIT_LENGTH>().0.iter().map_while(|unit| {
        let digits = unit.strip_prefix(b"\\u").filter(|it| it.iter().all(u8::is_ascii_hexdigit))?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    });
    char::decode_utf16(units).next()?.ok()
}

const UNIT_LENGTH: usize = "\\u0000".len();

/// What stands behind a backslash, and for which byte.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (b'b', 0x08),
    (b'f', 0x0c),
    (b'n', b'\n'),
    (b'r', b'\r'),
    (b't', b'\t'),
];
