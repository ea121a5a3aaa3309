//! Sends requests to the log, and takes their replies.

use std::mem;

use warlock_paxos::FeatureVersion;
use warlock_resp::Request;
use warlock_store::entry::{Arrival, Head, Kind};
use warlock_store::{Bond, Class, CommandSpec, Directive, Transaction};

use super::pipeline::Pipeline;
use super::request::Step;
use super::subscriptions::{Conclusion, Pending};
use super::wait::Awaiting;
use crate::api::limits::WEIGHT_MAX;
use crate::api::replies::UNKNOWN;
use crate::client::front::registry::Mark;
use crate::client::limits::{READS_THROUGH_LOG, WHOLE_COMMAND_MAX};
use crate::client::worker::Turn;

impl Pipeline {
    /// Sends a data command to the log, unless it must wait for those in flight.
    pub(super) fn write(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        if self.awaits_log()
            && (!self.keeps_order(length(request), turn)
                || self.state.transaction.awaits_database()
                // One heavy command at a time, because all other clients wait behind it.
                || spec.is_heavy(&request)
                || self.piles_up(spec, request, turn))
        {
            return Step::Blocked;
        }
        self.state.note_command(spec, request);
        self.submit(spec, request, turn);
        Step::Done
    }

    /// Whether a command of this length is answered after those in flight. Short and long commands
    /// take different ways into the log, and each way keeps its own order.
    fn keeps_order(&self, length: usize, turn: &Turn) -> bool {
        match (self.in_flight.is_long(), self.is_long(length, turn)) {
            (false, false) => true,
            (true, true) => self.in_flight.has_room_for_long(turn),
            (true, false) | (false, true) => false,
        }
    }

    /// Whether a command of this length enters the log in parts.
    #[inline]
    fn is_long(&self, length: usize, turn: &Turn) -> bool {
        // Release 0.1.0 cannot take part in an election with large batches.
        let fits_whole = || {
            !self.in_flight.is_long()
                && length <= turn.batcher.shares.whole_length().min(WHOLE_COMMAND_MAX)
                && turn.shared.store.feature_version() > FeatureVersion::FIRST.number()
        };
        length >= turn.front.limits.long_command && !fits_whole()
    }

    /// Sends the deferred reads and then an admitted write to the log, if that is possible. They
    /// cost one round together; a pipeline of read-write pairs would otherwise cost one per pair.
    /// The reads were admitted when they were deferred.
    pub(super) fn write_with_deferred_reads(
        &mut self,
        write: Request<'_>,
        turn: &mut Turn,
    ) -> bool {
        let may_pass = self.deferred.as_ref().is_some_and(|reads| {
            !turn.orders.pauses(Class::Write)
                && !self.wait.is_blocked()
                && !self.in_flight.is_long()
                && self.execution.is_none()
                // In the log a read counts as a use.
                && !self.state.marks.has(Mark::NoTouch)
                && !self.state.login.awaits_act()
                && self.state.login.is_current(&turn.shared.store)
                && !self.subscriptions.delays(None)
                && !self.state.transaction.awaits_database()
                && self.in_flight.proxied_batch().is_none()
                && reads.only_reads()
                && reads.len() <= READS_THROUGH_LOG
                // Then none of them is a long command, however many arguments it has.
                && reads.bytes() < turn.front.limits.long_command / 3
        });
        let is_light = |spec: &&CommandSpec| {
            let is_write = may_pass && spec.class == Class::Write;
            // The reads may use up the room that a longer one would have in the window.
            is_write
                && length(write) < turn.front.limits.long_command
                && self.weight(spec, write, turn) == 0
                && !self.piles_up(spec, write, turn)
        };
        let Some(spec) = warlock_store::lookup(write.name()).filter(is_light) else { return false };
        let mut reads = self.deferred.take().expect("reads are deferred");
        let mut spans = mem::take(&mut turn.deferred_spans);
        while let Some(read) = reads.first(&mut spans) {
            let spec = turn.shared.store.lookup(read.name()).expect("only reads are deferred");
            self.submit(spec, read, turn);
            self.observe(spec, read, true, turn);
            reads.pop();
        }
        (turn.deferred_spans, self.deferred) = (spans, Some(reads));
        self.submit(spec, write, turn);
        self.observe(spec, write, true, turn);
        true
    }

