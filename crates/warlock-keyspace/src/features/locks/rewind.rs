//! Prepares the locks of a state from which a cluster is founded although the log went further.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;

use super::{BELIEVED, CLAIM, COUNTERS, Locks, WHOLE};
use crate::keyspace::Keyspace;

/// How far numbers can be ahead of the time of their batch. They gain on the clock only while more
/// than one is issued per microsecond, which no cluster sustains. The clock passes this margin
/// before a recovery is complete, so numbers continue to follow the time.
const AHEAD_OF_CLOCK_MAX: u64 = 1_000_000;

/// A holder of native locks, or a waiter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LockClaim {
    /// The locks.
    pub names: Vec<Vec<u8>>,
    /// Who has requested them.
    pub owner: Vec<u8>,
    /// The fencing token of a holder.
    pub token: Option<u64>,
}

/// How far the fencing tokens and session ids of a state have come.
#[derive(Clone, Copy, Debug)]
pub struct IssuedTokens {
    last_number: u64,
    lead_us: u64,
}

pub fn issued(keyspace: &mut Keyspace) -> IssuedTokens {
    let counters = Locks::with(&mut keyspace.scope(LOCKS), |locks| locks.counters()).expect(WHOLE);
    IssuedTokens { last_number: counters.last_number, lead_us: counters.lead_us }
}

pub fn skip_issued(keyspace: &mut Keyspace, issued: IssuedTokens) {
    Locks::with(&mut keyspace.scope(LOCKS), |locks| {
        let mut counters = locks.counters()?;
        counters.last_number = counters.last_number.max(issued.last_number);
        counters.lead_us = counters.lead_us.max(issued.lead_us);
        locks.put(&[COUNTERS], &counters);
        Outcome::Ok(())
    })
    .expect(WHOLE);
}

pub fn claims(keyspace: &mut Keyspace) -> Vec<LockClaim> {
    Locks::with(&mut keyspace.scope(LOCKS), |locks| locks.all_claims()).expect(WHOLE)
}

/// See `Applier::skip_tokens`.
pub fn skip_numbers(keyspace: &mut Keyspace, stamps: &[(u64, u64)]) -> u64 {
    Locks::with(&mut keyspace.scope(LOCKS), |locks| locks.skip_numbers(stamps)).expect(WHOLE)
}

impl Locks<'_, '_> {
    fn all_claims(&mut self) -> Outcome<Vec<LockClaim>> {
        let mut claims = Vec::new();
        for key in self.keys_of(CLAIM)? {
            let number = key.try_into().map_or(0, u64::from_be_bytes);
            claims.extend(self.claim(number)?.map(|claim| LockClaim {
                names: claim.names.iter().map(|name| name.to_vec()).collect(),
                owner: claim.owner.to_vec(),
                token: claim.missing.is_none().then_some(number),
            }));
        }
        Ok(claims)
    }

    /// Advances the counter as [`Self::next_number`] would have if every batch had called it.
    fn skip_numbers(&mut self, stamps: &[(u64, u64)]) -> Outcome<u64> {
        let mut counters = self.counters()?;
        let own_ahead_us = self.scope.moment.log.date_ahead_us;
        let mut stepped_back_us = 0;
        for &(log_time_us, date_us) in stamps {
            if date_us < BELIEVED {
                counters.lead_us = counters.lead_us.max(date_us.saturating_sub(log_time_us));
            }
            let times = [date_us, log_time_us.saturating_add(counters.lead_us)];
            let believed = times.into_iter().filter(|us| *us < BELIEVED);
            counters.last_number = believed.fold(counters.last_number, u64::max);
            let unstepped_us = log_time_us.saturating_add_signed(own_ahead_us);
            if unstepped_us < BELIEVED {
                stepped_back_us = unstepped_us.saturating_sub(date_us);
            }
        }
        // The new cluster derives its log time from the date, with the offset of this state. If the
        // date was set back since, that log time lags behind the old cluster's.
        counters.lead_us = counters.lead_us.saturating_add(stepped_back_us);
        counters.last_number += AHEAD_OF_CLOCK_MAX;
        self.put(&[COUNTERS], &counters);
        Ok(counters.last_number)
    }
}
