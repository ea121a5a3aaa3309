//! The invalidation table of client-side caching: which connections cache which keys.
//!
//! The worker that answers a read also delivers the invalidations, and does one after the other.
//! A change that a read did not see is therefore always pushed after its reply. A change that it
//! saw may be pushed too, which costs the client one more read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::api::worker::ConnectionId;
use crate::client::limits::GATHERED_KEYS_MAX;

#[derive(Debug, Default)]
pub(crate) struct TrackedKeys {
    /// Hashes of keys that were read and have not changed since. As in Redis, a name stands for
    /// the keys of all databases.
    keys: BTreeSet<(u64, ConnectionId)>,
    /// How many different hashes these are.
    hashes: usize,
    /// Prefixes by their length.
    prefixes: BTreeMap<usize, BTreeMap<Vec<u8>, BTreeSet<ConnectionId>>>,
    /// Connections with prefixes. Keys that they read in another mode no longer count.
    broadcast: BTreeSet<ConnectionId>,
}

impl TrackedKeys {
    pub(crate) fn remember(&mut self, hashes: impl IntoIterator<Item = u64>, id: ConnectionId) {
        for hash in hashes {
            self.hashes += usize::from(self.keys.range(readers(hash)).next().is_none());
            self.keys.insert((hash, id));
        }
    }

    /// The connections to notify of a changed key, each with the prefix by which it tracks the key,
    /// if any. One that read the key is notified only once.
    pub(crate) fn take<'k>(
        &mut self,
        key: &'k [u8],
        hash: u64,
    ) -> Vec<(ConnectionId, Option<&'k [u8]>)> {
        let mut readers = self.keys.extract_if(readers(hash), |_| true).peekable();
        self.hashes -= usize::from(readers.peek().is_some());
        let readers = readers.map(|(_, id)| (id, None));
        let mut found: Vec<_> = readers.filter(|(id, _)| !self.broadcast.contains(id)).collect();
        for (length, prefixes) in self.prefixes.range(..=key.len()) {
            let prefix = &key[..*length];
            found.extend(prefixes.get(prefix).into_iter().flatten().map(|id| (*id, Some(prefix))));
        }
        found
    }

    pub(crate) fn is_over(&self, most: usize) -> bool {
        self.keys.len() > most
    }

    /// Drops the keys of connections that are not `open` if it has over `most`. Returns whether it
    /// is still too full, so that all clients must empty their caches.
    pub(crate) fn overflows(&mut self, open: &BTreeSet<ConnectionId>, most: usize) -> bool {
        if !self.is_over(most) {
            return false;
        }
        self.keys.retain(|(_, id)| open.contains(id));
        let mut last = None;
        self.hashes = self.keys.iter().filter(|it| last.replace(it.0) != Some(it.0)).count();
        self.keys.len() > most / 2
    }

    pub(crate) fn clear(&mut self) {
        self.keys.clear();
        self.hashes = 0;
    }

    /// The numbers of keys, of their readers, and of prefixes.
    pub(crate) fn counts(&self) -> [usize; 3] {
        [self.hashes, self.keys.len(), self.prefixes.values().map(BTreeMap::len).sum()]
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

/// The changed keys of one batch for connections in `BCAST` mode. As in Redis, such a connection
/// gets one invalidation for each of its prefixes, with every key once and in order. It gets
/// them early if something else follows that might tell it of the change.
#[derive(Debug, Default)]
pub(crate) struct Gathered<'k> {
    /// By the connection that gets them, which `REDIRECT` makes another than the one that tracks.
    keys: BTreeMap<ConnectionId, ByPrefix<'k>>,
    count: usize,
}

/// Keys by the connection that tracks them, and by its prefix.
type ByPrefix<'k> = BTreeMap<(ConnectionId, &'k [u8]), Vec<&'k [u8]>>;

impl<'k> Gathered<'k> {
    /// Adds a key. Returns whether there are so many that they have to be sent now.
    pub(crate) fn add(
        &mut self,
        listener: ConnectionId,
        tracker: (ConnectionId, &'k [u8]),
        key: &'k [u8],
    ) -> bool {
        self.keys.entry(listener).or_default().entry(tracker).or_default().push(key);
        self.count += 1;
        self.count >= GATHERED_KEYS_MAX
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Takes the invalidations for one listener, or for all: the tracker and the keys of each.
    pub(crate) fn take(
        &mut self,
        listener: Option<ConnectionId>,
    ) -> Vec<(ConnectionId, Vec<&'k [u8]>)> {
        let range = listener.map_or(ConnectionId(0)..=ConnectionId(u64::MAX), |id| id..=id);
        let mut taken = Vec::new();
        for ((tracker, _), mut keys) in self.keys.extract_if(range, |_, _| true).flat_map(|it| it.1)
        {
            self.count -= keys.len();
            keys.sort_unstable();
            keys.dedup();
            taken.push((tracker, keys));
        }
        taken
    }
}

const fn readers(hash: u64) -> RangeInclusive<(u64, ConnectionId)> {
    (hash, ConnectionId(0))..=(hash, ConnectionId(u64::MAX))
}
