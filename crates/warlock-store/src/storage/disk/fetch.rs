//! Reads items from an engine before a command needs them, on a thread that nobody else waits for.
//!
//! A command cannot stop halfway to wait for the disk: it holds locks, and a thread that others
//! need. But most commands name their keys. What is read for those goes into a small table, where
//! the command finds it. If it does not, it reads by itself: no reply depends on any of this.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use warlock_resp::Request;

use super::{Disk, Kind};
use crate::command::lookup;
use crate::limits::DATABASES;
use crate::reader::Reader;
use crate::storage::Holder;
use crate::storage::engine::Edition;

/// Keys that commands are about to need, and that are not in memory.
#[derive(Debug)]
pub struct Fetch {
    disk: Arc<Disk>,
    keys: Vec<u128>,
}

impl Reader {
    /// An empty one, if the back end has an engine.
    #[must_use]
    pub fn fetch(&self) -> Option<Fetch> {
        Some(Fetch { disk: self.shared.storage.disk()?, keys: Vec::new() })
    }
}

impl Fetch {
    /// Adds the keys that `request` names in database `db` of the store of `reader`.
    pub fn add(&mut self, reader: &Reader, db: u8, request: &Request<'_>) {
        let spec = lookup(request.name()).filter(|_| usize::from(db) < DATABASES);
        let (shared, edition) = (&reader.shared, self.disk.edition());
        let (hasher, table) = (shared.hasher(), shared.order().table(db.into()));
        let room = self.disk.recent.0.len().saturating_sub(self.keys.len());
        for key in spec.iter().flat_map(|spec| spec.keys_named(request)).take(room) {
            let hash = hasher.hash(key);
            let Some(shard) = shared.try_read(hasher.shard(hash)) else { continue };
            let Holder::Disk(table) = &shard.tables[table] else { continue };
            let key = table.space.key(Kind::Items, hash);
            let is_cold = table.space.is_written() && table.in_memory(hash).is_none();
            if is_cold && self.disk.recent.find(&edition, key).is_none() {
                self.keys.push(key);
            }
        }
    }

    /// How many keys there are to read.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.keys.len()
    }

    /// The same in parts of at most so many keys, for several threads.
    pub fn parts(&self, most: usize) -> impl Iterator<Item = Self> {
        self.keys.chunks(most).map(|keys| Self { disk: Arc::clone(&self.disk), keys: keys.into() })
    }

    /// Reads them. It takes no lock of the store.
    pub fn run(&self) {
        for key in &self.keys {
            self.disk.recent.read(&self.disk.edition(), *key);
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
