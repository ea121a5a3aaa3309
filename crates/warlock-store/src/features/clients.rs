//! Clients that are part of the state: those that are blocked, and those that listen.
//!
//! So a change of master changes nothing for them. Each belongs to a process of a node, which alone
//! can talk to it, and must not outlive that: an element given to nobody is lost.
//!
//! - A node cancels a connection that closed.
//! - The master says when it does not hear a node, whose clients then are forgotten.
//! - A new master may have lost any node with the old one. So all are *in doubt* until they say
//!   that they are present. Their clients keep their places meanwhile and are given nothing; after
//!   [`PRESENCE_PATIENCE_MS`] they are forgotten.
//!
//! All of it is kept as items of a hidden database, so that snapshots, digests and the memory
//! account know nothing special. What is here is an index of these, built anew after a snapshot.
//!
//! ```text
//! 'N' node (2)                                 start (8), end of the patience or 0 (8)
//! 'P' node (2) connection (8)                  a `Waiter`
//! 'S' node (2) connection (8) topic (1) name   nothing
//! ```

mod blocked;
mod grants;
mod topics;

use std::collections::BTreeMap;

use warlock_resp::{ReplyWriter, mutant};
use wincode::{SchemaRead, SchemaWrite};

pub(crate) use self::blocked::{BlockMode, Wait, Wanted, wanted_by};
pub(crate) use self::topics::{Topic, Topics};

use self::blocked::{BlockedClients, Waiter};
use crate::apply::applier::Applier;
use crate::base::deadline::MICROSECONDS;
use crate::base::limits::{CLIENTS, CROWD, PRESENCE_PATIENCE_MS};
use crate::keyspace::events::Event;
use crate::keyspace::scope::Scope;
use crate::log::entry::{Caller, ConnectionId};
use crate::value::View as _;
use crate::value::string::Text;

/// One start of one node: connections end with it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Process {
    /// The id of the node.
    pub node: u16,
    /// Differs from start to start.
    pub start: u64,
}

/// What the state knows of a node whose clients have waited or listened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Presence {
    /// The start that they belong to.
    pub process: Process,
    /// It has to say that it is present.
    pub is_in_doubt: bool,
    /// It has such clients now.
    pub has_clients: bool,
}

/// How many clients wait and listen in the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ClientCounts {
    /// Clients that are blocked.
    pub blocked: u64,
    /// Different channels, patterns and shard channels that have subscribers.
    pub topics: [u64; 3],
}

/// A connection of the process that the state knows of its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, SchemaRead, SchemaWrite)]
pub(crate) struct Client {
    node: u16,
    connection: ConnectionId,
}

impl Client {
    /// All that a node can have.
    fn all_of(node: u16) -> std::ops::RangeInclusive<Self> {
        let client = |id| Self { node, connection: ConnectionId(id) };
        client(0)..=client(u64::MAX)
    }

    /// The key of an item of this kind about it.
    fn key(self, kind: u8) -> Vec<u8> {
        [&[kind], &self.node.to_le_bytes()[..], &self.connection.0.to_le_bytes()].concat()
    }
}

/// The index of all clients in the state.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// The process that this replica is, once it has met a proposal of its own.
    own: Option<Process>,
    /// The process that proposed what is being applied.
    origin: Process,
    nodes: BTreeMap<u16, Node>,
    pub(crate) blocked: BlockedClients,
    pub(crate) topics: Topics,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    start: u64,
    /// While it is in doubt: the log time at which its clients are forgotten, in microseconds.
    patience_end_us: Option<u64>,
}

impl Clients {
    /// Whether a change of a key concerns anybody but who makes it.
    #[inline]
    pub(crate) fn are_concerned(&self) -> bool {
        !self.blocked.is_empty() || self.topics.has_own()
    }

    /// The connection of this node that sent what is being applied, if its entry names one.
    pub(crate) fn own_caller(&self, caller: Option<Caller>) -> Option<ConnectionId> {
        caller.filter(|_| self.own == Some(self.origin)).map(|caller| caller.connection)
    }

    /// The log time, in microseconds, at which a wait or the patience with a node ends next.
    pub(crate) fn next_deadline_us(&self) -> Option<u64> {
        let nodes = self.nodes.values().filter_map(|node| node.patience_end_us);
        nodes.chain(self.blocked.first_deadline().map(|(us, _)| us)).min()
    }

    pub(crate) fn client_counts(&self) -> ClientCounts {
        ClientCounts { blocked: self.blocked.len(), topics: self.topics.different() }
    }

    fn client(&self, connection: ConnectionId) -> Client {
        Client { node: self.origin.node, connection }
    }

    fn is_known(&self, process: Process) -> bool {
        self.nodes.get(&process.node).is_some_and(|node| node.start == process.start)
    }

