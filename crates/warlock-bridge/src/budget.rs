//! The memory that all large requests, replies and messages of a gateway share (G5).
//!
//! Memory is reserved before it is allocated. Small amounts are not counted, so no number of large
//! transfers keeps out the renewal of a lock. The budgets of a node and its Redis clients have one
//! limit, which [`ClientMemory`] keeps.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::{fmt, io, ptr};

use serde::Serialize;

use crate::limits::{GUARANTEED_SHARE, LARGE_READ_BYTES, REPLY_BYTES_MAX, UNCOUNTED_BYTES};

/// A number of bytes, and how many of them are reserved.
pub struct Budget {
    limit: usize,
    /// Bytes of the replies to one request.
    reply_max: usize,
    reserved: AtomicUsize,
    /// Closes a connection that holds memory and makes no progress. Returns whether there was one.
    reclaim: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    /// The memory of the node's other clients, with which this budget shares the limit.
    node: OnceLock<Weak<ClientMemory>>,
}

/// What the clients of a node hold of `client.memory_max`, in bytes.
#[derive(Debug, Default)]
pub struct ClientMemory {
    /// The bytes held by the connections of Redis clients. The links of the APIs only pass on what
    /// a budget counts.
    of_workers: AtomicUsize,
    /// The budgets: one for the gateway, and two for the etcd API.
    budgets: [OnceLock<Arc<Budget>>; 3],
}

/// Bytes of a [`Budget`], until it is dropped.
pub struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
}

/// What memory is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The reply to a read, which can be repeated. Large ones leave a quarter to other purposes.
    Read,
    /// Input, or a reply that would be lost.
    Other,
}

/// Why memory cannot be reserved, with the limit that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// Others hold it now.
    Temporary(usize),
    /// The amount alone is beyond the limit.
    Permanent(usize),
}

/// Keeps what is written while it is small, and counts all of it.
#[derive(Default)]
struct Draft {
    start: Vec<u8>,
    length: usize,
}

impl ClientMemory {
    /// Makes a budget share the limit from now on.
    ///
    /// # Panics
    /// If the node has all its budgets already.
    pub fn add(self: &Arc<Self>, budget: &Arc<Budget>) {
        budget.node.get_or_init(|| Arc::downgrade(self));
        let is_added = self.budgets.iter().any(|it| it.set(Arc::clone(budget)).is_ok());
        assert!(is_added, "G5: a node has at most {} budgets", self.budgets.len());
    }

    /// Records that the Redis clients of a worker hold `now` bytes instead of `before`.
    pub fn note_worker(&self, before: usize, now: usize) {
        // The addition wraps around if it shrinks.
        self.of_workers.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
    }

    /// Closes a connection of an API that holds memory and makes no progress. Returns whether there
    /// was one.
    #[must_use]
    pub fn reclaim(&self) -> bool {
        self.budgets().any(Budget::reclaim_own)
    }

    /// The bytes that all budgets have reserved.
    #[must_use]
    pub fn of_apis(&self) -> usize {
        self.budgets().map(Budget::reserved).sum()
    }

    fn budgets(&self) -> impl Iterator<Item = &Budget> {
        self.budgets.iter().map_while(|it| it.get().map(Arc::as_ref))
    }
}

impl Budget {
    /// A budget of `limit` bytes.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        Self::for_replies(limit, REPLY_BYTES_MAX)
    }

    /// The same, with another limit on the replies to one request.
    #[must_use]
    pub fn for_replies(limit: usize, reply_max: usize) -> Arc<Self> {
        let (reserved, reclaim, node) = Default::default();
        Arc::new(Self { limit, reply_max, reserved, reclaim, node })
    }

    /// Its size in bytes.
    #[must_use]
    pub const fn limit(&self) -> usize {
        self.limit
    }

    /// What the other clients of the node leave of this budget's size, in bytes.
    #[must_use]
    pub fn available(&self) -> usize {
        self.left_of(self.limit)
    }

    /// The bytes that are reserved now.
    #[must_use]
    pub fn reserved(&self) -> usize {
        self.reserved.load(Ordering::Relaxed)
    }

    /// Sets what closes a stalled connection when memory runs out, and tells whether it did.
    pub fn reclaim_by(&self, reclaim: impl Fn() -> bool + Send + Sync + 'static) {
        self.reclaim.get_or_init(|| Box::new(reclaim));
    }

    /// A reservation of no bytes yet.
    pub fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation { budget: Arc::clone(self), bytes: 0 }
    }

    /// A reservation of `bytes`, if there is room.
    pub fn reserve(
        self: &Arc<Self>,
        bytes: usize,
        purpose: Purpose,
    ) -> Result<Reservation, Shortage> {
        let mut reservation = self.reservation();
        reservation.grow_to(bytes, purpose).map(|()| reservation)
    }

    /// The JSON of `value`, with room for one more byte. It can be six times as long as the bytes
    /// that it stands for, so it is measured first. The caller must count it before it waits.
    pub fn encode(
        self: &Arc<Self>,
        value: &impl Serialize,
        purpose: Purpose,
    ) -> Result<Vec<u8>, Shortage> {
        let mut draft = Draft::default();
        write_json(&mut draft, value);
        if draft.length == draft.start.len() {
            return Ok(draft.start);
        }
        let _memory = self.reserve(draft.length, purpose)?;
        let mut json = Vec::with_capacity(draft.length + 1);
        write_json(&mut json, value);
        Ok(json)
    }

    /// What the other clients of the node leave of `limit`. They cannot take all of it.
    fn left_of(&self, limit: usize) -> usize {
        let Some(node) = self.node.get().and_then(Weak::upgrade) else { return limit };
        let others = node.budgets().filter(|it| !ptr::eq(*it, self)).map(Self::reserved);
        let taken = others.sum::<usize>() + node.of_workers.load(Ordering::Relaxed);
        limit.saturating_sub(taken).max(self.limit / GUARANTEED_SHARE)
    }

    fn reclaim_own(&self) -> bool {
        self.reclaim.get().is_some_and(|reclaim| reclaim())
    }

    fn reclaim_any(&self) -> bool {
        self.reclaim_own() || self.node.get().and_then(Weak::upgrade).is_some_and(|it| it.reclaim())
    }
}

