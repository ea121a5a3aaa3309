//! Passes the hashes of keys from prefetching to the commands, which would compute them again.

use crate::base::placement::Key;

/// Hashes of keys in one proposal, in its order. A key is recognised by its place in memory, so
/// they must be cleared before the memory of that proposal is used for anything else.
#[derive(Debug, Default)]
pub(crate) struct HashedKeys {
    keys: Vec<HashedKey>,
    /// The first one that no command has passed.
    next: usize,
}

#[derive(Clone, Copy, Debug)]
struct HashedKey {
    address: usize,
    length: usize,
    hash: u64,
}

impl HashedKeys {
    pub(crate) fn clear(&mut self) {
        self.keys.clear();
        self.next = 0;
    }

    #[inline]
    pub(crate) fn push(&mut self, Key { bytes, hash }: Key<'_>) {
        self.keys.push(HashedKey { address: bytes.as_ptr().addr(), length: bytes.len(), hash });
    }

    /// These very bytes with their hash, if that is known.
    #[inline]
    pub(crate) fn find<'k>(&mut self, key: &'k [u8]) -> Option<Key<'k>> {
        let address = key.as_ptr().addr();
        while let Some(next) = self.keys.get(self.next).filter(|it| it.address <= address) {
            self.next += 1;
            if next.address == address && next.length == key.len() {
                return Some(Key { bytes: key, hash: next.hash });
            }
        }
        None
    }
}
