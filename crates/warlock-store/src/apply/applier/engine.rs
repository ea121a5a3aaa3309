//! What a node asks of the engine of the `disk` backend.

use std::io;
use std::sync::Arc;

use warlock_data::storage::disk::{Disk, Pressure};
use warlock_data::storage::saved::RestoreError;
use warlock_keyspace::snapshot::install::Restored;
use warlock_keyspace::snapshot::stored::EngineReader;
use warlock_keyspace::snapshot::write_back::{Sweep, WriteBack};

use super::Applier;

/// The engine under an applier. Without one, it holds nothing and has nothing to do.
#[derive(Clone, Copy, Debug)]
pub struct EngineView<'a>(&'a Applier);

impl Applier {
    /// The engine, for a backend that has one.
    #[must_use]
    pub const fn engine(&self) -> EngineView<'_> {
        EngineView(self)
    }
}

impl<'a> EngineView<'a> {
    /// A reader of the state in the engine, if the backend has one.
    #[must_use]
    pub fn reader(self) -> Option<EngineReader> {
        let shard_bits = self.0.keyspace.shared.hasher().shard_bits;
        self.disk().map(|disk| EngineReader { disk, shard_bits })
    }

    /// How urgent it is to write back.
    #[must_use]
    pub fn pressure(self) -> Pressure {
        self.disk()
            .map_or(Pressure::Low, |disk| disk.pressure(self.0.keyspace.state.saving.grown_bytes))
    }

    /// The write-back that is not complete, if there is one.
    #[must_use]
    pub fn writing_back(self) -> Option<&'a WriteBack> {
        self.0.write_back.as_ref().filter(|job| !job.is_written())
    }

    /// A sweep, if something in the engine may have become unused since the last one was given.
    #[must_use]
    pub fn sweep(self) -> Option<Sweep> {
        self.disk().filter(|disk| disk.take_sweep_due()).map(Sweep)
    }

    /// The label of the state that the engine holds, if it holds one.
    ///
    /// # Errors
    /// This program cannot read that state.
    pub fn label(self) -> Result<Option<Vec<u8>>, RestoreError> {
        self.disk().map_or(Ok(None), |disk| disk.label())
    }

    /// That state, to be [installed](Applier::install) before any batch. It reads no item.
    ///
    /// # Errors
    /// There is none, it contradicts itself, or the engine cannot be written.
    pub fn state(self) -> Result<Restored, RestoreError> {
        let disk = self.disk().ok_or(RestoreError::Incomplete)?;
        let (header, shards, sums) = disk.open(self.0.keyspace.shared.hasher().shard_bits)?;
        Restored::of(&header, shards, sums)
    }

    /// Durably discards the state that the engine holds. Call it before anything is applied.
    ///
    /// # Errors
    /// What the engine reports.
    pub fn forget(self) -> io::Result<()> {
        self.disk().map_or(Ok(()), |disk| disk.forget())
    }

    /// Waits for the engine if it does not keep up with the changes.
    pub(super) fn make_room(self) -> io::Result<()> {
        let job = self.writing_back().filter(|_| self.pressure() == Pressure::Full);
        job.map_or(Ok(()), WriteBack::write)
    }

    fn disk(self) -> Option<Arc<Disk>> {
        self.0.keyspace.shared.storage.disk()
    }
}
