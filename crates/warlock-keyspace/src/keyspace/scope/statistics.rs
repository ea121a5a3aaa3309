//! The access that a node's statistics have to a step.
//!
//! Only the client's node counts hits and misses, so counting must not influence the step. The code
//! that counts gets a [`Tally`] instead of the scope. No method of a tally returns a value, fails,
//! charges work or keeps a lock.

use warlock_data::base::placement::Key;
use warlock_data::storage::Shard;

use super::Scope;
use crate::keyspace::counts::Lookups;

/// Counts hits and misses for the current command.
#[derive(Clone, Copy, Debug)]
pub struct Tally<'s, 'a>(&'s Scope<'a>);

impl<'a> Scope<'a> {
    /// Calls `count` if the client of the step is connected to this node. As an `Fn` without a
    /// result, it cannot change the variables of its caller either.
    #[inline]
    pub fn tally(&self, count: impl Fn(Tally<'_, 'a>)) {
        if self.lookups.is_on() {
            count(Tally(self));
        }
    }
}

impl Tally<'_, '_> {
    /// Counts the next `lookups` keys that the command itself looks up.
    #[inline]
    pub fn count_next(self, lookups: usize) {
        self.0.lookups.count_next(lookups);
    }

    /// Counts a hit if the key `name` exists, and a miss otherwise. The key is not counted if that
    /// would make a reader wait while it holds a lock.
    pub fn count_key(self, name: &[u8]) {
        let scope = self.0;
        let key = scope.key(name);
        let shard = scope.hasher.shard(key.hash);
        if let Some(locked) = scope.locks.find(shard) {
            self.count_in(locked, key);
        } else if scope.locks.is_empty() || !scope.is_outside_log() {
            self.count_in(&scope.shared.read(shard), key);
        } else if let Some(shard) = scope.shared.try_read(shard) {
            self.count_in(&shard, key);
        }
    }

    fn count_in(self, shard: &Shard, key: Key<'_>) {
        let scope = self.0;
        let clock = scope.moment.log;
        let exists = shard.tables[scope.table].find(scope.hasher, key).is_some_and(|item| {
            !item.is_over(clock) && !item.deadline().is_some_and(|it| clock.is_due(it))
        });
        scope.lookups.include(Lookups::of(exists.into(), 1));
    }
}
