//! Makes room for those who use the store as a cache.
//!
//! At the end of a batch keys go until the data takes less than it may. Which ones follows from the
//! state and the seed of the batch, so it is the same on all replicas. A key that may be a lock is
//! *pinned*, and never goes.

use std::sync::atomic::Ordering;

use warlock_resp::mutant;

use crate::apply::applier::Applier;
use crate::base::deadline::Deadline;
use crate::base::limits::{DATABASES, EVICTED_PER_BATCH, PASSED_PER_BATCH};
use crate::base::placement::ODD;
use crate::keyspace::events::Notification;
use crate::keyspace::scope::Scope;
use crate::value::item::Item;

/// Which keys go when memory is full: `maxmemory-policy`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Policy {
    #[default]
    None,
    /// Of those with a deadline the one that is due first.
    VolatileTtl,
    /// Any with a deadline.
    VolatileRandom,
    AllKeysRandom,
}

impl Policy {
    pub(crate) fn parse(name: &[u8]) -> Result<Self, &'static str> {
        let all = [Self::None, Self::VolatileTtl, Self::VolatileRandom, Self::AllKeysRandom];
        all.into_iter().find(|policy| name.eq_ignore_ascii_case(policy.name().as_bytes())).ok_or(
            "argument(s) must be one of the following: noeviction, volatile-ttl, volatile-random, \
             allkeys-random (reads leave no trace in the log, so there is no LRU and no LFU)",
        )
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::None => "noeviction",
            Self::VolatileTtl => "volatile-ttl",
            Self::VolatileRandom => "volatile-random",
            Self::AllKeysRandom => "allkeys-random",
        }
    }
}

impl Applier {
    /// Whether the data takes too much for now, and the next batch will go on to evict.
    #[must_use]
    pub const fn is_evicting(&self) -> bool {
        self.state.is_evicting
    }

    /// Evicts at the end of a batch of so many commands.
    pub(crate) fn evict(&mut self, seed: u64, commands: u64) {
        let policy = self.state.settings.eviction;
        let (mut evicted, mut passed) = (0, 0);
        let most = commands.saturating_mul(2).saturating_add(EVICTED_PER_BATCH);
        while policy != Policy::None && self.state.is_full() && evicted < most {
            let own =
                if mutant!(EvictionByNode) { (&raw const self.state).addr() as u64 } else { 0 };
            let mut scope = self.scope_with(!seed ^ evicted.wrapping_mul(ODD) ^ own);
            let victims = match policy {
                Policy::None => Vec::new(),
                Policy::VolatileTtl => scope.first_due().into_iter().collect(),
                Policy::VolatileRandom => scope.any_volatile().into_iter().collect(),
                Policy::AllKeysRandom => scope.any_keys(&mut passed),
            };
            if victims.is_empty() {
                break;
            }
            for key in &victims {
                if scope.state().is_full() {
                    scope.remove_as(scope.key(key), Notification::EVICTED);
                    evicted += 1;
                }
            }
        }
        self.state.is_evicting = evicted > 0 && self.state.is_full();
        if evicted > 0 {
            self.shared.evicted.fetch_add(evicted, Ordering::Relaxed);
        }
    }
}

/// Each of these finds keys that are not pinned, and selects their database.
impl Scope<'_> {
    fn first_due(&mut self) -> Option<Vec<u8>> {
        let (stats, clock) = (&self.state().stats.databases[..DATABASES], self.moment.log);
        let firsts = stats.iter().enumerate().flat_map(|(table, db_stats)| {
            let firsts = db_stats.deadlines.unpinned().iter().filter_map(|set| set.first());
            firsts.map(move |(deadline, hash)| (table, *deadline, *hash))
        });
        let (table, deadline, hash) = firsts.min_by_key(|(_, it, _)| clock.due_us(*it))?;
        self.volatile(table, deadline, hash)
    }

    /// The first one that is due after a random moment between the first deadline and the last.
    fn any_volatile(&mut self) -> Option<Vec<u8>> {
        let set = |scope: &Self, place: usize| {
            scope.state().stats.databases[place / 2].deadlines.unpinned()[place % 2].len() as u64
        };
        let lengths: Vec<u64> = (0..2 * DATABASES).map(|place| set(self, place)).collect();
        let place = self.weighted(&lengths)?;
        let (table, chance, from) = (place / 2, self.draw(u64::MAX), self.draw(u64::MAX));
        let set = &self.state().stats.databases[table].deadlines.unpinned()[place % 2];
        let (first, last) = (set.first()?.0, set.last()?.0);
        let ms = first.ms() + chance % (last.ms() - first.ms() + 1);
        let behind = set.range((Deadline::new(ms, first.is_date()), from)..).next();
        let (deadline, hash) = *behind.or(set.first())?;
        self.volatile(table, deadline, hash)
    }

    fn volatile(&mut self, table: usize, deadline: Deadline, hash: u64) -> Option<Vec<u8>> {
        self.select_table(table);
        self.key_with_hash(hash, &|item| item.deadline() == Some(deadline) && may_go(item))
    }

    /// Some that follow a random hash: to find several costs as much as to find one.
    fn any_keys(&mut self, passed: &mut u64) -> Vec<Vec<u8>> {
        let stats = &self.state().stats.databases[..DATABASES];
        let mut keys: Vec<u64> = stats.iter().map(|db_stats| db_stats.keys).collect();
        while *passed < PASSED_PER_BATCH
            && let Some(table) = self.weighted(&keys)
        {
            self.select_table(table);
            // A database of locks must leave some of the search to the others.
            let others = keys.iter().filter(|keys| **keys > 0).count() as u64;
            let share = (PASSED_PER_BATCH - *passed).div_ceil(others.min(2));
            let (found, length) = self.neighbours(share);
            *passed += length;
            if !found.is_empty() {
                return found;
            }
            keys[table] = 0;
        }
        self.any_volatile().into_iter().collect()
    }

    /// Keys of one shard behind a random hash, and how much was passed to find them.
    fn neighbours(&mut self, passed_max: u64) -> (Vec<Vec<u8>>, u64) {
        let (place, shards) = (self.draw(u64::MAX), self.shared.shards());
        let start = self.hasher.shard(place);
        let (mut found, mut passed) = (Vec::new(), 0);
        for (turn, shard) in (start..shards).chain(0..=start).enumerate() {
            self.lock(shard).expect("the applier waits for any lock");
            for (_, item) in self.items(shard, if turn == 0 { place } else { 0 }) {
                match may_go(&item) {
                    true => found.push(item.key().to_vec()),
                    false => passed += 1,
                }
                if found.len() == NEIGHBOURS || passed >= passed_max {
                    break;
                }
            }
            passed += u64::from(found.is_empty());
            if !found.is_empty() || passed >= passed_max {
                break;
            }
        }
        (found, passed)
    }

    /// A random place among these numbers, each as often as it is large.
    fn weighted(&mut self, weights: &[u64]) -> Option<usize> {
        let mut rest = self.draw(weights.iter().sum::<u64>().max(1));
        weights.iter().position(|weight| {
            let is_it = rest < *weight;
            rest = rest.saturating_sub(*weight);
            is_it
        })
    }
}

fn may_go(item: &Item) -> bool {
    !item.is_pinned()
}

/// Keys that are evicted together at most.
const NEIGHBOURS: usize = 32;
