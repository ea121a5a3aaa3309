//! Visits all keys, some in each batch, in an order that is the same on all replicas.

use warlock_data::base::limits::EVICTED_PER_BATCH;
use warlock_data::value::item::Item;

use crate::keyspace::Keyspace;
use crate::keyspace::pass_position::PassPosition;

/// So many bytes that a back end may have to read cost as much as one more key.
const BYTES_PER_KEY: u64 = 4096;

/// Visits the keys of one batch, due or not. Returns where the pass continues.
pub(super) fn advance(
    keyspace: &Keyspace,
    mut position: PassPosition,
    mut visit: impl FnMut(PassPosition, &Item),
) -> PassPosition {
    let mut budget = EVICTED_PER_BATCH;
    while budget > 0 && position < PassPosition::END {
        let PassPosition { table, shard, hash: from } = position;
        let is_empty = keyspace.state.stats.databases[table].keys == 0;
        if !is_empty {
            let mut scope = keyspace.view(0);
            scope.select_table(table);
            scope.lock(shard).expect("the applier waits for any lock");
            let mut last = from;
            for (hash, item) in scope.locked().of(shard, from) {
                // Keys with one hash have one position, so one batch visits all of them.
                if budget == 0 && hash > last {
                    return PassPosition { hash, ..position };
                }
                (budget, last) =
                    (budget.saturating_sub(1 + item.footprint() / BYTES_PER_KEY), hash);
                visit(PassPosition { hash, ..position }, &item);
            }
        }
        position = match is_empty || shard + 1 == keyspace.shared.shards() {
            true => PassPosition { table: table + 1, shard: 0, hash: 0 },
            false => PassPosition { table, shard: shard + 1, hash: 0 },
        };
    }
    position
}
