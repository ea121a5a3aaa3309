//! The order of one connection: commands come in, replies go out, and neither overtakes another.
//!
//! A command is in one of four places: answered, *in flight* (in the log), *held* (its turn has
//! not come), or not parsed yet. In flight come first, held after them. A connection that only
//! writes or, under a lease, only reads holds nothing: its commands pass straight through.

mod bonds;

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use warlock_paxos::{Instant, Span, mutant};
use warlock_resp::{ReplyWriter, Request, glance, looks_like_http};
use warlock_store::entry::Kind as EntryKind;
use warlock_store::{Class, CommandSpec, ConnectionCommand, ReadOutcome};

use crate::api::operations::Operation;
use crate::api::replies::UNKNOWN;
use crate::api::shared::{LeaseHeld, Shared};
use crate::api::worker::ConnectionId;

use self::bonds::Bonds;
use crate::api::limits::WEIGHT_MAX;
use crate::client::Front;
use crate::client::Pose;
use crate::client::commands::config as parameters;
use crate::client::commands::discovery;
use crate::client::connection::deferred::{Held, HeldKind};
use crate::client::connection::in_flight::InFlight;
use crate::client::connection::output::Output;
use crate::client::connection::state::{self as session, After, ReadLevel, Session};
use crate::client::limits::{READS_THROUGH_LOG, TOO_MANY_CONNECTIONS};
use crate::client::worker::Turn;
use crate::client::worker::registry::Client;

/// Commands and replies of one connection.
#[derive(Debug)]
pub(crate) struct Flow {
    pub(crate) session: Session,
    pub(crate) output: Output,
    id: ConnectionId,
    in_flight: InFlight,
    bonds: Bonds,
    /// What is in flight is one command that waits for its turn, and others would overtake it.
    is_long: bool,
    /// What is in flight, if anything, are [reads](crate::client::Reads) with this number.
    passing: Option<u64>,
    /// Bytes of the values that commands of the transaction may look at.
    named: usize,
    /// Only connections that mix reads and writes, or read without a lease, have one.
    held: Option<Box<Held>>,
    right: Right,
    waiting: Waiting,
    /// What the core was asked last.
    asked: ConnectionCommand,
    /// What is wrong with the bytes of the client: the last reply, when its turn comes.
    fault: Option<String>,
    /// Held commands could run, and wait for other connections to have their turn.
    pub(crate) is_interrupted: bool,
    /// No more commands: close when all replies are out.
    closing: bool,
    /// The last reply says what is wrong with the bytes of the client, which may go on sending.
    pub(crate) was_at_fault: bool,
    /// Length of the newest reply that came from the log: what it tells may exist nowhere else any
    /// more, so that it is delivered however long it is.
    pub(crate) newest_reply: usize,
    /// The client takes no replies: it may want to send its whole pipeline before.
    pub(crate) sends_first: bool,
    /// The connection is beyond the limit, and only for operators.
    pub(crate) is_spare: bool,
}

/// What the first held commands wait for, if they are reads without a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Right {
    /// Nothing was asked.
    None,
    /// A ticket is to be asked for.
    Wanted,
    /// The ticket was asked for, when this many held commands stood before any write.
    Asked { ticket: u64, covered: usize },
    /// The ticket was answered for the first `covered` held commands.
    Answered { covered: usize, allowed: bool },
}

/// Whether the core knows of the first held command: a `WAIT`, or an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiting {
    No,
    /// It ends by itself.
    Until,
    /// It has no deadline.
    ForEver,
}

/// Why a read of local state is linearizable.
enum Proof<'a> {
    /// This node held the master lease a moment ago.
    Lease(#[expect(dead_code, reason = "the token is the proof")] LeaseHeld<'a>),
    /// A master confirmed it after the read had arrived.
    Ticket,
}

/// Why a read may see local state.
enum Reason<'a> {
    /// It is linearizable.
    Proven(Proof<'a>),
    /// The client asked for no more than this.
    Waived,
}

/// Whether a read may run on local state.
enum Permission<'a> {
    Granted(Reason<'a>),
    /// Not now, or not at all.
    Withheld,
}

/// The only place that lets a read see local state (L3).
fn permit<'a>(right: Right, level: ReadLevel, front: &Front, shared: &'a Shared) -> Permission<'a> {
    let bound = front.limits.staleness;
    match right {
        Right::Answered { allowed: true, .. } => Permission::Granted(Reason::Proven(Proof::Ticket)),
        Right::None => match shared.lease.held(|| front.now()) {
            Some(lease) => Permission::Granted(Reason::Proven(Proof::Lease(lease))),
            None => match level {
                ReadLevel::Any => Permission::Granted(Reason::Waived),
                ReadLevel::Bounded if shared.freshness.within(bound, || front.now()) => {
                    Permission::Granted(Reason::Waived)
                }
                ReadLevel::Bounded | ReadLevel::Linearizable => Permission::Withheld,
            },
        },
        Right::Wanted | Right::Asked { .. } | Right::Answered { allowed: false, .. } => {
            Permission::Withheld
        }
    }
}

