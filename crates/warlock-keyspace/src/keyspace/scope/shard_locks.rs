//! The shards that one command has locked.
//!
//! *Lock order.* The single writer takes locks in any order. A reader never waits while it holds a
//! lock: it releases all and starts again, and after a few attempts sends the command through the
//! log. There is therefore no deadlock.

use std::borrow::Cow;
use std::ops::{Deref, DerefMut, Index, IndexMut};

use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
use smallvec::SmallVec;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::placement::Hasher;
use warlock_data::storage::{Holder, Shard};
use warlock_data::value::item::Item;

use super::WRITER;
use crate::keyspace::shared::Shared;

/// The locked shards in ascending order, indexed by the place of their lock. Most commands lock one
/// or two, and lock commands four.
#[derive(Debug, Default)]
pub struct ShardLocks<'a>(SmallVec<[(usize, Guard<'a>); 4]>);

/// Who takes a lock.
#[derive(Clone, Copy, Debug)]
pub(super) enum Locker {
    Writer,
    /// The applier, for a command that changes nothing.
    LogReader,
    Reader,
}

impl<'a> ShardLocks<'a> {
    /// Locks a shard, unless it is locked. Returns the place of its lock.
    #[inline(always)]
    pub(super) fn lock(&mut self, shared: &'a Shared, shard: usize, by: Locker) -> Outcome<usize> {
        match &self.0[..] {
            [(only, _)] if *only == shard => {}
            [] => self.lock_first(shared, shard, by),
            _ => return self.lock_another(shared, shard, by),
        }
        Ok(0)
    }

    fn lock_first(&mut self, shared: &'a Shared, shard: usize, by: Locker) {
        let guard = match by {
            Locker::Writer => Guard::Write(shared.write(shard)),
            Locker::LogReader | Locker::Reader => Guard::Read(shared.read(shard)),
        };
        self.0.push((shard, guard));
    }

    /// Like [`lock`](Self::lock), but a reader does not even wait for its first lock.
    pub(super) fn lock_another(
        &mut self,
        shared: &'a Shared,
        shard: usize,
        by: Locker,
    ) -> Outcome<usize> {
        let place = match self.place(shard) {
            Ok(place) => return Ok(place),
            Err(place) => place,
        };
        let guard = match by {
            Locker::Writer => Guard::Write(shared.write(shard)),
            Locker::LogReader => Guard::Read(shared.read(shard)),
            Locker::Reader => {
                Guard::Read(shared.try_read(shard).ok_or(CommandError::Contended(shard))?)
            }
        };
        self.0.insert(place, (shard, guard));
        Ok(place)
    }

    /// Whether the shard with this lock is known to have no key in `table`.
    #[inline]
    pub(super) fn lacks_keys(&self, place: usize, table: usize) -> bool {
        self[place].tables[table].is_empty()
    }

    pub(super) fn find(&self, shard: usize) -> Option<&Shard> {
        self.place(shard).ok().map(|place| &self[place])
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = usize> {
        self.0.iter().map(|(shard, _)| *shard)
    }

    /// The lowest shard that is locked, or 0.
    pub fn first(&self) -> usize {
        self.shards().next().unwrap_or(0)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    fn place(&self, shard: usize) -> Result<usize, usize> {
        match self.0.get(shard).or(self.0.last()) {
            // These two serve commands that lock every shard.
            Some((last, _)) if *last < shard => Err(self.0.len()),
            Some((own, _)) if *own == shard => Ok(shard.min(self.0.len() - 1)),
            Some(_) | None => self.0.binary_search_by_key(&shard, |(locked, _)| *locked),
        }
    }
}

impl Index<usize> for ShardLocks<'_> {
    type Output = Shard;

    #[inline]
    fn index(&self, place: usize) -> &Shard {
        &self.0[place].1
    }
}

impl IndexMut<usize> for ShardLocks<'_> {
    #[inline]
    fn index_mut(&mut self, place: usize) -> &mut Shard {
        &mut self.0[place].1
    }
}

/// The items of one database in the locked shards. They include those that are due.
#[derive(Clone, Copy, Debug)]
pub struct LockedItems<'s, 'a> {
    pub(super) locks: &'s ShardLocks<'a>,
    pub(super) table: usize,
    pub(super) hasher: Hasher,
}

impl<'s> LockedItems<'s, '_> {
    /// All items in the order of their hashes. Every shard must be locked.
    pub fn all(self) -> impl Iterator<Item = Cow<'s, Item>> {
        let has_keys = move |shard: &usize| !self.locks.lacks_keys(*shard, self.table);
        (0..self.locks.len())
            .filter(has_keys)
            .flat_map(move |shard| self.of(shard, 0))
            .map(|(_, item)| item)
    }

    /// The items of a shard with a hash of at least `from`, in that order.
    pub fn of(self, shard: usize, from: u64) -> impl Iterator<Item = (u64, Cow<'s, Item>)> {
        let (table, from) = self.start(shard, from);
        table.walk(self.hasher, shard, from)
    }

    /// Like [`of`](Self::of), for a command that may stop after a few.
    pub fn some_of(self, shard: usize, from: u64) -> impl Iterator<Item = (u64, Cow<'s, Item>)> {
        let (table, from) = self.start(shard, from);
        table.walk_some(self.hasher, shard, from)
    }

    /// The table of a shard, and where in it the hashes of at least `from` begin.
    fn start(self, shard: usize, from: u64) -> (&'s Holder, u64) {
        let table = &self.locks.find(shard).expect("the shard is locked").tables[self.table];
        (table, if self.hasher.shard(from) == shard { from } else { 0 })
    }
}

#[derive(Debug)]
enum Guard<'a> {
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
