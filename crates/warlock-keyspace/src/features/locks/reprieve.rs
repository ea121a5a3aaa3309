//! Puts off the end of locks and sessions while renewals may be waiting for the log.
//!
//! Log time runs on during a long step or an election. The next batch would end every lease that
//! has run out meanwhile, before it executes the renewals that came in time. So a batch whose
//! commands have waited begins a *reprieve*: for a moment, a lease counts as over only if it was
//! over when the oldest of them arrived. A TTL is a lower bound, so this is always safe.

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::limits::{LOCKS, OVERDUE_MS_MIN, REPRIEVE_MS_MAX, REPRIEVED_MS_MAX};
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::{LockSummary, Locks};
use crate::keyspace::Keyspace;

const SPAN_US_MAX: u64 = REPRIEVE_MS_MAX * MICROSECONDS;

/// What a batch shows of commands that had to wait for it.
#[derive(Clone, Copy, Default, Debug)]
pub struct Delay {
    /// The earliest log time at which one of its entries has reached a node.
    pub oldest_us: Option<u64>,
    /// It may have had no room for all commands.
    pub is_full: bool,
    /// It is the first of its master, so the nodes have yet to send what they hold.
    pub has_new_master: bool,
    /// It has a master that proposes a batch soon after a lease ends, unless it is held up.
    pub is_timed: bool,
}

/// All its times are microseconds of log time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub(super) struct Reprieve {
    /// Leases that end later than this are not over.
    pub(super) at_us: u64,
    since_us: u64,
    pub(super) until_us: u64,
    /// The oldest arrival from before `since_us` that later batches have shown: more may follow.
    waiting_us: Option<u64>,
}

impl Reprieve {
    /// The reprieve of a batch at `now_us`, which follows one at `last_us` with the `old` reprieve.
    fn next(old: Option<Self>, [last_us, now_us]: [u64; 2], delay: Delay) -> Option<Self> {
        if let Some(old) = old.filter(|old| now_us < old.until_us) {
            let shown = delay.oldest_us.filter(|us| *us < old.since_us);
            return Some(Self { waiting_us: shown.into_iter().chain(old.waiting_us).min(), ..old });
        }
        let carried =
            old.filter(|it| now_us < it.until_us + SPAN_US_MAX).and_then(|it| it.waiting_us);
        // Commands of unknown age get one reprieve, or a busy log would never let a lease end.
        let is_unknown = delay.is_full || delay.has_new_master;
        let unknown = is_unknown.then(|| old.map_or(last_us, |old| old.since_us));
        let oldest_us = [delay.oldest_us, carried, unknown].into_iter().flatten().min()?;
        let span_us = match delay.has_new_master {
            true => SPAN_US_MAX,
            false => now_us.saturating_sub(oldest_us).saturating_mul(2).min(SPAN_US_MAX),
        };
        // What was over for an earlier batch stays over.
        let over_us = old.map_or(last_us, |old| old.at_us);
        let over_us = if mutant!(ReprieveRevives) { 0 } else { over_us };
        let least_us = last_us.saturating_sub(REPRIEVED_MS_MAX * MICROSECONDS);
        let (at_us, until_us) = (oldest_us.max(over_us).max(least_us), now_us + span_us);
        (span_us > 0).then_some(Self { at_us, since_us: now_us, until_us, waiting_us: None })
    }

    /// Whether it keeps a lease that ends at this log time.
    pub(super) const fn keeps(self, end_ms: u64) -> bool {
        end_ms > self.at_us / MICROSECONDS
    }
}

impl LockSummary {
    /// The latest deadline that was over for the last batch, which had this log time.
    pub(crate) fn over_ms(&self, last_us: u64) -> u64 {
        self.reprieve.map_or(last_us, |it| it.at_us) / MICROSECONDS
    }

    /// Whether the [`Delay`] of a batch at this log time can make a difference.
    pub fn may_reprieve(&self, log_time_us: u64) -> bool {
        let soon_us = log_time_us.saturating_add(SPAN_US_MAX);
        self.reprieve.is_some() || self.first_end_us.is_some_and(|us| us <= soon_us)
    }
}

/// Begins, keeps or ends the reprieve for a batch that follows one at `last_us`. Readers must not
/// see the time of the batch before. Returns whether the summary has to be made anew.
pub fn weigh_delay(
    keyspace: &mut Keyspace,
    summary: &LockSummary,
    last_us: u64,
    mut delay: Delay,
) -> bool {
    let now_us = keyspace.state.clock.log_time_us;
    if !summary.may_reprieve(now_us) || mutant!(WaitingRenewalLost) {
        return false;
    }
    let due_us = summary.first_due_us.map(|us| us.max(last_us).saturating_sub(1));
    let overdue_us = due_us.filter(|us| now_us.saturating_sub(*us) > OVERDUE_MS_MIN * MICROSECONDS);
    let overdue_us = overdue_us.filter(|_| delay.is_timed);
    delay.oldest_us = delay.oldest_us.into_iter().chain(overdue_us).min();
    let new = Reprieve::next(summary.reprieve, [last_us, now_us], delay);
    let new = new.filter(|new| summary.first_end_us.is_some_and(|us| us <= new.until_us));
    new != summary.reprieve
        && Locks::with(&mut keyspace.scope(LOCKS), |locks| locks.deadlines().put_reprieve(new))
}