    pub(super) fn submit(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) {
        let bond = spec.bond(&request);
        let mut head = self.head(Kind::Command(self.state.database), bond.is_some(), turn);
        let is_flush = |name| matches!(name, "flushall" | "flushdb" | "swapdb");
        if spec.concerns_locks() || is_flush(spec.name) || turn.batcher.opens_chunk_behind_backlog()
        {
            head.arrival = self.arrival(turn);
        }
        match bond {
            Some(Bond::Waits) => self.bind(Pending::Block, turn),
            Some(Bond::Listens) => self.bind(Pending::Subscription, turn),
            None => {}
        }
        let weight = self.weight(spec, request, turn);
        self.in_flight.note_weight(weight);
        // Both an arrival and the directive need feature version 2.
        let is_audited = || {
            let name = spec.innermost(&request).map_or(spec, |it| it.0).name;
            name == "lock.force" || is_flush(name)
        };
        if head.arrival.is_some() && weight == 0 && is_audited() {
            let address = self.state.client.peer().to_string();
            turn.batcher.precede(Directive::Address(address.as_bytes()));
        }
        turn.batcher.note_urgency(spec.is_unhurried);
        self.note_peer(turn);
        let length = turn.batcher.submit(self.caller(), head, request.args(), weight, turn.now);
        let named = spec.specific(&request).unwrap_or(spec);
        self.note_submitted(named, length, spec.is_heavy(&request), turn);
    }

    /// Submits a transaction whose commands may visit `value_bytes`.
    pub(super) fn submit_transaction(
        &mut self,
        spec: &'static CommandSpec,
        transaction: &Transaction,
        value_bytes: usize,
        turn: &mut Turn,
    ) {
        let weight = weight(transaction.length(), value_bytes, turn);
        self.in_flight.note_weight(weight);
        let needs_caller = self.execution.is_some();
        let (caller, head) = (self.caller(), self.head(Kind::Transaction, needs_caller, turn));
        let head = Head { arrival: self.arrival(turn), ..head };
        self.note_peer(turn);
        let length = turn.batcher.submit(caller, head, transaction.words(), weight, turn.now);
        self.note_submitted(spec, length, false, turn);
    }

    /// Submits the directive that a connection command needs.
    pub(super) fn submit_directive(
        &mut self,
        spec: &'static CommandSpec,
        directive: Directive<'_>,
        turn: &mut Turn,
    ) {
        let (caller, head) = (self.caller(), self.head(Kind::Directive, true, turn));
        let words = directive.words();
        let weight = weight(words[1].len(), 0, turn);
        self.in_flight.note_weight(weight);
        let length = turn.batcher.submit(caller, head, words.into_iter(), weight, turn.now);
        self.note_submitted(spec, length, false, turn);
    }

    /// Submits one step of a command that has been counted already.
    pub(super) fn submit_step(
        &mut self,
        spec: &'static CommandSpec,
        kind: Kind,
        words: &[&[u8]],
        turn: &mut Turn,
    ) {
        let (caller, head) = (self.caller(), self.head(kind, kind == Kind::Directive, turn));
        let weight = weight(words.iter().map(|word| word.len()).sum(), 0, turn);
        self.in_flight.note_weight(weight);
        self.note_peer(turn);
        let length = turn.batcher.submit(caller, head, words.iter().copied(), weight, turn.now);
        self.in_flight.push(spec, length, true, turn);
        self.read_grant.revoke();
    }

