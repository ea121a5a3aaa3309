//! Takes a claim from its request to its end.

use std::collections::BTreeSet;

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::LOCKS;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_resp::mutant;

use super::queues::Place;
use super::{Claim, EndReport, Locks, NO_SESSION, WHOLE, Word};
use crate::features::room::{self, Threshold};
use crate::keyspace::Keyspace;
use crate::keyspace::app_usage::Resource;
use crate::keyspace::locks::changes::HoldEnd;
use crate::keyspace::reserve::Need;

/// What came of a request.
#[derive(Clone, Copy, Debug)]
pub enum Acquired {
    Token(u64),
    /// Its claim has this number.
    Waits(u64),
    /// The job of the request has succeeded within the period.
    Done,
    Nothing,
}

/// Ends the claims that wait without a client and that are no longer `allowed` (A4). They are over
/// at once, so that none of them is granted, and the next batches remove them.
pub fn withdraw_queued(keyspace: &mut Keyspace, is_allowed: impl Fn(&Claim) -> bool) {
    let done = Locks::with(&mut keyspace.scope(LOCKS), |locks| -> Outcome {
        for number in locks.claims().waiting(0, usize::MAX)? {
            let claim = locks.claims().get(number)?.filter(|it| it.user != User::ANONYMOUS);
            let claim = claim.filter(|it| it.client.is_none() && !is_allowed(it));
            if let Some(claim) = claim.filter(|_| !mutant!(RevokedClaimQueued)) {
                locks.grants().mark_over(number, claim)?;
            }
        }
        Ok(())
    });
    done.expect(WHOLE);
}

/// Its methods take a claim with a number as [it is stored](super::Claims::get).
pub struct Grants<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn grants(&mut self) -> Grants<'_, 'a> {
        Grants { locks: self.lend() }
    }
}

impl Grants<'_, '_> {
    /// Grants a new lock request, or queues it if it may wait. A granted request gets the time of
    /// its grant.
    pub fn acquire(&mut self, claim: &mut Claim, may_wait: bool) -> Outcome<Acquired> {
        if let Some(id) = claim.session {
            let session = self.locks.rights().own_session(id)?.ok_or(NO_SESSION)?;
            if let Some(hold_ms) = claim.ttl_ms.as_mut().filter(|_| claim.has_longest_hold) {
                // The holder has this time to stop.
                *hold_ms += session.ttl_ms / 10;
                *hold_ms /= if mutant!(HoldEndsEarly) { 2 } else { 1 };
            }
        }
        if let [name] = &claim.names[..]
            && let Some(name) = self.locks.queues().free(name)?
            && self.require_quota(claim).is_ok()
            && self.require_memory().is_ok()
            && !self.locks.marks().covers(claim, None)?
        {
            // Most locks are free, and then there is no earlier claim to look at.
            self.locks.endings().refuse_if_late(claim)?;
            let token = self.locks.counters().next_number();
            self.locks.queues().occupy(name, &claim.owner, token)?;
            return self.record_grant(token, claim, None).map(|()| Acquired::Token(token));
        }
        self.contend(claim, may_wait)
    }

    /// Grants a claim that is admitted at all its names; returns its token.
    pub fn hand_over(&mut self, number: u64, claim: &mut Claim) -> Outcome<u64> {
        let token = match mutant!(TokenOfRequest) {
            true => number,
            false => self.locks.counters().next_number(),
        };
        self.locks.claims().remove(number, claim)?;
        let waited_ms = self.locks.scope.moment.log_ms().saturating_sub(claim.since_ms);
        self.grant(token, claim, Some(waited_ms)).map(|()| token)
    }

    /// Extends a grant to at least `ms` from now, but not beyond its longest hold.
    pub fn extend(&mut self, token: u64, claim: &mut Claim, ms: u64) -> Outcome {
        let old_ms = claim.deadline_ms;
        if !claim.has_longest_hold {
            claim.deadline_ms = old_ms.map(|old| old.max(self.locks.scope.moment.log_ms() + ms));
        }
        self.locks.claims().replace(token, old_ms, claim)
    }

    /// Ends a grant for its holder.
    pub fn release(&mut self, token: u64, claim: &Claim, end: EndReport<'_>) -> Outcome {
        self.locks.endings().note(&claim.names[0], &claim.owner)?;
        self.end(token, claim, end)
    }

    /// Takes its names from a holder.
    pub fn force(&mut self, token: u64, claim: &Claim) -> Outcome {
        self.end(token, claim, HoldEnd::Forced.into())?;
        self.locks.endings().note(&claim.names[0], &claim.owner)
    }

