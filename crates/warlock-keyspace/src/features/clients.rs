//! Tracks the nodes of blocked and subscribed clients, and removes clients that are gone.
//!
//! These clients are part of the replicated state, so a change of master does not affect them. Each
//! belongs to one process of a node and must not outlive it: an element delivered to a dead client
//! is lost.
//!
//! - A node cancels a connection that has closed.
//! - The master reports a node that it no longer hears, and that node's clients are removed.
//! - Any node may have died together with the old master. Under a new master, every node is
//!   therefore unconfirmed (*in doubt*) until it reports that it is present. Its clients keep their
//!   places but receive nothing.
//! - A node may die at any other time too. A blocked client therefore takes something only after a
//!   sign of life of its node; see [`offers`].
//! - The master gives up a node that owes an answer for too long. The state cannot judge that,
//!   because log time also passes during slow steps. Before feature version 5 it does so after
//!   [`PRESENCE_PATIENCE_MS`], which the master extends for distant nodes.

pub mod blocked;
mod grants;
pub mod offers;
pub mod postponed;
pub mod queues;
pub mod reservations;
pub mod subscriptions;
pub mod unsettled;

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::limits::{CLIENTS, PRESENCE_PATIENCE_MS};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::{Caller, ConnectionId};
use warlock_resp::{ReplyWriter, mutant};

use self::blocked::{end_wait, extend_wait, leave_queues};
use crate::keyspace::Keyspace;
use crate::keyspace::clients::{Client, NODE, Node, Presence, Question};
use crate::keyspace::events::Event;
use crate::keyspace::scope::Scope;
use crate::keyspace::state::State;

/// Has every node be in doubt: the batch is the first of a new master.
pub fn doubt_nodes(keyspace: &mut Keyspace) {
    let end_us = patience_end_us(&keyspace.state);
    for Presence { process, has_clients, .. } in
        keyspace.state.clients.presences().collect::<Vec<_>>()
    {
        let patience_end_us = (!mutant!(NodesNeverDoubted)).then_some(end_us);
        let node = keyspace.state.clients.node(process.node).map(|node| {
            let question = node.question.map(|question| Question { end_us, ..question });
            Node { patience_end_us, question, ..node }
        });
        put_node(&mut keyspace.scope(CLIENTS), process.node, node.filter(|_| has_clients));
    }
}

/// The process that proposed this runs.
pub fn note_present(keyspace: &mut Keyspace) {
    let origin = keyspace.state.clients.origin();
    if !keyspace.state.clients.is_known(origin) {
        forget_node(&mut keyspace.scope(CLIENTS), origin.node);
    } else if keyspace.state.clients.is_in_doubt(origin.node) {
        let node = keyspace.state.clients.node(origin.node);
        let node = node.map(|node| Node { patience_end_us: None, ..node });
        put_node(&mut keyspace.scope(CLIENTS), origin.node, node);
        keyspace.state.clients.blocked.reconsider(|client, _| client.node == origin.node);
        keyspace.state.clients.blocked.call_all(origin.node);
    }
}

/// Forgets the clients of the node with this id. Its postponed entries stay while it is in doubt:
/// a node that the master does not hear may still answer through a relay.
pub fn note_absent(keyspace: &mut Keyspace, id: &[u8]) {
    let Ok(id) = id.try_into().map(u16::from_le_bytes) else { return };
    let (clients, end_us) = (&keyspace.state.clients, patience_end_us(&keyspace.state));
    let kept = clients.node(id).filter(|_| clients.postponed.clients(id).next().is_some());
    let scope = &mut keyspace.scope(CLIENTS);
    forget_clients(scope, id);
    let doubted = |it: Node| Node { patience_end_us: it.patience_end_us.or(Some(end_us)), ..it };
    put_node(scope, id, kept.map(doubted));
}

/// Gives the node with this id its full time again for the answers that it owes.
pub fn note_awaited(keyspace: &mut Keyspace, id: &[u8]) {
    let Ok(id) = id.try_into().map(u16::from_le_bytes) else { return };
    let Some(node) = keyspace.state.clients.node(id) else { return };
    let end_us = patience_end_us(&keyspace.state);
    let question = node.question.map(|question| Question { end_us, ..question });
    let node = Node { patience_end_us: node.patience_end_us.map(|_| end_us), question, ..node };
    put_node(&mut keyspace.scope(CLIENTS), id, Some(node));
}

/// Forgets the node with this id, if it has owed an answer for [`PRESENCE_PATIENCE_MS`]. An answer
/// that has waited for a slow log is ahead of this directive, and voids it.
pub fn note_overdue(keyspace: &mut Keyspace, id: &[u8]) {
    let Ok(id) = id.try_into().map(u16::from_le_bytes) else { return };
    let State { clients, clock, .. } = &keyspace.state;
    if clients.node(id).is_some_and(|node| node.is_overdue(clock.log_time_us)) {
        forget_node(&mut keyspace.scope(CLIENTS), id);
    }
}

