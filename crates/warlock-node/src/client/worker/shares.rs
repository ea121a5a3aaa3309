//! Shares a worker's window of the log among its connections.
//!
//! Commands that go in parts do not count, because the host paces them.

use std::cell::Cell;
use std::collections::VecDeque;

use warlock_paxos::{Instant, Span};

use crate::api::shared::PaceCell;
use crate::client::limits::{
    PIPELINE_BYTES, PIPELINE_BYTES_MIN, PIPELINE_SHARE_MIN, WHOLE_COMMAND_MAX,
};
use crate::util::log_window::{LogWindow, carried, rate};

/// For so long a rate stands against lower ones, whose commands may have waited in a queue.
const PROOF_KEPT: Span = Span::from_millis(1000);

/// The bytes that the connections of one worker have in the log.
#[derive(Debug)]
pub(crate) struct Shares {
    window: LogWindow,
    most: usize,
    distance: Span,
    /// A connection has had to wait for the window.
    was_full: Cell<bool>,
    /// Bytes that are gathered or in the log, and those that were answered.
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

impl Shares {
    pub(super) fn new(most: usize) -> Self {
        Self {
            window: LogWindow::new(PIPELINE_BYTES_MIN.min(most), PIPELINE_BYTES.min(most), most),
            most,
            distance: Span::ZERO,
            was_full: Cell::new(false),
            in_flight: 0,
            answered: 0,
            connections: 0,
            chunks: VecDeque::new(),
            skips_chunk: false,
            proven_rate: (0, Instant::from_nanos(0)),
        }
    }

    pub(super) fn begin_turn(&mut self, now: Instant, distance: Span) {
        if distance != self.distance {
            self.distance = distance;
            self.window.set_distance(distance);
            self.window.set_limits(PIPELINE_BYTES, self.most);
        }
        self.window.expire(now);
    }

    /// Records that a connection has begun, or has ceased, to have commands in flight.
    pub(crate) const fn note_connection(&mut self, is_busy: bool) {
        self.connections = if is_busy { self.connections + 1 } else { self.connections - 1 };
    }

    pub(super) const fn add(&mut self, bytes: usize) {
        self.in_flight += bytes;
    }

    /// Records that all that was added has left for the log.
    pub(super) fn note_chunk(&mut self, now: Instant) {
        if !std::mem::take(&mut self.skips_chunk) {
            let (in_flight, end) = (self.in_flight, self.answered + self.in_flight as u64);
            self.chunks.push_back(Sent { at: now, in_flight, end });
        }
    }

    /// Records the answer to the oldest command.
    #[inline]
    pub(crate) fn note_answer(&mut self, bytes: usize, now: Instant) {
        self.in_flight -= bytes;
        self.answered += bytes as u64;
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.end <= self.answered) {
            if self.was_full.take() {
                self.window.note_full();
            }
            self.window.note_answer(now, chunk.at, chunk.in_flight);
        }
    }

    /// Stops counting commands whose answers nobody will take.
    pub(super) fn abandon(&mut self, bytes: usize) {
        if bytes > 0 {
            self.in_flight -= bytes;
            self.chunks.clear();
            self.skips_chunk = true;
        }
    }

    /// Whether a connection with so many bytes in the log, and so many `deferred`, must wait. One
    /// that lacks its equal share may exceed the window by half, so that none shuts out another.
    #[inline]
    pub(crate) fn is_used_up(&self, own: usize, deferred: usize) -> bool {
        let window = self.window.bytes();
        let is_full = self.in_flight >= window
            && own >= PIPELINE_SHARE_MIN
            && (own.saturating_mul(self.connections) >= window
                || self.in_flight >= window + window / 2);
        if is_full {
            self.was_full.set(true);
        }
        is_full || deferred >= window.max(PIPELINE_BYTES)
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
        let length = match self.window.is_far() {
            _ if self.in_flight >= self.window.bytes() => 0,
            true => self.window.bytes() / 2,
            false if pace.has_lagging_voter() => 0,
            false => carried(self.proven_rate.0, time),
        };
        length.min(WHOLE_COMMAND_MAX)
    }

    pub(super) const fn in_flight(&self) -> usize {
        self.in_flight
    }

    pub(super) const fn window(&self) -> &LogWindow {
        &self.window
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
        let mut shares = Shares::new(usize::MAX);
        (0..4).for_each(|_| shares.note_connection(true));
        shares.add(PIPELINE_BYTES - 1);
        assert!(!shares.is_used_up(PIPELINE_BYTES - 1, 0));
        shares.add(1);
        assert!(shares.is_used_up(PIPELINE_BYTES / 4, 0));
        assert!(!shares.is_used_up(PIPELINE_BYTES / 4 - 1, 0));
        (0..1000).for_each(|_| shares.note_connection(true));
        assert!(shares.is_used_up(PIPELINE_SHARE_MIN, 0));
        assert!(!shares.is_used_up(PIPELINE_SHARE_MIN - 1, 0));
        shares.note_answer(1, at(1));
        assert!(!shares.is_used_up(PIPELINE_BYTES - 1, 0), "each answer makes room");
    }

    #[test]
    fn newcomers_exceed_the_window_by_half_at_most() {
        let mut shares = Shares::new(usize::MAX);
        (0..2).for_each(|_| shares.note_connection(true));
        shares.add(PIPELINE_BYTES * 3 / 2 - 1);
        assert!(!shares.is_used_up(PIPELINE_SHARE_MIN, 0));
        shares.add(1);
        assert!(shares.is_used_up(PIPELINE_SHARE_MIN, 0));
    }

    #[test]
    fn a_closed_connection_makes_no_round_look_short() {
        let mut shares = Shares::new(usize::MAX);
        for time in [0, 70, 75] {
            shares.add(100);
            shares.note_chunk(at(time));
        }
        shares.abandon(100);
        shares.note_answer(100, at(80));
        shares.note_answer(100, at(155));
        assert_eq!(shares.window().quickest(), None);
        for time in [200, 300] {
            shares.add(100);
            shares.note_chunk(at(time));
            shares.note_answer(100, at(time + 80));
        }
        assert_eq!(shares.window().quickest(), Some(Span::from_millis(80)));
    }
}
