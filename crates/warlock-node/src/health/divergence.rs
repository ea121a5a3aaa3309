//! Schedules the comparison of state digests, and fences a state that differs from its peers'.

use std::mem;

use warlock_paxos::{Instant, LogTime, Slot, Span};

/// Replicas compare digests at the first slot of each such interval of log time, which is the same
/// slot on all of them, and at the end of an idle log. In microseconds.
const DIGEST_INTERVAL: u64 = 1_000_000;

/// How long a fenced node waits before it recomputes its state without knowing that this helps.
const FENCED_MAX: Span = Span::from_millis(30_000);

/// Tracks whether the state of this node can be trusted.
#[derive(Debug, Default)]
pub(crate) struct Divergence {
    /// The slot of the last digest that was reported to the leader.
    reported: Option<Slot>,
    /// The applied watermark at the last tick.
    seen: Option<Slot>,
    /// Since when the state is known or suspected to be wrong, and is not served.
    fenced: Option<Instant>,
    is_restarting: bool,
}

impl Divergence {
    /// Whether a digest is due after a batch that moved the log time from `before` to `after`.
    pub(crate) const fn is_due_between(before: LogTime, after: LogTime) -> bool {
        before.micros() / DIGEST_INTERVAL != after.micros() / DIGEST_INTERVAL
    }

    /// Whether a digest is due because nothing was applied since the last tick.
    pub(crate) fn is_due_at_tick(&mut self, applied: Slot) -> bool {
        self.seen.replace(applied) == Some(applied) && self.reported != Some(applied)
    }

    pub(crate) const fn note_reported(&mut self, applied: Slot) {
        self.reported = Some(applied);
    }

    /// Fences the state, and returns whether the node should recompute it from its disk.
    ///
    /// A state that was `right` at some slot since the start was damaged in memory. Recomputing
    /// fixes it, unless the snapshot, which `covers` the slots below, was taken after that slot.
    /// Otherwise the disk is wrong too, and only peers can help. A node that stays fenced restarts
    /// even so: its memory may have been damaged right after the start.
    pub(crate) fn fence(&mut self, now: Instant, right: Option<Slot>, covers: Slot) -> bool {
        let since = *self.fenced.get_or_insert(now);
        right.is_some_and(|right| covers <= right) || now.since(since) > FENCED_MAX
    }

    pub(crate) const fn unfence(&mut self) {
        self.fenced = None;
    }

    /// Records the decision to restart. Returns false if it was taken before.
    pub(crate) const fn begin_restart(&mut self) -> bool {
        !mem::replace(&mut self.is_restarting, true)
    }

    pub(crate) const fn is_fenced(&self) -> bool {
        self.fenced.is_some()
    }
}
