//! Transactions with connection commands.
//!
//! The log executes the data commands, the subscriptions and the acts as one step. Only if it has,
//! the node runs the connection commands, in their order, and puts each reply at its place in that
//! of the log. A command may wait, for the host or for the log. Meanwhile later requests are
//! deferred and pushes are kept back, so that the client cannot tell.

mod queue;

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use warlock_resp::{Frames, Protocol, ReplyWriter, Request};
use warlock_store::access::{Access, Denial};
use warlock_store::{CommandSpec, Context, Glimpse, authorize};

use super::pipeline::Pipeline;
use super::request::Step;
use super::rights::note_denial;
use super::subscriptions::Pending;
use crate::api::worker::Bulletin;
use crate::client::commands::{self, Command, Next};
use crate::client::limits::ELEMENT_ALWAYS;
use crate::client::state::agenda::{Agenda, Item, Queued, Share, Task};
use crate::client::state::tracking::Mode;
use crate::client::state::transaction::Occasion;
use crate::client::worker::Turn;

const TOO_LONG: &str = "ERR the command was executed, but the reply to EXEC would be longer than \
                        client.output_bytes_max, or than client.memory_max leaves: ask for less";

/// A transaction with an agenda, from `EXEC` to its reply.
#[derive(Debug)]
pub(super) struct Execution {
    agenda: Agenda,
    /// For the stops that are left.
    glimpses: VecDeque<Arc<Glimpse>>,
    /// The elements of the log's reply, once it has come.
    elements: Option<Vec<u8>>,
    /// How many of them are in `reply`, and where the next begins.
    passed: (usize, usize),
    /// The reply so far.
    reply: Vec<u8>,
    /// What the log has said of its acts, until a connection command has run.
    has_ended_anonymity: Option<bool>,
    /// Events of later steps may have come.
    has_waited: bool,
    /// A command closes the connection.
    is_last: bool,
}

impl Execution {
    /// Whether the transaction has made a login necessary. `None` once the next reply of the log is
    /// no longer to the transaction itself.
    pub(super) const fn has_ended_anonymity(&self) -> Option<bool> {
        self.has_ended_anonymity
    }

    pub(super) fn memory(&self) -> usize {
        self.agenda.bytes() + self.elements.as_ref().map_or(0, Vec::len) + self.reply.len()
    }

    /// Takes the log's reply to the transaction.
    fn begin(&mut self, reply: &[u8]) {
        let length = reply.strip_prefix(b"*").and_then(|rest| rest.split(|it| *it == b'\r').next());
        let length = length.and_then(|digits| str::from_utf8(digits).ok()?.parse::<usize>().ok());
        let ends = |(share, glimpse): (Share, &Arc<Glimpse>)| {
            share == Share::Act { ends_anonymity: true } && !glimpse.reply.starts_with(b"-")
        };
        self.has_ended_anonymity = Some(self.agenda.shares().zip(&self.glimpses).any(ends));
        if let Some(length) = length {
            let all = length + self.agenda.commands();
            ReplyWriter::new(&mut self.reply, Protocol::Resp2).array(all);
            self.elements = Some(Frames::body(reply).to_vec());
        } else {
            (self.agenda, self.elements) = (Agenda::default(), Some(reply.to_vec()));
        }
    }

    /// Passes on the elements of the log's reply that stand before `place`.
    fn pass_on(&mut self, place: usize) {
        let ((count, start), elements) =
            (self.passed, self.elements.as_deref().unwrap_or_default());
        let due = Frames::split(&elements[start..]).take(place.saturating_sub(count));
        let end = start + due.map(<[u8]>::len).sum::<usize>();
        self.reply.extend_from_slice(&elements[start..end]);
        self.passed = (place.max(count), end);
    }

    /// Passes on the next element. As in Redis, each confirmation in it is an element of its own,
    /// although the length of the reply counts one.
    fn pass_on_confirmations(&mut self) {
        let ((count, start), elements) =
            (self.passed, self.elements.as_deref().unwrap_or_default());
        let next = Frames::split(&elements[start..]).next().unwrap_or_default();
        self.reply.extend_from_slice(if next.starts_with(b"*") {
            Frames::body(next)
        } else {
            next
        });
        self.passed = (count + 1, start + next.len());
    }

    fn add(&mut self, element: &[u8], turn: &Turn) {
        let most = turn.memory.reply_limit(turn.now).min(turn.front.limits.output_hard);
        if element.len() <= most.saturating_sub(self.reply.len()).max(ELEMENT_ALWAYS) {
            self.reply.extend_from_slice(element);
        } else {
            ReplyWriter::new(&mut self.reply, Protocol::Resp2).error(TOO_LONG);
        }
    }
}

