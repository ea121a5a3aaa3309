//! Remembers how far the log was decided a moment ago, to judge a distant observer (M6).
//!
//! Under load, a quorum nearby decides many slots while one travels to such an observer and its
//! reply returns. It keeps up, but is never within a few slots of the present.

use alloc::collections::VecDeque;

use crate::base::limits::ROUND_TRIP_MAX;
use crate::base::{Instant, Slot, Span};

/// Below this round trip, no more slots are on their way than an observer may lack anyway.
const DISTANT: Span = Span::from_millis(5);

/// The master's watermark at each recent heartbeat.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct History(VecDeque<(Instant, Slot)>);

impl History {
    /// Records the watermark, if the `farthest` peer is distant.
    pub(super) fn note(&mut self, now: Instant, decided: Slot, farthest: Span) {
        if farthest < DISTANT {
            return self.0.clear();
        }
        let kept = Span::ZERO.with_round_trips(1, ROUND_TRIP_MAX);
        while self.0.front().is_some_and(|(at, _)| now.since(*at) > kept) {
            self.0.pop_front();
        }
        self.0.push_back((now, decided));
    }

    /// The watermark that a node with this `round_trip` has had time to confirm, if it is distant.
    pub(super) fn before(&self, now: Instant, round_trip: Span) -> Option<Slot> {
        let needed = Span::ZERO.with_round_trips(1, round_trip);
        let then = self.0.iter().rfind(|(at, _)| now.since(*at) >= needed);
        then.filter(|_| round_trip >= DISTANT).map(|(_, decided)| *decided)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_distant_node_is_measured_by_an_earlier_watermark() {
        let at = |milliseconds| Instant::from_nanos(0).after(Span::from_millis(milliseconds));
        let mut history = History::default();
        for time in (100..=1000).step_by(100) {
            history.note(at(time), Slot::new(time), Span::from_millis(600));
        }
        let before = |round_trip| history.before(at(1000), Span::from_millis(round_trip));
        assert_eq!([1, 80, 600].map(before), [None, Some(Slot::new(800)), None]);
    }
}
