//! Applies decided batches to a backup, and writes the result as another backup.

use std::io::{self, Write};

use warlock_paxos::{Batch, FeatureVersion};
use warlock_store::limits::SHARDS;
use warlock_store::{Backend, Checkpoint, FEATURE_VERSION, Pressure, Reader};
use warlock_wal::{
    BackupWriter, ClusterKey, Lineage, SnapshotMeta, SnapshotReader, SnapshotSource,
};

use crate::apply::machine::Machine;
use crate::cluster::error::RecoveryError;
use crate::cluster::recovery::state::next_chunk;

/// A state outside of any node.
#[derive(Debug)]
pub struct RollForward {
    machine: Machine,
    reader: Reader,
    /// The header of the next backup.
    meta: SnapshotMeta,
    ended: ClusterKey,
    lineage: Lineage,
}

impl RollForward {
    /// Loads a backup into an empty `backend`.
    pub fn load<F: SnapshotSource>(
        backup: &mut SnapshotReader<F>,
        backend: Backend,
    ) -> Result<Self, RecoveryError> {
        let meta = backup.meta().clone();
        require_supported(meta.feature_version)?;
        let (mut applier, reader) = warlock_store::with_backend(SHARDS, backend);
        let restore = applier.restore();
        while let Some(chunk) = backup.next_chunk()? {
            restore.chunk(&chunk)?;
        }
        drop(applier.install(restore.finish()?));
        let mut machine = Machine::new(applier, meta.log_time, 0);
        machine.is_repeating = true;
        let (ended, lineage) = (backup.ended().clone(), backup.lineage().clone());
        Ok(Self { machine, reader, meta, ended, lineage })
    }

    /// Applies the batch of the first slot that the state lacks.
    pub fn apply(&mut self, batch: Batch) -> Result<(), RecoveryError> {
        require_supported(batch.stamp().feature_version)?;
        let outcome = self.machine.replay_for_outcome(self.meta.slot, batch);
        self.meta.slot = self.meta.slot.next();
        let written = outcome.engine_error.map_or_else(|| self.write_back(), Err);
        written.map_err(|error| RecoveryError::Engine(error.to_string()))
    }

    /// Replaces the encoded membership, which is not in the log.
    pub fn set_membership(&mut self, membership: Vec<u8>) {
        self.meta.membership = membership;
    }

    /// Writes the state as a backup.
    pub fn write(&mut self, out: impl Write) -> io::Result<()> {
        self.meta.log_time = self.machine.log_time();
        self.meta.feature_version = self.machine.feature_version();
        let mut writer = BackupWriter::begin(out, &self.meta, &self.ended, &self.lineage)?;
        let mut stream = self.machine.applier().snapshot();
        let failed = |error: RecoveryError| io::Error::other(error.to_string());
        while let Some(chunk) = next_chunk(&mut stream).map_err(failed)? {
            writer.write_chunk(&chunk)?;
        }
        writer.finish()
    }

    /// The name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.meta.cluster
    }

    /// The slot and the digest of the state.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.reader.checkpoint()
    }

    /// The state, for reading.
    #[must_use]
    pub const fn store(&self) -> &Reader {
        &self.reader
    }

    /// Moves the changes into the engine, if there is one and they have grown enough.
    fn write_back(&mut self) -> io::Result<()> {
        let applier = self.machine.applier();
        if applier.engine().pressure() > Pressure::Low {
            applier.write_back(Vec::new()).write()?;
            let sweep = applier.engine().sweep();
            while sweep.as_ref().map_or(Ok(false), |sweep| sweep.step())? {}
        }
        Ok(())
    }
}

fn require_supported(version: FeatureVersion) -> Result<(), RecoveryError> {
    let known = FeatureVersion::new(FEATURE_VERSION);
    if version > known { Err(RecoveryError::Outdated(version, known)) } else { Ok(()) }
}
