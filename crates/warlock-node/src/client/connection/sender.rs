//! Sends requests to the log, and reads to a remote backend.

use warlock_resp::Request;
use warlock_store::access::Act;
use warlock_store::entry::{Arrival, Head, Kind};
use warlock_store::{Bond, CommandSpec, Directive, Property, Transaction};

use super::arrivals::Arrivals;
use super::queues::in_flight::{Entry, InFlight};
use super::queues::tentative::Tentative;
use super::read_grant::ReadGrant;
use super::subscriptions::{Pending, Subscriptions};
use crate::client::state::{ConnectionState, ReadLevel};
use crate::client::worker::Turn;
use crate::scheduler::Demand;

/// The parts of a connection that submitting a request needs. The pipeline has decided that the
/// request may start.
#[derive(Debug)]
pub(super) struct Sender<'a> {
    pub(super) state: &'a mut ConnectionState,
    pub(super) in_flight: &'a mut InFlight,
    pub(super) tentative: &'a mut Tentative,
    pub(super) arrivals: &'a Arrivals,
    pub(super) read_grant: &'a mut ReadGrant,
    pub(super) subscriptions: &'a mut Subscriptions,
}

impl Sender<'_> {
    /// Submits a data command.
    #[inline(always)]
    pub(super) fn submit_command(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        entry: &Entry,
        turn: &mut Turn,
    ) {
        let bond = spec.bond(&request);
        let named = spec.specific(&request).unwrap_or(spec);
        if bond.is_some() && self.subscriptions.may_block() {
            self.tentative.push(request);
        } else {
            self.state.note_named(named);
            turn.stats.submitted(named);
        }
        let mut head = self.head(Kind::Command(self.state.database));
        if spec.concerns_locks() || spec.is_flush() || turn.batcher.opens_chunk_behind_backlog() {
            head.arrival = Some(self.arrival(turn));
            if spec.has(Property::OpensStream) {
                // From here on, the connection is closed if it would miss a change.
                self.state.stream_user = Some(self.state.login.user());
                turn.subscribers.bind(self.state.id, &turn.shared);
            }
        }
        match bond {
            Some(Bond::Waits) => self.bind(Pending::Block, turn),
            Some(Bond::Listens) => self.bind(Pending::Subscription, turn),
            None => {}
        }
        let is_audited = || spec.innermost(&request).map_or(spec, |it| it.0).has(Property::Audited);
        if head.arrival.is_some() && !entry.has_parts && is_audited() {
            let address = self.state.client.peer().to_string();
            turn.batcher.precede(Directive::Address(address.as_bytes()));
        }
        turn.batcher.note_urgency(spec.routing.is_unhurried);
        if head.arrival.is_some() && turn.shared.store.only_queues(spec, request) {
            turn.batcher.note_queueing(turn.now);
        }
        self.note_peer(turn);
        self.submit(named, head, request.args(), entry, turn);
    }

    pub(super) fn submit_transaction(
        &mut self,
        spec: &'static CommandSpec,
        transaction: &Transaction,
        demand: Demand,
        turn: &mut Turn,
    ) {
        let head = self.head(Kind::Transaction);
        let head = Head { arrival: Some(self.arrival(turn)), ..head };
        self.note_peer(turn);
        self.submit(spec, head, transaction.words(), &self.in_flight.entry(demand, turn), turn);
        turn.stats.submitted(spec);
    }

    /// Submits the directive that a connection command needs.
    pub(super) fn direct(
        &mut self,
        spec: &'static CommandSpec,
        directive: Directive<'_>,
        turn: &mut Turn,
    ) {
        let head = self.head(Kind::Directive);
        let words = directive.words();
        let entry = self.in_flight.entry(Demand::of_length(words[1].len(), false), turn);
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
        let head = self.head(kind);
        let length = words.iter().map(|word| word.len()).sum();
        let entry = self.in_flight.entry(Demand::of_length(length, true), turn);
        self.note_peer(turn);
        self.submit(spec, head, words.iter().copied(), &entry, turn);
    }

    /// Sends an administrative act to the log. Later requests wait, because it may concern them.
    pub(super) fn submit_act(&mut self, spec: &'static CommandSpec, act: &Act, turn: &mut Turn) {
        let login = &mut self.state.login;
        login.begin_act(login.is_anonymous() && act.ends_anonymity(&login.access().users));
        self.direct(spec, Directive::Admin(&act.encode()), turn);
    }

    /// Passes a read to a remote backend if that is possible now. Returns whether it did.
    pub(super) fn read_remotely(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> bool {
        let (level, database) = (self.state.reads, self.state.database);
        let mut now_us = if level == ReadLevel::Any { 0 } else { turn.log_time_us() };
        let Some(permit) = self.read_grant.permit(level, &turn.front, &turn.shared) else {
            return false;
        };
        if let Some(outlook) = permit.outlook() {
            turn.shared.store.judge_words(spec, request, outlook);
            now_us = outlook.time_us(now_us);
        }
        let (needs_lease, is_leased) = (permit.needs_lease(), permit.is_leased());
        let batch = turn.batcher.remote_batch();
        let is_next = self.in_flight.all() == 0 || self.in_flight.remote_batch() == Some(batch);
        // The reply to a tracked read could arrive after the invalidation of its key.
        let may_pass = is_next && self.state.tracking.is_none() && permit.obstacle().is_none();
        if !may_pass
            || !turn.shared.store.remote().is_some_and(|it| it.may_answer(spec, database, now_us))
        {
            return false;
        }
        self.state.note_command(spec, request);
        let (caller, now_us) = (self.state.caller(), turn.log_time_us());
        let (login, named) = (&self.state.login, spec.specific(&request).unwrap_or(spec));
        let length = turn.batcher.add_remote_read(now_us, |it| {
            it.note_judged(login.access().version);
            it.push(caller, (login.user(), database), (named.name, request), needs_lease)
        });
        self.in_flight.note_remote(batch);
        let demand = Demand::of_length(length, spec.is_heavy(&request));
        self.in_flight.push(named, length, &Entry { demand, has_parts: false }, turn);
        turn.stats.submitted(named);
        turn.stats.count_leased(is_leased);
        true
    }

    /// Records that a command on its way to the log may register the connection.
    pub(super) fn bind(&mut self, pending: Pending, turn: &mut Turn) {
        if self.subscriptions.expect(pending) {
            turn.subscribers.bind(self.state.id, &turn.shared);
        }
    }

    #[inline(always)]
    fn submit<'w>(
        &mut self,
        spec: &'static CommandSpec,
        head: Head,
        words: impl ExactSizeIterator<Item = &'w [u8]>,
        entry: &Entry,
        turn: &mut Turn,
    ) {
        let length =
            turn.batcher.submit(self.state.caller(), head, words, entry.has_parts, turn.now);
        self.in_flight.push(spec, length, entry, turn);
        // A later read must see this command, so an earlier read index proves nothing for it.
        self.read_grant.revoke();
    }

    /// Passes the client's address on with its next command, if there is a monitor to show it to.
    #[inline(always)]
    fn note_peer(&self, turn: &mut Turn) {
        if turn.shared.counters.statistics.is_monitored() {
            turn.batcher.note_peer(self.state.client.peer().monitored().to_string());
        }
    }

    /// The head of a log entry. The state machine needs the caller to keep the order of a
    /// connection's entries when it postpones one.
    fn head(&self, kind: Kind) -> Head {
        Head {
            kind,
            user: self.state.login.user(),
            caller: Some(self.state.caller()),
            arrival: None,
        }
    }

    /// How the request that is being submitted has reached the node.
    fn arrival(&self, turn: &Turn) -> Arrival {
        let since = self.arrivals.earliest([turn.stall, turn.shared.stalls.pause(turn.now)]);
        turn.shared.arrival(turn.now, since, self.state.id)
    }
}
