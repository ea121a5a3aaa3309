//! Keeps the requests and replies of one connection in order.
//!
//! A request is in one of four places: answered, *in flight* (in the log, or answered behind one
//! that is), *deferred* (waiting for an earlier one), or not parsed yet. A connection that only
//! writes, or only reads under a lease, defers nothing.

use std::mem;
use std::sync::Arc;

use warlock_paxos::{Instant, Span, mutant};
use warlock_resp::{ReplyWriter, Request};
use warlock_store::entry::Caller;
use warlock_store::{Class, CommandSpec};

use super::admit::Admitted;
use super::arrivals::Arrivals;
use super::closing::{Closing, Fault};
use super::exec::Execution;
use super::jobs::Running;
use super::listing::RunningListing;
use super::order::Awaited;
use super::queues::deferred::{Deferred, DeferredKind};
use super::queues::in_flight::InFlight;
use super::queues::output::Output;
use super::read_grant::ReadGrant;
use super::request::Step;
use super::subscriptions::Subscriptions;
use super::wait::Wait;
use crate::api::worker::{Bulletin, ConnectionId, WorkerRequest};
use crate::client::commands::{self, Needs, Route};
use crate::client::front::registry::Client;
use crate::client::state::ConnectionState;
use crate::client::state::login::Login;
use crate::client::worker::Turn;
use crate::statistics::turn::is_timed_in_log;
use crate::statistics::words::{monitor_line, slow_words};

/// The requests of one connection that are under way, and their replies.
///
/// Its parts hold the state and make the decisions. Its methods connect the parts, grouped by
/// route: `request.rs` leads to `write.rs`, `read.rs` and `local.rs`.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub(super) id: ConnectionId,
    pub(in crate::client) state: ConnectionState,
    pub(super) output: Output,
    pub(super) arrivals: Arrivals,
    pub(super) in_flight: InFlight,
    /// Allocated on first use, and taken out while its requests run.
    pub(super) deferred: Option<Box<Deferred>>,
    pub(super) read_grant: ReadGrant,
    /// How many more read-only scripts follow one that has needed the log.
    pub(super) scripts_following: u8,
    /// The work on the first deferred request, if that lists many keys.
    pub(super) listing: Option<Box<RunningListing>>,
    /// The same if that is `SYNC` or `MIGRATE`.
    pub(super) running: Option<Box<Running>>,
    /// The transaction with connection commands that has no reply yet. All else waits for it.
    pub(super) execution: Option<Box<Execution>>,
    pub(super) wait: Wait,
    pub(super) subscriptions: Subscriptions,
    pub(super) closing: Closing,
    /// Deferred requests could run, but had to yield to other connections or to a slow reader.
    pub(super) is_interrupted: bool,
}

impl Pipeline {
    pub(super) fn new(id: ConnectionId, client: Arc<Client>, login: Login, turn: &Turn) -> Self {
        let now = turn.now;
        // The connection may have waited through a slow turn or a pause of the process.
        let paused = turn.shared.stalls.pause(now).start(None, now);
        let connected = paused.unwrap_or(now).min(turn.lag.polled());
        Self {
            id,
            state: ConnectionState::new(client, login),
            output: Output::new(now),
            arrivals: Arrivals::new(now),
            in_flight: InFlight::new(now),
            deferred: None,
            read_grant: ReadGrant::new(connected),
            scripts_following: 0,
            listing: None,
            running: None,
            execution: None,
            wait: Wait::default(),
            subscriptions: Subscriptions::default(),
            closing: Closing::default(),
            is_interrupted: false,
        }
    }

    /// Runs the deferred requests that no longer have to wait.
    pub(super) fn advance(&mut self, turn: &mut Turn) {
        self.pursue_job(turn);
        self.state.login.delay(None);
        if self.execution.is_some() && !self.complete_execution(turn) {
            return;
        }
        if self.deferred_count() > 0 {
            turn.stats.begin_lap(turn.front.now());
            self.run_deferred(turn);
            turn.stats.end_lap(turn.front.now());
            self.share_ticket(turn);
        } else if self.deferred.is_some() {
            self.is_interrupted = false;
            self.read_grant.revoke();
        }
        self.report_fault();
    }

