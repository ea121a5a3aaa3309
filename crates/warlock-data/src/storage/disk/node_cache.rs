//! What searches have learned about the stored nodes of trees, shared by all threads.
//!
//! An entry is never out of date. A [`Disk`](super::Disk) gives each space and each series of ids
//! once, and only a node that a tree refers to is read. A write-back that is repeated uses its ids
//! again, but no tree refers to those of the failed attempt. Entries of removed nodes are still
//! right for pinned editions, and are evicted like any others.

use std::sync::Arc;

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use crate::value::tree::Part;

/// The parts have separate budgets: an inner node saves one read, as a separator does, but takes
/// the room of many.
#[derive(Debug)]
pub(super) struct NodeCache {
    nodes: Sets,
    separators: Sets,
}

impl NodeCache {
    /// One that takes so many bytes at most.
    pub(super) fn new(bytes: u64) -> Self {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let nodes = bytes / NODES_SHARE;
        Self {
            nodes: Sets::new(nodes, NODE_SET_BYTES),
            separators: Sets::new(bytes - nodes, SEPARATOR_SET_BYTES),
        }
    }

    pub(super) const fn of(&self, part: Part) -> &Sets {
        match part {
            Part::Node => &self.nodes,
            Part::Separator => &self.separators,
        }
    }
}

/// A set-associative cache: each key has one set, which evicts what was used least recently.
#[derive(Debug)]
pub(super) struct Sets {
    /// The entry that was used last comes first.
    sets: Box<[Mutex<Vec<Entry>>]>,
    /// What the entries of one set may take.
    set_bytes: usize,
}

#[derive(Debug)]
struct Entry {
    key: u128,
    bytes: Arc<[u8]>,
}

impl Sets {
    fn new(bytes: usize, set_bytes: usize) -> Self {
        let count = (bytes / set_bytes).clamp(1, SETS_MAX);
        let set_bytes = (bytes / count).saturating_sub(size_of::<Mutex<Vec<Entry>>>());
        Self { sets: (0..count).map(|_| Mutex::default()).collect(), set_bytes }
    }

    pub(super) fn get(&self, key: u128) -> Option<Arc<[u8]>> {
        let mut set = self.set(key).lock();
        let place = set.iter().position(|entry| entry.key == key)?;
        set[..=place].rotate_right(1);
        Some(Arc::clone(&set[0].bytes))
    }

    pub(super) fn put(&self, key: u128, bytes: &[u8]) {
        let Some(mut room) = self.set_bytes.checked_sub(bytes.len() + ENTRY_BYTES) else { return };
        let entry = Entry { key, bytes: bytes.into() };
        let mut set = self.set(key).lock();
        set.retain(|other| {
            let left = room.checked_sub(other.bytes.len() + ENTRY_BYTES);
            left.filter(|_| other.key != key).map(|left| room = left).is_some()
        });
        set.reserve_exact(1);
        set.insert(0, entry);
        set.shrink_to_fit();
    }

    fn set(&self, key: u128) -> &Mutex<Vec<Entry>> {
        let place = xxh3_64(&key.to_le_bytes()) % self.sets.len() as u64;
        &self.sets[usize::try_from(place).expect("it is below a length")]
    }
}

/// Whole nodes get one part in so many.
const NODES_SHARE: usize = 4;

/// A set has room for about six full inner nodes, or for thirty separators of usual keys.
const NODE_SET_BYTES: usize = 16 * 1024;
const SEPARATOR_SET_BYTES: usize = 4 * 1024;

/// Bounds what an empty cache takes. The sets of a larger one are longer.
const SETS_MAX: usize = 1 << 18;

/// What an entry takes beside its bytes: itself, two reference counts, and some rounding.
const ENTRY_BYTES: usize = size_of::<Entry>() + 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_stays_within_its_budget_and_keeps_what_is_used() {
        for budget in [0, 100, 5000, 100_000] {
            let cache = Sets::new(budget, SEPARATOR_SET_BYTES);
            cache.put(0, b"short");
            cache.put(0, b"longer");
            for key in 1..3000_u16 {
                assert_eq!(cache.get(0).as_deref(), (budget >= 100).then_some(&b"longer"[..]));
                cache.put(key.into(), &vec![7; 20 + usize::from(key % 900)]);
            }
            let taken = |set: &Mutex<Vec<Entry>>| -> usize {
                set.lock().iter().map(|entry| entry.bytes.len() + ENTRY_BYTES).sum()
            };
            assert!(cache.sets.iter().map(taken).sum::<usize>() <= budget);
        }
    }
}
