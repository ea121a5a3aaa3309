//! Loads the newest intact state of a data directory, from a snapshot or from the engine.

use bytes::Bytes;
use parking_lot::Mutex;
use warlock_paxos::{Incarnation, Slot};
use warlock_store::{Applier, RestoreError, SnapshotStep, SnapshotStream};
use warlock_wal::{Disk, FoundLog, SnapshotError, SnapshotMeta, Snapshots, WalOptions};

use super::RecoveryOptions;
use crate::cluster::error::RecoveryError;
use crate::snapshot::write_backs::decode_label;

/// Restores the newest intact state and reads the log after it. Also returns the slot below which
/// the engine holds everything.
pub(crate) fn read_state<D: Disk>(
    disk: &D,
    options: &RecoveryOptions<'_>,
    (wal_options, incarnation): (WalOptions, Incarnation),
    applier: &mut Applier,
) -> Result<(FoundLog<D>, Slot), RecoveryError> {
    let kept = kept(applier, incarnation)?;
    let below = kept.as_ref().map_or(Slot::FIRST, |meta| meta.slot);
    let snapshots = Snapshots::new(disk.clone());
    let mut distrusted = Vec::new();
    loop {
        let found = FoundLog::read_beside(disk.clone(), wal_options, &distrusted, kept.clone())?;
        let Some(meta) = &found.recovered().snapshot else { return Ok((found, below)) };
        // First, because a newer layout would look like damage.
        if meta.feature_version > options.feature_version {
            return Err(RecoveryError::Outdated(meta.feature_version, options.feature_version));
        }
        let restored = match Some(meta) == kept.as_ref() {
            true => resume(applier),
            false => restore(&snapshots, meta, applier, options.crew),
        };
        match restored {
            Ok(()) => return Ok((found, below)),
            Err(error) if !is_damage(&error) => return Err(error),
            // An older snapshot will do, together with the log or the help of peers.
            Err(error) => {
                tracing::error!(slot = %meta.slot, %error, "the snapshot cannot be restored");
                distrusted.push(meta.slot);
            }
        }
    }
}

/// Describes the state in the engine, if that belongs to this data directory.
pub(crate) fn kept(
    applier: &Applier,
    incarnation: Incarnation,
) -> Result<Option<SnapshotMeta>, RecoveryError> {
    let label =
        applier.engine().label().map_err(|error| RecoveryError::Engine(error.to_string()))?;
    Ok(label.and_then(|label| decode_label(&label, incarnation)))
}

pub(crate) fn resume(applier: &mut Applier) -> Result<(), RecoveryError> {
    let restored =
        applier.engine().state().map_err(|error| RecoveryError::Engine(error.to_string()))?;
    drop(applier.install(restored));
    Ok(())
}

/// Makes a snapshot of what the engine holds, unless there is one that covers more.
pub(super) fn move_out<D: Disk>(
    mut applier: Applier,
    incarnation: Incarnation,
    snapshots: &Snapshots<D>,
) -> Result<(), RecoveryError> {
    let failed = RecoveryError::MoveOut;
    let Some(meta) = kept(&applier, incarnation)? else { return Ok(()) };
    if snapshots.newest().map_err(failed)?.snapshot.is_some_and(|newest| newest.slot > meta.slot) {
        return Ok(());
    }
    tracing::info!(slot = %meta.slot, "moving the data out of the engine");
    resume(&mut applier)?;
    let (mut stream, mut writer) = (applier.snapshot(), snapshots.begin(&meta).map_err(failed)?);
    while let Some(chunk) = next_chunk(&mut stream)? {
        writer.write_chunk(&chunk).map_err(failed)?;
    }
    writer.finish().map_err(failed)
}

/// Runs `stream` up to its next chunk; `None` at its end.
pub(crate) fn next_chunk(stream: &mut SnapshotStream) -> Result<Option<Bytes>, RecoveryError> {
    loop {
        match stream.step() {
            SnapshotStep::More => {}
            SnapshotStep::Chunk(chunk) => return Ok(Some(chunk.into())),
            SnapshotStep::End => return Ok(None),
            SnapshotStep::Failed(error) => return Err(RecoveryError::State(error)),
            SnapshotStep::Inexact => return Err(RecoveryError::Inexact),
        }
    }
}

/// Restores a snapshot on all threads of the `crew`. They take turns to read and verify the chunks
/// in order, and load them in parallel.
pub(crate) fn restore<D: Disk>(
    snapshots: &Snapshots<D>,
    meta: &SnapshotMeta,
    applier: &mut Applier,
    crew: fn(&(dyn Fn() + Sync)),
) -> Result<(), RecoveryError> {
    let mut reader = snapshots.open(meta.slot)?;
    // A start that failed has left its copy in the engine.
    if let Some(sweep) = applier.engine().sweep() {
        while sweep.step().map_err(RestoreError::from)? {}
    }
    let restore = applier.restore();
    // The first chunk says what the others belong to.
    if let Some(chunk) = reader.next_chunk()? {
        restore.chunk(&chunk)?;
    }
    let reader = Mutex::new(reader);
    let problem = Mutex::new(None);
    crew(&|| {
        while problem.lock().is_none() {
            let chunk = reader.lock().next_chunk();
            let taken = match chunk {
                Ok(Some(chunk)) => restore.chunk(&chunk).map_err(RecoveryError::from),
                Ok(None) => return,
                Err(error) => Err(error.into()),
            };
            if let Err(error) = taken {
                *problem.lock() = Some(error);
            }
        }
    });
    problem.into_inner().map_or(Ok(()), Err)?;
    drop(applier.install(restore.finish()?));
    Ok(())
}

/// Whether a snapshot is not what was written, and so counts as absent. After any other error the
/// snapshot may be intact but unusable for this node, which must then not start.
pub(crate) fn is_damage(error: &RecoveryError) -> bool {
    use RestoreError::{Digest, Incomplete, Malformed};
    matches!(error, RecoveryError::Snapshot(error) if error.is_damage())
        || matches!(
            error,
            RecoveryError::Snapshot(SnapshotError::Absent { .. })
                | RecoveryError::Restore(Malformed(_) | Incomplete | Digest)
        )
}
