//! Decides when a node takes a snapshot, and publishes the history of its snapshots.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{Ballot, Instant, Span};

use crate::api::shared::{Shared, SnapshotHistory};
use crate::limits::{
    LOG_KEPT_FACTOR, REPEATED_NANOS_PER_BYTE, SHORT_REPEATED_MAX, SNAPSHOT_REST, SNAPSHOT_STAGGER,
    WORK_REPEATED_MAX,
};
use crate::snapshot::pace::SnapshotPace;
use crate::util::throttle::LogThrottle;

/// The size of a node's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogUse {
    /// Bytes that this process has written to it.
    pub written: u64,
    /// Bytes that its files take on the disk.
    pub held: u64,
}

/// Tracks what has happened since the last snapshot.
#[derive(Debug, Default)]
pub(crate) struct SnapshotPolicy {
    /// The least growth of the log that makes a snapshot due, in bytes.
    after_bytes: u64,
    /// Thousandths by which this node's thresholds are lower than those of the first member.
    earliness: u64,
    running: Option<Arc<SnapshotPace>>,
    /// A peer or a client needs a snapshot.
    is_wanted: bool,
    /// Bytes in the log above the snapshot when the process started.
    recovered_bytes: u64,
    /// Bytes that this process had written to the log when the last snapshot began.
    written_before: u64,
    /// Time spent on long batches since then. A restart would spend it again.
    long_work: Span,
    /// The same for all other batches.
    short_work: Span,
    /// The arguments of a check that was postponed because a long batch was running.
    postponed: Option<(LogUse, Ballot)>,
    /// After a failure, no snapshot starts before this time.
    retry_at: Option<Instant>,
    failure_log: LogThrottle,
}

impl SnapshotPolicy {
    /// Both arguments are in bytes.
    pub(crate) fn new(after_bytes: u64, recovered_bytes: u64) -> Self {
        Self { after_bytes, recovered_bytes, ..Self::default() }
    }

    /// Gives each of the `members` another period between snapshots, by its `place` among them.
    /// They have the same log, and would otherwise always take their snapshots together.
    pub(crate) fn stagger(&mut self, place: usize, members: usize) {
        self.earliness = SNAPSHOT_STAGGER * place as u64 / (members.max(2) as u64 - 1);
    }

    /// Requests a snapshot however little the log has grown.
    pub(crate) const fn want(&mut self) {
        self.is_wanted = true;
    }

    /// Records the time that a batch took.
    pub(crate) fn note_work(&mut self, took: Span, is_long: bool) {
        let total = if is_long { &mut self.long_work } else { &mut self.short_work };
        *total = total.plus(took);
    }

    /// Records that a restart will not repeat the batches so far.
    pub(crate) const fn forget_work(&mut self) {
        (self.long_work, self.short_work) = (Span::ZERO, Span::ZERO);
    }

    /// Postpones a check until the running batch ends. The next batch may follow at once, so a
    /// later tick might never find the state machine idle.
    pub(crate) const fn postpone(&mut self, log: LogUse, ballot: Ballot) {
        self.postponed = Some((log, ballot));
    }

    pub(crate) const fn take_postponed(&mut self) -> Option<(LogUse, Ballot)> {
        self.postponed.take()
    }

    /// Records the start of a snapshot.
    pub(crate) fn note_started(
        &mut self,
        now: Instant,
        log: LogUse,
        shared: &Shared,
    ) -> Arc<SnapshotPace> {
        self.is_wanted = false;
        (self.recovered_bytes, self.written_before) = (0, log.written);
        (self.postponed, self.retry_at) = (None, None);
        self.forget_work();
        shared.snapshot_wanted.store(false, Ordering::Relaxed);
        shared.counters.snapshot_running.store(1, Ordering::Relaxed);
        let commands = shared.counters.commands_applied.load(Ordering::Relaxed);
        shared.snapshots.lock().running = Some((now, commands));
        Arc::clone(self.running.insert(Arc::default()))
    }

    /// Records that the snapshot is complete.
    pub(crate) fn note_taken(&mut self, now: Instant, shared: &Shared) {
        self.running = None;
        // With an engine, this snapshot also serves the peers that have asked in the meantime.
        self.is_wanted &= !shared.store.backend().has_engine();
        self.failure_log.ends();
        shared.counters.snapshot_running.store(0, Ordering::Relaxed);
        shared.counters.snapshots.fetch_add(1, Ordering::Relaxed);
        let mut history = shared.snapshots.lock();
        if let Some((began, commands)) = history.running.take() {
            let last = Some((now, now.since(began)));
            *history = SnapshotHistory { last, commands, ..SnapshotHistory::default() };
        }
    }

