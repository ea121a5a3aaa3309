//! Which numbers a node believes that it may hear.
//!
//! Ballots, slots and views are counted, each from the one before. A member with a damaged memory
//! can name one that is near the end of all numbers: then nobody could count on from there, and no
//! master would ever be elected again, whoever starts anew. So a number that nobody can have come
//! to is not taken, and how far all have come grows by little with each message.

use crate::base::ids::Slot;
use crate::base::limits::WALL_CLOCK_MICROS;
use crate::wire::boots::Durable;
use crate::wire::codec::{highest_number, highest_slot};
use crate::wire::message::Message;

/// Below this every number is taken: it takes centuries to count so far, and wrong wall clocks may
/// take log time there, in microseconds.
const ALWAYS: u64 = 1 << 58;
const _: () = assert!(WALL_CLOCK_MICROS.end <= ALWAYS / 8);

/// By so much a number may be ahead of the highest before it: more than all elections of a cluster
/// that fails to elect anybody for weeks. At a million messages a second it takes days to come to
/// the end of all numbers.
const LEAP: u64 = 1 << 24;

/// By so many slots the log may be longer than it was a message ago, at first: whoever was away
/// does not believe at once how long it is, and each time takes twice as much for possible. One
/// message with a wrong slot is never believed: a master would fill all slots before it.
const SLOTS_LEAP: u64 = 1 << 16;

/// The end of what one node believes.
#[derive(Clone, Copy, Debug)]
pub struct Horizon {
    numbers: u64,
    slots: u64,
    slots_leap: u64,
}

impl Horizon {
    /// That of a node which has this on disk.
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

    /// Whether all numbers of a message can be true. If not, they are a little later.
    pub fn admits(&mut self, message: &Message) -> bool {
        let highest = highest_number(message);
        let is_in_sight = highest < self.numbers || mutant!(AnyNumberCounts);
        if highest.saturating_add(LEAP) > self.numbers {
            self.numbers = highest.min(self.numbers).saturating_add(LEAP);
        }
        is_in_sight
    }

    /// Whether the log can be as long as a message says. If not, it can a little later.
    pub fn reaches(&mut self, message: &Message) -> bool {
        let highest = highest_slot(message);
        if highest == Slot::FIRST {
            // It says nothing of that.
            return true;
        }
        let highest = highest.position();
        if highest < self.slots {
            self.slots = self.slots.max(highest.saturating_add(SLOTS_LEAP));
            // Not at once as at first: others who were away may speak between those who were not.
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
    use crate::base::ids::{Ballot, NodeId, View};
    use crate::wire::message::{Decision, Release};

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