/// Forgets these connections of the process that proposed it.
pub fn cancel(keyspace: &mut Keyspace, connections: &[u8]) {
    if !keyspace.state.clients.is_known(keyspace.state.clients.origin()) || mutant!(GoneStaysParked)
    {
        return;
    }
    for id in connections.as_chunks().0 {
        let client = keyspace.state.clients.client(ConnectionId(u64::from_le_bytes(*id)));
        forget(&mut keyspace.scope(CLIENTS), client, CANCELLED);
        postponed::cancel(&mut keyspace.scope(CLIENTS), client, CANCELLED);
    }
}

/// Ends the wait of a connection of the process that proposed it; replies whether it waited.
pub fn unblock(
    keyspace: &mut Keyspace,
    id: &[u8],
    error: Option<&str>,
    reply: &mut ReplyWriter<'_>,
) {
    let clients = &keyspace.state.clients;
    let id = id.try_into().ok().filter(|_| clients.is_known(clients.origin()));
    let client = id.map(|id| clients.client(ConnectionId(u64::from_le_bytes(id))));
    let waited = client.is_some_and(|client| end_wait(&mut keyspace.scope(CLIENTS), client, error));
    reply.integer(waited.into());
}

/// Ends waits whose time is up, about so many, and the patience with nodes.
pub fn time_out(keyspace: &mut Keyspace, dispatcher: &mut impl queues::Dispatcher, most: usize) {
    let now_us = keyspace.state.clock.log_time_us;
    let is_patient = keyspace.shared.has(Feature::PatientOffers) && !mutant!(SlowStepEndsWaits);
    while !is_patient && let Some(node) = keyspace.state.clients.overdue_node(now_us) {
        forget_node(&mut keyspace.scope(CLIENTS), node);
    }
    for _ in 0..most {
        let first = keyspace.state.clients.blocked.first_deadline();
        let Some((_, client)) = first.filter(|(us, _)| *us <= now_us) else { break };
        if queues::recheck(keyspace, dispatcher, client) {
            continue;
        }
        if reservations::is_beneficiary(keyspace, client) {
            extend_wait(keyspace, client, queues::HELD_RECHECK_MS);
        } else {
            end_wait(&mut keyspace.scope(CLIENTS), client, None);
        }
    }
}

/// The client that sent the step. Its process is known from now on.
pub fn enter(scope: &mut Scope<'_>, caller: Caller) -> Client {
    let origin = scope.state().clients.origin();
    if !scope.state().clients.is_known(origin) {
        forget_node(scope, origin.node);
        put_node(scope, origin.node, Some(Node { start: origin.start, ..Node::default() }));
    }
    scope.state().clients.client(caller.connection)
}

fn forget_node(scope: &mut Scope<'_>, node: u16) {
    forget_clients(scope, node);
    for client in scope.state().clients.postponed.clients(node).collect::<Vec<_>>() {
        postponed::drop_all(scope, client, UNHEARD);
    }
    put_node(scope, node, None);
}

fn forget_clients(scope: &mut Scope<'_>, node: u16) {
    for client in scope.state().clients.of_node(node).collect::<Vec<_>>() {
        forget(scope, client, UNHEARD);
    }
}

/// Ends the wait and the subscriptions of a client.
fn forget(scope: &mut Scope<'_>, client: Client, reason: &'static str) {
    if leave_queues(scope, client).is_some() {
        tell(scope, client, Event::Forgotten { connection: client.connection, reason });
    }
    subscriptions::dismiss(scope, client, reason);
}

/// Has the node of `client` know of an event.
fn tell(scope: &mut Scope<'_>, client: Client, event: Event) {
    if scope.state().clients.is_own(client) {
        scope.state_mut().events.push(event);
    }
}

/// The log time by which a node that is asked now has to answer, in microseconds.
const fn patience_end_us(state: &State) -> u64 {
    state.clock.log_time_us + PRESENCE_PATIENCE_MS * MICROSECONDS
}

fn put_node(scope: &mut Scope<'_>, id: u16, node: Option<Node>) {
    let key = [&[NODE], &id.to_le_bytes()[..]].concat();
    put_record(scope, &key, node.map(Node::encode).as_deref());
    scope.state_mut().clients.set_node(id, node);
}

/// Writes or removes an item of the hidden database.
fn put_record(scope: &mut Scope<'_>, key: &[u8], value: Option<&[u8]>) {
    scope.within(CLIENTS, |scope| match value {
        Some(value) => scope.put_string(scope.key(key), value, None),
        None => drop(scope.remove(scope.key(key))),
    });
}

const CANCELLED: &str = "the node has given this connection up";
const UNHEARD: &str = "the master did not hear the node of this connection";
