//! Runs connection commands, and carries out what they ask for.

use bytes::Bytes;
use warlock_paxos::NodeId;
use warlock_resp::{ReplyWriter, Request};
use warlock_store::access::{self, Act};
use warlock_store::{CommandSpec, Directive};

use super::pipeline::Pipeline;
use super::request::Step;
use super::subscriptions::Pending;
use super::wait::Awaiting;
use crate::api::operations::Operation;
use crate::api::worker::{Chunk, WorkerRequest};
use crate::client::commands::{Command, Needs, Next};
use crate::client::worker::Turn;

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
        let mut next = self.call(command, request, turn);
        if let Next::Operate { operation, .. } = &mut next
            && self.state.login.origin().is_gateway
        {
            operation.relay(request);
        }
        if self.state.is_monitor && matches!(next, Next::Continue) {
            // It may have logged in as another user.
            self.enforce_login(turn);
        }
        if matches!(next, Next::Migrate(_)) {
            // It does not pass here again when it ends.
            self.observe(command.spec, request, false, turn);
            if turn.shared.counters.statistics.is_monitored() {
                self.show_to_monitors(command.spec, request, false, turn);
            }
        }
        self.follow_up(command.spec.specific(&request).unwrap_or(command.spec), next, turn)
    }

    /// Calls the function of a command. One about the node may show or reset the statistics, or
    /// change the threshold of the slow log.
    pub(super) fn call(&mut self, command: Command, request: Request<'_>, turn: &mut Turn) -> Next {
        let is_about_node = command.spec.group == "server";
        if is_about_node {
            let now = turn.front.now();
            turn.stats.end_lap(now);
            turn.stats.begin_lap(now);
            turn.publish_stats();
        }
        let next = command.call(request, &mut self.state, self.output.buffer(), turn);
        if is_about_node {
            turn.follow_slow_log();
        }
        next
    }

    pub(super) fn follow_up(
        &mut self,
        spec: &'static CommandSpec,
        next: Next,
        turn: &mut Turn,
    ) -> Step {
        let connection = self.id;
        match next {
            Next::Continue => {}
            Next::Close => return Step::Last,
            Next::Retry(at) => {
                self.state.login.delay(Some(at));
                return Step::Blocked;
            }
            Next::Reset => self.unsubscribe_all(turn),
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
                self.submit_directive(spec, Directive::Track, turn);
                self.bind(Pending::Tracking(tracking), turn);
            }
            Next::Unblock { connection, is_error } => {
                let id = connection.0.to_le_bytes();
                let how = if is_error { Directive::Unblock(&id) } else { Directive::TimeOut(&id) };
                self.submit_directive(spec, how, turn);
            }
            Next::Configure(new) => self.submit_directive(spec, Directive::Configure(&new), turn),
            Next::Act(act) => self.submit_act(spec, &act, turn),
            Next::Record(act) => record(&act, turn),
            Next::Reveal { act, reply } => {
                self.in_flight.reveal_at_next(&reply);
                self.submit_act(spec, &act, turn);
            }
            Next::Watch(keys) => self.submit_directive(spec, Directive::Watch(&keys), turn),
            Next::Execute { transaction, agenda, load } => {
                self.expect_execution(agenda, turn);
                self.submit_transaction(spec, &transaction, load, turn);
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
                self.prepare_record(record, &operation, turn);
                turn.batcher.ask(|worker| WorkerRequest::Operate { worker, connection, operation });
                return self.await_host(spec, Awaiting::Operation(reply), turn);
            }
            Next::Export { options, takes_mark, permit, record } => {
                self.wait.record = Some(record);
                return self.begin_export(spec, (options, takes_mark, permit), turn);
            }
            Next::Migrate(command) => return self.begin_migration(spec, command, turn),
        }
        Step::Done
    }

    /// Keeps the entry of the audit trail until the operation succeeds. A node that removes
    /// itself cannot propose anything then, so it records the request, once for all retries.
    fn prepare_record(&mut self, act: Option<Box<Act>>, operation: &Operation, turn: &mut Turn) {
        let local = NodeId::new(turn.front.identity.node);
        let is_master = turn.shared.lease.held(|| turn.now).is_some();
        let may_succeed = is_master || matches!(operation, Operation::Relayed(_));
        match act {
            Some(act) if may_succeed && operation.removes(local) => {
                if self.wait.requested.as_ref() != Some(&act) {
                    record(
                        &Act { text: format!("{} (requested)", act.text), ..*act.clone() },
                        turn,
                    );
                    self.wait.requested = Some(act);
                }
            }
            act => self.wait.record = act,
        }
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
        Step::Blocked
    }

    /// Takes the host's answer to `WAIT`.
    pub(crate) fn on_held(&mut self, replicas: u64, turn: &mut Turn) {
        if let Some(Awaiting::Replicas { reply, .. }) = self.wait.awaiting() {
            self.end_host_wait(turn, |writer| reply(replicas, writer));
        }
    }

    /// Takes the outcome of an operation.
    pub(crate) fn on_operated(&mut self, outcome: Result<Bytes, String>, turn: &mut Turn) {
        if self.running.is_some() {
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
        if self.execution.is_some() {
            self.take_element(start, turn);
        } else {
            self.end_reply(start);
            self.deferred.iter_mut().for_each(|deferred| deferred.pop());
        }
        self.advance(turn);
    }
}

/// Sends an entry to the audit trail. It is lost without a master, so the node's log has it too.
pub(super) fn record(act: &Act, turn: &mut Turn) {
    tracing::info!(user = ?act.user, address = act.address, act = ?act.text, "administrative act");
    if turn.shared.store.feature_version() >= access::FEATURE_VERSION {
        turn.batcher.ask(|_| WorkerRequest::Write(Chunk::of(Directive::Admin(&act.encode()))));
    }
}
