//! A lock on a shard, for reading or for writing.

use std::ops::{Deref, DerefMut};

use parking_lot::{RwLockReadGuard, RwLockWriteGuard};

use super::WRITER;
use crate::storage::Shard;

#[derive(Debug)]
pub(super) enum Guard<'a> {
    Read(RwLockReadGuard<'a, Shard>),
    Write(RwLockWriteGuard<'a, Shard>),
}

impl Deref for Guard<'_> {
    type Target = Shard;

    fn deref(&self) -> &Shard {
        match self {
            Self::Read(shard) => shard,
            Self::Write(shard) => shard,
        }
    }
}

impl DerefMut for Guard<'_> {
    fn deref_mut(&mut self) -> &mut Shard {
        match self {
            Self::Read(_) => unreachable!("{WRITER}"),
            Self::Write(shard) => shard,
        }
    }
}
