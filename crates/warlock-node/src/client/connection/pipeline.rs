//! Keeps the requests and replies of one connection in order.
//!
//! A request is in one of four places: answered, *in flight* (in the log, or answered behind one
//! that is), *deferred* (waiting for an earlier one), or not parsed yet. A connection that only
//! writes, or only reads under a lease, defers nothing.

mod data;
mod deferral;
mod exec;
mod holding;
mod jobs;
mod local;
mod order;
mod postponement;
mod replies;
mod request;
mod rights;
pub(super) mod scheduling;
mod seating;
mod shared_link;
mod waiting;

use std::sync::Arc;

use warlock_paxos::{Instant, mutant};
use warlock_resp::ReplyWriter;
use warlock_store::Class;

use self::scheduling::Standing;
use super::arrivals::Arrivals;
use super::closing::{Closing, Fault};
use super::ongoing::Ongoing;
use super::pushes::Pushes;
use super::queues::deferred::Deferred;
use super::queues::in_flight::InFlight;
use super::queues::output::Output;
use super::queues::postponed::Postponed;
use super::queues::tentative::Tentative;
use super::read_grant::ReadGrant;
use super::reader::LocalReader;
use super::sender::Sender;
use super::step::Reason;
use super::subscriptions::Subscriptions;
use super::wait::Wait;
use crate::api::worker::WorkerRequest;
use crate::client::front::registry::Client;
use crate::client::state::ConnectionState;
use crate::client::state::login::Login;
use crate::client::worker::Turn;

/// The requests of one connection that are under way, and their replies.
///
/// It decides when a request runs, and where its reply goes. The work is done by [`Sender`],
/// [`LocalReader`], [`Pushes`] and the state machines in [`Ongoing`], each of which sees only the
/// parts that it needs.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub(in crate::client) state: ConnectionState,
    pub(super) output: Output,
    pub(super) arrivals: Arrivals,
    in_flight: InFlight,
    postponed: Postponed,
    tentative: Tentative,
    standing: Standing,
    /// Allocated on first use, and taken out while its requests run.
    pub(super) deferred: Option<Box<Deferred>>,
    pub(super) read_grant: ReadGrant,
    /// How many more read-only scripts follow one that has needed the log.
    scripts_following: u8,
    pub(super) ongoing: Ongoing,
    pub(super) wait: Wait,
    pub(super) subscriptions: Subscriptions,
    pub(super) closing: Closing,
    /// Why the first deferred request waits, or the next command of a transaction.
    reason: Option<Reason>,
    /// The time since which the deferred requests have waited for the node. The request timeout
    /// counts from it.
    held_since: Option<Instant>,
    /// Whether a request behind a held one has identified a client of Warlock.
    has_identified_early: bool,
}

impl Pipeline {
    pub(super) fn new(client: Arc<Client>, login: Login, turn: &Turn) -> Self {
        let now = turn.now;
        // The connection may have waited through a slow turn or a pause of the process.
        let paused = turn.shared.stalls.pause(now).start(None, now);
        let connected = paused.unwrap_or(now).min(turn.lag.polled());
        Self {
            state: ConnectionState::new(client, login),
            output: Output::new(now),
            arrivals: Arrivals::new(now),
            in_flight: InFlight::new(now),
            postponed: Postponed::default(),
            tentative: Tentative::new(),
            standing: Standing::Unasked,
            deferred: None,
            read_grant: ReadGrant::new(connected),
            scripts_following: 0,
            ongoing: Ongoing::Nothing,
            wait: Wait::default(),
            subscriptions: Subscriptions::default(),
            closing: Closing::default(),
            reason: None,
            held_since: None,
            has_identified_early: false,
        }
    }

