//! Reads and writes snapshot files, and reads the log back for peers and archivers.
//!
//! Each step takes a few milliseconds at most, and long jobs alternate with short ones. A node that
//! is taking a snapshot therefore keeps serving the previous one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use warlock_paxos::limits::SNAPSHOT_CHUNK_BYTES;
use warlock_paxos::{Batch, FeatureVersion, Slot, SnapshotChunk};
use warlock_store::{Restore, Restored, SnapshotStep, SnapshotStream, Sweep, WriteBack};
use warlock_wal::{
    BatchReader, Disk, DiskFile, IDENTITY_FILE, LogReader, SnapshotError, SnapshotMeta,
    SnapshotReader, SnapshotReceiver, SnapshotWriter, Snapshots, StoredBatch,
};

use crate::apply::runner::outdated;
use crate::limits::{BACKUPS_MAX, LOG_FOLLOWERS_MAX, SNAPSHOT_STREAMS_MAX};
use crate::snapshot::job::{Downloader, SnapshotEvent, SnapshotJob, no_snapshot};
use crate::snapshot::pace::SnapshotPace;
use crate::snapshot::undo::keeper::UndoKeeper;
use crate::snapshot::undo::order::UndoTerms;

/// What a probe reads.
const PROBE_BYTES: usize = 4096;

/// Runs [`SnapshotJob`]s. The daemon gives it a thread of its own, because every step blocks.
#[derive(Debug)]
pub struct SnapshotWorker<D: Disk> {
    snapshots: Snapshots<D>,
    jobs: VecDeque<SnapshotJob>,
    taking: Option<Taking<D>>,
    /// As long as there is something to remove from the engine.
    sweeping: Option<Sweep>,
    undo: UndoKeeper<D>,
    /// The arguments of a write-back that waits for a copy of the engine: after it, a restart could
    /// not repeat the copy. If memory runs short, the applier writes it itself.
    postponed: Option<(Slot, WriteBack, Slot)>,
    receiving: Option<Receiving<D>>,
    /// It was refused, as the host knows; the rest of it may still come.
    is_refused: bool,
    /// What others are being sent. A file stays readable here when it is dropped from the disk.
    serving: BTreeMap<Downloader, Serving<D>>,
    /// The last step was part of a long job, so a short one is next.
    is_turn_of_short: bool,
    /// Why no space could be set aside, as the log said last.
    unreserved: String,
}

#[derive(Debug)]
struct Taking<D: Disk> {
    slot: Slot,
    stream: Box<SnapshotStream>,
    writer: SnapshotWriter<D>,
    pace: Arc<SnapshotPace>,
}

/// The snapshot of a peer that comes.
#[derive(Debug)]
struct Receiving<D: Disk> {
    file: SnapshotReceiver<D>,
    restore: Box<Restore>,
    feature_version: FeatureVersion,
}

#[derive(Debug)]
struct Serving<D: Disk> {
    snapshot: Option<(Slot, SnapshotReader<D::File>)>,
    log: LogReader<D>,
}

impl<D: Disk> SnapshotWorker<D> {
    /// A worker for the snapshots and the log of one data directory.
    #[must_use]
    pub fn new(snapshots: Snapshots<D>) -> Self {
        Self {
            undo: UndoKeeper::new(snapshots.clone()),
            postponed: None,
            snapshots,
            jobs: VecDeque::new(),
            taking: None,
            sweeping: None,
            receiving: None,
            is_refused: false,
            serving: BTreeMap::new(),
            is_turn_of_short: true,
            unreserved: String::new(),
        }
    }

