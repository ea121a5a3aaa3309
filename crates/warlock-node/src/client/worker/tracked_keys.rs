//! The invalidation table of client-side caching: which connections cache which keys.
//!
//! The worker that answers a read also delivers the invalidations, and does one after the other.
//! A change that a read did not see is therefore always pushed after its reply. A change that it
//! saw may be pushed too, which costs the client one more read.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::worker::ConnectionId;
use crate::client::limits::TRACKED_MAX;

#[derive(Debug, Default)]
pub(crate) struct TrackedKeys {
    /// Hashes of keys that were read and have not changed since. As in Redis, a name stands for
    /// the keys of all databases.
    keys: BTreeSet<(u64, ConnectionId)>,
    /// Prefixes by their length.
    prefixes: BTreeMap<usize, BTreeMap<Vec<u8>, BTreeSet<ConnectionId>>>,
    /// Connections with prefixes. Keys that they read in another mode no longer count.
    broadcast: BTreeSet<ConnectionId>,
}

impl TrackedKeys {
    pub(crate) fn remember(&mut self, hashes: impl IntoIterator<Item = u64>, id: ConnectionId) {
        self.keys.extend(hashes.into_iter().map(|hash| (hash, id)));
    }

    /// The connections to notify of a changed key. One that read it is notified only once.
    pub(crate) fn take(&mut self, key: &[u8], hash: u64) -> Vec<ConnectionId> {
        let readers = (hash, ConnectionId(0))..=(hash, ConnectionId(u64::MAX));
        let readers = self.keys.extract_if(readers, |_| true).map(|(_, id)| id);
        let readers = readers.filter(|id| !self.broadcast.contains(id));
        let prefixes = self.prefixes.range(..=key.len());
        let others = prefixes.filter_map(|(length, prefixes)| prefixes.get(&key[..*length]));
        readers.chain(others.flatten().copied()).collect()
    }

    /// Drops the keys of connections that are not `open` if the table is full. Returns whether it
    /// is still too full, so that all clients must empty their caches.
    pub(crate) fn overflows(&mut self, open: &BTreeSet<ConnectionId>) -> bool {
        if self.keys.len() <= TRACKED_MAX {
            return false;
        }
        self.keys.retain(|(_, id)| open.contains(id));
        self.keys.len() > TRACKED_MAX / 2
    }

    pub(crate) fn clear(&mut self) {
        self.keys.clear();
    }

    pub(crate) fn add_prefix(&mut self, prefix: Vec<u8>, id: ConnectionId) {
        self.broadcast.insert(id);
        self.prefixes.entry(prefix.len()).or_default().entry(prefix).or_default().insert(id);
    }

    /// Removes a prefix. A connection always drops all its prefixes together.
    pub(crate) fn remove_prefix(&mut self, prefix: &[u8], id: ConnectionId) {
        self.broadcast.remove(&id);
        let Some(of_length) = self.prefixes.get_mut(&prefix.len()) else { return };
        if of_length.get_mut(prefix).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
            of_length.remove(prefix);
        }
        if of_length.is_empty() {
            self.prefixes.remove(&prefix.len());
        }
    }
}
