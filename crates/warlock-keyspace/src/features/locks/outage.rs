//! Gives locks and sessions back the time of an outage that not every voter has confirmed.
//!
//! Such an outage counts against the keys. But a missing voter may have kept running, and a lock
//! must not end early because a majority has returned with wrong clocks.

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use super::{LockSummary, Locks, WHOLE};
use crate::keyspace::Keyspace;

/// Begins the first batch after such an outage, which follows one at `last_us`. Moves the end of
/// each lease that was not over then by the time between the two. Returns whether the summary has
/// to be made anew.
pub fn excuse_outage(keyspace: &mut Keyspace, summary: &LockSummary, last_us: u64) -> bool {
    let is_due = keyspace.state.stats.databases[LOCKS].keys > 0
        && keyspace.shared.has(Feature::CountedOutages)
        && !mutant!(UnconfirmedOutageEndsLocks);
    if is_due {
        let span_ms = (keyspace.state.clock.log_time_us - last_us).div_ceil(MICROSECONDS);
        let over_ms = summary.over_ms(last_us);
        Locks::with(&mut keyspace.scope(LOCKS), |it| postpone(it, over_ms, span_ms)).expect(WHOLE);
    }
    is_due
}

fn postpone(locks: &mut Locks<'_, '_>, over_ms: u64, span_ms: u64) -> Outcome {
    for (number, mut claim) in locks.claims().all()? {
        if let Some(old_ms) = claim.deadline_ms.filter(|ms| *ms > over_ms) {
            claim.deadline_ms = Some(old_ms.saturating_add(span_ms));
            locks.claims().replace(number, Some(old_ms), &claim)?;
        }
    }
    for id in locks.sessions().all()? {
        if let Some(session) = locks.sessions().record(id)?.filter(|it| it.deadline_ms > over_ms) {
            locks.sessions().postpone(id, session, span_ms)?;
        }
    }
    Ok(())
}
