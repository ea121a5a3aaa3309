//! The path of every request. [`Connection`](crate::client::Connection) has parsed it; here it is
//!
//! 1. looked up in the command tables,
//! 2. [admitted](admit) or refused, by users that are [new enough](super::rights),
//! 3. and sent to the log, read from the store, or run here.
//!
//! A request that must wait for an earlier one is deferred, and later takes the same path again.
//! [`order`](super::order) decides that.

use warlock_errors::{REPLY_DROPPED, split_reply};
use warlock_paxos::mutant;
use warlock_resp::{Request, looks_like_http};
use warlock_store::{Class, Feature, Property, Wrapper, parse_serial};

use super::Pipeline;
use super::holding::is_held_by_pause;
use super::order::{Awaited, Start};
use crate::client::commands::{self, Command, Needs, Route};
use crate::client::connection::admit::{Admitted, admit};
use crate::client::connection::closing::Fault;
use crate::client::connection::proof::{proof_needed, unproven};
use crate::client::connection::queueing;
use crate::client::connection::recording::{
    count_call, note_refusal, show_to_monitors, track_reads,
};
use crate::client::connection::step::{Reason, Step};
use crate::client::limits::{HEAVY_REPLY, TOO_MANY_CONNECTIONS};
use crate::client::state::login::Refusal;
use crate::client::state::transaction::is_transient;
use crate::client::worker::Turn;

impl Pipeline {
    /// Takes the next request of the client.
    pub(crate) fn accept(&mut self, request: Request<'_>, is_inline: bool, turn: &mut Turn) {
        turn.stats.count_request();
        let is_http_line = || request.arg(2).is_some_and(|word| word.starts_with(b"HTTP/"));
        if looks_like_http(request.name()) || (is_inline && is_http_line()) {
            tracing::warn!(
                client = self.state.client.id(),
                "closing a connection that speaks HTTP: possibly a browser that was tricked"
            );
            return self.drop_deferred_and_close();
        }
        if self.state.is_spare && !commands::is_connection_command(request) && !self.displace(turn)
        {
            self.count_refusal(turn);
            return self.fail(Fault::Told(TOO_MANY_CONNECTIONS.to_owned()));
        }
        if self.deferred_count() > 0 && !(mutant!(DelayedOvertaken) && self.awaits_permit()) {
            return self.defer(request, turn);
        }
        match self.step(request, false, turn) {
            Step::Done => {}
            Step::Last => self.closing.begin(),
            Step::Waits(reason) => {
                self.set_reason(Some(reason), turn);
                self.defer(request, turn);
            }
        }
    }

    /// Runs the oldest request that has not run yet, unless it must wait. `precedes_write` tells
    /// that it is one of a few reads that hold up a write.
    pub(super) fn step(
        &mut self,
        request: Request<'_>,
        precedes_write: bool,
        turn: &mut Turn,
    ) -> Step {
        if self.awaited() == Awaited::Completion {
            return Step::Waits(self.reason_of_completion());
        }
        if !self.follow_users(turn) {
            return Step::Last;
        }
        let command = match commands::look_up(request, &turn.shared.store) {
            Ok(command) => command,
            Err(text) => return self.step_unknown(request, text, turn),
        };
        let mut verdict = admit(command, request, &self.state, turn);
        if !matches!(verdict, Err(Refusal::Loading(_) | Refusal::Other(_)))
            && let Some(proof) = proof_needed(&self.state, command, request, verdict.is_err(), turn)
        {
            if let Err(step) = self.prove(proof, command, request, turn) {
                return step;
            }
            verdict = admit(command, request, &self.state, turn);
        }
        if !turn.conditions.is_ready() || matches!(verdict, Err(Refusal::Loading(_))) {
            let held = match &verdict {
                Ok(_) => self.hold_admitted(command, request, turn),
                Err(Refusal::Loading(_)) => self.hold_refused(command, request, turn),
                Err(_) => None,
            };
            if let Some(step) = held {
                return step;
            }
        }
        match verdict {
            Ok(admitted) => self.measured(admitted, request, turn, |this, turn| {
                this.dispatch(admitted.command(), request, precedes_write, turn)
            }),
            // The error must not overtake the replies from the log.
            Err(_) if self.awaits_log() => Step::Waits(Reason::Order),
            Err(Refusal::Loading(_)) if turn.conditions.is_lagging() => {
                self.refuse(request, unproven(&self.state, command.route(request), turn), turn)
            }
            Err(refusal) => self.step_refused(command, request, refusal, turn),
        }
    }

