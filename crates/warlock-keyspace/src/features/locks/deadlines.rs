//! Knows when claims and sessions end.
//!
//! Their records have the deadlines. The applier derives an index from those, which is not stored.
//! Feature versions before 4 store an index as well, and go by that one.

use warlock_data::base::deadline::Deadline;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::value::item::Item;
use warlock_data::value::string::Text;

use super::claims::CLAIM;
use super::records::{encoded, number_in, number_of, numbered};
use super::reprieve::Reprieve;
use super::{Claim, Locks, SESSION, Session};
use crate::keyspace::locks::deadlines::Lease;

pub struct Deadlines<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn deadlines(&mut self) -> Deadlines<'_, 'a> {
        Deadlines { locks: self.lend() }
    }
}

impl Deadlines<'_, '_> {
    /// Whether a lease that ends at this log time is not over.
    pub fn lasts_until(&mut self, end_ms: u64) -> Outcome<bool> {
        if self.locks.scope.sees(Some(Deadline::new(end_ms, false)))? {
            return Ok(true);
        }
        let is_kept = self.reprieve()?.is_some_and(|it| it.keeps(end_ms));
        // A reprieve ends with a batch, and a reader does not know whether that is due.
        if is_kept && self.locks.scope.is_outside_log() {
            Err(CommandError::Undecided)
        } else {
            Ok(is_kept)
        }
    }

    /// The lease that is due first, and the log time of that. Only the applier knows it.
    pub(super) fn first(&mut self) -> Outcome<Option<(Lease, u64)>> {
        if self.locks.has(Feature::CompactLocks) {
            self.locks.records().charge(1);
            return Ok(self.locks.scope.state().lock_deadlines.first());
        }
        let first = self.locks.records().first_of(STORED)?;
        Ok(first.and_then(|(key, ms)| Some((lease_of(&key)?, ms))))
    }

    /// A read leaves it to the log to say who is left of those whose time may be up.
    pub(super) fn require_settled(&mut self) -> Outcome {
        if !self.locks.scope.is_outside_log() {
            return self.first().map(drop);
        }
        let mut first_ms = None;
        self.locks.records().visit(|item| {
            first_ms = first_ms.into_iter().chain(lease_in(item).and_then(|it| it.due_ms)).min();
        })?;
        self.locks.scope.sees(first_ms.map(|ms| Deadline::new(ms, false))).map(drop)
    }

    /// The record of a lease was due at `old_ms`, and is now due at `new_ms`.
    #[inline]
    pub(super) fn change(
        &mut self,
        lease: Lease,
        old_ms: Option<u64>,
        new_ms: Option<u64>,
    ) -> Outcome {
        self.locks.scope.state_mut().move_lock_deadline(lease, old_ms, new_ms);
        self.store(lease, new_ms)
    }

    /// Changes only the stored index. Without one, the work is counted all the same.
    #[inline]
    pub(super) fn store(&mut self, lease: Lease, new_ms: Option<u64>) -> Outcome {
        if self.locks.has(Feature::CompactLocks) {
            self.locks.records().charge(0);
            return Ok(());
        }
        let key = match lease {
            Lease::Claim(number) => numbered(CLAIM, number),
            Lease::Session(id) => numbered(SESSION, id),
        };
        self.locks.records().rank(&[STORED], &key, new_ms.map(|ms| ms as f64)).map(drop)
    }

    /// The leases in the stored index, with their times.
    pub(super) fn stored(&mut self) -> Outcome<Vec<(Lease, u64)>> {
        let all = self.locks.records().ranking(&[STORED], |all| {
            all.iter_from(0).map(|(key, ms)| Some((lease_of(key)?, number_of(ms)))).collect()
        });
        Ok(all?.unwrap_or_default())
    }

    pub(super) fn remove_stored(&mut self) {
        self.locks.records().remove(&[STORED]);
    }

    pub(super) fn reprieve(&mut self) -> Outcome<Option<Reprieve>> {
        let has_any = self.locks.has(Feature::Reprieves);
        if has_any { self.locks.records().get(&[REPRIEVE]) } else { Ok(None) }
    }

    /// Returns whether the feature version in force has reprieves.
    pub(super) fn put_reprieve(&mut self, reprieve: Option<Reprieve>) -> bool {
        match reprieve {
            _ if !self.locks.has(Feature::Reprieves) => return false,
            Some(reprieve) => self.locks.records().put(&[REPRIEVE], &encoded(&reprieve)),
            None => _ = self.locks.records().remove(&[REPRIEVE]),
        }
        true
    }
}

/// What the indexes need of the record of a claim or a session.
pub(super) struct LeaseRecord {
    pub(super) lease: Lease,
    pub(super) due_ms: Option<u64>,
    pub(super) user: User,
    /// Unless it is a session.
    pub(super) claim: Option<Claim>,
}

pub(super) fn lease_in(item: &Item) -> Option<LeaseRecord> {
    let lease = lease_of(item.key())?;
    let text = Text::of_item(item);
    let (due_ms, user, claim) = match lease {
        Lease::Claim(_) => {
            Claim::decode(&text.bytes()).map(|it| (it.deadline_ms, it.user, Some(it)))?
        }
        Lease::Session(_) => {
            Session::decode(&text.bytes()).map(|it| (Some(it.due_ms()), it.user, None))?
        }
    };
    Some(LeaseRecord { lease, due_ms, user, claim })
}

fn lease_of(key: &[u8]) -> Option<Lease> {
    match key.first() {
        Some(&CLAIM) => Some(Lease::Claim(number_in(key))),
        Some(&SESSION) => Some(Lease::Session(number_in(key))),
        _ => None,
    }
}

/// Kinds of items.
const STORED: u8 = b'D';
const REPRIEVE: u8 = b'T';
