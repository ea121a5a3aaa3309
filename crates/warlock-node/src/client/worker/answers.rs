//! Gives what the core says to the connections of a worker.

use std::collections::BTreeSet;

use warlock_store::Event;

use crate::api::worker::{Answer, Bulletin, ConnectionId, Delivery};
use crate::client::connection::Connection;
use crate::client::worker::Turn;

/// The connections of one worker, wherever its host keeps them.
pub trait Connections {
    /// The connection with this id, if it is open and of this worker. It is about to get something:
    /// when all answers of the turn are in, it is to [advance](Connection::advance) and be flushed.
    /// What it has not just asked for is less urgent than the commands of others.
    fn touch(&mut self, id: ConnectionId, is_asked: bool) -> Option<&mut Connection>;
}

/// For a worker that has just one.
impl Connections for Connection {
    fn touch(&mut self, id: ConnectionId, _: bool) -> Option<&mut Connection> {
        (self.id() == id).then_some(self)
    }
}

impl Turn {
    /// Takes an answer of the core.
    pub fn take_answer(&mut self, answer: Answer, connections: &mut impl Connections) {
        let mut courier = Courier { turn: self, connections };
        match answer {
            Answer::Replies(replies) => {
                courier.turn.answered(replies.count());
                replies.deliver(|delivery| match delivery {
                    Delivery::Reply(id, bytes) => {
                        courier.answer(id, |it, turn| it.flow.on_reply(bytes, turn));
                    }
                    Delivery::Event(event) => courier.event(event),
                });
            }
            Answer::Told(bulletins) => bulletins.iter().for_each(|it| courier.bulletin(it)),
            Answer::Indexed { ticket, allowed } => {
                for id in courier.turn.redeem(ticket, allowed) {
                    courier.answer(id, |it, turn| it.flow.on_indexed(ticket, allowed, turn));
                }
            }
            Answer::Held { connection, replicas } => {
                courier.answer(connection, |it, turn| it.flow.on_held(replicas, turn));
            }
            Answer::Operated { connection, outcome } => {
                courier.answer(connection, |it, turn| it.flow.on_operated(outcome, turn));
            }
        }
        if self.tracked.is_full() {
            Courier { turn: self, connections }.make_room();
        }
    }
}

struct Courier<'a, C> {
    turn: &'a mut Turn,
    connections: &'a mut C,
}

impl<C: Connections> Courier<'_, C> {
    #[inline]
    fn answer(&mut self, id: ConnectionId, take: impl FnOnce(&mut Connection, &mut Turn)) {
        if let Some(connection) = self.connections.touch(id, true) {
            take(connection, self.turn);
        }
    }

    /// The same for what comes unasked.
    #[inline]
    fn with<T>(
        &mut self,
        id: ConnectionId,
        take: impl FnOnce(&mut Connection, &mut Turn) -> T,
    ) -> Option<T> {
        self.connections.touch(id, false).map(|connection| take(connection, self.turn))
    }

    fn event(&mut self, event: &Event) {
        match event {
            Event::Woken { connection, reply } => {
                self.with(*connection, |it, turn| it.flow.on_woken(reply, turn));
            }
            Event::Message { to, push } => {
                for id in to.iter() {
                    self.with(*id, |it, turn| it.flow.on_message(push, turn));
                }
            }
            Event::Subscribed { connection, counts } => {
                self.with(*connection, |it, _| it.flow.on_subscribed(*counts));
            }
            Event::Changed { key, by } => {
                let hash = self.turn.shared.store.hash(key);
                for id in self.turn.tracked.take(key, hash) {
                    self.invalidate(id, Some(key), *by == Some(id));
                }
            }
            Event::Flushed => self.flush(),
            Event::Logged(_) => {}
            Event::PatternsUntried => {
                for id in self.bound() {
                    self.with(id, |it, turn| it.flow.on_patterns_untried(turn));
                }
            }
            Event::Dismissed { connection: Some(id), reason } => self.dismiss(*id, reason),
            Event::Dismissed { connection: None, reason } => {
                self.bound().into_iter().for_each(|id| self.dismiss(id, reason));
            }
        }
    }

    fn bulletin(&mut self, bulletin: &Bulletin) {
        match bulletin {
            Bulletin::Invalidated { connection, key } => {
                self.with(*connection, |it, turn| it.flow.on_redirected(key.as_deref(), turn));
            }
            Bulletin::Monitored(line) => {
                for id in self.turn.monitors.clone() {
                    self.with(id, |it, turn| it.flow.on_monitored(line, turn));
                }
            }
            Bulletin::Maintenance(notice) => {
                let pushes =
                    [false, true].map(|has_address| self.turn.notice(*notice, has_address));
                for (id, wants_address) in self.turn.notified.clone() {
                    let push = &pushes[usize::from(wants_address)];
                    self.with(id, |it, turn| it.flow.on_maintenance(push, turn));
                }
            }
            Bulletin::Interrupted { reason, parked } => {
                for id in self.bound() {
                    if parked.binary_search(&id).is_err() {
                        self.with(id, |it, turn| it.flow.give_up_wait(reason, turn));
                    }
                    self.dismiss(id, reason);
                }
            }
        }
    }

    /// Tells a connection that tracks keys, or the one that it has named, that one has changed.
    fn invalidate(&mut self, id: ConnectionId, key: Option<&[u8]>, is_own_change: bool) {
        let redirect = self.with(id, |it, turn| it.flow.on_changed(key, is_own_change, turn));
        let Some(Some(connection)) = redirect else { return };
        if self.with(connection, |it, turn| it.flow.on_redirected(key, turn)).is_none() {
            self.turn.tell(Bulletin::Invalidated { connection, key: key.map(<[u8]>::to_vec) });
        }
    }

    /// Has all that track keys forget what they have read.
    fn flush(&mut self) {
        self.turn.tracked.clear();
        self.bound().into_iter().for_each(|id| self.invalidate(id, None, false));
    }

    /// Forgets the keys of connections that have closed, and all keys unless that is half of them.
    fn make_room(&mut self) {
        let Turn { tracked, bound, .. } = &mut *self.turn;
        if !tracked.keep_only(bound) {
            self.flush();
        }
    }

    fn dismiss(&mut self, id: ConnectionId, reason: &str) {
        self.with(id, |it, turn| it.flow.dismiss(reason, turn));
    }

    fn bound(&self) -> BTreeSet<ConnectionId> {
        self.turn.bound.clone()
    }
}