    #[inline]
    fn sender(&mut self) -> Sender<'_> {
        let Self { state, in_flight, tentative, arrivals, read_grant, subscriptions, .. } = self;
        Sender { state, in_flight, tentative, arrivals, read_grant, subscriptions }
    }

    #[inline]
    fn reader(&mut self) -> LocalReader<'_> {
        let Self { state, output, read_grant, ongoing, .. } = self;
        LocalReader { state, output, read_grant, ongoing }
    }

    /// Lets `act` push to the client, which may close the connection.
    pub(super) fn with_pushes<T>(&mut self, act: impl FnOnce(&mut Pushes<'_>) -> T) -> T {
        let Self { state, output, subscriptions, closing, wait, .. } = self;
        let (is_blocked, has_stream) = (wait.is_blocked(), state.stream_user.is_some());
        let mut pushes =
            Pushes { state, output, subscriptions, closing, is_blocked, is_expelled: false };
        let result = act(&mut pushes);
        if pushes.is_expelled {
            // The reply to a renewal would tell the client that its stream has missed nothing.
            if has_stream && self.awaits_log() {
                self.closing.cut();
            }
            self.drop_deferred();
            self.report_fault();
        }
        result
    }

    /// Completes the reply that begins at `start` of the output. It is dropped if the client does
    /// not want it, and queued if earlier replies are missing.
    #[inline(always)]
    fn end_reply(&mut self, start: usize) {
        if !self.state.replies.end() {
            self.output.buffer().truncate(start);
        } else if self.awaits_log() && !mutant!(RepliesOutOfOrder) {
            self.in_flight.queue_reply(&self.output.buffer()[start..]);
            self.output.buffer().truncate(start);
        }
    }

    fn drop_deferred(&mut self) {
        if let Some(deferred) = &mut self.deferred {
            deferred.clear();
        }
        self.tentative.drop_requests();
        self.standing = Standing::Unasked;
        self.held_since = None;
        self.ongoing.end_listing();
        self.read_grant.revoke();
    }

    fn drop_deferred_and_close(&mut self) {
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
    /// `CLIENT PAUSE`, the scheduler or the node holds them and the client may have given up.
    pub(super) fn hang_up(&mut self, turn: &mut Turn) -> bool {
        self.report_hang_up(turn);
        self.withdraw_wait(turn);
        let has_writes = self.deferred.as_ref().is_some_and(|deferred| deferred.has_barrier());
        let will_pause = turn.orders.pauses(if has_writes { Class::Write } else { Class::Read });
        let is_paused = matches!(self.reason, Some(Reason::Pause | Reason::Node))
            || self.has_waited_long(turn.now)
            || (will_pause && !self.wait.is_for_host());
        if is_paused {
            self.drop_deferred_and_close();
        }
        is_paused
    }

    /// Takes a client that has hung up out of its queue, ahead of every command that is read later.
    /// A command that finds its element without waiting is still answered.
    pub(super) fn withdraw_wait(&mut self, turn: &mut Turn) {
        if self.is_waiter() {
            self.with_pushes(|it| it.cancel(turn));
        }
    }

    /// Whether a command is blocked, or all commands in the log may block. Cancelling the
    /// connection then drops no other command.
    #[inline]
    pub(super) fn is_waiter(&self) -> bool {
        let has_no_other =
            || self.in_flight.unanswered() <= self.tentative.len() + 1 && self.postponed.len() == 0;
        self.wait.is_blocked() || (self.subscriptions.may_block() && has_no_other())
    }

    /// Withdraws everything that was requested for a connection that has closed.
    pub(super) fn abandon(&mut self, turn: &mut Turn) {
        // A client that resets its connection, as Jedis does, sends no end of stream.
        if !mutant!(ResetIsNoHangUp) {
            self.report_hang_up(turn);
        }
        let connection = self.state.id;
        if self.wait.is_for_host() || self.in_flight.is_long() {
            turn.batcher.ask(|worker| WorkerRequest::Forget { worker, connection });
        }
        self.wait.end(&turn.front);
        self.set_reason(None, turn);
        self.in_flight.abandon(&mut turn.batcher.window);
        self.with_pushes(|it| it.unsubscribe_all(turn));
        turn.subscribers.remove(connection, &turn.shared);
    }

    /// The host remembers a hang-up only for commands that it has, so those are sent first.
    fn report_hang_up(&self, turn: &mut Turn) {
        if self.in_flight.all() > 0 {
            turn.batcher.flush(turn.now);
            turn.batcher.ask(|worker| WorkerRequest::HungUp { worker, connection: self.state.id });
        }
    }

    /// Whether the next request must not be parsed now.
    #[inline(always)]
    pub(super) fn is_stalled(&self, turn: &Turn) -> bool {
        let depth = self.in_flight.all() + self.in_flight.queued_count() + self.deferred_count();
        let deferred_bytes = self.deferred.as_ref().map_or(0, |deferred| deferred.bytes());
        let waiting_bytes = deferred_bytes + self.postponed.bytes();
        !self.closing.takes_requests()
            || (self.in_flight.is_long()
                && (self.deferred_count() > 0 || !self.in_flight.has_room_for_long(turn)))
            // The login that waits decides which limits the next request has.
            || ((!self.state.login.is_let_in() || self.state.is_spare) && self.unanswered() > 0)
            || turn.stopping
            || depth >= turn.front.limits.pipeline_depth
            || turn.batcher.window.is_full(self.in_flight.shared_bytes(), waiting_bytes)
            || self.output.is_full(&self.state.login, turn)
    }

    /// Whether no reply is owed or unsent.
    pub(in crate::client) fn is_quiet(&self) -> bool {
        self.unanswered() == 0 && !self.closing.has_fault() && self.output.pending() == 0
    }

    /// The number of requests without a reply.
    pub(super) fn unanswered(&self) -> usize {
        let begun = self.in_flight.unanswered().max(usize::from(self.ongoing.is_transaction()));
        let behind = self.in_flight.queued_count() + self.deferred_count();
        begun + usize::from(self.wait.is_blocked()) + behind
    }

    pub(super) fn awaits_log(&self) -> bool {
        self.in_flight.unanswered() > 0
    }

    fn deferred_count(&self) -> usize {
        self.deferred.as_ref().map_or(0, |deferred| deferred.len())
    }

    /// Bytes of kept requests, queued replies, and an unfinished transaction or migration.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.deferred.as_ref().map_or(0, |deferred| deferred.bytes())
            + self.tentative.bytes()
            + self.state.transaction.queued_bytes()
            + self.in_flight.queued_bytes()
            + self.ongoing.memory().0
    }

    fn reply(&mut self) -> ReplyWriter<'_> {
        ReplyWriter::new(self.output.buffer(), self.state.protocol)
    }
}
