//! Rejects messages with implausibly high numbers.
//!
//! Ballots, slots and views count upwards. A member with damaged memory could send one near the
//! maximum. No node could count on from there, so no master would ever be elected again, even after
//! restarts. A node therefore ignores numbers beyond its horizon, which each message advances only
//! a little.

use crate::base::Slot;
use crate::base::limits::WALL_CLOCK_MICROS;
use crate::wire::{Durable, Message, highest_number, highest_slot};

/// Every number below is plausible. Counting this far takes centuries, but wrong wall clocks can
/// take log time there, in microseconds.
const ALWAYS: u64 = 1 << 58;
const _: () = assert!(WALL_CLOCK_MICROS.end <= ALWAYS / 8);

/// How far a number may exceed the highest before it. This is more than all elections of a cluster
/// that fails to elect for weeks. At a million messages per second, reaching the maximum takes
/// days.
const LEAP: u64 = 1 << 24;

/// The initial number of slots by which the log may grow between two messages. It doubles with each
/// refusal, so that a node that was away soon accepts the real length. A single message with a
/// wrong slot is never accepted, because a master would fill every slot before it.
const SLOTS_LEAP: u64 = 1 << 16;

/// The highest numbers that one node considers plausible.
#[derive(Clone, Copy, Debug)]
pub struct Horizon {
    numbers: u64,
    slots: u64,
    slots_leap: u64,
}

impl Horizon {
    /// The horizon of a node that has `memory` on disk.
    #[must_use]
    pub fn of(memory: &Durable) -> Self {
        let Durable { ballot, slot } = memory;
        let known = ballot.round.max(ballot.view.number()).max(slot.position());
        Self {
            numbers: known.max(ALWAYS).saturating_add(LEAP),
            slots: slot.position().saturating_add(SLOTS_LEAP),
            slots_leap: SLOTS_LEAP,
        }
    }

    /// Whether all numbers in `message` are plausible. A refusal advances the horizon a little.
    pub fn admits(&mut self, message: &Message) -> bool {
        let highest = highest_number(message);
        let is_in_sight = highest < self.numbers || mutant!(AnyNumberCounts);
        if highest.saturating_add(LEAP) > self.numbers {
            self.numbers = highest.min(self.numbers).saturating_add(LEAP);
        }
        is_in_sight
    }

    /// Whether the log length that `message` claims is plausible. A refusal advances the horizon.
    pub fn reaches(&mut self, message: &Message) -> bool {
        let highest = highest_slot(message);
        if highest == Slot::FIRST {
            // The message makes no claim about the log.
            return true;
        }
        let highest = highest.position();
        if highest < self.slots {
            self.slots = self.slots.max(highest.saturating_add(SLOTS_LEAP));
            // The leap shrinks gradually, because messages of lagging and current nodes can
            // alternate.
            self.slots_leap = (self.slots_leap / 2).max(SLOTS_LEAP);
            return true;
        }
        self.slots = self.slots.saturating_add(self.slots_leap);
        self.slots_leap = self.slots_leap.saturating_mul(2);
        mutant!(AnyNumberCounts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{Ballot, NodeId, View};
    use crate::wire::{Decision, Release};

    fn release(round: u64) -> Message {
        let ballot = Ballot { view: View::new(1), round, node: NodeId::new(2) };
        Message::Release(Release { ballot })
    }

    #[test]
    fn a_number_near_the_end_is_not_taken_and_others_are() {
        let mut horizon = Horizon::of(&Durable::NONE);
        for _ in 0..1000 {
            assert!(!horizon.admits(&release((1 << 62) - 1)));
        }
        assert!(horizon.admits(&release(7)));
        assert!(horizon.admits(&release(ALWAYS - 1)));
    }

    #[test]
    fn whoever_was_pushed_far_is_followed_step_by_step() {
        let far = ALWAYS + 10 * LEAP;
        let mut horizon = Horizon::of(&Durable::NONE);
        let refused = (0..100).take_while(|_| !horizon.admits(&release(far))).count();
        assert_eq!(refused, 10);
        assert!(horizon.admits(&release(far + 1)), "and counts on from there");
        let ballot = Ballot { view: View::new(1), round: far, node: NodeId::new(1) };
        let memory = Durable { ballot, ..Durable::NONE };
        assert!(Horizon::of(&memory).admits(&release(far + 1)), "also after a restart");
    }

    fn decision(slot: u64) -> Message {
        let ballot = Ballot { view: View::new(1), round: 1, node: NodeId::new(2) };
        Message::Decision(Decision { ballot, decided: Slot::new(slot) })
    }

    #[test]
    fn one_message_makes_the_log_no_longer_than_it_can_be() {
        let mut horizon = Horizon::of(&Durable::NONE);
        assert!(horizon.reaches(&decision(1)));
        assert!(!horizon.reaches(&decision(1 << 40)));
        assert!(horizon.reaches(&decision(2)));
        assert!(!horizon.reaches(&decision(1 << 40)));
    }

    #[test]
    fn who_was_away_for_long_believes_soon_how_long_the_log_is() {
        let mut horizon = Horizon::of(&Durable::NONE);
        let refused = (0..100).take_while(|_| !horizon.reaches(&decision(100_000_000))).count();
        assert_eq!(refused, 11);
        assert!(horizon.reaches(&decision(100_000_000 + SLOTS_LEAP - 1)));
    }

    #[test]
    fn what_says_nothing_of_the_log_keeps_nobody_from_that() {
        let mut horizon = Horizon::of(&Durable::NONE);
        let far = decision(1_000_000_000_000);
        let refused = (0..100).take_while(|_| {
            assert!(horizon.reaches(&release(1)));
            !horizon.reaches(&far)
        });
        assert!(refused.count() < 30);
    }
}
