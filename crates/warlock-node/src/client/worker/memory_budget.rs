//! A worker's share of `client.memory_max`.

use warlock_paxos::Instant;

use crate::client::limits::{BUFFER_RETAINED, DRAINING_EXCESS, Limits, ROOM_PAUSE};
use crate::limits::REPLY_ALWAYS;

/// Decides whether a reply or a push fits into the memory of a worker. All sizes are in bytes.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    /// The worker's share, and at least two of the longest requests.
    limit: usize,
    /// The connections hold more than half of it.
    is_crowded: bool,
    /// What is left for replies, and for pushes.
    reply_room: usize,
    push_room: usize,
    /// When a reply last did not fit.
    exhausted: Option<Instant>,
}

impl MemoryBudget {
    pub(super) fn new(limits: &Limits, workers: usize) -> Self {
        let limit = (limits.memory / workers).max(2 * limits.request.request_length);
        let (reply_room, push_room) = (usize::MAX, usize::MAX);
        Self { limit, is_crowded: false, reply_room, push_room, exhausted: None }
    }

    /// Records what the connections hold. Returns whether that is over the limit.
    pub(super) fn note_used(&mut self, used: usize) -> bool {
        self.is_crowded = used > self.limit / 2;
        self.push_room = self.limit.saturating_sub(used);
        self.reply_room = self.push_room.max(REPLY_ALWAYS);
        used > self.limit
    }

    /// Whether the connections hold too much, apart from replies that their clients are reading.
    pub(super) fn is_exceeded(&self, used: usize, draining: usize) -> bool {
        let spared = draining.min(self.limit.saturating_mul(2)).min(DRAINING_EXCESS);
        used.saturating_sub(spared) > self.limit
    }

    /// Whether a reply that does not fit now may fit once other replies are sent.
    pub(crate) fn is_scarce(&self, limits: &Limits, now: Instant) -> bool {
        self.reply_limit(now) < (self.limit / 2).min(limits.output_hard)
    }

    /// Reserves room for a push to a connection with `pending` unsent bytes, if there is any. One
    /// message may go to thousands of subscribers before memory is counted again.
    pub(crate) const fn reserve_push(&mut self, pending: usize, length: usize) -> bool {
        let fits = length <= self.push_room || pending + length <= BUFFER_RETAINED;
        if fits {
            self.push_room = self.push_room.saturating_sub(length);
        }
        fits
    }

    /// Charges a reply that was written.
    pub(crate) fn note_reply(&mut self, length: usize) {
        self.reply_room = self.reply_room.saturating_sub(length).max(REPLY_ALWAYS);
    }

    /// Records that a reply was cut, unless the limit of its connection was the cause.
    pub(crate) fn note_cut(&mut self, limits: &Limits, now: Instant) {
        if self.reply_room < limits.output_hard && self.reply_limit(now) == self.reply_room {
            self.exhausted = Some(now);
        }
    }

    /// The longest reply that may be written now. Finding that a reply does not fit costs as much
    /// as writing it, so after one was cut only short ones are tried for a moment.
    pub(crate) fn reply_limit(&self, now: Instant) -> usize {
        let is_recent = |at| now.since(at) < ROOM_PAUSE;
        if self.exhausted.is_some_and(is_recent) { REPLY_ALWAYS } else { self.reply_room }
    }

    /// Whether the stricter output limit applies.
    pub(crate) const fn is_crowded(&self) -> bool {
        self.is_crowded
    }
}
