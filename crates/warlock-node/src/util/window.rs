//! Limits the bulk data in flight, so that small messages do not queue behind it.
//!
//! Every network path has a queue, which a sender fills if it sends all that the path accepts. The
//! window therefore measures queueing delay: the round trip beyond the shortest recent one. It
//! grows while there is hardly any delay, and shrinks when there is too much.

use warlock_paxos::Span;

/// Above this delay the window shrinks. Heartbeats can take as long again before a node is missed.
const DELAY_MAX: Span = Span::from_millis(50);

/// Below this delay the window grows.
const DELAY_MIN: Span = Span::from_millis(15);

/// The send window of one network path, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct SendWindow {
    least: usize,
    first: usize,
    most: usize,
    bytes: usize,
    /// What the way took of late when little was on it.
    quickest: Option<Span>,
    was_full: bool,
}

impl SendWindow {
    /// A window that starts at `first` bytes, and stays between `least` and `most`.
    #[must_use]
    pub const fn new(least: usize, first: usize, most: usize) -> Self {
        Self { least, first, most, bytes: first, quickest: None, was_full: false }
    }

    /// How much may be on its way.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// What the way took of late at best, if anything has gone it.
    #[must_use]
    pub const fn quickest(&self) -> Option<Span> {
        self.quickest
    }

    /// Takes note that more was to be sent than there was room for.
    pub const fn note_full(&mut self) {
        self.was_full = true;
    }

    /// Takes note of how long something small took there and back.
    pub fn note_round_trip(&mut self, took: Span) {
        // A way may become longer, so that the quickest time is forgotten little by little.
        let forgotten = |quickest: Span| quickest.plus(quickest.per_mille(4));
        let quickest = self.quickest.map_or(took, |quickest| took.min(forgotten(quickest)));
        self.quickest = Some(quickest);
        let delay = Span::from_nanos(took.nanos() - quickest.nanos());
        let was_full = std::mem::take(&mut self.was_full);
        if delay > DELAY_MAX {
            self.bytes = (self.bytes / 2).max(self.least);
        } else if !was_full {
            // Nothing is known of how more would do by now.
            self.bytes = self.bytes.min(self.first);
        } else if delay < DELAY_MIN {
            self.bytes = (self.bytes * 2).min(self.most);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUICK: Span = Span::from_millis(3);

    fn room() -> SendWindow {
        SendWindow::new(16, 32, 1000)
    }

    fn full(room: &mut SendWindow, took: Span, times: usize) -> usize {
        for _ in 0..times {
            room.note_full();
            room.note_round_trip(took);
        }
        room.bytes()
    }

    #[test]
    fn there_is_more_room_while_nothing_is_delayed() {
        let mut room = room();
        assert_eq!(full(&mut room, QUICK, 1), 64);
        assert_eq!(full(&mut room, QUICK, 9), 1000);
        assert_eq!(full(&mut room, QUICK.plus(DELAY_MIN), 9), 1000);
        assert_eq!(full(&mut room, QUICK.plus(DELAY_MAX).plus(DELAY_MIN), 1), 500);
        assert_eq!(full(&mut room, QUICK.plus(DELAY_MAX).plus(DELAY_MIN), 9), 16);
    }

    #[test]
    fn what_comes_after_a_pause_begins_with_little() {
        let mut room = room();
        full(&mut room, QUICK, 9);
        room.note_round_trip(QUICK);
        assert_eq!(room.bytes(), 32);
    }

    #[test]
    fn a_long_way_is_no_delay() {
        let (mut room, far) = (room(), Span::from_millis(200));
        assert_eq!(full(&mut room, far, 9), 1000);
        full(&mut room, QUICK, 1);
        assert_eq!(full(&mut room, far, 9), 16);
        assert_eq!(full(&mut room, far, 2000), 1000, "the way has become longer");
    }
}
