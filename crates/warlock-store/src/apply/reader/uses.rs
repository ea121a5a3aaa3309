//! When and how often keys were used. Eviction goes by that, and it is no part of the state.

use warlock_data::storage::uses::Ranking;
use warlock_keyspace::keyspace::settings::Policy;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::shared::usage::{self, Sampler};

/// What one replica knows of the use of keys.
#[derive(Clone, Copy, Debug)]
pub struct KeyUses<'a>(pub(super) &'a Shared);

impl KeyUses<'_> {
    /// Up to [`USE_SAMPLES_MAX`](crate::limits::USE_SAMPLES_MAX) uses of keys that other replicas
    /// have not seen, for their [`merge`](Self::merge). `now_us` is the estimate of log
    /// time. Uses are known from the first call on. It never waits for a lock.
    #[must_use]
    pub fn sample(self, sampler: &mut Sampler, now_us: u64) -> Vec<u8> {
        sampler.take(self.0, now_us)
    }

    /// Takes in the samples of another replica. They may be late, repeated or damaged: no more
    /// than the choice of victims and the replies of `OBJECT` depend on them. Returns the samples
    /// for which it would have to wait for a lock.
    #[must_use]
    pub fn merge(self, samples: &[u8], now_us: u64) -> Vec<u8> {
        usage::merge(self.0, samples, now_us)
    }

    /// One piece of all that this replica knows of the use of keys, as samples, and the position of
    /// the next piece. The first is at position 0. It never waits for a lock.
    #[must_use]
    pub fn recall(self, position: u64) -> (Vec<u8>, Option<u64>) {
        usage::recall(self.0, position)
    }

    /// Whether the cluster has an eviction policy.
    #[must_use]
    pub fn evicts(self) -> bool {
        self.0.settings.read().eviction != Policy::None
    }

    /// Whether the eviction policy is LRU or LFU.
    #[must_use]
    pub fn evicts_by_use(self) -> bool {
        self.0.usage.meter(0).ranking != Ranking::None
    }

    /// Forgets all uses. After a start the log has told only of writes, so keys that were read
    /// until then would seem idle.
    pub fn forget(self) {
        (0..self.0.shards()).for_each(|shard| self.0.write(shard).uses.clear());
        self.0.usage.note_gap();
    }
}
