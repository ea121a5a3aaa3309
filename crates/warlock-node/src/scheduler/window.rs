//! Limits the bytes that the connections of one worker have in the log.
//!
//! Short commands share a window that follows the rate of the log. All commands count towards a
//! hard limit, which bounds the memory while the log is slow.
//!
//! Far from the other nodes, data leaves in eighths of a window, because a node passes a message on
//! only when all of it has arrived.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use warlock_paxos::{Instant, Span};

use crate::util::log_window::{LogWindow, carried, rate};

/// The first size of a window. The least is a quarter: a slot's worth on the slowest links.
pub(crate) const FIRST_BYTES: usize = 256 * 1024;

/// Bytes that a connection may always have in the log. That is enough for a renewal by script.
pub(super) const SHARE_MIN: usize = 2 * 1024;

/// For so long a rate stands against lower ones, whose commands may have waited in a queue.
const PROOF_KEPT: Span = Span::from_millis(1000);

/// What the host has measured of the way through the log, for the windows of the workers.
#[derive(Debug, Default)]
pub struct PaceCell {
    distance: AtomicU64,
    long_bytes_ahead: AtomicUsize,
    has_lagging_voter: AtomicBool,
}

impl PaceCell {
    pub(crate) fn publish(&self, distance: Span, long_bytes_ahead: usize) {
        self.distance.store(distance.nanos(), Ordering::Relaxed);
        self.long_bytes_ahead.store(long_bytes_ahead, Ordering::Relaxed);
    }

    pub(crate) fn publish_lag(&self, has_lagging_voter: bool) {
        self.has_lagging_voter.store(has_lagging_voter, Ordering::Relaxed);
    }

    /// Whether a voter lacks so much of the long commands that the host has to pace them.
    pub(crate) fn has_lagging_voter(&self) -> bool {
        self.has_lagging_voter.load(Ordering::Relaxed)
    }

    /// The round trips between nodes that a write of this node needs.
    pub(crate) fn distance(&self) -> Span {
        Span::from_nanos(self.distance.load(Ordering::Relaxed))
    }

    /// A connection may send another long command behind one that has no reply yet, while its
    /// worker has fewer bytes of other long commands in flight.
    pub(crate) fn long_bytes_ahead(&self) -> usize {
        self.long_bytes_ahead.load(Ordering::Relaxed)
    }
}

/// The bytes that the connections of one worker have in the log.
#[derive(Debug)]
pub(crate) struct Window {
    size: LogWindow,
    most: usize,
    distance: Span,
    /// A connection has had to wait for the window.
    was_full: Cell<bool>,
    /// Bytes of all commands that are gathered or in the log, and their hard limit.
    all: usize,
    all_max: usize,
    /// Those of them that count in the window, and those that have left it.
    in_flight: usize,
    answered: u64,
    /// The connections that have commands in flight.
    connections: usize,
    /// The chunks in the log, in order.
    chunks: VecDeque<Sent>,
    /// Some bytes of the next chunk are not counted, so its answer cannot be recognized.
    skips_chunk: bool,
    /// The highest recent rate of a long command in bytes per second, and when it was answered.
    proven_rate: (u64, Instant),
}

#[derive(Debug)]
struct Sent {
    at: Instant,
    in_flight: usize,
    /// The bytes that are answered once this chunk is.
    end: u64,
}

impl Window {
    pub(crate) fn new(most: usize, all_max: usize) -> Self {
        Self {
            size: LogWindow::new((FIRST_BYTES / 4).min(most), FIRST_BYTES.min(most), most),
            most,
            distance: Span::ZERO,
            was_full: Cell::new(false),
            all: 0,
            all_max,
            in_flight: 0,
            answered: 0,
            connections: 0,
            chunks: VecDeque::new(),
            skips_chunk: false,
            proven_rate: (0, Instant::from_nanos(0)),
        }
    }

    pub(crate) fn begin_turn(&mut self, now: Instant, distance: Span) {
        if distance != self.distance {
            self.distance = distance;
            self.size.set_distance(distance);
            self.size.set_limits(FIRST_BYTES, self.most);
        }
        self.size.expire(now);
    }

    /// Records that a connection has begun, or has ceased, to have commands in flight.
    pub(crate) const fn note_connection(&mut self, is_busy: bool) {
        self.connections = if is_busy { self.connections + 1 } else { self.connections - 1 };
    }

    /// Counts a command. One that goes in parts or to a backing Redis is not `shared`.
    pub(crate) const fn add(&mut self, bytes: usize, is_shared: bool) {
        self.all += bytes;
        self.in_flight += if is_shared { bytes } else { 0 };
    }

    /// Stops counting a command that was answered.
    #[inline]
    pub(crate) fn release(&mut self, bytes: usize, is_shared: bool, now: Instant) {
        self.all -= bytes;
        if is_shared {
            self.leave(bytes, now);
        }
    }

