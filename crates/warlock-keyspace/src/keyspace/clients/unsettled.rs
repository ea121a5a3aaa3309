//! The keys whose contents depend on open offers.
//!
//! These are the offered key, the other keys of the clients that may take from it, and the keys to
//! which those move elements. Keys are told apart by their hashes alone, so a key of the same name
//! in another database counts too. Each batch begins with a new index, so it is the same on a
//! replica that has started from a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::base::limits::{RESERVING_CLIENTS_MAX, UNSETTLED_KEYS_MAX};
use warlock_data::base::placement::{Hasher, Key};

use super::blocked::BlockedClients;
use super::offers::{ByGroup, Subject};

/// Pairs of the hash of a key, and a node whose answer it depends on.
#[derive(Debug, Default)]
pub struct UnsettledKeys {
    by_subject: BTreeMap<Subject, Vec<(u64, u16)>>,
    /// How many subjects have each pair.
    counts: BTreeMap<(u64, u16), usize>,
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
        for pair in self.by_subject.remove(subject).into_iter().flatten() {
            let count = self.counts.remove(&pair).expect("each pair is counted");
            self.counts.extend((count > 1).then_some((pair, count - 1)));
        }
        let keys = involved(subject, offers, blocked, hasher);
        if keys.is_empty() {
            return;
        }
        let nodes = BTreeSet::from_iter(offers.values().map(|offer| offer.node));
        let pairs = Vec::from_iter(keys.iter().flat_map(|key| nodes.iter().map(|it| (*key, *it))));
        pairs.iter().for_each(|pair| *self.counts.entry(*pair).or_default() += 1);
        self.by_subject.insert(subject.clone(), pairs);
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = (u64, u16)> {
        self.counts.keys().copied()
    }

    /// The nodes whose answers the key with this hash depends on.
    pub fn nodes(&self, key: u64) -> impl Iterator<Item = u16> {
        self.counts.range((key, 0)..=(key, u16::MAX)).map(|((_, node), _)| *node)
    }
}

fn involved(
    subject: &Subject,
    offers: &ByGroup,
    blocked: &BlockedClients,
    hasher: Hasher,
) -> BTreeSet<u64> {
    let (Subject::Queue { db, key, wanted }, false) = (subject, offers.is_empty()) else {
        return BTreeSet::new();
    };
    let elements: u64 = offers.values().map(|offer| offer.length).sum();
    let takers = usize::try_from(elements).unwrap_or(usize::MAX).min(RESERVING_CLIENTS_MAX);
    let mut sources = vec![hasher.hash(key)];
    let (mut keys, mut visited) = (BTreeSet::from([sources[0]]), 0);
    while let Some(hash) = sources.pop() {
        let queue = blocked.queue((*db).into(), Key { bytes: &[], hash }, *wanted);
        for (client, waiter) in queue.take(takers) {
            let targets = blocked.link(client).into_iter().flat_map(|link| &link.to);
            sources.extend(targets.filter(|target| keys.insert(**target)));
            keys.extend(waiter.keys.iter().map(|key| hasher.hash(key)));
            visited += waiter.keys.len();
            if visited >= UNSETTLED_KEYS_MAX {
                return keys;
            }
        }
    }
    keys
}