impl Reservation {
    /// Its size in bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn reply_max(&self) -> usize {
        self.budget.reply_max
    }

    /// Makes it at least `bytes`, if the budget has room.
    pub fn grow_to(&mut self, bytes: usize, purpose: Purpose) -> Result<(), Shortage> {
        if bytes <= self.bytes.max(UNCOUNTED_BYTES) {
            return Ok(());
        }
        let budget @ Budget { limit, reserved, .. } = &*self.budget;
        let is_large_read = purpose == Purpose::Read && bytes > LARGE_READ_BYTES;
        let limit = if is_large_read { limit - limit / 4 } else { *limit };
        if bytes > limit {
            return Err(Shortage::Permanent(limit));
        }
        let more = bytes - self.bytes;
        let grown = |all: usize| Some(all + more).filter(|it| *it <= budget.left_of(limit));
        while reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, grown).is_err() {
            if !budget.reclaim_any() {
                return Err(Shortage::Temporary(limit));
            }
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Makes it `bytes`, with or without room, for memory that is allocated already.
    pub fn set(&mut self, bytes: usize) {
        // The addition wraps around if it shrinks.
        self.budget.reserved.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        self.bytes = bytes;
    }

    /// Moves its bytes, if there are any, to a reservation of their own.
    pub fn take(&mut self) -> Option<Self> {
        (self.bytes > 0).then(|| std::mem::replace(self, self.budget.reservation()))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl io::Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.length += bytes.len();
        if self.length <= UNCOUNTED_BYTES {
            self.start.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Budget with {} of {} bytes reserved", self.reserved(), self.limit)
    }
}

fn write_json(out: impl io::Write, value: &impl Serialize) {
    serde_json::to_writer(out, value).expect("all names are strings");
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn large_reads_leave_room_and_small_amounts_need_none() {
        let budget = Budget::new(16 * MIB);
        let refusal = |bytes, purpose| budget.reserve(bytes, purpose).err();
        assert_eq!(refusal(13 * MIB, Purpose::Read), Some(Shortage::Permanent(12 * MIB)));
        let read = budget.reserve(12 * MIB, Purpose::Read).unwrap();
        assert_eq!(refusal(2 * MIB, Purpose::Read), Some(Shortage::Temporary(12 * MIB)));
        assert_eq!(refusal(LARGE_READ_BYTES, Purpose::Read), None);
        let other = budget.reserve(4 * MIB, Purpose::Other).unwrap();
        assert_eq!(refusal(MIB, Purpose::Other), Some(Shortage::Temporary(16 * MIB)));
        assert_eq!(refusal(UNCOUNTED_BYTES, Purpose::Read), None);
        drop((read, other));
        assert_eq!(budget.reserved(), 0);
    }

    #[test]
    fn only_as_much_is_reclaimed_as_is_needed() {
        let budget = Budget::new(4 * MIB);
        let held = (0..4).map(|_| budget.reserve(MIB, Purpose::Other).unwrap());
        let held = Mutex::new(Vec::from_iter(held));
        budget.reclaim_by(move || held.lock().pop().is_some());
        drop(budget.reserve(2 * MIB, Purpose::Other).unwrap());
        assert_eq!(budget.reserved(), 2 * MIB);
    }

    #[test]
    fn the_apis_and_the_redis_clients_of_a_node_have_one_limit() {
        let node = Arc::new(ClientMemory::default());
        let [http, etcd] = [(); 2].map(|()| Budget::new(16 * MIB));
        [&http, &etcd].into_iter().for_each(|it| node.add(it));
        let fits = |bytes| etcd.reserve(bytes, Purpose::Other).is_ok();
        let held = Mutex::new(http.reserve(6 * MIB, Purpose::Other).ok());
        node.note_worker(0, 4 * MIB);
        assert!(fits(6 * MIB) && !fits(6 * MIB + 1) && node.of_apis() == 6 * MIB);
        node.note_worker(4 * MIB, 16 * MIB);
        assert!(fits(2 * MIB) && !fits(2 * MIB + 1), "an eighth is guaranteed");
        node.note_worker(16 * MIB, 0);
        http.reclaim_by(move || held.lock().take().is_some());
        assert!(fits(16 * MIB), "a stalled client of another API gives way");
    }

    #[test]
    fn json_is_measured_before_it_is_built() {
        let (budget, zeros) = (Budget::new(MIB), |count| "\0".repeat(count));
        for text in [zeros(0), zeros(UNCOUNTED_BYTES / 6), zeros(MIB / 6 - 1)] {
            assert_eq!(
                budget.encode(&text, Purpose::Other),
                Ok(serde_json::to_vec(&text).unwrap())
            );
        }
        assert_eq!(
            budget.encode(&zeros(MIB / 6 + 1), Purpose::Other),
            Err(Shortage::Permanent(MIB))
        );
    }
}
