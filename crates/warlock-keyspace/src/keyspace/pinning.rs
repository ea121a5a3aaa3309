//! Tells which keys may be locks, which a cache never evicts.

use warlock_data::base::limits::LOCK_ELEMENTS;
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
