//! The keys that depend on an offer, as readers see them. A read of one goes through the log.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

/// The hashes of those keys after the last batch.
#[derive(Debug, Default)]
pub struct UnsettledHashes {
    has_any: AtomicBool,
    hashes: RwLock<BTreeSet<u64>>,
}

impl UnsettledHashes {
    pub fn publish(&self, hashes: BTreeSet<u64>) {
        let has_any = !hashes.is_empty();
        *self.hashes.write() = hashes;
        self.has_any.store(has_any, Ordering::Release);
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Acquire)
    }

    pub fn contains(&self, hash: u64) -> bool {
        self.hashes.read().contains(&hash)
    }
}
