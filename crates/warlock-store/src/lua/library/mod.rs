//! What scripts find in their globals: the harmless part of Lua's libraries, and those of Redis.
//!
//! A function pushes its results behind its arguments. It pays before it does much, and what it
//! still needs after it has called back into the script is on the stack.

mod base;
mod bits;
mod coroutines;
mod format;
mod json;
mod math;
mod msgpack;
mod patterns;
pub(super) mod redis;
mod strings;
mod structs;
mod tables;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;

use warlock_resp::Protocol;

use super::heap::Heap;
use super::value::{Bytes, Id, Value};
use super::vm::{Body, Fault, Function, Vm};
use super::{Exhausted, number};

/// A function of a library, and its name.
#[derive(Debug)]
pub(super) struct Native(
    pub(super) &'static str,
    pub(super) fn(&mut Vm<'_>, Arguments) -> Result<(), Fault>,
);

/// The permanent objects that the machine has to find.
#[derive(Clone, Copy, Debug)]
pub(super) struct Libraries {
    pub(super) globals: Id,
    /// The globals while the top level of a library of functions runs.
    registering: Id,
    pub(super) string_metatable: Id,
    /// Where `KEYS` and `ARGV` are among the globals.
    pub(super) list_places: [usize; 2],
}

/// What libraries remember during a run.
#[derive(Default, Debug)]
pub(super) struct Scratch {
    /// In which commands reply to the script.
    pub(super) protocol: Protocol,
    json: json::Settings,
    random: Option<math::Random>,
    /// While the top level of a library runs, its functions by their names in lower case.
    registered: Option<BTreeMap<String, (redis::Registered, Value)>>,
}

impl Scratch {
    pub(super) fn roots(&self) -> impl Iterator<Item = Value> {
        self.registered.iter().flat_map(|all| all.values()).map(|(_, callback)| *callback)
    }
}

/// What libraries say of themselves in Redis.
const VERSIONS: [(&str, &str); 2] = [("cjson", "2.1.0"), ("cmsgpack", "lua-cmsgpack 0.4.0")];

/// Makes the libraries.
pub(super) fn install(heap: &mut Heap) -> Result<Libraries, Exhausted> {
    let globals = table_of(heap, base::FUNCTIONS)?;
    let version = heap.new_string(b"Lua 5.1")?;
    heap.set_field(globals, "_VERSION", version)?;
    heap.set_field(globals, "_G", Value::Table(globals))?;
    let string = table_of(heap, strings::FUNCTIONS)?;
    let libraries = [
        ("string", string),
        ("table", table_of(heap, tables::FUNCTIONS)?),
        ("math", math::install(heap)?),
        ("coroutine", table_of(heap, coroutines::FUNCTIONS)?),
        ("bit", table_of(heap, bits::FUNCTIONS)?),
        ("struct", table_of(heap, structs::FUNCTIONS)?),
        ("cjson", json::install(heap)?),
        ("cmsgpack", table_of(heap, msgpack::FUNCTIONS)?),
        ("redis", redis::install(heap)?),
    ];
    for (name, library) in libraries {
        heap.set_field(globals, name, Value::Table(library))?;
        if let Some((_, version)) = VERSIONS.iter().find(|(versioned, _)| *versioned == name) {
            for (field, text) in [("_NAME", name), ("_VERSION", version)] {
                let text = heap.new_string(text.as_bytes())?;
                heap.set_field(library, field, text)?;
            }
        }
    }
    let list_names = [heap.new_string(b"KEYS")?, heap.new_string(b"ARGV")?];
    for value in [Value::True, Value::Nil] {
        // Their entries are there before any run, so that none finds another table.
        for name in list_names {
            heap.change(globals, |table, strings| table.set(name, value, strings))?;
        }
    }
    let (registering, registrar) = (heap.new_table(Vec::new())?, redis::install_registrar(heap)?);
    heap.set_field(registering, "redis", Value::Table(registrar))?;
    let strict = table_of(heap, base::STRICT)?;
    for table in [globals, registering, registrar] {
        heap.tables[table].metatable = Some(strict);
    }
    let string_metatable = heap.new_table(Vec::new())?;
    heap.set_field(string_metatable, "__index", Value::Table(string))?;
    let place_of = |name| heap.tables[globals].place_of(name, &heap.strings);
    let list_places = list_names.map(|name| place_of(name).expect("it was set above"));
    Ok(Libraries { globals, registering, string_metatable, list_places })
}

fn table_of(heap: &mut Heap, functions: &'static [Native]) -> Result<Id, Exhausted> {
    let table = heap.new_table(Vec::new())?;
    for native in functions {
        let function = bind(heap, native, &[])?;
        heap.set_field(table, native.0, function)?;
    }
    Ok(table)
}

/// Makes a function that has these values as its upvalues.
fn bind(heap: &mut Heap, native: &'static Native, values: &[Value]) -> Result<Value, Exhausted> {
    let upvalues = values.iter().map(|value| heap.new_cell(*value)).collect::<Result<_, _>>()?;
    heap.new_function(Function { body: Body::Native(native), upvalues })
}

/// Where the arguments of a call are on the stack. They are counted from 0 here, from 1 in errors.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arguments {
    start: usize,
    count: usize,
}

