//! Tells the [`Pacer`](crate::api::pacer::Pacer) who is active and what entries have cost, and
//! passes its verdicts on to the workers.

use std::mem;
use std::sync::Arc;

use warlock_paxos::{Instant, Span};
use warlock_store::entry::User;

use super::{Effect, answer_all};
use crate::api::pacer::Overdue;
use crate::api::shared::Shared;
use crate::api::worker::{Answer, Chunk};
use crate::apply::machine::timesheet::Timesheet;

/// How often the active users are looked up. A new writer counts at once.
const REVIEWED_EVERY: Span = Span::from_millis(1000);

#[derive(Debug)]
pub(super) struct Pacing {
    shared: Arc<Shared>,
    /// A user who was active at the last review.
    known: Option<User>,
    reviewed: Instant,
    pub(super) overdue: Overdue,
}

impl Pacing {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, known: None, reviewed: Instant::from_nanos(0), overdue: Overdue::default() }
    }

    /// Follows a batch that has applied these `chunks` of this node.
    pub(super) fn handle_applied(
        &mut self,
        now: Instant,
        timesheet: &mut Timesheet,
        chunks: &mut [Chunk],
        out: &mut Vec<Effect>,
    ) {
        if !timesheet.costly.is_empty() {
            self.shared.pacer.note_times(now, timesheet.costly.drain(..));
        }
        let has_overdue = !self.overdue.is_empty();
        if has_overdue {
            self.overdue.note_batch(now, &timesheet.totals, &self.shared.pacer);
        }
        let has_newcomer = !self.shared.pacer.neighbours.are_several()
            && timesheet.totals.keys().any(|user| Some(*user) != self.known);
        if has_overdue || has_newcomer || self.is_review_due(now) {
            self.take_totals(now, timesheet);
            self.review(now);
        }
        if has_overdue || chunks.iter().any(|chunk| !chunk.clearances.is_empty()) {
            chunks.iter_mut().for_each(|chunk| chunk.clearances.clear());
            self.clear_due(now, false, out);
        }
    }

    /// There is no `timesheet` while a batch is being applied.
    pub(super) fn handle_tick(
        &mut self,
        now: Instant,
        timesheet: Option<&mut Timesheet>,
        out: &mut Vec<Effect>,
    ) {
        self.overdue.release(now, timesheet.is_some());
        if let Some(timesheet) = timesheet {
            self.take_totals(now, timesheet);
            if self.is_review_due(now) {
                self.review(now);
            }
        }
        self.clear_due(now, false, out);
    }

    /// Lets the connections go on whose turn has come, or `all`.
    pub(super) fn clear_due(&self, now: Instant, all: bool, out: &mut Vec<Effect>) {
        let due = self.shared.pacer.clear_due(now, all).into_iter();
        answer_all(due.map(|(to, it)| (to.worker, Answer::Cleared(to.connection, it))), out);
    }

    fn take_totals(&self, now: Instant, timesheet: &mut Timesheet) {
        let users = &self.shared.counters.activity.users;
        users.log_times.lock().add(now, mem::take(&mut timesheet.totals));
    }

    fn is_review_due(&self, now: Instant) -> bool {
        now.since(self.reviewed) >= REVIEWED_EVERY
    }

    fn review(&mut self, now: Instant) {
        let Shared { store, pacer, counters, .. } = &*self.shared;
        let (access, holdings) = (store.access(), store.holdings());
        let exists = |user| access.users.numbered(user).is_some();
        pacer.retain(exists);
        counters.activity.users.refusals.retain(exists);
        let log_times = counters.activity.users.log_times.lock();
        let holders = holdings.claims.iter().chain(holdings.sessions.iter());
        let mut active = log_times.users().chain(holders.map(|(user, _)| user)).peekable();
        (self.known, self.reviewed) = (active.peek().copied(), now);
        pacer.neighbours.publish(active);
    }
}
