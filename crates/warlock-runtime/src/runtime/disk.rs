//! The threads that use the disk: one appends to the log and syncs it; two write and read
//! snapshots, and read the log for lagging peers.
//!
//! The log thread takes everything that queued while it was syncing, and makes it durable with one
//! write and one sync (group commit). Then it sends the votes that waited for that. It counts
//! the durable records, and wakes the core only if that waits for one of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant as StdInstant};

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use warlock_node::{Downloader, LogThrottle, Shared, SnapshotEvent, SnapshotJob, SnapshotWorker};
use warlock_paxos::{NodeId, Record, Slot, SnapshotChunk, Span};
use warlock_wal::{FsDisk, Snapshots, Wal, WalError};

use crate::metrics::SharedMetrics;
use crate::peer::{BootBook, ChunkSender, Votes};
use crate::process::clock;

/// The pause after a snapshot step, as a multiple of its CPU time. A fast snapshot takes processor
/// time from clients; during a slow one, more of the state changes and must be kept twice.
const REST: u32 = 5;

/// The pause between two steps that free the space of removed files.
const FREE_REST: Duration = Duration::from_millis(5);

/// How often the snapshot thread looks for removed files. It is not notified of removed log files.
const FREE_LOOK: Duration = Duration::from_secs(1);

/// The pause before the log retries a write on a full disk.
const ROOM_LOOK: Duration = Duration::from_millis(100);

/// Records that share a sync. One by one, the first would often get a sync of its own.
#[derive(Default)]
pub(super) struct Append {
    pub(super) records: Vec<Record>,
    /// What the log thread sends once they are durable.
    pub(super) votes: Votes,
    /// The core needs [`DiskEvent::Synced`] once they and all earlier records are durable.
    pub(super) is_awaited: bool,
}

enum LogOp {
    Append(Append),
    Truncate(Slot),
    /// Close the log, and signal when that is done.
    Close(oneshot::Sender<()>),
}

/// A report from a disk thread to the core thread.
pub enum DiskEvent {
    /// Records are durable that the core [waits for](Append::is_awaited).
    Synced,
    /// The log waits for free disk space.
    Full,
    /// Writing failed; nothing further will be durable (P8).
    Failed(WalError),
    Snapshot(SnapshotEvent),
    /// A part of a snapshot was sent to a peer.
    Sent(NodeId, SnapshotChunk),
}

/// The core's end of the log thread.
#[derive(Clone)]
pub struct LogHandle {
    ops: Sender<LogOp>,
    /// Durable records that the core does not know of yet.
    synced: Arc<AtomicU64>,
}

impl LogHandle {
    pub(super) fn append(&self, append: Append) {
        // The thread ends only after it has reported a failure, which stops the node.
        let _ = self.ops.send(LogOp::Append(append));
    }

    /// How many records have become durable since the last call.
    pub(super) fn take_synced(&self) -> u64 {
        self.synced.swap(0, Ordering::Acquire)
    }

    /// Removes the log files that hold only slots below `slot`.
    pub fn truncate(&self, slot: Slot) {
        let _ = self.ops.send(LogOp::Truncate(slot));
    }

    /// Closes the log behind what was queued; resolves when that is done, or has failed.
    pub async fn close(&self) {
        let (closed, done) = oneshot::channel();
        let _ = self.ops.send(LogOp::Close(closed));
        let _ = done.await;
    }
}

/// Starts the thread that owns the log. It ends when every handle is dropped.
pub fn start_log(
    wal: Wal<FsDisk>,
    boots: &Arc<BootBook>,
    events: UnboundedSender<DiskEvent>,
    metrics: &SharedMetrics,
    shared: &Arc<Shared>,
) -> std::io::Result<LogHandle> {
    let (metrics, shared) = (Arc::clone(metrics), Arc::clone(shared));
    let ((ops, queue), boots) = (channel(), Arc::clone(boots));
    let handle = LogHandle { ops, synced: Arc::default() };
    let synced = Arc::clone(&handle.synced);
    std::thread::Builder::new().name("wal".to_owned()).spawn(move || {
        if let Err(error) = run_log(wal, &queue, &synced, &boots, &events, (&metrics, &shared)) {
            let _ = events.send(DiskEvent::Failed(error));
        }
    })?;
    Ok(handle)
}

