//! Converts RESP replies to Lua values, and the result of a script to a RESP reply.

use warlock_lua::{DEPTH_MAX, DIGITS_FUEL, Fault, Id, OBJECT_BYTES, Value, Vm, number};
use warlock_resp::{Protocol, ReplyWriter, decimal};

/// Consumes one reply, written by a command of this store or by a backing Redis. A module may nest
/// its reply to any depth, so this does not recurse.
pub(super) fn read(vm: &mut Vm<'_>, rest: &mut &[u8]) -> Result<Value, Fault> {
    let (mut aggregate, mut missing) = match read_token(vm, rest)? {
        Token::Value(value) => return Ok(value),
        Token::Header(aggregate, elements) => (aggregate, elements),
    };
    let mut outer = Vec::new();
    loop {
        let value = if missing == 0 {
            let value = aggregate.finish(vm)?;
            let Some(parent) = outer.pop() else { return Ok(value) };
            (aggregate, missing) = parent;
            value
        } else {
            match read_token(vm, rest)? {
                Token::Value(value) => value,
                Token::Header(inner, elements) => {
                    outer.push((aggregate, missing));
                    (aggregate, missing) = (inner, elements);
                    continue;
                }
            }
        };
        aggregate.add(vm, value)?;
        missing -= 1;
    }
}

enum Token {
    Value(Value),
    /// The start of an aggregate, and the number of values in it.
    Header(Aggregate, usize),
}

/// An aggregate whose elements are being read.
enum Aggregate {
    Array(Vec<Value>),
    Set(Id),
    /// Its table, and the key whose value comes next.
    Map(Id, Option<Value>),
}

impl Aggregate {
    fn add(&mut self, vm: &mut Vm<'_>, value: Value) -> Result<(), Fault> {
        match self {
            Self::Array(elements) => elements.push(value),
            Self::Set(table) => vm.set_raw(*table, value, Value::True)?,
            Self::Map(table, next) => match next.take() {
                Some(key) => vm.set_raw(*table, key, value)?,
                None => *next = Some(value),
            },
        }
        Ok(())
    }

    fn finish(self, vm: &mut Vm<'_>) -> Result<Value, Fault> {
        Ok(match self {
            Self::Array(elements) => Value::Table(vm.heap.new_table(elements)?),
            Self::Set(table) => vm.new_wrapper("set", Value::Table(table))?,
            Self::Map(table, _) => vm.new_wrapper("map", Value::Table(table))?,
        })
    }
}

fn read_token(vm: &mut Vm<'_>, rest: &mut &[u8]) -> Result<Token, Fault> {
    /// Elements for which an array gets room before they are read and paid for.
    const RESERVED_MAX: usize = 64;
    vm.heap.spend(8)?;
    let end = rest.windows(2).position(|pair| pair == b"\r\n");
    let line = take(rest, end.expect("a reply is whole"));
    let (kind, text) = (line[0], &line[1..]);
    let integer = decimal::parse(text);
    let value = match (kind, integer.and_then(|integer| usize::try_from(integer).ok())) {
        (b'+', _) => vm.new_record("ok", text)?,
        (b'-', _) => vm.new_record("err", text)?,
        (b'(', _) => vm.new_record("big_number", text)?,
        (b':', _) => {
            let number = integer.map(|integer| integer as f64).or_else(|| number::parse(text));
            Value::Number(number.unwrap_or_default())
        }
        (b',', _) => {
            vm.new_wrapper("double", Value::Number(number::parse(text).unwrap_or_default()))?
        }
        (b'#', _) => Value::boolean(text == b"t"),
        (b'_', _) => Value::Nil,
        (_, None) => Value::False,
        (b'$' | b'=', Some(length)) => vm.heap.new_string(take(rest, length))?,
        (b'!', Some(length)) => vm.new_record("err", take(rest, length))?,
        (b'%', Some(pairs)) => {
            let table = vm.heap.new_table(Vec::new())?;
            return Ok(Token::Header(Aggregate::Map(table, None), 2 * pairs));
        }
        (b'~', Some(length)) => {
            return Ok(Token::Header(Aggregate::Set(vm.heap.new_table(Vec::new())?), length));
        }
        (_, Some(length)) => {
            let elements = Vec::with_capacity(length.min(RESERVED_MAX));
            return Ok(Token::Header(Aggregate::Array(elements), length));
        }
    };
    Ok(Token::Value(value))
}

/// So many bytes, and the end of the line behind them.
fn take<'r>(rest: &mut &'r [u8], length: usize) -> &'r [u8] {
    let taken = &rest[..length];
    *rest = &rest[length + 2..];
    taken
}

