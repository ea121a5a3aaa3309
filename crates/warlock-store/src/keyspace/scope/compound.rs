//! Keeps a *compound read* atomic: a script or a transaction whose commands share one reader's
//! scope.
//!
//! The shards of all its commands stay locked until it ends. A command that has copied a large
//! value may work on that for long, however, and releases them as usual. The read then counts only
//! if the applier has not locked one of those shards since.

use warlock_resp::mutant;

use super::Scope;
use crate::base::error::{CommandError, Outcome};
use crate::base::limits::COMPOUND_ENGINE_READS;
use crate::base::placement::Key;
use crate::storage::Holder;
use crate::value::item::Item;

/// What one attempt at a compound read has met.
#[derive(Debug, Default)]
pub(crate) struct Attempt {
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
pub(crate) enum Obstacle {
    /// The applier has this shard. The next attempt waits for it first.
    Locked(usize),
    /// The applier has changed what it has seen.
    Changed,
    /// It depends on a time that the log has not reached.
    Undecided,
    /// It does what only the log can, or too much.
    Unsuited,
}

impl Attempt {
    /// The nodes of a large value are in the engine, if there is one.
    #[inline]
    pub(super) fn note_item(&mut self, item: &Item, has_engine: bool) -> Outcome {
        let is_large = matches!(item, Item::Large(_));
        self.has_large |= is_large;
        if is_large && has_engine { self.note_engine_read() } else { Ok(()) }
    }

    fn note_engine_read(&mut self) -> Outcome {
        self.engine_reads += 1;
        if self.engine_reads > COMPOUND_ENGINE_READS { Err(CommandError::Long) } else { Ok(()) }
    }
}

impl<'a> Scope<'a> {
    /// Makes all commands of this reader one compound read.
    pub(crate) fn begin_attempt(&mut self, attempt: &'a mut Attempt) {
        debug_assert!(self.is_outside_log(), "a step of the log is atomic by itself");
        self.attempt = Some(attempt);
    }

    /// Begins the next command of a compound read.
    pub(crate) fn begin_read(&mut self) {
        if let Some(attempt) = &mut self.attempt {
            attempt.has_large = false;
            if mutant!(CompoundReadTorn) {
                self.locks.clear();
            }
        }
    }

    /// Ends a compound read without a result, as soon as possible.
    pub(crate) fn obstruct(&mut self, obstacle: Obstacle) {
        if let Some(attempt) = &mut self.attempt {
            attempt.obstacle.get_or_insert(obstacle);
        }
    }

    /// The same if the error of a command is no reply for a client.
    pub(crate) fn note_error(&mut self, error: &CommandError) {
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

    pub(crate) fn is_obstructed(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.obstacle.is_some())
    }

    /// Whether all that the compound read has seen is there at this moment, and was not too much.
    pub(crate) fn conclude_attempt(&self) -> Result<(), Obstacle> {
        let Some(attempt) = &self.attempt else { return Ok(()) };
        let is_unchanged = |(shard, generation): &(usize, u64)| {
            self.shared.generation(*shard) == *generation || mutant!(ReleasedShardNotCompared)
        };
        match attempt.obstacle {
            Some(obstacle) => Err(obstacle),
            None if self.is_overtaken() => Err(Obstacle::Undecided),
            None if self.is_exhausted() => Err(Obstacle::Unsuited),
            None if self.is_consistent() && attempt.released.iter().all(is_unchanged) => Ok(()),
            None => Err(Obstacle::Changed),
        }
    }

    /// Locks the shard of `key` for a reader that must not wait at all.
    pub(crate) fn try_lock(&mut self, key: Key<'_>) -> Outcome {
        self.lock_another(self.hasher.shard(key.hash)).map(drop)
    }

    pub(crate) fn has_locks(&self) -> bool {
        !self.locks.is_empty()
    }

    /// Whether the locks may be released, and notes what they have guarded if so.
    pub(super) fn prepare_release(&mut self) -> bool {
        let Some(attempt) = &mut self.attempt else { return true };
        if attempt.has_large {
            let shards = self.locks.iter().map(|(shard, _)| *shard);
            attempt.released.extend(shards.map(|shard| (shard, self.shared.generation(shard))));
        }
        attempt.has_large
    }

    /// Counts a key that is about to be read from the disk. Its shard has this lock.
    pub(super) fn note_if_cold(&mut self, lock: usize, key: Key<'_>) -> Outcome {
        match (&mut self.attempt, &self.locks[lock].1.tables[self.table]) {
            (Some(attempt), Holder::Disk(table)) if table.is_cold(key.hash) => {
                attempt.note_engine_read()
            }
            _ => Ok(()),
        }
    }
}
