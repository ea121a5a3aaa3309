//! Admits the claims whose turn it is, and leaves to later batches what is too much for one step.

use std::collections::BTreeSet;

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::ADMISSION_WORK_MAX;
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use super::queues::Place;
use super::{EndReport, Locks, Word};
use crate::keyspace::locks::changes::HoldEnd;

pub(super) struct Admission<'s, 'a> {
    locks: Locks<'s, 'a>,
    /// Names at which somebody may be next.
    freed: BTreeSet<Word>,
}

impl<'a> Locks<'_, 'a> {
    pub(super) const fn admission(&mut self, freed: BTreeSet<Word>) -> Admission<'_, 'a> {
        Admission { locks: self.lend(), freed }
    }
}

impl Admission<'_, '_> {
    pub(super) fn run(&mut self) -> Outcome {
        while let Some(name) = self.freed.pop_first() {
            // Or a batch of many steps at one name would do it all.
            if is_postponed(&mut self.locks, &name)? {
                continue;
            }
            while (self.has_time() || mutant!(CrowdAtOnce)) && self.admit_next(&name)? {}
            if !self.has_time() {
                postpone(&mut self.locks, &name)?;
            }
        }
        Ok(())
    }

    /// Continues at the names that earlier batches have left, the oldest first.
    pub(super) fn resume(&mut self) -> Outcome {
        while self.has_time()
            && let Some((name, _)) = self.locks.records().first_of(POSTPONED)?
        {
            self.locks.records().rank(&[POSTPONED], &name, None)?;
            self.freed.insert(name.into());
            self.run()?;
        }
        Ok(())
    }

    /// Admits the first claim that waits at a name, if it is its turn; returns whether it was.
    fn admit_next(&mut self, name: &[u8]) -> Outcome<bool> {
        let locks = &mut self.locks;
        let Some(number) = locks.queues().first_waiting(name)? else { return Ok(false) };
        let Some(mut claim) = locks.claims().get(number)? else { return Ok(false) };
        if !locks.queues().is_compatible(name, claim.permits)? {
            return Ok(false);
        }
        locks.queues().stand(name, &claim.owner, Place::Admitted(number))?;
        claim.missing = claim.missing.map(|missing| missing.saturating_sub(1));
        // A reprieve keeps a queued request at its position, but grants it nothing after its limit.
        let now_ms = locks.scope.moment.log_ms();
        let is_late = claim.deadline_ms.is_some_and(|ms| (1..=now_ms).contains(&ms));
        match (claim.missing, claim.client) {
            (Some(0), None)
                if is_late && locks.has(Feature::LockProtocol) && !mutant!(DeadWaiterGranted) =>
            {
                locks.grants().leave(number, &claim, HoldEnd::Expired.into(), &mut self.freed)?;
            }
            (Some(0), _)
                if !locks.claims().lasts(number, &claim)? && !mutant!(DeadWaiterGranted) =>
            {
                let is_withdrawn = claim.deadline_ms == Some(0);
                let end = if is_withdrawn { HoldEnd::Expired } else { HoldEnd::SessionExpired };
                locks.grants().leave(number, &claim, end.into(), &mut self.freed)?;
            }
            (Some(0), None)
                if locks.marks().covers(&claim, Some(number))? && !mutant!(WaiterIgnoresMark) =>
            {
                let end = EndReport { is_skipped: true, ..EndReport::default() };
                locks.grants().leave(number, &claim, end, &mut self.freed)?;
            }
            (Some(0), None) => _ = locks.grants().hand_over(number, &mut claim)?,
            (missing, client) => {
                // It is granted behind this step, if that is not taken back.
                let client = client.filter(|_| missing == Some(0));
                if client.is_some() && locks.has(Feature::LockSweeps) {
                    locks.add_work(GRANT_WORK * (1 + claim.names.len() as u64));
                }
                locks.notices().call(client);
                locks.claims().replace(number, claim.deadline_ms, &claim)?;
            }
        }
        Ok(true)
    }

    fn has_time(&mut self) -> bool {
        self.locks.has_time(ADMISSION_WORK_MAX)
    }
}

/// Has the next batch look at each semaphore with waiters, which a new rule may admit.
pub(super) fn reconsider_semaphores(locks: &mut Locks<'_, '_>) -> Outcome {
    for number in locks.claims().waiting(0, usize::MAX)? {
        if locks.claims().get(number)?.is_some_and(|it| it.is_for_permit()) {
            let names = locks.queues().names_led_by(number)?;
            names.iter().try_for_each(|name| postpone(locks, name))?;
        }
    }
    Ok(())
}

fn postpone(locks: &mut Locks<'_, '_>, name: &[u8]) -> Outcome {
    let now_ms = locks.scope.moment.log_ms();
    locks.records().rank(&[POSTPONED], name, Some(now_ms as f64)).map(drop)
}

/// Whether a later batch admits the claims at a name.
pub(super) fn is_postponed(locks: &mut Locks<'_, '_>, name: &[u8]) -> Outcome<bool> {
    Ok(locks.records().ranking(&[POSTPONED], |names| names.score(name))?.is_some())
}

/// The log time since which that is so for any name, in milliseconds.
pub(super) fn postponed_since_ms(locks: &mut Locks<'_, '_>) -> Outcome<Option<u64>> {
    Ok(locks.records().first_of(POSTPONED)?.map(|(_, ms)| ms))
}

/// The kind of its item.
const POSTPONED: u8 = b'N';

/// What the grant to a blocked client costs behind the step, for the claim and for each name.
const GRANT_WORK: u64 = 25;
