//! Tells the [`Scheduler`](crate::scheduler::Scheduler) who is active and what entries have cost,
//! and passes its permits on to the workers.

use std::mem;
use std::sync::Arc;

use warlock_paxos::{Instant, Span};
use warlock_store::entry::User;

use super::{Effect, answer_all};
use crate::api::shared::Shared;
use crate::api::worker::{Answer, Chunk};
use crate::apply::machine::timesheet::Timesheet;
use crate::scheduler::Occasion;

/// How often the active users are looked up. A new writer counts at once.
const REVIEWED_EVERY: Span = Span::from_millis(1000);

#[derive(Debug)]
pub(super) struct Scheduling {
    shared: Arc<Shared>,
    /// A user who was active at the last review.
    known: Option<User>,
    reviewed: Instant,
}

impl Scheduling {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared, known: None, reviewed: Instant::from_nanos(0) }
    }

    /// Follows a batch that has applied these `chunks` of this node.
    pub(super) fn handle_applied(
        &mut self,
        now: Instant,
        timesheet: &mut Timesheet,
        chunks: &mut [Chunk],
        out: &mut Vec<Effect>,
    ) {
        let scheduler = &self.shared.scheduler;
        timesheet
            .costs
            .drain(..)
            .for_each(|(user, key, took)| scheduler.note_cost(user, key, took, now));
        timesheet.slow.drain(..).for_each(|(user, took)| scheduler.note_slow(user, now, took));
        let has_newcomer = !scheduler.neighbours.are_several()
            && timesheet.totals.keys().any(|user| Some(*user) != self.known);
        if has_newcomer || now.since(self.reviewed) >= REVIEWED_EVERY {
            self.review(now, timesheet);
        }
        if chunks.iter().any(|chunk| !chunk.permits.is_empty()) {
            chunks.iter_mut().for_each(|chunk| chunk.permits.clear());
            self.grant(now, Occasion::Progress, out);
        }
    }

    /// Follows a tick at which no batch is being applied.
    pub(super) fn handle_idle(&mut self, now: Instant, timesheet: &mut Timesheet) {
        if !timesheet.totals.is_empty() || now.since(self.reviewed) >= REVIEWED_EVERY {
            self.review(now, timesheet);
        }
    }

    /// Lets the connections go on whose turn has come.
    pub(super) fn grant(&self, now: Instant, occasion: Occasion, out: &mut Vec<Effect>) {
        let granted = self.shared.scheduler.grant(now, occasion).into_iter();
        answer_all(granted.map(|(to, it)| (to.worker, Answer::Permitted(to.connection, it))), out);
    }

    fn review(&mut self, now: Instant, timesheet: &mut Timesheet) {
        let Shared { store, scheduler, counters, .. } = &*self.shared;
        let (access, holdings, users) =
            (store.access(), store.holdings(), &counters.activity.users);
        for counts in [&users.paced, &users.refusals] {
            counts.retain(|user| access.users.numbered(user).is_some());
        }
        let mut log_times = users.log_times.lock();
        log_times.add(now, mem::take(&mut timesheet.totals));
        let holders = holdings.claims.iter().chain(holdings.sessions.iter());
        let mut active = log_times.users().chain(holders.map(|(user, _)| user)).peekable();
        (self.known, self.reviewed) = (active.peek().copied(), now);
        scheduler.neighbours.publish(active);
    }
}