    /// Records that the snapshot could not be written, and schedules another.
    pub(crate) fn note_failed(&mut self, now: Instant, error: &str, shared: &Shared) {
        if self.failure_log.lasts(now) {
            tracing::error!(%error, "cannot write a snapshot; the log keeps growing");
        }
        (self.running, self.is_wanted) = (None, true);
        self.retry_at = Some(now.after(SNAPSHOT_REST));
        shared.counters.snapshot_running.store(0, Ordering::Relaxed);
        let mut history = shared.snapshots.lock();
        (history.running, history.has_failed) = (None, true);
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Has a running snapshot keep up with the log. Returns whether writes must wait for it.
    pub(crate) fn follow_log(&self, log: LogUse, state_bytes: u64) -> bool {
        self.running.as_ref().is_some_and(|pace| {
            pace.follow(self.growth(log), self.after_bytes, self.is_due(log, state_bytes))
        })
    }

    pub(crate) fn may_start(&self, now: Instant) -> bool {
        !self.is_running() && self.retry_at.is_none_or(|at| now >= at)
    }

    /// Whether a peer or a client has asked for a snapshot.
    pub(crate) fn is_wanted(&self, shared: &Shared) -> bool {
        self.is_wanted || shared.snapshot_wanted.load(Ordering::Relaxed)
    }

    /// Bytes by which the log has grown since the last snapshot.
    pub(crate) const fn growth(&self, log: LogUse) -> u64 {
        self.recovered_bytes + log.written - self.written_before
    }

    /// Whether this log may be kept for lagging peers. The bound rises with the size of the state,
    /// since a snapshot then costs more to send.
    pub(crate) fn may_keep(&self, log: LogUse, state_bytes: u64) -> bool {
        log.held / LOG_KEPT_FACTOR <= self.after_bytes.max(state_bytes)
    }

    /// Whether the log has grown enough for a snapshot. The threshold rises with the size of the
    /// state, so that snapshots do not cost more than the log.
    pub(crate) fn is_due(&self, log: LogUse, state_bytes: u64) -> bool {
        let bytes = self.after_bytes.max(state_bytes);
        self.growth(log) >= bytes - bytes / 1000 * self.earliness
            || self.is_replay_slow(state_bytes)
    }

    /// Whether replaying the log would take too long, compared with restoring the state.
    pub(crate) fn is_replay_slow(&self, state_bytes: u64) -> bool {
        let restoring = Span::from_nanos(state_bytes.saturating_mul(REPEATED_NANOS_PER_BYTE));
        let own = |threshold: Span| threshold.per_mille(1000 - self.earliness);
        self.long_work >= own(WORK_REPEATED_MAX.max(restoring))
            || self.short_work >= own(SHORT_REPEATED_MAX.plus(restoring))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn a_snapshot_is_due_when_the_log_has_grown_by_the_size_of_the_state() {
        let policy = SnapshotPolicy::new(256 * MIB, 0);
        let is_due = |written, state| policy.is_due(LogUse { written, held: written }, state);
        assert!(!is_due(256 * MIB - 1, MIB) && is_due(256 * MIB, MIB));
        assert!(!is_due(1024 * MIB - 1, 1024 * MIB) && is_due(1024 * MIB, 1024 * MIB));
    }

    #[test]
    fn members_take_their_snapshots_at_different_sizes_of_the_log() {
        let due_at = |place| {
            let mut policy = SnapshotPolicy::new(8000, 0);
            policy.stagger(place, 3);
            (0..=8000).find(|&written| policy.is_due(LogUse { written, held: written }, 0))
        };
        assert_eq!([0, 1, 2].map(due_at), [8000, 7000, 6000].map(Some));
    }

    #[test]
    fn a_larger_state_allows_more_long_batches() {
        let mut policy = SnapshotPolicy::default();
        policy.note_work(WORK_REPEATED_MAX, true);
        assert!(policy.is_replay_slow(0) && !policy.is_replay_slow(1024 * MIB));
    }
}