    fn is_own(&self, client: Client) -> bool {
        self.own.is_some_and(|own| own.node == client.node && self.is_known(own))
    }

    fn is_in_doubt(&self, node: u16) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.patience_end_us.is_some())
    }

    fn of_node(&self, node: u16) -> impl Iterator<Item = Client> {
        self.blocked.clients(node).chain(self.topics.clients(node))
    }

    /// Enters an item of the hidden database; `None` if no replica writes that.
    fn load(&mut self, key: &[u8], value: &[u8], scope: &Scope<'_>) -> Option<()> {
        let (&kind, rest) = key.split_first()?;
        let (node, rest) = rest.split_first_chunk()?;
        let node = u16::from_le_bytes(*node);
        if kind == NODE {
            let (&[start, end], []) = value.as_chunks() else { return None };
            let patience_end_us = Some(u64::from_le_bytes(end)).filter(|end| *end > 0);
            self.nodes.insert(node, Node { start: u64::from_le_bytes(start), patience_end_us });
            return Some(());
        }
        let (id, rest) = rest.split_first_chunk()?;
        let client = Client { node, connection: ConnectionId(u64::from_le_bytes(*id)) };
        match kind {
            BLOCKED => self.blocked.insert(client, Waiter::decode(value)?, scope.hasher),
            _ => {
                let (topic, name) = rest.split_first()?;
                let topic = *Topic::ALL.get(usize::from(*topic))?;
                self.topics.insert(client, topic, name, self.is_own(client));
            }
        }
        Some(())
    }
}

impl Applier {
    /// Says whose entries come next, and whether that is the process of this replica.
    pub const fn begin_proposal(&mut self, origin: Process, is_own: bool) {
        self.state.clients.origin = origin;
        if is_own {
            self.state.clients.own = Some(origin);
        }
    }

    /// The nodes whose clients wait or listen, or did under this master.
    pub fn presences(&self) -> impl Iterator<Item = Presence> {
        let clients = &self.state.clients;
        clients.nodes.iter().map(|(&node, known)| Presence {
            process: Process { node, start: known.start },
            is_in_doubt: known.patience_end_us.is_some(),
            has_clients: clients.of_node(node).next().is_some(),
        })
    }

    /// The process that this replica is, if it has met a proposal of its own.
    #[must_use]
    pub const fn own_process(&self) -> Option<Process> {
        self.state.clients.own
    }

    /// The connections of this process that are blocked, in ascending order.
    #[must_use]
    pub fn own_blocked(&self) -> Vec<ConnectionId> {
        let clients = &self.state.clients;
        let blocked = clients.own.into_iter().flat_map(|own| clients.blocked.clients(own.node));
        blocked.filter(|client| clients.is_own(*client)).map(|client| client.connection).collect()
    }

