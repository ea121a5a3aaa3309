//! The sorted hashes of a segment, so that a page of `SCAN` need not sort the whole segment.
//!
//! The first reader builds the list, and the writer keeps it exact. A list that nobody reads any
//! more is dropped after some changes, so writes pay for it only while a scan is under way.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

/// The hash of each key of a segment in ascending order, if a reader has asked for that.
#[derive(Debug, Default)]
pub(super) struct HashOrder(OnceLock<Box<Sorted>>);

#[derive(Debug)]
struct Sorted {
    hashes: Vec<u64>,
    /// Keys that were added or removed since the last read.
    unread_changes: AtomicU32,
}

impl HashOrder {
    /// Records a new key.
    #[inline]
    pub(super) fn add(&mut self, hash: u64) {
        if let Some(hashes) = self.changed() {
            hashes.insert(hashes.partition_point(|other| *other < hash), hash);
        }
    }

    /// Records that a key is gone.
    #[inline]
    pub(super) fn remove(&mut self, hash: u64) {
        if let Some(hashes) = self.changed() {
            hashes.remove(hashes.binary_search(&hash).expect("the order has every key"));
        }
    }

    #[inline]
    fn changed(&mut self) -> Option<&mut Vec<u64>> {
        let changes = self.0.get_mut()?.unread_changes.get_mut();
        *changes += 1;
        if *changes > UNREAD_CHANGES_MAX {
            self.0.take();
        }
        self.0.get_mut().map(|sorted| &mut sorted.hashes)
    }

    /// The different hashes from `first` on. `all` computes those of all keys, in any order.
    pub(super) fn starting_at(
        &self,
        first: u64,
        all: impl FnOnce() -> Vec<u64>,
    ) -> impl Iterator<Item = u64> {
        let Sorted { hashes, unread_changes } = &**self.0.get_or_init(|| {
            let mut hashes = all();
            hashes.sort_unstable();
            Box::new(Sorted { hashes, unread_changes: AtomicU32::new(0) })
        });
        unread_changes.store(0, Ordering::Relaxed);
        let rest = &hashes[hashes.partition_point(|hash| *hash < first)..];
        rest.chunk_by(|one, other| one == other).map(|equal| equal[0])
    }
}

/// So many changes cost about as much as building the list again.
const UNREAD_CHANGES_MAX: u32 = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_is_built_once_while_it_is_read_and_dropped_when_it_is_not() {
        let mut order = HashOrder::default();
        assert!(order.starting_at(2, || vec![9, 1, 5, 5]).eq([5, 9]));
        for hash in 10..1000 {
            order.add(hash);
            order.remove(hash - 1);
            assert!(order.starting_at(0, || panic!("it is built again")).eq([1, 5, hash]));
        }
        (0..=UNREAD_CHANGES_MAX).for_each(|hash| order.add(hash.into()));
        assert!(order.0.get().is_none());
    }
}
