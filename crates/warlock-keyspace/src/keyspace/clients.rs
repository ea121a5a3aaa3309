//! The index of blocked and subscribed clients, which every change of a key consults.
//!
//! The clients themselves are items of a hidden database, so snapshots, digests and memory
//! accounting need no special case. The index is rebuilt after a snapshot is installed.
//!
//! ```text
//! 'E' node (2) connection (8) `EntryId`        an `Envelope`, and a postponed entry
//! 'H' node (2) connection (8)                  a `Hold`
//! 'N' node (2)                                 a `Node`
//! 'O' `Subject` group                          an `Offer`
//! 'P' node (2) connection (8)                  a `Waiter`
//! 'S' node (2) connection (8) topic (1) name   its user (8), or nothing for user 0
//! 'W' node (2) start (8) ticket db (1) hash    log time in milliseconds (8), key
//! ```

pub mod blocked;
pub mod offers;
mod patterns;
pub mod postponed;
pub mod topics;
pub mod unsettled;
pub mod watches;

use std::collections::BTreeMap;

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::limits::{CLIENTS, CROWD, PRESENCE_LATE_MS, PRESENCE_PATIENCE_MS};
use warlock_data::base::placement::{Hasher, Key};
use warlock_data::log::entry::{Caller, ConnectionId};
use warlock_data::value::View as _;
use warlock_data::value::string::Text;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use self::blocked::{BlockedClients, Waiter};
use self::offers::Offers;
use self::postponed::{Cause, Envelope, PostponedEntries};
use self::topics::{Topic, Topics, decode_user};
use self::unsettled::UnsettledKeys;
use self::watches::Watches;
use super::Keyspace;

/// One boot of one node. Its connections end with it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Process {
    /// The id of the node.
    pub node: u16,
    /// Differs from start to start.
    pub start: u64,
}

/// The record of a node that has or had blocked or subscribed clients, or postponed entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Presence {
    /// The start that they belong to.
    pub process: Process,
    /// It has not confirmed to the new master that it is alive.
    pub is_in_doubt: bool,
    /// It has such clients now.
    pub has_clients: bool,
    /// Something is on offer to its clients, and it has to report that it has reached this slot.
    pub asked_slot: Option<u64>,
    /// The slot that it has reported last.
    pub reached_slot: u64,
}

/// The numbers of blocked clients and subscriptions in the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ClientCounts {
    /// Clients that are blocked.
    pub blocked: u64,
    /// Those of them that are clients of this node and have a timeout.
    pub own_with_timeout: u64,
    /// Different keys that clients wait at, and those at which groups of consumers wait.
    pub keys: [u64; 2],
    /// Different channels, patterns and shard channels that have subscribers.
    pub topics: [u64; 3],
}

/// A connection of a node's current process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, SchemaRead, SchemaWrite)]
pub struct Client {
    pub node: u16,
    pub connection: ConnectionId,
}

impl Client {
    fn all_of(node: u16) -> std::ops::RangeInclusive<Self> {
        let client = |id| Self { node, connection: ConnectionId(id) };
        client(0)..=client(u64::MAX)
    }

    pub fn key(self, kind: u8) -> Vec<u8> {
        [&[kind], &self.node.to_le_bytes()[..], &self.connection.0.to_le_bytes()].concat()
    }
}

/// The index of all clients in the state.
#[derive(Debug, Default)]
pub struct Clients {
    /// The process that this replica is, once it has met a proposal of its own.
    own: Option<Process>,
    /// The process that proposed what is being applied.
    origin: Process,
    nodes: BTreeMap<u16, Node>,
    pub blocked: BlockedClients,
    pub offers: Offers,
    pub unsettled: UnsettledKeys,
    pub postponed: PostponedEntries,
    pub topics: Topics,
    pub watches: Watches,
}

#[derive(Clone, Copy, Default, Debug)]
pub struct Node {
    pub start: u64,
    /// While it is in doubt: the log time from which it may be given up, in microseconds.
    pub(crate) patience_end_us: Option<u64>,
    /// It was alive after it had applied every slot below this one.
    pub(crate) reached_slot: u64,
    pub(crate) question: Option<Question>,
}

/// A request for a sign of life that a node has not answered yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Question {
    /// The slot that it has to reach.
    pub slot: u64,
    /// The log time from which it may be given up, in microseconds.
    pub end_us: u64,
}