fn run_log(
    mut wal: Wal<FsDisk>,
    queue: &Receiver<LogOp>,
    synced: &AtomicU64,
    boots: &BootBook,
    events: &UnboundedSender<DiskEvent>,
    (metrics, shared): (&SharedMetrics, &Shared),
) -> Result<(), WalError> {
    let mut reminder = LogThrottle::default();
    // A truncation removes one segment in each round, and does not wait for records.
    while let Ok(first) = if wal.is_truncating() { Ok(None) } else { queue.recv().map(Some) } {
        let (began, before) = (StdInstant::now(), wal.stats().syncs);
        let mut group = Group::default();
        first.into_iter().for_each(|op| group.take(op, &mut wal));
        loop {
            // On a full disk, a truncation queued after the records may free space.
            queue.try_iter().for_each(|op| group.take(op, &mut wal));
            match wal.commit() {
                Ok(()) => break,
                Err(WalError::Full(_)) if wal.is_truncating() => wal.continue_truncation()?,
                Err(WalError::Full(error)) => {
                    if reminder.lasts(clock::now()) {
                        tracing::error!(%error, "the disk is full, so the log is paused: free some \
                                                 space");
                    }
                    // Meanwhile this node counts as absent, like any whose disk hangs.
                    let _ = events.send(DiskEvent::Full);
                    std::thread::sleep(ROOM_LOOK);
                }
                Err(error) => return Err(error),
            }
        }
        if reminder.ends() {
            tracing::info!("the log has resumed");
        }
        let Group { records, votes, is_awaited, covered, closed } = group;
        // Before the votes leave, so that the core finds the count with the master's next message.
        synced.fetch_add(records, Ordering::Release);
        votes.send(boots);
        if is_awaited {
            let _ = events.send(DiskEvent::Synced);
        }
        if records > 0 {
            if wal.stats().syncs > before {
                let nanos = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
                shared.counters.activity.syncs.observe(Span::from_nanos(nanos));
            }
            wal.note_synced()?;
        }
        if let Some(slot) = covered {
            wal.begin_truncation(slot)?;
        }
        wal.continue_truncation()?;
        let written = wal.stats().bytes_written;
        metrics.wal_written_bytes.inc_by(written - metrics.wal_written_bytes.get());
        metrics.wal_bytes.set(wal.bytes().cast_signed());
        if let Some(done) = closed {
            wal.close()?;
            let _ = done.send(());
            return Ok(());
        }
    }
    Ok(())
}

/// What one write makes durable.
#[derive(Default)]
struct Group {
    records: u64,
    votes: Votes,
    is_awaited: bool,
    /// Remove the files that hold only slots below this one.
    covered: Option<Slot>,
    closed: Option<oneshot::Sender<()>>,
}

impl Group {
    fn take(&mut self, op: LogOp, wal: &mut Wal<FsDisk>) {
        match op {
            LogOp::Append(Append { records, votes, is_awaited }) => {
                self.is_awaited |= is_awaited;
                self.votes.append(votes);
                records.iter().for_each(|record| wal.append(record));
                self.records += records.len() as u64;
            }
            LogOp::Truncate(slot) => {
                wal.cover_below(slot);
                self.covered = self.covered.max(Some(slot));
            }
            LogOp::Close(done) => self.closed = Some(done),
        }
    }
}

/// The core's end of the snapshot threads.
pub struct SnapshotHandle {
    takes: Sender<SnapshotJob>,
    others: Sender<SnapshotJob>,
}

