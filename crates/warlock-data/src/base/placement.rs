//! A keyed hash that assigns keys to shards, and gives them an order that all replicas share.
//!
//! The highest bits of the hash choose the shard. Ascending hash is therefore an order of all keys
//! that does not change when tables grow. `SCAN` follows it.

use std::ops::RangeInclusive;

use siphasher::sip::SipHasher13;

use crate::base::limits::DATABASES;

/// A key with its hash, computed once per command.
#[derive(Clone, Copy, Debug)]
pub struct Key<'a> {
    pub bytes: &'a [u8],
    pub hash: u64,
}

/// Places keys: equal on all replicas, because seed and number of shards are.
///
/// The seed is secret, so clients that choose keys and see cursors cannot force collisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hasher {
    /// Zero until the first batch brings it.
    pub seed: u64,
    pub shard_bits: u32,
}

impl Hasher {
    pub const fn is_seeded(self) -> bool {
        self.seed != 0
    }

    #[inline]
    pub fn key(self, bytes: &[u8]) -> Key<'_> {
        Key { bytes, hash: self.hash(bytes) }
    }

    pub fn hash(self, key: &[u8]) -> u64 {
        SipHasher13::new_with_keys(self.seed, SECOND_KEY).hash(key)
    }

    /// Those of the keys in a shard.
    pub fn hashes(self, shard: usize) -> RangeInclusive<u64> {
        let first = (shard as u64).checked_shl(u64::BITS - self.shard_bits).unwrap_or(0);
        first..=first | u64::MAX >> self.shard_bits
    }

    pub fn shard(self, hash: u64) -> usize {
        // There are at most 16 bits. In two steps, 0 of them needs no branch.
        ((hash >> u32::BITS).wrapping_shl(self.shard_bits) >> u32::BITS) as usize
    }
}

/// Which table each database has: `SWAPDB` exchanges them, and moves no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Order(pub u64);

impl Default for Order {
    fn default() -> Self {
        (0..DATABASES).fold(Self(0), |order, db| order.with(db, db))
    }
}

impl Order {
    #[inline]
    pub fn table(self, db: usize) -> usize {
        match db < DATABASES {
            true => usize::try_from(self.0 >> (PLACE_BITS * db) & PLACE).expect("a few bits"),
            // No client can select the others.
            false => db,
        }
    }

    /// The database that has this table.
    pub fn database(self, table: usize) -> usize {
        (0..DATABASES).find(|db| self.table(*db) == table).unwrap_or(table)
    }

    pub fn swapped(self, first: usize, second: usize) -> Self {
        self.with(first, self.table(second)).with(second, self.table(first))
    }

    fn with(self, db: usize, table: usize) -> Self {
        let shift = PLACE_BITS * db;
        Self(self.0 & !(PLACE << shift) | (table as u64) << shift)
    }

    /// Whether every database has a table of its own.
    pub fn is_whole(self) -> bool {
        (0..DATABASES).fold(0u32, |seen, db| seen | 1 << self.table(db)).count_ones() as usize
            == DATABASES
    }
}

const PLACE_BITS: usize = 4;
const PLACE: u64 = (1 << PLACE_BITS) - 1;
const _: () = assert!(DATABASES * PLACE_BITS == u64::BITS as usize);

/// 2^64 divided by the golden ratio: multiples of it are far apart.
pub const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
/// The hash takes two keys; the seed is one.
const SECOND_KEY: u64 = 0x7761_726c_6f63_6b01;

/// What a hash table sees of a hash. It takes buckets from the low and tags from the high bits,
/// while the high bits of a hash are the same in a whole shard.
pub const fn spread(hash: u64) -> u64 {
    hash.rotate_left(u64::BITS / 2)
}