impl Pipeline {
    /// Prepares for the outcome of a transaction that is about to be submitted.
    pub(super) fn expect_execution(&mut self, agenda: Agenda, turn: &mut Turn) {
        if agenda.is_empty() {
            return;
        }
        if agenda.binds() {
            self.bind(Pending::Subscription, turn);
        }
        if agenda.shares().any(|share| matches!(share, Share::Act { .. })) {
            let ends = Share::Act { ends_anonymity: true };
            self.state.login.begin_act(agenda.shares().any(|share| share == ends));
        }
        self.execution = Some(Box::new(Execution {
            agenda,
            glimpses: VecDeque::new(),
            elements: None,
            passed: (0, 0),
            reply: Vec::new(),
            has_ended_anonymity: None,
            has_waited: false,
            is_last: false,
        }));
    }

    pub(super) fn on_glimpsed(&mut self, glimpses: &[Arc<Glimpse>]) {
        // A transaction that was given up may still be executed, ahead of this one.
        let is_next = self.in_flight.all() == 1;
        if let Some(execution) =
            self.execution.as_mut().filter(|it| is_next && it.elements.is_none())
        {
            execution.glimpses = glimpses.iter().cloned().collect();
        }
    }

    /// Takes the log's reply to the transaction, or to one of its connection commands.
    pub(super) fn take_from_log(&mut self, reply: &[u8], turn: &Turn) {
        self.output.hold();
        match &mut self.execution {
            Some(execution) if execution.elements.is_none() => execution.begin(reply),
            Some(execution) => execution.add(reply, turn),
            None => {}
        }
    }

    /// Takes the reply to a connection command, which begins at `start` of the output.
    pub(super) fn take_element(&mut self, start: usize, turn: &mut Turn) {
        let element = self.output.buffer().split_off(start);
        turn.time_slice.note_work(self.id, false, element.len());
        self.execution.iter_mut().for_each(|execution| execution.add(&element, turn));
    }

    /// Works the agenda off as far as that is possible now. Returns whether `EXEC` has its reply.
    pub(super) fn complete_execution(&mut self, turn: &mut Turn) -> bool {
        turn.stats.begin_lap(turn.front.now());
        let is_complete = self.work_off_agenda(turn);
        turn.stats.end_lap(turn.front.now());
        is_complete
    }

    fn work_off_agenda(&mut self, turn: &mut Turn) -> bool {
        self.is_interrupted = false;
        let mut has_run = false;
        while !self.awaits_log() && !self.wait.is_waiting() {
            let Some(execution) = &mut self.execution else { return true };
            execution.has_ended_anonymity = None;
            let Some(item) = execution.agenda.pop() else {
                self.end_execution();
                return true;
            };
            execution.pass_on(item.place);
            self.is_interrupted =
                has_run && turn.time_slice.is_spent(self.id, turn.now, &turn.front);
            if self.is_interrupted || !self.carry_out(&item, turn) {
                self.execution.as_mut().expect(EXECUTING).agenda.put_back(item);
                break;
            }
            has_run = true;
        }
        self.execution.iter_mut().for_each(|it| it.has_waited |= it.elements.is_some());
        false
    }

    /// Returns false if the item has to be tried again.
    fn carry_out(&mut self, item: &Item, turn: &mut Turn) -> bool {
        let execution = self.execution.as_mut().expect(EXECUTING);
        match (&item.task, &self.state.tracking) {
            (Task::Run(queued), _) => return self.run_queued(queued, turn),
            (Task::Confirm, _) => execution.pass_on_confirmations(),
            (Task::Track(keys), Some(tracking)) => {
                if tracking.tracks_next() {
                    turn.tracked.remember(keys.iter().copied(), self.id);
                }
                // The keys may have changed before they were tracked.
                if mem::take(&mut execution.has_waited) {
                    self.empty_cache(turn);
                }
            }
            (Task::Track(_), None) => {}
        }
        true
    }

    fn empty_cache(&self, turn: &mut Turn) {
        let connection = self.listener();
        turn.subscribers.broadcast(Bulletin::Invalidated { connection, keys: None });
    }

