//! Marks the keys that pending batches may change without naming them, because of what is in the
//! state. Expiry is not among these: a reader finds it by the [time](crate::Outlook::time_us).

use warlock_data::base::limits::LINKED_WAITERS_MAX;
use warlock_keyspace::keyspace::clients::blocked::{Link, Wanted};
use warlock_keyspace::keyspace::clients::offers::Subject;
use warlock_keyspace::keyspace::pending::{Area, Marks, Name};
use warlock_keyspace::keyspace::settings::Policy;
use warlock_keyspace::keyspace::state::State;

use crate::apply::applier::Applier;

/// All pending batches together, and the state before them.
pub(super) struct Prospect<'a> {
    pub(super) applier: &'a Applier,
    pub(super) marks: &'a Marks,
    /// The first slot that is not applied.
    pub(super) settled: u64,
    /// The slot after the last pending one.
    pub(super) end: u64,
    /// Their highest log time.
    pub(super) time_us: u64,
    /// The most bytes that their entries add to the data.
    pub(super) growth: u64,
}

impl Prospect<'_> {
    pub(super) fn mark(&self) {
        let state = &self.applier.keyspace().state;
        if self.is_due(self.applier.next_deadline_us()) {
            self.area(Area::SomeKey);
        }
        if self.is_due(self.applier.locks_due_us()) {
            self.area(Area::SessionKeys);
        }
        if self.may_evict(state) {
            let takes_any = state.settings.eviction.takes_any_key();
            self.area(if takes_any { Area::PresentKeys } else { Area::VolatileKeys });
        }
        if self.may_compact_etcd(state) {
            self.area(Area::Etcd);
        }
        // Any batch may append to a feed, if only for a key that expires, or trim it.
        state.feeds.index.iter().flat_map(|it| it.all()).for_each(|(_, hash)| self.key(hash));
        if !state.clients.blocked.is_empty() {
            self.mark_served(state);
            self.mark_linked(state);
        }
    }

    /// Whether a batch may compact the history of etcd, which takes at most half of the memory that
    /// the data leaves.
    fn may_compact_etcd(&self, state: &State) -> bool {
        let history = state.etcd.counts.history_bytes;
        let bytes = (state.stats.used_bytes + history).saturating_add(self.growth);
        history > 0 && state.memory_max.is_some_and(|most| bytes >= most)
    }

    /// Whether the end of a batch may evict keys that the master has not named.
    fn may_evict(&self, state: &State) -> bool {
        let (policy, Some(most)) = (state.settings.eviction, state.memory_max) else {
            return false;
        };
        if policy == Policy::None {
            return false;
        }
        // Each group of blocked consumers records the new entries of its stream.
        let blocked = &state.clients.blocked;
        let growth = match blocked.has_consumers() {
            true if !state.clients.offers.is_empty() => u64::MAX,
            true => self.growth.saturating_mul(1 + blocked.len()),
            false => self.growth,
        };
        let feeds = state.feeds.index.iter().flat_map(|index| {
            index.all().map(|(feed, _)| 2 * index.bounds(feed, state.memory_max).bytes)
        });
        let bytes = feeds.chain([growth]).fold(state.stats.used_bytes, u64::saturating_add);
        bytes >= if policy.is_by_use() { State::patience_bytes(most) } else { most }
    }

    /// Marks the keys from which a blocked client may take something that is there already. That
    /// is on offer to it, or waits for its node to be confirmed, or is an entry that becomes idle.
    fn mark_served(&self, State { clients, .. }: &State) {
        let hasher = self.applier.keyspace().shared.hasher();
        if clients.presences().any(|it| it.is_in_doubt && it.has_clients) {
            return self.area(Area::Data);
        }
        for subject in clients.offers.subjects() {
            match subject {
                Subject::Queue { key, .. } => self.key(hasher.hash(key)),
                Subject::Claim(_) => {}
            }
        }
        let due = clients.blocked.due_at(self.time_us).filter(|it| it.wanted == Wanted::Delivery);
        due.flat_map(|waiter| &waiter.keys).for_each(|key| self.key(hasher.hash(key)));
    }

    /// Marks the keys that a blocked client changes when it is served at another one.
    fn mark_linked(&self, state: &State) {
        let links = state.clients.blocked.links();
        if links.len() > LINKED_WAITERS_MAX {
            return self.area(Area::Data);
        }
        let is_marked = |hash: &u64| self.marks.above(Name::Key(*hash), self.settled).is_some();
        let is_reached = |link: &&Link| link.from.iter().any(is_marked);
        let reached: Vec<&Link> = links.clone().filter(is_reached).collect();
        reached.iter().flat_map(|link| &link.to).for_each(|hash| self.key(*hash));
        // An element may move on from one client to the next.
        if !reached.is_empty() && links.clone().filter(is_reached).count() > reached.len() {
            links.flat_map(|link| &link.to).for_each(|hash| self.key(*hash));
        }
    }

    fn is_due(&self, log_time_us: Option<u64>) -> bool {
        log_time_us.is_some_and(|us| us <= self.time_us)
    }

    fn area(&self, area: Area) {
        self.marks.raise_area(area, self.end);
    }

    fn key(&self, hash: u64) {
        self.marks.raise(Name::Key(hash), self.end);
    }
}