    /// Passes the client's address on with its next command, if there is a monitor to show it to.
    #[inline]
    fn note_peer(&self, turn: &mut Turn) {
        if turn.shared.counters.statistics.is_monitored() {
            turn.batcher.note_peer(self.state.client.peer().monitored().to_string());
        }
    }

    fn note_submitted(
        &mut self,
        spec: &'static CommandSpec,
        length: usize,
        is_heavy: bool,
        turn: &mut Turn,
    ) {
        self.in_flight.push(spec, length, is_heavy, turn);
        turn.stats.submitted(spec);
        // A later read must see this command, so an earlier read index proves nothing for it.
        self.read_grant.revoke();
    }

    /// Takes the log's reply to the oldest command in flight. It is empty if the command blocked.
    ///
    /// # Panics
    /// If no command is in flight: the host answers each command once.
    pub(crate) fn on_reply(&mut self, reply: &[u8], turn: &mut Turn) {
        let revealed = self.in_flight.take_revealed(reply);
        let (spec, is_awaited) = self.in_flight.pop(turn);
        if is_awaited {
            self.take_reply(spec, revealed.as_deref().unwrap_or(reply), turn);
        }
    }

    /// Answers all commands in flight with `-UNKNOWN` if the log is overdue. Returns whether it is.
    pub(super) fn give_up(&mut self, turn: &mut Turn) -> bool {
        self.in_flight.note_check(turn.now);
        let is_over = |patience| self.in_flight.is_overdue(patience, turn.now);
        let configured = turn.front.limits.answer;
        if !is_over(configured) || !is_over(turn.shared.status.lock().request_timeout(configured)) {
            return false;
        }
        let reply = format!("-{UNKNOWN}\r\n");
        while let Some(spec) = self.in_flight.give_up() {
            self.take_reply(spec, reply.as_bytes(), turn);
        }
        self.advance(turn);
        true
    }

    fn take_reply(&mut self, spec: &'static CommandSpec, reply: &[u8], turn: &mut Turn) {
        const UNCERTAIN: &str = "it is unknown what became of its last command";
        if self.takes_for_errand(reply) {
            return;
        }
        let is_last = !self.awaits_log();
        // Such a client reconnects after a close, but may end for good at an error.
        let closes_instead = self.subscriptions.is_awaited(spec, is_last)
            && !self.state.wants_close_reason
            && reply.strip_prefix(b"-").is_some_and(|text| text.starts_with(UNKNOWN.as_bytes()));
        if !reply.is_empty() && !closes_instead {
            self.deliver(spec, reply, turn);
        }
        if is_last && self.state.login.awaits_act() {
            let of_acts = self.execution.as_ref().and_then(|it| it.has_ended_anonymity());
            self.end_act(of_acts.unwrap_or(!reply.starts_with(b"-")), turn);
        }
        match self.subscriptions.conclude(reply, is_last) {
            Conclusion::Unchanged => {}
            Conclusion::Blocked => self.wait.begin(Awaiting::Data(spec), &turn.front),
            Conclusion::Tracks(tracking) => self.state.track(Some(tracking), &mut turn.tracked),
            // The later commands of the same chunk are about to get the same reply.
            Conclusion::Uncertain { was_subscription } => {
                if was_subscription || closes_instead {
                    self.dismiss(UNCERTAIN, turn);
                }
                if is_last {
                    self.dismiss_if_subscribed(UNCERTAIN, turn);
                    self.cancel(turn);
                }
            }
        }
        if self.execution.is_some() {
            // Before the next event, which may concern what the transaction has begun to track.
            self.complete_execution(turn);
        }
    }

