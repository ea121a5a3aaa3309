//! Transactions with connection commands.
//!
//! The log executes the data commands, the subscriptions and the acts as one step. Only if it has,
//! the node runs the connection commands, in their order, and puts each reply at its place in that
//! of the log. A command may wait, for the host or for the log. Meanwhile later requests are
//! deferred and pushes are kept back, so that the client cannot tell.

use std::mem;
use std::sync::Arc;

use warlock_resp::Request;
use warlock_store::access::{Access, Denial};
use warlock_store::{CommandSpec, Context, Flag, Glimpse, authorize};

use super::Pipeline;
use super::local::call;
use crate::api::worker::Bulletin;
use crate::client::commands::{self, Command, Kind, Next};
use crate::client::connection::ongoing::Ongoing;
use crate::client::connection::ongoing::execution::{Executed, Execution, TOO_LONG};
use crate::client::connection::recording::{note_denial, show_to_monitors};
use crate::client::connection::step::{Reason, Step};
use crate::client::connection::subscriptions::Pending;
use crate::client::state::ConnectionState;
use crate::client::state::agenda::{Agenda, Item, Queued, Share, Task};
use crate::client::state::tracking::Mode;
use crate::client::state::transaction::Occasion;
use crate::client::worker::Turn;

impl Pipeline {
    /// Prepares for the outcome of a transaction that is about to be submitted.
    pub(super) fn expect_execution(&mut self, agenda: Agenda, turn: &mut Turn) {
        if agenda.is_empty() {
            return;
        }
        if agenda.binds() {
            self.sender().bind(Pending::Subscription, turn);
        }
        if agenda.shares().any(|share| matches!(share, Share::Act { .. })) {
            let ends = Share::Act { ends_anonymity: true };
            self.state.login.begin_act(agenda.shares().any(|share| share == ends));
        }
        self.ongoing.begin(Ongoing::Transaction(Box::new(Execution::new(agenda))));
    }

    pub(crate) fn on_glimpsed(&mut self, glimpses: &[Arc<Glimpse>]) {
        // A transaction that was given up may still be executed, ahead of this one.
        if let Some(execution) = self.ongoing.execution().filter(|_| self.in_flight.all() == 1) {
            execution.note_glimpses(glimpses);
        }
    }

    /// Takes the reply to a connection command, which begins at `start` of the output.
    pub(super) fn take_element(&mut self, start: usize, turn: &mut Turn) {
        let element = self.output.buffer().split_off(start);
        turn.time_slice.note_work(self.state.id, false, element.len());
        self.ongoing.execution().expect(EXECUTING).add(&element, &self.state.login, turn);
        turn.memory.charge(element.len());
        self.output.trim();
    }

    /// Works the agenda off as far as that is possible now. Returns whether `EXEC` has its reply.
    pub(super) fn complete_execution(&mut self, turn: &mut Turn) -> bool {
        turn.stats.begin_lap(turn.front.now());
        let (mut has_run, mut reason) = (false, None);
        while !self.awaits_log() && !self.wait.is_waiting() {
            let Some(item) = self.ongoing.execution().and_then(Execution::next_item) else {
                self.end_execution();
                break;
            };
            let is_spent = || turn.time_slice.is_spent(self.state.id, turn.now, &turn.front);
            let yields = turn.memory.is_overdrawn() || (has_run && is_spent());
            reason = if yields { Some(Reason::Yield) } else { self.carry_out(&item, turn) };
            if reason.is_some() {
                self.ongoing.execution().expect(EXECUTING).put_back(item);
                break;
            }
            has_run = true;
        }
        self.set_reason(reason.or((self.deferred_count() > 0).then_some(Reason::Order)), turn);
        turn.stats.end_lap(turn.front.now());
        self.ongoing.execution().map(Execution::note_wait).is_none()
    }

    /// Returns the reason if the item has to be tried again.
    #[expect(clippy::unwrap_in_result, reason = "`None` means done, and is no failure")]
    fn carry_out(&mut self, item: &Item, turn: &mut Turn) -> Option<Reason> {
        let execution = self.ongoing.execution().expect(EXECUTING);
        match (&item.task, &self.state.tracking) {
            (Task::Run(queued), _) => return self.run_queued(queued, turn),
            (Task::Confirm, _) => execution.pass_on_confirmations(),
            (Task::Track(keys), Some(tracking)) => {
                if tracking.tracks_next() {
                    turn.tracked.remember(keys.iter().copied(), self.state.id);
                }
                // The keys may have changed before they were tracked.
                if execution.take_wait() {
                    empty_cache(&self.state, turn);
                }
            }
            (Task::Track(_), None) => {}
        }
        None
    }

