//! The objects of a run, and the fuel and memory that the run has used.
//!
//! Garbage is collected only between two instructions. A library function may therefore hold
//! objects in its own variables until it calls back into the script.

use std::cell::Cell;
use std::ops::{Index, IndexMut};

use super::code::Hint;
use super::table::Table;
use super::value::{Bytes, Id, Text, Value};
use super::vm::{Coroutine, Function};
use super::{Allowance, Edition, Exhausted, number};

/// The objects and the meters of a run.
#[derive(Default, Debug)]
pub struct Heap {
    pub(crate) strings: Strings,
    pub(crate) tables: Arena<Table>,
    pub(crate) functions: Arena<Function>,
    pub(crate) coroutines: Arena<Coroutine>,
    pub(crate) cells: Arena<Value>,
    /// What was in reach at the last collection, and all that was made since.
    bytes: usize,
    /// When the next collection is due.
    threshold: usize,
    bytes_max: usize,
    /// Empty, and kept for its memory.
    joined: Vec<u8>,
    /// The fuel with which the run has begun.
    first_fuel: u64,
    pub(crate) edition: Edition,
}

impl Heap {
    /// Begins a run, with nothing but what is [permanent](Self::make_permanent).
    pub(crate) fn begin(&mut self, Allowance { fuel, memory }: Allowance) {
        self.strings.fuel.set(i64::try_from(fuel).unwrap_or(i64::MAX));
        self.first_fuel = self.fuel();
        (self.bytes, self.threshold, self.bytes_max) = (0, THRESHOLD_MIN, memory);
    }

    /// Ends a run, and frees all that it has made.
    pub(crate) fn end(&mut self) {
        self.strings.texts.reset();
        self.tables.reset();
        self.functions.reset();
        self.coroutines.reset();
        self.cells.reset();
    }

    /// Makes the objects that there are permanent, and the tables among them read-only.
    pub(crate) fn make_permanent(&mut self) {
        self.tables.slots.iter_mut().for_each(|table| table.is_read_only = true);
        self.strings.texts.permanent = self.strings.texts.slots.len();
        self.tables.permanent = self.tables.slots.len();
        self.functions.permanent = self.functions.slots.len();
    }

    /// Charges fuel for work that is about to be done.
    #[inline]
    pub fn spend(&self, fuel: usize) -> Result<(), Exhausted> {
        self.strings.charge(fuel);
        if self.strings.fuel.get() < 0 { Err(Exhausted::Fuel) } else { Ok(()) }
    }

    /// Spends the fuel only if so much is left.
    #[inline]
    pub(crate) fn try_spend(&self, fuel: usize) -> bool {
        let left = self.strings.fuel.get().wrapping_sub_unsigned(fuel as u64);
        if left >= 0 {
            self.strings.fuel.set(left);
        }
        left >= 0
    }

    /// Fails if the run could not afford a string of this length. Call it before building one.
    #[inline]
    pub fn expect(&self, bytes: usize) -> Result<(), Exhausted> {
        match () {
            () if bytes > self.room() => Err(Exhausted::Memory),
            () if (bytes / BYTES_PER_FUEL) as u64 > self.fuel() => self.spend(usize::MAX),
            () => Ok(()),
        }
    }

    /// Charges memory for `bytes`, and fuel for writing them.
    #[inline]
    pub fn allocate(&mut self, bytes: usize) -> Result<(), Exhausted> {
        self.expect(bytes)?;
        self.bytes += bytes;
        self.spend(bytes / BYTES_PER_FUEL)
    }

    /// Allocates a string.
    #[inline]
    pub fn new_string(&mut self, bytes: &[u8]) -> Result<Value, Exhausted> {
        self.allocate(OBJECT_BYTES + bytes.len())?;
        let id = self.strings.texts.add(Text::default());
        self.strings.texts[id].fill(bytes);
        Ok(Value::String(id))
    }

    /// Allocates the concatenation of strings and numbers.
    pub(crate) fn join(&mut self, parts: &[Value]) -> Result<Value, Exhausted> {
        let (mut joined, mut length) = (std::mem::take(&mut self.joined), 0);
        for part in parts {
            let digits;
            let bytes = if let Value::String(id) = *part {
                self.string(id)
            } else {
                digits = self.coerced(*part).unwrap_or_default();
                &digits
            };
            length += bytes.len();
            // What the run cannot afford is only measured.
            if self.can_afford(length) {
                joined.extend_from_slice(bytes);
            }
        }
        self.expect(length)?;
        let string = self.new_string(&joined);
        if joined.capacity() <= JOINED_RETAINED {
            joined.clear();
            self.joined = joined;
        }
        string
    }