    /// Runs a connection command, or begins to. Returns false if it has to be tried again.
    fn run_queued(&mut self, queued: &Queued, turn: &mut Turn) -> bool {
        self.follow_users(turn);
        let execution = self.execution.as_ref().expect(EXECUTING);
        let glimpse = execution.glimpses.front().filter(|_| queued.share != Share::None).cloned();
        let start = self.output.buffer().len();
        let selected = mem::replace(&mut self.state.database, queued.database);
        let subscribed = self.state.subscriptions;
        self.state.subscriptions =
            glimpse.as_ref().and_then(|it| it.subscriptions).unwrap_or(subscribed);
        // The local state includes the transaction, and so all that was decided before it.
        self.state.has_proof = true;
        self.state.transaction.occasion = Occasion::Executed(glimpse.clone());
        let request = queued.request();
        let command = commands::look_up(request, &turn.shared.store).expect("it was queued");
        let step = self.call_queued(command, queued, glimpse.as_deref(), turn);
        if step != Step::Blocked {
            self.note_queued(command.spec, request, start, turn);
        }
        (self.state.transaction.occasion, self.state.database) = (Occasion::Alone, selected);
        self.state.subscriptions = subscribed;
        if step == Step::Blocked && !self.wait.is_waiting() {
            return false;
        }
        // The reply of a command that waits is empty so far.
        self.take_element(start, turn);
        let execution = self.execution.as_mut().expect(EXECUTING);
        execution.is_last |= step == Step::Last;
        execution.glimpses.pop_front_if(|_| glimpse.is_some());
        if self.state.is_monitor {
            // It may have logged in as another user.
            self.enforce_login(turn);
        }
        true
    }

    /// Shows a connection command that has run, whose reply begins at `start` of the output, and
    /// counts it unless the way to the log has done so.
    fn note_queued(
        &mut self,
        spec: &CommandSpec,
        request: Request<'_>,
        start: usize,
        turn: &mut Turn,
    ) {
        if turn.shared.counters.statistics.is_monitored() {
            self.show_to_monitors(spec, request, false, turn);
        }
        if !self.awaits_log() {
            let name = spec.name_of(&request);
            turn.stats.ran(name);
            turn.stats.replied(Some(name), &self.output.buffer()[start..]);
        }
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
            if !reply.starts_with(b"-") && command.spec.name == "config" {
                // For the parameters of this node that it sets too.
                drop(command.call(request, &mut self.state, &mut Vec::new(), turn));
            }
            self.output.buffer().extend_from_slice(reply);
            return Step::Done;
        }
        let access =
            glimpse.map_or_else(|| turn.shared.store.access(), |it| Arc::clone(&it.access));
        if let Err(denial) = self.judge_queued(command.spec, request, &access) {
            let name = self.state.login.name();
            note_denial(&denial, (name, Context::Transaction), Some(&self.state), turn);
            let text = denial.reply(name);
            self.reply().error(&text);
            return Step::Done;
        }
        let next = self.call(command, request, turn);
        let spec = command.spec.specific(&request).unwrap_or(command.spec);
        self.follow_up_queued(spec, next, queued.share, turn)
    }

    /// Judges a command by the users at its place in the transaction (A2).
    fn judge_queued(
        &self,
        spec: &CommandSpec,
        request: Request<'_>,
        access: &Access,
    ) -> Result<(), Denial> {
        if spec.has_flag("no_auth") {
            return Ok(());
        }
        authorize(
            access.users.acting(self.state.login.user())?,
            spec,
            &request,
            self.state.database,
        )
    }

    fn follow_up_queued(
        &mut self,
        spec: &'static CommandSpec,
        next: Next,
        share: Share,
        turn: &mut Turn,
    ) -> Step {
        match (share, next) {
            (Share::Tracking, Next::Track(tracking)) => {
                let has_waited = self.execution.as_ref().expect(EXECUTING).has_waited;
                let may_have_missed = has_waited && tracking.mode == Mode::Broadcast;
                self.state.track(Some(tracking), &mut turn.tracked);
                if may_have_missed {
                    self.empty_cache(turn);
                }
                self.reply().simple("OK");
                Step::Done
            }
            (_, next) => self.follow_up(spec, next, turn),
        }
    }

    /// Gives the client the reply to `EXEC`, and then what was kept back.
    fn end_execution(&mut self) {
        let Some(execution) = self.execution.take() else { return };
        let Execution { agenda, elements, passed: (_, start), mut reply, is_last, .. } = *execution;
        reply.extend_from_slice(&elements.unwrap_or_default()[start..]);
        self.state.replies.begin();
        if self.state.replies.end() {
            self.output.append_from_log(&reply);
        }
        self.output.release();
        if let Some(tracking) = self.state.tracking.as_mut().filter(|_| agenda.concerns_tracking())
        {
            tracking.is_exception = false;
        }
        if is_last {
            self.drop_deferred();
            self.closing.begin_without_fault();
        }
    }
}

const EXECUTING: &str = "a transaction has no reply yet";
