//! What the applier needs to know of locks between two batches.

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;

use super::admission::postponed_since_ms;
use super::reprieve::Reprieve;
use super::{Locks, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::counts::LockCounts;

#[derive(Clone, Copy, Default, Debug)]
pub struct LockSummary {
    /// When a claim, session or mark ends next, or waiters are due, in microseconds of log time.
    pub first_due_us: Option<u64>,
    pub counts: LockCounts,
    /// The last batch has left work for the next one.
    pub is_behind: bool,
    /// The earliest deadline of a claim or a session, in microseconds of log time.
    pub(super) first_end_us: Option<u64>,
    pub(super) reprieve: Option<Reprieve>,
}

impl LockSummary {
    pub fn of(keyspace: &Keyspace) -> Self {
        if keyspace.state.stats.databases[LOCKS].keys == 0 {
            return Self::default();
        }
        Locks::with(&mut keyspace.view(LOCKS), Self::read).expect(WHOLE)
    }

    fn read(locks: &mut Locks<'_, '_>) -> Outcome<Self> {
        let (reprieve, now_us) =
            (locks.deadlines().reprieve()?, locks.scope.moment.log.log_time_us);
        let in_us = |ms: u64| ms.saturating_mul(MICROSECONDS);
        let end_ms = locks.deadlines().first()?.map(|(_, ms)| ms);
        let expiry_us = end_ms.map(|ms| match reprieve.filter(|it| it.keeps(ms)) {
            Some(reprieve) => reprieve.until_us.max(in_us(ms)),
            None => in_us(ms),
        });
        let postponed_us = postponed_since_ms(locks)?.map(in_us);
        let forced_us = (locks.scope.state().lock_tally.forced > 0).then_some(now_us);
        let mark_us = locks.marks().first_due()?.map(|(_, ms)| in_us(ms));
        let first_due_us =
            [expiry_us, postponed_us, forced_us, mark_us].into_iter().flatten().min();
        let is_behind = postponed_us.is_some() || first_due_us.is_some_and(|us| us <= now_us);
        let (counts, first_end_us) = (counts(locks)?, end_ms.map(in_us));
        Ok(Self { first_due_us, counts, is_behind, first_end_us, reprieve })
    }
}

/// The numbers for the metrics. They cost the same however many locks there are.
fn counts(locks: &mut Locks<'_, '_>) -> Outcome<LockCounts> {
    let (held, waiting) = (locks.scope.state().lock_tally.lines, locks.counters().get().waiting);
    let oldest = if waiting > 0 { locks.claims().waiting(0, 1)?.pop() } else { None };
    let oldest = oldest.map_or(Ok(None), |number| locks.claims().get(number))?;
    let (sessions, waiting_since_ms) = (locks.sessions().count()?, oldest.map(|it| it.since_ms));
    Ok(LockCounts { held, waiting, sessions, waiting_since_ms })
}