    #[inline]
    fn can_afford(&self, bytes: usize) -> bool {
        bytes <= self.room() && (bytes / BYTES_PER_FUEL) as u64 <= self.fuel()
    }

    /// Adds strings whose ids follow each other; gives the place of the first.
    pub(crate) fn add_constants(&mut self, constants: &[Text]) -> usize {
        let slots = &mut self.strings.texts.slots;
        slots.extend_from_slice(constants);
        slots.len() - constants.len()
    }

    /// Allocates a table with these elements at the keys from 1 on.
    pub fn new_table(&mut self, array: Vec<Value>) -> Result<Id, Exhausted> {
        let table = Table::of(array);
        self.allocate(table.bytes())?;
        Ok(self.tables.add(table))
    }

    pub(crate) fn new_function(&mut self, function: Function) -> Result<Value, Exhausted> {
        self.allocate(function.bytes())?;
        Ok(Value::Function(self.functions.add(function)))
    }

    pub(crate) fn new_cell(&mut self, value: Value) -> Result<Id, Exhausted> {
        self.allocate(OBJECT_BYTES)?;
        Ok(self.cells.add(value))
    }

    /// Changes a table, and takes the memory by which it grows.
    pub(crate) fn change(
        &mut self,
        table: Id,
        change: impl FnOnce(&mut Table, &Strings),
    ) -> Result<(), Exhausted> {
        let table = &mut self.tables[table];
        let before = table.bytes();
        change(table, &self.strings);
        let grown = table.bytes().saturating_sub(before);
        self.allocate(grown)
    }

    pub(crate) fn set_field(&mut self, table: Id, name: &str, to: Value) -> Result<(), Exhausted> {
        let key = self.new_string(name.as_bytes())?;
        self.change(table, |table, strings| table.set(key, to, strings))
    }

    /// Frees what cannot be reached from `roots`, which take `bytes` themselves.
    pub(crate) fn collect(&mut self, mut roots: Vec<Value>, bytes: usize) -> Result<(), Exhausted> {
        self.bytes = bytes;
        let mut work = roots.len();
        while let Some(value) = roots.pop() {
            let before = roots.len();
            self.bytes += self.mark(value, &mut roots);
            work += roots.len() - before;
        }
        work += self.strings.texts.sweep() + self.tables.sweep() + self.functions.sweep();
        work += self.coroutines.sweep() + self.cells.sweep();
        self.threshold = (2 * self.bytes).max(THRESHOLD_MIN).min(self.bytes_max / 2 * 3);
        if self.bytes > self.bytes_max { Err(Exhausted::Memory) } else { self.spend(2 * work) }
    }

