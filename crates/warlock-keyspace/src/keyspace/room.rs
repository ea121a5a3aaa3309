//! What a cache does for locks: which keys it never evicts, and who gets memory when it is full.

use warlock_data::base::limits::{LOCK_ELEMENTS, RESERVE_BYTES_LEAST, RESERVE_SHARE};
use warlock_data::value::item::Item;
use warlock_data::value::set::integers::Integers;
use warlock_data::value::{Kind, Value, hash, packed};

/// Whether `item` may stay pinned if the value of a lock has at most `lock_bytes`.
pub(crate) fn may_be_lock(item: &Item, lock_bytes: Option<u64>) -> bool {
    let Some(most) = lock_bytes else { return true };
    let value = item.value();
    let bytes = value.bytes() as u64;
    // A read-write lock or a semaphore has one element for each holder.
    let elements = || match Integers::of(item.encoding(), value) {
        Ok(integers) => integers.len(),
        Err(value) if item.kind() == Kind::Hash => hash::count(value),
        Err(Value::Packed(bytes)) => packed::elements(&bytes).count() as u64,
        Err(Value::Trees(trees)) => trees.first().map_or(0, |tree| tree.summary().count),
    };
    bytes <= most
        || item.deadline().is_some_and(|deadline| deadline.session().is_some())
        || (item.kind() != Kind::String
            && bytes <= most * LOCK_ELEMENTS
            && bytes <= most.saturating_mul(elements()))
}

/// What a command needs memory for. Each kind may use one more quarter of the reserve than the one
/// before it, so that a flood of one kind leaves room for those that are more surely locks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    Data,
    /// A small value that is set only if its key is absent, for long or for ever.
    LongLock,
    /// A script with short arguments.
    Script,
    /// As a long lock, for a few minutes or for a session.
    ShortLock,
    /// A native lock or a session.
    NativeLock,
}

impl Need {
    /// The bytes that it may add to a full cache whose limit is `memory_max`.
    pub fn reserve(self, memory_max: u64) -> u64 {
        const QUARTERS: u64 = Need::NativeLock as u64;
        (memory_max / RESERVE_SHARE).max(RESERVE_BYTES_LEAST) / QUARTERS * self as u64
    }
}

/// The log has recorded that too many nodes are out of disk space or memory.
#[derive(Clone, Copy, Debug)]
pub struct Shortage {
    /// The size of the data at that moment, if it had reached its limit. Commands in flight may
    /// have taken it far beyond, so the reserve for locks starts here.
    pub(crate) full_at: Option<u64>,
}