/// What became of a command whose turn may have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// It was answered or sent to the log.
    Done,
    /// It was answered, and no other will be.
    Last,
    /// Its turn has not come.
    Blocked,
}

/// Who is to run a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Write,
    Read,
    /// `WARLOCK READY`: a read that needs no store.
    Ready,
    /// `WATCH`, `CONFIG GET` of a setting of the cluster, or a question for the master: it waits as
    /// a read would.
    Watch,
    Wait,
    /// A `WARLOCK` that only the core can answer.
    Operate,
    /// `EXEC`.
    Transact,
    Local,
}

impl Kind {
    fn of(spec: &CommandSpec, request: Request<'_>) -> Self {
        match spec.class_of(&request) {
            Class::Write => Self::Write,
            Class::Read if spec.bond(&request).is_some() => Self::Write,
            Class::Read => Self::Read,
            Class::Connection(ConnectionCommand::Config) if parameters::reads_state(request) => {
                Self::Watch
            }
            Class::Connection(ConnectionCommand::Wait | ConnectionCommand::WaitAof) => Self::Wait,
            Class::Connection(ConnectionCommand::Save) => Self::Operate,
            Class::Connection(ConnectionCommand::Exec) => Self::Transact,
            Class::Connection(
                ConnectionCommand::Watch | ConnectionCommand::Sentinel | ConnectionCommand::Cluster,
            ) => Self::Watch,
            Class::Connection(ConnectionCommand::Warlock) if is_ready(request) => Self::Ready,
            Class::Connection(ConnectionCommand::Warlock)
                if Operation::parse(request).is_some() =>
            {
                Self::Operate
            }
            Class::Connection(_) => Self::Local,
        }
    }

    fn when_held(self) -> HeldKind {
        match self {
            Self::Write | Self::Wait | Self::Transact => HeldKind::Barrier,
            Self::Read => HeldKind::Read,
            Self::Ready | Self::Watch | Self::Operate | Self::Local => HeldKind::Local,
        }
    }
}

impl Flow {
    pub(crate) fn new(id: ConnectionId, client: Arc<Client>, now: Instant) -> Self {
        Self {
            session: Session::new(client),
            output: Output::default(),
            id,
            in_flight: InFlight::new(now),
            bonds: Bonds::default(),
            is_long: false,
            passing: None,
            named: 0,
            held: None,
            right: Right::None,
            waiting: Waiting::No,
            asked: ConnectionCommand::Wait,
            fault: None,
            is_interrupted: false,
            closing: false,
            was_at_fault: false,
            sends_first: false,
            newest_reply: 0,
            is_spare: false,
        }
    }

    /// Takes the next command of the client.
    pub(crate) fn accept(&mut self, request: Request<'_>, inline: bool, turn: &mut Turn) {
        turn.count_command();
        if looks_like_http(request.name()) || (inline && is_http_line(request)) {
            tracing::warn!(
                client = self.session.client.id(),
                "closing a connection that speaks HTTP: possibly a browser that was tricked"
            );
            self.forget_held();
            return self.close();
        }
        if self.is_spare && !concerns_the_node(request) {
            return self.fail(TOO_MANY_CONNECTIONS.to_owned());
        }
        if self.held_len() == 0 {
            match self.step(request, turn) {
                Step::Done => {}
                Step::Last => self.close(),
                Step::Blocked => {
                    let kind = self.kind_when_held(request, turn);
                    self.hold(request, kind);
                }
            }
            return;
        }
        let kind = self.kind_when_held(request, turn);
        if kind == HeldKind::Barrier
            && !self.session.has_transaction()
            && self.held_may_pass(turn)
            && let Some(write) = write(request)
            && self.weight(write, request, turn) == 0
            && !self.piles_up(write, request, turn)
        {
            // Reads that wait, and then a write: all of them through the log, in order, cost one
            // round. Otherwise a pipeline of pairs would cost a round for each pair.
            self.submit_held(turn);
            self.submit(write, request, turn);
            self.observe(write, request, true, turn);
            return;
        }
        self.hold(request, kind);
    }

    /// Gets what the reads at the start of `input` need on its way from memory, if they are about
    /// to run.
    pub(crate) fn look_ahead(&self, input: &[u8], turn: &Turn) {
        let (next, store, database) = (glance(input), &turn.shared.store, self.session.database);
        let looks = |[name, ..]: [&[u8]; 3]| {
            warlock_store::lookup(name).is_some_and(|it| it.is_looked_up(store.has_long(database)))
        };
        if self.unanswered() == 0 && next.clone().next().is_some_and(looks) {
            store.look_ahead(database, next);
        }
    }

