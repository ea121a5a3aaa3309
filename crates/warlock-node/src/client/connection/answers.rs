//! Distributes the host's answers and events to the connections of a worker.

use warlock_store::{Event, Refusal};

use super::Connection;
use super::pipeline::Pipeline;
use super::rights::note_denial;
use crate::api::worker::{Answer, Bulletin, ConnectionId, Delivery};
use crate::client::commands::{NodeView, maintenance_notice};
use crate::client::state::tracking::Disclosure;
use crate::client::worker::Turn;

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
                replies.deliver(|delivery| match delivery {
                    Delivery::Reply(id, bytes) => {
                        courier.answer(id, |it, turn| it.on_reply(bytes, turn));
                    }
                    Delivery::Event(event) => courier.event(event),
                });
            }
            Answer::Told(bulletins) => bulletins.iter().for_each(|it| courier.bulletin(it)),
            Answer::Indexed { ticket, allowed } => courier.indexed(ticket, allowed),
            Answer::Held { connection, replicas } => {
                courier.answer(connection, |it, turn| it.on_held(replicas, turn));
            }
            Answer::Operated { connection, outcome } => {
                courier.answer(connection, |it, turn| it.on_operated(outcome, turn));
            }
        }
        if courier.turn.tracked.overflows(courier.turn.subscribers.bound()) {
            courier.invalidate_all();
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
        take: impl FnOnce(&mut Pipeline, &mut Turn) -> T,
    ) -> Option<T> {
        self.connections.touch(id, false).map(|it| take(&mut it.pipeline, self.turn))
    }

    fn indexed(&mut self, ticket: u64, allowed: bool) {
        let Some((asked, waiting)) = self.turn.read_indexes.answered(ticket) else { return };
        if allowed {
            // The local state is now at least as fresh as the request.
            self.turn.shared.freshness.note(asked);
        }
        for id in waiting {
            self.answer(id, |it, turn| it.on_indexed(ticket, allowed, turn));
        }
        while let Some(line) = self.turn.held_lines.pop(ticket) {
            match allowed {
                true => self.show(&line),
                false => self.dismiss_monitors("no master confirms its right to them"),
            }
        }
    }

    /// Shows a line to the monitors, once their right to it is certain.
    fn monitored(&mut self, line: &[u8]) {
        let Turn { front, shared, subscribers, held_lines, read_indexes, .. } = &mut *self.turn;
        let is_certain =
            || shared.lease.held(|| front.now()).is_some() || !shared.store.access().has_users();
        if subscribers.monitors().is_empty() || (held_lines.is_empty() && is_certain()) {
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

    fn event(&mut self, event: &Event) {
        match event {
            Event::Woken { connection, reply } => {
                self.push(*connection, |it, turn| it.on_woken(reply, turn));
            }
            Event::Forgotten { connection, reason } => {
                self.push(*connection, |it, turn| it.on_forgotten(reason, turn));
            }
            Event::Message { to, push } => {
                for id in to.iter() {
                    self.push(*id, |it, turn| it.on_message(push, turn));
                }
            }
            Event::Subscribed { connection, counts } => {
                self.push(*connection, |it, _| it.on_subscribed(*counts));
            }
            Event::Changed { db, key, by } => {
                let hash = self.turn.shared.store.hash(key);
                for id in self.turn.tracked.take(key, hash) {
                    match self.push(id, |it, turn| it.disclosure(*db, key, hash, turn)) {
                        Some(Disclosure::Name) => self.invalidate(id, Some(key), *by == Some(id)),
                        Some(Disclosure::Flush) => self.invalidate(id, None, false),
                        Some(Disclosure::Nothing) | None => {}
                    }
                }
            }
            Event::Flushed => self.invalidate_all(),
            Event::Logged(_) | Event::Forced(_) => {}
            Event::Denied(refusal) => self.denied(refusal),
            Event::PatternsUntried => {
                for id in self.turn.subscribers.bound().clone() {
                    self.push(id, Pipeline::on_patterns_untried);
                }
            }
            Event::Dismissed { connection: Some(id), reason } => self.dismiss(*id, reason),
            Event::Dismissed { connection: None, reason } => {
                let bound = self.turn.subscribers.bound().clone();
                bound.into_iter().for_each(|id| self.dismiss(id, reason));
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
            Bulletin::Invalidated { connection, key } => {
                self.push(*connection, |it, turn| it.on_invalidated(key.as_deref(), turn));
            }
            Bulletin::Monitored(line) => self.monitored(line),
            Bulletin::AccessChanged => {
                for client in self.turn.front.registry.all() {
                    self.push(client.connection(), Pipeline::follow_users);
                }
            }
            Bulletin::Maintenance(notice) => {
                let node = NodeView::of(self.turn);
                let pushes =
                    [false, true].map(|address| maintenance_notice(node, *notice, address));
                for (id, wants_address) in self.turn.subscribers.notified().clone() {
                    let push = &pushes[usize::from(wants_address)];
                    self.push(id, |it, turn| it.on_maintenance(push, turn));
                }
            }
            Bulletin::Interrupted { reason, parked } => {
                for id in self.turn.subscribers.bound().clone() {
                    if parked.binary_search(&id).is_err() {
                        self.push(id, |it, turn| it.give_up_blocked(reason, turn));
                    }
                    self.dismiss(id, reason);
                }
            }
        }
    }

    /// Sends an invalidation to a tracking connection, or to the one that it redirects to.
    fn invalidate(&mut self, id: ConnectionId, key: Option<&[u8]>, is_own_change: bool) {
        let redirect = self.push(id, |it, turn| it.on_changed(key, is_own_change, turn));
        let Some(Some(connection)) = redirect else { return };
        if self.push(connection, |it, turn| it.on_invalidated(key, turn)).is_none() {
            let key = key.map(<[u8]>::to_vec);
            self.turn.subscribers.broadcast(Bulletin::Invalidated { connection, key });
        }
    }

    /// Has every tracking client empty its cache.
    fn invalidate_all(&mut self) {
        self.turn.tracked.clear();
        for id in self.turn.subscribers.bound().clone() {
            self.invalidate(id, None, false);
        }
    }

    fn dismiss(&mut self, id: ConnectionId, reason: &str) {
        self.push(id, |it, turn| it.dismiss_if_subscribed(reason, turn));
    }
}