    /// Records that all that was added has left for the log.
    pub(crate) fn note_chunk(&mut self, now: Instant) {
        if !std::mem::take(&mut self.skips_chunk) {
            let (in_flight, end) = (self.in_flight, self.answered + self.in_flight as u64);
            self.chunks.push_back(Sent { at: now, in_flight, end });
        }
    }

    /// Takes the oldest command out of the window, because the log has dealt with it.
    #[inline]
    pub(crate) fn leave(&mut self, bytes: usize, now: Instant) {
        self.in_flight -= bytes;
        self.answered += bytes as u64;
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.end <= self.answered) {
            if self.was_full.take() {
                self.size.note_full();
            }
            self.size.note_answer(now, chunk.at, chunk.in_flight);
        }
    }

    /// Stops counting commands whose answers nobody will take; `shared` bytes count in the window.
    pub(crate) fn abandon(&mut self, bytes: usize, shared: usize) {
        self.all -= bytes;
        if shared > 0 {
            self.in_flight -= shared;
            self.chunks.clear();
            self.skips_chunk = true;
        }
    }

    /// Whether a connection with so many bytes in the log, and so many `deferred`, must wait. One
    /// that lacks its equal share may exceed the window by half, so that none shuts out another.
    #[inline]
    pub(crate) fn is_full(&self, own: usize, deferred: usize) -> bool {
        let window = self.size.bytes();
        let is_full = self.in_flight >= window
            && own >= SHARE_MIN
            && (own.saturating_mul(self.connections) >= window
                || self.in_flight >= window + window / 2);
        if is_full {
            self.was_full.set(true);
        }
        is_full || deferred >= window.max(FIRST_BYTES) || self.is_flooded()
    }

    /// Whether all connections must wait for the hard limit.
    pub(crate) const fn is_flooded(&self) -> bool {
        self.all >= self.all_max
    }

    /// Records that a long command was answered. Its own bytes prove a rate, whatever else has
    /// shared the links with it.
    pub(crate) fn note_long_command(&mut self, bytes: usize, took: Span, now: Instant) {
        let (proven, at) = self.proven_rate;
        if rate(bytes, took) >= proven || now.since(at) > PROOF_KEPT {
            self.proven_rate = (rate(bytes, took), now);
        }
    }

    /// The length up to which a command fits into the window now, without parts. Within one site,
    /// it must pass the links in `time`, and all voters must keep up.
    pub(crate) fn whole_length(&self, time: Span, pace: &PaceCell) -> usize {
        match self.size.is_far() {
            _ if self.in_flight >= self.size.bytes() => 0,
            true => self.size.bytes() / 2,
            false if pace.has_lagging_voter() => 0,
            false => carried(self.proven_rate.0, time),
        }
    }

    /// Bytes of all commands in flight.
    pub(crate) const fn all(&self) -> usize {
        self.all
    }

    /// Those of them that do not count in the window.
    pub(crate) const fn unshared(&self) -> usize {
        self.all - self.in_flight
    }

    /// The length from which a chunk leaves at once, if that is at `most` so long.
    pub(crate) fn piece(&self, most: usize) -> usize {
        self.size.piece(most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    #[test]
    fn a_full_window_stops_those_who_have_their_share() {
        let mut window = Window::new(usize::MAX, usize::MAX);
        (0..4).for_each(|_| window.note_connection(true));
        window.add(FIRST_BYTES - 1, true);
        assert!(!window.is_full(FIRST_BYTES - 1, 0));
        window.add(1, true);
        assert!(window.is_full(FIRST_BYTES / 4, 0));
        assert!(!window.is_full(FIRST_BYTES / 4 - 1, 0));
        (0..1000).for_each(|_| window.note_connection(true));
        assert!(window.is_full(SHARE_MIN, 0));
        assert!(!window.is_full(SHARE_MIN - 1, 0));
        window.leave(1, at(1));
        assert!(!window.is_full(FIRST_BYTES - 1, 0), "each answer makes room");
    }

    #[test]
    fn newcomers_exceed_the_window_by_half_at_most() {
        let mut window = Window::new(usize::MAX, usize::MAX);
        (0..2).for_each(|_| window.note_connection(true));
        window.add(FIRST_BYTES * 3 / 2 - 1, true);
        assert!(!window.is_full(SHARE_MIN, 0));
        window.add(1, true);
        assert!(window.is_full(SHARE_MIN, 0));
    }

    #[test]
    fn a_closed_connection_makes_no_round_look_short() {
        let mut window = Window::new(usize::MAX, usize::MAX);
        for time in [0, 70, 75] {
            window.add(100, true);
            window.note_chunk(at(time));
        }
        window.abandon(100, 100);
        window.leave(100, at(80));
        window.leave(100, at(155));
        assert_eq!(window.size.quickest(), None);
        for time in [200, 300] {
            window.add(100, true);
            window.note_chunk(at(time));
            window.leave(100, at(time + 80));
        }
        assert_eq!(window.size.quickest(), Some(Span::from_millis(80)));
    }
}
