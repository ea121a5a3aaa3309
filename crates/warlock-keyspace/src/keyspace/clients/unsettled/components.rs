//! The connected components of keys. A blocked client connects its keys and its targets.
//!
//! A component stays whole when a client leaves, until all are built anew. Replicas may therefore
//! have different components, which only bound a search and never decide a result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use warlock_data::base::placement::Hasher;

use crate::keyspace::clients::blocked::Waiter;

/// The components are rebuilt once departed clients have had this many times as many keys as the
/// waiting ones.
const STALE_FACTOR: u64 = 4;

/// The components of the keys. Each is named by the hash of one of its keys.
#[derive(Debug, Default)]
pub(super) struct Components {
    /// The component of each key. A key without an entry is a component by itself.
    by_key: BTreeMap<u64, u64>,
    members: BTreeMap<u64, Arc<BTreeSet<u64>>>,
    /// The numbers of keys of all clients that were connected, and of those among them that have
    /// left.
    arrived: u64,
    departed: u64,
}

impl Components {
    /// Connects the keys of a client. Calls `merged` with each name that ends, and its successor.
    pub(super) fn connect(
        &mut self,
        waiter: &Waiter,
        hasher: Hasher,
        mut merged: impl FnMut(u64, u64),
    ) {
        self.arrived += waiter.keys.len() as u64;
        let targets = waiter.link(hasher).into_iter().flat_map(|link| link.to);
        let mut keys = waiter.keys.iter().map(|key| hasher.hash(key)).chain(targets);
        let Some(first) = keys.next() else { return };
        for key in keys {
            let mut pair = [self.of(first), self.of(key)];
            if pair[0] != pair[1] {
                pair.sort_by_key(|it| self.members(*it).map_or(1, |members| members.len()));
                self.merge(pair[0], pair[1]);
                merged(pair[0], pair[1]);
            }
        }
    }

    /// Notes that a client with this many keys has left.
    pub(super) const fn note_departure(&mut self, keys: usize) {
        self.departed += keys as u64;
    }

    /// Whether enough clients have left to justify a rebuild for this many blocked `clients`.
    pub(super) const fn is_stale(&self, clients: u64) -> bool {
        self.departed > STALE_FACTOR * (self.arrived - self.departed + clients)
    }

    /// The component of the key with this hash.
    pub(super) fn of(&self, key: u64) -> u64 {
        self.by_key.get(&key).copied().unwrap_or(key)
    }

    pub(super) fn is_isolated(&self, key: u64) -> bool {
        !self.by_key.contains_key(&key)
    }

    /// The keys of a component, unless it has only one.
    pub(super) fn members(&self, component: u64) -> Option<&Arc<BTreeSet<u64>>> {
        self.members.get(&component)
    }

    fn merge(&mut self, smaller: u64, larger: u64) {
        let moved = self.members.remove(&smaller);
        let members = Arc::make_mut(self.members.entry(larger).or_default());
        for key in moved.iter().flat_map(|it| it.iter().copied()).chain([smaller, larger]) {
            members.insert(key);
            self.by_key.insert(key, larger);
        }
    }
}
