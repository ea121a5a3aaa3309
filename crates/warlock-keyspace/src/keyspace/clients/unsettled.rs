//! The keys whose contents depend on open offers.
//!
//! These are the offered key, the other keys of the clients that may take from it, and the keys to
//! which those move elements. Keys are told apart by their hashes alone, so a key of the same name
//! in another database counts too. Each batch begins with a new index, so it is the same on a
//! replica that has started from a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::base::limits::{RESERVING_CLIENTS_MAX, UNSETTLED_KEYS_MAX};
use warlock_data::base::placement::{Hasher, Key};

use super::blocked::{BlockedClients, Wanted};
use super::offers::{ByGroup, Subject};

/// The hash of a key, with the rank and the node of an offer that it depends on.
type Dependency = (u64, u64, u16);

/// The dependencies of keys on offers.
#[derive(Debug, Default)]
pub struct UnsettledKeys {
    by_subject: BTreeMap<Subject, Vec<Dependency>>,
    /// How many subjects have each dependency.
    counts: BTreeMap<Dependency, usize>,
}

impl UnsettledKeys {
    /// Replaces what follows from the offers of a subject.
    pub fn set(
        &mut self,
        subject: &Subject,
        offers: &ByGroup,
        blocked: &BlockedClients,
        hasher: Hasher,
    ) {
        for old in self.by_subject.remove(subject).into_iter().flatten() {
            let count = self.counts.remove(&old).expect("each dependency is counted");
            self.counts.extend((count > 1).then_some((old, count - 1)));
        }
        let (Subject::Queue { db, key, wanted }, false) = (subject, offers.is_empty()) else {
            return;
        };
        let is_alone = offers.values().all(|offer| offer.rank == 0);
        let elements = is_alone.then(|| offers.values().map(|offer| offer.length).sum());
        let keys = involved(((*db).into(), hasher.hash(key), *wanted), elements, blocked, hasher);
        let nodes = BTreeSet::from_iter(offers.values().map(|offer| (offer.rank, offer.node)));
        let of_key = |key: u64| nodes.iter().map(move |&(rank, node)| (key, rank, node));
        let all = Vec::from_iter(keys.into_iter().flat_map(of_key));
        all.iter().for_each(|new| *self.counts.entry(*new).or_default() += 1);
        self.by_subject.insert(subject.clone(), all);
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = (u64, u16)> {
        self.counts.keys().map(|&(key, _, node)| (key, node))
    }

    /// The nodes whose answers the key with this hash depends on.
    pub fn nodes(&self, key: u64) -> impl Iterator<Item = u16> {
        self.nodes_before(key, u64::MAX)
    }

    /// Those of the offers with a rank below `rank`.
    pub(crate) fn nodes_before(&self, key: u64, rank: u64) -> impl Iterator<Item = u16> {
        self.counts.range((key, 0, 0)..(key, rank, 0)).map(|((.., node), _)| *node)
    }

    /// The rank after those of all offers that the key with this hash depends on.
    pub(crate) fn next_rank(&self, key: u64) -> u64 {
        let last = self.counts.range((key, 0, 0)..(key, u64::MAX, 0)).next_back();
        last.map_or(0, |((_, rank, _), _)| rank + 1)
    }
}

/// The hashes of the keys that may change when the clients of a queue take so many `elements`.
/// Without a number, queues affect each other, so any client of any of these keys may be served.
pub(crate) fn involved(
    (db, key, wanted): (usize, u64, Wanted),
    elements: Option<u64>,
    blocked: &BlockedClients,
    hasher: Hasher,
) -> BTreeSet<u64> {
    let (mut sources, mut keys, mut visited) = (vec![key], BTreeSet::from([key]), 0);
    while let Some(hash) = sources.pop() {
        let queue = blocked.queue(db, Key { bytes: &[], hash }, wanted);
        for (client, waiter) in queue.take(takers(elements.unwrap_or(u64::MAX))) {
            let targets = blocked.link(client).into_iter().flat_map(|link| &link.to);
            sources.extend(targets.filter(|target| keys.insert(**target)));
            let others = waiter.keys.iter().map(|key| hasher.hash(key));
            sources.extend(others.filter(|other| keys.insert(*other) && elements.is_none()));
            visited += waiter.keys.len();
            if visited >= UNSETTLED_KEYS_MAX {
                return keys;
            }
        }
    }
    keys
}

/// How many clients of a queue are considered for so many elements.
pub(crate) fn takers(elements: u64) -> usize {
    usize::try_from(elements).unwrap_or(usize::MAX).min(RESERVING_CLIENTS_MAX)
}
