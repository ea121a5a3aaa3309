//! The counts that this thread has computed last.
//!
//! Redis caches a count in the value, but here a read cannot write. A remembered count is used only
//! for the very same bytes, so it never changes a result.

use std::cell::RefCell;

/// Each holds a copy of a value, which has up to 12 KiB as a rule.
const PLACES: usize = 64;

thread_local! {
    static RECENT: RefCell<[(Vec<u8>, u64); PLACES]> =
        const { RefCell::new([const { (Vec::new(), 0) }; PLACES]) };
}

/// The count of a value, which is not empty, under a key with this hash.
pub fn count(hash: u64, value: &[u8], compute: impl FnOnce() -> Option<u64>) -> Option<u64> {
    RECENT.with_borrow_mut(|recent| {
        let (known, count) = &mut recent[usize::from(hash.to_le_bytes()[0]) % PLACES];
        if known != value {
            (*count, *known) = (compute()?, value.to_vec());
        }
        Some(*count)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_remembered_only_for_the_same_bytes() {
        assert_eq!(count(7, b"one", || Some(1)), Some(1));
        assert_eq!(count(7, b"bad", || None), None);
        assert_eq!(count(7, b"one", || None), Some(1));
        assert_eq!(count(7, b"two", || Some(2)), Some(2));
    }
}
