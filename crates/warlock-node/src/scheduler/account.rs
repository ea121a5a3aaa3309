//! The work that one user has in the log, and its requests that wait.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use warlock_paxos::{Instant, Span, mutant};
use warlock_store::Addressee;

use super::{CostKey, WORK_MAX};

/// The longest rest. The time of a slow entry may include a pause of the process.
pub(super) const REST_MAX: Span = Span::from_millis(3000);

/// A request rests for at most so many times its own duration. That covers the rests of five nodes
/// that send such requests, and the entries of the other four.
const REST_TIMES_MAX: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Account {
    /// The nanoseconds that all its permits expect.
    work: Arc<AtomicU64>,
    rests_until: Option<Instant>,
    /// The [`rest_limit`] of the first request that rests.
    rest_limit: Option<Instant>,
    pub(super) waiting: VecDeque<Waiter>,
}

/// What the scheduler judges a request by.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ask {
    pub(super) cost_key: Option<CostKey>,
    pub(super) is_first_heavy: bool,
    pub(super) obeys_brake: bool,
}

/// A request that waits.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) client: Addressee,
    pub(super) ask: Ask,
    /// The queue is sorted by this number. A round has one request for each cost key.
    round: u64,
    /// Its connection holds the other end for as long as it wants the permit.
    interest: Weak<()>,
}

/// Lets one entry into the log, and counts for its user until it is dropped. It travels with the
/// entry's chunk, and so outlasts a connection that closes.
#[derive(Debug)]
pub struct Permit {
    work: Arc<AtomicU64>,
    expected: Span,
}

impl Account {
    pub(super) fn permit(&mut self, expected: Span) -> Permit {
        self.rest_limit.take_if(|_| expected > WORK_MAX);
        self.work.fetch_add(expected.nanos(), Ordering::Relaxed);
        Permit { work: Arc::clone(&self.work), expected }
    }

    /// Queues a request. Cost keys take turns, so that many calls of one script do not hold up the
    /// first call of another one. The request leaves the queue when the result is dropped.
    pub(super) fn enqueue(&mut self, client: Addressee, ask: Ask) -> Arc<()> {
        let same = self.waiting.iter().rfind(|it| it.ask.cost_key == ask.cost_key);
        let (round, held) =
            (same.or(self.waiting.front()).map_or(0, |it| it.round + 1), Arc::new(()));
        let waiter = Waiter { client, ask, round, interest: Arc::downgrade(&held) };
        self.waiting.insert(self.waiting.partition_point(|it| it.round <= round), waiter);
        held
    }

    /// Whether a further entry fits. One always does.
    pub(super) fn has_room(&self, expected: Span) -> bool {
        let work = self.work.load(Ordering::Relaxed);
        work == 0 || work + expected.nanos() <= WORK_MAX.nanos() || mutant!(WorkUnbounded)
    }

    /// Whether a request of the queue has to rest. The limit of the first one counts from the end
    /// of the previous slow entry of this node, so each of them is followed by a rest.
    pub(super) fn holds(&mut self, expected: Span, now: Instant) -> bool {
        let follows_slow_entry = self.work.load(Ordering::Relaxed) > WORK_MAX.nanos();
        if !follows_slow_entry && self.rests(expected, None, now) {
            self.rest_limit.get_or_insert(rest_limit(expected, now));
        }
        self.rests(expected, self.rest_limit, now)
    }

    /// Whether a request with this `limit` has to rest. One that fits into the user's share of the
    /// log never does.
    pub(super) fn rests(&self, expected: Span, limit: Option<Instant>, now: Instant) -> bool {
        let is_within_limit = limit.is_none_or(|it| now < it) || mutant!(RestUnbounded);
        expected > WORK_MAX && self.rests_until > Some(now) && is_within_limit
    }

    /// Adds a rest as long as the entries that have just ended. A rest does not elapse while they
    /// run, so the entries from all nodes together take half of the time.
    pub(super) fn charge(&mut self, now: Instant, took: Span) {
        let left = self.rests_until.map_or(Span::ZERO, |it| it.since(now.before(took)));
        self.rests_until = Some(now.after(left.plus(took).min(REST_MAX)));
    }

    pub(super) fn is_settled(&self, now: Instant) -> bool {
        let work = self.work.load(Ordering::Relaxed);
        work == 0 && self.waiting.is_empty() && self.rests_until <= Some(now)
    }
}

impl Waiter {
    pub(super) fn is_wanted(&self) -> bool {
        self.interest.strong_count() > 0
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if !mutant!(PermitLeaks) {
            self.work.fetch_sub(self.expected.nanos(), Ordering::Relaxed);
        }
    }
}

/// The latest end of a request's rest that begins at `since` (S3). Entries of other nodes prolong
/// the user's rest, and on a slower node they do so faster than it elapses.
pub(super) fn rest_limit(expected: Span, since: Instant) -> Instant {
    since.after(expected.per_mille(1000 * REST_TIMES_MAX).min(REST_MAX))
}