    /// Takes a job, to be done by [`step`](Self::step).
    pub fn give(&mut self, job: SnapshotJob) {
        let asker = |job: &SnapshotJob| {
            if let SnapshotJob::ReadLog { to, .. } = job { Some(*to) } else { None }
        };
        if let Some(to) = asker(&job)
            && let Some(asked) = self.jobs.iter_mut().find(|asked| asker(asked) == Some(to))
        {
            // Whoever asks again waits for no earlier answer: else the questions would pile up.
            *asked = job;
            return;
        }
        self.jobs.push_back(job);
    }

    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.jobs.is_empty()
            && self.taking.is_none()
            && self.sweeping.is_none()
            && !self.is_copying()
    }

    /// Whether the only work is a snapshot that is not urgent.
    #[must_use]
    pub fn is_in_no_hurry(&self) -> bool {
        self.jobs.is_empty()
            && !self.taking.as_ref().is_some_and(|it| it.stream.is_urgent() || it.pace.is_late())
            && !self.is_copying()
    }

    /// Does one step, and returns its result for the host, if any.
    pub fn step(&mut self) -> Option<SnapshotEvent> {
        let is_short = self.is_turn_of_short || self.taking.is_none();
        self.is_turn_of_short = !is_short;
        if is_short && let Some(job) = self.jobs.pop_front() {
            return self.begin(job);
        }
        if let Some((slot, job, log_start)) = self.postponed.take_if(|_| !self.undo.needs_engine())
        {
            return Some(self.write_back(slot, job, log_start));
        }
        // A restart from a later snapshot could not repeat the copy, so that waits too.
        let taking = self.taking.as_ref().map(|taking| taking.slot);
        if self.undo.copying().is_some_and(|base| taking.is_none_or(|slot| base < slot)) {
            self.undo.copy_some();
            return None;
        }
        if self.taking.is_none() {
            // After a failure the next write-back goes on with it.
            self.sweeping.take_if(|sweep| !sweep.step().unwrap_or(false));
        }
        self.go_on_taking()
    }

    /// Whether a copy of the engine, or the write-back that waits for it, is unfinished.
    fn is_copying(&self) -> bool {
        self.undo.copying().is_some() || self.postponed.is_some()
    }

    fn begin(&mut self, job: SnapshotJob) -> Option<SnapshotEvent> {
        match job {
            SnapshotJob::Take { meta, stream, pace } => match self.snapshots.begin(&meta) {
                Ok(writer) => self.taking = Some(Taking { slot: meta.slot, stream, writer, pace }),
                Err(error) => return Some(SnapshotEvent::Failed(error.to_string())),
            },
            SnapshotJob::WriteBack { slot, job, log_start } => {
                // One that is still postponed was written by the applier, so waiting is in vain.
                if self.postponed.take().is_none() && self.undo.needs_engine() {
                    self.postponed = Some((slot, job, log_start));
                    return None;
                }
                self.undo.note_engine_replaced();
                return Some(self.write_back(slot, job, log_start));
            }
            SnapshotJob::Sweep(sweep) => self.sweeping = Some(sweep),
            SnapshotJob::Read { to, slot, offset } => return Some(self.read(to, slot, offset)),
            SnapshotJob::ReadLog { to, from, bytes } => {
                let batches = self.read_log(to, from, bytes);
                return Some(SnapshotEvent::LogRead { to, from, batches });
            }
            SnapshotJob::ReadOwnLog { from, batches } => {
                return Some(SnapshotEvent::OwnLogRead(from, self.read_own_log(batches)));
            }
            SnapshotJob::Close(reader) => drop(self.serving.remove(&reader)),
            SnapshotJob::Begin { slot, total, restore, feature_version } => {
                // The old file goes first: the new one may have its name.
                self.give_up();
                match self.snapshots.receive(slot, total) {
                    Ok(file) => self.receiving = Some(Receiving { file, restore, feature_version }),
                    Err(error) => return Some(self.refuse(error.to_string())),
                }
            }
            SnapshotJob::Receive { slot, offset, bytes } => {
                return self.receive(slot, offset, &bytes);
            }
            SnapshotJob::GiveUp => self.give_up(),
            SnapshotJob::Install => return self.install(),
            SnapshotJob::Drop(replaced) => drop(replaced),
            SnapshotJob::Probe => {
                let probed = self.probe();
                if let Err(error) = &probed {
                    tracing::error!(%error, "cannot read the data directory");
                }
                return Some(SnapshotEvent::Probed { is_good: probed.is_ok() });
            }
            SnapshotJob::KeepOnly(slot) => {
                let kept = self.snapshots.keep_only(slot);
                if let Err(error) = &kept {
                    tracing::warn!(%error, "cannot make room on a full disk");
                }
                return Some(SnapshotEvent::Alone { slot, is_good: kept.is_ok() });
            }
            SnapshotJob::KeepForUndo(order, terms) => {
                self.undo.keep(&order, &terms);
                return Some(SnapshotEvent::KeptForUndo(self.undo.report()));
            }
            SnapshotJob::Reserve { wanted, kept, undo } => {
                return Some(self.reserve(wanted, kept, &undo));
            }
        }
        None
    }

    fn reserve(&mut self, wanted: u64, kept: u64, terms: &UndoTerms) -> SnapshotEvent {
        let held = loop {
            match self.snapshots.disk().reserve(wanted, kept).map_err(|error| error.to_string()) {
                Ok(held) if held < wanted && self.undo.give_way(terms) => {}
                Ok(held) => break held,
                Err(error) => {
                    // It is tried every second.
                    if self.unreserved != error {
                        tracing::warn!(%error, "cannot set space aside for a full disk");
                        self.unreserved = error;
                    }
                    break 0;
                }
            }
        };
        self.undo.review(terms);
        SnapshotEvent::Reserved { wanted, held, undo: self.undo.report() }
    }

    fn write_back(&self, slot: Slot, job: WriteBack, log_start: Slot) -> SnapshotEvent {
        if let Err(error) = job.write() {
            return SnapshotEvent::WrittenBack { slot, failure: Some((job, error.to_string())) };
        }
        if let Err(error) = self.snapshots.drop_below(log_start.min(slot)) {
            tracing::warn!(%error, "cannot remove an old snapshot");
        }
        SnapshotEvent::WrittenBack { slot, failure: None }
    }

    fn go_on_taking(&mut self) -> Option<SnapshotEvent> {
        let taking = self.taking.as_mut()?;
        let outcome = match taking.stream.step() {
            SnapshotStep::More => return None,
            SnapshotStep::Chunk(chunk) => match taking.writer.write_chunk(&chunk) {
                Ok(()) => {
                    taking.pace.note_written(chunk.len());
                    return None;
                }
                Err(error) => Err(error.to_string()),
            },
            SnapshotStep::Inexact => {
                self.taking = None;
                return Some(SnapshotEvent::Inexact);
            }
            SnapshotStep::Failed(error) => Err(error),
            SnapshotStep::End => Ok(()),
        };
        let Taking { slot, writer, .. } = self.taking.take()?;
        let outcome = outcome.and_then(|()| writer.finish().map_err(|error| error.to_string()));
        Some(outcome.map_or_else(SnapshotEvent::Failed, |()| SnapshotEvent::Taken(slot)))
    }

    fn probe(&self) -> std::io::Result<()> {
        let file = self.snapshots.disk().open(IDENTITY_FILE)?;
        file.drop_cache()?;
        // One unreadable page is damage that the file's second copy covers, not a failed disk.
        let read = |offset| file.read_at(&mut [0; PROBE_BYTES], offset).map(drop);
        read(0).or_else(|_| read(PROBE_BYTES as u64))
    }

    /// Reads a part for a downloader. An unreadable file counts as damaged, unless it was removed.
    fn read(&mut self, to: Downloader, slot: Option<Slot>, offset: u64) -> SnapshotEvent {
        let newest = || self.snapshots.slots().ok().and_then(|slots| slots.last().copied());
        let slot = slot.or_else(newest).unwrap_or(Slot::FIRST);
        let error = match self.read_part(to, slot, offset) {
            Ok(chunk) => return SnapshotEvent::Read(to, chunk),
            Err(error) => error,
        };
        self.serving(to).snapshot = None;
        let is_good = matches!(error, SnapshotError::Absent { .. })
            || matches!(&error, SnapshotError::Io(error) if error.is_passing());
        if !is_good && self.snapshots.set_aside(slot).is_ok() {
            return SnapshotEvent::Damaged { to, slot, error: error.to_string() };
        }
        // A node with an engine takes one only when it is asked.
        if slot > Slot::FIRST {
            tracing::warn!(%error, ?to, "cannot read a snapshot for a peer or a backup");
        }
        SnapshotEvent::Read(to, no_snapshot(slot))
    }

    fn read_part(
        &mut self,
        to: Downloader,
        slot: Slot,
        offset: u64,
    ) -> Result<SnapshotChunk, SnapshotError> {
        let snapshots = self.snapshots.clone();
        let serving = &mut self.serving(to).snapshot;
        if serving.as_ref().is_none_or(|(opened, _)| *opened != slot) {
            *serving = Some((slot, snapshots.open_for_peer(slot)?));
        }
        let (_, reader) = serving.as_mut().expect("opened just now");
        let total = reader.length();
        let length = SNAPSHOT_CHUNK_BYTES.min(total.saturating_sub(offset));
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        let read = reader.read_part(&mut bytes, offset)?;
        bytes.truncate(read);
        Ok(SnapshotChunk { slot, offset, total, bytes: bytes.into() })
    }

    fn read_log(&mut self, to: Downloader, from: Slot, bytes: usize) -> Vec<Batch> {
        self.serving(to).log.read(from, bytes).unwrap_or_else(|error| {
            tracing::warn!(%error, ?to, "cannot read the log for a peer or an archive");
            Vec::new()
        })
    }

    /// Reads up to the first batch that has become unreadable, which a peer must then send.
    fn read_own_log(&self, batches: Vec<StoredBatch>) -> Vec<Batch> {
        let mut reader = BatchReader::new(self.snapshots.disk().clone());
        let warn = |error: &_| tracing::warn!(%error, "cannot read the log");
        batches.into_iter().map_while(|it| reader.read(it).inspect_err(warn).ok()).collect()
    }

    /// The open files of a downloader. The host admits few; if it fails to close one, another goes.
    fn serving(&mut self, reader: Downloader) -> &mut Serving<D> {
        let most = 2 * SNAPSHOT_STREAMS_MAX + BACKUPS_MAX + LOG_FOLLOWERS_MAX;
        if self.serving.len() >= most && !self.serving.contains_key(&reader) {
            self.serving.pop_first();
        }
        let disk = self.snapshots.disk();
        self.serving
            .entry(reader)
            .or_insert_with(|| Serving { snapshot: None, log: LogReader::new(disk.clone()) })
    }

    /// Takes a part, unless it is left of a transfer that was replaced or refused.
    fn receive(&mut self, slot: Slot, offset: u64, bytes: &[u8]) -> Option<SnapshotEvent> {
        match &mut self.receiving {
            Some(receiving) if receiving.file.slot() == slot => {
                Some(match receiving.take(offset, bytes) {
                    Ok(end) => SnapshotEvent::Written { slot, end },
                    Err(error) => self.refuse(error),
                })
            }
            // It goes on after a long pause. Without an answer no more would ever be asked for.
            None if !self.is_refused => Some(self.refuse(GIVEN_UP.to_owned())),
            Some(_) | None => None,
        }
    }

    fn install(&mut self) -> Option<SnapshotEvent> {
        match self.receiving.take() {
            Some(receiving) => Some(match receiving.finish() {
                Ok((meta, restored)) => SnapshotEvent::Received { meta, restored },
                Err(error) => SnapshotEvent::Refused(error),
            }),
            None if !self.is_refused => Some(SnapshotEvent::Refused(GIVEN_UP.to_owned())),
            None => None,
        }
    }

    fn refuse(&mut self, reason: String) -> SnapshotEvent {
        self.receiving = None;
        self.is_refused = true;
        SnapshotEvent::Refused(reason)
    }

    fn give_up(&mut self) {
        self.receiving = None;
        self.is_refused = false;
    }
}

const GIVEN_UP: &str = "the transfer was abandoned after a long pause";

impl<D: Disk> Receiving<D> {
    /// Writes a part and restores what is whole; returns how far that is.
    fn take(&mut self, offset: u64, bytes: &[u8]) -> Result<u64, String> {
        self.file.write_at(bytes, offset).map_err(|error| error.to_string())?;
        while let Some(chunk) = self.file.next_chunk().map_err(|error| error.to_string())? {
            let feature_version =
                self.file.meta().map_or(FeatureVersion::FIRST, |meta| meta.feature_version);
            if feature_version > self.feature_version {
                // One peer's word ends no node: another one is asked.
                return Err(outdated(feature_version, self.feature_version));
            }
            self.restore.chunk(&chunk).map_err(|error| error.to_string())?;
        }
        Ok(self.file.received())
    }

    /// Makes the snapshot visible once its content is known to be what it says.
    fn finish(self) -> Result<(SnapshotMeta, Box<Restored>), String> {
        let restored = self.restore.finish().map_err(|error| error.to_string())?;
        let meta = self.file.finish().map_err(|error| error.to_string())?;
        Ok((meta, Box::new(restored)))
    }
}
