//! What searches have learned about the stored nodes of trees, shared by all threads.
//!
//! An inner node has only the first 24 bytes of each child's first element. Where keys share more,
//! as those of Kubernetes do, a comparison needs the element itself, which is in a leaf. The cache
//! therefore keeps inner nodes, and a *separator* for each node that a search has compared: the
//! start of its first element, 16 bytes longer than the sought key and at most 2 KiB. Separators
//! are not stored, because earlier releases could not read such nodes. The cache takes a
//! thirty-second of `backend.cache_max`.
//!
//! An entry is never out of date. A [`Disk`](super::Disk) gives each space and each series of ids
//! once, and only a node that a tree refers to is read. A write-back that is repeated uses its ids
//! again, but no tree refers to those of the failed attempt. Entries of removed nodes are still
//! right for pinned editions, and are evicted like any others.

use std::sync::Arc;

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use xxhash_rust::xxh3::Xxh3DefaultBuilder;

use crate::value::tree::Part;

/// Whole nodes get one part in so many.
const NODES_SHARE: u64 = 4;

/// What an entry takes beside its bytes: its slots in the cache, and two reference counts.
const ENTRY_BYTES: u64 = 96;

type Entries = Cache<u128, Arc<[u8]>, ByLength, Xxh3DefaultBuilder>;

/// The parts have separate budgets: an inner node saves one read, as a separator does, but takes
/// the room of many.
#[derive(Debug)]
pub(super) struct NodeCache {
    nodes: Entries,
    separators: Entries,
}

#[derive(Clone, Debug)]
pub(super) struct ByLength;

impl NodeCache {
    /// One that takes so many bytes at most.
    pub(super) fn new(bytes: u64) -> Self {
        let nodes = bytes / NODES_SHARE;
        Self { nodes: entries(nodes), separators: entries(bytes - nodes) }
    }

    pub(super) const fn of(&self, part: Part) -> &Entries {
        match part {
            Part::Node => &self.nodes,
            Part::Separator => &self.separators,
        }
    }
}

impl Weighter<u128, Arc<[u8]>> for ByLength {
    fn weight(&self, _: &u128, bytes: &Arc<[u8]>) -> u64 {
        bytes.len() as u64 + ENTRY_BYTES
    }
}

/// A cache whose behaviour depends neither on chance nor on the machine.
fn entries(bytes: u64) -> Entries {
    let count = usize::try_from(bytes / 1024).unwrap_or(usize::MAX);
    let mut options = OptionsBuilder::new();
    options.weight_capacity(bytes).estimated_items_capacity(count).shards(16);
    let options = options.build().expect("both capacities are set");
    Cache::with_options(options, ByLength, Xxh3DefaultBuilder, DefaultLifecycle::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_stays_within_its_budget_and_keeps_what_is_used() {
        for budget in [0, 100, 5000, 100_000, 1_000_000] {
            let cache = entries(budget);
            cache.insert(0, b"short"[..].into());
            cache.insert(0, b"longer"[..].into());
            for key in 1..3000_u16 {
                assert_eq!(cache.get(&0).as_deref(), (budget > 100).then_some(&b"longer"[..]));
                cache.insert(key.into(), vec![7; 20 + usize::from(key % 900)].into());
            }
            assert!(cache.weight() <= budget);
        }
    }
}
