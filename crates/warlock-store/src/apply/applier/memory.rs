//! Keeps the state within its memory limit: history goes first, and then keys are evicted.

use warlock_data::base::limits::EVICTED_PER_BATCH;
use warlock_data::base::version::Feature;
use warlock_keyspace::features::eviction::{self, victims};
use warlock_keyspace::features::{history, redis_size};
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::redis_size::Measurement;
use warlock_keyspace::keyspace::settings::Policy;

use super::{Applier, Batch};

impl Applier {
    /// The bytes that count towards the memory limit.
    #[must_use]
    pub const fn used_bytes(&self) -> u64 {
        self.keyspace.state.stats.used_bytes
    }

    /// The recorded size of a backing Redis, and a newer one that the master should propose as
    /// [`Directive::Size`](crate::Directive::Size).
    #[must_use]
    pub fn redis_size_update(&self) -> Option<[Measurement; 2]> {
        redis_size::update(&self.keyspace)
    }

    /// Frees memory at the end of a batch. Returns whether the next batch must go on.
    pub(super) fn free_memory(&mut self, batch: Batch) -> bool {
        let Batch { seed, commands, used_bytes, .. } = batch;
        let evict = |keyspace: &mut Keyspace| eviction::evict(keyspace, seed, commands, used_bytes);
        if !self.drops_history() {
            return evict(&mut self.keyspace);
        }
        let keyspace = &mut self.keyspace;
        let reserve = history::cache_reserve(&keyspace.state);
        let objects_max = commands.saturating_add(EVICTED_PER_BATCH);
        if history::make_room(keyspace, reserve, objects_max) {
            return true;
        }
        if history::while_evicting(keyspace, evict) {
            return true;
        }
        // A cache that has nothing left to evict gives up its reserve too.
        keyspace.state.is_full() && history::make_room(keyspace, 0, objects_max)
    }

    /// Frees memory within a batch, whose later commands a full state would refuse.
    #[inline]
    pub(super) fn free_memory_after_entry(&mut self) {
        if self.keyspace.state.is_full() && self.refuses_when_full() && self.drops_history() {
            history::make_room(&mut self.keyspace, 0, OBJECTS_PER_ENTRY);
        }
    }

    #[cold]
    fn refuses_when_full(&self) -> bool {
        let Keyspace { shared, state } = &self.keyspace;
        state.settings.eviction == Policy::None
            || (shared.has(Feature::ExactLimits) && eviction::has_no_victim(state))
    }

    /// Evicts the victims that the master has named, as far as dropping history is not enough.
    pub(super) fn evict_named(&mut self, named: &[u8]) {
        if !self.drops_history() {
            return victims::evict_named(&mut self.keyspace, named);
        }
        let reserve = history::cache_reserve(&self.keyspace.state);
        if !history::make_room(&mut self.keyspace, reserve, EVICTED_PER_BATCH) {
            history::while_evicting(&mut self.keyspace, |it| victims::evict_named(it, named));
        }
    }

    fn drops_history(&self) -> bool {
        self.keyspace.shared.has(Feature::ShrinkingHistory)
    }
}

/// Histories of shared objects that are dropped after one entry.
const OBJECTS_PER_ENTRY: u64 = 64;
