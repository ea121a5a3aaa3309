//! Decides when a user's next costly entry may enter the log (T6).
//!
//! The workers and the host share it under a lock, so that an entry which need not wait costs no
//! message between threads. A user without neighbours never takes that lock.

mod neighbours;
mod overdue;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use warlock_paxos::{Instant, NodeId, Span};
use warlock_resp::Request;
use warlock_store::entry::User;
use warlock_store::{Addressee, CommandSpec, Property};

use self::neighbours::Neighbours;
pub(crate) use self::overdue::Overdue;
use crate::limits::{HELD_UP, NEIGHBOUR_KEPT, PACED_REST_MAX, PACED_WORK_MAX};

/// The weights of a new time in the mean, in thousandths. The mean rises faster than it falls, so
/// that a few short entries do not let many slow ones in together.
const RISE: u64 = 250;
const FALL: u64 = 62;

/// The costly entries of this node's clients, by user.
#[derive(Debug, Default)]
pub struct Pacer {
    pub(crate) neighbours: Neighbours,
    queues: Arc<Mutex<Queues>>,
}

/// Lets one entry into the log, and counts for its user until it is dropped. It travels with the
/// entry's chunk, and so outlasts a connection that closes.
#[derive(Debug)]
pub struct Clearance {
    user: User,
    _count: Arc<()>,
}

/// The place of a connection in the queue of its user, until it is dropped.
#[derive(Debug)]
pub(crate) struct QueuePlace {
    queues: Arc<Mutex<Queues>>,
    user: User,
    number: u64,
    /// The wait is expected to be so long that a client may give up.
    pub(crate) is_long: bool,
}

#[derive(Debug, Default)]
struct Queues {
    by_user: BTreeMap<User, Queue>,
    /// The users who may have connections that wait.
    waiting: BTreeSet<User>,
    /// When a slow batch last had a proposal of each node.
    slow_senders: BTreeMap<NodeId, Instant>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Each [`Clearance`] holds a reference.
    in_log: Arc<()>,
    /// Until it is measured, the user has one entry at a time.
    mean: Option<Span>,
    rests_until: Option<Instant>,
    waiting: BTreeMap<u64, Addressee>,
    /// How many requests have had to wait.
    delayed: u64,
}

impl Pacer {
    /// Lets an entry pass, or queues its connection until [`Self::clear_due`] names it.
    pub(crate) fn ask(
        &self,
        user: User,
        client: Addressee,
        now: Instant,
    ) -> Result<Clearance, QueuePlace> {
        let Queues { by_user, waiting, .. } = &mut *self.queues.lock();
        let queue = by_user.entry(user).or_default();
        if queue.waiting.is_empty() && queue.has_room(now) {
            return Ok(queue.clearance(user));
        }
        let is_long = queue.is_resting(now) || queue.work_with(queue.waiting.len()) > HELD_UP;
        queue.delayed += 1;
        queue.waiting.insert(queue.delayed, client);
        waiting.insert(user);
        Err(QueuePlace { queues: Arc::clone(&self.queues), user, number: queue.delayed, is_long })
    }

    /// Records the nodes that had proposals in a slow batch.
    pub(crate) fn note_slow_batch(&self, now: Instant, senders: impl Iterator<Item = NodeId>) {
        self.queues.lock().slow_senders.extend(senders.map(|node| (node, now)));
    }

    /// Records how long costly entries have taken that were just applied.
    pub(crate) fn note_times(&self, now: Instant, times: impl Iterator<Item = (User, Span)>) {
        let mut queues = self.queues.lock();
        queues.slow_senders.retain(|_, at| now.since(*at) < NEIGHBOUR_KEPT);
        // A rest also covers an entry and a rest of each other sender, or the log is never free.
        let rests = 2 * queues.slow_senders.len().max(1) as u64 - 1;
        for (user, took) in times {
            let queue = queues.by_user.entry(user).or_default();
            let mean = queue.mean.unwrap_or(took);
            let weight = if took > mean { RISE } else { FALL };
            queue.mean = Some(mean.per_mille(1000 - weight).plus(took.per_mille(weight)));
            if took > HELD_UP {
                let rest = took.min(PACED_REST_MAX).per_mille(1000 * rests);
                queue.rests_until = queue.rests_until.max(Some(now.after(rest)));
            }
        }
    }

    /// Forgets a short mean, because the user's entries in the log may be far slower.
    fn doubt_mean(&self, user: User) {
        if let Some(queue) = self.queues.lock().by_user.get_mut(&user) {
            queue.mean = queue.mean.filter(|mean| *mean > PACED_WORK_MAX);
        }
    }

    /// The connections whose turn has come, or `all` that wait.
    pub(crate) fn clear_due(&self, now: Instant, all: bool) -> Vec<(Addressee, Clearance)> {
        let (Queues { by_user, waiting, .. }, mut due) = (&mut *self.queues.lock(), Vec::new());
        waiting.retain(|user| {
            let Some(queue) = by_user.get_mut(user) else { return false };
            while (all || queue.has_room(now) || !self.neighbours.exist_for(*user))
                && let Some((_, client)) = queue.waiting.pop_first()
            {
                due.push((client, queue.clearance(*user)));
            }
            !queue.waiting.is_empty()
        });
        due
    }

    /// Forgets the users who were deleted.
    pub(crate) fn retain(&self, exists: impl Fn(User) -> bool) {
        self.queues.lock().by_user.retain(|user, it| exists(*user) || !it.waiting.is_empty());
    }

    /// How many requests of each user have had to wait.
    pub(crate) fn delayed(&self) -> Vec<(User, u64)> {
        self.queues.lock().by_user.iter().map(|(user, it)| (*user, it.delayed)).collect()
    }
}

impl Queue {
    fn clearance(&self, user: User) -> Clearance {
        Clearance { user, _count: Arc::clone(&self.in_log) }
    }

    fn has_room(&self, now: Instant) -> bool {
        let fits = self.mean.is_some() && self.work_with(1) <= PACED_WORK_MAX;
        !self.is_resting(now) && (self.entries() == 0 || fits)
    }

    fn is_resting(&self, now: Instant) -> bool {
        self.rests_until.is_some_and(|until| now < until)
    }

    fn entries(&self) -> usize {
        Arc::strong_count(&self.in_log) - 1
    }

    /// The expected time of the entries in the log, and of so many `more`.
    fn work_with(&self, more: usize) -> Span {
        let each = self.mean.map_or(0, Span::nanos);
        Span::from_nanos(each.saturating_mul((self.entries() + more) as u64))
    }
}

impl Drop for QueuePlace {
    fn drop(&mut self) {
        if let Some(queue) = self.queues.lock().by_user.get_mut(&self.user) {
            queue.waiting.remove(&self.number);
        }
    }
}

/// Whether a request runs a script, a transaction or a heavy command.
pub(crate) fn is_costly(spec: &CommandSpec, request: Request<'_>) -> bool {
    let (spec, request) = spec.innermost(&request).unwrap_or((spec, request));
    spec.runs_script() || spec.has(Property::ExecutesTransaction) || spec.is_heavy(&request)
}