    /// Runs a connection command, or begins to. Returns the reason if it has to be tried again.
    #[expect(clippy::unwrap_in_result, reason = "`None` means done, and is no failure")]
    fn run_queued(&mut self, queued: &Queued, turn: &mut Turn) -> Option<Reason> {
        let request = queued.request();
        let command = commands::look_up(request, &turn.shared.store).expect("it was queued");
        if turn.time_slice.is_spent_on(command.name(), turn.now, &turn.front) {
            return Some(Reason::Yield);
        }
        self.follow_users(turn);
        let glimpse = self.ongoing.execution().expect(EXECUTING).glimpse();
        let start = self.output.buffer().len();
        let selected = mem::replace(&mut self.state.database, queued.database);
        let subscribed = self.state.subscriptions;
        self.state.subscriptions =
            glimpse.as_ref().and_then(|it| it.subscriptions).unwrap_or(subscribed);
        // The local state includes the transaction, and so all that was decided before it.
        self.state.has_proof = true;
        self.state.transaction.occasion = Occasion::Executed(glimpse.clone());
        let step = self.call_queued(command, queued, glimpse.as_deref(), turn);
        if step.reason().is_none() {
            if turn.shared.counters.statistics.is_monitored() {
                show_to_monitors(&self.state, command.spec, request, false, turn);
            }
            // A command that goes to the log was counted on its way.
            if !self.awaits_log() {
                let name = command.spec.name_of(&request);
                turn.stats.ran(name);
                turn.stats.replied(Some(name), &self.output.buffer()[start..]);
            }
        }
        (self.state.transaction.occasion, self.state.database) = (Occasion::Alone, selected);
        self.state.subscriptions = subscribed;
        if step.reason().is_some() && !self.wait.is_waiting() {
            return step.reason();
        }
        // The reply of a command that waits is empty so far.
        self.take_element(start, turn);
        self.ongoing.execution().expect(EXECUTING).note_run(step == Step::Last);
        if self.state.is_monitor {
            // It may have logged in as another user.
            self.with_pushes(|it| it.enforce_login(turn));
        }
        None
    }

    fn call_queued(
        &mut self,
        command: Command,
        queued: &Queued,
        glimpse: Option<&Glimpse>,
        turn: &mut Turn,
    ) -> Step {
        let request = queued.request();
        if let (Share::Act { .. }, Some(Glimpse { reply, .. })) = (queued.share, glimpse) {
            if !reply.starts_with(b"-") && command.is(Kind::Configuring) {
                // For the parameters of this node that it sets too.
                drop(command.call(request, &mut self.state, &mut Vec::new(), turn));
            }
            self.output.buffer().extend_from_slice(reply);
            return Step::Done;
        }
        let access =
            glimpse.map_or_else(|| turn.shared.store.access(), |it| Arc::clone(&it.access));
        if let Err(denial) = judge_queued(&self.state, command.spec, request, &access) {
            let name = self.state.login.name();
            note_denial(&denial, (name, Context::Transaction), Some(&self.state), turn);
            let text = denial.reply(name);
            self.reply().error(&text);
            return Step::Done;
        }
        let next = call(&mut self.state, &mut self.output, command, request, turn);
        let spec = command.spec.specific(&request).unwrap_or(command.spec);
        match (queued.share, next) {
            (Share::Tracking, Next::Track(tracking)) => {
                let has_waited = self.ongoing.execution().expect(EXECUTING).has_waited();
                let may_have_missed = has_waited && tracking.mode == Mode::Broadcast;
                self.state.track(Some(tracking), &mut turn.tracked);
                if may_have_missed {
                    empty_cache(&self.state, turn);
                }
                self.reply().simple("OK");
                Step::Done
            }
            // The transaction has taken effect, so its command cannot wait for a later state.
            (_, Next::AwaitRoom(_)) => {
                self.reply().error(TOO_LONG);
                Step::Done
            }
            (_, next) => self.follow_up(spec, next, turn),
        }
    }

    /// Gives the client the reply to `EXEC`, and then what was kept back.
    fn end_execution(&mut self) {
        let Ongoing::Transaction(execution) = mem::take(&mut self.ongoing) else {
            unreachable!("{EXECUTING}");
        };
        let Executed { reply, closes, concerns_tracking } = execution.finish();
        self.state.replies.begin();
        if self.state.replies.end() {
            self.output.append_from_log(&reply);
        }
        self.output.release();
        if let Some(tracking) = self.state.tracking.as_mut().filter(|_| concerns_tracking) {
            tracking.is_exception = false;
        }
        if closes {
            self.drop_deferred();
            self.closing.begin_without_fault();
        }
    }
}

/// Judges a command by the users at its place in the transaction (A2).
fn judge_queued(
    state: &ConnectionState,
    spec: &CommandSpec,
    request: Request<'_>,
    access: &Access,
) -> Result<(), Denial> {
    if spec.has_flag(Flag::NoAuth) {
        return Ok(());
    }
    authorize(access.users.acting(state.login.user())?, spec, &request, state.database)
}

/// Has a tracking client drop all that it has cached.
fn empty_cache(state: &ConnectionState, turn: &mut Turn) {
    turn.subscribers.broadcast(Bulletin::Invalidated { connection: state.listener(), keys: None });
}

const EXECUTING: &str = "a transaction has no reply yet";
