//! Drops history when the data needs its memory.
//!
//! History is the entries of feeds and the recent changes of shared objects. Its readers detect a
//! gap and read the state again, so it goes before a write is refused or a key is evicted.

use std::collections::BTreeSet;

use warlock_data::base::limits::{
    CACHE_HISTORY_SHARE, FEED_BYTES_LEAST, HISTORY_HEADROOM_SHARE, PARTS,
};
use warlock_data::base::placement::Key;

use super::eviction::victims::Marks;
use crate::keyspace::Keyspace;
use crate::keyspace::settings::Policy;
use crate::keyspace::state::State;
use crate::keyspace::stats::histories::history_bytes;

/// Shrinks history to most of the memory that the data leaves, but not below `reserve` bytes. It
/// drops the histories of at most `objects_max` shared objects, and returns whether more must go.
pub fn make_room(keyspace: &mut Keyspace, reserve: u64, objects_max: u64) -> bool {
    let state = &keyspace.state;
    let Some(limit) = Marks::of(state).map(|marks| marks.low).or(state.memory_max) else {
        return false;
    };
    let history = state.stats.history_bytes();
    let free = limit.saturating_sub(state.stats.used_bytes - history);
    let budget = (free - free / HISTORY_HEADROOM_SHARE).max(reserve);
    if history <= budget {
        return false;
    }
    let objects = state.stats.databases[PARTS].histories.bytes();
    let share = fair_share(state.feed_sizes().chain([objects]).collect(), budget);
    shrink_feeds(keyspace, share.max(FEED_BYTES_LEAST));
    shrink_objects(keyspace, share, objects_max)
}

/// The bytes of history that a cache keeps. It is always full, so its feeds would else be empty.
pub fn cache_reserve(state: &State) -> u64 {
    let limit = state.memory_max.filter(|_| state.settings.eviction != Policy::None);
    limit.unwrap_or(0) / CACHE_HISTORY_SHARE
}

/// Runs `evict`, during which no feed grows beyond its share of the [`cache_reserve`].
pub fn while_evicting<T>(keyspace: &mut Keyspace, evict: impl FnOnce(&mut Keyspace) -> T) -> T {
    let state = &mut keyspace.state;
    let feeds = state.feeds.index.as_ref().map(|index| index.all().count() as u64);
    state.feeds.growth_bytes_max = feeds.map(|feeds| cache_reserve(state) / feeds);
    let result = evict(keyspace);
    keyspace.state.feeds.growth_bytes_max = None;
    result
}

/// Measures the histories of a state that was just installed. Its feeds must be in force.
pub fn load(keyspace: &mut Keyspace) {
    let State { feeds, order, stats, .. } = &keyspace.state;
    let feeds = feeds.index.iter().flat_map(|index| index.all());
    let feeds = feeds.map(|(feed, hash)| (order.table(feed.db.into()), hash));
    let records = stats.databases[PARTS].deadlines.hashes().map(|hash| (PARTS, hash));
    for (table, hash) in feeds.chain(records).collect::<BTreeSet<_>>() {
        let mut scope = keyspace.scope(0);
        scope.select_table(table);
        scope.feeds().count_histories(hash);
    }
}

/// The size to which the largest histories must shrink so that all fit into `budget`. A quiet feed
/// thus loses nothing to a busy one.
fn fair_share(mut sizes: Vec<u64>, mut budget: u64) -> u64 {
    sizes.sort_unstable();
    for (place, size) in sizes.iter().enumerate() {
        let share = budget / (sizes.len() - place) as u64;
        if *size > share {
            return share;
        }
        budget -= size;
    }
    u64::MAX
}

fn shrink_feeds(keyspace: &mut Keyspace, bytes: u64) {
    let Some(index) = keyspace.state.feeds.index.clone() else { return };
    for (feed, hash) in index.all() {
        if keyspace.state.feed_bytes(feed, hash) > bytes {
            keyspace.scope(feed.db.into()).feeds().shrink(Key { bytes: &feed.name, hash }, bytes);
        }
    }
}

/// Drops whole histories, the oldest first. Returns whether the rest still exceeds `bytes`.
fn shrink_objects(keyspace: &mut Keyspace, bytes: u64, objects_max: u64) -> bool {
    let next = |state: &State| {
        let histories = &state.stats.databases[PARTS].histories;
        histories.oldest().filter(|_| histories.bytes() > bytes)
    };
    for _ in 0..objects_max {
        let Some(hash) = next(&keyspace.state) else { break };
        let mut scope = keyspace.scope(PARTS);
        let name = scope.editor().key_with_hash(hash, &|item| history_bytes(item, PARTS) > 0);
        scope.remove(Key { bytes: &name.expect("a counted history exists"), hash });
    }
    next(&keyspace.state).is_some()
}
