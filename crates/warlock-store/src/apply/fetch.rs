//! Reads items from an engine before a command needs them, on a background thread.
//!
//! A command cannot pause for the disk, because it holds locks and a shared thread. Most commands
//! name their keys, however, so these are read into a cache first. A command that misses the cache
//! reads the engine itself: no reply depends on this module.

use std::sync::Arc;

use warlock_data::base::limits::DATABASES;
use warlock_data::storage::Holder;
use warlock_data::storage::disk::{Disk, Wanted};
use warlock_resp::Request;

use super::reader::Reader;
use crate::commands::spec::Property;
use crate::commands::table::lookup;

/// Keys that commands are about to need, and that are not in memory.
#[derive(Debug)]
pub struct Fetch {
    disk: Arc<Disk>,
    keys: Vec<Wanted>,
    /// The commands may have to be taken back, for which a stub is not enough.
    is_transaction: bool,
}

impl Reader {
    /// An empty one, if the backend has an engine.
    #[must_use]
    pub fn fetch(&self) -> Option<Fetch> {
        let disk = self.shared.storage.disk()?;
        Some(Fetch { disk, keys: Vec::new(), is_transaction: false })
    }
}

impl Fetch {
    /// Adds the keys that `request` names in database `db` of the store of `reader`.
    pub fn add(&mut self, reader: &Reader, db: u8, request: &Request<'_>) {
        let spec = lookup(request.name()).filter(|_| usize::from(db) < DATABASES);
        let inner = spec.and_then(|spec| spec.innermost(request));
        let (spec, request) = inner.as_ref().map_or((spec, request), |it| (Some(it.0), &it.1));
        let (shared, edition) = (&reader.shared, self.disk.edition());
        let (hasher, table) = (shared.hasher(), shared.order().table(db.into()));
        let room = self.disk.cache_capacity().saturating_sub(self.keys.len());
        self.is_transaction |= spec.is_some_and(|spec| spec.has(Property::BeginsTransaction));
        let is_blind =
            !self.is_transaction && spec.is_some_and(|spec| (spec.routing.is_blind)(*request));
        for key in spec.iter().flat_map(|spec| spec.keys_named(request)).take(room) {
            let hash = hasher.hash(key);
            let Some(shard) = shared.try_read(hasher.shard(hash)) else { continue };
            let Holder::Disk(table) = &shard.tables[table] else { continue };
            self.keys.extend(table.wanted(&edition, hash, is_blind));
        }
    }

    /// Takes note that the next commands belong to a transaction.
    pub const fn note_transaction(&mut self) {
        self.is_transaction = true;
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
        self.keys.iter().for_each(|wanted| self.disk.fetch(*wanted));
    }
}