    /// Notes that the bytes of the client are no request: says so when it is their turn.
    pub(crate) fn fail(&mut self, text: String) {
        self.fault = Some(text);
        self.settle();
    }

    /// Takes the reply to the first command in flight.
    ///
    /// # Panics
    /// If no command is in flight: the core answers each command once.
    pub(crate) fn on_reply(&mut self, bytes: &[u8], turn: &mut Turn) {
        let (spec, is_awaited) = self.in_flight.pop(turn.now);
        if self.in_flight.all() == 0 {
            (self.is_long, self.passing) = (false, None);
            turn.settle(self.in_flight.settle());
        }
        if is_awaited {
            self.take_reply(spec, bytes, turn);
        }
    }

    /// Takes the reply that the client waits for, or that its command is parked.
    fn take_reply(&mut self, spec: &'static CommandSpec, bytes: &[u8], turn: &mut Turn) {
        if !bytes.is_empty() {
            turn.tally.replied(Some(spec), bytes);
            self.deliver(spec, bytes);
        }
        self.conclude(spec, bytes, turn);
    }

    /// Gives the client the reply to a command in flight.
    fn deliver(&mut self, spec: &CommandSpec, bytes: &[u8]) {
        self.session.note_executed(bytes);
        self.session.replies.begin();
        // What a subscription is confirmed with counts as a message, which `CLIENT REPLY` lets by.
        let is_message = || spec.is_subscription() && !bytes.starts_with(b"-");
        if self.session.replies.end() || is_message() {
            self.output.buffer().extend_from_slice(bytes);
            self.newest_reply = bytes.len();
        }
    }

    /// Tells the client that the fate of its commands is open if the log has not answered for too
    /// long, as something else keeps it busy. Says whether it did.
    pub(crate) fn give_up(&mut self, turn: &mut Turn) -> bool {
        // A long command is given up by who brings it into the log.
        if self.is_long || !self.in_flight.is_overdue(turn.front.limits.answer, turn.now) {
            return false;
        }
        let reply = format!("-{UNKNOWN}\r\n");
        while let Some(spec) = self.in_flight.give_up() {
            self.take_reply(spec, reply.as_bytes(), turn);
        }
        self.advance(turn);
        true
    }

    /// Whether the log has not answered all commands.
    pub(crate) fn awaits_log(&self) -> bool {
        self.in_flight.unanswered() > 0
    }

    /// Takes the answer to `ticket`.
    pub(crate) fn on_indexed(&mut self, ticket: u64, allowed: bool, turn: &mut Turn) {
        if let Right::Asked { ticket: asked, covered } = self.right
            && asked == ticket
        {
            let covered = match (mutant!(LaterReadsAbsorbed), &self.held) {
                (true, Some(held)) => held.before_barrier(),
                _ => covered,
            };
            self.right = Right::Answered { covered, allowed };
            self.advance(turn);
        }
    }

    /// Takes the answer to `WAIT`.
    pub(crate) fn on_held(&mut self, replicas: u64, turn: &mut Turn) {
        let replicas = i64::try_from(replicas).unwrap_or(i64::MAX);
        let asked = self.asked;
        self.end_waiting(turn, |reply| {
            if asked == ConnectionCommand::WaitAof {
                // What this node has applied is on the disks of a majority.
                reply.array(2);
                reply.integer(1);
            }
            reply.integer(replicas);
        });
    }

    /// Takes the answer to an operation.
    pub(crate) fn on_operated(&mut self, outcome: Result<Bytes, String>, turn: &mut Turn) {
        let asked = self.asked;
        self.end_waiting(turn, |reply| match outcome {
            Ok(_) if asked == ConnectionCommand::Save => reply.simple("OK"),
            Ok(content) => reply.bulk(&content),
            Err(text) => reply.error(&text),
        });
    }

