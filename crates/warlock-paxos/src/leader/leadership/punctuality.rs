//! Judges whether a holder keeps up with the log, so that a dead, hung or slow one delays writes
//! only once (R8). Safety does not depend on it.

use crate::base::limits::{HOLDER_PAUSE_DOUBLINGS_MAX, HOLDER_PAUSE_FORGOTTEN};
use crate::base::{Instant, Slot, Span};

/// How far one node holds the log, and how it has kept up.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Punctuality {
    held: Slot,
    /// The slots below this one have been chosen since this instant, and some are not held.
    owed: Option<(Slot, Instant)>,
    /// Since when the node has been in time for every slot.
    level_since: Option<Instant>,
    /// How often it has lately kept writes waiting.
    delays: u32,
}

impl Punctuality {
    pub(super) const NEW: Self =
        Self { held: Slot::FIRST, owed: None, level_since: None, delays: 0 };

    /// The record of the node's next process, which inherits only the delays.
    pub(super) const fn restarted(self) -> Self {
        Self { delays: self.delays, ..Self::NEW }
    }

    /// Records that the highest chosen slot is the one before `chosen`.
    pub(super) fn note_chosen(&mut self, now: Instant, chosen: Slot) {
        if self.held < chosen {
            self.owed.get_or_insert((chosen, now));
        }
    }

    /// Records a report. It is in time if it comes within `patience` of the choice.
    pub(super) fn note_held(&mut self, now: Instant, held: Slot, chosen: Slot, patience: Span) {
        let (held, is_late) = (self.held.max(held), self.waited(now) > patience);
        self.held = held;
        let has_paid = self.owed.take_if(|(slot, _)| held >= *slot).is_some();
        if held >= chosen || (has_paid && !is_late) {
            self.level_since.get_or_insert(now);
        }
        self.note_chosen(now, chosen);
    }

    /// Ends the node's good standing if it is late. If writes have waited for it, because it
    /// `is_leased`, its pause grows and is returned.
    pub(super) fn review(
        &mut self,
        now: Instant,
        patience: Span,
        lease: Span,
        is_leased: bool,
    ) -> Option<Span> {
        let is_late = self.waited(now) > patience;
        let since = self.level_since.take_if(|_| is_late).filter(|_| is_leased)?;
        let is_forgotten = now.since(since) >= lease.per_mille(1000 * HOLDER_PAUSE_FORGOTTEN);
        let before = if is_forgotten { 0 } else { self.delays };
        self.delays = HOLDER_PAUSE_DOUBLINGS_MAX.min(before + 1);
        Some(self.pause(lease))
    }

    /// Whether the node has kept up for long enough to be granted a lease.
    pub(super) fn is_fit(&self, now: Instant, lease: Span) -> bool {
        self.level_since.is_some_and(|since| now.since(since) >= self.pause(lease))
    }

    /// For how long the node has lacked a chosen slot.
    pub(super) fn waited(&self, now: Instant) -> Span {
        self.owed.map_or(Span::ZERO, |(_, since)| now.since(since))
    }

    pub(super) const fn held(&self) -> Slot {
        self.held
    }

    const fn pause(&self, lease: Span) -> Span {
        if self.delays == 0 { Span::ZERO } else { lease.per_mille(1000 << self.delays) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Span = Span::from_millis(500);
    const PATIENCE: Span = Span::from_millis(250);

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    #[test]
    fn a_node_that_is_catching_up_is_not_fit() {
        let mut record = Punctuality::NEW;
        record.note_held(at(0), Slot::new(5), Slot::new(100), PATIENCE);
        assert!(!record.is_fit(at(0), LEASE));
        record.note_held(at(300), Slot::new(100), Slot::new(120), PATIENCE);
        assert!(!record.is_fit(at(300), LEASE));
        record.note_held(at(380), Slot::new(120), Slot::new(125), PATIENCE);
        assert!(record.is_fit(at(380), LEASE), "it is always a round trip behind a busy log");
    }

    #[test]
    fn each_delay_doubles_the_pause_until_it_is_forgotten() {
        let (mut record, mut time, mut slot) = (Punctuality::NEW, 0, Slot::new(10));
        let mut delay_after = |level: u64| {
            record.note_held(at(time), slot, slot, PATIENCE);
            (time, slot) = (time + level, slot.next());
            assert!(record.is_fit(at(time), LEASE));
            record.note_chosen(at(time), slot);
            assert_eq!(record.review(at(time + 250), PATIENCE, LEASE, true), None);
            time += 251;
            let pause = record.review(at(time), PATIENCE, LEASE, true).unwrap();
            assert_eq!(record.review(at(time), PATIENCE, LEASE, true), None, "it counts once");
            let mut back = record.restarted();
            back.note_held(at(time), slot, slot, PATIENCE);
            assert!(!back.is_fit(at(time + pause.millis() - 1), LEASE));
            pause.millis()
        };
        let pauses = [0, 1000, 2000, 4000, 8000, 16_000, 32_000, 64_000].map(&mut delay_after);
        assert_eq!(pauses, [1000, 2000, 4000, 8000, 16_000, 32_000, 32_000, 1000]);
    }
}