    /// Handles a request that was not admitted. It may belong to the repeat of an exactly-once
    /// call, which must not be reported as not executed.
    #[cold]
    fn step_refused(
        &mut self,
        command: Command,
        request: Request<'_>,
        refusal: Refusal,
        turn: &mut Turn,
    ) -> Step {
        let is_denied = matches!(refusal, Refusal::Denied(_));
        let name = commands::find(request.name()).map(|spec| spec.name_of(&request));
        let text = note_refusal(&self.state, refusal, turn);
        let is_queued = self.state.transaction.is_open() && command.is_queued();
        if is_denied && !is_queued && self.repeats_call(request, turn) {
            if self.state.transaction.is_open() {
                self.state.transaction.discard();
            }
            return self.reject(name, REPLY_DROPPED, turn);
        }
        let is_kept = is_queued
            && split_reply(&text).0 == "OOM"
            && turn.shared.store.has(Feature::RefusedRepeats)
            && queueing::queue(&mut self.state, command, request, turn).is_ok();
        if !is_kept {
            return self.refuse(request, text, turn);
        }
        turn.shared.counters.activity.users.note_error(self.state.login.user(), text.as_bytes());
        // Redis refuses the command at once. Warlock's own clients would take that error for the
        // outcome of the transaction, so they get it only from `EXEC`.
        if !(command.spec.is_guard() || self.sends_whole_transactions()) {
            self.state.transaction.note_out_of_memory(None);
            return self.reject(name, &text, turn);
        }
        self.state.transaction.note_out_of_memory(Some(text));
        let start = self.output.buffer().len();
        self.state.replies.begin();
        self.reply().simple("QUEUED");
        self.end_reply(start);
        Step::Done
    }

    /// Whether a request is `SESSION.ONCE` with a serial that was used.
    fn repeats_call(&self, request: Request<'_>, turn: &Turn) -> bool {
        let (store, user) = (&turn.shared.store, self.state.login.user());
        commands::find(request.name()).is_some_and(|spec| spec.wrapper == Some(Wrapper::Once))
            && parse_serial(request).and_then(|it| store.has_used_serial(user, it)).unwrap_or(false)
    }

    fn sends_whole_transactions(&self) -> bool {
        self.state.login.origin().is_gateway || self.state.is_own_client()
    }

    /// Handles a request that is in no command table. A shared link has some of its own.
    #[cold]
    fn step_unknown(&mut self, request: Request<'_>, error: String, turn: &mut Turn) -> Step {
        if self.state.login.origin().is_shared
            && let Some(step) = self.step_of_link(request, turn)
        {
            return step;
        }
        if self.awaits_log() {
            Step::Waits(Reason::Order)
        } else {
            self.refuse(request, error, turn)
        }
    }

    /// Calls `run` for a request, and does the bookkeeping around it: statistics, the slow log,
    /// monitors, key tracking and `CLIENT REPLY`.
    #[inline]
    fn measured(
        &mut self,
        admitted: Admitted,
        request: Request<'_>,
        turn: &mut Turn,
        run: impl FnOnce(&mut Self, &mut Turn) -> Step,
    ) -> Step {
        let spec = admitted.command().spec;
        let (start, in_flight) = (self.output.buffer().len(), self.in_flight.all());
        self.state.replies.begin();
        let is_queued = self.state.transaction.is_open() && admitted.command().is_queued();
        let is_heavy = spec.is_heavy(&request);
        let began = turn.time_slice.start(is_heavy, &turn.front);
        let step = run(self, turn);
        let is_in_log = self.in_flight.all() > in_flight;
        let waits = matches!(step, Step::Waits(_));
        if !waits {
            track_reads(
                &mut self.state,
                spec,
                request,
                is_in_log.then(|| self.in_flight.sent()),
                turn,
            );
            if !is_queued && turn.shared.counters.statistics.is_monitored() {
                let is_in_log = is_in_log && self.in_flight.remote_batch().is_none();
                show_to_monitors(&self.state, spec, request, is_in_log, turn);
            }
        }
        if waits || is_in_log {
            self.state.replies.postpone();
            return step;
        }
        let reply = &self.output.buffer()[start..];
        turn.memory.charge(reply.len());
        if reply.len() >= HEAVY_REPLY && turn.memory.is_used_up() {
            // Another client is about to be closed for it, and loses its reply.
            turn.time_slice.note_costly(admitted.command().name());
        }
        turn.time_slice.note_work(self.state.id, is_heavy, reply.len());
        let took = began.map(|began| turn.time_slice.stop(began, &turn.front));
        let name = spec.name_of(&request);
        if !is_queued {
            turn.stats.replied(Some(name), reply);
            count_call(&self.state, (spec, name), request, took, turn);
        } else if reply.starts_with(b"-") {
            turn.stats.rejected(Some(name), reply);
        }
        self.end_reply(start);
        step
    }

