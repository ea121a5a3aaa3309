//! The read index requests of a worker. One request, a *ticket*, serves all its connections.

use std::mem;

use warlock_paxos::{Instant, Slot};

use crate::api::worker::ConnectionId;
use crate::client::limits::TICKETS_IN_FLIGHT;

/// Tracks which connections wait for which ticket.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexes {
    /// Connections that wait for the next ticket.
    unasked: Vec<ConnectionId>,
    /// Since when the first of them does.
    unasked_since: Option<Instant>,
    /// The next ticket is needed even if no connection waits for it.
    is_wanted: bool,
    /// The next ticket has to cover every write, not only those below `awaited`.
    needs_all: bool,
    /// The highest slot that a read under a read lease has named for the next ticket.
    awaited: Option<Slot>,
    in_flight: Vec<Ticket>,
    last_number: u64,
}

/// One request for a read index.
#[derive(Debug)]
pub(crate) struct Ticket {
    number: u64,
    /// When it was requested, if it covers every write that was acknowledged by then.
    pub(crate) fresh_from: Option<Instant>,
    /// Since when the first of its connections has waited.
    pub(crate) wanted: Instant,
    pub(crate) connections: Vec<ConnectionId>,
}

impl ReadIndexes {
    /// Adds a connection to the next ticket. It may wait for the slots below `awaited` alone.
    pub(crate) fn want(&mut self, connection: ConnectionId, awaited: Option<Slot>) {
        self.unasked.push(connection);
        self.needs_all |= awaited.is_none();
        self.awaited = self.awaited.max(awaited);
    }

    /// Has the next ticket cover every write.
    pub(crate) const fn widen(&mut self) {
        self.needs_all = true;
    }

    /// Has the next ticket requested, and returns its number.
    pub(crate) const fn want_next(&mut self) -> u64 {
        (self.is_wanted, self.needs_all) = (true, true);
        self.last_number + 1
    }

    /// How many connections the ticket serves that is requested with this turn.
    pub(super) const fn leaving(&self) -> usize {
        if self.in_flight.len() < TICKETS_IN_FLIGHT { self.unasked.len() } else { 0 }
    }

    /// Ends a turn that began at `now`.
    pub(super) fn note_turn(&mut self, now: Instant) {
        if !self.unasked.is_empty() {
            self.unasked_since.get_or_insert(now);
        }
    }

    /// The number of the ticket to request now, if any, and the slot that is enough for it; see
    /// [`Turn::finish`](super::Turn::finish).
    ///
    /// Reads never join a ticket in flight. Its answer may have been computed before they arrived,
    /// and then proves nothing about them (etcd #20418).
    pub(super) fn next_request(
        &mut self,
        now: Instant,
        mut cover: impl FnMut(ConnectionId, u64) -> bool,
    ) -> Option<(u64, Option<Slot>)> {
        if (self.unasked.is_empty() && !self.is_wanted) || self.in_flight.len() >= TICKETS_IN_FLIGHT
        {
            return None;
        }
        let number = self.last_number + 1;
        let needs_all = mem::take(&mut self.needs_all);
        let needs = self.awaited.take().filter(|_| !needs_all);
        let mut connections = mem::take(&mut self.unasked);
        let wanted = self.unasked_since.take().unwrap_or(now);
        connections.retain(|&connection| cover(connection, number));
        if !mem::take(&mut self.is_wanted) && connections.is_empty() {
            return None;
        }
        self.last_number = number;
        let fresh_from = needs.is_none().then_some(now);
        self.in_flight.push(Ticket { number, fresh_from, wanted, connections });
        Some((number, needs))
    }

    /// Whether a single connection waits for a ticket.
    pub(super) fn has_lone_reader(&self) -> bool {
        matches!(&self.in_flight[..], [ticket] if ticket.connections.len() == 1)
    }

    /// Removes an answered ticket.
    pub(crate) fn answered(&mut self, ticket: u64) -> Option<Ticket> {
        let index = self.in_flight.iter().position(|open| open.number == ticket)?;
        Some(self.in_flight.swap_remove(index))
    }
}
