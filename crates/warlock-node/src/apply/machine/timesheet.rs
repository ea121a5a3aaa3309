//! Measures how long the entries of each user take. Nothing in the state depends on it.
//!
//! The clock is read where the user changes, so a batch of one user costs two readings.

use std::collections::BTreeMap;

use warlock_paxos::{Instant, Span};
use warlock_store::entry::User;

use crate::limits::HELD_UP;
use crate::scheduler::CostKey;

/// The times that the host has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct Timesheet {
    /// The user of the entries that are being applied, and when the first began.
    running: Option<(User, Instant)>,
    /// Of all entries, from whatever node.
    pub(crate) totals: BTreeMap<User, Span>,
    /// Of consecutive entries that have held the log up.
    pub(crate) slow: Vec<(User, Span)>,
    /// Of each entry with a script or a heavy command.
    pub(crate) costs: Vec<(User, CostKey, Span)>,
}

impl Timesheet {
    /// Ends the time of the present user, and begins that of the `next`.
    pub(super) fn switch(
        &mut self,
        next: Option<User>,
        now: Instant,
        costs: impl Iterator<Item = (CostKey, Span)>,
    ) {
        if let Some((user, took)) = self.running.map(|(it, since)| (it.tenant(), now.since(since)))
        {
            let total = self.totals.entry(user).or_insert(Span::ZERO);
            *total = total.plus(took);
            self.slow.extend((took > HELD_UP).then_some((user, took)));
            self.costs.extend(costs.map(|(key, took)| (user, key, took)));
        }
        self.running = next.map(|user| (user, now));
    }
}
