//! The read index requests of a worker. One request, a *ticket*, serves all its connections.

use std::mem;

use warlock_paxos::Instant;

use crate::api::worker::ConnectionId;
use crate::client::limits::TICKETS_IN_FLIGHT;

/// Tracks which connections wait for which ticket.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexes {
    /// Connections that wait for the next ticket.
    unasked: Vec<ConnectionId>,
    /// The next ticket is needed even if no connection waits for it.
    is_wanted: bool,
    in_flight: Vec<Ticket>,
    last_number: u64,
}

#[derive(Debug)]
struct Ticket {
    number: u64,
    asked: Instant,
    connections: Vec<ConnectionId>,
}

impl ReadIndexes {
    /// Adds a connection to the next ticket.
    pub(crate) fn want(&mut self, connection: ConnectionId) {
        self.unasked.push(connection);
    }

    /// Has the next ticket requested, and returns its number.
    pub(crate) const fn want_next(&mut self) -> u64 {
        self.is_wanted = true;
        self.last_number + 1
    }

    /// The number of the ticket to request now, if any; see [`Turn::finish`](super::Turn::finish).
    ///
    /// Reads never join a ticket in flight. Its answer may have been computed before they arrived,
    /// and then proves nothing about them (etcd #20418).
    pub(super) fn next_request(
        &mut self,
        now: Instant,
        mut cover: impl FnMut(ConnectionId, u64) -> bool,
    ) -> Option<u64> {
        if (self.unasked.is_empty() && !self.is_wanted) || self.in_flight.len() >= TICKETS_IN_FLIGHT
        {
            return None;
        }
        let number = self.last_number + 1;
        let mut connections = mem::take(&mut self.unasked);
        connections.retain(|&connection| cover(connection, number));
        if !mem::take(&mut self.is_wanted) && connections.is_empty() {
            return None;
        }
        self.last_number = number;
        self.in_flight.push(Ticket { number, asked: now, connections });
        Some(number)
    }

    /// Removes an answered ticket. Returns when it was requested, and its connections.
    pub(crate) fn answered(&mut self, ticket: u64) -> Option<(Instant, Vec<ConnectionId>)> {
        let index = self.in_flight.iter().position(|open| open.number == ticket)?;
        let Ticket { asked, connections, .. } = self.in_flight.swap_remove(index);
        Some((asked, connections))
    }
}
