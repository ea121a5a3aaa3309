//! Limits the bulk data in the network, so that heartbeats do not queue behind it.
//!
//! Every network path has a queue, which a sender fills if it sends all that the path accepts. The
//! window therefore measures queueing delay: the round trip beyond the shortest recent one. It
//! grows while there is hardly any delay, and shrinks when there is too much.

use warlock_paxos::{Instant, Span};

use crate::util::log_window::{SLOWEST_RATE, carried, rate};

/// Above this delay the window shrinks. Heartbeats can take as long again before a node is missed.
const DELAY_MAX: Span = Span::from_millis(50);

/// Below this delay the window grows.
const DELAY_MIN: Span = Span::from_millis(15);

/// The most by which both delays are longer on a long link. Data arrives there in larger bursts,
/// and a follower's writes queue in both directions.
const SLACK_MAX: Span = Span::from_millis(60);

/// Bytes per second that a window starts with. The kernel doubles the size of a buffer.
const FIRST_RATE: u64 = SLOWEST_RATE / 2;

/// The send window of one network path, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct SendWindow {
    least: usize,
    first: usize,
    most: usize,
    bytes: usize,
    /// What the way took of late when little was on it.
    quickest: Option<Span>,
    /// When the last round trip ended, and the bytes that were sent since.
    sent: (Option<Instant>, usize),
    /// The highest recent rate, in bytes per second.
    rate: u64,
}

impl SendWindow {
    /// A window that starts at `first` bytes, and stays between `least` and `most`.
    #[must_use]
    pub const fn new(least: usize, first: usize, most: usize) -> Self {
        let (bytes, sent) = (first, (None, 0));
        Self { least, first, most, bytes, quickest: None, sent, rate: 0 }
    }

    /// How much may be on its way.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records that so many bytes were sent.
    pub const fn note_sent(&mut self, bytes: usize) {
        self.sent.1 = self.sent.1.saturating_add(bytes);
    }

    /// Takes note of how long something small took there and back.
    pub fn note_round_trip(&mut self, now: Instant, took: Span) {
        let (since, sent) = std::mem::replace(&mut self.sent, (Some(now), 0));
        // Replies that arrive together say nothing about the rate.
        let span = since.map_or(took, |since| now.since(since)).max(took).max(DELAY_MIN);
        self.rate = rate(sent, span).max(self.rate - self.rate / 16);
        // A route may become longer. That is certain only if this window has caused no queue.
        let aged = |quickest: Span| match (sent < self.least / 2, self.bytes) {
            (true, _) => quickest.plus(quickest.per_mille(125).max(DELAY_MIN)),
            (false, bytes) if bytes == self.least => quickest.plus(Span::from_millis(1)),
            (false, _) => quickest,
        };
        let quickest = self.quickest.map_or(took, |quickest| took.min(aged(quickest)));
        self.quickest = Some(quickest);
        let delay = Span::from_nanos(took.nanos() - quickest.nanos());
        // The bandwidth-delay product. It bounds the queue, whose length is known only late.
        let slack = quickest.per_mille(750).min(SLACK_MAX);
        let horizon = quickest.plus(DELAY_MIN).plus(slack);
        let product = carried(self.rate, horizon);
        let first = self.first.max(carried(FIRST_RATE, quickest));
        let bytes = if delay > DELAY_MAX.plus(slack) {
            let kept = 1000 * horizon.nanos() / took.nanos();
            carried(self.bytes as u64, Span::from_millis(kept.max(500)))
        } else if delay < DELAY_MIN.plus(slack.per_mille(667)) {
            (2 * self.bytes).min(product.max(first))
        } else {
            self.bytes.min(product.max(first))
        };
        self.bytes = bytes.clamp(self.least, self.most);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1024;
    const HEARTBEAT: Span = Span::from_millis(100);

    struct Path(SendWindow, Instant);

    impl Path {
        fn new() -> Self {
            Self(SendWindow::new(16 * KIB, 32 * KIB, 16_384 * KIB), Instant::from_nanos(0))
        }

        /// Has so many heartbeats take `took_ms` while `sent` bytes leave between two of them.
        fn beat(&mut self, times: usize, took_ms: u64, sent: usize) -> usize {
            for _ in 0..times {
                self.1 = self.1.after(HEARTBEAT);
                self.0.note_sent(sent);
                self.0.note_round_trip(self.1, Span::from_millis(took_ms));
            }
            self.0.bytes()
        }
    }

    #[test]
    fn the_window_grows_to_the_product_while_nothing_is_delayed() {
        let mut path = Path::new();
        assert_eq!(path.beat(1, 85, 0), 53_125, "what the slowest link needs");
        assert_eq!(path.beat(1, 85, 1_000_000), 106_250);
        assert_eq!(path.beat(9, 150, 1_000_000), 106_250, "a short queue");
        assert_eq!(path.beat(9, 85, 1_000_000), 1_600_000);
        assert_eq!(path.beat(20, 85, usize::MAX), 16_384 * KIB);
    }

    #[test]
    fn a_queue_shrinks_the_window_and_never_counts_as_distance() {
        let mut path = Path::new();
        path.beat(9, 85, 1_000_000);
        assert_eq!(path.beat(9000, 150, 1_500_000), 1_600_000);
        assert_eq!(path.beat(1, 200, 1_000_000), 1_280_000);
        assert_eq!(path.beat(1, 900, 1_000_000), 640_000);
        assert_eq!(path.beat(9, 900, 1_000_000), 16 * KIB);
    }

    #[test]
    fn a_short_pause_keeps_the_window_and_a_long_one_does_not() {
        let mut path = Path::new();
        path.beat(20, 1, 10_000_000);
        assert!(path.beat(3, 1, 0) > 1_000_000);
        assert_eq!(path.beat(100, 1, 0), 32 * KIB);
    }

    #[test]
    fn a_longer_route_is_learned_at_rest_and_under_load() {
        for (times, sent) in [(6, 0), (100, 100_000)] {
            let mut path = Path::new();
            path.beat(1, 1, 0);
            path.beat(times, 85, sent);
            assert!(path.beat(9, 85, 1_000_000) > 700_000, "{sent}");
        }
    }
}