impl Arguments {
    pub(super) fn new(places: Range<usize>) -> Self {
        Self { start: places.start, count: places.len() }
    }

    /// Nil if there is none.
    fn get(self, vm: &Vm<'_>, index: usize) -> Value {
        if index < self.count { vm.thread.stack[self.start + index] } else { Value::Nil }
    }

    /// Those from `first` on.
    fn rest(self, vm: &Vm<'_>, first: usize) -> Vec<Value> {
        (first..self.count).map(|index| self.get(vm, index)).collect()
    }

    fn any(self, vm: &mut Vm<'_>, index: usize) -> Result<Value, Fault> {
        match index < self.count {
            true => Ok(self.get(vm, index)),
            false => Err(vm.bad_argument(index, "value expected")),
        }
    }

    fn table(self, vm: &mut Vm<'_>, index: usize) -> Result<Id, Fault> {
        let Value::Table(table) = self.get(vm, index) else {
            return Err(self.mismatch(vm, index, "table"));
        };
        Ok(table)
    }

    fn function(self, vm: &mut Vm<'_>, index: usize) -> Result<Value, Fault> {
        let value = Some(self.get(vm, index)).filter(|it| matches!(it, Value::Function(_)));
        value.ok_or_else(|| self.mismatch(vm, index, "function"))
    }

    fn string(self, vm: &mut Vm<'_>, index: usize) -> Result<Bytes, Fault> {
        vm.heap.coerced(self.get(vm, index)).ok_or_else(|| self.mismatch(vm, index, "string"))
    }

    fn number(self, vm: &mut Vm<'_>, index: usize) -> Result<f64, Fault> {
        let number = vm.heap.number(self.get(vm, index));
        vm.heap.spend(1)?;
        number.ok_or_else(|| self.mismatch(vm, index, "number"))
    }

    /// It has 53 bits at most, so that sums of a few do not overflow.
    fn integer(self, vm: &mut Vm<'_>, index: usize) -> Result<i64, Fault> {
        const MAX: i64 = 1 << f64::MANTISSA_DIGITS;
        Ok(number::truncate(self.number(vm, index)?).clamp(-MAX, MAX))
    }

    fn integer_or(self, vm: &mut Vm<'_>, index: usize, default: i64) -> Result<i64, Fault> {
        if self.get(vm, index).is_nil() { Ok(default) } else { self.integer(vm, index) }
    }

    fn mismatch(self, vm: &mut Vm<'_>, index: usize, wanted: &str) -> Fault {
        let given = if index < self.count { self.get(vm, index).type_name() } else { "no value" };
        vm.bad_argument(index, format_args!("{wanted} expected, got {given}"))
    }
}

impl Vm<'_> {
    fn bad_argument(&mut self, index: usize, text: impl Display) -> Fault {
        match self.native_name() {
            (name, true) if index == 0 => {
                self.error(format_args!("calling '{name}' on bad self ({text})"))
            }
            (name, is_method) => {
                let number = index + usize::from(!is_method);
                self.error(format_args!("bad argument #{number} to '{name}' ({text})"))
            }
        }
    }

    /// Pushes one result.
    fn give(&mut self, value: Value) -> Result<(), Fault> {
        self.push(value);
        Ok(self.heap.spend(1)?)
    }

    fn give_all(&mut self, values: impl IntoIterator<Item = Value>) -> Result<(), Fault> {
        values.into_iter().try_for_each(|value| self.give(value))
    }

    fn give_string(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let string = self.heap.new_string(bytes)?;
        self.give(string)
    }

    /// Adds to a string that is being put together.
    fn extend(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Fault> {
        self.heap.expect(out.len() + bytes.len())?;
        out.extend_from_slice(bytes);
        Ok(self.heap.spend(2 + bytes.len() / super::heap::BYTES_PER_FUEL)?)
    }

    /// A table with one field, which is a string.
    pub(super) fn new_record(&mut self, name: &str, text: &[u8]) -> Result<Value, Fault> {
        let text = self.heap.new_string(text)?;
        self.new_wrapper(name, text)
    }

    /// A table with one field.
    pub(super) fn new_wrapper(&mut self, name: &str, value: Value) -> Result<Value, Fault> {
        let table = self.heap.new_table(Vec::new())?;
        self.heap.set_field(table, name, value)?;
        Ok(Value::Table(table))
    }
}

const fn integer(integer: i64) -> Value {
    Value::Number(integer as f64)
}

/// A position in a string of this length that may count from its end, as one from 1; 0 before it.
fn position(given: i64, length: usize) -> usize {
    let from_end = || (length + 1).saturating_sub(usize::try_from(-given).unwrap_or(usize::MAX));
    usize::try_from(given).unwrap_or_else(|_| from_end())
}

/// Values that a function may return at once, as in Lua 5.1.
const RESULTS_MAX: usize = 8000;

/// Tables inside tables that are encoded or decoded.
pub(super) const DEPTH_MAX: usize = 1000;
