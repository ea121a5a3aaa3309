//! Splits work on many claims into steps.
//!
//! What ends many claims first makes all of them count as over, with one record. Their removal, the
//! *sweep*, goes on in later batches as far as each has time. The client that caused it is blocked
//! until then, so that it finds the locks free when it has its reply.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCK_WORK_PER_BATCH;
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use super::records::{number_of, numbered};
use super::{Claim, FORCED_WORD, Locks};
use crate::keyspace::clients::Client;

impl Locks<'_, '_> {
    /// Whether there is time for more work that a later batch could do as well. Feature version 1
    /// limits each step, to `first_max`, and not the batch.
    pub(crate) fn has_time(&mut self, first_max: u64) -> bool {
        if !self.has(Feature::LockSweeps) {
            return self.work < first_max;
        }
        self.is_paced = true;
        let earlier = self.scope.state().locking.work;
        self.work < self.allowance || earlier + self.work < LOCK_WORK_PER_BATCH
    }

    /// Lets this step do so much of that work, whatever its batch has done.
    pub const fn allow(&mut self, work: u64) {
        self.allowance = work;
    }

    /// Takes a name from its holders, given in the order of their tokens. Returns the number of the
    /// sweep if one is needed.
    pub fn force(&mut self, name: &[u8], holders: &[(u64, Claim)]) -> Outcome<Option<u64>> {
        for (token, claim) in holders {
            if !self.has_time(u64::MAX) && !mutant!(ForceAtOnce) {
                let above = holders.last().map_or(*token, |(last, _)| *last) + 1;
                self.rank(&[FORCED], name, Some(above as f64))?;
                return Ok(Some(self.scope.hasher.hash(name)));
            }
            self.force_one(*token, claim)?;
        }
        Ok(None)
    }

    /// Takes its names from one holder.
    pub fn force_one(&mut self, token: u64, claim: &Claim) -> Outcome {
        self.end(token, claim, FORCED_WORD)?;
        self.note_ending(&claim.names[0], &claim.owner)
    }

    /// Whether a claim was forced, and is not removed yet.
    pub(super) fn is_forced(&mut self, number: u64, claim: &Claim) -> Outcome<bool> {
        if !self.has(Feature::LockSweeps) || claim.missing.is_some() {
            return Ok(false);
        }
        let mark = self.ranking(&[FORCED], |all| {
            claim.names.iter().filter_map(|name| all.score(name)).map(number_of).max()
        })?;
        Ok(mark > Some(number))
    }

    /// Removes forced holders, the newest first, so that one number says which are left.
    pub(super) fn sweep_forced(&mut self) -> Outcome {
        while self.has(Feature::LockSweeps)
            && self.has_time(0)
            && let Some((name, above)) = self.first_of(FORCED)?
        {
            let next = self.line(&name, |line| {
                let place = line.before_score(|score| score <= -(above as f64));
                let score = line.iter_from(place).next()?.1;
                (score < 0.0).then(|| number_of(score))
            })?;
            self.rank(&[FORCED], &name, next.map(|number| number as f64))?;
            let Some(number) = next else {
                self.finish_sweep(self.scope.hasher.hash(&name))?;
                continue;
            };
            if let Some(claim) = self.claim(number)?.filter(|claim| claim.missing.is_none()) {
                self.force_one(number, &claim)?;
            }
        }
        Ok(())
    }

    /// Has a client called at the end of a sweep. That of a session has the session's number.
    pub fn await_sweep(&mut self, number: u64, client: Client) -> Outcome {
        self.rank(&numbered(AWAITED, number), &member_of(client), Some(0.0))
    }

    /// Whether a sweep that a client has waited for is still under way.
    pub(crate) fn is_sweeping(&mut self, number: u64) -> Outcome<bool> {
        Ok(self.ranking(&numbered(AWAITED, number), |_| Some(()))?.is_some())
    }

    pub(super) fn finish_sweep(&mut self, number: u64) -> Outcome {
        if !self.has(Feature::LockSweeps) {
            return Ok(());
        }
        let key = numbered(AWAITED, number);
        let clients: Option<Vec<Option<Client>>> = self.ranking(&key, |all| {
            Some(all.iter_from(0).map(|it| wincode::deserialize_exact(it.0).ok()).collect())
        })?;
        if let Some(clients) = clients {
            self.scope.remove(self.scope.key(&key));
            clients.into_iter().for_each(|client| self.call(client));
        }
        Ok(())
    }
}

fn member_of(client: Client) -> Vec<u8> {
    wincode::serialize(&client).expect("it has a few bytes")
}

/// Kinds of items.
pub(super) const FORCED: u8 = b'F';
const AWAITED: u8 = b'W';
