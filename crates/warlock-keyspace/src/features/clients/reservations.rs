//! Decides for which blocked clients an [offer](super::offers) is reserved.
//!
//! An offer reserves only what the clients in its queue can take. The rest is free for other
//! clients. A client for which something is reserved does not time out: the first client of a busy
//! queue is always close to its time limit, so the offer would pass from one to the next forever.

use warlock_data::base::limits::RESERVING_CLIENTS_MAX;
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use crate::keyspace::Keyspace;
use crate::keyspace::clients::blocked::{Waiter, Wanted};
use crate::keyspace::clients::offers::Subject;
use crate::keyspace::clients::{Client, Clients};
use crate::keyspace::shared::Shared;

/// Whether the feature version in force has these rules. Under version 2, one blocked client
/// reserves a whole key, and loses its offer when its time is up.
pub fn are_in_force(shared: &Shared) -> bool {
    shared.has(Feature::Reservations)
}

/// How many elements of a key with a queue remain after every queued client has taken its share.
pub fn surplus(clients: &Clients, db: usize, key: Key<'_>, wanted: Wanted) -> u64 {
    let mut left = offered(clients, &Subject::queue(db, key.bytes, wanted), b"");
    for (position, (_, waiter)) in clients.blocked.queue(db, key, wanted).enumerate() {
        left = left.saturating_sub(waiter.demand);
        if left == 0 || position == RESERVING_CLIENTS_MAX {
            return 0;
        }
    }
    left
}

/// Whether a lock or an element is reserved for a blocked client.
pub(super) fn is_beneficiary(keyspace: &Keyspace, client: Client) -> bool {
    let clients = &keyspace.state.clients;
    if clients.offers.is_empty() || !are_in_force(&keyspace.shared) || mutant!(OfferTimesOut) {
        return false;
    }
    let waiter = clients.blocked.waiter(client).expect("it is blocked");
    let mut keys = waiter.keys.iter().map(|key| keyspace.shared.hasher().key(key));
    clients.offers.of(&Subject::Claim(client)).is_some()
        || keys.any(|key| has_share(clients, client, waiter, key))
}

/// Whether the offer at `key` exceeds what the clients ahead of `client` can take.
fn has_share(clients: &Clients, client: Client, waiter: &Waiter, key: Key<'_>) -> bool {
    let db = waiter.db.into();
    let mut left = offered(clients, &Subject::queue(db, key.bytes, waiter.wanted), &waiter.group);
    let queue = clients.blocked.queue(db, key, waiter.wanted);
    for (other, ahead) in queue.take(RESERVING_CLIENTS_MAX) {
        if left == 0 || other == client {
            break;
        }
        // A consumer reserves nothing, but those of one node are served in order.
        let is_served_first = other.node == client.node && ahead.group == waiter.group;
        left = left.saturating_sub(ahead.demand.max(is_served_first.into()));
    }
    left > 0
}

fn offered(clients: &Clients, subject: &Subject, group: &[u8]) -> u64 {
    let offer = clients.offers.of(subject).and_then(|offers| offers.get(group));
    offer.map_or(0, |offer| offer.length)
}