    /// Gives the client a reply from the log, and starts tracking the keys that its command read.
    #[inline]
    pub(super) fn deliver(&mut self, spec: &CommandSpec, reply: &[u8], turn: &mut Turn) {
        turn.stats.replied(Some(spec.name), reply);
        if reply.starts_with(b"-") && spec.name == "watch" {
            self.state.transaction.note_failed_watch();
        }
        if let Some(database) = self.state.transaction.selected_by(reply) {
            self.state.database = database;
        }
        self.state.replies.begin();
        // The confirmation of a subscription counts as a message, which `CLIENT REPLY` lets pass.
        if self.execution.is_some() {
            self.take_from_log(reply, turn);
        } else if self.state.replies.end() || (spec.is_subscription() && !reply.starts_with(b"-")) {
            self.output.append_from_log(reply);
        }
        if let Some(tracking) = &mut self.state.tracking {
            let answered = self.in_flight.answered();
            while let Some((_, keys)) = tracking.in_log.pop_front_if(|(it, _)| *it <= answered) {
                turn.tracked.remember(keys, self.id);
            }
        }
    }

    /// The head of a log entry. It names the caller only if the state machine needs that.
    fn head(&self, kind: Kind, needs_caller: bool, turn: &Turn) -> Head {
        let skips_own = self.state.tracking.as_ref().is_some_and(|it| it.skips_own);
        // Every backing Redis must answer in the client's protocol.
        let is_named = needs_caller || skips_own || turn.shared.store.has_redis();
        Head {
            kind,
            user: self.state.login.user(),
            caller: is_named.then(|| self.caller()),
            arrival: None,
        }
    }

    /// How the request that is being submitted has reached the node.
    fn arrival(&self, turn: &Turn) -> Option<Arrival> {
        let since = self.arrivals.earliest([turn.stall, turn.shared.stalls.pause(turn.now)]);
        turn.shared.arrival(turn.now, since, self.id)
    }

    fn weight(&self, spec: &CommandSpec, request: Request<'_>, turn: &Turn) -> usize {
        // Only this node executes a read, so its values do not delay the others.
        let is_write = spec.class_of(&request) == Class::Write;
        let values = if is_write { self.value_bytes(spec, request, turn) } else { 0 };
        let length = length(request);
        let counted = if self.is_long(length, turn) { length } else { 0 };
        if weight(counted, values, turn) > 0 { length.saturating_add(values) } else { 0 }
    }

    /// Bytes of the values that a command may visit, taking each of its arguments for a key.
    pub(super) fn value_bytes(
        &self,
        spec: &CommandSpec,
        request: Request<'_>,
        turn: &Turn,
    ) -> usize {
        if !spec.is_heavy(&request) {
            return 0;
        }
        let mut bytes = 0_usize;
        for word in request.args().skip(1) {
            bytes = bytes.saturating_add(turn.shared.store.value_length(self.state.database, word));
            if bytes >= WEIGHT_MAX {
                break;
            }
        }
        bytes
    }

    /// Whether a write replies with the old value, and that may be long. Commands in flight are
    /// executed together, so all their replies would be in memory at once.
    fn piles_up(&self, spec: &CommandSpec, request: Request<'_>, turn: &Turn) -> bool {
        let (store, database) = (&turn.shared.store, self.state.database);
        let names_long = || {
            store.has_long(database)
                && spec.keys_named(&request).into_iter().any(|key| store.is_long(database, key))
        };
        spec.returns_value(&request) && (self.in_flight.may_bring_long() || names_long())
    }
}

/// An upper bound on the length of a request in the log, in bytes.
fn length(request: Request<'_>) -> usize {
    const ARGUMENT_HEAD: usize = 16;
    request.args().map(|argument| argument.len() + ARGUMENT_HEAD).sum()
}

/// The [weight](crate::api::worker::Chunk::weight) of a command of `length` bytes that may visit
/// `values` bytes.
fn weight(length: usize, values: usize, turn: &Turn) -> usize {
    /// Visiting a byte of a value is this many times cheaper than logging a byte of a command.
    const VALUES_PER_COMMAND: usize = 4;
    let limit = turn.front.limits.long_command;
    let is_little = length < limit && values < limit * VALUES_PER_COMMAND;
    if is_little { 0 } else { length.saturating_add(values) }
}
