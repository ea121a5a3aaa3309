//! Splits work on many claims into steps: expiry, forced names, and the end of a session.
//!
//! What ends many claims first makes all of them count as over, with one record. Their removal, the
//! *sweep*, goes on in later batches as far as each has time. The client that caused it is blocked
//! until then, so that it finds the locks free when it has its reply.

use std::collections::BTreeSet;

use warlock_data::base::deadline::{Deadline, MICROSECONDS};
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{
    DATABASES, DISSOLVED_AT_ONCE, DISSOLVING_WORK_MAX, EXPIRED_PER_BATCH, LOCK_WORK_PER_BATCH,
    LOCKS,
};
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use super::records::{encoded, number_of, numbered};
use super::{Claim, EndReport, Locks, WHOLE};
use crate::features::etcd::leases;
use crate::features::shadows;
use crate::keyspace::Keyspace;
use crate::keyspace::clients::Client;
use crate::keyspace::locks::changes::HoldEnd;
use crate::keyspace::locks::deadlines::Lease;
use crate::keyspace::notification::Notification;
use crate::keyspace::stats::Deadlines;

/// Ends about `most` claims and sessions whose time is up, continues to remove forced holders and
/// to admit waiters, and removes the marks that are due. None of these has to wait for the others.
pub fn expire(keyspace: &mut Keyspace, most: usize) {
    let mut run = |act: &dyn Fn(&mut Locks<'_, '_>) -> Outcome| {
        let done = Locks::with(&mut keyspace.scope(LOCKS), |locks| {
            locks.allow(LOCK_WORK_PER_BATCH);
            act(locks)
        });
        done.expect(WHOLE);
    };
    run(&|locks| locks.sweeps().remove_expired(most));
    run(&|locks| locks.sweeps().remove_forced());
    run(&|locks| locks.admission(BTreeSet::new()).resume());
    run(&|locks| locks.marks().remove_due());
}

pub struct Sweeps<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn sweeps(&mut self) -> Sweeps<'_, 'a> {
        Sweeps { locks: self.lend() }
    }
}

impl Sweeps<'_, '_> {
    /// Takes a name from its holders, given in the order of their tokens. Returns the number of the
    /// sweep if one is needed.
    pub fn force(&mut self, name: &[u8], holders: &[(u64, Claim)]) -> Outcome<Option<u64>> {
        for (token, claim) in holders {
            if !self.locks.has_time(u64::MAX) && !mutant!(ForceAtOnce) {
                let above = holders.last().map_or(*token, |(last, _)| *last) + 1;
                self.mark_forced(name, Some(above))?;
                return Ok(Some(self.locks.scope.hasher.hash(name)));
            }
            self.locks.grants().force(*token, claim)?;
        }
        Ok(None)
    }

    /// Closes a session. Returns whether nothing is left of it; otherwise the sweep has its number.
    pub fn close(&mut self, id: u64, reason: &[u8]) -> Outcome<bool> {
        self.locks.scope.state_mut().lock_tally.close_reasons.insert(id, reason.into());
        self.dissolve(id, HoldEnd::SessionClosed, &mut { DISSOLVED_AT_ONCE })
    }

    /// Has a client called at the end of a sweep.
    pub fn add_waiter(&mut self, number: u64, client: Client) -> Outcome {
        let member = encoded(&client);
        self.locks.records().rank(&numbered(AWAITED, number), &member, Some(0.0)).map(drop)
    }

    /// Whether a sweep that a client has waited for is still under way.
    pub(crate) fn is_running(&mut self, number: u64) -> Outcome<bool> {
        Ok(self.locks.records().count(&numbered(AWAITED, number))? > 0)
    }

    /// Whether a claim was forced, and is not removed yet.
    pub(super) fn is_forced(&mut self, number: u64, claim: &Claim) -> Outcome<bool> {
        if !self.locks.has(Feature::LockSweeps) || claim.missing.is_some() {
            return Ok(false);
        }
        if !self.locks.scope.is_outside_log() && self.locks.scope.state().lock_tally.forced == 0 {
            self.locks.records().charge(1);
            return Ok(false);
        }
        let mark = self.locks.records().ranking(&[FORCED], |all| {
            claim.names.iter().filter_map(|name| all.score(name)).map(number_of).max()
        })?;
        Ok(mark > Some(number))
    }

    /// Reads how many names have forced holders that are not removed yet.
    pub(super) fn count_forced(&mut self) -> Outcome<u64> {
        self.locks.records().count(&[FORCED])
    }

    fn remove_expired(&mut self, mut most: usize) -> Outcome {
        while most > 0
            && self.locks.has_time(u64::MAX)
            && let Some((lease, ms)) = self.locks.deadlines().first()?
            && !self.locks.deadlines().lasts_until(ms)?
        {
            let (Lease::Claim(number) | Lease::Session(number)) = lease;
            // Claims and sessions share their numbers.
            match self.locks.claims().get(number)? {
                Some(claim) => self.locks.grants().withdraw(number, &claim)?,
                None => {
                    let (mut own, is_paced) =
                        (DISSOLVED_AT_ONCE, self.locks.has(Feature::LockSweeps));
                    let most = if is_paced { &mut own } else { &mut most };
                    self.dissolve(number, HoldEnd::SessionExpired, most)?;
                }
            }
            most = most.saturating_sub(1);
        }
        Ok(())
    }

