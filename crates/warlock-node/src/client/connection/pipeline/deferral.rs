//! Keeps the requests that must wait for an earlier one, and runs them when they may start.

use std::mem;

use warlock_resp::Request;
use warlock_store::Class;
use warlock_store::limits::LOOKED_AHEAD;

use super::Pipeline;
use super::order::Awaited;
use crate::client::commands::{self, Command, Needs, Route};
use crate::client::connection::admit::admit;
use crate::client::connection::ongoing::Ongoing;
use crate::client::connection::proof::proof_needed;
use crate::client::connection::queues::deferred::DeferredKind;
use crate::client::connection::reader::look_ahead;
use crate::client::connection::step::{Reason, Step};
use crate::client::worker::Turn;

impl Pipeline {
    /// Keeps a request behind those that wait already. A write behind a few reads may start them.
    pub(super) fn defer(&mut self, request: Request<'_>, turn: &mut Turn) {
        self.note_deferred(request);
        let (kind, is_first) = (self.deferred_kind(request, turn), self.deferred_count() == 0);
        let deferred = self.deferred.get_or_insert_default();
        deferred.push(request, kind);
        if is_first {
            if self.awaits_log() {
                turn.batcher.hurry(self.state.id);
            }
            return;
        }
        let is_only_write = kind == DeferredKind::Write && deferred.writes() == 1;
        // Nothing but the log or a read index may hold the reads up.
        if is_only_write
            && deferred.holds_up_write(reads_through_log_bytes(turn))
            && matches!(self.awaited(), Awaited::Nothing | Awaited::Log)
        {
            self.run_deferred(turn);
        }
        self.share_ticket(turn);
    }

    /// Runs the deferred requests that no longer have to wait.
    pub(crate) fn advance(&mut self, turn: &mut Turn) {
        // A connection that is being closed has dropped its requests.
        let is_migrating =
            matches!(self.ongoing, Ongoing::Migration(_)) && self.deferred_count() > 0;
        if is_migrating && !turn.orders.pauses(Class::Write) {
            self.pursue_migration(turn);
        }
        if self.ongoing.is_transaction() && !self.complete_execution(turn) {
            return;
        }
        if self.deferred_count() > 0 {
            turn.stats.begin_lap(turn.front.now());
            self.run_deferred(turn);
            turn.stats.end_lap(turn.front.now());
            self.share_ticket(turn);
        } else if self.deferred.is_some() {
            self.set_reason(None, turn);
            self.read_grant.revoke();
        }
        self.report_fault();
    }

    fn run_deferred(&mut self, turn: &mut Turn) {
        if self.awaits_permit() {
            return;
        }
        let Some(mut deferred) = self.deferred.take() else { return };
        let all = deferred.len();
        let reads_max = reads_through_log_bytes(turn);
        let mut spans = mem::take(&mut turn.deferred_spans);
        while let Some(request) = deferred.first(&mut spans) {
            if (all - deferred.len()) % LOOKED_AHEAD == 0 && !self.awaits_log() {
                look_ahead(&self.state, &self.read_grant, deferred.encoded(), turn);
            }
            let must_yield = || turn.time_slice.is_spent(self.state.id, turn.now, &turn.front);
            let step = if self.output.is_full(&self.state.login, turn) {
                Step::Waits(Reason::Output)
            } else if turn.memory.is_overdrawn() || (deferred.len() < all && must_yield()) {
                Step::Waits(Reason::Yield)
            } else {
                self.step(request, deferred.holds_up_write(reads_max), turn)
            };
            self.set_reason(step.reason(), turn);
            match step {
                Step::Done => {
                    deferred.pop();
                    // The request may have been refused halfway.
                    self.ongoing.end_listing();
                    self.output.end_wait_for_room();
                    self.read_grant.spend();
                    self.held_since.take_if(|_| deferred.len() == 0 || turn.conditions.is_ready());
                }
                Step::Last => {
                    deferred.clear();
                    self.closing.begin_without_fault();
                }
                Step::Waits(_) => break,
            }
        }
        if deferred.len() == 0 {
            self.read_grant.revoke();
        }
        turn.hashed.clear();
        turn.deferred_spans = spans;
        self.deferred = Some(deferred);
    }

    /// How a request that is about to be deferred affects those after it.
    fn deferred_kind(&self, request: Request<'_>, turn: &mut Turn) -> DeferredKind {
        // A request that cannot run as it is needs a read index, for its refusal or for its login.
        // A read needs one in any case.
        let command = commands::look_up(request, &turn.shared.store).ok().filter(|command| {
            command.route(request) == Route::Read
                || (admit(*command, request, &self.state, turn).is_ok()
                    && !(command.is_on_data()
                        && proof_needed(&self.state, *command, request, false, turn).is_some()))
        });
        let mut only_reads =
            |it: Command| it.spec.runs_others() && turn.compounds.admits(it.spec, request);
        match command.map(|command| command.route(request)) {
            _ if self.state.transaction.is_open() => DeferredKind::Local,
            // In the log it would delay everybody.
            Some(Route::Read) if command.is_some_and(|it| it.spec.is_listing()) => {
                DeferredKind::Local
            }
            Some(Route::Here(_)) if command.is_some_and(Command::is_immediate) => {
                DeferredKind::Immediate
            }
            Some(Route::Read) => DeferredKind::Read,
            Some(Route::Log) if command.is_some_and(&mut only_reads) => DeferredKind::Read,
            Some(Route::Log) if command.is_some_and(|it| it.spec.class == Class::Write) => {
                DeferredKind::Write
            }
            Some(Route::Here(Needs::Commit)) => DeferredKind::Write,
            Some(Route::Log | Route::Here(Needs::Replicas | Needs::Target)) => {
                DeferredKind::Barrier
            }
            // That includes `EXEC`: the writes of its transaction stand before it.
            Some(Route::Here(_)) | None => DeferredKind::Local,
        }
    }

    /// Has the reads of a pipeline wait together, or each of them might wait for a later write.
    fn share_ticket(&mut self, turn: &mut Turn) {
        if self.deferred_count() > 1 && self.read_grant.widen() {
            turn.read_indexes.widen();
        }
    }

    /// Takes the answer to a read index request.
    pub(crate) fn on_indexed(&mut self, ticket: u64, allowed: bool, turn: &mut Turn) {
        let next_slot = turn.shared.store.next_slot();
        if self.read_grant.answer((ticket, allowed), next_slot, self.deferred.as_deref()) {
            self.advance(turn);
        }
    }
}

/// Bytes of reads that may go through the log together. Then none of them is a long command,
/// however many arguments it has.
fn reads_through_log_bytes(turn: &Turn) -> usize {
    turn.front.limits.long_command / 3
}