impl Node {
    /// Its fields as numbers of 8 bytes, with 0 for none. The last three are left out until the
    /// node is first asked, which it never is under feature version 1.
    pub fn encode(self) -> Vec<u8> {
        let [slot, end_us] = self.question.map_or([0; 2], |it| [it.slot, it.end_us]);
        let all = [self.start, self.patience_end_us.unwrap_or(0), self.reached_slot, slot, end_us];
        let count = if all[2..] == [0; 3] { 2 } else { all.len() };
        all.into_iter().take(count).flat_map(u64::to_le_bytes).collect()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, []) = bytes.as_chunks() else { return None };
        let mut numbers = numbers.iter().copied().map(u64::from_le_bytes);
        let (start, patience_end_us) = (numbers.next()?, Some(numbers.next()?));
        let [reached_slot, slot, end_us] = [(); 3].map(|()| numbers.next().unwrap_or(0));
        let question = (slot > 0).then_some(Question { slot, end_us });
        let patience_end_us = patience_end_us.filter(|end_us| *end_us > 0);
        Some(Self { start, patience_end_us, reached_slot, question })
    }

    /// The log time from which it may be given up unless it answers, in microseconds.
    fn end_us(&self) -> Option<u64> {
        self.patience_end_us.into_iter().chain(self.question.map(|it| it.end_us)).min()
    }

    pub(crate) fn is_overdue(&self, now_us: u64) -> bool {
        self.end_us().is_some_and(|end_us| end_us <= now_us)
    }

    /// The log time from which it is late unless it answers, in microseconds.
    pub(crate) fn late_us(&self) -> Option<u64> {
        Some(self.end_us()? - (PRESENCE_PATIENCE_MS - PRESENCE_LATE_MS) * MICROSECONDS)
    }
}

impl Clients {
    /// Rebuilds the index from the hidden database.
    pub fn load(keyspace: &mut Keyspace) {
        let mut clients = Self { own: keyspace.state.clients.own, ..Self::default() };
        if keyspace.state.stats.databases[CLIENTS].keys > 0 && !mutant!(ClientsNotRestored) {
            let mut scope = keyspace.view(CLIENTS);
            scope.lock_all().expect("the applier waits for any lock");
            let mut items: Vec<_> = scope.locked().all().collect();
            // Nodes come first: they tell which clients belong to this process.
            items.sort_by_key(|item| item.key().first() != Some(&NODE));
            for item in items.into_iter().filter(|item| item.kind() == Text::NEW.kind()) {
                let value = Text::of(item.encoding(), item.value(), scope.hasher);
                let _ = clients.insert(item.key(), &value.bytes(), scope.hasher);
            }
        }
        keyspace.state.clients = clients;
    }

    pub const fn begin_proposal(&mut self, origin: Process, is_own: bool) {
        self.origin = origin;
        if is_own {
            self.own = Some(origin);
        }
    }

    pub(crate) fn set_node(&mut self, id: u16, node: Option<Node>) {
        match node {
            Some(node) => self.nodes.insert(id, node),
            None => self.nodes.remove(&id),
        };
    }

    pub fn node(&self, id: u16) -> Option<Node> {
        self.nodes.get(&id).copied()
    }

    pub const fn origin(&self) -> Process {
        self.origin
    }

    pub const fn own(&self) -> Option<Process> {
        self.own
    }

    /// The blocked connections of this process, in ascending order.
    pub fn own_blocked(&self) -> Vec<ConnectionId> {
        let blocked = self.own().into_iter().flat_map(|own| self.blocked.clients(own.node));
        blocked.filter(|client| self.is_own(*client)).map(|client| client.connection).collect()
    }

    /// The connections of this process that have postponed entries, each with whether it is paused.
    pub fn own_postponed(&self) -> impl Iterator<Item = (ConnectionId, bool)> {
        let own = self.postponed.holds().filter(|(client, _)| self.is_own(*client));
        own.map(|(client, hold)| (client.connection, hold.cause == Cause::Paused))
    }

    pub fn presences(&self) -> impl Iterator<Item = Presence> {
        self.nodes.iter().map(|(&node, known)| Presence {
            process: Process { node, start: known.start },
            is_in_doubt: known.patience_end_us.is_some(),
            has_clients: self.of_node(node).chain(self.postponed.clients(node)).next().is_some(),
            asked_slot: known.question.map(|question| question.slot),
            reached_slot: known.reached_slot,
        })
    }

    /// The first unconfirmed node whose time is up at `now_us`.
    pub(crate) fn overdue_node(&self, now_us: u64) -> Option<u16> {
        self.nodes.iter().find(|(_, node)| node.is_overdue(now_us)).map(|(id, _)| *id)
    }

    /// Whether any batch may take long, given so many places in the queues of locks.
    pub fn is_crowded(&self, waiting_for_locks: u64) -> bool {
        let tries = self.blocked.tries() + self.offers.elements() + self.topics.patterns.tries();
        tries + waiting_for_locks > CROWD
            || self.nodes.values().any(|node| node.patience_end_us.is_some())
    }

    /// Whether a change of a key concerns anybody but who makes it.
    #[inline]
    pub(crate) fn are_concerned(&self) -> bool {
        !self.blocked.is_empty() || self.topics.has_own()
    }

