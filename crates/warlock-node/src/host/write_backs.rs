//! When a back end on disk writes its changes back to its engine.
//!
//! That does for the log what a snapshot does: a start begins with it, and the log before it can
//! go. Snapshots are taken only for who wants a copy, and removed when the log has left them.

use warlock_paxos::{Ballot, Instant, Slot, Span, mutant};
use warlock_store::{Pressure, WriteBack};

use super::{Effect, Host, LogUse};
use crate::api::limits::SNAPSHOT_REST;
use crate::cluster::recovery::label;
use crate::snapshot::worker::SnapshotJob;

/// For how long the log is kept behind a new snapshot, until who wanted it has begun to fetch it.
/// However long the log is by then: else each snapshot could be too old before anybody asks again.
const FETCH_PATIENCE: Span = Span::from_millis(5_000);

/// Less space is not worth a write-back.
const SHRUNK_BYTES_MIN: u64 = 1024 * 1024;

/// What a host knows of the write-backs of its node.
#[derive(Debug)]
pub(super) struct WriteBacks {
    /// The newest one that was begun covers every slot below.
    pub(super) begun: Slot,
    /// The state has come from a snapshot or has shrunk by half, or the log has grown enough.
    pub(super) is_due: bool,
    /// Bytes written to the log when the last one became due.
    written_before: u64,
    /// The most bytes that the state has had since then.
    largest: u64,
    ballot: Ballot,
    /// One that has failed, and when to try it again.
    failed: Option<(Instant, Slot, WriteBack)>,
    /// The slot of the newest snapshot, and when it was complete.
    pub(super) snapshot: Option<(Slot, Option<Instant>)>,
}

impl WriteBacks {
    /// Of a node whose engine has every slot below `kept`, and that begins at `applied`.
    pub(super) fn new(kept: Slot, applied: Slot) -> Self {
        let (is_due, ballot, failed) = (kept < applied, Ballot::ZERO, None);
        Self { begun: kept, is_due, written_before: 0, largest: 0, ballot, failed, snapshot: None }
    }

    /// From where on the log is needed for the newest snapshot.
    pub(super) fn needed(&self, now: Instant) -> Option<Slot> {
        let (slot, taken) = self.snapshot?;
        taken.is_none_or(|at| now.since(at) < FETCH_PATIENCE).then_some(slot)
    }
}

impl Host {
    /// Does what is due by the time and by the log.
    pub(super) fn plan_write_back(
        &mut self,
        now: Instant,
        log: LogUse,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) {
        let plan = &mut self.write_backs;
        let grown = self.snapshots.recovered_bytes + log.written - plan.written_before;
        let used = self.shared.store.used_bytes();
        plan.largest = plan.largest.max(used);
        // A few bytes of log may remove everything, and only a write-back gives that space back.
        let has_shrunk = plan.largest - used > used.max(SHRUNK_BYTES_MIN);
        let has_grown = grown >= self.options.snapshot_after_bytes;
        if has_grown || has_shrunk || self.reserve.wants_snapshot(log.held) {
            (plan.is_due, plan.written_before, plan.largest) = (true, log.written, used);
            self.snapshots.recovered_bytes = 0;
        }
        plan.ballot = ballot;
        if let Some((_, slot, job)) = plan.failed.take_if(|(at, ..)| *at <= now) {
            out.push(Effect::Snapshot(SnapshotJob::WriteBack {
                slot,
                job,
                log_start: self.log.start,
            }));
        }
        self.consider_write_back(out);
    }

    /// Begins a write-back between two batches, if one is due and nothing keeps that waiting.
    pub(super) fn consider_write_back(&mut self, out: &mut Vec<Effect>) {
        let is_overworked = self.snapshots.is_overworked(0);
        let Some(applier) = self.machine.as_mut().map(|machine| machine.applier()) else { return };
        let is_due = self.write_backs.is_due || is_overworked || applier.pressure() > Pressure::Low;
        if !is_due || self.applied <= self.write_backs.begun || applier.writing_back().is_some() {
            return;
        }
        let store = self.shared.store.clone();
        let Some(_short) = store.keep_short().filter(|_| !self.reset.has_begun()) else { return };
        let meta = self.snapshot_meta(self.write_backs.ballot);
        let (slot, label) = (meta.slot, label(self.options.incarnation, &meta));
        let job = self.machine().applier().write_back(label);
        (self.write_backs.begun, self.write_backs.is_due) = (slot, false);
        self.snapshots.forget_work();
        self.reserve.note_snapshot();
        if mutant!(LogCutBeforeWriteBack) {
            self.log.note_written_back(slot);
        }
        out.push(Effect::Snapshot(SnapshotJob::WriteBack { slot, job, log_start: self.log.start }));
    }

    /// Takes what has come of a write-back.
    pub(super) fn handle_written_back(
        &mut self,
        now: Instant,
        slot: Slot,
        failure: Option<(WriteBack, String)>,
        out: &mut Vec<Effect>,
    ) {
        if let Some((job, error)) = failure {
            if self.unwritten.lasts(now) {
                tracing::error!(%error, "cannot write to the engine; the log goes on growing");
            }
            self.write_backs.failed = Some((now.after(SNAPSHOT_REST), slot, job));
            return;
        }
        self.unwritten.ends();
        tracing::debug!(%slot, "wrote changes back");
        self.log.note_written_back(slot);
        self.allow_log(self.shared.store.used_bytes());
        self.truncate(now, LogUse::default(), out);
        self.consider_write_back(out);
    }
}
