//! The connections of a worker whose next request waits for the node, and when they try again.

use std::collections::BTreeSet;
use std::mem;

use warlock_paxos::Instant;

use crate::api::worker::ConnectionId;
use crate::client::limits::HOLD_RETRY;

#[derive(Debug, Default)]
pub(crate) struct Holds {
    connections: BTreeSet<ConnectionId>,
    retry_at: Option<Instant>,
}

impl Holds {
    pub(crate) fn add(&mut self, connection: ConnectionId, now: Instant) {
        self.connections.insert(connection);
        self.retry_at.get_or_insert(now.after(HOLD_RETRY));
    }

    /// Removes and returns all connections, if it is time for them to try again.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<BTreeSet<ConnectionId>> {
        self.retry_at.take_if(|at| *at <= now).map(|_| mem::take(&mut self.connections))
    }

    pub(super) const fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }
}
