//! Finds the keys that may change when the clients of a queue are served.

use std::collections::BTreeSet;

use warlock_data::base::limits::{RESERVING_CLIENTS_MAX, UNSETTLED_KEYS_MAX};
use warlock_data::base::placement::Hasher;

use crate::keyspace::clients::blocked::{BlockedClients, Link, QueueEntry, Waiter, Wanted};

/// A search for the nearest keys ends after the clients that wait at this many keys in all.
const NEAREST_KEYS: usize = 6;
/// [`NEAREST_KEYS`] for an offer with a rank. Many such offers are open at once, and are listed
/// often.
const NEAREST_KEYS_RANKED: usize = 2;
/// A search for the nearest keys takes at most this many keys of one client.
const NEAREST_KEYS_PER_CLIENT: usize = 32;

const _: () = assert!(NEAREST_KEYS <= NEAREST_KEYS_PER_CLIENT);

/// The queue at which a search begins. The result is part of the feature version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    pub(crate) db: usize,
    /// The hash of the key.
    pub(crate) key: u64,
    pub(crate) wanted: Wanted,
    /// How many elements the clients of the queue take. Without a number, queues affect each other,
    /// so any client of any key that is found may be served.
    pub(crate) elements: Option<u64>,
    pub(crate) hasher: Hasher,
}

/// How far a search goes. Both depths take the same path, so the nearest keys are a subset of all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Depth {
    Nearest,
    Full,
}

impl Search {
    /// The hashes of the keys, and whether a full search finds no others. `queue` gives the clients
    /// that wait at a key, in their order.
    pub(super) fn run<'a, Queue>(
        self,
        depth: Depth,
        queue: impl Fn(u64) -> Queue,
    ) -> (BTreeSet<u64>, bool)
    where
        Queue: Iterator<Item = (&'a Waiter, Option<&'a Link>)>,
    {
        self.walk(depth, queue, |_| false).expect("no key ends this search")
    }

    /// The hashes of all keys in the present queues; `None` as soon as one of them `is_goal`.
    pub(super) fn keys_unless(
        self,
        is_goal: impl Fn(u64) -> bool,
        blocked: &BlockedClients,
    ) -> Option<BTreeSet<u64>> {
        let queue = |key| blocked.queue_with_links(self.front(key));
        self.walk(Depth::Full, queue, is_goal).map(|(keys, _)| keys)
    }

    fn walk<'a, Queue>(
        self,
        depth: Depth,
        queue: impl Fn(u64) -> Queue,
        is_goal: impl Fn(u64) -> bool,
    ) -> Option<(BTreeSet<u64>, bool)>
    where
        Queue: Iterator<Item = (&'a Waiter, Option<&'a Link>)>,
    {
        if is_goal(self.key) {
            return None;
        }
        let (visited_max, per_client) = match depth {
            Depth::Nearest if self.elements.is_none() => {
                (NEAREST_KEYS_RANKED, NEAREST_KEYS_PER_CLIENT)
            }
            Depth::Nearest => (NEAREST_KEYS, NEAREST_KEYS_PER_CLIENT),
            Depth::Full => (UNSETTLED_KEYS_MAX, usize::MAX),
        };
        let (mut sources, mut keys, mut visited) = (vec![self.key], BTreeSet::from([self.key]), 0);
        while let Some(hash) = sources.pop() {
            for (waiter, link) in queue(hash).take(takers(self.elements.unwrap_or(u64::MAX))) {
                let targets = link.into_iter().flat_map(|link| &link.to).take(per_client);
                let others = waiter.keys.iter().take(per_client).map(|key| self.hasher.hash(key));
                let others = others.map(|key| (key, self.elements.is_none()));
                for (key, is_source) in targets.map(|key| (*key, true)).chain(others) {
                    if keys.insert(key) {
                        if is_goal(key) {
                            return None;
                        }
                        sources.extend(is_source.then_some(key));
                    }
                }
                visited += waiter.keys.len();
                if visited >= visited_max {
                    return Some((keys, depth == Depth::Full));
                }
            }
        }
        Some((keys, true))
    }

    /// The front of the queue at the key with this hash.
    pub(super) const fn front(self, key: u64) -> QueueEntry {
        QueueEntry::front(self.db, key, self.wanted)
    }
}

/// How many clients of a queue are considered for this many elements.
pub(crate) fn takers(elements: u64) -> usize {
    usize::try_from(elements).unwrap_or(usize::MAX).min(RESERVING_CLIENTS_MAX)
}
