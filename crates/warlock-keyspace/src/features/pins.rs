//! Unpins the keys that are too large for a lock after `maxmemory-lock-bytes` was lowered.
//!
//! A write decides this for its own key. The other keys are visited once, some in each batch. The
//! position of that pass is a hidden record, so a replica that starts from a snapshot continues it.

use warlock_data::base::limits::{DATABASES, EVICTED_PER_BATCH};
use warlock_data::base::placement::Key;

use super::settings::{get, put};
use crate::keyspace::Keyspace;
use crate::keyspace::room::may_be_lock;
use crate::keyspace::scope::Scope;
use crate::keyspace::state::PassPosition;

/// Starts a pass over all keys.
pub(crate) fn begin_pass(keyspace: &mut Keyspace) {
    store(keyspace, Some(PassPosition { table: 0, shard: 0, hash: 0 }));
}

/// Continues the pass, if there is one. Returns whether the next batch must continue it.
pub fn continue_pass(keyspace: &mut Keyspace) -> bool {
    let Some(mut position) = keyspace.state.unpinning else { return false };
    let mut budget = EVICTED_PER_BATCH;
    while budget > 0 && position.table < DATABASES {
        let PassPosition { table, shard, .. } = position;
        let is_empty = keyspace.state.stats.databases[table].keys == 0;
        let is_last = is_empty || shard + 1 == keyspace.shared.shards();
        let rest = (!is_empty).then(|| unpin(&mut keyspace.scope(0), position, &mut budget));
        position = match rest.flatten() {
            Some(hash) => PassPosition { hash, ..position },
            None if is_last => PassPosition { table: table + 1, shard: 0, hash: 0 },
            None => PassPosition { table, shard: shard + 1, hash: 0 },
        };
    }
    store(keyspace, Some(position).filter(|it| it.table < DATABASES));
    keyspace.state.unpinning.is_some()
}

/// Visits keys of one shard. Returns the hash of the first one that `budget` did not cover.
fn unpin(scope: &mut Scope<'_>, from: PassPosition, budget: &mut u64) -> Option<u64> {
    /// So many bytes that a back end may have to read cost as much as one more key.
    const BYTES: u64 = 4096;
    let lock_bytes = scope.state().settings.lock_bytes;
    scope.select_table(from.table);
    scope.lock(from.shard).expect("the applier waits for any lock");
    let (mut large, mut rest) = (Vec::new(), None);
    for (hash, item) in scope.locked().of(from.shard, from.hash) {
        if *budget == 0 && hash > from.hash {
            rest = Some(hash);
            break;
        }
        *budget = budget.saturating_sub(1 + item.footprint() / BYTES);
        if item.is_pinned() && !may_be_lock(&item, lock_bytes) {
            large.push((hash, item.key().to_vec()));
        }
    }
    large.iter().for_each(|(hash, bytes)| scope.editor().unpin(Key { bytes, hash: *hash }));
    rest
}

fn store(keyspace: &mut Keyspace, position: Option<PassPosition>) {
    let numbers = position.map(|it| [it.table as u64, it.shard as u64, it.hash]);
    let bytes = numbers.into_iter().flatten().flat_map(u64::to_le_bytes);
    put(keyspace, UNPINNING, &bytes.collect::<Vec<u8>>());
    keyspace.state.unpinning = position;
}

/// Reads the position of the pass from its record.
pub fn load(keyspace: &mut Keyspace) {
    let bytes = get(keyspace, UNPINNING);
    let index = |bytes| usize::try_from(u64::from_le_bytes(bytes)).expect("it was an index");
    keyspace.state.unpinning = match *bytes.as_chunks().0 {
        [table, shard, hash] => {
            let hash = u64::from_le_bytes(hash);
            Some(PassPosition { table: index(table), shard: index(shard), hash })
        }
        _ => None,
    };
}

/// The key of the hidden record, which is empty between two passes.
const UNPINNING: &[u8] = b"UNPINNING";
