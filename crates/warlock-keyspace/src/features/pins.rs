//! Unpins the keys that are too large for a lock after `maxmemory-lock-bytes` was lowered.
//!
//! A write decides this for its own key. The other keys are visited once, some in each batch. The
//! position of that pass is a hidden record, so a replica that starts from a snapshot continues it.

use warlock_data::base::placement::Key;

use super::key_pass;
use super::settings::{get, put};
use crate::keyspace::Keyspace;
use crate::keyspace::pass_position::PassPosition;
use crate::keyspace::pinning::may_be_lock;

/// Starts a pass over all keys.
pub(crate) fn begin_pass(keyspace: &mut Keyspace) {
    store(keyspace, Some(PassPosition::START));
}

/// Continues the pass, if there is one. Returns whether the next batch must continue it.
pub fn continue_pass(keyspace: &mut Keyspace) -> bool {
    let Some(position) = keyspace.state.unpinning else { return false };
    let mut large = Vec::new();
    let next = key_pass::advance(keyspace, position, |position, item| {
        if item.is_pinned() && !may_be_lock(item, keyspace.state.settings.lock_bytes) {
            large.push((position, item.key().to_vec()));
        }
    });
    for (PassPosition { table, hash, .. }, bytes) in large {
        let mut scope = keyspace.scope(0);
        scope.select_table(table);
        scope.editor().unpin(Key { bytes: &bytes, hash });
    }
    store(keyspace, Some(next).filter(|it| *it < PassPosition::END));
    keyspace.state.unpinning.is_some()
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
