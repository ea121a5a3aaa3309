//! The keys whose contents depend on open offers.
//!
//! These are the offered key, the other keys of the clients that may take from it, and the keys to
//! which those move elements. Keys are told apart by their hashes alone, so a key of the same name
//! in another database counts too. Each batch begins with an index that follows from the state, so
//! its answers are the same on a replica that has started from a snapshot.
//!
//! Among many clients with a common key, each offer involves the keys of hundreds of others. The
//! index therefore lists only the first few keys of such a *partial* offer. These are a lower bound
//! of its keys, and its [component](components) is an upper bound. Only if the bounds leave an
//! answer open does a query list the other keys, as they were [at that time](history). An answer
//! thus never depends on which offers are partial. Queries have only shared access to the state, so
//! the index is behind a mutex, for which no other thread competes.

mod components;
mod history;
mod index;
pub(crate) mod search;

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use warlock_data::base::placement::Hasher;

use self::components::Components;
use self::history::QueueHistory;
use self::index::{Index, Listing};
use self::search::{Depth, Search};
use super::blocked::{BlockedClients, Waiter};
use super::offers::{ByGroup, Offers, Subject};

/// The dependencies of keys on offers.
#[derive(Debug, Default)]
pub struct UnsettledKeys {
    index: Mutex<Index>,
    components: Components,
    history: QueueHistory,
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
        self.index.get_mut().remove(subject, &self.components);
        let (Subject::Queue { db, key, wanted }, false) = (subject, offers.is_empty()) else {
            return;
        };
        let is_alone = offers.values().all(|offer| offer.rank == 0);
        let elements = is_alone.then(|| offers.values().map(|offer| offer.length).sum());
        let (db, key, wanted) = ((*db).into(), hasher.hash(key), *wanted);
        let search = Search { db, key, wanted, elements, hasher };
        let (keys, is_complete) = self.nearest_keys(search, blocked);
        let offers = offers.values().map(|offer| (offer.node, offer.rank)).collect();
        let revision = self.history.revision();
        let listing = Listing { search, revision, offers, keys, is_complete };
        self.index.get_mut().insert(subject.clone(), listing, &self.components);
    }

    /// Derives all dependencies from the present queues.
    pub(super) fn refresh(&mut self, offers: &Offers, blocked: &BlockedClients, hasher: Hasher) {
        if self.components.is_stale(blocked.len()) {
            (self.index, self.components) = Default::default();
            blocked.all().for_each(|(_, waiter)| self.connect(&waiter, hasher));
        }
        for (subject, offers) in offers.at_keys() {
            if !self.is_current(subject) {
                self.set(subject, offers, blocked, hasher);
            }
        }
        self.history.clear();
    }

    /// Notes that a client is about to join the queues of its keys.
    pub(crate) fn note_arrival(&mut self, waiter: &mut Waiter, hasher: Hasher) {
        if !waiter.keys.is_empty() {
            waiter.revision = self.history.advance();
            self.connect(waiter, hasher);
        }
    }

    /// Notes that a client has left the queues of its keys.
    pub(crate) fn note_departure(&mut self, waiter: &Arc<Waiter>, hasher: Hasher) {
        if !waiter.keys.is_empty() {
            self.history.advance();
            self.components.note_departure(waiter.keys.len());
            if self.index.get_mut().has_partial() {
                self.history.keep(waiter, hasher);
            }
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.index.lock().is_empty()
    }

    /// Whether the queues are unchanged since the offers of a subject were [set](Self::set).
    pub(crate) fn is_current(&self, subject: &Subject) -> bool {
        self.index.lock().listing(subject).is_some_and(|it| it.revision == self.history.revision())
    }

    /// Whether the key with this hash depends on the answer of a node that `is_awaited`.
    pub fn has(
        &self,
        key: u64,
        is_awaited: impl Fn(u16) -> bool,
        blocked: &BlockedClients,
    ) -> bool {
        let component = self.components.of(key);
        let has_offers = self.index.lock().by_component.has(component, u64::MAX, &is_awaited);
        has_offers
            && self.intersects(component, &BTreeSet::from([key]), u64::MAX, is_awaited, blocked)
    }

    /// Whether a key of `search` depends on an offer below `rank`, whose node `is_awaited`.
    pub(crate) fn has_before(
        &self,
        search: Search,
        rank: u64,
        is_awaited: impl Fn(u16) -> bool,
        blocked: &BlockedClients,
    ) -> bool {
        let component = self.components.of(search.key);
        if !self.index.lock().by_component.has(component, rank, &is_awaited) {
            return false;
        }
        let is_listed = |key: u64| self.index.lock().by_key.has(key, rank, &is_awaited);
        let Some(keys) = search.keys_unless(is_listed, blocked) else { return true };
        self.intersects(component, &keys, rank, is_awaited, blocked)
    }

    /// The rank after those of all offers that a key of `search` depends on.
    pub(crate) fn next_rank(&self, search: Search, blocked: &BlockedClients) -> u64 {
        let (component, mut index) = (self.components.of(search.key), self.index.lock());
        let bound = index.by_component.next_rank(component);
        let listed = |key: u64| index.by_key.next_rank(key);
        let Some(keys) = search.keys_unless(|key| listed(key) == bound, blocked) else {
            return bound;
        };
        let mut next = keys.iter().copied().map(listed).fold(0, u64::max);
        for node in Vec::from_iter(index.by_component.nodes(component)) {
            while let Some((rank, subject)) = index.last_partial(component, node, next..u64::MAX) {
                if self.complete(&mut index, subject, &keys, blocked) {
                    next = rank + 1;
                }
            }
        }
        next
    }

    /// Sets of hashes that include all keys which depend on the answer of a node that `is_awaited`:
    /// the listed keys, and the components of partial offers.
    pub(crate) fn upper_bound(
        &self,
        is_awaited: impl Fn(u16) -> bool,
    ) -> (BTreeSet<u64>, Vec<Arc<BTreeSet<u64>>>) {
        let index = self.index.lock();
        let awaited = |(key, node)| is_awaited(node).then_some(key);
        let components = BTreeSet::from_iter(index.partial_components().filter_map(awaited));
        let members = components.into_iter().filter_map(|it| self.components.members(it));
        (index.by_key.all().filter_map(awaited).collect(), members.cloned().collect())
    }

    fn connect(&mut self, waiter: &Waiter, hasher: Hasher) {
        let index = self.index.get_mut();
        self.components.connect(waiter, hasher, |old, new| index.move_component(old, new));
    }

    /// The first keys of a search, and whether it has no others.
    fn nearest_keys(&self, search: Search, blocked: &BlockedClients) -> (BTreeSet<u64>, bool) {
        match self.components.is_isolated(search.key) {
            true => (BTreeSet::from([search.key]), true),
            false => search.run(Depth::Nearest, |key| blocked.queue_with_links(search.front(key))),
        }
    }

    /// Whether one of these keys of a component depends on an awaited offer below `rank`.
    fn intersects(
        &self,
        component: u64,
        keys: &BTreeSet<u64>,
        rank: u64,
        is_awaited: impl Fn(u16) -> bool,
        blocked: &BlockedClients,
    ) -> bool {
        let mut index = self.index.lock();
        if keys.iter().any(|key| index.by_key.has(*key, rank, &is_awaited)) {
            return true;
        }
        for node in Vec::from_iter(index.by_component.nodes(component).filter(|it| is_awaited(*it)))
        {
            while let Some((_, subject)) = index.last_partial(component, node, 0..rank) {
                if self.complete(&mut index, subject, keys, blocked) {
                    return true;
                }
            }
        }
        false
    }

    /// Lists all keys of a partial offer. Returns whether one of them is among the `wanted` keys.
    fn complete(
        &self,
        index: &mut Index,
        subject: Subject,
        wanted: &BTreeSet<u64>,
        blocked: &BlockedClients,
    ) -> bool {
        let old = index.remove(&subject, &self.components).expect("a partial offer is listed");
        let queue = |key| self.history.queue(old.search.front(key), old.revision, blocked);
        let (keys, is_complete) = old.search.run(Depth::Full, queue);
        let is_met = !keys.is_disjoint(wanted);
        index.insert(subject, Listing { keys, is_complete, ..old }, &self.components);
        is_met
    }
}
