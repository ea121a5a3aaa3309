//! Decides whether a command has to wait for an [offer](super::offers).
//!
//! In Redis, a blocked client takes its element before the next command runs. A command that would
//! see an offered element therefore waits until the offer is settled (B2).

use warlock_data::base::limits::{LOCKS, UNSETTLED_KEYS_MAX};
use warlock_data::log::entry::EntryId;

use crate::features::locks::{Locks, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::clients::blocked::Wanted;
use crate::keyspace::clients::offers::Subject;
use crate::keyspace::clients::postponed::{ALL_KEYS, Cause, Patience};
use crate::keyspace::state::State;

/// Whether any command may have to wait at a key.
#[inline]
pub fn has_any(state: &State) -> bool {
    !state.clients.unsettled.is_empty() || !state.clients.postponed.is_empty()
}

/// Whether there is a key at which the entry `id` would have to wait.
#[inline]
pub fn has_any_for(state: &State, id: EntryId) -> bool {
    !state.clients.unsettled.is_empty() || state.clients.postponed.has_ahead(id)
}

/// Whether the entry `id` has to wait at a key: for an offer, or behind an earlier entry that does.
/// Without that order, new offers could keep an entry waiting for ever.
pub fn must_wait_at(state: &State, key: u64, patience: Patience, id: EntryId) -> bool {
    let (clients, now_us) = (&state.clients, state.clock.log_time_us);
    let is_awaited = |node| patience == Patience::UntilSettled || !clients.is_late(node, now_us);
    let mut ahead = [key, ALL_KEYS].into_iter().flat_map(|it| clients.postponed.ahead_at(it, id));
    (key == ALL_KEYS && !clients.unsettled.is_empty())
        || clients.unsettled.has(key, is_awaited, &clients.blocked)
        || ahead.any(|node| !clients.is_in_doubt(node))
}

/// What the entry `id` waits for, if it has to wait at any of these keys.
pub fn cause(state: &State, mut keys: Vec<u64>, patience: Patience, id: EntryId) -> Option<Cause> {
    keys.sort_unstable();
    keys.dedup();
    let must_wait = keys.iter().any(|key| must_wait_at(state, *key, patience, id));
    keys.truncate(UNSETTLED_KEYS_MAX);
    must_wait.then_some(Cause::Offers { keys, patience, since_us: state.clock.log_time_us })
}

/// Whether the lock with this name is on offer to a client whose node is not late.
pub fn is_lock_offered(keyspace: &Keyspace, name: &[u8]) -> bool {
    let (clients, now_us) = (&keyspace.state.clients, keyspace.state.clock.log_time_us);
    let claim = |number| {
        Locks::with(&mut keyspace.view(LOCKS), |locks| locks.claims().get(number)).expect(WHOLE)
    };
    let is_offered = |subject: &Subject| {
        let Subject::Claim(client) = subject else { return false };
        let wanted = clients.blocked.waiter(*client).map(|waiter| waiter.wanted);
        let Some(Wanted::Grant { number, .. }) = wanted else { return false };
        claim(number).is_some_and(|claim| claim.names.iter().any(|it| it[..] == *name))
            && !clients.is_late(client.node, now_us)
    };
    // Either the claims of the lock or the offers may be many.
    let most = clients.offers.len();
    let numbers = Locks::with(&mut keyspace.view(LOCKS), |it| it.queues().numbers(name, most));
    let numbers = numbers.expect(WHOLE);
    if numbers.len() == most {
        return clients.offers.subjects().any(is_offered);
    }
    let mut subjects = numbers.into_iter().filter_map(|it| claim(it)?.client).map(Subject::Claim);
    subjects.any(|subject| clients.offers.of(&subject).is_some() && is_offered(&subject))
}

/// Tells readers at which keys a read may have to wait.
pub fn publish(Keyspace { shared, state }: &Keyspace) {
    let (clients, now_us) = (&state.clients, state.clock.log_time_us);
    if !clients.unsettled.is_empty() || !shared.unsettled.is_empty() {
        let (keys, components) = clients.unsettled.upper_bound(|it| !clients.is_late(it, now_us));
        shared.unsettled.publish(keys, components);
    }
}
