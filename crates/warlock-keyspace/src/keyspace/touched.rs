//! For a fixed number of groups of keys, the last slot that changed one.
//!
//! It decides a `WATCH` that has no [record](crate::features::watches). It never misses a conflict,
//! but it may report a false one.

use warlock_data::base::limits::TOUCHED_GROUPS;
use warlock_data::base::placement::ODD;
use warlock_data::base::prefetch;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The last slot that changed a key of each group.
#[derive(Clone, Debug)]
pub struct Touched {
    slots: Box<[u64]>,
    /// When all of them were.
    all: u64,
    /// A sum over the groups, so that it costs no look at the others.
    digest: u64,
}

impl Default for Touched {
    fn default() -> Self {
        Self { slots: vec![0; TOUCHED_GROUPS].into_boxed_slice(), all: 0, digest: 0 }
    }
}

impl Touched {
    /// A key with this hash is touched in `slot`.
    #[inline]
    pub fn note(&mut self, table: usize, hash: u64, slot: u64) {
        let group = group(table, hash);
        let last = std::mem::replace(&mut self.slots[group], slot);
        if last != slot {
            let digest = self.digest.wrapping_sub(weight(group, last));
            self.digest = digest.wrapping_add(weight(group, slot));
        }
    }

    #[inline]
    pub fn prefetch(&self, table: usize, hash: u64) {
        prefetch::one(&self.slots[group(table, hash)]);
    }

    pub const fn note_all(&mut self, slot: u64) {
        self.all = slot;
    }

    /// Whether a key with this hash may have been touched in `slot` or later.
    pub fn since(&self, table: usize, hash: u64, slot: u64) -> bool {
        self.slots[group(table, hash)].max(self.all) >= slot
    }

    pub fn digest(&self) -> u64 {
        xxh3_64_with_seed(&self.digest.to_le_bytes(), self.all)
    }

    /// The groups that were ever touched, each with its slot, and at the end when all were.
    pub fn to_list(&self) -> Vec<u64> {
        let groups = self.slots.iter().enumerate().filter(|(_, slot)| **slot > 0);
        let groups = groups.flat_map(|(group, slot)| [group as u64, *slot]);
        groups.chain([self.all]).collect()
    }

    /// What [`to_list`](Self::to_list) gave; `None` if it did not.
    pub(crate) fn from_list(list: &[u64]) -> Option<Self> {
        let (all, groups) = list.split_last()?;
        let mut touched = Self { all: *all, ..Self::default() };
        for pair in groups.chunks(2) {
            let [group, slot] = *pair else { return None };
            let group = usize::try_from(group).ok()?;
            *touched.slots.get_mut(group).filter(|known| **known == 0)? = slot;
            touched.digest = touched.digest.wrapping_add(weight(group, slot));
        }
        Some(touched)
    }
}

fn group(table: usize, hash: u64) -> usize {
    let mixed = hash ^ (table as u64).wrapping_mul(ODD);
    usize::try_from(mixed % TOUCHED_GROUPS as u64).expect("below the number of groups")
}

/// What a group adds to the digest: nothing before it was touched.
const fn weight(group: usize, slot: u64) -> u64 {
    let mixed = slot.wrapping_mul(ODD ^ ((group as u64) << 1));
    mixed ^ (mixed >> (u64::BITS / 2))
}
