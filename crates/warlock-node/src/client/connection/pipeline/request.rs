//! The path of every request. [`Connection`](super::Connection) has parsed it; here it is
//!
//! 1. looked up in the command tables,
//! 2. [admitted](admit) or refused, by users that are [new enough](super::rights),
//! 3. and sent to the log, read from the store, or run here.
//!
//! A request that must wait for an earlier one is deferred, and later takes the same path again.
//! [`order`](super::order) decides that.

use warlock_resp::{Request, looks_like_http};
use warlock_store::Class;

use super::admit::admit;
use super::closing::Fault;
use super::order::{Awaited, Start};
use super::pipeline::Pipeline;
use super::queues::deferred::DeferredKind;
use crate::client::commands::{self, Command, Needs, Route};
use crate::client::front::registry::Mark;
use crate::client::limits::TOO_MANY_CONNECTIONS;
use crate::client::state::login::Refusal;
use crate::client::worker::Turn;

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// It was answered or sent to the log.
    Done,
    /// It was answered, and the connection closes.
    Last,
    /// It must wait.
    Blocked,
}

impl Pipeline {
    /// Takes the next request of the client.
    pub(super) fn accept(&mut self, request: Request<'_>, is_inline: bool, turn: &mut Turn) {
        turn.stats.count_request();
        let is_http_line = || request.arg(2).is_some_and(|word| word.starts_with(b"HTTP/"));
        if looks_like_http(request.name()) || (is_inline && is_http_line()) {
            tracing::warn!(
                client = self.state.client.id(),
                "closing a connection that speaks HTTP: possibly a browser that was tricked"
            );
            return self.drop_deferred_and_close();
        }
        if self.state.is_spare && !commands::is_connection_command(request) {
            return self.fail(Fault::Told(TOO_MANY_CONNECTIONS.to_owned()));
        }
        if self.deferred_count() > 0 {
            let kind = self.deferred_kind(request, turn);
            self.defer(request, kind);
            if kind == DeferredKind::Write && self.has_reads_before_only_write(turn) {
                self.run_deferred(turn);
            }
            return self.share_ticket(turn);
        }
        match self.step(request, false, turn) {
            Step::Done => {}
            Step::Last => self.closing.begin(),
            Step::Blocked => self.defer(request, self.deferred_kind(request, turn)),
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
            return Step::Blocked;
        }
        if !self.follow_users(turn) {
            return Step::Last;
        }
        let command = match commands::look_up(request, &turn.shared.store) {
            Ok(command) => command,
            Err(_) if self.awaits_log() => return Step::Blocked,
            Err(text) => return self.refuse(request, text, turn),
        };
        let mut verdict = admit(command, request, &self.state, turn);
        if !matches!(verdict, Err(Refusal::Other(_)))
            && let Some(proof) = self.proof_needed(command, request, verdict.is_err(), turn)
        {
            if let Err(step) = self.prove(proof, command, request, turn) {
                return step;
            }
            verdict = admit(command, request, &self.state, turn);
        }
        match verdict {
            Ok(admitted) => self.measured(admitted, request, turn, |this, turn| {
                this.dispatch(admitted.command(), request, precedes_write, turn)
            }),
            // The error must not overtake the replies from the log.
            Err(_) if self.awaits_log() => Step::Blocked,
            Err(refusal) => self.deny(request, refusal, turn),
        }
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
        if self.is_held_by_pause(spec, route, request, turn) {
            return Step::Blocked;
        }
        if self.state.transaction.is_open() && route != Route::Here(Needs::Transaction) {
            return self.queue(command, request, turn);
        }
        match route {
            Route::Log if !self.is_reading_script(spec, request, turn) => {
                self.write(spec, request, turn)
            }
            Route::Read if turn.shared.store.has_redis() && self.proxy(spec, request, turn) => {
                Step::Done
            }
            Route::Read | Route::Log if precedes_write && self.reads_through_log(turn) => {
                self.write(spec, request, turn)
            }
            Route::Read | Route::Log if !self.may_start(Start::Alone, turn) => Step::Blocked,
            Route::Read => self.read(spec, request, turn),
            Route::Log => self.read_script(spec, request, turn),
            Route::Here(Needs::Transaction) => self.execute(command, request, turn),
            Route::Here(needs) => {
                let start = if command.is_immediate() { Start::Immediate } else { Start::Alone };
                if !self.may_start(start, turn) {
                    Step::Blocked
                } else if self.lacks_read_index(needs, turn) {
                    self.await_read_index(turn)
                } else {
                    self.run_here(command, needs, request, turn)
                }
            }
        }
    }

    /// Runs `EXEC`, by itself or under `SESSION.ONCE`.
    fn execute(&mut self, exec: Command, request: Request<'_>, turn: &mut Turn) -> Step {
        let transaction = &self.state.transaction;
        // A serial is used in the log, also by a transaction of reads.
        let is_read = exec.spec.name == "exec" && transaction.as_read().is_some();
        let load = transaction.plain_load(self.state.database).filter(|_| !is_read);
        let entry = load.map(|load| self.entry(load, turn));
        if !self.may_start(entry.as_ref().map_or(Start::Alone, Start::Log), turn) {
            Step::Blocked
        } else if is_read {
            self.read_transaction(exec, request, turn)
        } else {
            self.run_here(exec, Needs::Transaction, request, turn)
        }
    }

    /// Whether a read that holds up a write goes to the log instead of waiting. They then cost one
    /// round together; a pipeline of read-write pairs would otherwise cost one for each pair.
    fn reads_through_log(&self, turn: &Turn) -> bool {
        let lacks_permit =
            || self.read_grant.permit(self.state.reads, &turn.front, &turn.shared).is_none();
        (self.awaits_log() || lacks_permit())
            && !turn.orders.pauses(Class::Write)
            // In the log a read counts as a use.
            && !self.state.marks.has(Mark::NoTouch)
    }

    /// How a request that is about to be deferred affects those after it.
    fn deferred_kind(&self, request: Request<'_>, turn: &mut Turn) -> DeferredKind {
        // A request that cannot run as it is needs a read index, for its refusal or for its login.
        let command = commands::look_up(request, &turn.shared.store).ok().filter(|command| {
            admit(*command, request, &self.state, turn).is_ok()
                && !(command.is_on_data()
                    && self.proof_needed(*command, request, false, turn).is_some())
        });
        let mut only_reads =
            |it: Command| it.spec.runs_script() && turn.compounds.admits(it.spec, request);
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
            Some(Route::Log | Route::Here(Needs::Replicas | Needs::Target)) => {
                DeferredKind::Barrier
            }
            // That includes `EXEC`: the writes of its transaction stand before it.
            Some(Route::Here(_)) | None => DeferredKind::Local,
        }
    }
}
