//! Reads items from an engine before a command needs them, on a thread that nobody else waits for.
//!
//! A command cannot stop halfway to wait for the disk: it holds locks, and a thread that others
//! need. But most commands name their keys. What is read for those goes into a small table, where
//! the command finds it. If it does not, it reads by itself: no reply depends on any of this.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use warlock_resp::Request;

use super::{Disk, Kind};
use crate::apply::reader::Reader;
use crate::base::limits::DATABASES;
use crate::commands::table::{Class, lookup};
use crate::storage::Holder;
use crate::storage::engine::Edition;

/// Keys that commands are about to need, and that are not in memory.
#[derive(Debug)]
pub struct Fetch {
    disk: Arc<Disk>,
    keys: Vec<Wanted>,
    /// How many of the commands change keys.
    writes: usize,
    /// The commands may have to be taken back, for which a stub is not enough.
    is_transaction: bool,
}

/// The key of some items, and that of their stub if that would do.
#[derive(Clone, Copy, Debug)]
struct Wanted {
    items: u128,
    stub: Option<u128>,
}

impl Reader {
    /// An empty one, if the back end has an engine.
    #[must_use]
    pub fn fetch(&self) -> Option<Fetch> {
        let disk = self.shared.storage.disk()?;
        Some(Fetch { disk, keys: Vec::new(), writes: 0, is_transaction: false })
    }
}

impl Fetch {
    /// Adds the keys that `request` names in database `db` of the store of `reader`.
    pub fn add(&mut self, reader: &Reader, db: u8, request: &Request<'_>) {
        let spec = lookup(request.name()).filter(|_| usize::from(db) < DATABASES);
        let (shared, edition) = (&reader.shared, self.disk.edition());
        let (hasher, table) = (shared.hasher(), shared.order().table(db.into()));
        let room = self.disk.recent.0.len().saturating_sub(self.keys.len());
        self.is_transaction |= spec.is_some_and(|spec| spec.name == "multi");
        self.writes += usize::from(spec.is_some_and(|spec| spec.class == Class::Write));
        let is_blind = !self.is_transaction && spec.is_some_and(|spec| (spec.is_blind)(*request));
        for key in spec.iter().flat_map(|spec| spec.keys_named(request)).take(room) {
            let hash = hasher.hash(key);
            let Some(shard) = shared.try_read(hasher.shard(hash)) else { continue };
            let Holder::Disk(table) = &shard.tables[table] else { continue };
            let items = table.space.key(Kind::Items, hash);
            let stub = is_blind.then(|| table.space.key(Kind::Stubs, hash));
            let is_cold = table.space.is_written() && table.in_memory(hash).is_none();
            if is_cold && !self.disk.recent.has(&edition, items) {
                self.keys.push(Wanted { items, stub });
            }
        }
    }

    /// Takes note that the next commands belong to a transaction.
    pub const fn note_transaction(&mut self) {
        self.is_transaction = true;
    }

    /// How many of the commands change keys.
    #[must_use]
    pub const fn writes(&self) -> usize {
        self.writes
    }

    /// How many keys there are to read.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.keys.len()
    }

    /// The same in parts of at most so many keys, for several threads.
    pub fn parts(&self, most: usize) -> impl Iterator<Item = Self> {
        let part = |keys: &[_]| Self { disk: Arc::clone(&self.disk), keys: keys.into(), ..*self };
        self.keys.chunks(most).map(part)
    }

    /// Reads them. It takes no lock of the store.
    pub fn run(&self) {
        let read = |key| self.disk.recent.read(&self.disk.edition(), key);
        for Wanted { items, stub } in &self.keys {
            if stub.is_none_or(|stub| read(stub).is_empty()) {
                read(*items);
            }
        }
    }
}

/// What was last read from an engine. Each key has one place, which it takes from any other.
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
