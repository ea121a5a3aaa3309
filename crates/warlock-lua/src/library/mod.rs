//! The globals of a script: the safe part of Lua's libraries, and the library of the host.
//!
//! A function pushes its results after its arguments. It charges fuel before it does much work.
//! Any object that it needs after calling back into the script must be on the stack.

mod base;
mod bits;
mod coroutines;
mod format;
mod json;
mod math;
mod msgpack;
mod os;
mod patterns;
mod strings;
mod structs;
mod tables;

use std::fmt::Display;
use std::ops::Range;

use super::heap::Heap;
use super::value::{Bytes, Id, Value};
use super::vm::{Body, Fault, Function, Vm};
use super::{Exhausted, number};

/// A function of a library, and its name.
#[derive(Debug)]
pub(crate) struct Native(
    pub(crate) &'static str,
    pub(crate) fn(&mut Vm<'_>, Arguments) -> Result<(), Fault>,
);

/// The library that the [`Host`](crate::Host) provides.
#[derive(Debug)]
pub struct HostLibrary {
    /// The globals that hold it.
    pub names: &'static [&'static str],
    /// Its fields.
    pub fields: Vec<(&'static str, Export)>,
    /// Its fields under [`Vm::restrict_globals`], where there are no other globals.
    pub restricted: Vec<(&'static str, Export)>,
    /// The language and the other libraries.
    pub edition: Edition,
}

/// What scripts find besides the library of the host. Old logs need the older one.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Edition {
    /// That of Redis 7.2.
    #[default]
    First,
    /// It adds `os.clock` and arrays that `cjson` keeps, and shows whole numbers exactly.
    Second,
}

/// The value of a field of a [`HostLibrary`].
#[derive(Clone, Copy, Debug)]
pub enum Export {
    /// A function, by the number that [`Host::call`](crate::Host::call) receives.
    Function(usize),
    /// A number.
    Integer(i64),
    /// A string.
    Text(&'static str),
}

/// The permanent objects that the machine has to find.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Libraries {
    pub(crate) globals: Id,
    pub(crate) restricted: Id,
    pub(crate) string_metatable: Id,
    /// What marks an array for `cjson`, unless the edition has no such mark.
    array_metatable: Option<Id>,
    /// Where `KEYS` and `ARGV` are among the globals.
    pub(crate) list_places: [usize; 2],
}

/// What libraries remember during a run.
#[derive(Default, Debug)]
pub(crate) struct Scratch {
    json: json::Settings,
    random: Option<math::Random>,
}

/// What libraries say of themselves in Redis.
const VERSIONS: [(&str, &str); 2] = [("cjson", "2.1.0"), ("cmsgpack", "lua-cmsgpack 0.4.0")];

/// Makes the libraries.
pub(crate) fn install(heap: &mut Heap, host: &HostLibrary) -> Result<Libraries, Exhausted> {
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
        ("cjson", json::install(heap, host.edition)?),
        ("cmsgpack", table_of(heap, msgpack::FUNCTIONS)?),
    ];
    let of_host = export(heap, &host.fields)?;
    let of_host = host.names.iter().map(|name| (*name, of_host));
    for (name, library) in libraries.into_iter().chain(of_host) {
        heap.set_field(globals, name, Value::Table(library))?;
        if let Some((_, version)) = VERSIONS.iter().find(|(versioned, _)| *versioned == name) {
            for (field, text) in [("_NAME", name), ("_VERSION", version)] {
                let text = heap.new_string(text.as_bytes())?;
                heap.set_field(library, field, text)?;
            }
        }
    }
    let mut array_metatable = None;
    if host.edition == Edition::Second {
        let os = table_of(heap, os::FUNCTIONS)?;
        heap.set_field(globals, "os", Value::Table(os))?;
        array_metatable = Some(json::array_metatable(heap)?);
    }
    let list_names = [heap.new_string(b"KEYS")?, heap.new_string(b"ARGV")?];
    for value in [Value::True, Value::Nil] {
        // Their entries are there before any run, so that none finds another table.
        for name in list_names {
            heap.change(globals, |table, strings| table.set(name, value, strings))?;
        }
    }
    let (restricted, library) = (heap.new_table(Vec::new())?, export(heap, &host.restricted)?);
    for name in host.names {
        heap.set_field(restricted, name, Value::Table(library))?;
    }
    let strict = table_of(heap, base::STRICT)?;
    for table in [globals, restricted, library] {
        heap.tables[table].metatable = Some(strict);
    }
    let string_metatable = heap.new_table(Vec::new())?;
    heap.set_field(string_metatable, "__index", Value::Table(string))?;
    let place_of = |name| heap.tables[globals].place_of(name, &heap.strings);
    let list_places = list_names.map(|name| place_of(name).expect("it was set above"));
    Ok(Libraries { globals, restricted, string_metatable, array_metatable, list_places })
}

fn export(heap: &mut Heap, fields: &[(&str, Export)]) -> Result<Id, Exhausted> {
    let table = heap.new_table(Vec::new())?;
    for &(name, export) in fields {
        let value = match export {
            Export::Function(number) => {
                heap.new_function(Function { body: Body::Host(number), upvalues: Box::default() })?
            }
            Export::Integer(number) => integer(number),
            Export::Text(text) => heap.new_string(text.as_bytes())?,
        };
        heap.set_field(table, name, value)?;
    }
    Ok(table)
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
pub struct Arguments {
    start: usize,
    /// The number of arguments.
    pub count: usize,
}

impl Arguments {
    pub(crate) fn new(places: Range<usize>) -> Self {
        Self { start: places.start, count: places.len() }
    }

    /// The argument at `index`, or `nil`.
    #[inline]
    pub fn get(self, vm: &Vm<'_>, index: usize) -> Value {
        if index < self.count { vm.thread.stack[self.start + index] } else { Value::Nil }
    }

    /// The arguments from `first` on.
    pub fn rest(self, vm: &Vm<'_>, first: usize) -> Vec<Value> {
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

    /// Returns one value from a library function.
    #[inline]
    pub fn give(&mut self, value: Value) -> Result<(), Fault> {
        self.push(value);
        Ok(self.heap.spend(1)?)
    }

    fn give_all(&mut self, values: impl IntoIterator<Item = Value>) -> Result<(), Fault> {
        values.into_iter().try_for_each(|value| self.give(value))
    }

    /// Returns a string from a library function.
    pub fn give_string(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let string = self.heap.new_string(bytes)?;
        self.give(string)
    }

    /// Appends to a string under construction, and charges for it.
    #[inline]
    pub fn extend(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Fault> {
        self.heap.expect(out.len() + bytes.len())?;
        out.extend_from_slice(bytes);
        Ok(self.heap.spend(2 + bytes.len() / super::heap::BYTES_PER_FUEL)?)
    }

    /// A table with one field, which is a string.
    pub fn new_record(&mut self, name: &str, text: &[u8]) -> Result<Value, Fault> {
        let text = self.heap.new_string(text)?;
        self.new_wrapper(name, text)
    }

    /// A table with one field.
    pub fn new_wrapper(&mut self, name: &str, value: Value) -> Result<Value, Fault> {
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

/// The deepest nesting of tables that is encoded or decoded.
pub const DEPTH_MAX: usize = 1000;
