//! Distributes the host's answers and events to the connections of a worker.

use warlock_paxos::Span;
use warlock_store::{Event, Refusal};

use super::Connection;
use super::pipeline::Pipeline;
use super::pushes::Pushes;
use super::recording::note_denial;
use crate::api::worker::{Answer, Bulletin, ConnectionId, Delivery, WorkerRequest};
use crate::client::commands::{configure_node, maintenance_notice};
use crate::client::state::tracking::Disclosure;
use crate::client::worker::Turn;
use crate::client::worker::tracked_keys::Gathered;
use crate::statistics::{CommandReport, SlowCommand};

/// The connections of one worker, wherever their owner keeps them.
pub trait Connections {
    /// The connection with this id, if it is open and belongs to this worker. It is about to get
    /// something, so the owner must [advance](Connection::advance) and flush it after the last
    /// answer of the turn. Unless `is_asked`, that is less urgent than other clients' commands.
    fn touch(&mut self, id: ConnectionId, is_asked: bool) -> Option<&mut Connection>;
}

/// For a worker with a single connection.
impl Connections for Connection {
    fn touch(&mut self, id: ConnectionId, _: bool) -> Option<&mut Connection> {
        (self.id() == id).then_some(self)
    }
}

impl Turn {
    /// Takes an answer of the host.
    pub fn take_answer(&mut self, answer: Answer, connections: &mut impl Connections) {
        let mut courier = Courier { turn: self, connections };
        match answer {
            Answer::Replies(replies) => {
                courier.turn.batcher.answered(replies.count(), courier.turn.now);
                courier.turn.memory.charge(replies.length());
                let mut gathered = Gathered::default();
                replies.reports.iter().for_each(|report| courier.report(report));
                replies.deliver(|delivery| match delivery {
                    Delivery::Reply(id, bytes) => {
                        courier.invalidate_gathered(&mut gathered, Some(id));
                        match courier.connections.touch(id, true) {
                            Some(connection) => connection.pipeline.on_reply(bytes, courier.turn),
                            None => courier.turn.take_stray_reply(id, bytes),
                        }
                    }
                    Delivery::Postponed(id, news, bytes) => {
                        courier.invalidate_gathered(&mut gathered, Some(id));
                        courier.answer(id, |it, turn| it.on_postponement(news, bytes, turn));
                    }
                    Delivery::Event(event) => courier.event(event, &mut gathered),
                });
                courier.invalidate_gathered(&mut gathered, None);
            }
            Answer::Postponed(queues) => courier.postponed(queues),
            Answer::Permitted(id, permit) => {
                let connection = courier.connections.touch(id, true);
                if !connection.is_some_and(|it| it.pipeline.on_permitted(permit, courier.turn)) {
                    courier.turn.batcher.ask(|_| WorkerRequest::PermitUnused);
                }
            }
            Answer::Asked { id, query, at } => courier.turn.serve((id, &query, at), configure_node),
            Answer::Told(bulletins) => bulletins.iter().for_each(|it| courier.bulletin(it)),
            Answer::Indexed { ticket, allowed } => courier.indexed(ticket, allowed),
            Answer::Held { connection, replicas } => {
                courier.answer(connection, |it, turn| it.on_held(replicas, turn));
            }
            Answer::Operated { connection, outcome } => {
                courier.answer(connection, |it, turn| it.on_operated(outcome, turn));
            }
            Answer::Reported { connection, report } => {
                courier.answer(connection, |it, turn| it.on_report(report, turn));
            }
        }
        let tracked_max = courier.turn.tracked_max();
        if courier.turn.tracked.overflows(courier.turn.subscribers.bound(), tracked_max) {
            courier.invalidate_all();
        }
    }

    /// Touches the connections whose requests wait for the node, if they are due to try again.
    /// Call it in every turn, with the answers of the host.
    pub fn retry_held(&mut self, connections: &mut impl Connections) {
        for id in self.holds.take_due(self.now).into_iter().flatten() {
            connections.touch(id, true);
        }
    }
}

struct Courier<'a, C> {
    turn: &'a mut Turn,
    connections: &'a mut C,
}