/// Writes a value, and returns the bytes that it was charged. They are the same whoever gets the
/// reply, and in whatever protocol.
pub(super) fn write(
    vm: &mut Vm<'_>,
    value: Value,
    protocol: Protocol,
    reply: &mut ReplyWriter<'_>,
) -> Result<usize, Fault> {
    let mut writer = Writer { vm, protocol, reply, paid: 0 };
    writer.value(value, 0).map(|()| writer.paid)
}

struct Writer<'a, 'v, 'r> {
    vm: &'a mut Vm<'v>,
    /// The protocol that the script has chosen.
    protocol: Protocol,
    reply: &'a mut ReplyWriter<'r>,
    paid: usize,
}

impl Writer<'_, '_, '_> {
    fn value(&mut self, value: Value, depth: usize) -> Result<(), Fault> {
        self.pay(OBJECT_BYTES / 2)?;
        match value {
            Value::False | Value::True if self.protocol == Protocol::Resp3 => {
                self.reply.boolean(value.is_true());
            }
            Value::True => self.reply.integer(1),
            Value::Number(number) => self.reply.integer(number::truncate(number)),
            Value::String(string) => {
                self.pay(self.vm.heap.string(string).len())?;
                self.reply.bulk(self.vm.heap.string(string));
            }
            Value::Table(_) if depth == DEPTH_MAX => {
                self.reply.error("ERR reached lua stack limit");
            }
            Value::Table(table) if self.record(table, depth + 1)? => {}
            Value::Table(table) => {
                let element = |vm: &Vm<'_>, index| vm.heap.get(table, Value::count(index));
                let length = (1..).take_while(|index| !element(self.vm, *index).is_nil()).count();
                self.vm.heap.spend(length)?;
                self.reply.array(length);
                (1..=length)
                    .try_for_each(|index| self.value(element(self.vm, index), depth + 1))?;
            }
            Value::Function(_) | Value::Thread(_) | Value::Cell(_) => self.reply.null(),
            Value::Nil | Value::Null | Value::False => self.reply.null(),
        }
        Ok(())
    }

    /// Writes a table that stands for another type than an array; says whether it is one.
    fn record(&mut self, table: Id, depth: usize) -> Result<bool, Fault> {
        self.vm.heap.spend(24)?;
        if let Some(text) = self.line(table, "err")? {
            self.reply.error(&text);
        } else if let Some(text) = self.line(table, "ok")? {
            self.reply.simple(&text);
        } else if let Value::Number(number) = self.vm.heap.field(table, "double") {
            self.vm.heap.spend(DIGITS_FUEL)?;
            self.reply.double(number);
        } else if let Some(digits) = self.line(table, "big_number")? {
            self.reply.big_number(&digits);
        } else if let Value::Table(verbatim) = self.vm.heap.field(table, "verbatim_string")
            && let Some(format) = self.line(verbatim, "format")?
            && let Some(text) = self.vm.heap.coerced(self.vm.heap.field(verbatim, "string"))
        {
            self.pay(text.len())?;
            self.reply.verbatim(&format, &text);
        } else if let Value::Table(map) = self.vm.heap.field(table, "map") {
            self.reply.map(self.vm.heap.count(map)?);
            self.entries(map, 2, depth)?;
        } else if let Value::Table(set) = self.vm.heap.field(table, "set") {
            self.reply.set(self.vm.heap.count(set)?);
            self.entries(set, 1, depth)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Writes the keys of a table, with their values if each entry has two `parts`.
    fn entries(&mut self, table: Id, parts: usize, depth: usize) -> Result<(), Fault> {
        let mut position = 0;
        while let Some(pair) = self.vm.heap.next(table, &mut position)? {
            pair.into_iter().take(parts).try_for_each(|value| self.value(value, depth))?;
        }
        Ok(())
    }

    /// A field that is a string, as a line.
    fn line(&mut self, table: Id, name: &str) -> Result<Option<String>, Fault> {
        let Value::String(string) = self.vm.heap.field(table, name) else { return Ok(None) };
        self.pay(3 * self.vm.heap.string(string).len())?;
        let bytes = self.vm.heap.string(string);
        Ok(Some(String::from_utf8_lossy(bytes).replace(['\r', '\n'], " ")))
    }

    /// Takes memory and fuel for so many bytes of the reply. They cost more than those of a string:
    /// they outlast the run, so that only the fuel of a batch bounds what its scripts leave behind.
    fn pay(&mut self, bytes: usize) -> Result<(), Fault> {
        self.vm.heap.allocate(bytes)?;
        self.paid += bytes;
        Ok(self.vm.heap.spend(bytes)?)
    }
}