    pub(super) fn run_deferred(&mut self, turn: &mut Turn) {
        let Some(mut deferred) = self.deferred.take() else { return };
        let all = deferred.len();
        let reads_max = reads_through_log_bytes(turn);
        let mut spans = mem::take(&mut turn.deferred_spans);
        self.is_interrupted = false;
        while let Some(request) = deferred.first(&mut spans) {
            let must_yield = || turn.time_slice.is_spent(self.id, turn.now, &turn.front);
            if self.is_output_full(turn) || (deferred.len() < all && must_yield()) {
                self.is_interrupted = true;
                break;
            }
            match self.step(request, deferred.holds_up_write(reads_max), turn) {
                Step::Done => {
                    deferred.pop();
                    // The request may have been refused halfway.
                    self.listing = None;
                    self.wait.note_paused(false, &turn.front);
                    self.read_grant.spend();
                }
                Step::Last => {
                    deferred.clear();
                    self.closing.begin_without_fault();
                }
                Step::Blocked => break,
            }
        }
        if deferred.len() == 0 {
            self.read_grant.revoke();
        }
        turn.deferred_spans = spans;
        self.deferred = Some(deferred);
    }

    /// Whether the deferred requests are reads, and then a write that has just arrived. Nothing
    /// but the log or a read index may hold them up.
    pub(super) fn has_reads_before_only_write(&self, turn: &Turn) -> bool {
        let bytes_max = reads_through_log_bytes(turn);
        self.deferred.as_ref().is_some_and(|it| it.writes() == 1 && it.holds_up_write(bytes_max))
            && matches!(self.awaited(), Awaited::Nothing | Awaited::Log)
    }

    /// Calls `run` for a request, and does the bookkeeping around it: statistics, the slow log,
    /// monitors, key tracking and `CLIENT REPLY`.
    #[inline]
    pub(super) fn measured(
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
        if step != Step::Blocked {
            self.observe(spec, request, is_in_log, turn);
            if !is_queued && turn.shared.counters.statistics.is_monitored() {
                self.show_to_monitors(spec, request, is_in_log, turn);
            }
        }
        if step == Step::Blocked || is_in_log {
            self.state.replies.postpone();
            return step;
        }
        let reply = &self.output.buffer()[start..];
        turn.memory.note_reply(reply.len());
        turn.time_slice.note_work(self.id, is_heavy, reply.len());
        let took = began.map(|began| turn.time_slice.stop(began, &turn.front));
        let name = spec.name_of(&request);
        if !is_queued {
            turn.stats.replied(Some(name), reply);
            self.count_call(name, request, took, turn);
        } else if reply.starts_with(b"-") {
            turn.stats.rejected(Some(name), reply);
        }
        self.end_reply(start);
        step
    }

    /// Counts a command that has run here, and enters it into the slow log if it `took` long.
    #[inline]
    fn count_call(
        &self,
        name: &'static str,
        request: Request<'_>,
        took: Option<Span>,
        turn: &mut Turn,
    ) {
        let Some(took) = took else { return turn.stats.ran(name) };
        turn.stats.ran_for(name, took);
        // As in Redis, a transaction has no entry beside those of its commands.
        if turn.front.slow_log.wants(took) && name != "exec" {
            let now = turn.front.surroundings.wall();
            turn.front.slow_log.enter(Some(&self.state.client), slow_words(request), took, now);
        }
    }

    /// Shows a command to the monitors, unless the state machine will when it executes it.
    #[cold]
    pub(super) fn show_to_monitors(
        &self,
        spec: &CommandSpec,
        request: Request<'_>,
        is_in_log: bool,
        turn: &mut Turn,
    ) {
        let spec = spec.specific(&request).unwrap_or(spec);
        let is_shown_later =
            is_in_log && is_timed_in_log(spec) && self.in_flight.proxied_batch().is_none();
        let mut lines = turn.compounds.take_lines();
        if !is_shown_later && !spec.has_flag("admin") {
            let peer = self.state.client.peer().monitored();
            let line = monitor_line(self.state.database.into(), &peer, request);
            // A script comes before its commands, and `EXEC` after them.
            let place = if spec.runs_script() { 0 } else { lines.len() };
            lines.insert(place, Bulletin::Monitored(line));
        }
        lines.into_iter().for_each(|line| turn.subscribers.broadcast(line));
    }

