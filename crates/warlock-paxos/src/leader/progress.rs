//! Tracks how far the local replica has applied the log, and whether it still advances.

use crate::base::{Instant, Slot, Span};

/// The progress of the local replica, as it was reported to the leader.
#[derive(Clone, Debug, Hash)]
pub(super) struct ApplyProgress {
    applied: Slot,
    advanced_at: Instant,
    /// A slow batch is being applied.
    is_applying: bool,
}

impl ApplyProgress {
    pub(super) const fn new(applied: Slot, now: Instant) -> Self {
        Self { applied, advanced_at: now, is_applying: false }
    }

    pub(super) const fn note_applied(&mut self, now: Instant, applied: Slot) {
        (self.applied, self.advanced_at) = (applied, now);
    }

    pub(super) const fn note_applying(&mut self, now: Instant, is_applying: bool) {
        (self.is_applying, self.advanced_at) = (is_applying, now);
    }

    /// Every slot below is applied.
    pub(super) const fn applied(&self) -> Slot {
        self.applied
    }

    /// Whether the replica has been idle for `limit`, not counting the time before `since`.
    pub(super) fn is_stalled(&self, now: Instant, since: Instant, limit: Span) -> bool {
        !self.is_applying && now >= since.max(self.advanced_at).after(limit)
    }
}
