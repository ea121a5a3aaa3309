//! Prepares the locks of a state from which a cluster is founded although the log went further.

use warlock_data::base::limits::LOCKS;

use super::counters::BELIEVED;
use super::{Locks, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::locks::tally::LockCounters;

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

pub fn issued(keyspace: &Keyspace) -> IssuedTokens {
    let counters = keyspace.state.lock_tally.counters.unwrap_or_default();
    IssuedTokens { last_number: counters.last_number, lead_us: counters.lead_us }
}

pub fn skip_issued(keyspace: &mut Keyspace, issued: IssuedTokens) {
    edit_counters(keyspace, |counters| {
        counters.last_number = counters.last_number.max(issued.last_number);
        counters.lead_us = counters.lead_us.max(issued.lead_us);
    });
}

pub fn claims(keyspace: &Keyspace) -> Vec<LockClaim> {
    let all = Locks::with(&mut keyspace.view(LOCKS), |locks| locks.claims().all()).expect(WHOLE);
    let described = all.into_iter().map(|(number, claim)| LockClaim {
        names: claim.names.iter().map(|name| name.to_vec()).collect(),
        owner: claim.owner.to_vec(),
        token: claim.missing.is_none().then_some(number),
    });
    described.collect()
}

/// Advances the counter as if a batch with each of these stamps had issued a number. See
/// `Applier::skip_tokens`.
pub fn skip_numbers(keyspace: &mut Keyspace, stamps: &[(u64, u64)]) -> u64 {
    let own_ahead_us = keyspace.state.clock.date_ahead_us;
    edit_counters(keyspace, |counters| {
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
        counters.last_number
    })
}

fn edit_counters<T>(keyspace: &mut Keyspace, edit: impl FnOnce(&mut LockCounters) -> T) -> T {
    Locks::with(&mut keyspace.scope(LOCKS), |locks| {
        let mut counters = locks.counters().get();
        let result = edit(&mut counters);
        locks.counters().set(counters);
        locks.counters().store();
        result
    })
}
