//! Evicts keys when the data exceeds its memory limit.
//!
//! Eviction runs at the end of a batch. The victims depend only on the state and the batch's seed,
//! so all replicas choose the same. A key that may be a lock is *pinned*, and is never evicted.
//!
//! LRU and LFU depend on reads, which replicas do not share. Under these policies the master
//! [chooses](chooser) the victims and [names](victims) them in the log. The end of a batch then
//! evicts only if the names are so late that writes would soon be refused.

pub mod chooser;
pub mod victims;

use std::sync::atomic::Ordering;

use warlock_data::base::deadline::Deadline;
use warlock_data::base::limits::{DATABASES, EVICTED_PER_BATCH, PASSED_PER_BATCH};
use warlock_data::base::placement::ODD;
use warlock_resp::mutant;

use crate::keyspace::Keyspace;
use crate::keyspace::notification::Notification;
use crate::keyspace::scope::Scope;
use crate::keyspace::settings::Policy;
use crate::keyspace::state::State;

/// Evicts at the end of a batch of so many commands, before which the data took `bytes_before`.
/// Returns whether the next batch must go on.
pub fn evict(keyspace: &mut Keyspace, seed: u64, commands: u64, bytes_before: u64) -> bool {
    let policy = keyspace.state.settings.eviction;
    let mut newcomers = std::mem::take(&mut keyspace.state.newcomers);
    // What was there before is left to the master, also if the limit has just been lowered.
    let is_too_large = |state: &State| match policy.is_by_use() {
        true => state.is_out_of_patience() && state.stats.used_bytes > bytes_before,
        false => state.is_full(),
    };
    let (mut evicted, mut passed) = (0, 0);
    let most = commands.saturating_mul(2).saturating_add(EVICTED_PER_BATCH);
    while policy != Policy::None && is_too_large(&keyspace.state) && evicted < most {
        let own =
            if mutant!(EvictionByNode) { (&raw const keyspace.state).addr() as u64 } else { 0 };
        let mut scope = keyspace.scope(0);
        scope.seed = !seed ^ evicted.wrapping_mul(ODD) ^ own;
        let victims = match policy {
            Policy::None => Vec::new(),
            Policy::VolatileTtl => first_due(&mut scope).into_iter().collect(),
            Policy::VolatileRandom => any_volatile(&mut scope).into_iter().collect(),
            Policy::AllKeysRandom => any_keys(&mut scope, &mut passed),
            Policy::VolatileLru | Policy::VolatileLfu | Policy::VolatileLrm => {
                let key = newcomer(&mut scope, &mut newcomers);
                key.or_else(|| any_volatile(&mut scope)).into_iter().collect()
            }
            Policy::AllKeysLru | Policy::AllKeysLfu | Policy::AllKeysLrm => {
                match newcomer(&mut scope, &mut newcomers) {
                    Some(key) => vec![key],
                    None => any_keys(&mut scope, &mut passed),
                }
            }
        };
        if victims.is_empty() {
            break;
        }
        for key in &victims {
            if is_too_large(scope.state()) {
                scope.remove_as(scope.key(key), Notification::EVICTED);
                evicted += 1;
            }
        }
    }
    if evicted > 0 {
        keyspace.shared.removals.evicted.fetch_add(evicted, Ordering::Relaxed);
    }
    match policy.is_by_use() {
        true => awaits_victims(keyspace),
        false => evicted > 0 && keyspace.state.is_full(),
    }
}

/// Whether the data is too large, and the master will find something to name.
pub fn awaits_victims(keyspace: &Keyspace) -> bool {
    let (state, policy) = (&keyspace.state, keyspace.state.settings.eviction);
    let has_any_key = || {
        let mut scope = keyspace.view(0);
        scope.seed = state.slot;
        policy.takes_any_key() && has_unpinned(&mut scope)
    };
    policy.is_by_use() && state.is_full() && (unpinned_volatile(state) > 0 || has_any_key())
}

/// Whether the policy finds no key to evict. Where it takes any key, what a client writes can be
/// evicted in turn.
pub fn has_no_victim(state: &State) -> bool {
    let policy = state.settings.eviction;
    policy == Policy::None || (!policy.takes_any_key() && unpinned_volatile(state) == 0)
}

fn has_unpinned(scope: &mut Scope<'_>) -> bool {
    let keys = |scope: &Scope<'_>, table: usize| scope.state().stats.databases[table].keys;
    (0..DATABASES).any(|table| {
        scope.select_table(table);
        keys(scope, table) > 0 && !neighbours(scope, PASSED_PER_BATCH, 1).0.is_empty()
    })
}

fn unpinned_volatile(state: &State) -> u64 {
    let stats = state.stats.databases[..DATABASES].iter();
    stats.flat_map(|db_stats| db_stats.deadlines.unpinned()).map(|set| set.len() as u64).sum()
}

