//! Numbers claims and sessions. A claim gets a new number when it is granted, which is its fencing
//! token.
//!
//! Every claim changes the counters, so the applier keeps them, and stores them once per batch.

use warlock_data::base::limits::LOCKS;
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use super::records::encoded;
use super::{Locks, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::locks::tally::LockCounters;

/// Stores the counters if the batch has changed them.
#[inline]
pub fn store_counters(keyspace: &mut Keyspace) {
    if keyspace.state.lock_tally.has_unstored_counters {
        Locks::with(&mut keyspace.scope(LOCKS), |locks| locks.counters().store());
    }
}

pub(super) struct Counters<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub(super) const fn counters(&mut self) -> Counters<'_, 'a> {
        Counters { locks: self.lend() }
    }
}

impl Counters<'_, '_> {
    /// A number that is higher than all before. As it is never below the time in microseconds, that
    /// also holds for those that a cluster gave behind the backup that this one began with.
    ///
    /// Numbers keep the lead of a date that was ahead once. If they only counted on from there,
    /// they would say nothing of time, and a restore would give the same ones again.
    pub(super) fn next_number(&mut self) -> u64 {
        let (mut counters, clock) = (self.get(), self.locks.scope.moment.log);
        if clock.date_us() < BELIEVED && !mutant!(TokenForgetsLead) {
            counters.lead_us =
                counters.lead_us.max(clock.date_us().saturating_sub(clock.log_time_us));
        }
        let times = [clock.date_us(), clock.log_time_us.saturating_add(counters.lead_us)];
        let times = times.into_iter().filter(|us| *us < BELIEVED);
        let next = if mutant!(TokenOfClock) { 1 } else { counters.last_number + 1 };
        counters.last_number = times.fold(next, u64::max);
        self.set(counters);
        counters.last_number
    }

    /// Counts so many places of a claim that begins to wait, or ends that.
    pub(super) fn count_waiting(&mut self, places: u64, begins: bool) {
        let old = self.get();
        let waiting =
            if begins { old.waiting + places } else { old.waiting.saturating_sub(places) };
        self.set(LockCounters { waiting, ..old });
    }

    pub(super) fn get(&mut self) -> LockCounters {
        let counters = self.locks.scope.state().lock_tally.counters;
        self.locks.records().charge(counters.map_or(0, |_| size_of::<LockCounters>()));
        counters.unwrap_or_default()
    }

    pub(super) fn set(&mut self, counters: LockCounters) {
        self.locks.records().charge(size_of::<LockCounters>());
        let tally = &mut self.locks.scope.state_mut().lock_tally;
        tally.has_unstored_counters = true;
        if tally.counters.replace(counters).is_none() || !self.locks.has(Feature::CompactLocks) {
            self.store();
        }
    }

    pub(super) fn store(&mut self) {
        let tally = &mut self.locks.scope.state_mut().lock_tally;
        tally.has_unstored_counters = false;
        let record = encoded(&tally.counters.expect(WHOLE));
        self.locks.records().put_uncharged(&[COUNTERS], &record);
    }

    pub(super) fn stored(&mut self) -> Option<LockCounters> {
        self.locks.records().get(&[COUNTERS]).expect(WHOLE)
    }
}

/// A clock that shows the next century is wrong, and must leave numbers of 53 bits.
pub(super) const BELIEVED: u64 = 1 << 52;

/// The kind of its item.
const COUNTERS: u8 = b'C';
