//! Tables: an array for the keys from 1 on, and the others in the order in which they came.
//!
//! Scripts can choose keys that collide. They pay for every entry that is looked at.

use xxhash_rust::xxh3::xxh3_64;

use super::heap::Strings;
use super::number;
use super::value::{Id, Value};

#[derive(Default, Debug)]
pub(crate) struct Table {
    /// The key behind its last one has no value in `entries`.
    array: Vec<Value>,
    /// An entry whose value is nil keeps its place until room is needed, for traversals.
    entries: Vec<Entry>,
    /// The newest entry of each chain; none while there are few entries.
    chains: Vec<Option<u32>>,
    pub(crate) metatable: Option<Id>,
    pub(crate) is_read_only: bool,
}

#[derive(Debug)]
struct Entry {
    key: Value,
    value: Value,
    hash: u64,
    older: Option<u32>,
}

impl Table {
    pub(crate) fn of(array: Vec<Value>) -> Self {
        Self { array, ..Self::default() }
    }

    /// Makes room for so many keys outside the array, if they are few. No script can tell.
    pub(crate) fn reserve(&mut self, entries: usize) {
        self.entries.reserve_exact(entries.min(FEW));
    }

    /// Gives `key`, which is neither nil nor NaN, a value or none.
    pub(crate) fn set(&mut self, key: Value, value: Value, strings: &Strings) {
        match index_of(key) {
            Some(index) if index < self.array.len() => self.array[index] = value,
            Some(index) if index == self.array.len() && !value.is_nil() => {
                self.set_list(index, &[value], strings);
            }
            Some(_) | None => match self.place_of(key, strings) {
                Some(place) => self.entries[place].value = value,
                None if value.is_nil() => {}
                None => self.insert(key, value, strings),
            },
        }
    }

    /// Puts values into the array from `first` on, nil as well; it reaches that far already.
    pub(crate) fn set_list(&mut self, first: usize, values: &[Value], strings: &Strings) {
        for (index, value) in (first..).zip(values) {
            if index < self.array.len() {
                self.array[index] = *value;
            } else {
                self.take(index, strings);
                self.array.push(*value);
            }
        }
        while let Some(value) = self.take(self.array.len(), strings) {
            self.array.push(value);
        }
    }

    /// The value of the entry that is there.
    pub(crate) fn at(&self, place: usize) -> Value {
        self.entries[place].value
    }

    /// Gives the key whose entry is there a value or none.
    pub(crate) fn set_at(&mut self, place: usize, value: Value) {
        self.entries[place].value = value;
    }

    #[inline]
    pub(crate) fn get(&self, key: Value, strings: &Strings) -> Value {
        if let Some(value) = index_of(key).and_then(|index| self.array.get(index)) {
            return *value;
        }
        self.place_of(key, strings).map_or(Value::Nil, |place| self.at(place))
    }

    /// The value of the key that is this string.
    pub(crate) fn field(&self, name: &[u8], strings: &Strings) -> Value {
        if self.entries.is_empty() {
            return Value::Nil;
        }
        let is_it = |key| matches!(key, Value::String(id) if *strings[id].bytes == *name);
        self.search(xxh3_64(name), is_it, strings).map_or(Value::Nil, |place| self.at(place))
    }

    /// A key with a value whose successor has none, or 0.
    pub(crate) fn length(&self) -> usize {
        let (mut filled, mut empty) = (0, self.array.len());
        if self.array.last().is_some_and(|last| !last.is_nil()) {
            return empty;
        }
        while empty - filled > 1 {
            let middle = usize::midpoint(filled, empty);
            if self.array[middle - 1].is_nil() { empty = middle } else { filled = middle }
        }
        filled
    }

    /// The position behind that of `key`, if it has one.
    pub(crate) fn position_behind(&self, key: Value, strings: &Strings) -> Option<usize> {
        match index_of(key) {
            _ if key.is_nil() => Some(0),
            Some(index) if index < self.array.len() => Some(index + 1),
            Some(_) | None => Some(self.array.len() + self.place_of(key, strings)? + 1),
        }
    }

    /// Keys and values from a position on, with those that are nil.
    pub(crate) fn slots(&self, position: usize) -> impl Iterator<Item = [Value; 2]> {
        let array = (position..self.array.len()).map(|it| [Value::count(it + 1), self.array[it]]);
        let entries = self.entries.iter().skip(position.saturating_sub(self.array.len()));
        array.chain(entries.map(|entry| [entry.key, entry.value]))
    }

    /// About what it takes in memory, in bytes.
    pub(crate) const fn bytes(&self) -> usize {
        const ENTRY_BYTES: usize = 64;
        const ELEMENT_BYTES: usize = 16;
        const EMPTY_BYTES: usize = 128;
        EMPTY_BYTES + ELEMENT_BYTES * self.array.len() + ENTRY_BYTES * self.entries.len()
    }

    /// Takes the value for an index of the array out of the entries.
    fn take(&mut self, index: usize, strings: &Strings) -> Option<Value> {
        let place = self.place_of(Value::count(index + 1), strings)?;
        Some(std::mem::take(&mut self.entries[place].value)).filter(|value| !value.is_nil())
    }

    fn insert(&mut self, key: Value, value: Value, strings: &Strings) {
        if self.entries.len() >= self.chains.len().max(FEW) {
            strings.charge(self.entries.len());
            self.entries.retain(|entry| !entry.value.is_nil());
            self.chains = vec![None; (2 * self.entries.len()).max(FEW).next_power_of_two()];
            (0..self.entries.len()).for_each(|place| self.link(place));
        }
        self.entries.push(Entry { key, value, hash: strings.hash(key), older: None });
        if !self.chains.is_empty() {
            self.link(self.entries.len() - 1);
        }
    }

    fn link(&mut self, place: usize) {
        let chain = self.chain(self.entries[place].hash);
        let newest = u32::try_from(place).expect("memory ends before the numbers do");
        self.entries[place].older = self.chains[chain].replace(newest);
    }

    fn chain(&self, hash: u64) -> usize {
        (hash >> u32::BITS) as usize & (self.chains.len() - 1)
    }

    /// The place of the entry of `key`, which stays the same while no key is added.
    #[inline]
    pub(crate) fn place_of(&self, key: Value, strings: &Strings) -> Option<usize> {
        if self.entries.is_empty() {
            return None;
        }
        self.search(strings.hash(key), |other| strings.are_equal(key, other), strings)
    }

    #[inline]
    fn search(&self, hash: u64, is_it: impl Fn(Value) -> bool, strings: &Strings) -> Option<usize> {
        let has_it = |entry: &Entry| entry.hash == hash && is_it(entry.key);
        if self.chains.is_empty() {
            return self.entries.iter().position(has_it);
        }
        let mut place = self.chains[self.chain(hash)]? as usize;
        while !has_it(&self.entries[place]) {
            strings.charge(1);
            place = self.entries[place].older? as usize;
        }
        Some(place)
    }
}

/// The place of a key in an array that is long enough.
fn index_of(key: Value) -> Option<usize> {
    let Value::Number(key) = key else { return None };
    usize::try_from(number::exact(key)?).ok()?.checked_sub(1)
}

/// So many entries are found without chains.
const FEW: usize = 8;
