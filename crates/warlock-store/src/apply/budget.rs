//! The budget of a batch. It bounds the replies and the time of a batch by pausing connections,
//! and never changes a result (B1).

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::base::limits::{BUDGETS_PER_BATCH, FUEL_ALWAYS, FUEL_PER_BUDGET, SHARED_FUEL};
use warlock_keyspace::keyspace::clients::Client;
use warlock_keyspace::keyspace::settings::Policy;
use warlock_keyspace::keyspace::state::State;
use warlock_resp::Request;
use xxhash_rust::xxh3::xxh3_64;

use super::contents::EntryContents;
use crate::commands::redis_capacity;

/// An entry that uses less than one part in so many of the budget is not counted. The number of
/// commands that a connection may have in flight bounds those.
const NEGLIGIBLE_SHARE: u64 = 2048;

/// What an entry has used. It is the same on every replica (B3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryCost {
    pub(super) bytes: u64,
    pub(super) fuel: u64,
}

impl EntryCost {
    #[inline]
    const fn total(self) -> u64 {
        self.bytes.saturating_add(self.fuel / FUEL_PER_BUDGET)
    }
}

/// What the entries of a batch have used so far.
#[derive(Debug, Default)]
pub(super) struct BatchBudget {
    /// What one connection may use.
    share: u64,
    used: EntryCost,
    by_client: BTreeMap<Client, u64>,
    /// The hashes of the names of the scripts that have taken long.
    slow_scripts: BTreeSet<u64>,
    /// The size of a cache from which the batch has to end, so that keys are evicted.
    data_bytes_max: u64,
    /// The batch has used at least one share.
    is_low: bool,
}

impl BatchBudget {
    pub(super) fn new(state: &State) -> Self {
        let cache_max = state.memory_max.filter(|_| state.settings.eviction != Policy::None);
        let data_bytes_max =
            cache_max.map_or(u64::MAX, State::patience_bytes).max(state.stats.used_bytes);
        Self { share: state.settings.batch_budget(), data_bytes_max, ..Self::default() }
    }

    /// Whether an entry with this cost has to be [charged](Self::charge).
    #[inline]
    pub(super) const fn counts(&self, cost: EntryCost) -> bool {
        cost.total() > self.share / NEGLIGIBLE_SHARE
    }

    pub(super) fn charge(&mut self, client: Client, cost: EntryCost, entry: EntryContents<'_>) {
        let own = self.by_client.entry(client).or_default();
        *own = own.saturating_add(cost.total());
        self.used.bytes = self.used.bytes.saturating_add(cost.bytes);
        self.used.fuel = self.used.fuel.saturating_add(cost.fuel);
        self.is_low = self.used.total() >= self.share.min(SHARED_FUEL / FUEL_PER_BUDGET);
        if cost.fuel > FUEL_ALWAYS {
            entry.visit(|spec, _, request| {
                self.slow_scripts.extend(spec.runs_script().then(|| script_hash(request)));
            });
        }
    }

    /// Whether it may [pause](Self::pauses) any entry.
    #[inline]
    pub(super) fn is_low(&self, state: &State) -> bool {
        self.is_low || state.stats.used_bytes > self.data_bytes_max || state.awaits_redis_size()
    }

    /// Whether an entry has to wait for a later batch. What other connections have used stops
    /// only entries that may be costly themselves, so locks and their renewals pass.
    pub(super) fn pauses(&self, state: &State, client: Client, entry: EntryContents<'_>) -> bool {
        if self.by_client.get(&client).is_some_and(|own| *own >= self.share) {
            return true;
        }
        let (EntryCost { bytes, fuel }, most) = (self.used, self.share * BUDGETS_PER_BATCH);
        let is_large = bytes >= most || state.stats.used_bytes > self.data_bytes_max;
        let is_slow = |request: Request<'_>| {
            fuel >= SHARED_FUEL
                || (fuel / FUEL_PER_BUDGET >= most
                    && self.slow_scripts.contains(&script_hash(request)))
        };
        self.is_low(state)
            && entry.any(|spec, request| {
                (is_large && spec.may_be_costly(&request))
                    || (spec.runs_script() && is_slow(request))
                    || (state.awaits_redis_size() && redis_capacity::may_grow(spec, request))
            })
    }
}

fn script_hash(request: Request<'_>) -> u64 {
    xxh3_64(request.arg(1).unwrap_or_default())
}
