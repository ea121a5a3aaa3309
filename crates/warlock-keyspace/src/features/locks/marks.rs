//! The marks of jobs that run once in a period.
//!
//! A lock request with a period is a request to run such a job. If its section commits, the lock
//! keeps a *mark* of that success, and further requests with a period are skipped instead of
//! granted. A mark counts in log time, as the deadline of a key does: no reprieve or outage
//! postpones its end.

use std::collections::BTreeSet;

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::MARK_KEPT_MS;
use warlock_data::log::entry::User;
use warlock_data::value::item::Item;
use warlock_data::value::string::Text;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::records::{encoded_with_user, user_in};
use super::{Claim, Locks, Word};
use crate::keyspace::app_usage::Resource;
use crate::keyspace::locks::holdings::HoldingChange;

/// The last successful run under a lock.
#[derive(Clone, Debug, SchemaRead, SchemaWrite)]
pub struct Mark {
    pub owner: Word,
    pub token: u64,
    /// The log time of the grant.
    pub granted_ms: u64,
    pub period_ms: u64,
    /// The lock requests up to this number have waited for the run.
    last_waiter: u64,
    /// The user of the run. It is stored after the record.
    #[wincode(skip(default_val = User::ANONYMOUS))]
    pub user: User,
}

impl Mark {
    /// The name and the mark in an item of the database of locks, if it is one.
    pub(super) fn of_item(item: &Item) -> Option<(&[u8], Self)> {
        let name = item.key().strip_prefix(&[MARK])?;
        Some((name, Self::decode(&Text::of_item(item).bytes())?))
    }

    /// The log time at which the mark's period ends.
    #[must_use]
    pub const fn end_ms(&self) -> u64 {
        self.granted_ms + self.period_ms
    }

    /// The bytes that the mark counts in the quota of an app. They are fewer than those of the lock
    /// request that it replaces.
    pub(super) fn accounted_bytes(&self, name: &[u8]) -> u64 {
        (MARK_BYTES + self.owner.len() + 2 * name.len()) as u64
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut mark: Self = wincode::deserialize_from(&mut bytes).ok()?;
        mark.user = user_in(bytes)?;
        Some(mark)
    }
}

pub struct Marks<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn marks(&mut self) -> Marks<'_, 'a> {
        Marks { locks: self.lend() }
    }
}

impl Marks<'_, '_> {
    /// The mark of a lock, also if its period is over.
    pub fn get(&mut self, name: &[u8]) -> Outcome<Option<Mark>> {
        self.locks.records().decode(&key_of(name), Mark::decode)
    }

    /// Records that the holder of `claim` has succeeded. Does nothing for a request without a
    /// period.
    pub fn set(&mut self, token: u64, claim: &Claim) -> Outcome {
        let Some(period_ms) = claim.period_ms.filter(|_| !mutant!(SuccessUnmarked)) else {
            return Ok(());
        };
        let (name, owner, last_waiter) =
            (&claim.names[0], claim.owner.clone(), self.locks.last_number());
        let (granted_ms, user) = (claim.since_ms, claim.user);
        let mark = Mark { owner, token, granted_ms, period_ms, last_waiter, user };
        // A run may outlast its period, and its waiters must still find the mark.
        let has_waiters = self.locks.queues().first_waiting(name)?.is_some();
        let least_ms =
            if has_waiters { self.locks.scope.moment.log_ms() + MARK_KEPT_MS } else { 0 };
        self.remove(name)?;
        self.locks.records().put(&key_of(name), &encoded_with_user(&mark, user));
        self.count(name, &mark, 1);
        self.locks.records().rank(&[DUE], name, Some(mark.end_ms().max(least_ms) as f64)).map(drop)
    }

    /// Removes the mark of a lock, and returns it.
    pub fn remove(&mut self, name: &[u8]) -> Outcome<Option<Mark>> {
        let Some(mark) = self.get(name)? else { return Ok(None) };
        self.locks.records().remove(&key_of(name));
        self.locks.records().rank(&[DUE], name, None)?;
        self.count(name, &mark, -1);
        Ok(Some(mark))
    }

    /// Whether a lock request is skipped because its job is done. A waiting request has a `number`.
    #[inline]
    pub(super) fn covers(&mut self, claim: &Claim, number: Option<u64>) -> Outcome<bool> {
        let Some(period_ms) = claim.period_ms else { return Ok(false) };
        let Some(mark) = self.get(&claim.names[0])? else { return Ok(false) };
        let end_ms = mark.end_ms().min(mark.granted_ms + period_ms);
        Ok(self.locks.scope.moment.log_ms() < end_ms
            || number.is_some_and(|number| number <= mark.last_waiter))
    }

    /// The mark that is removed next, and the log time at which it is due. Only the applier knows
    /// it.
    pub(super) fn first_due(&mut self) -> Outcome<Option<(Vec<u8>, u64)>> {
        let has_any = self.locks.scope.state().lock_tally.marks > 0;
        if has_any { self.locks.records().first_of(DUE) } else { Ok(None) }
    }

    /// Removes the marks that are due, as far as the batch has time.
    pub(super) fn remove_due(&mut self) -> Outcome {
        while let Some((name, ms)) = self.first_due()?
            && ms <= self.locks.scope.moment.log_ms()
            && self.locks.has_time(0)
        {
            self.remove(&name)?;
        }
        Ok(())
    }

    /// The marks of some users, with the names of their locks. Finding them reads all records.
    pub(super) fn of_users(&mut self, users: &BTreeSet<User>) -> Outcome<Vec<(Vec<u8>, Mark)>> {
        let mut found = Vec::new();
        if self.locks.scope.state().lock_tally.marks > 0 {
            self.locks.records().visit(|item| {
                let own = Mark::of_item(item).filter(|(_, mark)| users.contains(&mark.user));
                found.extend(own.map(|(name, mark)| (name.to_vec(), mark)));
            })?;
        }
        Ok(found)
    }

    /// How many marks the index has.
    pub(super) fn indexed(&mut self) -> Outcome<u64> {
        self.locks.records().count(&[DUE])
    }

    /// Updates the counts and quotas for a mark, which counts as a lock of its user.
    fn count(&mut self, name: &[u8], mark: &Mark, difference: i64) {
        let state = self.locks.scope.state_mut();
        state.lock_tally.marks = state.lock_tally.marks.strict_add_signed(difference);
        state.change_lock_holdings(HoldingChange::Claims(mark.user, difference));
        let bytes = || difference * mark.accounted_bytes(name).cast_signed();
        state.charge_app(mark.user, Resource::Locks, bytes);
    }
}

fn key_of(name: &[u8]) -> Vec<u8> {
    [&[MARK], name].concat()
}

/// The bytes that a mark takes besides its owner and name.
const MARK_BYTES: usize = 256;

/// Kinds of items.
pub const MARK: u8 = b'M';
const DUE: u8 = b'E';
