//! Keeps counting the costly entries whose proposals have timed out behind slow ones (T6).
//!
//! Such an entry is probably still in the log. It has no client any more, so it is not timed. If it
//! did not count, its user would get a further entry at each timeout, and never rest.

use std::collections::BTreeMap;

use warlock_paxos::{Instant, Span};
use warlock_store::entry::User;

use super::{Clearance, Pacer};
use crate::limits::{HELD_UP, PACED_OVERDUE_MAX};

/// The clearances of those entries, each with the time at which its proposal failed.
#[derive(Debug, Default)]
pub(crate) struct Overdue(Vec<(Instant, Clearance)>);

impl Overdue {
    pub(crate) fn keep(&mut self, now: Instant, clearances: Vec<Clearance>, pacer: &Pacer) {
        clearances.iter().for_each(|it| pacer.doubt_mean(it.user));
        self.0.extend(clearances.into_iter().map(|it| (now, it)));
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows a batch in which each user's entries, from all nodes, have taken these `totals`. A
    /// long time may be that of the user's overdue entry, and counts as such. The other users have
    /// not caused the delay, and their clearances end.
    pub(crate) fn note_batch(
        &mut self,
        now: Instant,
        totals: &BTreeMap<User, Span>,
        pacer: &Pacer,
    ) {
        let slow = totals.iter().map(|(user, took)| (*user, *took)).filter(|it| it.1 > HELD_UP);
        let is_overdue = |user| self.0.iter().any(|(_, it)| it.user == user);
        pacer.note_times(now, slow.clone().filter(|(user, _)| is_overdue(*user)));
        self.0.retain(|(_, it)| slow.clone().any(|(user, _)| user == it.user));
    }

    /// Ends all clearances if the applier `is_idle`, and otherwise those that are too old.
    pub(crate) fn release(&mut self, now: Instant, is_idle: bool) {
        self.0.retain(|(failed, _)| !is_idle && now.since(*failed) < PACED_OVERDUE_MAX);
    }
}
