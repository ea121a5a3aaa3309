//! Decides when a node takes a snapshot, and publishes the history of its snapshots.

use std::sync::atomic::Ordering;

use warlock_paxos::{Ballot, Instant, Span};

use crate::api::shared::{Shared, SnapshotHistory};
use crate::limits::{
    LOG_IN_MEMORY_SHARE, RECOVERED_BATCH_BYTES, REPEATED_NANOS_PER_BYTE, SHORT_REPEATED_MAX,
    SNAPSHOT_REST, WORK_REPEATED_MAX,
};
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
    memory_max: u64,
    is_running: bool,
    /// A peer or a client needs a snapshot.
    is_wanted: bool,
    /// Bytes in the log above the snapshot when the process started.
    recovered_bytes: u64,
    /// Bytes that this process had written to the log when the last snapshot began.
    written_before: u64,
    /// Memory that a restart would need for the batches applied since then.
    replay_bytes: u64,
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
    /// All arguments are in bytes.
    pub(crate) fn new(after_bytes: u64, memory_max: u64, recovered_bytes: u64) -> Self {
        Self { after_bytes, memory_max, recovered_bytes, ..Self::default() }
    }

    /// Requests a snapshot however little the log has grown.
    pub(crate) const fn want(&mut self) {
        self.is_wanted = true;
    }

    /// Records an applied batch of this length.
    pub(crate) const fn note_batch(&mut self, bytes: usize) {
        self.replay_bytes += bytes as u64 + RECOVERED_BATCH_BYTES;
    }

    /// Records the time that a batch took.
    pub(crate) fn note_work(&mut self, took: Span, is_long: bool) {
        let total = if is_long { &mut self.long_work } else { &mut self.short_work };
        *total = total.plus(took);
    }

    /// Records that a restart will not repeat the batches so far.
    pub(crate) const fn forget_work(&mut self) {
        (self.long_work, self.short_work) = (Span::ZERO, Span::ZERO);
        self.replay_bytes = 0;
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
    pub(crate) fn note_started(&mut self, now: Instant, log: LogUse, shared: &Shared) {
        (self.is_running, self.is_wanted) = (true, false);
        (self.recovered_bytes, self.written_before) = (0, log.written);
        (self.postponed, self.retry_at) = (None, None);
        self.forget_work();
        shared.snapshot_wanted.store(false, Ordering::Relaxed);
        shared.counters.snapshot_running.store(1, Ordering::Relaxed);
        let commands = shared.counters.commands_applied.load(Ordering::Relaxed);
        shared.snapshots.lock().running = Some((now, commands));
    }

    /// Records that the snapshot is complete.
    pub(crate) fn note_taken(&mut self, now: Instant, shared: &Shared) {
        self.is_running = false;
        // With an engine, this snapshot also serves the peers that have asked in the meantime.
        self.is_wanted &= !shared.store.has_engine();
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
        (self.is_running, self.is_wanted) = (false, true);
        self.retry_at = Some(now.after(SNAPSHOT_REST));
        shared.counters.snapshot_running.store(0, Ordering::Relaxed);
        let mut history = shared.snapshots.lock();
        (history.running, history.has_failed) = (None, true);
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.is_running
    }

    pub(crate) fn may_start(&self, now: Instant) -> bool {
        !self.is_running && self.retry_at.is_none_or(|at| now >= at)
    }

    /// Whether a peer or a client has asked for a snapshot.
    pub(crate) fn is_wanted(&self, shared: &Shared) -> bool {
        self.is_wanted || shared.snapshot_wanted.load(Ordering::Relaxed)
    }

    /// Bytes by which the log has grown since the last snapshot.
    pub(crate) const fn growth(&self, log: LogUse) -> u64 {
        self.recovered_bytes + log.written - self.written_before
    }

    /// Whether the log has grown enough for a snapshot. The threshold rises with the size of the
    /// state, so that snapshots do not cost more than the log.
    pub(crate) fn is_due(&self, log: LogUse, state_bytes: u64) -> bool {
        // A restart holds the batches in memory beside the state, so they must fit there.
        let free = self.memory_max.saturating_sub(state_bytes);
        let free = free.max(self.memory_max.max(state_bytes) / LOG_IN_MEMORY_SHARE);
        self.growth(log) >= self.after_bytes.max(state_bytes)
            || self.replay_bytes >= free
            || self.is_replay_slow(state_bytes)
    }

    /// Whether replaying the log would take too long, compared with restoring the state.
    pub(crate) fn is_replay_slow(&self, state_bytes: u64) -> bool {
        let restoring = Span::from_nanos(state_bytes.saturating_mul(REPEATED_NANOS_PER_BYTE));
        self.long_work >= WORK_REPEATED_MAX.max(restoring)
            || self.short_work >= SHORT_REPEATED_MAX.plus(restoring)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;
    const PAGE: u64 = 4096;

    /// Batches of this length, each with a sync of its own, until a snapshot is due.
    fn batches_until_due(memory_max: u64, state_bytes: u64, length: usize) -> u64 {
        let mut policy = SnapshotPolicy::new(256 * MIB, memory_max, 0);
        let is_due = |count: &u64| {
            policy.note_batch(length);
            let written = count * (length as u64).next_multiple_of(PAGE);
            policy.is_due(LogUse { written, held: written }, state_bytes)
        };
        (1..u64::MAX).find(is_due).unwrap()
    }

    #[test]
    fn snapshots_of_a_full_node_add_at_most_a_page_to_a_small_write() {
        // In the last case, `CONFIG SET maxmemory` has raised the limit.
        for (limit, state) in [(32, 32), (1024, 1024), (32, 1024)] {
            let each = state * MIB / batches_until_due(limit * MIB, state * MIB, 200);
            assert!(each <= PAGE, "{each} bytes with {state} of {limit} MiB");
        }
    }

    #[test]
    fn the_log_is_bounded_in_memory_and_on_disk() {
        assert_eq!(batches_until_due(64 * MIB, 64 * MIB, 1 << 20), 8);
        assert_eq!(batches_until_due(u64::MAX, MIB, 200), 256 * MIB / PAGE);
    }

    #[test]
    fn a_larger_state_allows_more_long_batches() {
        let mut policy = SnapshotPolicy::default();
        policy.note_work(WORK_REPEATED_MAX, true);
        assert!(policy.is_replay_slow(0) && !policy.is_replay_slow(1024 * MIB));
    }
}