impl SnapshotHandle {
    pub fn run(&self, job: SnapshotJob) {
        // A full disk must be noticed at once, so `Reserve` runs at normal priority too.
        let takes = matches!(
            job,
            SnapshotJob::Take { .. }
                | SnapshotJob::WriteBack { .. }
                | SnapshotJob::Sweep(_)
                | SnapshotJob::KeepOnly(_)
                | SnapshotJob::KeepForUndo(..)
                | SnapshotJob::Reserve { .. }
        );
        let jobs = if takes { &self.takes } else { &self.others };
        if jobs.send(job).is_err() {
            tracing::error!("the snapshot thread has stopped");
        }
    }
}

/// Starts the threads that own the snapshots. They end when the handle is dropped.
///
/// Two, because of their priorities. Taking a snapshot holds locks that the core may wait for, so
/// that thread runs at normal priority and pauses. Transfers to and from peers hold no such locks,
/// and run at low priority.
pub fn start_snapshots(
    snapshots: Snapshots<FsDisk>,
    events: UnboundedSender<DiskEvent>,
    chunks: ChunkSender,
) -> std::io::Result<SnapshotHandle> {
    let (takes, queue) = channel();
    let (desk, disk) = (SnapshotWorker::new(snapshots.clone()), snapshots.disk().clone());
    let (to, sender) = (events.clone(), chunks.clone());
    std::thread::Builder::new()
        .name("snapshots".to_owned())
        .spawn(move || run_desk(desk, &queue, &to, &sender, Some(&disk)))?;
    let (others, queue) = channel();
    let desk = SnapshotWorker::new(snapshots);
    std::thread::Builder::new().name("transfers".to_owned()).spawn(move || {
        crate::process::priority::lower();
        run_desk(desk, &queue, &events, &chunks, None);
    })?;
    Ok(SnapshotHandle { takes, others })
}

fn run_desk(
    mut desk: SnapshotWorker<FsDisk>,
    queue: &Receiver<SnapshotJob>,
    events: &UnboundedSender<DiskEvent>,
    chunks: &ChunkSender,
    frees: Option<&FsDisk>,
) {
    while take_jobs(&mut desk, queue, frees) {
        let (began, in_no_hurry) = (clock::of_thread(), desk.is_in_no_hurry());
        match desk.step() {
            // The core need not carry the bytes.
            Some(SnapshotEvent::Read(Downloader::Peer(to), chunk)) => {
                chunks.send(to, chunk.clone());
                let _ = events.send(DiskEvent::Sent(to, chunk));
            }
            Some(event) => _ = events.send(DiskEvent::Snapshot(event)),
            None => {}
        }
        // Snapshots can follow each other closely; what they replace must not pile up.
        let _ = frees.map(FsDisk::free_some);
        if in_no_hurry {
            match queue.recv_timeout((clock::of_thread() - began) * REST) {
                Ok(job) => desk.give(job),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }
}

/// Takes the queued jobs, blocking while there is no work. Returns false once the queue is closed.
fn take_jobs(
    desk: &mut SnapshotWorker<FsDisk>,
    queue: &Receiver<SnapshotJob>,
    frees: Option<&FsDisk>,
) -> bool {
    while desk.is_idle() {
        let job = match frees.map(FsDisk::free_some) {
            None => queue.recv().map_err(|_| RecvTimeoutError::Disconnected),
            Some(true) => queue.recv_timeout(FREE_REST),
            Some(false) => queue.recv_timeout(FREE_LOOK),
        };
        match job {
            Ok(job) => desk.give(job),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return false,
        }
    }
    queue.try_iter().for_each(|job| desk.give(job));
    true
}

#[cfg(test)]
impl LogHandle {
    /// A handle without a thread. The function syncs what is queued, and returns for each group
    /// whether it is awaited.
    pub(super) fn stub() -> (Self, impl Fn() -> Vec<bool>) {
        let ((ops, queue), synced) = (channel(), Arc::<AtomicU64>::default());
        let handle = Self { ops, synced: Arc::clone(&synced) };
        let sync = move |op| {
            let LogOp::Append(append) = op else { return None };
            synced.fetch_add(append.records.len() as u64, Ordering::Release);
            Some(append.is_awaited)
        };
        (handle, move || queue.try_iter().filter_map(&sync).collect())
    }
}
