//! A worker's share of `client.memory_max`.
//!
//! The owner of the connections counts their allocated bytes. Between two counts, whatever writes a
//! reply or a push charges it here, because one answer of the host may serve thousands of clients.

use warlock_paxos::Instant;

use crate::client::limits::{BUFFER_RETAINED, DRAINING_EXCESS, Limits, ROOM_PAUSE};
use crate::client::state::login::Login;
use crate::limits::REPLY_ALWAYS;

/// Decides whether a reply or a push fits into the memory of a worker. All sizes are in bytes.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    /// The worker's share, and at least two of the longest requests.
    limit: usize,
    /// What the last count has left of the share, and what was charged since.
    counted_room: usize,
    charged: usize,
    /// The charge from which the connections hold more than half of the share.
    crowded_from: usize,
    /// The worker's share of the memory that the gateway and the etcd API hold.
    of_apis: usize,
    /// When a reply last did not fit: for a Redis client, and for a link of those APIs.
    exhausted: [Option<Instant>; 2],
}

impl MemoryBudget {
    pub(super) fn new(limits: &Limits, workers: usize) -> Self {
        Self {
            limit: (limits.memory / workers).max(2 * limits.request.request_length),
            counted_room: usize::MAX,
            charged: 0,
            crowded_from: usize::MAX,
            of_apis: 0,
            exhausted: [None; 2],
        }
    }

    /// Records what the connections hold. Returns whether that is over the limit.
    pub(super) const fn note_used(&mut self, used: usize) -> bool {
        self.crowded_from = (self.limit / 2 + 1).saturating_sub(used);
        (self.counted_room, self.charged) = (self.limit.saturating_sub(used), 0);
        used > self.limit
    }

    /// Records this worker's part of what the gateway and the etcd API hold.
    pub(super) const fn note_apis(&mut self, used: usize) {
        self.of_apis = used;
    }

    /// Charges a reply that was written.
    #[inline]
    pub(crate) const fn charge(&mut self, length: usize) {
        self.charged += length;
    }

    /// Reserves memory for a push to a connection with `pending` unsent bytes, if there is any.
    pub(crate) const fn reserve_push(&mut self, pending: usize, length: usize) -> bool {
        let fits = length <= self.room() || pending + length <= BUFFER_RETAINED;
        if fits {
            self.charge(length);
        }
        fits
    }

    /// Records that a reply was cut, unless the limit of its connection was the cause. Returns
    /// whether memory [was scarce](Self::is_scarce).
    #[cold]
    pub(crate) fn note_cut(&mut self, login: &Login, limits: &Limits, now: Instant) -> bool {
        let (room, is_scarce) = (self.reply_room(login), self.is_scarce(login, limits, now));
        if room < limits.output_hard && self.reply_limit(login, now) == room {
            self.exhausted[usize::from(login.origin().is_gateway)] = Some(now);
        }
        is_scarce
    }

    /// Whether the connections hold too much, apart from replies that their clients are reading.
    pub(super) fn is_exceeded(&self, used: usize, draining: usize) -> bool {
        let spared = draining.min(self.limit.saturating_mul(2)).min(DRAINING_EXCESS);
        used.saturating_sub(spared) > self.limit
    }

    /// Whether a reply that does not fit now may fit once other replies are sent.
    pub(crate) fn is_scarce(&self, login: &Login, limits: &Limits, now: Instant) -> bool {
        self.reply_limit(login, now) < (self.limit / 2).min(limits.output_hard)
    }

    /// The longest reply that may be written now. Finding that a reply does not fit costs as much
    /// as writing it, so after one was cut only short ones are tried for a moment.
    #[inline]
    pub(crate) fn reply_limit(&self, login: &Login, now: Instant) -> usize {
        let exhausted = self.exhausted[usize::from(login.origin().is_gateway)];
        let is_recent = |at| now.since(at) < ROOM_PAUSE;
        if exhausted.is_some_and(is_recent) { REPLY_ALWAYS } else { self.reply_room(login) }
    }

    /// Whether the stricter output limit applies.
    #[inline]
    pub(crate) const fn is_crowded(&self) -> bool {
        self.charged >= self.crowded_from
    }

    /// Whether more was charged than the last count has left.
    pub(crate) const fn is_used_up(&self) -> bool {
        self.charged > self.counted_room
    }

    /// Whether replies beyond the budget have added up, so that requests must wait for the next
    /// count.
    #[inline]
    pub(crate) const fn is_overdrawn(&self) -> bool {
        self.charged.saturating_sub(self.counted_room) > REPLY_ALWAYS
    }

    /// Whether much was charged since the last count.
    pub(super) const fn needs_count(&self) -> bool {
        self.charged > REPLY_ALWAYS
    }

    const fn room(&self) -> usize {
        self.counted_room.saturating_sub(self.charged)
    }

    /// The memory that is free for a reply to this login. An API reserves memory for each reply
    /// that its link reads, so the link does not wait for it.
    #[inline]
    fn reply_room(&self, login: &Login) -> usize {
        let of_apis = if login.origin().is_gateway { 0 } else { self.of_apis };
        self.room().saturating_sub(of_apis).max(REPLY_ALWAYS)
    }
}
