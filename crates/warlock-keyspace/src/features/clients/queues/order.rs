//! Keeps the order among queues whose clients change the same keys.
//!
//! Redis serves the keys of a step in the order in which they were filled, and then the targets of
//! `BLMOVE`. Nodes answer offers in any order. A queue therefore waits for the earlier offers that
//! involve one of its keys, until they are settled or their nodes are late (B1).

use std::collections::{BTreeSet, VecDeque};

use warlock_data::base::limits::UNSETTLED_KEYS_MAX;
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use super::{Dispatcher, Queues};
use crate::features::clients::offers::Living;
use crate::keyspace::Keyspace;
use crate::keyspace::clients::Clients;
use crate::keyspace::clients::blocked::{BlockedClients, Wanted};
use crate::keyspace::clients::offers::Subject;
use crate::keyspace::clients::unsettled::search::{Search, takers};

/// A database and a key.
type ReadyKey = (usize, Vec<u8>);

/// The changed keys of a step. Each has one place, so a key that a client refills goes to the end.
#[derive(Default, Debug)]
pub(super) struct ReadyKeys {
    /// Without it, a key is served once for each change. That is the same if no client can refill.
    is_ordered: bool,
    keys: VecDeque<ReadyKey>,
    known: BTreeSet<ReadyKey>,
    current: Option<ReadyKey>,
}

impl ReadyKeys {
    pub(super) fn new(Keyspace { shared, state }: &Keyspace) -> Self {
        let has_links = state.clients.blocked.links().len() > 0;
        Self { is_ordered: has_links && shared.has(Feature::OrderedOffers), ..Self::default() }
    }

    /// The next key to be served. That is the last one again if serving it has changed it.
    pub(super) fn pop(&mut self, blocked: &mut BlockedClients) -> Option<ReadyKey> {
        if !self.is_ordered {
            return blocked.next_ready();
        }
        while let Some(key) = blocked.next_ready() {
            match self.known.insert(key.clone()) {
                true if self.current.as_ref() == Some(&key) => self.keys.push_front(key),
                true => self.keys.push_back(key),
                false => {}
            }
        }
        self.current = self.keys.pop_front();
        self.known.take(self.current.as_ref()?)
    }
}

/// The place of a queue among the open offers.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Position {
    /// The rank of its offer.
    pub(super) rank: u64,
    /// It has to wait for an offer of a lower rank.
    pub(super) is_held: bool,
}

impl<D: Dispatcher> Queues<'_, D> {
    /// The position of the queue at `key`. One without an offer comes after all that have one.
    pub(super) fn position(&self, db: usize, key: Key<'_>, wanted: Wanted) -> Position {
        let (shared, clients) = (&self.keyspace.shared, &self.keyspace.state.clients);
        let has_order = (!clients.unsettled.is_empty() || clients.blocked.links().len() > 0)
            && wanted < Wanted::Entry
            && self.living != Living::Irrelevant
            && shared.has(Feature::OrderedOffers)
            && !mutant!(QueuesOutOfOrder);
        let offer = || self.offers_at(db, key, wanted).and_then(|offers| offers.values().next());
        let stored = has_order.then(offer).flatten().map(|offer| offer.rank);
        if !has_order || stored.map_or_else(|| self.is_alone(db, key, wanted), |rank| rank == 0) {
            return Position::default();
        }
        let Clients { blocked, unsettled, .. } = clients;
        let search = Search { db, key: key.hash, wanted, elements: None, hasher: shared.hasher() };
        let rank = stored.unwrap_or_else(|| unsettled.next_rank(search, blocked).max(1));
        let is_held = unsettled.has_before(search, rank, |node| !self.is_late(node), blocked);
        Position { rank, is_held }
    }

    /// Whether the clients that can take from `key` do so, feed no queue, and meet no offer.
    fn is_alone(&self, db: usize, key: Key<'_>, wanted: Wanted) -> bool {
        let Clients { blocked, unsettled, .. } = &self.keyspace.state.clients;
        let first = blocked.queue(db, key, wanted).next();
        let Some(elements) = first.and_then(|(_, it)| self.takeable(it, key)) else { return true };
        let hasher = self.keyspace.shared.hasher();
        let served = || blocked.queue(db, key, wanted).take(takers(elements));
        let mut targets = served().filter_map(|(it, _)| blocked.link(it)).flat_map(|it| &it.to);
        let better = served().flat_map(|(_, it)| it.keys.iter().take_while(|it| *it != key.bytes));
        let search = Search { db, key: key.hash, wanted, elements: Some(elements), hasher };
        !targets.any(|&hash| blocked.has_queue(db, Key { bytes: &[], hash }, wanted))
            && !better.take(UNSETTLED_KEYS_MAX).any(|it| self.may_have(db, hasher.key(it), wanted))
            && !unsettled.has_before(search, u64::MAX, |_| true, blocked)
    }
}

/// Has the queues that may have waited for an offer served again, in their order.
pub(super) fn revisit_followers(clients: &mut Clients) {
    for subject in clients.offers.followers() {
        if let Subject::Queue { db, key, .. } = subject {
            clients.blocked.revisit((*db).into(), key.clone());
        }
    }
}
