//! Decides when a disk backend writes its changes back to its engine.
//!
//! A write-back does for the log what a snapshot does: a restart begins with it, so the log before
//! it can be dropped. Such a node takes snapshots only for peers and backups, and removes them once
//! the log no longer continues from them.

use warlock_paxos::{Ballot, Incarnation, Instant, Slot, Span};
use warlock_store::{Applier, Pressure, WriteBack};
use warlock_wal::SnapshotMeta;

use crate::limits::SNAPSHOT_REST;
use crate::util::throttle::LogThrottle;

/// How long the log is kept after a new snapshot, so that the peer that wanted it can start to
/// fetch it. The size of the log is ignored: otherwise every snapshot could be too old by then.
const FETCH_PATIENCE: Span = Span::from_millis(5_000);

/// Freeing fewer bytes is not worth a write-back.
const SHRUNK_BYTES_MIN: u64 = 1024 * 1024;

/// Tracks what has happened since the last write-back.
#[derive(Debug)]
pub(crate) struct WriteBacks {
    incarnation: Incarnation,
    /// The growth of the log that makes a write-back due, in bytes.
    after_bytes: u64,
    /// The newest write-back that was started covers every slot below.
    begun: Slot,
    /// The state came from a snapshot or has shrunk by a fifth, or the log has grown enough.
    is_due: bool,
    /// Bytes in the log above the engine's state when the process started.
    recovered_bytes: u64,
    /// Bytes written to the log when the last write-back became due.
    written_before: u64,
    /// The largest size of the state since then, in bytes.
    largest: u64,
    /// The acceptor's highest ballot at the last tick.
    ballot: Ballot,
    /// A failed write-back, and when to retry it.
    failed: Option<(Instant, Slot, WriteBack)>,
    failure_log: LogThrottle,
    /// The slot of the newest snapshot, and when it was complete.
    snapshot: Option<(Slot, Option<Instant>)>,
}

impl WriteBacks {
    /// For a node whose engine holds every slot below `kept`, and that starts at `applied` with a
    /// state of `used_bytes`.
    pub(crate) fn new(
        incarnation: Incarnation,
        (kept, applied): (Slot, Slot),
        after_bytes: u64,
        recovered_bytes: u64,
        used_bytes: u64,
    ) -> Self {
        Self {
            incarnation,
            after_bytes,
            begun: kept,
            is_due: kept < applied,
            recovered_bytes,
            written_before: 0,
            // The log may delete everything before the first tick.
            largest: used_bytes,
            ballot: Ballot::ZERO,
            failed: None,
            failure_log: LogThrottle::default(),
            snapshot: None,
        }
    }

    /// Records the bytes `written` to the log and `used` by the state.
    pub(crate) fn note_tick(&mut self, written: u64, used: u64, needs_space: bool, ballot: Ballot) {
        self.ballot = ballot;
        self.largest = self.largest.max(used);
        // A few bytes of log may delete everything, and only a write-back frees that space.
        let has_shrunk = self.largest - used > (used / 4).max(SHRUNK_BYTES_MIN);
        let has_grown = self.recovered_bytes + written - self.written_before >= self.after_bytes;
        if has_grown || has_shrunk || needs_space {
            (self.is_due, self.largest) = (true, used);
            (self.recovered_bytes, self.written_before) = (0, written);
        }
    }

    /// Records that a peer's snapshot has replaced the state.
    pub(crate) const fn note_installed(&mut self) {
        self.is_due = true;
    }

    /// Records a snapshot of this node that has started, or was `taken` at that time.
    pub(crate) const fn note_snapshot(&mut self, slot: Slot, taken: Option<Instant>) {
        (self.snapshot, self.recovered_bytes) = (Some((slot, taken)), 0);
    }

    pub(crate) const fn note_snapshot_failed(&mut self) {
        self.snapshot = None;
    }

    /// Starts a write-back of the present state, which `meta` describes.
    pub(crate) fn begin(&mut self, meta: &SnapshotMeta, applier: &mut Applier) -> WriteBack {
        (self.begun, self.is_due) = (meta.slot, false);
        applier.write_back([&self.incarnation.bits().to_le_bytes()[..], &meta.encode()].concat())
    }

    /// Records the end of a write-back, and schedules a retry after a failure. Returns whether it
    /// succeeded.
    pub(crate) fn note_end(
        &mut self,
        now: Instant,
        slot: Slot,
        failure: Option<(WriteBack, String)>,
    ) -> bool {
        let Some((job, error)) = failure else {
            self.failure_log.ends();
            tracing::debug!(%slot, "wrote changes back");
            return true;
        };
        if self.failure_log.lasts(now) {
            tracing::error!(%error, "cannot write to the engine; the log keeps growing");
        }
        self.failed = Some((now.after(SNAPSHOT_REST), slot, job));
        false
    }

    /// The failed write-back, if it is time to retry it.
    pub(crate) fn retry(&mut self, now: Instant) -> Option<(Slot, WriteBack)> {
        self.failed.take_if(|(at, ..)| *at <= now).map(|(_, slot, job)| (slot, job))
    }

    /// Whether a write-back should start now, when every slot below `applied` is applied.
    pub(crate) fn is_due(&self, applied: Slot, applier: &Applier, is_replay_slow: bool) -> bool {
        let is_due = self.is_due || is_replay_slow || applier.engine().pressure() > Pressure::Low;
        is_due && applied > self.begun && applier.engine().writing_back().is_none()
    }

    pub(crate) const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The first slot of the log that the newest snapshot still needs.
    pub(crate) fn needed(&self, now: Instant) -> Option<Slot> {
        let (slot, taken) = self.snapshot?;
        taken.is_none_or(|at| now.since(at) < FETCH_PATIENCE).then_some(slot)
    }

    /// The watermark of the newest state on disk or on its way there. `covered` is that of the
    /// newest snapshot if the node has no engine.
    pub(crate) fn newest(&self, covered: Slot) -> Slot {
        self.snapshot.map_or(covered, |(slot, _)| slot).max(self.begun)
    }
}

/// Decodes the label that [`WriteBacks::begin`] stores with a state. The state of another data
/// directory counts as none.
pub(crate) fn decode_label(label: &[u8], incarnation: Incarnation) -> Option<SnapshotMeta> {
    label.strip_prefix(&incarnation.bits().to_le_bytes()).and_then(SnapshotMeta::decode)
}