    /// Answers the first held command, if the core still knows of it.
    fn end_waiting(&mut self, turn: &mut Turn, answer: impl FnOnce(&mut ReplyWriter<'_>)) {
        if mem::replace(&mut self.waiting, Waiting::No) != Waiting::No {
            turn.end_wait();
            self.session.replies.begin();
            let start = self.output.buffer().len();
            answer(&mut self.reply());
            turn.tally.replied(None, &self.output.buffer()[start..]);
            self.end_reply(start);
            if let Some(held) = &mut self.held {
                held.pop();
            }
            self.advance(turn);
        }
    }

    /// Tells that `ticket` is about to be asked for; answers whether a read here waits for it.
    pub(crate) fn cover(&mut self, ticket: u64) -> bool {
        if self.right != Right::Wanted {
            return false;
        }
        let covered = self.held.as_ref().map_or(0, |held| held.before_barrier());
        assert!(covered > 0, "a ticket is wanted for no read");
        self.right = Right::Asked { ticket, covered };
        true
    }

    /// Runs the held commands whose turn has come.
    pub(crate) fn advance(&mut self, turn: &mut Turn) {
        let Some(mut held) = self.held.take() else { return self.settle() };
        let began = (held.len() > 0).then(|| turn.front.now());
        let mut spans = mem::take(&mut turn.held_spans);
        let all = held.len();
        self.is_interrupted = false;
        while let Some(request) = held.first(&mut spans) {
            if self.is_full(turn) || (held.len() < all && turn.is_spent()) {
                self.is_interrupted = true;
                break;
            }
            match self.step(request, turn) {
                Step::Done => {
                    held.pop();
                    self.spend_right();
                }
                Step::Last => {
                    // What came behind it is not run, so what was wrong there is not told either.
                    held.clear();
                    self.fault = None;
                    self.close();
                }
                Step::Blocked => break,
            }
        }
        if held.len() == 0 {
            self.right = Right::None;
        }
        turn.held_spans = spans;
        if let Some(began) = began {
            turn.tally.took(turn.front.now().since(began));
        }
        self.held = Some(held);
        self.settle();
    }

    /// The client will send nothing more. Says whether what waits was dropped, as a pause holds it
    /// and whoever waited for its end has left.
    pub(crate) fn end(&mut self, turn: &mut Turn) -> bool {
        if self.in_flight.all() > 0 {
            turn.tell_hung_up(self.id);
        }
        let has_writes = self.held.as_ref().is_some_and(|held| !held.only_reads());
        let is_paused = turn.pauses(if has_writes { Class::Write } else { Class::Read })
            && self.waiting == Waiting::No;
        if is_paused {
            self.forget_held();
            self.close();
        }
        is_paused
    }

    /// Drops commands that wait for their turn.
    fn forget_held(&mut self) {
        if let Some(held) = &mut self.held {
            held.clear();
        }
        self.right = Right::None;
    }

    /// Stops taking commands; what was taken is still answered.
    pub(crate) fn close(&mut self) {
        self.closing = true;
    }

    /// Ends the connection: whatever was asked for it is for nobody.
    pub(crate) fn abandon(&mut self, turn: &mut Turn) {
        // A client that resets its connection, as Jedis does, sends no end of its stream.
        if self.in_flight.all() > 0 && !mutant!(ResetIsNoHangUp) {
            turn.tell_hung_up(self.id);
        }
        if self.waiting != Waiting::No {
            turn.forget_wait(self.id);
        }
        if self.is_long {
            turn.forget_long(self.id);
        }
        turn.settle(self.in_flight.bytes());
        self.end_bonds(turn);
    }

    /// Whether the next command must not be parsed now.
    pub(crate) fn blocked(&self, turn: &Turn) -> bool {
        let limits = &turn.front.limits;
        self.closing
            || self.fault.is_some()
            || self.is_long
            || turn.stopping
            || turn.flooded()
            || self.in_flight.all() + self.held_len() >= limits.pipeline_depth
            || turn.has_no_room_for_more(self.in_flight.bytes() + self.waiting_bytes())
            || self.is_full(turn)
    }

    /// Whether the client has to read before it gets more.
    fn is_full(&self, turn: &Turn) -> bool {
        self.over_soft_limit(turn) && !self.may_send_first(turn)
    }

    /// Whether commands that are held can go on, which stopped for others or for the client.
    pub(crate) fn may_go_on(&self, turn: &Turn) -> bool {
        self.is_interrupted && !self.is_full(turn)
    }

    /// Whether unsent replies are the reason to read no further.
    pub(crate) fn over_soft_limit(&self, turn: &Turn) -> bool {
        let limits = &turn.front.limits;
        let soft = limits.output_soft(self.session.authenticated, turn.crowded);
        self.output.pending() >= soft && !mutant!(OutputUnbounded)
    }

    /// Whether to read on all the same, up to the hard limit: else both sides would wait for the
    /// other one to read.
    fn may_send_first(&self, turn: &Turn) -> bool {
        self.sends_first && self.session.authenticated && !turn.crowded
    }

    /// Whether no reply is owed or unsent.
    pub(crate) fn is_quiet(&self) -> bool {
        self.unanswered() == 0 && self.fault.is_none() && self.output.pending() == 0
    }

    /// Whether the last reply is out and no other will follow.
    pub(crate) fn is_finished(&self) -> bool {
        self.closing && self.is_quiet()
    }

    /// Whether a `WAIT` is asked of the core.
    pub(crate) fn waiting(&self) -> Waiting {
        self.waiting
    }

    /// Commands without a reply.
    pub(crate) fn unanswered(&self) -> usize {
        self.in_flight.unanswered() + usize::from(self.is_parked()) + self.held_len()
    }

    /// Runs a command, if its turn has come, and leaves its reply out if the client wants none.
    fn step(&mut self, request: Request<'_>, turn: &mut Turn) -> Step {
        if self.waiting != Waiting::No || self.is_parked() {
            // The first command was asked of the core, which answers it.
            return Step::Blocked;
        }
        let (start, in_flight) = (self.output.buffer().len(), self.in_flight.all());
        let spec = match self.check(request, turn) {
            Ok(spec) => spec,
            Err(_) if self.awaits_log() => return Step::Blocked,
            Err(text) => {
                let known = warlock_store::lookup(request.name());
                let text = self.session.note_refusal(known, text);
                turn.tally.rejected(known, text.as_bytes());
                self.session.replies.begin();
                self.reply().error(&text);
                self.end_reply(start);
                return Step::Done;
            }
        };
        self.session.replies.begin();
        let is_heavy = spec.is_heavy(&request);
        let began = turn.time(is_heavy);
        let step = self.try_step(spec, request, turn);
        let is_in_log = self.in_flight.all() > in_flight;
        if step != Step::Blocked {
            self.observe(spec, request, is_in_log, turn);
        }
        if step == Step::Blocked || is_in_log {
            self.session.replies.postpone();
        } else {
            turn.tally.ran(spec);
            turn.tally.replied(Some(spec), &self.output.buffer()[start..]);
            turn.note_work(is_heavy, self.output.buffer().len() - start);
            if let Some(took) = began.map(|began| turn.timed(began))
                && turn.front.slow_log.wants(took)
            {
                turn.front.slow_log.enter(&turn.front, &self.session.client, request, took);
            }
            self.end_reply(start);
        }
        step
    }

    /// Drops the reply that begins at `start` of the output if the client does not want it.
    fn end_reply(&mut self, start: usize) {
        if !self.session.replies.end() {
            self.output.buffer().truncate(start);
        }
    }

    fn try_step(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        let kind = Kind::of(spec, request);
        let class = match (kind == Kind::Transact, self.session.has_gathered_writes()) {
            (true, true) => Class::Write,
            (true, false) => Class::Read,
            (false, _) => spec.class_of(&request),
        };
        let is_behind_reads = self.passing.is_some() && kind != Kind::Read;
        if turn.pauses(class) || self.is_behind_bond(spec.bond(&request)) || is_behind_reads {
            return Step::Blocked;
        }
        if !self.session.has_transaction() {
            self.named = 0;
        } else if kind != Kind::Transact {
            // What came before was answered: nothing goes into the log until `EXEC`.
            self.named = self.named.saturating_add(self.bytes_named(spec, request, turn));
            return self.run_here(spec, request, turn);
        }
        match kind {
            Kind::Write
                if self.awaits_log()
                    && (self.is_long
                        || self.session.awaits_database()
                        || is_long(request, turn)
                        // One of them at a time: all others wait behind what is in the log.
                        || spec.is_heavy(&request)
                        || self.piles_up(spec, request, turn)) =>
            {
                Step::Blocked
            }
            Kind::Write => {
                self.session.note(spec, request);
                self.submit(spec, request, turn);
                Step::Done
            }
            Kind::Read if turn.shared.store.has_redis() && self.pass(spec, request, turn) => {
                Step::Done
            }
            _ if self.passing.is_some() => Step::Blocked,
            _ if self.awaits_log() && !mutant!(RepliesOutOfOrder) => Step::Blocked,
            Kind::Read => self.read(spec, request, turn),
            Kind::Ready => self.ready(turn),
            Kind::Watch => self.watch(spec, request, turn),
            Kind::Wait => self.wait(spec, request, turn),
            Kind::Operate => self.operate(spec, request, turn),
            Kind::Transact => self.transact(spec, turn),
            Kind::Local => self.run_here(spec, request, turn),
        }
    }

    /// Runs a command that needs nothing but this connection and this node.
    fn run_here(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        self.session.note(spec, request);
        match session::run(&mut self.session, turn, spec, request, &mut self.output) {
            After::Continue => Step::Done,
            After::Close => Step::Last,
            After::Reset => {
                self.stop_listening(turn);
                Step::Done
            }
            After::Ask(wish) => {
                self.direct(spec, wish, turn);
                Step::Done
            }
        }
    }

    /// Sends the commands of a transaction to the log.
    fn transact(&mut self, spec: &'static CommandSpec, turn: &mut Turn) -> Step {
        let named = mem::take(&mut self.named);
        match self.session.end_transaction() {
            Ok(transaction) if transaction.is_empty() => self.reply().array(0),
            Ok(transaction) => {
                let weight = weight(transaction.length(), named, turn);
                self.is_long = weight > 0;
                let head = self.head(EntryKind::Transaction, None, turn);
                let length = turn.submit(self.caller(), head, transaction.words(), weight);
                self.note_submitted(spec, length, false, turn);
            }
            Err(text) => self.reply().error(text),
        }
        Step::Done
    }

    /// By what a command for the log may hold others up.
    fn weight(&self, spec: &CommandSpec, request: Request<'_>, turn: &Turn) -> usize {
        // Only this node executes a read.
        let is_write = spec.class_of(&request) == Class::Write;
        let values = if is_write { self.bytes_named(spec, request, turn) } else { 0 };
        weight(length(request), values, turn)
    }

    /// Bytes of the values that a command may look at: those at any of its words that is a key.
    fn bytes_named(&self, spec: &CommandSpec, request: Request<'_>, turn: &Turn) -> usize {
        if !spec.is_heavy(&request) {
            return 0;
        }
        let (store, database) = (&turn.shared.store, self.session.database);
        let mut bytes = 0_usize;
        for word in request.args().skip(1) {
            bytes = bytes.saturating_add(store.value_length(database, word));
            if bytes >= WEIGHT_MAX {
                break;
            }
        }
        bytes
    }

    /// Whether a write answers with what its key held, and that may be long: whatever is in flight
    /// is executed at once, and all replies would be there at the same time.
    fn piles_up(&self, spec: &CommandSpec, request: Request<'_>, turn: &Turn) -> bool {
        let (store, database) = (&turn.shared.store, self.session.database);
        let names_long = || {
            store.has_long(database)
                && spec.keys_named(&request).into_iter().any(|key| store.is_long(database, key))
        };
        spec.returns_value(&request) && (self.in_flight.may_bring_long() || names_long())
    }

    /// Finds the command, and refuses what may not run at all, or not now.
    fn check(&self, request: Request<'_>, turn: &Turn) -> Result<&'static CommandSpec, String> {
        let spec = session::check(&self.session, request, &turn.shared.store, turn.loading)?;
        let stays = turn.front.identity.pose != Pose::Cluster
            || (spec.class == Class::Read && self.session.reads != ReadLevel::Linearizable);
        let moved =
            if stays { None } else { discovery::redirection(&self.session, turn, spec, &request) };
        moved.or_else(|| turn.refusal(spec, &request)).map_or(Ok(spec), Err)
    }

    fn submit(&mut self, spec: &'static CommandSpec, request: Request<'_>, turn: &mut Turn) {
        let head = self.head(EntryKind::Command(self.session.database), spec.bond(&request), turn);
        let weight = self.weight(spec, request, turn);
        self.is_long = weight > 0;
        turn.unhurried += usize::from(spec.is_unhurried);
        let length = turn.submit(self.caller(), head, request.args(), weight);
        self.note_submitted(spec, length, spec.is_heavy(&request), turn);
    }

    /// A command is in the log now, where it takes so many bytes.
    fn note_submitted(
        &mut self,
        spec: &'static CommandSpec,
        length: usize,
        is_heavy: bool,
        turn: &mut Turn,
    ) {
        self.in_flight.push(spec, length, is_heavy, turn.now);
        turn.tally.ran(spec);
        // A read behind this command has to see it: an earlier answer proves nothing for it.
        self.right = Right::None;
    }

    /// Sends all held commands, which are reads, to the log.
    fn submit_held(&mut self, turn: &mut Turn) {
        let Some(mut held) = self.held.take() else { return };
        let mut spans = mem::take(&mut turn.held_spans);
        while let Some(request) = held.first(&mut spans) {
            let spec = turn.shared.store.lookup(request.name()).expect("only reads are held here");
            self.submit(spec, request, turn);
            self.observe(spec, request, true, turn);
            held.pop();
        }
        turn.held_spans = spans;
        self.held = Some(held);
    }

    fn read(&mut self, spec: &'static CommandSpec, request: Request<'_>, turn: &mut Turn) -> Step {
        let now_us = turn.log_time_us();
        let level = self.session.reads;
        let permission = permit(self.right, level, &turn.front, &turn.shared);
        let Permission::Granted(reason) = permission else {
            return self.read_later(turn);
        };
        self.session.note(spec, request);
        // A key may have expired by the clock and not yet in the log: only the log may say so. Who
        // takes a copy of any age gets it as it is.
        let mut is_told = self.read_local(&reason, spec, request, now_us, turn);
        if !is_told && level == ReadLevel::Any {
            let times = [turn.shared.store.log_time_us(), 0];
            is_told = times.iter().any(|&at| self.read_local(&reason, spec, request, at, turn));
        }
        if !is_told {
            self.submit(spec, request, turn);
        }
        Step::Done
    }

    /// Has the side server answer a read, if it may do that now; says whether it will.
    fn pass(&mut self, spec: &'static CommandSpec, request: Request<'_>, turn: &mut Turn) -> bool {
        let (level, database) = (self.session.reads, self.session.database);
        let is_leased = match permit(self.right, level, &turn.front, &turn.shared) {
            Permission::Granted(reason) => matches!(reason, Reason::Proven(Proof::Lease(_))),
            Permission::Withheld => return false,
        };
        let now_us = if level == ReadLevel::Any { 0 } else { turn.log_time_us() };
        let is_next = self.in_flight.all() == 0 || self.passing == Some(turn.reads_number());
        // Its reply might come behind the news that the key has changed.
        let is_tracked = self.session.tracking.is_some();
        if !is_next || is_tracked || !turn.shared.store.proxies(spec, database, now_us) {
            return false;
        }
        self.session.note(spec, request);
        self.passing = Some(turn.reads_number());
        let length = turn.pass(self.caller(), database, request, is_leased);
        self.in_flight.push(spec, length, spec.is_heavy(&request), turn.now);
        turn.tally.ran(spec);
        true
    }

    /// Reads the state that this node has applied. Says whether that was possible.
    fn read_local(
        &mut self,
        _reason: &Reason<'_>,
        spec: &CommandSpec,
        request: Request<'_>,
        now_us: u64,
        turn: &Turn,
    ) -> bool {
        let database = self.session.database;
        let mut reply = self.reply();
        reply.limit(turn.reply_room());
        let store = &turn.shared.store;
        let outcome = store.read_checked(spec, database, &request, now_us, &mut reply);
        if reply.is_cut() {
            turn.note_cut();
            self.output.trim();
        }
        outcome == ReadOutcome::Done
    }

    /// Answers `WARLOCK READY`.
    fn ready(&mut self, turn: &mut Turn) -> Step {
        if turn.loading {
            let status = Arc::clone(&turn.shared.status.lock());
            let wrong = status.own_trouble().map(|it| format!("LOADING {}", it.reason));
            self.reply().error(wrong.as_deref().unwrap_or(session::LOADING));
            return Step::Done;
        }
        let level = ReadLevel::Linearizable;
        let permission = permit(self.right, level, &turn.front, &turn.shared);
        let Permission::Granted(_) = permission else {
            return self.read_later(turn);
        };
        self.reply().simple("OK");
        Step::Done
    }

    /// Watches keys from a moment on at which this node knows what was acknowledged before, so that
    /// this is no conflict. If nobody can tell, from an earlier one: a conflict is never missed.
    fn watch(&mut self, spec: &'static CommandSpec, request: Request<'_>, turn: &mut Turn) -> Step {
        let level = self.session.reads;
        let permission = permit(self.right, level, &turn.front, &turn.shared);
        let is_answered = matches!(self.right, Right::Answered { .. })
            // An operator must get on without a master.
            || (spec.class == Class::Connection(ConnectionCommand::Config)
                && self.right == Right::None
                && turn.shared.status.lock().unready.is_some());
        match permission {
            Permission::Withheld if !is_answered => self.read_later(turn),
            Permission::Granted(_) | Permission::Withheld => self.run_here(spec, request, turn),
        }
    }

    /// Refuses a read that nobody could confirm, or waits for somebody who does.
    fn read_later(&mut self, turn: &mut Turn) -> Step {
        match self.right {
            Right::Answered { .. } => {
                let unready = turn.shared.status.lock().unready.clone();
                let error = unready.map(|reason| format!("CLUSTERDOWN {reason}"));
                self.reply().error(error.as_deref().unwrap_or(NO_MASTER));
                return Step::Done;
            }
            Right::None => {
                self.right = Right::Wanted;
                turn.want_ticket(self.id);
            }
            Right::Wanted | Right::Asked { .. } => {}
        }
        Step::Blocked
    }

    fn wait(&mut self, spec: &'static CommandSpec, request: Request<'_>, turn: &mut Turn) -> Step {
        match session::parse_wait(request) {
            Ok((replicas, timeout)) => {
                self.note_asked(spec);
                let deadline = (timeout > Span::ZERO).then(|| turn.now.after(timeout));
                turn.ask_wait(spec, self.id, replicas, deadline);
                self.waiting = if deadline.is_some() { Waiting::Until } else { Waiting::ForEver };
                Step::Blocked
            }
            Err(text) => {
                self.reply().error(text);
                Step::Done
            }
        }
    }

    /// Remembers to what the core is about to give the answer.
    fn note_asked(&mut self, spec: &CommandSpec) {
        if let Class::Connection(command) = spec.class {
            self.asked = command;
        }
    }

    /// Answers a `WARLOCK` that changes the cluster, or asks the core to.
    fn operate(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        match Operation::parse(request) {
            Some(Ok(operation)) => {
                self.note_asked(spec);
                turn.ask_operation(spec, self.id, operation);
                self.waiting = Waiting::Until;
                Step::Blocked
            }
            Some(Err(text)) => {
                self.reply().error(&text);
                Step::Done
            }
            None => Step::Done,
        }
    }

    fn hold(&mut self, request: Request<'_>, kind: HeldKind) {
        self.held.get_or_insert_default().push(request, kind);
    }

    /// What the commands behind `request` have to know of it.
    fn kind_when_held(&self, request: Request<'_>, turn: &Turn) -> HeldKind {
        match self.check(request, turn) {
            Ok(_) if self.session.has_transaction() => HeldKind::Local,
            Ok(spec) => Kind::of(spec, request).when_held(),
            Err(_) => HeldKind::Local,
        }
    }

    /// Whether all held commands may go through the log: none of them is long, however many
    /// arguments its bytes are.
    fn held_may_pass(&self, turn: &Turn) -> bool {
        self.held.as_ref().is_some_and(|held| {
            let are_few = held.len() <= READS_THROUGH_LOG;
            !turn.pauses(Class::Write)
                && !self.is_behind_bond(None)
                && !self.session.awaits_database()
                && self.passing.is_none()
                && held.only_reads()
                && are_few
                && held.bytes() < turn.front.limits.long_command / 3
        })
    }

    /// One of the commands that a ticket was answered for has run.
    fn spend_right(&mut self) {
        if let Right::Answered { covered, allowed } = self.right {
            self.right = match covered.saturating_sub(1) {
                0 => Right::None,
                covered => Right::Answered { covered, allowed },
            };
        }
    }

    /// Says what is wrong with the client's bytes, once everything before is answered.
    fn settle(&mut self) {
        if self.unanswered() == 0
            && let Some(text) = self.fault.take()
        {
            self.reply().error(&text);
            self.was_at_fault = true;
            self.close();
        }
    }

    fn reply(&mut self) -> ReplyWriter<'_> {
        ReplyWriter::new(self.output.buffer(), self.session.protocol)
    }

    fn held_len(&self) -> usize {
        self.held.as_ref().map_or(0, |held| held.len())
    }

    /// Bytes of commands that wait for their turn.
    fn waiting_bytes(&self) -> usize {
        self.held.as_ref().map_or(0, |held| held.bytes())
    }

    /// The same with those of a transaction, which waits for nothing but the client.
    pub(crate) fn held_bytes(&self) -> usize {
        self.waiting_bytes() + self.session.queued_bytes()
    }
}

/// Whether a command goes into the log in parts, with what encodes its arguments.
fn is_long(request: Request<'_>, turn: &Turn) -> bool {
    length(request) >= turn.front.limits.long_command
}

fn length(request: Request<'_>) -> usize {
    request.args().map(|argument| argument.len() + ARGUMENT_HEAD).sum()
}

/// By what a command of `length` may hold others up that looks at values of so many bytes, as in
/// [`Chunk`](crate::api::worker::Chunk): 0 if that is little.
fn weight(length: usize, values: usize, turn: &Turn) -> usize {
    let limit = turn.front.limits.long_command;
    let is_little = length < limit && values < limit * VALUES_PER_COMMAND;
    if is_little { 0 } else { length.saturating_add(values) }
}

/// To look at this many times more bytes takes as long as to take a command into the log.
const VALUES_PER_COMMAND: usize = 4;

/// Whether a command asks or tells something of the node or the connection, and not of data.
fn concerns_the_node(request: Request<'_>) -> bool {
    warlock_store::lookup(request.name())
        .is_some_and(|spec| matches!(spec.class_of(&request), Class::Connection(_)))
}

/// The command, if it is a write.
fn write(request: Request<'_>) -> Option<&'static CommandSpec> {
    warlock_store::lookup(request.name()).filter(|spec| spec.class == Class::Write)
}

fn is_ready(request: Request<'_>) -> bool {
    request.arg(1).is_some_and(|word| word.eq_ignore_ascii_case(b"READY"))
}

/// Whether an inline request is the first line of an HTTP request.
fn is_http_line(request: Request<'_>) -> bool {
    request.arg(2).is_some_and(|word| word.starts_with(b"HTTP/"))
}

/// More than stands around an argument in the log, in bytes.
const ARGUMENT_HEAD: usize = 16;

/// The reply to a read that nobody could confirm. Clients retry it by themselves: nothing ran.
const NO_MASTER: &str = "CLUSTERDOWN no master with a quorum can be reached";
