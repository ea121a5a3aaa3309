//! Puts a restored state in the place of the current one.

use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::TABLES;
use warlock_data::base::placement::{Hasher, Order};
use warlock_data::storage::Shard;
use warlock_data::storage::saved::RestoreError::{self, Malformed};
use warlock_data::storage::saved::{Header, Sum};

use crate::keyspace::Keyspace;
use crate::keyspace::state::{Checkpoint, Replaced, State};
use crate::keyspace::stats::{DatabaseStats, KeyspaceStats};
use crate::keyspace::touched::Touched;

/// A verified snapshot, ready to replace the state.
#[derive(Debug)]
pub struct Restored {
    pub hasher: Hasher,
    pub order: Order,
    pub touched: Touched,
    pub shards: Vec<Shard>,
    pub stats: KeyspaceStats,
    pub checkpoint: Checkpoint,
    /// The data of the backing Redis, in parts.
    pub rdb: Option<Vec<Vec<u8>>>,
}

impl Restored {
    /// The state with these items, if that is what `header` says.
    pub fn of(
        header: &Header,
        shards: Vec<Shard>,
        sums: [Sum; TABLES],
    ) -> Result<Self, RestoreError> {
        let (hasher, order) = (header.hasher(), Order(header.order));
        let state = State {
            stats: KeyspaceStats::of(sums.map(DatabaseStats::of)),
            order,
            touched: Touched::from_list(&header.touched).ok_or(Malformed("malformed header"))?,
            clock: Clock { log_time_us: header.log_time_us, date_ahead_us: header.date_ahead_us },
            ..State::default()
        };
        let checkpoint = state.checkpoint(header.next_slot);
        let State { stats, touched, .. } = state;
        if checkpoint.digest != header.digest || header.items != stats.keys() {
            return Err(RestoreError::Digest);
        }
        Ok(Self { hasher, order, touched, shards, stats, checkpoint, rdb: None })
    }

    /// Replaces the state, in one step for every reader, and returns the old one.
    pub fn install(self, Keyspace { shared, state }: &mut Keyspace) -> Replaced {
        let Self { hasher, order, touched, shards, stats, checkpoint, rdb } = self;
        let own = shared.hasher();
        assert!(hasher == own || !own.is_seeded(), "a snapshot of this cluster");
        match (&shared.redis, rdb) {
            (Some(redis), Some(rdb)) => redis.load(rdb),
            (Some(redis), None) => redis.empty(),
            (None, _) => {}
        }
        let mut guards: Vec<_> = (0..shared.shards()).map(|shard| shared.write(shard)).collect();
        (0..TABLES).for_each(|table| shared.read_views.lose(table));
        let mut tables = Vec::with_capacity(TABLES * guards.len());
        for (index, (guard, new)) in guards.iter_mut().zip(shards).enumerate() {
            // The records of use stay: most keys are the same as before.
            let old = std::mem::replace(&mut guard.tables, new.tables);
            for (db, table) in old.into_iter().enumerate() {
                tables.extend(match &state.saving.image {
                    Some(image) => image.keep_table(index, db, table),
                    None => Some(table),
                });
            }
        }
        shared.set_seed(hasher.seed);
        shared.usage.note_gap();
        let old = std::mem::replace(&mut state.stats, stats);
        (state.clock, state.order, state.touched) = (checkpoint.clock(), order, touched);
        (0..TABLES).for_each(|db| shared.publish_stats(db, state));
        shared.publish_mean_deadlines(state);
        shared.publish_checkpoint(checkpoint);
        Replaced { tables, stats: old.databases.into() }
    }

    /// The checkpoint of the restored state.
    #[must_use]
    pub const fn checkpoint(&self) -> Checkpoint {
        self.checkpoint
    }
}
