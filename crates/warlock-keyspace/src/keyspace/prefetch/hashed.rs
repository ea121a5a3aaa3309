//! Passes the hashes of keys from prefetching to the commands, which would compute them again.

use warlock_data::base::placement::{Hasher, Key};

/// Hashes of the keys in one buffer, in its order. A key is recognised by its place in memory, so
/// they must be cleared before that buffer is changed or freed.
#[derive(Debug, Default)]
pub struct HashedKeys {
    /// That of the hashes. A reader may meet the first batch, or a snapshot, which brings another.
    seed: u64,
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
    pub fn begin(&mut self, hasher: Hasher) {
        self.clear();
        self.seed = hasher.seed;
    }

    /// Forgets all keys.
    #[inline]
    pub fn clear(&mut self) {
        self.keys.clear();
        self.next = 0;
    }

    #[inline]
    pub fn push(&mut self, Key { bytes, hash }: Key<'_>) {
        self.keys.push(HashedKey { address: bytes.as_ptr().addr(), length: bytes.len(), hash });
    }

    /// These very bytes with their hash, if that is known.
    #[inline]
    pub fn find<'k>(&mut self, hasher: Hasher, key: &'k [u8]) -> Option<Key<'k>> {
        let address = key.as_ptr().addr();
        while let Some(next) = self.keys.get(self.next).filter(|it| it.address <= address) {
            self.next += 1;
            if next.address == address && next.length == key.len() && self.seed == hasher.seed {
                return Some(Key { bytes: key, hash: next.hash });
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_known_only_for_the_same_bytes_under_the_same_seed() {
        let (hasher, buffer) = (Hasher { seed: 7, shard_bits: 0 }, b"onetwo");
        let find = |asker, key| {
            let mut hashed = HashedKeys::default();
            hashed.begin(hasher);
            buffer.chunks(3).for_each(|key| hashed.push(hasher.key(key)));
            hashed.find(asker, key).map(|key| key.hash)
        };
        assert_eq!(find(hasher, &buffer[3..]), Some(hasher.hash(b"two")));
        assert_eq!(find(hasher, &buffer[3..5]), None);
        assert_eq!(find(Hasher { seed: 8, ..hasher }, &buffer[3..]), None);
    }
}