    /// Ends a claim that waits, or that is over.
    pub fn withdraw(&mut self, number: u64, claim: &Claim) -> Outcome {
        let now_ms = self.locks.scope.moment.log_ms();
        let has_time = claim.missing.is_none() && claim.deadline_ms.is_none_or(|ms| ms > now_ms);
        // Subscribers are told `expired` also if the session of such a holder was closed.
        let end = match claim.session.filter(|_| has_time) {
            Some(id) => {
                self.locks.sessions().note_expiry(id);
                HoldEnd::SessionExpired
            }
            None if claim.has_longest_hold && claim.missing.is_none() => HoldEnd::Overdue,
            None => HoldEnd::Expired,
        };
        self.end(number, claim, end.into())
    }

    /// Ends a claim whose client waits no more. Thousands may go at once, so those for which the
    /// batch has no time are only over, and expire.
    pub fn abandon(&mut self, number: u64, claim: Claim) -> Outcome {
        self.locks.allow(0);
        match self.locks.has_time(u64::MAX) {
            true => self.withdraw(number, &claim),
            false => self.mark_over(number, claim),
        }
    }

    /// Ends a claim and admits the next. If it was granted, its hold has this `end`.
    pub(super) fn end(&mut self, number: u64, claim: &Claim, end: EndReport<'_>) -> Outcome {
        let mut freed = BTreeSet::new();
        self.leave(number, claim, end, &mut freed)?;
        if freed.is_empty() { Ok(()) } else { self.locks.admission(freed).run() }
    }

    /// Ends a claim, and adds to `freed` its names at which somebody may be next.
    pub(super) fn leave(
        &mut self,
        number: u64,
        claim: &Claim,
        end: EndReport<'_>,
        freed: &mut BTreeSet<Word>,
    ) -> Outcome {
        let is_forced = self.locks.sweeps().is_forced(number, claim)?;
        // The time is one after which its owner may have asked again on purpose.
        let (now_ms, is_waiting) = (self.locks.scope.moment.log_ms(), claim.missing.is_some());
        let ran_out_ms = claim.deadline_ms.filter(|ms| is_waiting && (1..=now_ms).contains(ms));
        if let Some(ms) = ran_out_ms.or(is_forced.then_some(claim.since_ms)) {
            self.locks.endings().note_at(&claim.names[0], &claim.owner, ms * MICROSECONDS, None)?;
        }
        self.locks.claims().remove(number, claim)?;
        for name in &claim.names {
            if self.locks.queues().leave(name, &claim.owner)? {
                freed.insert(name.clone());
            }
        }
        match is_waiting {
            true => self.locks.notices().withdrawn(claim, end, ran_out_ms.is_some()),
            false if is_forced => self.locks.notices().ended(number, claim, HoldEnd::Forced.into()),
            false => self.locks.notices().ended(number, claim, end),
        }
        Ok(())
    }

    /// The same as [`acquire`](Self::acquire) for several names, or for one that has claims.
    fn contend(&mut self, claim: &mut Claim, may_wait: bool) -> Outcome<Acquired> {
        for name in &claim.names {
            let Some((number, old)) = self.locks.queues().claim_of(name, &claim.owner)? else {
                continue;
            };
            if self.locks.claims().lasts(number, &old)? {
                return self.repeat((number, old), claim, may_wait);
            }
            self.withdraw(number, &old)?;
        }
        if self.locks.marks().covers(claim, None)? {
            return Ok(Acquired::Done);
        }
        let are_tries_free = self.locks.has(Feature::FreeTries);
        if !are_tries_free {
            self.require_memory()?;
        }
        claim.names.iter().try_for_each(|name| self.locks.queues().require_room(name))?;
        let is_free = self.is_free_for(claim)?;
        if !is_free && !may_wait {
            // Endings have a limit of their own.
            self.locks.endings().note(&claim.names[0], &claim.owner)?;
            return Ok(Acquired::Nothing);
        }
        self.require_quota(claim)?;
        if are_tries_free {
            self.require_memory()?;
        }
        self.locks.endings().refuse_if_late(claim)?;
        let number = self.locks.counters().next_number();
        match is_free {
            true => self.grant(number, claim, None).map(|()| Acquired::Token(number)),
            false => self.enqueue(number, claim).map(|()| Acquired::Waits(number)),
        }
    }