    /// Answers a request that was not found or not admitted.
    pub(super) fn refuse(&mut self, request: Request<'_>, text: String, turn: &mut Turn) -> Step {
        let spec = commands::find(request.name());
        // Warlock's own clients send a transaction in one piece. Without `MULTI`, its commands
        // would run.
        if spec.is_some_and(|it| it.has(Property::BeginsTransaction))
            && self.sends_whole_transactions()
        {
            self.state.transaction.begin(self.state.database);
        }
        let is_exec_once = spec.is_some_and(|it| commands::is_exec_once(it, request));
        let is_exec = is_exec_once || spec.is_some_and(|it| it.has(Property::ExecutesTransaction));
        turn.shared.counters.activity.users.note_error(self.state.login.user(), text.as_bytes());
        // `EXECABORT` would end the attempts of a call whose outcome is still unknown.
        if is_exec_once && (is_transient(&text) || split_reply(&text).0 == "NOAUTH") {
            self.state.transaction.discard();
            return self.reject(spec.map(|it| it.name_of(&request)), &text, turn);
        }
        let text = self.state.transaction.note_refusal(is_exec, text);
        self.reject(spec.map(|it| it.name_of(&request)), &text, turn)
    }

    /// Answers the command `name`, which has not run, with an error.
    pub(super) fn reject(
        &mut self,
        name: Option<&'static str>,
        text: &str,
        turn: &mut Turn,
    ) -> Step {
        let start = self.output.buffer().len();
        turn.stats.rejected(name, text.as_bytes());
        self.state.replies.begin();
        self.reply().error(text);
        self.end_reply(start);
        Step::Done
    }

    /// Sends an admitted request to the log, reads it from the store, or runs it here.
    #[inline]
    fn dispatch(
        &mut self,
        command: Command,
        request: Request<'_>,
        precedes_write: bool,
        turn: &mut Turn,
    ) -> Step {
        let (spec, route) = (command.spec, command.route(request));
        let is_paused = turn.orders.pauses(Class::Write)
            && is_held_by_pause(
                &self.state,
                command,
                request,
                turn.orders.pauses(Class::Read),
                turn,
            );
        if is_paused {
            self.state.note_command(spec, request);
            return Step::Waits(Reason::Pause);
        }
        if self.state.transaction.is_open() && route != Route::Here(Needs::Transaction) {
            return self.queue(command, request, turn);
        }
        match route {
            Route::Log if !self.is_compound_read(spec, request, turn) => {
                self.write(spec, request, turn)
            }
            Route::Read | Route::Log
                if turn.shared.store.meets_offer(spec, request) && self.waits_for_offers(spec) =>
            {
                self.write(spec, request, turn)
            }
            Route::Read
                if turn.shared.store.backend().is_remote()
                    && self.may_start(Start::RemoteRead, turn)
                    && self.sender().read_remotely(spec, request, turn) =>
            {
                Step::Done
            }
            Route::Read | Route::Log if precedes_write && self.reads_through_log(turn) => {
                self.write(spec, request, turn)
            }
            Route::Read | Route::Log if !self.may_start(Start::Alone, turn) => {
                Step::Waits(Reason::Order)
            }
            Route::Read => self.read(spec, request, turn),
            Route::Log => self.read_compound(spec, request, turn),
            Route::Here(Needs::Transaction) => self.execute(command, request, turn),
            Route::Here(Needs::Commit) => self.commit(command, request, turn),
            Route::Here(needs) => {
                let start = if command.is_immediate() { Start::Immediate } else { Start::Alone };
                if !self.may_start(start, turn) {
                    Step::Waits(Reason::Order)
                } else if self.reader().lacks_read_index(needs, turn) {
                    self.reader().await_read_index(turn)
                } else {
                    self.run_here(command, needs, request, turn)
                }
            }
        }
    }
}
