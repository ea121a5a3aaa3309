//! Sends requests to the log.

use warlock_paxos::FeatureVersion;
use warlock_resp::Request;
use warlock_store::entry::{Arrival, Head, Kind};
use warlock_store::{Bond, CommandSpec, Directive, Transaction};

use super::order::Start;
use super::pipeline::Pipeline;
use super::queues::in_flight::Entry;
use super::request::Step;
use super::subscriptions::Pending;
use crate::client::state::load::{Effect, Load};
use crate::client::worker::Turn;

/// Visiting a byte of a value is this many times cheaper than logging a byte of a command.
const VALUES_PER_COMMAND: usize = 4;

impl Pipeline {
    /// Sends a data command to the log, unless it must wait for those in flight.
    pub(super) fn write(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        let load = Load::of(spec, request, self.state.database, &turn.shared.store);
        let entry = self.entry(load, turn);
        let bond = spec.bond(&request);
        let start = match bond {
            Some(Bond::Listens) => Start::Subscription(&entry),
            Some(Bond::Waits) | None => Start::Log(&entry),
        };
        if !self.may_start(start, turn) {
            return Step::Blocked;
        }
        self.state.note_command(spec, request);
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
        // Both an arrival and the directive need feature version 2.
        let is_audited = || {
            let name = spec.innermost(&request).map_or(spec, |it| it.0).name;
            name == "lock.force" || is_flush(name)
        };
        if head.arrival.is_some() && entry.weight == 0 && is_audited() {
            let address = self.state.client.peer().to_string();
            turn.batcher.precede(Directive::Address(address.as_bytes()));
        }
        turn.batcher.note_urgency(spec.is_unhurried);
        let named = spec.specific(&request).unwrap_or(spec);
        self.note_peer(turn);
        self.submit(named, head, request.args(), &entry, turn);
        turn.stats.submitted(named);
        Step::Done
    }

    /// Decides how a load enters the log. It gets a weight if it is long, or visits much.
    #[inline]
    pub(super) fn entry(&self, load: Load, turn: &Turn) -> Entry {
        let long_command = turn.front.limits.long_command;
        let is_long = load.length >= long_command && !self.fits_whole(load.length, turn);
        let is_weighty = is_long || load.work.visited >= long_command * VALUES_PER_COMMAND;
        let weight = if is_weighty { load.length.saturating_add(load.work.visited) } else { 0 };
        Entry { load, weight }
    }

    /// Whether a long command needs no parts, which would cost it a second round.
    fn fits_whole(&self, length: usize, turn: &Turn) -> bool {
        let whole_time = turn.front.limits.whole_command_time;
        // Release 0.1.0 cannot take part in an election with large batches.
        !self.in_flight.is_long()
            && length <= turn.batcher.shares.whole_length(whole_time, &turn.shared.pace)
            && turn.shared.store.feature_version() > FeatureVersion::FIRST.number()
    }

    pub(super) fn submit_transaction(
        &mut self,
        spec: &'static CommandSpec,
        transaction: &Transaction,
        load: Load,
        turn: &mut Turn,
    ) {
        let head = self.head(Kind::Transaction, self.execution.is_some(), turn);
        let head = Head { arrival: self.arrival(turn), ..head };
        self.note_peer(turn);
        self.submit(spec, head, transaction.words(), &self.entry(load, turn), turn);
        turn.stats.submitted(spec);
    }

    /// Submits the directive that a connection command needs.
    pub(super) fn submit_directive(
        &mut self,
        spec: &'static CommandSpec,
        directive: Directive<'_>,
        turn: &mut Turn,
    ) {
        let head = self.head(Kind::Directive, true, turn);
        let words = directive.words();
        let entry = self.entry(Load::of_length(words[1].len()), turn);
        self.submit(spec, head, words.into_iter(), &entry, turn);
        turn.stats.submitted(spec);
    }

    /// Submits one step of a command that has been counted already. It may take long.
    pub(super) fn submit_step(
        &mut self,
        spec: &'static CommandSpec,
        kind: Kind,
        words: &[&[u8]],
        turn: &mut Turn,
    ) {
        let head = self.head(kind, kind == Kind::Directive, turn);
        let load = Load::of_length(words.iter().map(|word| word.len()).sum());
        let entry = self.entry(Load { heavy_commands: 1, effect: Effect::Unknown, ..load }, turn);
        self.note_peer(turn);
        self.submit(spec, head, words.iter().copied(), &entry, turn);
    }

    #[inline]
    fn submit<'w>(
        &mut self,
        spec: &'static CommandSpec,
        head: Head,
        words: impl ExactSizeIterator<Item = &'w [u8]>,
        entry: &Entry,
        turn: &mut Turn,
    ) {
        let length = turn.batcher.submit(self.caller(), head, words, entry.weight, turn.now);
        self.in_flight.push(spec, length, entry, turn);
        // A later read must see this command, so an earlier read index proves nothing for it.
        self.read_grant.revoke();
    }

    /// Passes the client's address on with its next command, if there is a monitor to show it to.
    #[inline]
    fn note_peer(&self, turn: &mut Turn) {
        if turn.shared.counters.statistics.is_monitored() {
            turn.batcher.note_peer(self.state.client.peer().monitored().to_string());
        }
    }

    /// The head of a log entry. It names the caller only if the state machine needs that.
    fn head(&self, kind: Kind, needs_caller: bool, turn: &Turn) -> Head {
        // It tells a tracking client of its own changes, and of the keys that its scripts read.
        let tracks =
            self.state.tracking.as_ref().is_some_and(|it| it.skips_own || it.tracks_next());
        // Every backing Redis must answer in the client's protocol.
        let is_named = needs_caller || tracks || turn.shared.store.has_redis();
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
}
