//! Serves the clients that are queued behind those of a late node.
//!
//! Clients get elements in queue order while nodes answer in time. The clients of a late node keep
//! their positions and as many elements as they can take, and later clients get the rest.

use std::sync::Arc;

use warlock_data::base::limits::RESERVING_CLIENTS_MAX;
use warlock_data::base::placement::Key;

use super::{Dispatcher, Queues, Retried};
use crate::features::clients::blocked::Turn;
use crate::features::clients::{offers, reservations};
use crate::keyspace::clients::blocked::{QueueEntry, Waiter};
use crate::keyspace::clients::offers::Offer;

impl<D: Dispatcher> Queues<'_, D> {
    /// Serves the clients behind `first`, which is at `queued`, if its node is late in answering
    /// `offer`. Returns what is left of the offer.
    pub(super) fn overtake(
        &mut self,
        first: &Waiter,
        mut queued: QueueEntry,
        key: Key<'_>,
        mut offer: Offer,
    ) -> Option<Offer> {
        if !reservations::are_in_force(&self.keyspace.shared) || !self.is_late(offer.node) {
            return Some(offer);
        }
        let mut reserved = first.demand;
        let mut passed = 0;
        while reserved < offer.length
            && passed < RESERVING_CLIENTS_MAX
            && let Some((next, client)) = self.keyspace.state.clients.blocked.behind(queued)
        {
            queued = next;
            let state = &self.keyspace.state;
            let waiter = Arc::clone(state.clients.blocked.waiter(client)?);
            if waiter.group != first.group || self.is_late(client.node) {
                reserved = reserved.saturating_add(waiter.demand);
                passed += 1;
                continue;
            }
            let share = offer.behind(reserved, client.node);
            if state.clients.is_in_doubt(client.node) || !offers::is_answered(state, share) {
                self.ask_ahead((queued, client), share);
                break;
            }
            let retried = self.retry(client, &waiter, Turn { key: key.bytes, most: share.length });
            let slot = self.keyspace.state.slot + 1;
            let length = self.takeable(first, key).filter(|length| *length > 0)?;
            offer = match (self.can_count(first.wanted), retried) {
                (true, _) => offer.with_length(length, slot, reserved),
                (false, Retried::Replied) => Offer::new(offer.node, length, slot),
                (false, Retried::Waits { .. }) => return None,
            };
        }
        Some(offer)
    }

    pub(super) fn is_late(&self, node: u16) -> bool {
        let state = &self.keyspace.state;
        state.clients.is_late(node, state.clock.log_time_us)
    }
}