    /// Removes forced holders, the newest first, so that one number says which are left.
    fn remove_forced(&mut self) -> Outcome {
        while self.locks.has(Feature::LockSweeps)
            && self.locks.has_time(0)
            && let Some((name, above)) = self.locks.records().first_of(FORCED)?
        {
            let next = self.locks.queues().admitted_below(&name, above)?;
            self.mark_forced(&name, next)?;
            let Some(number) = next else {
                self.finish(self.locks.scope.hasher.hash(&name))?;
                continue;
            };
            if let Some(claim) = self.locks.claims().get(number)?.filter(|it| it.missing.is_none())
            {
                self.locks.grants().force(number, &claim)?;
            }
        }
        Ok(())
    }

    /// The holders of a name whose tokens are below `above` are over.
    fn mark_forced(&mut self, name: &[u8], above: Option<u64>) -> Outcome {
        let [_, names] = self.locks.records().rank(&[FORCED], name, above.map(|it| it as f64))?;
        self.locks.scope.state_mut().lock_tally.forced = names;
        Ok(())
    }

    /// Takes a session apart, as far as `most` keys and claims and the time go. Its keys go first:
    /// who gets one of its locks finds none of them. Returns whether nothing is left.
    fn dissolve(&mut self, id: u64, mut end: HoldEnd, most: &mut usize) -> Outcome<bool> {
        let is_paced = self.locks.has(Feature::LockSweeps);
        let mut session = self.locks.sessions().record(id)?.expect(WHOLE);
        if session.ttl_ms == 0 || (end == HoldEnd::SessionClosed && is_paced) {
            (session.ttl_ms, end) = (0, HoldEnd::SessionClosed);
        }
        let has_expired = end == HoldEnd::SessionExpired;
        let renewed_ms = if has_expired { self.locks.sessions().note_expiry(id) } else { None };
        let reason = self.locks.scope.state_mut().lock_tally.close_reasons.remove(&id);
        let reason = reason.filter(|_| !has_expired).unwrap_or_default();
        let report = EndReport { reason: &reason, ..end.into() };
        self.locks.sessions().mark_over(id, &mut session);
        let etcd_keys = leases::end(self.locks.scope, (id, &session.name), (end, renewed_ms))?;
        self.locks.add_work(KEY_WORK * etcd_keys);
        let key_work = if is_paced { KEY_WORK } else { 0 };
        if self.locks.scope.shared.backend.is_remote() {
            let mark = Deadline::of_session(id);
            let next = |deadlines: &Deadlines| Some((mark, deadlines.any_at(mark)?));
            if is_paced {
                *most = EXPIRED_PER_BATCH.min(*most);
            }
            let removed = shadows::expire(self.locks.scope, *most, next, |it| it == mark);
            *most -= removed;
            self.locks.add_work(key_work * removed as u64);
        }
        while *most > 0 && self.locks.has_time(DISSOLVING_WORK_MAX) {
            if self.remove_key(id) {
                self.locks.add_work(key_work);
            } else if let Some(&number) = self.locks.sessions().claims_of(id, 1)?.first() {
                match self.locks.claims().get(number)?.filter(|_| !mutant!(LocksOutliveSession)) {
                    Some(claim) => self.locks.grants().end(number, &claim, report)?,
                    None => self.locks.sessions().list_claim(id, number, false)?,
                }
            } else {
                self.locks.sessions().remove(id, &session)?;
                self.locks.notices().session_over(id, end);
                return self.finish(id).map(|()| true);
            }
            self.locks.scope.budget.charge(1);
            *most -= 1;
        }
        self.locks.scope.state_mut().lock_tally.close_reasons.insert(id, reason);
        // It stays due, but behind all else that is: one large session is to hold up no other.
        let now_ms = if mutant!(LargeSessionFirst) { 0 } else { self.locks.scope.moment.log_ms() };
        let reprieve = self.locks.deadlines().reprieve()?;
        let over_ms = reprieve.map_or(u64::MAX, |it| it.at_us / MICROSECONDS);
        let turn_ms = now_ms.saturating_sub(1).min(over_ms);
        self.locks.sessions().put_off(id, session, turn_ms).map(|()| false)
    }

    /// Removes a key of a session; returns whether there was one.
    fn remove_key(&mut self, id: u64) -> bool {
        let (mark, scope) = (Deadline::of_session(id), &mut *self.locks.scope);
        let stats = &scope.state().stats.databases;
        let found = (0..DATABASES).find_map(|it| Some((it, stats[it].deadlines.any_at(mark)?)));
        let Some((table, hash)) = found else { return false };
        scope.select_table(table);
        let key = scope.editor().key_with_hash(hash, &|item| item.deadline() == Some(mark));
        let key = key.expect("the index has the deadlines of the keys");
        scope.remove_as(scope.key(&key), Notification::EXPIRED);
        scope.select(LOCKS);
        true
    }

    /// Calls the clients that have waited for a sweep.
    fn finish(&mut self, number: u64) -> Outcome {
        if !self.locks.has(Feature::LockSweeps) {
            return Ok(());
        }
        let key = numbered(AWAITED, number);
        let clients: Option<Vec<Option<Client>>> = self.locks.records().ranking(&key, |all| {
            Some(all.iter_from(0).map(|it| wincode::deserialize_exact(it.0).ok()).collect())
        })?;
        if let Some(clients) = clients {
            self.locks.records().remove(&key);
            clients.into_iter().for_each(|client| self.locks.notices().call(client));
        }
        Ok(())
    }
}

/// Kinds of items.
const FORCED: u8 = b'F';
const AWAITED: u8 = b'W';

/// What it costs to remove a key.
const KEY_WORK: u64 = 6;