// The functions that find keys skip protected ones, and select the database of the others.

/// The newest key that the batch has made. No client can have read it yet, so it is no hot one.
fn newcomer(scope: &mut Scope<'_>, newcomers: &mut Vec<(usize, u64)>) -> Option<Vec<u8>> {
    let policy = scope.state().settings.eviction;
    std::iter::from_fn(|| newcomers.pop()).find_map(|(table, hash)| {
        scope.select_table(table);
        scope.editor().key_with_hash(hash, &|item| victims::may_take(policy, item))
    })
}

fn first_due(scope: &mut Scope<'_>) -> Option<Vec<u8>> {
    let (stats, clock) = (&scope.state().stats.databases[..DATABASES], scope.moment.log);
    let firsts = stats.iter().enumerate().flat_map(|(table, db_stats)| {
        let firsts = db_stats.deadlines.unpinned().iter().filter_map(|set| set.first());
        firsts.map(move |(deadline, hash)| (table, *deadline, *hash))
    });
    let (table, deadline, hash) = firsts.min_by_key(|(_, it, _)| clock.due_us(*it))?;
    volatile(scope, table, deadline, hash)
}

fn any_volatile(scope: &mut Scope<'_>) -> Option<Vec<u8>> {
    let (table, (deadline, hash)) = random_deadline(scope)?;
    volatile(scope, table, deadline, hash)
}

/// The first one that is due after a random moment between the first deadline and the last: its
/// table, and its entry in the index.
fn random_deadline(scope: &mut Scope<'_>) -> Option<(usize, (Deadline, u64))> {
    let set = |scope: &Scope<'_>, place: usize| {
        scope.state().stats.databases[place / 2].deadlines.unpinned()[place % 2].len() as u64
    };
    let lengths: Vec<u64> = (0..2 * DATABASES).map(|place| set(scope, place)).collect();
    let place = weighted(scope, &lengths)?;
    let (table, chance, from) = (place / 2, scope.draw(u64::MAX), scope.draw(u64::MAX));
    let set = &scope.state().stats.databases[table].deadlines.unpinned()[place % 2];
    let (first, last) = (set.first()?.0, set.last()?.0);
    let ms = first.ms() + chance % (last.ms() - first.ms() + 1);
    let behind = set.range((Deadline::new(ms, first.is_date()), from)..).next();
    Some((table, *behind.or(set.first())?))
}

fn volatile(scope: &mut Scope<'_>, table: usize, deadline: Deadline, hash: u64) -> Option<Vec<u8>> {
    scope.select_table(table);
    scope
        .editor()
        .key_with_hash(hash, &|item| item.deadline() == Some(deadline) && !item.is_pinned())
}

/// Some that follow a random hash: to find several costs as much as to find one.
fn any_keys(scope: &mut Scope<'_>, passed: &mut u64) -> Vec<Vec<u8>> {
    let stats = &scope.state().stats.databases[..DATABASES];
    let mut keys: Vec<u64> = stats.iter().map(|db_stats| db_stats.keys).collect();
    while *passed < PASSED_PER_BATCH
        && let Some(table) = weighted(scope, &keys)
    {
        scope.select_table(table);
        // A database of locks must leave some of the search to the others.
        let others = keys.iter().filter(|keys| **keys > 0).count() as u64;
        let share = (PASSED_PER_BATCH - *passed).div_ceil(others.min(2));
        let (found, length) = neighbours(scope, share, NEIGHBOURS);
        *passed += length;
        if !found.is_empty() {
            return found;
        }
        keys[table] = 0;
    }
    any_volatile(scope).into_iter().collect()
}

/// At `most` so many keys of one shard behind a random hash, and how much was passed to find them.
fn neighbours(scope: &mut Scope<'_>, passed_max: u64, most: usize) -> (Vec<Vec<u8>>, u64) {
    let (place, shards) = (scope.draw(u64::MAX), scope.shared.shards());
    let start = scope.hasher.shard(place);
    let (mut found, mut passed) = (Vec::new(), 0);
    for (turn, shard) in (start..shards).chain(0..=start).enumerate() {
        scope.lock(shard).expect("the applier waits for any lock");
        for (_, item) in scope.locked().of(shard, if turn == 0 { place } else { 0 }) {
            match item.is_protected() {
                true => passed += 1,
                false => found.push(item.key().to_vec()),
            }
            if found.len() == most || passed >= passed_max {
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
fn weighted(scope: &mut Scope<'_>, weights: &[u64]) -> Option<usize> {
    let mut rest = scope.draw(weights.iter().sum::<u64>().max(1));
    weights.iter().position(|weight| {
        let is_it = rest < *weight;
        rest = rest.saturating_sub(*weight);
        is_it
    })
}

/// Keys that are evicted together at most.
const NEIGHBOURS: usize = 32;
