//! Runs connection commands, and carries out what they ask for.

use bytes::Bytes;
use warlock_resp::{ReplyWriter, Request};
use warlock_store::{CommandSpec, Directive, Group};

use super::Pipeline;
use crate::api::worker::WorkerRequest;
use crate::client::commands::{Command, Needs, Next};
use crate::client::connection::ongoing::Ongoing;
use crate::client::connection::ongoing::export::Export;
use crate::client::connection::queues::output::Output;
use crate::client::connection::recording::{record, show_to_monitors, track_reads};
use crate::client::connection::step::{Reason, Step};
use crate::client::connection::subscriptions::Pending;
use crate::client::connection::wait::Awaiting;
use crate::client::limits::{HEAVY_REPLY, ROOM_PAUSE};
use crate::client::state::ConnectionState;
use crate::client::worker::Turn;

const NO_ROOM: &str = "ERR the reply is longer than client.memory_max leaves: ask for less, or try \
                       again later";

impl Pipeline {
    /// Calls the function of a connection command.
    pub(super) fn run_here(
        &mut self,
        command: Command,
        needs: Needs,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        if needs.is_listed() {
            self.state.note_command(command.spec, request);
        }
        if let Some(length) = self.output.awaited_room()
            && length > turn.memory.reply_limit(&self.state.login, turn.now)
        {
            return self.await_room(length, turn);
        }
        if turn.time_slice.is_spent_on(command.name(), turn.now, &turn.front) {
            return Step::Waits(Reason::Yield);
        }
        let start = self.output.buffer().len();
        let mut next = call(&mut self.state, &mut self.output, command, request, turn);
        if self.state.is_spare
            && matches!(next, Next::Continue)
            && self.seat_after_login(start, turn) == Step::Last
        {
            return Step::Last;
        }
        if let Next::Operate { operation, .. } = &mut next
            && self.state.login.origin().is_gateway
        {
            operation.relay(request);
        }
        if self.state.is_monitor && matches!(next, Next::Continue) {
            // It may have logged in as another user.
            self.with_pushes(|it| it.enforce_login(turn));
        }
        if matches!(next, Next::Migrate(_)) {
            // It does not pass here again when it ends.
            track_reads(&mut self.state, command.spec, request, None, turn);
            if turn.shared.counters.statistics.is_monitored() {
                show_to_monitors(&self.state, command.spec, request, false, turn);
            }
        }
        self.follow_up(command.spec.specific(&request).unwrap_or(command.spec), next, turn)
    }

    pub(super) fn follow_up(
        &mut self,
        spec: &'static CommandSpec,
        next: Next,
        turn: &mut Turn,
    ) -> Step {
        let connection = self.state.id;
        match next {
            Next::Continue => {}
            Next::Close => return Step::Last,
            Next::Retry(at) => return Step::Waits(Reason::Login(at)),
            Next::AwaitRoom(length) => return self.await_room(length, turn),
            Next::Reset => self.with_pushes(|it| it.unsubscribe_all(turn)),
            Next::Pause(pause) => turn.begin_pause(pause),
            Next::Kill { blocked, closes } => {
                turn.cancel_killed(&blocked);
                return if closes { Step::Last } else { Step::Done };
            }
            Next::Query { query, reply, closes } => {
                self.wait.closes = closes;
                turn.batcher.ask(|worker| WorkerRequest::Query { worker, connection, query });
                return self.await_host(spec, Awaiting::Operation(reply), turn);
            }
            Next::Untrack => self.state.track(None, &mut turn.tracked),
            Next::Track(tracking) => {
                self.sender().direct(spec, Directive::Track, turn);
                self.sender().bind(Pending::Tracking(tracking), turn);
            }
            Next::Unblock { connection, is_error } => {
                let id = connection.0.to_le_bytes();
                let how = if is_error { Directive::Unblock(&id) } else { Directive::TimeOut(&id) };
                self.sender().direct(spec, how, turn);
            }
            Next::Act(act) => self.sender().submit_act(spec, &act, turn),
            Next::Record(act) => record(&act, turn),
            Next::Reveal { act, reply } => {
                self.in_flight.reveal_at_next(&reply);
                self.sender().submit_act(spec, &act, turn);
            }
            Next::Watch(keys) => self.sender().direct(spec, Directive::Watch(&keys), turn),
            Next::Execute { transaction, agenda, demand } => {
                self.expect_execution(agenda, turn);
                self.sender().submit_transaction(spec, &transaction, demand, turn);
            }
            Next::AwaitReplicas { replicas, deadline, reply } => {
                turn.batcher.ask(|worker| WorkerRequest::Wait {
                    worker,
                    connection,
                    replicas,
                    deadline,
                });
                let has_deadline = deadline.is_some();
                return self.await_host(spec, Awaiting::Replicas { has_deadline, reply }, turn);
            }
            Next::Operate { operation, reply, record } => {
                self.wait.prepare_record(record, &operation, turn);
                turn.batcher.ask(|worker| WorkerRequest::Operate { worker, connection, operation });
                return self.await_host(spec, Awaiting::Operation(reply), turn);
            }
            Next::Export { options, takes_mark, permit, record } => {
                self.wait.record = Some(record);
                return self.begin_export(spec, Export::new(options, takes_mark, permit), turn);
            }
            Next::Migrate(command) => return self.begin_migration(spec, command, turn),
        }
        Step::Done
    }

