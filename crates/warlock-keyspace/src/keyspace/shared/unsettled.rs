//! The keys that may depend on an offer, as readers see them. A read of one goes through the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

/// A shared set with fewer hashes is copied, so that a read has few sets to look at.
const SHARED_HASHES_MIN: usize = 64;

/// The hashes of those keys after the last batch.
#[derive(Debug, Default)]
pub struct UnsettledHashes {
    has_any: AtomicBool,
    sets: RwLock<Vec<Arc<BTreeSet<u64>>>>,
}

impl UnsettledHashes {
    /// Replaces the hashes by the union of these sets.
    pub fn publish(&self, mut hashes: BTreeSet<u64>, mut shared: Vec<Arc<BTreeSet<u64>>>) {
        for short in shared.extract_if(.., |set| set.len() < SHARED_HASHES_MIN) {
            hashes.extend(short.iter());
        }
        shared.extend((!hashes.is_empty()).then(|| Arc::new(hashes)));
        let has_any = !shared.is_empty();
        *self.sets.write() = shared;
        self.has_any.store(has_any, Ordering::Release);
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Acquire)
    }

    pub fn contains(&self, hash: u64) -> bool {
        self.sets.read().iter().any(|set| set.contains(&hash))
    }
}