    /// The connection of this node that sent what is being applied, if its entry names one.
    #[inline]
    pub fn own_caller(&self, caller: Option<Caller>) -> Option<ConnectionId> {
        caller.filter(|_| self.own == Some(self.origin)).map(|caller| caller.connection)
    }

    /// The first log time after `after_us` at which a node becomes late while there are offers.
    pub(crate) fn next_late_us(&self, after_us: u64) -> Option<u64> {
        if self.offers.is_empty() {
            return None;
        }
        self.nodes.values().filter_map(Node::late_us).filter(|us| *us > after_us).min()
    }

    /// The log time, in microseconds, at which a wait or the patience with a node ends next.
    pub fn next_deadline_us(&self, now_us: u64) -> Option<u64> {
        let ends = self.nodes.values().filter_map(Node::end_us).filter(|us| *us > now_us);
        let nodes = ends.chain(self.next_late_us(now_us));
        let blocked = self.blocked.first_deadline().map(|(us, _)| us);
        nodes.chain(blocked).chain(self.postponed.next_end_us(now_us)).min()
    }

    pub fn client_counts(&self) -> ClientCounts {
        let own = self.own.filter(|own| self.is_known(*own));
        ClientCounts {
            blocked: self.blocked.len(),
            own_with_timeout: own.map_or(0, |own| self.blocked.with_timeout(own.node)),
            keys: self.blocked.keys(),
            topics: self.topics.different(),
        }
    }

    pub fn client(&self, connection: ConnectionId) -> Client {
        Client { node: self.origin.node, connection }
    }

    pub fn is_known(&self, process: Process) -> bool {
        self.nodes.get(&process.node).is_some_and(|node| node.start == process.start)
    }

    pub fn is_own(&self, client: Client) -> bool {
        self.own.is_some_and(|own| own.node == client.node && self.is_known(own))
    }

    pub fn is_in_doubt(&self, node: u16) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.patience_end_us.is_some())
    }

    /// Whether a node has owed an answer for too long at this log time.
    pub(crate) fn is_late(&self, node: u16, now_us: u64) -> bool {
        self.nodes.get(&node).and_then(Node::late_us).is_some_and(|us| us <= now_us)
    }

    /// Whether a blocked client may change this key.
    pub fn is_contested(&self, db: usize, key: Key<'_>) -> bool {
        self.blocked.is_awaited(db, key) || self.unsettled.has(key.hash, |_| true, &self.blocked)
    }

    /// Derives the unsettled keys from the offers and the blocked clients.
    pub fn find_unsettled(&mut self, hasher: Hasher) {
        self.unsettled.refresh(&self.offers, &self.blocked, hasher);
    }

    pub fn of_node(&self, node: u16) -> impl Iterator<Item = Client> {
        self.blocked.clients(node).chain(self.topics.clients(node))
    }

    /// Enters an item of the hidden database; `None` if no replica writes that.
    fn insert(&mut self, key: &[u8], value: &[u8], hasher: Hasher) -> Option<()> {
        let (&kind, rest) = key.split_first()?;
        if kind == OFFER {
            return self.offers.load(rest, value);
        }
        if kind == WATCH {
            return self.watches.load(key, value);
        }
        let (node, rest) = rest.split_first_chunk()?;
        let node = u16::from_le_bytes(*node);
        if kind == NODE {
            self.nodes.insert(node, Node::decode(value)?);
            return Some(());
        }
        let (id, rest) = rest.split_first_chunk()?;
        let client = Client { node, connection: ConnectionId(u64::from_le_bytes(*id)) };
        match kind {
            BLOCKED => {
                let mut waiter = Waiter::decode(value)?;
                self.unsettled.note_arrival(&mut waiter, hasher);
                self.blocked.insert(client, waiter, hasher);
            }
            HOLD => self.postponed.set_hold(client, wincode::deserialize_exact(value).ok()),
            POSTPONED => {
                let id = wincode::deserialize_exact(rest).ok()?;
                self.postponed.insert(client, id, Envelope::open(value)?.0);
            }
            _ => {
                let (topic, name) = rest.split_first()?;
                let topic = *Topic::ALL.get(usize::from(*topic))?;
                self.topics.insert((client, decode_user(value)?), topic, name, self.is_own(client));
            }
        }
        Some(())
    }
}

pub(crate) const POSTPONED: u8 = b'E';
pub(crate) const HOLD: u8 = b'H';
pub(crate) const NODE: u8 = b'N';
pub(crate) const OFFER: u8 = b'O';
pub(crate) const BLOCKED: u8 = b'P';
pub const SUBSCRIPTION: u8 = b'S';
pub const WATCH: u8 = b'W';
