//! Limits the bulk data that a node has in the log, so that small writes do not queue behind it.
//!
//! The window is the measured rate of the log times the round of a write that meets no queue: the
//! bandwidth-delay product. A margin on top keeps the links busy, and is what others wait for.
//!
//! That round is at least the round trips to the master and to a quorum, as heartbeats measure
//! them, so a longer route is not mistaken for a queue. Neither rises while the node sends much, so
//! a queue is not mistaken for a longer route.

use warlock_paxos::limits::FAR;
use warlock_paxos::{Instant, Span};

/// Bytes per second of the slowest links that are supported: 10 Mbit/s.
pub(crate) const SLOWEST_RATE: u64 = 1_250_000;

/// The queue that the window aims at, in addition to a quarter of the round.
const MARGIN: Span = Span::from_millis(30);

/// Bytes on top of the product. They make senders that share a link converge to equal shares.
const SHARE_BYTES: usize = 8 * 1024;

/// A window that was not full for so long starts again, because the links may have changed.
const REMEMBERED: Span = Span::from_millis(2000);

/// The bytes that may be on their way through the log. It is adjusted once per round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogWindow {
    least: usize,
    first: usize,
    most: usize,
    bytes: usize,
    /// The round trips between nodes that a write needs.
    distance: Span,
    /// The shortest recent time from sending to the answer.
    quickest: Option<Span>,
    round: Round,
    /// The rate of the last round in which the window was full, in bytes per second.
    rate: u64,
    full_at: Instant,
}

/// What was measured since the last adjustment.
#[derive(Clone, Copy, Debug)]
struct Round {
    began: Instant,
    quickest: Option<Span>,
    rate: u64,
    was_full: bool,
}

impl Round {
    const fn new(began: Instant) -> Self {
        Self { began, quickest: None, rate: 0, was_full: false }
    }
}

impl LogWindow {
    /// A window that starts at `first` bytes, and stays between `least` and `most`.
    pub(crate) const fn new(least: usize, first: usize, most: usize) -> Self {
        let start = Instant::from_nanos(0);
        Self {
            least,
            first,
            most,
            bytes: first,
            distance: Span::ZERO,
            quickest: None,
            round: Round::new(start),
            rate: 0,
            full_at: start,
        }
    }

    /// Sets the round trips that a write needs. A longer route thus never counts as a queue.
    pub(crate) const fn set_distance(&mut self, distance: Span) {
        self.distance = distance;
    }

    /// Replaces the first and the largest size. Far from the other nodes, the first is at least
    /// what the slowest link carries in two rounds.
    pub(crate) fn set_limits(&mut self, first: usize, most: usize) {
        let first = first.max(carried(2 * SLOWEST_RATE, self.distance())).min(most);
        let is_fresh = self.rate == 0;
        self.bytes = if is_fresh { first } else { self.bytes.min(most) };
        (self.first, self.most) = (first, most);
    }

    /// Records that more was to be sent than there was room for.
    pub(crate) const fn note_full(&mut self) {
        self.round.was_full = true;
    }

    /// Starts again if the window has not been full for a while.
    pub(crate) fn expire(&mut self, now: Instant) {
        if self.rate > 0 && now.since(self.full_at) > REMEMBERED {
            (self.bytes, self.rate, self.round) = (self.first, 0, Round::new(now));
        }
    }

    /// Records the answer to what was `sent` while, with itself, so many bytes were in flight.
    pub(crate) fn note_answer(&mut self, now: Instant, sent: Instant, in_flight: usize) {
        let took = now.since(sent);
        let shortest = self.round.quickest.map_or(took, |it| it.min(took));
        self.round.quickest = Some(shortest);
        self.round.rate = self.round.rate.max(rate(in_flight, took));
        if sent < self.round.began {
            return;
        }
        let Round { rate, was_full, .. } = std::mem::replace(&mut self.round, Round::new(now));
        // A disk may become slower. Under load that cannot be told from this window's own queue.
        let aged = |it: Span| if was_full { it } else { it.plus(it.per_mille(4)) };
        self.quickest = Some(self.quickest.map_or(shortest, |it| aged(it).min(shortest)));
        if !was_full {
            return;
        }
        let (base, margin) = (self.base(), self.margin());
        let has_queue = shortest > base.plus(margin.per_mille(400));
        let ahead = match (has_queue, rate > self.rate + self.rate / 4) {
            (true, _) => Span::ZERO,
            (false, false) => base,
            // The rate is that of the previous, smaller window.
            (false, true) => base.plus(base),
        };
        let horizon = base.plus(margin.max(ahead));
        // One slow round may have met a pause of a process or a disk.
        let wanted = carried(rate.max(self.rate), horizon).saturating_add(SHARE_BYTES);
        self.bytes = wanted.min(2 * self.bytes).clamp(self.least, self.most);
        (self.rate, self.full_at) = (rate.max(1), now);
    }

    /// How much may be in flight.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The shortest recent time from sending to the answer.
    #[cfg(test)]
    pub(crate) const fn quickest(&self) -> Option<Span> {
        self.quickest
    }