    pub(crate) const fn wants_collection(&self) -> bool {
        self.bytes > self.threshold
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes that can still be allocated.
    pub const fn room(&self) -> usize {
        (2 * self.bytes_max).saturating_sub(self.bytes)
    }

    /// The fuel that is left.
    #[inline]
    pub fn fuel(&self) -> u64 {
        u64::try_from(self.strings.fuel.get()).unwrap_or(0)
    }

    /// The fuel that the run has used so far.
    pub(crate) fn fuel_used(&self) -> u64 {
        self.first_fuel - self.fuel()
    }

    /// `rawget`
    #[inline]
    pub fn get(&self, table: Id, key: Value) -> Value {
        self.tables[table].get(key, &self.strings)
    }

    /// What a permanent table has under the name that `hint` is about; nil for any other table.
    #[inline]
    pub(crate) fn library_field(&self, table: Id, name: Value, hint: &Hint) -> Value {
        let library = &self.tables[table];
        let place = hint.place_in(table).or_else(|| {
            // It costs nothing, as another replica may have the hint.
            let fuel = self.strings.fuel.get();
            let place = library.is_read_only.then(|| library.place_of(name, &self.strings))?;
            self.strings.fuel.set(fuel);
            place.inspect(|place| hint.set(table, *place))
        });
        place.map_or(Value::Nil, |place| library.at(place))
    }

    /// `rawget` with a string as the key.
    pub fn field(&self, table: Id, name: &str) -> Value {
        self.tables[table].field(name.as_bytes(), &self.strings)
    }

    /// The first key and value of a table from `position` on. Advances `position` past them.
    pub fn next(&self, table: Id, position: &mut usize) -> Result<Option<[Value; 2]>, Exhausted> {
        let from = *position;
        let mut slots = self.tables[table].slots(from).inspect(|_| *position += 1);
        let found = slots.find(|[_, value]| !value.is_nil());
        drop(slots);
        self.spend(*position - from).map(|()| found)
    }

    /// The keys of a table with their values. Charges for the whole table.
    pub fn entries(&self, table: Id) -> Result<impl Iterator<Item = [Value; 2]>, Exhausted> {
        let table = &self.tables[table];
        self.spend(table.bytes() / (2 * BYTES_PER_FUEL))?;
        Ok(table.slots(0).filter(|[_, value]| !value.is_nil()))
    }

    pub(crate) fn keys(&self, table: Id) -> Result<impl Iterator<Item = Value>, Exhausted> {
        Ok(self.entries(table)?.map(|[key, _]| key))
    }

    /// The bytes of a string.
    #[inline]
    pub fn string(&self, string: Id) -> &[u8] {
        &self.strings[string].bytes
    }

    /// How many keys a table has.
    pub fn count(&self, table: Id) -> Result<usize, Exhausted> {
        self.keys(table).map(Iterator::count)
    }

    /// The highest key of a table and their number, if all are positive integers.
    pub(crate) fn as_array(&self, table: Id) -> Result<Option<(i64, usize)>, Exhausted> {
        Ok(self.keys(table)?.try_fold((0, 0), |(highest, count), key| {
            let Value::Number(key) = key else { return None };
            Some((number::exact(key).filter(|key| *key > 0)?.max(highest), count + 1))
        }))
    }

    /// The bytes of a string, or the digits of a number.
    pub fn coerced(&self, value: Value) -> Option<Bytes> {
        if let Value::Number(number) = value {
            self.strings.charge(if number::exact(number).is_some() { 16 } else { DIGITS_FUEL });
            return Some(number::show(number, self.edition));
        }
        let Value::String(id) = value else { return None };
        Some(self.strings[id].bytes.clone())
    }

    /// A number, or the number that a string contains.
    #[inline]
    pub fn number(&self, value: Value) -> Option<f64> {
        if let Value::Number(number) = value {
            return Some(number);
        }
        let Value::String(id) = value else { return None };
        self.strings.charge(8 + 4 * self.strings[id].bytes.len());
        number::parse(&self.strings[id].bytes)
    }

    /// Marks an object and lists what it refers to; gives its bytes unless it was marked.
    fn mark(&mut self, value: Value, found: &mut Vec<Value>) -> usize {
        match value {
            Value::String(id) if self.strings.texts.mark(id) => {
                OBJECT_BYTES + self.strings[id].bytes.len()
            }
            Value::Table(id) if self.tables.mark(id) => {
                let table = &self.tables[id];
                found.extend(table.slots(0).flatten().chain(table.metatable.map(Value::Table)));
                table.bytes()
            }
            Value::Function(id) if self.functions.mark(id) => {
                found.extend(self.functions[id].upvalues.iter().copied().map(Value::Cell));
                self.functions[id].bytes()
            }
            Value::Thread(id) if self.coroutines.mark(id) => {
                found.extend(&self.coroutines[id].thread.stack);
                self.coroutines[id].thread.bytes()
            }
            Value::Cell(id) if self.cells.mark(id) => {
                found.push(self.cells[id]);
                OBJECT_BYTES
            }
            Value::String(_) | Value::Table(_) | Value::Function(_) | Value::Thread(_) => 0,
            Value::Cell(_) | Value::Nil | Value::Null => 0,
            Value::False | Value::True | Value::Number(_) => 0,
        }
    }
}

/// All strings, and the fuel: comparing keys needs both.
#[derive(Default, Debug)]
pub(crate) struct Strings {
    texts: Arena<Text>,
    fuel: Cell<i64>,
}

impl Strings {
    /// Takes fuel for work that was done. The next instruction finds out if there was none.
    #[inline]
    pub(crate) fn charge(&self, fuel: usize) {
        self.fuel.set(self.fuel.get().saturating_sub_unsigned(fuel as u64));
    }

    /// `rawequal`
    #[inline]
    pub(crate) fn are_equal(&self, first: Value, second: Value) -> bool {
        match (first, second) {
            (Value::String(first), Value::String(second)) if first != second => {
                let (first, second) = (&self[first], &self[second]);
                first.hash == second.hash && {
                    self.charge(first.bytes.len() / BYTES_PER_FUEL);
                    first.bytes == second.bytes
                }
            }
            _ => first == second,
        }
    }