    /// Answers a request that was not found or not admitted.
    pub(super) fn refuse(&mut self, request: Request<'_>, text: String, turn: &mut Turn) -> Step {
        let (start, spec) = (self.output.buffer().len(), commands::find(request.name()));
        // The gateway sends a transaction in one piece. Without `MULTI`, its commands would run.
        if self.state.login.origin().is_gateway && spec.is_some_and(|it| it.name == "multi") {
            self.state.transaction.begin(self.state.database);
        }
        let is_exec =
            spec.is_some_and(|it| it.name == "exec" || commands::is_exec_once(it, request));
        let text = self.state.transaction.note_refusal(is_exec, text);
        turn.stats.rejected(spec.map(|it| it.name_of(&request)), text.as_bytes());
        self.state.replies.begin();
        self.reply().error(&text);
        self.end_reply(start);
        Step::Done
    }

    /// Completes the reply that begins at `start` of the output. It is dropped if the client does
    /// not want it, and queued if earlier replies are missing.
    #[inline]
    pub(super) fn end_reply(&mut self, start: usize) {
        if !self.state.replies.end() {
            self.output.buffer().truncate(start);
        } else if self.awaits_log() && !mutant!(RepliesOutOfOrder) {
            self.in_flight.queue_reply(&self.output.buffer()[start..]);
            self.output.buffer().truncate(start);
        }
    }

    pub(super) fn defer(&mut self, request: Request<'_>, kind: DeferredKind) {
        self.deferred.get_or_insert_default().push(request, kind);
    }

    pub(super) fn drop_deferred(&mut self) {
        if let Some(deferred) = &mut self.deferred {
            deferred.clear();
        }
        self.listing = None;
        self.read_grant.revoke();
    }

    pub(super) fn drop_deferred_and_close(&mut self) {
        self.drop_deferred();
        self.closing.begin();
    }

    /// Closes the connection, once all earlier requests are answered.
    pub(super) fn fail(&mut self, fault: Fault) {
        self.closing.fail(fault);
        self.report_fault();
    }

    fn report_fault(&mut self) {
        if self.unanswered() == 0
            && let Some(text) = self.closing.take_fault()
        {
            self.reply().error(&text);
        }
    }

    /// Handles the end of the client's stream. Returns whether its requests were dropped, because
    /// `CLIENT PAUSE` holds them and the client may have given up.
    pub(super) fn hang_up(&mut self, turn: &mut Turn) -> bool {
        self.report_hang_up(turn);
        let has_writes = self.deferred.as_ref().is_some_and(|deferred| deferred.has_barrier());
        let will_pause = turn.orders.pauses(if has_writes { Class::Write } else { Class::Read });
        let is_paused = self.wait.is_paused() || (will_pause && !self.wait.is_for_host());
        if is_paused {
            self.drop_deferred_and_close();
        }
        is_paused
    }

    /// Withdraws everything that was requested for a connection that has closed.
    pub(super) fn abandon(&mut self, turn: &mut Turn) {
        // A client that resets its connection, as Jedis does, sends no end of stream.
        if !mutant!(ResetIsNoHangUp) {
            self.report_hang_up(turn);
        }
        let connection = self.id;
        if self.wait.is_for_host() {
            turn.batcher.ask(|worker| WorkerRequest::Forget { worker, connection });
        }
        if self.in_flight.is_long() {
            turn.batcher.ask(|worker| WorkerRequest::Forget { worker, connection });
        }
        self.wait.end(&turn.front);
        self.wait.note_paused(false, &turn.front);
        self.in_flight.abandon(&mut turn.batcher);
        self.unsubscribe_all(turn);
        turn.subscribers.remove(connection, &turn.shared);
    }

    /// The host remembers a hang-up only for commands that it has, so those are sent first.
    fn report_hang_up(&self, turn: &mut Turn) {
        if self.in_flight.all() > 0 {
            turn.batcher.flush(turn.now);
            turn.batcher.ask(|worker| WorkerRequest::HungUp { worker, connection: self.id });
        }
    }

    /// Whether a request waits for a pause to end.
    #[inline]
    pub(super) fn is_held_by_pause(
        &mut self,
        spec: &'static CommandSpec,
        route: Route,
        request: Request<'_>,
        turn: &Turn,
    ) -> bool {
        let is_paused =
            turn.orders.pauses(Class::Write) && self.is_paused(spec, route, request, turn);
        self.wait.note_paused(is_paused, &turn.front);
        if is_paused {
            self.state.note_command(spec, request);
        }
        is_paused
    }

