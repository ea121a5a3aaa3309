//! What the applier does between batches: snapshots, restores and write-backs.

use warlock_data::storage::saved::Header;
use warlock_keyspace::features::locks::{self, LockSummary};
use warlock_keyspace::features::{
    etcd, eviction, feeds, history, quotas, redis_size, room, settings,
};
use warlock_keyspace::keyspace::clients::Clients;
use warlock_keyspace::keyspace::state::Replaced;
use warlock_keyspace::snapshot::install::Restored;
use warlock_keyspace::snapshot::restore::Restore;
use warlock_keyspace::snapshot::write::SnapshotStream;
use warlock_keyspace::snapshot::write_back::WriteBack;
use warlock_resp::mutant;

use super::Applier;
use crate::apply::admin;

impl Applier {
    /// Takes an image of the state as it is now. The stream may be read on another thread while
    /// batches go on.
    ///
    /// # Panics
    /// Inside a batch, or while the stream of another snapshot is neither finished nor dropped.
    #[must_use]
    pub fn snapshot(&mut self) -> SnapshotStream {
        let image = self.keyspace.state.saving.image.as_ref();
        assert!(image.is_none_or(|image| image.is_closed()), "one snapshot at a time");
        let header = self.header();
        SnapshotStream::new(&mut self.keyspace, header)
    }

    /// What there is to say of the state beside its items.
    fn header(&self) -> Header {
        assert!(self.batch.is_none(), "a snapshot is taken between batches");
        let covered = self.next_slot + u64::from(mutant!(SnapshotSlotAhead))
            - u64::from(mutant!(SnapshotSlotBehind));
        let checkpoint = self.keyspace.state.checkpoint(covered);
        let hasher = self.keyspace.shared.hasher();
        Header {
            next_slot: checkpoint.next_slot,
            log_time_us: checkpoint.log_time_us,
            date_ahead_us: checkpoint.date_ahead_us,
            digest: checkpoint.digest,
            items: self.keyspace.state.stats.keys(),
            hash_seed: hasher.seed,
            shard_bits: hasher.shard_bits,
            order: self.keyspace.state.order.0,
            touched: self.keyspace.state.touched.to_list(),
        }
    }

    /// Creates an empty state to restore a snapshot into, on any threads.
    #[must_use]
    pub fn restore(&self) -> Restore {
        let shared = &self.keyspace.shared;
        Restore::new(shared.hasher(), &*shared.storage, Some(shared.backend))
    }

    /// Replaces the state by a snapshot, in one step for every reader. The old state is returned,
    /// because to drop it takes long.
    ///
    /// # Panics
    /// Inside a batch, or if the snapshot was restored for another cluster.
    #[must_use]
    pub fn install(&mut self, restored: Restored) -> Replaced {
        assert!(self.batch.is_none(), "a snapshot is installed between batches");
        if !mutant!(AppliedSlotApart) {
            self.next_slot = restored.checkpoint().next_slot;
        }
        self.keyspace.shared.security.withdraw();
        let replaced = restored.install(&mut self.keyspace);
        settings::load_version(&self.keyspace);
        self.keyspace.count_parts();
        let exists = self.setting_exists();
        settings::load(&mut self.keyspace, &exists);
        admin::load(&mut self.keyspace);
        feeds::load(&mut self.keyspace);
        history::load(&mut self.keyspace);
        Clients::load(&mut self.keyspace);
        locks::load(&mut self.keyspace);
        quotas::load(&mut self.keyspace);
        room::load(&mut self.keyspace);
        redis_size::load(&mut self.keyspace);
        etcd::recount(&mut self.keyspace);
        self.locks = LockSummary::of(&self.keyspace);
        self.publish_counts();
        self.is_evicting |= eviction::awaits_victims(&self.keyspace);
        self.sizing.complete(&self.keyspace.shared);
        replaced
    }

    /// Freezes all changes, to be written to the engine with the caller's `label`. It waits for
    /// readers that hold locks.
    ///
    /// # Panics
    /// If the backend has no engine, inside a batch, or while another one is not complete.
    #[must_use]
    pub fn write_back(&mut self, label: Vec<u8>) -> WriteBack {
        assert!(self.engine().writing_back().is_none(), "one write-back at a time");
        let header = self.header();
        self.write_back.insert(WriteBack::new(&mut self.keyspace, header, label)).clone()
    }
}
