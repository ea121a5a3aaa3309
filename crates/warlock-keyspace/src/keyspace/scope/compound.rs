//! Keeps a *compound read* atomic: a script or a transaction whose commands share one reader's
//! scope.
//!
//! The shards of all its commands stay locked until it ends. A command that has copied a large
//! value may work on that for long, however, and releases them as usual. The read then counts only
//! if the applier has not locked one of those shards since.

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::COMPOUND_ENGINE_READS;
use warlock_data::base::placement::Key;
use warlock_data::storage::Holder;
use warlock_data::value::item::Item;
use warlock_resp::mutant;

use super::Scope;
use super::shard_locks::{Locker, ShardLocks};
use crate::keyspace::shared::Shared;

/// What one attempt at a compound read has met.
#[derive(Debug, Default)]
pub struct Attempt {
    /// The first one. A script cannot catch it.
    obstacle: Option<Obstacle>,
    /// The current command has seen a large value.
    has_large: bool,
    engine_reads: u32,
    /// Shards, each with its [generation](crate::keyspace::shared::Shared::generation) when it was
    /// released.
    released: Vec<(usize, u64)>,
}

/// Why an attempt has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// The applier has this shard. The next attempt waits for it first.
    Locked(usize),
    /// The applier has changed what it has seen.
    Changed,
    /// It depends on a time that the log has not reached.
    Undecided,
    /// It does what only the log can, or too much.
    Unsuited,
}

/// The attempt of a scope, if its reader executes several commands as one.
#[derive(Debug, Default)]
pub struct CompoundRead<'a>(Option<&'a mut Attempt>);

impl Attempt {
    fn note_engine_read(&mut self) -> Outcome {
        self.engine_reads += 1;
        if self.engine_reads > COMPOUND_ENGINE_READS { Err(CommandError::Long) } else { Ok(()) }
    }
}

impl<'a> CompoundRead<'a> {
    /// Makes all commands of a reader one compound read.
    pub const fn begin(&mut self, attempt: &'a mut Attempt) {
        self.0 = Some(attempt);
    }

    pub(super) const fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Ends the read without a result, as soon as possible.
    pub fn obstruct(&mut self, obstacle: Obstacle) {
        if let Some(attempt) = &mut self.0 {
            attempt.obstacle.get_or_insert(obstacle);
        }
    }

    /// Obstructs the read if the error of a command is no reply for a client.
    pub fn note_error(&mut self, error: &CommandError) {
        match error {
            CommandError::Contended(shard) => self.obstruct(Obstacle::Locked(*shard)),
            CommandError::Undecided => self.obstruct(Obstacle::Undecided),
            CommandError::Long => self.obstruct(Obstacle::Unsuited),
            CommandError::WrongType
            | CommandError::Arity
            | CommandError::ExpireTime
            | CommandError::Refused(_) => {}
        }
    }

    pub fn is_obstructed(&self) -> bool {
        self.0.as_ref().is_some_and(|attempt| attempt.obstacle.is_some())
    }

    /// Counts a key that is about to be read from the disk.
    #[inline]
    pub(super) fn note_if_cold(&mut self, table: &Holder, key: Key<'_>) -> Outcome {
        match (&mut self.0, table) {
            (Some(attempt), Holder::Disk(table)) if table.is_cold(key.hash) => {
                attempt.note_engine_read()
            }
            _ => Ok(()),
        }
    }

    /// Counts an item that was found. The nodes of a large value are in the engine, if there is
    /// one.
    #[inline]
    pub(super) fn note_item(&mut self, item: &Item, has_engine: bool) -> Outcome {
        let (Some(attempt), Item::Large(_)) = (&mut self.0, item) else { return Ok(()) };
        attempt.has_large = true;
        if has_engine { attempt.note_engine_read() } else { Ok(()) }
    }

    /// Whether the locks may be released. If so, it records what they have guarded.
    pub(super) fn prepare_release(&mut self, locks: &ShardLocks<'_>, shared: &Shared) -> bool {
        let Some(attempt) = &mut self.0 else { return true };
        if attempt.has_large {
            attempt.released.extend(locks.shards().map(|shard| (shard, shared.generation(shard))));
        }
        attempt.has_large
    }
}

impl Scope<'_> {
    /// Begins the next command of a compound read.
    pub fn begin_read(&mut self) {
        if let Some(attempt) = &mut self.compound.0 {
            attempt.has_large = false;
            if mutant!(CompoundReadTorn) {
                self.locks.clear();
            }
        }
    }

    /// Whether all that the compound read has seen is there at this moment, and was not too much.
    pub fn conclude_attempt(&self) -> Result<(), Obstacle> {
        let Some(attempt) = &self.compound.0 else { return Ok(()) };
        let is_unchanged = |(shard, generation): &(usize, u64)| {
            self.shared.generation(*shard) == *generation || mutant!(ReleasedShardNotCompared)
        };
        match attempt.obstacle {
            Some(obstacle) => Err(obstacle),
            None if self.is_overtaken() => Err(Obstacle::Undecided),
            None if self.budget.is_exhausted() => Err(Obstacle::Unsuited),
            None if self.is_consistent() && attempt.released.iter().all(is_unchanged) => Ok(()),
            None => Err(Obstacle::Changed),
        }
    }

    /// Locks the shard of `key` for a reader that must not wait at all.
    pub fn try_lock(&mut self, key: Key<'_>) -> Outcome {
        debug_assert!(self.is_outside_log(), "the applier waits for any lock");
        self.locks.lock_another(self.shared, self.hasher.shard(key.hash), Locker::Reader).map(drop)
    }
}
