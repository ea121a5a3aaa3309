//! Snapshots of the state that an engine holds, which is that of the last write-back.

use std::sync::Arc;

use warlock_data::log::FIRST_SLOT;
use warlock_data::storage::disk::Disk;
use warlock_data::storage::saved::RestoreError;

use super::install::Restored;
use super::write::SnapshotStream;
use crate::keyspace::Keyspace;
use crate::keyspace::shared::Shared;
use crate::keyspace::state::State;

/// Reads the state in an engine, on any thread, beside batches and write-backs.
#[derive(Debug)]
pub struct EngineReader {
    pub disk: Arc<Disk>,
    pub shard_bits: u32,
}

/// The state of one write-back. The engine cannot free its space until this is dropped.
#[derive(Debug)]
pub struct StoredState {
    /// The label of the write-back.
    pub label: Vec<u8>,
    /// How many items it has.
    pub items: u64,
    /// What they would take in memory, in bytes.
    pub used_bytes: u64,
    /// Its content.
    pub stream: SnapshotStream,
}

impl EngineReader {
    /// The state that the engine holds now, if any. It reads no item yet.
    ///
    /// # Errors
    /// That state contradicts itself, or this program cannot read it.
    pub fn state(&self) -> Result<Option<StoredState>, RestoreError> {
        let disk = self.disk.read_only();
        let Some(label) = disk.label()? else { return Ok(None) };
        let (header, shards, sums) = disk.open_for_reading(self.shard_bits)?;
        let state = State::default();
        let shared = Shared::new(self.shard_bits, state.checkpoint(FIRST_SLOT), disk, None);
        let mut keyspace = Keyspace { shared: Arc::new(shared), state };
        drop(Restored::of(&header, shards, sums)?.install(&mut keyspace));
        let (items, used_bytes) = (header.items, keyspace.state.stats.used_bytes);
        let stream = SnapshotStream::new(&mut keyspace, header);
        Ok(Some(StoredState { label, items, used_bytes, stream }))
    }
}
