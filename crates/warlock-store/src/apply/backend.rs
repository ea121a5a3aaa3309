//! Creates a store on a backend.

use std::sync::Arc;

use warlock_data::log::FIRST_SLOT;
use warlock_data::storage::Storage;
use warlock_data::storage::disk::{Disk, DiskOptions};
use warlock_data::storage::memory::Memory;
use warlock_data::storage::ordered::Ordered;
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::state::State;

use super::applier::Applier;
use super::reader::Reader;
use crate::commands::executor::CommandSet;
use crate::commands::proxy::catalog::RedisBackend;

/// What keeps the data of a replica. Those of one cluster may differ.
#[derive(Clone, Debug, Default)]
pub enum Backend {
    /// Hash tables in memory.
    #[default]
    Memory,
    /// The same with an index of the keys, in the order of their bytes.
    Ordered,
    /// An engine on disk.
    Disk(DiskOptions),
    /// A Redis or Valkey beside the node, which is emptied. All replicas have one, or none.
    Redis(Arc<RedisBackend>),
}

/// Creates an empty state with its applier and its reader. All replicas of a cluster have the same
/// number of shards, usually [`SHARDS`](warlock_data::base::limits::SHARDS).
///
/// # Panics
/// If the number of shards is not a power of two up to 65536.
#[must_use]
pub fn new(shards: usize) -> (Applier, Reader) {
    with_backend(shards, Backend::Memory)
}

/// The same on any backend. It is empty also if an engine [holds one](crate::EngineView::state).
///
/// # Panics
/// As [`new`].
#[must_use]
pub fn with_backend(shards: usize, backend: Backend) -> (Applier, Reader) {
    assert!(shards.is_power_of_two(), "shards: a power of two");
    assert!(shards <= SHARDS_MAX, "shards: at most {SHARDS_MAX}");
    let (storage, redis): (Arc<dyn Storage>, _) = match backend {
        Backend::Memory => (Arc::new(Memory), None),
        Backend::Ordered => (Arc::new(Ordered), None),
        Backend::Disk(options) => (Disk::new(options), None),
        Backend::Redis(backend) => (Arc::new(Memory), Some(backend)),
    };
    let (state, commands) = (State::default(), CommandSet(redis));
    let redis = commands.0.as_ref().map(|it| Arc::clone(&it.redis)).inspect(|it| it.empty());
    let empty = state.checkpoint(FIRST_SLOT);
    let shared = Arc::new(Shared::new(shards.trailing_zeros(), empty, storage, redis));
    let reader =
        Reader { shared: Arc::clone(&shared), commands: commands.clone(), counts_uses: true };
    (Applier::new(Keyspace { shared, state }, commands), reader)
}

const SHARDS_MAX: usize = 1 << 16;
