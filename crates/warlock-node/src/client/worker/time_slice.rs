//! Times commands, for the slow log and for fairness between connections.

use std::cell::Cell;

use warlock_paxos::{Instant, Span};

use crate::api::worker::ConnectionId;
use crate::client::front::Front;
use crate::client::limits::{HEAVY_REPLY, REPLIES_PER_TURN, TURN_MAX};

/// Decides when a connection must yield to others. Reading the clock costs as much as a short
/// command, so it is read only around commands that may be slow.
#[derive(Debug, Default)]
pub(crate) struct TimeSlice {
    /// The slow log needs every command timed.
    times_all: bool,
    /// The last connection that has run a possibly slow command in this turn.
    heavy: Option<ConnectionId>,
    /// Bytes of the replies to those commands of it.
    replied: usize,
    /// When the last timed command ended; saves the next reading of the clock.
    ended: Cell<Option<Instant>>,
    /// How long the command that is about to end has run in earlier turns.
    earlier: Cell<Option<Span>>,
    /// The commands that have built a long reply in this turn, or one that had no memory.
    costly: Vec<&'static str>,
}

impl TimeSlice {
    pub(super) const fn time_all(&mut self, times_all: bool) {
        self.times_all = times_all;
    }

    /// The start time of a command, if it is to be timed.
    pub(crate) fn start(&self, is_heavy: bool, front: &Front) -> Option<Instant> {
        (is_heavy || self.times_all).then(|| front.now())
    }

    /// The duration of a timed command that has just ended.
    pub(crate) fn stop(&self, began: Instant, front: &Front) -> Span {
        let ended = front.now();
        self.ended.set(Some(ended));
        ended.since(began).plus(self.earlier.take().unwrap_or(Span::ZERO))
    }

    /// Adds to the duration of the timed command that is about to end.
    pub(crate) fn note_earlier(&self, took: Span) {
        self.earlier.set(Some(took));
    }

    /// Records a command that ran and wrote a reply of `length` bytes.
    pub(crate) fn note_work(&mut self, by: ConnectionId, is_heavy: bool, length: usize) {
        if is_heavy || length >= HEAVY_REPLY {
            let is_same = self.heavy.replace(by) == Some(by);
            self.replied = length + if is_same { self.replied } else { 0 };
        }
    }

    /// Records that a command has built a reply in vain, one that displaces another, or a long one
    /// in a single step.
    pub(crate) fn note_costly(&mut self, name: &'static str) {
        if !self.costly.contains(&name) {
            self.costly.push(name);
        }
    }

    /// Whether this command must yield in the turn that began at `began`. Many clients may send it
    /// at once, and all others would wait while reply after reply is built.
    #[inline]
    pub(crate) fn is_spent_on(&self, name: &str, began: Instant, front: &Front) -> bool {
        self.costly.contains(&name) && front.now().since(began) > TURN_MAX
    }

    /// Whether a connection must yield in the turn that began at `began`. One with only light
    /// commands goes on, or each of them would wait for another turn of slow ones.
    pub(crate) fn is_spent(&self, by: ConnectionId, began: Instant, front: &Front) -> bool {
        let now = || self.ended.take().unwrap_or_else(|| front.now());
        self.heavy == Some(by)
            && (self.replied >= REPLIES_PER_TURN || now().since(began) > TURN_MAX)
    }
}
