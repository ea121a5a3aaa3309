//! Spreads the slots of the window over a round, if members are at other sites.
//!
//! Slots that are used as soon as they are free leave in a burst, and the commands behind them wait
//! for most of a round. Spread evenly, they let a command wait for an eighth of it at most. The
//! window keeps its number of slots (W1), so the batches grow with the bandwidth-delay product.

use crate::base::limits::{FAR, FAR_BATCH_BYTES_MIN, WINDOW_MAX, WINDOW_MIN};
use crate::base::{Instant, Span};

/// The number of slots over which everything that is queued or in flight is spread. It is less
/// than the window, so that a backlog shrinks.
const SLOTS_FILLED: usize = 6;

/// When the next slot may be used, and how large it is.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Pace {
    /// The round trip to the farthest member, if that is at another site.
    distance: Option<Span>,
    /// The moving average of the time from proposing a slot to applying it.
    round: Option<Span>,
    opened_at: Option<Instant>,
    /// When a queued batch has its turn.
    due_at: Option<Instant>,
}

impl Pace {
    /// Sets the round trip to the farthest member. Within one site this part does nothing.
    pub(super) fn set_distance(&mut self, distance: Span) {
        match distance >= FAR {
            true => self.distance = Some(distance),
            false => *self = Self::default(),
        }
    }

    /// Records that a slot was applied so long after it was proposed.
    pub(super) fn note_round(&mut self, took: Span) {
        // Anything longer is a pause, which must not slow down the slots after it.
        let Some(took) = self.distance.map(|it| took.min(it.plus(it))) else { return };
        let mean = |mean: Span| mean.per_mille(750).plus(took.per_mille(250));
        self.round = Some(self.round.map_or(took, mean));
    }

    /// Whether a batch may have a slot now, beside those `in_flight`. If not, a timeout follows.
    pub(super) fn admits(&mut self, now: Instant, in_flight: u64) -> bool {
        let Some(round) = self.long_round() else { return true };
        let gap = Span::from_nanos(round.nanos() / WINDOW_MAX);
        let due_at = self.opened_at.filter(|_| in_flight >= WINDOW_MIN).map(|at| at.after(gap));
        if !self.awaits(now, due_at) {
            self.opened_at = Some(now);
        }
        self.due_at.is_none()
    }

    /// Whether `due_at` is still to come. If so, a timeout follows.
    pub(super) fn awaits(&mut self, now: Instant, due_at: Option<Instant>) -> bool {
        self.due_at = due_at.filter(|&at| now < at);
        self.due_at.is_some()
    }

    /// Cancels the timeout.
    pub(super) const fn cancel(&mut self) {
        self.due_at = None;
    }

    pub(super) const fn next_timeout(&self) -> Option<Instant> {
        self.due_at
    }

    /// Whether slots are spread: a round has to leave the site.
    pub(super) fn is_spreading(&self) -> bool {
        self.long_round().is_some()
    }

    /// The bytes after which a batch is full, if so many are queued or in flight.
    pub(super) fn batch_bytes(&self, outstanding: usize) -> Option<usize> {
        self.long_round().map(|_| (outstanding / SLOTS_FILLED).max(FAR_BATCH_BYTES_MIN))
    }

    fn long_round(&self) -> Option<Span> {
        self.round.filter(|&round| round >= FAR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn pace(distance_ms: u64, round_ms: u64) -> Pace {
        let mut pace = Pace::default();
        pace.set_distance(Span::from_millis(distance_ms));
        pace.note_round(Span::from_millis(round_ms));
        pace
    }

    #[test]
    fn slots_beyond_the_first_two_are_an_eighth_of_a_round_apart() {
        let mut pace = pace(80, 80);
        assert!(pace.admits(at(0), 0) && pace.admits(at(1), 1));
        assert!(!pace.admits(at(2), 2));
        assert_eq!(pace.next_timeout(), Some(at(11)));
        assert!(pace.admits(at(11), 2));
        assert_eq!(pace.next_timeout(), None);
    }

    #[test]
    fn neither_a_slow_disk_nor_a_distant_minority_spreads_slots() {
        for mut pace in [pace(1, 80), pace(80, 1)] {
            assert!((0..WINDOW_MAX).all(|in_flight| pace.admits(at(0), in_flight)));
            assert_eq!(pace.batch_bytes(1 << 30), None);
        }
    }
}