    /// Whether the pause in force holds a request. It never holds the renewal of a lease: the lease
    /// runs on during the pause, so its holder would lose it.
    #[cold]
    fn is_paused(
        &self,
        spec: &CommandSpec,
        route: Route,
        request: Request<'_>,
        turn: &Turn,
    ) -> bool {
        let writes = match (route, spec.class_of(&request)) {
            (Route::Here(Needs::Transaction), Class::Connection(_)) => {
                self.state.transaction.has_writes()
            }
            (Route::Here(Needs::Target), _) => true,
            (_, Class::Connection(_)) => return false,
            _ if matches!(spec.name, "session.renew" | "lock.extend") => return false,
            _ => !turn.shared.store.only_reads(spec, &request),
        };
        writes || turn.orders.pauses(Class::Read)
    }

    /// Whether the next request must not be parsed now.
    pub(super) fn is_stalled(&self, turn: &Turn) -> bool {
        let depth = self.in_flight.all() + self.in_flight.queued_count() + self.deferred_count();
        !self.closing.takes_requests()
            || (self.in_flight.is_long()
                && (self.deferred_count() > 0 || !self.in_flight.has_room_for_long(turn)))
            // The login that waits decides which limits the next request has.
            || (!self.state.login.is_let_in() && self.unanswered() > 0)
            || turn.stopping
            || turn.flooded()
            || depth >= turn.front.limits.pipeline_depth
            || turn.batcher.shares.is_used_up(self.in_flight.shared_bytes(), self.deferred_bytes())
            || self.is_output_full(turn)
    }

    /// Whether the client must read before it gets more replies. One that sends its whole pipeline
    /// first may go on up to the hard limit, or each side would wait for the other.
    pub(super) fn is_output_full(&self, turn: &Turn) -> bool {
        self.is_over_soft_limit(turn)
            && !(self.output.sends_first()
                && self.state.login.is_let_in()
                && !turn.memory.is_crowded())
    }

    pub(super) fn is_over_soft_limit(&self, turn: &Turn) -> bool {
        let soft =
            turn.front.limits.output_soft(self.state.login.is_let_in(), turn.memory.is_crowded());
        self.output.pending() >= soft && !mutant!(OutputUnbounded)
    }

    /// Whether deferred requests could run without an answer of the host.
    pub(super) fn is_interrupted(&self, now: Instant) -> bool {
        self.is_interrupted || self.state.login.retry_at().is_some_and(|at| at <= now)
    }

    /// Whether no reply is owed or unsent.
    pub(in crate::client) fn is_quiet(&self) -> bool {
        self.unanswered() == 0 && !self.closing.has_fault() && self.output.pending() == 0
    }

    /// The number of requests without a reply.
    pub(super) fn unanswered(&self) -> usize {
        let begun = self.in_flight.unanswered().max(usize::from(self.execution.is_some()));
        let behind = self.in_flight.queued_count() + self.deferred_count();
        begun + usize::from(self.wait.is_blocked()) + behind
    }

    pub(super) fn awaits_log(&self) -> bool {
        self.in_flight.unanswered() > 0
    }

    pub(super) fn deferred_count(&self) -> usize {
        self.deferred.as_ref().map_or(0, |deferred| deferred.len())
    }

    fn deferred_bytes(&self) -> usize {
        self.deferred.as_ref().map_or(0, |deferred| deferred.bytes())
    }

    /// Bytes of deferred requests, queued replies, and an unfinished transaction or migration.
    pub(super) fn buffered_bytes(&self) -> usize {
        let executed = self.execution.as_ref().map_or(0, |it| it.memory() + self.output.held());
        self.deferred_bytes()
            + self.state.transaction.queued_bytes()
            + self.in_flight.queued_bytes()
            + executed
            + self.job_bytes()
    }

    pub(super) const fn caller(&self) -> Caller {
        Caller { connection: self.id, protocol: self.state.protocol }
    }

    pub(super) fn reply(&mut self) -> ReplyWriter<'_> {
        ReplyWriter::new(self.output.buffer(), self.state.protocol)
    }
}

/// Bytes of reads that may go through the log together. Then none of them is a long command,
/// however many arguments it has.
fn reads_through_log_bytes(turn: &Turn) -> usize {
    turn.front.limits.long_command / 3
}