    /// An owner that does not know what became of its claim asks again: it keeps its grant, or its
    /// queue position.
    fn repeat(
        &mut self,
        (number, mut old): (u64, Claim),
        new: &mut Claim,
        may_wait: bool,
    ) -> Outcome<Acquired> {
        self.locks.rights().require_own_claim(&old)?;
        let terms = |it: &Claim| (it.permits, it.session, it.ttl_ms.is_some(), it.has_longest_hold);
        if old.names != new.names || old.period_ms != new.period_ms || terms(&old) != terms(new) {
            return Err(OTHER_TERMS);
        }
        self.locks.endings().refuse_if_late(new)?;
        if old.missing.is_some_and(|missing| missing > 0) && !may_wait {
            return Ok(Acquired::Nothing);
        }
        self.charge_channel(&old, new)?;
        if old.missing.is_none() {
            old.channel = new.channel.take();
            self.extend(number, &mut old, new.ttl_ms.unwrap_or(0))?;
            new.since_ms = old.since_ms;
            return Ok(Acquired::Token(number));
        }
        self.locks.notices().call(old.client.filter(|client| Some(*client) != new.client));
        (new.missing, new.since_ms, new.user) = (old.missing, old.since_ms, old.user);
        if old.missing == Some(0) {
            new.deadline_ms = old.deadline_ms;
            return self.hand_over(number, new).map(Acquired::Token);
        }
        self.locks.claims().replace(number, old.deadline_ms, new).map(|()| Acquired::Waits(number))
    }

    /// Charges the quota for the channel that a repeated request replaces. Only a longer one needs
    /// free space.
    fn charge_channel(&mut self, old: &Claim, new: &Claim) -> Outcome {
        let [before, after] = [old, new].map(|it| it.channel.as_ref().map_or(0, Vec::len) as u64);
        let state = self.locks.scope.state_mut();
        if after > before {
            state.admit_app(old.user, || after - before)?;
        }
        state.charge_app(old.user, Resource::Locks, || after.cast_signed() - before.cast_signed());
        Ok(())
    }

    #[inline(always)]
    fn require_quota(&mut self, claim: &Claim) -> Result<(), String> {
        self.locks.scope.state_mut().admit_app(claim.user, || claim.accounted_bytes())
    }

    /// The command lacks the flag `denyoom`, because a repeated claim needs no room.
    fn require_memory(&mut self) -> Result<(), &'static str> {
        room::admit(self.locks.scope, Need::NativeLock, Threshold::Limit)
    }

    /// Whether a new claim has to wait for nobody.
    fn is_free_for(&mut self, claim: &Claim) -> Outcome<bool> {
        let mut queues = self.locks.queues();
        for name in &claim.names {
            let is_queued = queues.first_waiting(name)?.is_some() && !mutant!(LineJumped);
            if is_queued || !queues.is_compatible(name, claim.permits)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn enqueue(&mut self, number: u64, claim: &mut Claim) -> Outcome {
        let (mut queues, mut missing) = (self.locks.queues(), 0);
        for name in &claim.names {
            let is_next = queues.first_waiting(name)?.is_none()
                && queues.is_compatible(name, claim.permits)?;
            missing += u8::from(!is_next);
            let place = if is_next { Place::Admitted(number) } else { Place::Waiting(number) };
            queues.stand(name, &claim.owner, place)?;
        }
        claim.missing = Some(missing);
        self.locks.notices().queued(claim);
        self.locks.claims().insert(number, claim)
    }

    fn grant(&mut self, token: u64, claim: &mut Claim, waited_ms: Option<u64>) -> Outcome {
        for name in &claim.names {
            self.locks.queues().stand(name, &claim.owner, Place::Admitted(token))?;
        }
        self.record_grant(token, claim, waited_ms)
    }

    /// Stores a claim that stands at its names with this token.
    fn record_grant(&mut self, token: u64, claim: &mut Claim, waited_ms: Option<u64>) -> Outcome {
        let now_ms = self.locks.scope.moment.log_ms();
        (claim.since_ms, claim.missing, claim.client) = (now_ms, None, None);
        claim.deadline_ms = claim.ttl_ms.map(|ttl_ms| now_ms + ttl_ms);
        self.locks.claims().insert(token, claim)?;
        self.locks.notices().granted(token, claim, waited_ms);
        Ok(())
    }

    /// Marks a lock request as over, and leaves its removal to expiry.
    pub(super) fn mark_over(&mut self, number: u64, claim: Claim) -> Outcome {
        let old_ms = claim.deadline_ms;
        let claim = Claim { deadline_ms: Some(0), client: None, ..claim };
        self.locks.claims().replace(number, old_ms, &claim)
    }
}

const OTHER_TERMS: CommandError = CommandError::refused(
    "ERR this owner holds the lock, or waits for it, on other terms: end that first",
);