    /// The same for values that are equal; its upper half is well mixed.
    pub(crate) fn hash(&self, value: Value) -> u64 {
        let bits = match value {
            Value::String(id) => return self[id].hash,
            Value::Number(number) if number.is_nan() => 0,
            // There are two zeros.
            Value::Number(number) => (number + 0.0).to_bits(),
            Value::Table(id) | Value::Function(id) | Value::Thread(id) => id.place() as u64,
            Value::Nil | Value::False | Value::True | Value::Null | Value::Cell(_) => 0,
        };
        (bits ^ bits >> u32::BITS).wrapping_mul(ODD)
    }
}

impl Index<Id> for Strings {
    type Output = Text;

    #[inline]
    fn index(&self, id: Id) -> &Text {
        &self.texts[id]
    }
}

#[derive(Default, Debug)]
pub(crate) struct Arena<T> {
    slots: Vec<T>,
    free: Vec<Id>,
    /// Empty but during a collection.
    marks: Vec<bool>,
    /// So many at the start outlast a run.
    permanent: usize,
}

impl<T: Default> Arena<T> {
    pub(crate) fn add(&mut self, object: T) -> Id {
        let Some(id) = self.free.pop() else {
            self.slots.push(object);
            return Id::at(self.slots.len() - 1);
        };
        self[id] = object;
        id
    }

    /// Says whether the mark is new.
    fn mark(&mut self, id: Id) -> bool {
        self.marks.resize(self.slots.len(), false);
        !std::mem::replace(&mut self.marks[id.place()], true)
    }

    /// Frees what is not marked; gives the number of slots.
    fn sweep(&mut self) -> usize {
        let marks = std::mem::take(&mut self.marks);
        let places = (self.permanent..self.slots.len()).rev();
        self.free = places.filter(|place| marks.get(*place) != Some(&true)).map(Id::at).collect();
        self.free.iter().for_each(|id| self.slots[id.place()] = T::default());
        self.slots.len()
    }

    fn reset(&mut self) {
        self.slots.truncate(self.permanent);
        self.slots.shrink_to(SLOTS_RETAINED);
        self.free = Vec::new();
    }
}

impl<T> Index<Id> for Arena<T> {
    type Output = T;

    fn index(&self, id: Id) -> &T {
        &self.slots[id.place()]
    }
}

impl<T> IndexMut<Id> for Arena<T> {
    fn index_mut(&mut self, id: Id) -> &mut T {
        &mut self.slots[id.place()]
    }
}

/// Bytes that are copied or compared for one unit of fuel.
pub const BYTES_PER_FUEL: usize = 8;

/// The fuel that it costs to format a number that is not an integer.
pub const DIGITS_FUEL: usize = 200;

/// The size of the smallest object, in bytes.
pub const OBJECT_BYTES: usize = 64;

/// Most runs take less memory than this, and collect nothing.
const THRESHOLD_MIN: usize = 4 * 1024 * 1024;

/// 2^64 divided by the golden ratio: a multiplier that mixes bits well.
const ODD: u64 = 0x9e37_79b9_7f4a_7c15;

const SLOTS_RETAINED: usize = 4096;
const JOINED_RETAINED: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    /// The charges are replicated: a concatenation costs its numbers and then one string.
    #[test]
    fn a_concatenation_costs_the_same_as_its_parts_under_every_budget() {
        let budgets = (0..400).map(|it| (it, 1 << 20)).chain((0..300).map(|it| (1 << 20, it)));
        for (fuel, memory) in budgets {
            let [joined, plain] = [true, false].map(|joins| {
                let mut heap = Heap::default();
                heap.begin(Allowance { fuel: 1000, memory: 1000 });
                let text = heap.new_string(&[b'x'; 200]).unwrap();
                let parts = [text, Value::Number(7.0), text, Value::Number(0.5)];
                heap.begin(Allowance { fuel, memory });
                let string = if joins {
                    heap.join(&parts)
                } else {
                    let bytes = parts.map(|it| heap.coerced(it).unwrap()).concat();
                    heap.expect(bytes.len()).and_then(|()| heap.new_string(&bytes))
                };
                (string.map(|it| heap.coerced(it)), heap.fuel(), heap.room())
            });
            assert_eq!(joined, plain, "fuel {fuel}, memory {memory}");
        }
    }
}