impl<C: Connections> Courier<'_, C> {
    /// Delivers something that the connection has asked for.
    #[inline]
    fn answer(&mut self, id: ConnectionId, take: impl FnOnce(&mut Pipeline, &mut Turn)) {
        if let Some(connection) = self.connections.touch(id, true) {
            take(&mut connection.pipeline, self.turn);
        }
    }

    /// Delivers something that it has not just asked for.
    #[inline]
    fn push<T>(
        &mut self,
        id: ConnectionId,
        take: impl FnOnce(&mut Pushes<'_>, &mut Turn) -> T,
    ) -> Option<T> {
        let connection = self.connections.touch(id, false)?;
        Some(connection.pipeline.with_pushes(|it| take(it, self.turn)))
    }

    /// Delivers the end of a blocked command.
    fn wake(&mut self, id: ConnectionId, take: impl FnOnce(&mut Pipeline, &mut Turn)) {
        if let Some(connection) = self.connections.touch(id, false) {
            take(&mut connection.pipeline, self.turn);
        }
    }

    /// Has the paused connections resumed that have room, and the closed ones cancelled.
    fn postponed(&mut self, queues: Vec<(ConnectionId, bool)>) {
        let mut ready = Vec::new();
        for (id, is_paused) in queues {
            let connection = self.connections.touch(id, true);
            match connection.map(|it| it.pipeline.has_room_for_postponed(self.turn)) {
                Some(true) if is_paused => ready.push(id),
                None if is_paused => self.turn.batcher.ask(|_| WorkerRequest::Cancel(id)),
                Some(_) | None => {}
            }
        }
        if !ready.is_empty() {
            self.turn.batcher.ask(|_| WorkerRequest::Resume(ready));
        }
    }

    fn indexed(&mut self, ticket: u64, allowed: bool) {
        let Some(answered) = self.turn.read_indexes.answered(ticket) else { return };
        self.turn.batcher.note_indexed(self.turn.now);
        if let Some(asked) = answered.fresh_from.filter(|_| allowed) {
            // The local state is now at least as fresh as the request.
            self.turn.shared.freshness.note(asked);
        }
        self.turn.stats.index_wait = self.turn.now.since(answered.wanted);
        for id in answered.connections {
            self.answer(id, |it, turn| it.on_indexed(ticket, allowed, turn));
        }
        self.turn.stats.index_wait = Span::ZERO;
        while let Some(line) = self.turn.held_lines.pop(ticket) {
            match allowed {
                true => self.show(&line),
                false => self.dismiss_monitors("no master confirms its right to them"),
            }
        }
    }

    fn report(&mut self, report: &CommandReport) {
        self.turn.stats.include(&report.tally);
        for SlowCommand { connection, words, took } in &report.slow {
            let client = self.connections.touch(*connection, true).map(|it| it.client());
            let front = &self.turn.front;
            front.slow_log.enter(client, words.clone(), *took, front.surroundings.wall());
        }
    }

    /// Shows a line to the monitors, once their right to it is certain. It gets its time here, so
    /// that the times of the lines from all threads ascend.
    fn monitored(&mut self, text: &[u8]) {
        if self.turn.subscribers.monitors().is_empty() {
            return;
        }
        let us = self.turn.front.surroundings.wall().micros();
        let time = format!("+{}.{:06} ", us / 1_000_000, us % 1_000_000);
        let line = &[time.as_bytes(), text, b"\r\n"].concat();
        let Turn { front, shared, held_lines, read_indexes, .. } = &mut *self.turn;
        let is_certain =
            || shared.reads_under_lease(|| front.now()) || !shared.store.access().has_users();
        if held_lines.is_empty() && is_certain() {
            self.show(line);
        } else if !held_lines.push(read_indexes.want_next(), line) {
            self.dismiss_monitors("the master confirms its right to them too slowly");
        }
    }

    fn show(&mut self, line: &[u8]) {
        for id in self.turn.subscribers.monitors().clone() {
            self.push(id, |it, turn| it.on_monitored(line, turn));
        }
    }

    fn dismiss_monitors(&mut self, reason: &str) {
        for id in self.turn.subscribers.monitors().clone() {
            self.push(id, |it, turn| it.dismiss(reason, turn));
        }
    }

    fn dismiss_watchers(&mut self, reason: &str) {
        for id in self.turn.subscribers.watchers().iter() {
            self.push(*id, |it, turn| it.dismiss(reason, turn));
        }
    }

    fn event<'e>(&mut self, event: &'e Event, gathered: &mut Gathered<'e>) {
        match event {
            Event::Woken { connection, reply } => {
                self.invalidate_gathered(gathered, Some(*connection));
                self.wake(*connection, |it, turn| it.on_woken(reply, turn));
            }
            Event::Forgotten { connection, reason } => {
                self.wake(*connection, |it, turn| it.on_forgotten(reason, turn));
            }
            Event::Dropped { connection, entry, reason } => {
                self.answer(*connection, |it, turn| it.on_dropped(*entry, reason, turn));
            }
            Event::Message { to, push } => {
                for id in to.iter() {
                    self.invalidate_gathered(gathered, Some(*id));
                    self.push(*id, |it, turn| it.on_message(push, turn));
                }
            }
            Event::Subscribed { connection, counts } => {
                self.push(*connection, |it, _| it.on_subscribed(*counts));
            }
            Event::Glimpsed { connection, glimpses } => {
                self.answer(*connection, |it, _| it.on_glimpsed(glimpses));
            }
            Event::Read { connection, hash } => {
                self.push(*connection, |it, turn| it.on_read(*hash, turn));
            }
            Event::Changed { db, key, by } => self.changed(*db, key, *by, gathered),
            Event::Flushed => self.invalidate_all(),
            Event::Live(change) => {
                for id in self.turn.subscribers.watchers().iter() {
                    self.push(*id, |it, turn| it.on_live(change, turn));
                }
            }
            Event::Streamed { to, change } => self.answer(to.connection, |it, turn| {
                it.with_pushes(|it| it.on_streamed(*to, change, turn));
            }),
            Event::Logged(_) | Event::Audited(..) => {}
            Event::Denied(refusal) => self.denied(refusal),
            Event::PatternsUntried => {
                for id in self.turn.subscribers.bound().clone() {
                    self.push(id, |it, turn| it.on_patterns_untried(turn));
                }
            }
            Event::Dismissed { connection: Some(id), reason } => self.dismiss(*id, reason),
            Event::Dismissed { connection: None, reason } => {
                let bound = self.turn.subscribers.bound().clone();
                bound.into_iter().for_each(|id| self.dismiss(id, reason));
                self.dismiss_watchers(reason);
            }
        }
    }

    /// Records a denial of the log. All workers hear of it, but only one has the client.
    fn denied(&mut self, Refusal { addressee, user, denial, context }: &Refusal) {
        if addressee.worker == self.turn.batcher.worker() {
            let connection = self.connections.touch(addressee.connection, false);
            let state = connection.map(|it| &it.pipeline.state);
            note_denial(denial, (user, *context), state, self.turn);
        }
    }

    fn bulletin(&mut self, bulletin: &Bulletin) {
        match bulletin {
            Bulletin::Invalidated { connection, keys } => {
                let keys: Option<Vec<&[u8]>> =
                    keys.as_ref().map(|keys| keys.iter().map(Vec::as_slice).collect());
                self.push(*connection, |it, turn| it.on_invalidated(keys.as_deref(), turn));
            }
            Bulletin::Monitored(line) => self.monitored(line),
            Bulletin::MonitorsOverrun => self.dismiss_monitors("one batch has too many commands"),
            // Every answer ends with that check.
            Bulletin::TrackingOverrun => {}
            Bulletin::Displaced(id) => {
                self.connections.touch(*id, true).into_iter().for_each(|it| it.is_displaced = true);
            }
            Bulletin::AccessChanged => {
                for client in self.turn.front.registry.all() {
                    self.push(client.connection(), |it, turn| it.follow_users(turn));
                }
            }
            Bulletin::Maintenance(notice) => {
                let push = maintenance_notice(*notice);
                for id in self.turn.subscribers.notified().clone() {
                    self.push(id, |it, turn| it.on_maintenance(&push, turn));
                }
            }
            Bulletin::Interrupted { reason, parked } => {
                for id in self.turn.subscribers.bound().clone() {
                    if parked.binary_search(&id).is_err() {
                        self.wake(id, |it, turn| it.give_up_blocked(reason, turn));
                    }
                    self.dismiss(id, reason);
                }
                self.dismiss_watchers(reason);
            }
        }
    }

    /// Tells the connections that track a key of its change, now or with the `gathered` keys.
    fn changed<'e>(
        &mut self,
        db: u8,
        key: &'e [u8],
        by: Option<ConnectionId>,
        gathered: &mut Gathered<'e>,
    ) {
        let hash = self.turn.shared.store.hash(key);
        for (id, prefix) in self.turn.tracked.take(key, hash) {
            let disclosure = self.push(id, |it, turn| it.disclosure((db, key, hash), by, turn));
            match (disclosure, prefix) {
                (Some(Disclosure::Name), None) => self.invalidate(id, Some(&[key])),
                (Some(Disclosure::Name), Some(prefix)) => {
                    let listener = self.push(id, |it, _| it.state.listener()).unwrap_or(id);
                    if gathered.add(listener, (id, prefix), key) {
                        self.invalidate_gathered(gathered, None);
                    }
                }
                (Some(Disclosure::Flush), _) => self.invalidate(id, None),
                (Some(Disclosure::Nothing) | None, _) => {}
            }
        }
    }

    /// Sends the gathered keys to one `listener`, or to all.
    #[inline]
    fn invalidate_gathered(&mut self, gathered: &mut Gathered<'_>, listener: Option<ConnectionId>) {
        if !gathered.is_empty() {
            for (id, keys) in gathered.take(listener) {
                self.invalidate(id, Some(&keys));
            }
        }
    }

    /// Sends an invalidation to a tracking connection, or to the one that it redirects to.
    fn invalidate(&mut self, id: ConnectionId, keys: Option<&[&[u8]]>) {
        let redirect = self.push(id, |it, turn| it.on_changed(keys, turn));
        let Some(Some(connection)) = redirect else { return };
        if self.push(connection, |it, turn| it.on_invalidated(keys, turn)).is_none() {
            let keys = keys.map(|keys| keys.iter().map(|key| key.to_vec()).collect());
            self.turn.subscribers.broadcast(Bulletin::Invalidated { connection, keys });
        }
    }

    /// Has every tracking client empty its cache.
    fn invalidate_all(&mut self) {
        self.turn.tracked.clear();
        for id in self.turn.subscribers.bound().clone() {
            self.invalidate(id, None);
        }
    }

    fn dismiss(&mut self, id: ConnectionId, reason: &str) {
        self.push(id, |it, turn| it.dismiss_if_subscribed(reason, turn));
    }
}
