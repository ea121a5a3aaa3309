//! The position of a pass over all keys, which takes several batches.

use warlock_data::base::limits::DATABASES;
use wincode::{SchemaRead, SchemaWrite};

/// Where a pass continues. It has visited the keys at all lower positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, SchemaRead, SchemaWrite)]
pub(crate) struct PassPosition {
    pub table: usize,
    pub shard: usize,
    pub hash: u64,
}

impl PassPosition {
    pub(crate) const START: Self = Self { table: 0, shard: 0, hash: 0 };
    pub(crate) const END: Self = Self { table: DATABASES, ..Self::START };
}