    /// The round trips that a write needs; zero within one site.
    pub(crate) fn distance(&self) -> Span {
        if self.is_far() { self.distance } else { Span::ZERO }
    }

    /// Whether a write has to leave the site.
    pub(crate) fn is_far(&self) -> bool {
        self.distance >= FAR
    }

    /// The bytes per second that the log took from the full window; zero if that is not known.
    pub(crate) const fn rate(&self) -> u64 {
        self.rate
    }

    /// The bytes that leave together, at most `most`. A node passes data on only when all of it has
    /// arrived, so far from the others a window must be in several pieces.
    pub(crate) fn piece(&self, most: usize) -> usize {
        if self.is_far() { (self.bytes / 8).max(2 * SHARE_BYTES).min(most) } else { most }
    }

    fn base(&self) -> Span {
        self.quickest.unwrap_or(Span::ZERO).max(self.distance)
    }

    fn margin(&self) -> Span {
        MARGIN.plus(self.base().per_mille(250))
    }
}

/// The bytes per second if `bytes` take `span`.
pub(crate) fn rate(bytes: usize, span: Span) -> u64 {
    (bytes as u64).saturating_mul(1_000_000) / (span.nanos() / 1000).max(1)
}

/// The bytes that pass in `span` at `rate` bytes per second.
pub(crate) fn carried(rate: u64, span: Span) -> usize {
    usize::try_from(rate.saturating_mul(span.nanos() / 1000) / 1_000_000).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const KIB: usize = 1024;
    const MBIT: u64 = 125_000;

    /// A sender that always has more, on a link with a queue without end.
    struct Flow {
        window: LogWindow,
        now: Instant,
        link_free_at: Instant,
        /// When a piece is answered, when it was sent, its bytes, and those in flight with it.
        pieces: VecDeque<(Instant, Instant, usize, usize)>,
    }

    impl Flow {
        fn new() -> Self {
            let (window, now) =
                (LogWindow::new(64 * KIB, 256 * KIB, 1 << 26), Instant::from_nanos(0));
            Self { window, now, link_free_at: now, pieces: VecDeque::new() }
        }

        /// Runs for some seconds. Returns the percentage of the link that was used in the last
        /// second, and the longest wait for an answer in that time in milliseconds.
        fn run(&mut self, seconds: u64, rate: u64, round_ms: u64) -> (u64, u64) {
            let round = Span::from_millis(round_ms);
            self.window.set_distance(round);
            let end = self.now.after(Span::from_millis(1000 * seconds));
            let (mut answered, mut longest) = (0, 0);
            while self.now < end {
                let mut in_flight: usize = self.pieces.iter().map(|piece| piece.2).sum();
                while in_flight < self.window.bytes() {
                    let bytes = self.window.piece(112 * KIB);
                    let takes = Span::from_nanos(bytes as u64 * 1_000_000_000 / rate);
                    self.link_free_at = self.link_free_at.max(self.now).after(takes);
                    in_flight += bytes;
                    let due = self.link_free_at.after(round);
                    self.pieces.push_back((due, self.now, bytes, in_flight));
                }
                self.window.note_full();
                let (due, sent, bytes, in_flight) = self.pieces.pop_front().unwrap();
                self.now = self.now.max(due);
                self.window.note_answer(self.now, sent, in_flight);
                if end.since(self.now) < Span::from_millis(1000) {
                    answered += bytes as u64;
                    longest = longest.max(self.now.since(sent).millis());
                }
            }
            (100 * answered / rate, longest)
        }
    }

    #[test]
    fn the_link_is_used_and_its_queue_stays_short() {
        for rate in [10 * MBIT, 100 * MBIT, 500 * MBIT] {
            for round_ms in [20, 80, 160] {
                for seconds in [4, 120] {
                    let (used, longest) = Flow::new().run(seconds, rate, round_ms);
                    // While the window grows, the queue may be two rounds long.
                    let queue_ms = if seconds < 10 { 2 * round_ms } else { round_ms / 4 };
                    let is_short = longest <= round_ms + queue_ms + 110;
                    assert!(used >= 95 && is_short, "{rate} {round_ms}: {used} %, {longest} ms");
                }
            }
        }
    }

    #[test]
    fn the_window_follows_a_longer_route_and_a_slower_link() {
        let mut flow = Flow::new();
        flow.run(2, 100 * MBIT, 1);
        let (used, _) = flow.run(3, 100 * MBIT, 160);
        assert!(used >= 95, "{used} %");
        let (used, longest) = flow.run(14, 10 * MBIT, 160);
        assert!(used >= 95 && longest < 320, "{used} %, {longest} ms");
    }

    #[test]
    fn what_comes_after_a_pause_begins_with_little() {
        let mut flow = Flow::new();
        flow.run(2, 100 * MBIT, 80);
        let later = flow.now.after(Span::from_millis(80));
        flow.window.note_answer(later, flow.now, KIB);
        flow.window.expire(later);
        assert!(flow.window.bytes() > 1_000_000);
        flow.window.expire(later.after(REMEMBERED.per_mille(1001)));
        assert_eq!(flow.window.bytes(), 256 * KIB);
    }
}