    /// Whether any batch may take long, because of how many wait or listen.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        let clients = &self.state.clients;
        clients.blocked.tries() + clients.topics.tries() + self.state.locks.waiting > CROWD
            || clients.nodes.values().any(|node| node.patience_end_us.is_some())
    }

    /// Whether any client is blocked.
    #[must_use]
    pub fn has_blocked(&self) -> bool {
        !self.state.clients.blocked.is_empty()
    }

    /// Has every node be in doubt: the batch is the first of a new master.
    pub(crate) fn doubt_nodes(&mut self) {
        let end_us = self.state.clock.log_time_us + PRESENCE_PATIENCE_MS * MICROSECONDS;
        for Presence { process, has_clients, .. } in self.presences().collect::<Vec<_>>() {
            let patience_end_us = Some(end_us).filter(|_| !mutant!(NodesNeverDoubted));
            let node = Some(Node { start: process.start, patience_end_us });
            self.scope(CLIENTS).put_node(process.node, node.filter(|_| has_clients));
        }
    }

    /// The process that proposed this runs.
    pub(crate) fn note_present(&mut self) {
        let origin = self.state.clients.origin;
        if !self.state.clients.is_known(origin) {
            self.scope(CLIENTS).forget_node(origin.node);
        } else if self.state.clients.is_in_doubt(origin.node) {
            let node = Node { start: origin.start, patience_end_us: None };
            self.scope(CLIENTS).put_node(origin.node, Some(node));
            self.state.clients.blocked.reconsider(|client, _| client.node == origin.node);
            self.state.clients.blocked.call_all(origin.node);
        }
    }

    /// Forgets the clients of the node with this id.
    pub(crate) fn note_absent(&mut self, node: &[u8]) {
        if let Ok(node) = node.try_into().map(u16::from_le_bytes) {
            self.scope(CLIENTS).forget_node(node);
        }
    }

    /// Forgets these connections of the process that proposed it.
    pub(crate) fn cancel(&mut self, connections: &[u8]) {
        if !self.state.clients.is_known(self.state.clients.origin) || mutant!(GoneStaysParked) {
            return;
        }
        for id in connections.as_chunks().0 {
            let client = self.state.clients.client(ConnectionId(u64::from_le_bytes(*id)));
            self.scope(CLIENTS).forget(client, CANCELLED);
        }
    }

    /// Ends the wait of a connection of the process that proposed it; replies whether it waited.
    pub(crate) fn unblock(&mut self, id: &[u8], error: Option<&str>, reply: &mut ReplyWriter<'_>) {
        let clients = &self.state.clients;
        let id = id.try_into().ok().filter(|_| clients.is_known(clients.origin));
        let client = id.map(|id| clients.client(ConnectionId(u64::from_le_bytes(id))));
        let waited = client.is_some_and(|client| self.scope(CLIENTS).end_wait(client, error));
        reply.integer(waited.into());
    }

    /// Ends waits whose time is up, about so many, and the patience with nodes.
    pub(crate) fn time_out(&mut self, most: usize) {
        let now_us = self.state.clock.log_time_us;
        let is_due = |node: &Node| node.patience_end_us.is_some_and(|end_us| end_us <= now_us);
        while let Some((&node, _)) = self.state.clients.nodes.iter().find(|(_, node)| is_due(node))
        {
            self.scope(CLIENTS).forget_node(node);
        }
        for _ in 0..most {
            let first = self.state.clients.blocked.first_deadline();
            let Some((_, client)) = first.filter(|(us, _)| *us <= now_us) else { break };
            self.scope(CLIENTS).end_wait(client, None);
        }
    }

    /// Builds the index from the hidden database.
    pub(crate) fn load_clients(&mut self) {
        let mut clients = Clients { own: self.state.clients.own, ..Clients::default() };
        if self.state.stats.databases[CLIENTS].keys > 0 && !mutant!(ClientsNotRestored) {
            let mut scope = Scope::of_log(&self.shared, CLIENTS, &self.state, 0);
            scope.lock_all().expect("the applier waits for any lock");
            let mut items: Vec<_> = scope.all_items().collect();
            // Nodes come first: they say which clients are of this process.
            items.sort_by_key(|item| item.key().first() != Some(&NODE));
            for item in items.into_iter().filter(|item| item.kind() == Text::NEW.kind()) {
                let value = Text::of(item.encoding(), item.value(), scope.hasher);
                let _ = clients.load(item.key(), &value.bytes(), &scope);
            }
        }
        self.state.clients = clients;
        self.shared.publish_client_counts(self.state.clients.client_counts());
    }
}

impl Scope<'_> {
    /// The client that sent the step. Its process is known from now on.
    fn enter(&mut self, caller: Caller) -> Client {
        let origin = self.state().clients.origin;
        if !self.state().clients.is_known(origin) {
            self.forget_node(origin.node);
            self.put_node(origin.node, Some(Node { start: origin.start, patience_end_us: None }));
        }
        self.state().clients.client(caller.connection)
    }

    fn forget_node(&mut self, node: u16) {
        for client in self.state().clients.of_node(node).collect::<Vec<_>>() {
            self.forget(client, UNHEARD);
        }
        self.put_node(node, None);
    }

    /// Ends the wait and the subscriptions of a client.
    fn forget(&mut self, client: Client, reason: &'static str) {
        self.end_wait(client, Some(&format!("UNBLOCKED {reason}; the command took nothing")));
        if self.unsubscribe_all(client) {
            self.tell(client, Event::Dismissed { connection: Some(client.connection), reason });
        }
    }

    /// Has the node of `client` know of an event.
    fn tell(&mut self, client: Client, event: Event) {
        if self.state().clients.is_own(client) {
            self.state_mut().events.push(event);
        }
    }

    fn put_node(&mut self, id: u16, node: Option<Node>) {
        let value =
            node.map(|it| [it.start, it.patience_end_us.unwrap_or(0)].map(u64::to_le_bytes));
        let key = [&[NODE], &id.to_le_bytes()[..]].concat();
        self.put_record(&key, value.as_ref().map(|value| value.as_flattened()));
        let nodes = &mut self.state_mut().clients.nodes;
        match node {
            Some(node) => nodes.insert(id, node),
            None => nodes.remove(&id),
        };
    }

    /// Writes or removes an item of the hidden database.
    fn put_record(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.within(CLIENTS, |scope| match value {
            Some(value) => scope.put_string(scope.key(key), value, None),
            None => drop(scope.remove(scope.key(key))),
        });
    }
}

/// Kinds of items.
const NODE: u8 = b'N';
const BLOCKED: u8 = b'P';
const SUBSCRIPTION: u8 = b'S';

const CANCELLED: &str = "the node has given this connection up";
const UNHEARD: &str = "the master did not hear the node of this connection";
