//! A small cache of the records last read from an engine, which other threads can fill in advance.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{Disk, DiskTable, Kind};
use crate::storage::engine::Edition;

/// The engine key of some items, and that of their stub if the stub is enough.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    items: u128,
    stub: Option<u128>,
}

impl DiskTable {
    /// What to read for the items with this hash, unless they are in memory. A stub is enough for a
    /// command that `is_blind`.
    pub fn wanted(&self, edition: &Arc<dyn Edition>, hash: u64, is_blind: bool) -> Option<Wanted> {
        let items = self.space.key(Kind::Items, hash);
        let stub = is_blind.then(|| self.space.key(Kind::Stubs, hash));
        let is_cold = self.space.is_written() && self.in_memory(hash).is_none();
        (is_cold && !self.disk.recent.has(edition, items)).then_some(Wanted { items, stub })
    }

    /// Whether the items with this hash would have to be read from the engine.
    pub fn is_cold(&self, hash: u64) -> bool {
        self.wanted(&self.edition(), hash, false).is_some()
    }
}

impl Disk {
    /// How many records the cache holds at most.
    pub fn cache_capacity(&self) -> usize {
        self.recent.0.len()
    }

    /// Reads a record into the cache.
    pub fn fetch(&self, Wanted { items, stub }: Wanted) {
        let read = |key| self.recent.read(&self.edition(), key);
        if stub.is_none_or(|stub| read(stub).is_empty()) {
            read(items);
        }
    }
}

/// A direct-mapped cache: each key has one place, and evicts the record that is there.
#[derive(Debug)]
pub(super) struct Recent(Box<[Mutex<Option<Entry>>]>);

#[derive(Debug)]
struct Entry {
    /// Only its address, which no other gets as long as this is kept.
    edition: Weak<dyn Edition>,
    key: u128,
    record: Arc<Vec<u8>>,
}

impl Recent {
    /// One that takes so many bytes at most.
    pub(super) fn new(bytes: u64) -> Self {
        Self((0..=bytes / RECORD_MAX as u64).map(|_| Mutex::new(None)).collect())
    }

    /// What an edition has for a key; no bytes if nothing.
    pub(super) fn read(&self, edition: &Arc<dyn Edition>, key: u128) -> Arc<Vec<u8>> {
        self.find(edition, key).unwrap_or_else(|| {
            let record = Arc::new(edition.get(key).unwrap_or_default());
            if record.len() <= RECORD_MAX {
                let (edition, record) = (Arc::downgrade(edition), Arc::clone(&record));
                *self.place(key).lock() = Some(Entry { edition, key, record });
            }
            record
        })
    }

    pub(super) fn has(&self, edition: &Arc<dyn Edition>, key: u128) -> bool {
        self.find(edition, key).is_some()
    }

    fn find(&self, edition: &Arc<dyn Edition>, key: u128) -> Option<Arc<Vec<u8>>> {
        let is_it = |entry: &&Entry| {
            entry.key == key && std::ptr::addr_eq(entry.edition.as_ptr(), Arc::as_ptr(edition))
        };
        self.place(key).lock().as_ref().filter(is_it).map(|entry| Arc::clone(&entry.record))
    }

    fn place(&self, key: u128) -> &Mutex<Option<Entry>> {
        &self.0[usize::try_from(key % self.0.len() as u128).expect("it is below a length")]
    }
}

/// Only an item with a very long key has more.
const RECORD_MAX: usize = 2048;
