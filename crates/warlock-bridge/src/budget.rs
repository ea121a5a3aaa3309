//! The memory that all large requests, replies and messages of a gateway share (G5).
//!
//! Memory is reserved before it is allocated. Small amounts are not counted, so no number of large
//! transfers keeps out the renewal of a lock.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::{fmt, io};

use serde::Serialize;

use crate::limits::{LARGE_READ_BYTES, REPLY_BYTES_MAX, UNCOUNTED_BYTES};

/// A number of bytes, and how many of them are reserved.
pub struct Budget {
    limit: usize,
    /// Bytes of the replies to one request.
    reply_max: usize,
    reserved: AtomicUsize,
    /// Closes a connection that holds memory and makes no progress. Returns whether there was one.
    reclaim: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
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

impl Budget {
    /// A budget of `limit` bytes.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        Self::for_replies(limit, REPLY_BYTES_MAX)
    }

    /// The same, with another limit on the replies to one request.
    #[must_use]
    pub fn for_replies(limit: usize, reply_max: usize) -> Arc<Self> {
        Arc::new(Self { limit, reply_max, reserved: AtomicUsize::new(0), reclaim: OnceLock::new() })
    }

    /// Its size in bytes.
    #[must_use]
    pub const fn limit(&self) -> usize {
        self.limit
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
        let Budget { limit, reserved, reclaim, .. } = &*self.budget;
        let is_large_read = purpose == Purpose::Read && bytes > LARGE_READ_BYTES;
        let limit = if is_large_read { limit - limit / 4 } else { *limit };
        if bytes > limit {
            return Err(Shortage::Permanent(limit));
        }
        let more = bytes - self.bytes;
        let grown = |all: usize| Some(all + more).filter(|it| *it <= limit);
        while reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, grown).is_err() {
            if !reclaim.get().is_some_and(|reclaim| reclaim()) {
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
