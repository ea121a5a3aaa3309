//! The acceptor's positions in the log. Each is exclusive: it describes every slot below it.

use crate::base::Slot;

/// How far the log is decided, recorded as decided, and held.
///
/// The decided watermark reaches the disk in steps: `recorded <= written <= decided`.
#[derive(Clone, Debug, Hash)]
pub(super) struct Watermarks {
    /// Decided, and the newest record of each slot is the decided content.
    decided: Slot,
    /// The watermark found on disk at startup. The records below it may be damaged.
    known: Slot,
    /// The last watermark that was handed to the disk.
    written: Slot,
    /// A watermark that is durable, although a later one may be durable too.
    recorded: Slot,
    /// The watermark that is durable after this many further persists.
    recording: (Slot, u64),
    /// Durable once all outstanding persists are: recorded as decided, or accepted under the
    /// current ballot. An accept under an older ballot does not count, and M3 depends on that.
    held: Slot,
    /// The part of `held` that is already durable.
    held_durably: Slot,
}

impl Watermarks {
    pub(super) const fn new(decided: Slot, known: Slot) -> Self {
        Self {
            decided,
            known,
            written: decided,
            recorded: decided,
            recording: (decided, 0),
            held: decided,
            held_durably: decided,
        }
    }

    /// Raises the decided watermark. Returns whether the slots below it are held only once the
    /// watermark is written, which the caller must then do.
    #[must_use]
    pub(super) fn decide(&mut self, slot: Slot) -> bool {
        assert!(slot >= self.decided, "P5: decided would fall from {} to {slot}", self.decided);
        let must_write = self.held < slot;
        (self.decided, self.held) = (slot, self.held.max(slot));
        must_write
    }

    /// Raises every position to `slot`, which a durable snapshot covers.
    pub(super) fn install(&mut self, slot: Slot) {
        let Self { decided, written, recorded, held, held_durably, .. } = self;
        for position in [decided, written, recorded, held, held_durably] {
            *position = slot.max(*position);
        }
    }

    /// The decided watermark if it is not yet written, which the caller must then do.
    pub(super) fn take_unwritten(&mut self) -> Option<Slot> {
        assert!(self.written <= self.decided, "P5: {} is written but not decided", self.written);
        (core::mem::replace(&mut self.written, self.decided) < self.decided).then_some(self.decided)
    }

    /// Advances `held` over the slots that are accepted under the current ballot.
    pub(super) fn extend_held(&mut self, is_accepted: impl Fn(Slot) -> bool) {
        while is_accepted(self.held) {
            self.held = self.held.next();
        }
    }

    /// Stops counting accepted slots as held, because the new ballot may replace their content.
    pub(super) fn note_new_ballot(&mut self) {
        self.held = self.held.min(self.written);
        self.held_durably = Slot::FIRST;
    }

    /// Records that `synced` persists have become durable, and `outstanding` remain.
    pub(super) fn note_synced(&mut self, synced: u64, outstanding: u64) {
        if outstanding == 0 {
            self.held_durably = self.held;
        }
        let (slot, left) = self.recording;
        self.recording = (slot, left.saturating_sub(synced));
        if left <= synced {
            self.recorded = self.recorded.max(slot);
            self.recording = (self.written, outstanding);
        }
        assert!(self.recorded <= self.written, "P1: {} is durable but not written", self.recorded);
    }

    /// The durable watermark. `is_synced` is whether no persist is outstanding.
    pub(super) const fn recorded(&self, is_synced: bool) -> Slot {
        if is_synced { self.written } else { self.recorded }
    }

    pub(super) const fn decided(&self) -> Slot {
        self.decided
    }

    pub(super) const fn known(&self) -> Slot {
        self.known
    }

    pub(super) const fn held(&self) -> Slot {
        self.held
    }

    pub(super) const fn held_durably(&self) -> Slot {
        self.held_durably
    }
}
