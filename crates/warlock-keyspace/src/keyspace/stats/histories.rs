//! The sizes of the histories in one table: the entries of feeds, and the recent changes of shared
//! objects. They are derived from the items, and are not stored.

use std::collections::BTreeMap;

use warlock_data::base::deadline::Deadline;
use warlock_data::base::limits::PARTS;
use warlock_data::value::item::Item;

use crate::keyspace::records::OBJECT_HISTORY_PREFIX;

/// The deadline and the key hash of an item. A feed has no deadline.
type Place = (Option<Deadline>, u64);

#[derive(Debug, Default)]
pub(crate) struct Histories {
    bytes_by_place: BTreeMap<Place, u64>,
    bytes: u64,
}

impl Histories {
    pub(crate) fn add(&mut self, place: Place, bytes: u64) {
        *self.bytes_by_place.entry(place).or_default() += bytes;
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, place: Place, bytes: u64) {
        let left = self.bytes_by_place.get_mut(&place).expect("every history was counted");
        *left -= bytes;
        if *left == 0 {
            self.bytes_by_place.remove(&place);
        }
        self.bytes -= bytes;
    }

    /// The memory of all histories.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The memory of the entries of the feed whose name has this hash.
    pub(crate) fn bytes_of_feed(&self, hash: u64) -> u64 {
        self.bytes_by_place.get(&(None, hash)).copied().unwrap_or(0)
    }

    /// The key hash of the history that expires first.
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.bytes_by_place.keys().next().map(|(_, hash)| *hash)
    }
}

/// How much of the memory of `item` is history.
#[inline]
pub(crate) fn history_bytes(item: &Item, table: usize) -> u64 {
    if table == PARTS && item.key().starts_with(OBJECT_HISTORY_PREFIX.as_bytes()) {
        item.footprint()
    } else {
        item.feed_bytes()
    }
}