    /// Makes a request wait, as a read does, until its reply of `length` bytes fits, or refuses it.
    #[cold]
    fn await_room(&mut self, length: usize, turn: &Turn) -> Step {
        let limits = &turn.front.limits;
        let is_starved = turn.memory.is_scarce(&self.state.login, limits, turn.now);
        if self.output.waits_for_room(is_starved, turn.now, limits.answer) {
            self.output.await_room(length);
            return Step::Waits(Reason::Memory(turn.now.after(ROOM_PAUSE)));
        }
        self.reply().error(NO_ROOM);
        Step::Done
    }

    pub(super) fn await_host(
        &mut self,
        spec: &'static CommandSpec,
        what: Awaiting,
        turn: &mut Turn,
    ) -> Step {
        self.wait.begin(what, &turn.front);
        // The request leaves the deferred ones without being counted against a ticket.
        self.read_grant.revoke();
        turn.stats.ran(spec.name);
        Step::Waits(Reason::Host)
    }

    /// Takes the host's answer to `WAIT`.
    pub(crate) fn on_held(&mut self, replicas: u64, turn: &mut Turn) {
        if let Some(Awaiting::Replicas { reply, .. }) = self.wait.awaiting() {
            self.end_host_wait(turn, |writer| reply(replicas, writer));
        }
    }

    /// Takes the outcome of an operation.
    pub(crate) fn on_operated(&mut self, outcome: Result<Bytes, String>, turn: &mut Turn) {
        if matches!(self.ongoing, Ongoing::Export(_)) {
            self.on_snapshot(outcome, turn);
        } else if let Some(Awaiting::Operation(reply)) = self.wait.awaiting() {
            if let Some(act) = self.wait.record.take().filter(|_| outcome.is_ok()) {
                record(&act, turn);
            }
            if self.wait.closes {
                self.drop_deferred();
                self.closing.begin_without_fault();
            }
            self.end_host_wait(turn, |writer| match outcome {
                Ok(content) => reply(&content, writer),
                Err(text) => writer.error(&text),
            });
        }
    }

    /// Answers the first deferred request, which has waited for the host.
    pub(super) fn end_host_wait(
        &mut self,
        turn: &mut Turn,
        answer: impl FnOnce(&mut ReplyWriter<'_>),
    ) {
        self.wait.end(&turn.front);
        self.arrivals.note_wait_ended(turn.now);
        self.state.replies.begin();
        let start = self.output.buffer().len();
        answer(&mut self.reply());
        turn.stats.replied(None, &self.output.buffer()[start..]);
        if self.ongoing.is_transaction() {
            self.take_element(start, turn);
        } else {
            turn.memory.charge(self.output.buffer().len() - start);
            self.end_reply(start);
            self.deferred.iter_mut().for_each(|deferred| deferred.pop());
        }
        self.advance(turn);
    }
}

/// Calls the function of a command. One about the node may show or reset the statistics, or
/// change the threshold of the slow log.
pub(super) fn call(
    state: &mut ConnectionState,
    output: &mut Output,
    command: Command,
    request: Request<'_>,
    turn: &mut Turn,
) -> Next {
    let is_about_node = command.spec.group == Group::Server;
    if is_about_node {
        let now = turn.front.now();
        turn.stats.end_lap(now);
        turn.stats.begin_lap(now);
        turn.publish_stats();
    }
    let start = output.buffer().len();
    let next = command.call(request, state, output.buffer(), turn);
    if matches!(next, Next::AwaitRoom(_)) {
        turn.time_slice.note_costly(command.name());
        output.trim();
    } else if output.buffer().len() >= start + HEAVY_REPLY {
        turn.time_slice.note_costly(command.name());
    }
    if is_about_node {
        turn.follow_slow_log();
    }
    next
}
