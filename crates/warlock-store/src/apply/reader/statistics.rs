//! The counts that `INFO` and the metrics show.

use std::sync::atomic::Ordering;

use warlock_data::base::limits::DATABASES;
use warlock_keyspace::keyspace::clients::ClientCounts;
use warlock_keyspace::keyspace::counts::{EtcdCounts, LockCounts, Removals};

use super::Reader;

/// The counts of a replica after the last applied slot.
#[derive(Clone, Copy, Debug)]
pub struct Statistics {
    /// Of each database.
    pub databases: [DatabaseCounts; DATABASES],
    /// The clients of the whole cluster that wait and listen.
    pub clients: ClientCounts,
    /// The locks and sessions of the whole cluster.
    pub locks: LockCounts,
    /// The size of the key space of the etcd API.
    pub etcd: EtcdCounts,
    /// What has expired or was evicted on this replica since it was made.
    pub removals: Removals,
    /// Bytes that compiled scripts and functions take on this node.
    pub compiled_bytes: u64,
}

/// The keys of a database, with those that are due but not removed yet.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseCounts {
    /// All keys.
    pub keys: u64,
    /// Those that have a deadline.
    pub expiring: u64,
    /// The mean of these deadlines in log time, without those of sessions.
    pub mean_due_ms: u64,
}

impl Statistics {
    /// The keys of all databases.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.databases.iter().map(|it| it.keys).sum()
    }
}

impl Reader {
    /// The counts after the last applied slot.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let (shared, remote) = (&self.shared, self.remote().map(|it| it.usage().1));
        let databases = std::array::from_fn(|db| {
            let table = shared.order().table(db);
            let (keys, expiring) =
                (remote.map_or(shared.keys(table), |it| it[db]), shared.volatile(table));
            let mean_due_ms = if expiring == 0 { 0 } else { shared.mean_due_ms(table) };
            DatabaseCounts { keys, expiring, mean_due_ms }
        });
        let ((clients, locks, etcd), removals) = (shared.counts(), shared.removals.read());
        let compiled_bytes = shared.compiled.bytes.load(Ordering::Relaxed) as u64;
        Statistics { databases, clients, locks, etcd, removals, compiled_bytes }
    }
}
