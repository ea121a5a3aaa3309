//! Lists the hashes of a shard in an engine, without a query for each shard of a sparse database.

use std::ops::Range;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{Kind, Space, number_of};
use crate::base::placement::Hasher;
use crate::storage::engine::Edition;

/// A range of keys that is empty in an edition.
type Empty = (Weak<dyn Edition>, Range<u128>);

/// The range of keys that was last found empty.
#[derive(Debug, Default)]
pub(super) struct Gap(Mutex<Option<Empty>>);

impl Gap {
    /// The first `most` hashes of items from `from` to the end of its shard.
    pub(super) fn hashes(
        &self,
        edition: &Arc<dyn Edition>,
        space: &Space,
        hasher: Hasher,
        from: u64,
        most: usize,
    ) -> Vec<u64> {
        let behind = |bits: u32| space.key(Kind::Items, from | (u64::MAX >> bits)) + 1;
        let (start, end) = (space.key(Kind::Items, from), behind(hasher.shard_bits));
        let far = behind(hasher.shard_bits.saturating_sub(AHEAD_BITS));
        let covers = |(known, gap): &Empty| {
            let is_same = std::ptr::addr_eq(known.as_ptr(), Arc::as_ptr(edition));
            is_same && gap.start <= start && end <= gap.end
        };
        if self.0.lock().as_ref().is_some_and(covers) {
            return Vec::new();
        }
        let keys = edition.keys(start..far, most);
        let (own, later) = keys.split_at(keys.partition_point(|key| *key < end));
        if own.len() < most {
            let gap = end..later.first().copied().unwrap_or(far);
            *self.0.lock() = Some((Arc::downgrade(edition), gap));
        }
        own.iter().copied().map(number_of).collect()
    }
}

/// A query covers up to 32 shards. It has no more, because an engine must step over deleted keys.
const AHEAD_BITS: u32 = 5;
