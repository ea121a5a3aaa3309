//! Copy-on-write for a running snapshot.
//!
//! The snapshot walks each shard in key order and records its position. Before the applier first
//! changes a key that the snapshot has not passed, it saves a copy of the old item. The snapshot
//! writes that copy and frees it. A snapshot thus costs memory for those keys, and never a pause.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::{Mutex, MutexGuard};
use warlock_data::base::limits::TABLES;
use warlock_data::base::placement::{Key, spread};
use warlock_data::storage::{Holder, Shard, Table};
use warlock_data::value::item::Item;

/// A place in the order of the keys of one shard: the database, then the hash.
pub type Place = (usize, u64);

/// The state that the applier shares with one snapshot.
#[derive(Debug)]
pub struct Image {
    /// By shard. Each is locked only under the lock of its shard, so it is never contended.
    parts: Box<[Mutex<Part>]>,
    /// The stream has finished or was dropped, so old versions are no longer needed.
    closed: AtomicBool,
}

/// One shard of an image.
#[derive(Debug, Default)]
pub struct Part {
    /// The stream has passed everything before.
    pub next: Place,
    /// What keys that changed at or behind `next` were before.
    pub before: Past,
    /// Tables that were emptied as a whole, by database: the image is theirs.
    pub taken: Vec<(usize, Holder)>,
}

/// The old versions of changed keys. Unordered, because lookups are far more common than ranges.
#[derive(Debug, Default)]
pub struct Past {
    keys: HashTable<Before>,
    /// A bit for each table of which a key was kept.
    tables: u32,
}

impl Past {
    /// Keeps what `key` is before it changes for the first time.
    pub(crate) fn keep_first(&mut self, table: usize, key: Key<'_>, item: Option<&Item>) {
        let place = (table, key.hash);
        let is_it = |before: &Before| before.place == place && before.key() == key.bytes;
        if let Entry::Vacant(vacant) = self.keys.entry(spread(key.hash), is_it, Before::spread) {
            let was_there = item.is_some();
            let item = item.cloned().unwrap_or_else(|| Item::named(key.bytes));
            vacant.insert(Before { place, item, was_there });
            self.tables |= 1 << table;
        }
    }

    /// An empty set, which reuses this allocation if it is small.
    pub fn emptied(mut self) -> Self {
        const KEPT: usize = 16;
        if self.keys.capacity() > KEPT {
            return Self::default();
        }
        self.keys.clear();
        Self { tables: 0, ..self }
    }

    pub fn has(&self, place: Place, key: &[u8]) -> bool {
        let is_it = |before: &Before| before.place == place && before.key() == key;
        self.keys.find(spread(place.1), is_it).is_some()
    }

    pub fn within(&self, range: Range<Place>) -> impl Iterator<Item = &Before> {
        self.keys.iter().filter(move |before| range.contains(&before.place))
    }

    pub(crate) fn take_before(&mut self, place: Place) -> Vec<Before> {
        let taken = self.keys.extract_if(|before| before.place < place).collect();
        if self.keys.is_empty() {
            *self = Self::default();
        }
        taken
    }
}

#[derive(Debug)]
pub struct Before {
    pub place: Place,
    /// The item; only its key counts if the key was not there.
    item: Item,
    was_there: bool,
}

impl Before {
    pub fn key(&self) -> &[u8] {
        self.item.key()
    }

    pub fn item(&self) -> Option<&Item> {
        self.was_there.then_some(&self.item)
    }

    const fn spread(&self) -> u64 {
        spread(self.place.1)
    }
}

impl Image {
    pub fn new(shards: usize) -> Self {
        let parts = (0..shards).map(|_| Mutex::default());
        Self { parts: parts.collect(), closed: AtomicBool::new(false) }
    }

    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    pub fn part(&self, shard: usize) -> MutexGuard<'_, Part> {
        self.parts[shard].lock()
    }

    /// Saves an item that is about to change, if the stream needs it. `shard` is write-locked.
    pub fn keep(&self, shard: usize, db: usize, key: Key<'_>, item: Option<&Item>) {
        let mut part = self.part(shard);
        let place = (db, key.hash);
        if place < part.next || part.is_taken(db) {
            return;
        }
        part.before.keep_first(db, key, item);
    }

    /// Saves a table that was emptied under its shard's lock, or returns it if it is not needed.
    pub(crate) fn keep_table(&self, shard: usize, db: usize, table: Holder) -> Option<Holder> {
        let mut part = self.part(shard);
        if self.is_closed() || part.next.0 > db || part.is_taken(db) {
            return Some(table);
        }
        part.taken.push((db, table));
        None
    }
}

impl Part {
    fn is_taken(&self, db: usize) -> bool {
        self.taken.iter().any(|(taken, _)| *taken == db)
    }

    /// Where the next items of the image can be, in `shard`, whose part this is.
    pub(crate) fn next_filled(&self, shard: &Shard) -> Option<Place> {
        let (first, from) = self.next;
        let is_filled = |db: &usize| {
            let table = self.taken(*db).unwrap_or(&*shard.tables[*db]);
            !table.is_empty() || self.before.tables & (1 << db) != 0
        };
        let db = (first..TABLES).find(is_filled)?;
        Some((db, if db == first { from } else { 0 }))
    }

    /// Takes the emptied tables out that the stream has passed.
    pub(crate) fn pass_taken(&mut self) -> Vec<(usize, Holder)> {
        let passed = self.next.0;
        self.taken.extract_if(.., |(db, _)| *db < passed).collect()
    }

    /// What the image has of a database, if that is no longer what the shard has.
    pub fn taken(&self, db: usize) -> Option<&dyn Table> {
        self.taken.iter().find(|(taken, _)| *taken == db).map(|(_, table)| &**table)
    }
}
