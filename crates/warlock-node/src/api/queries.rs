//! Queries: the commands that concern the connections or parameters of other nodes, as data that
//! any member can carry out.
//!
//! The node that takes the command has checked the sender's rights.

use std::collections::BTreeSet;
use std::mem;

use serde::{Deserialize, Serialize};
use warlock_paxos::{NodeId, Span};

/// What each member does, and what its result is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Describes connections. The result has one line for each.
    List(Filter),
    /// Closes connections. The result has the id of each, in [`ID_LENGTH`] bytes.
    Kill {
        /// The connections.
        filter: Filter,
        /// The sender. If it matches, it is counted, and closes by itself after its reply.
        caller: u64,
    },
    /// Ends a blocked command. The result is the encoded reply of the log.
    Unblock {
        /// The blocked client.
        client: u64,
        /// It gets an error instead of a timeout.
        is_error: bool,
        /// The number of the sender's user, by whose rights the log judges the directive.
        user: usize,
    },
    /// Holds commands on data. The result is empty.
    Pause {
        /// For how long, in milliseconds.
        millis: u64,
        /// Reads wait, too.
        all: bool,
    },
    /// Ends all pauses. The result is empty.
    Unpause,
    /// Sets parameters of the node, by name. The result is empty, or the reason of a refusal.
    Configure(Vec<(String, String)>),
}

/// Bytes of a client id in the result of [`Query::Kill`].
pub const ID_LENGTH: usize = size_of::<u64>();

impl Query {
    /// The same query after it has waited so long.
    pub(crate) fn after(&self, waited: Span) -> Self {
        if let Self::Pause { millis, all } = *self {
            return Self::Pause { millis: millis.saturating_sub(waited.millis()), all };
        }
        self.clone()
    }

    /// Whether `node` can have a connection that it is about.
    pub(crate) fn concerns(&self, node: NodeId) -> bool {
        match self {
            Self::List(filter) | Self::Kill { filter, .. } => {
                filter.ids().is_none_or(|ids| ids.iter().any(|id| node_of(*id) == node))
            }
            Self::Unblock { client, .. } => node_of(*client) == node,
            Self::Pause { .. } | Self::Unpause | Self::Configure(_) => true,
        }
    }

    /// Bytes that it takes in a note.
    pub(crate) fn length(&self) -> usize {
        serde_json::to_vec(self).map_or(usize::MAX, |bytes| bytes.len())
    }
}

/// Names a query in the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QueryId {
    /// The node that took the command.
    pub(crate) node: u16,
    /// When it did, in nanoseconds of its clock, so that a restart repeats no id.
    pub(crate) at: u64,
}

/// Selects connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// A connection must meet all of these.
    pub(crate) wanted: Vec<Condition>,
    /// It must meet none of these.
    pub(crate) unwanted: Vec<Condition>,
}

impl Filter {
    /// Adds a condition. As in Valkey, ids add up, and any other replaces the last of its kind.
    pub(crate) fn add(&mut self, mut new: Condition, is_negated: bool) {
        let list = if is_negated { &mut self.unwanted } else { &mut self.wanted };
        let kind = mem::discriminant(&new);
        let place = list.iter().position(|old| mem::discriminant(old) == kind);
        if let (Some(Condition::Ids(mut old)), Condition::Ids(ids)) =
            (place.map(|place| list.remove(place)), &mut new)
        {
            old.extend(mem::take(ids));
            *ids = old;
        }
        list.push(new);
    }

    /// The only ids that can match, if it names any.
    pub(crate) fn ids(&self) -> Option<&BTreeSet<u64>> {
        self.wanted
            .iter()
            .find_map(|it| if let Condition::Ids(ids) = it { Some(ids) } else { None })
    }

    /// Whether it names the address and port of one TCP client. Clients of a Unix socket all have
    /// the port 0.
    pub(crate) fn names_peer(&self) -> bool {
        self.wanted.iter().any(|it| matches!(it, Condition::Peer(peer) if !peer.ends_with(":0")))
    }
}

/// A property of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Condition {
    Ids(BTreeSet<u64>),
    Type(ClientType),
    User(String),
    Peer(String),
    Local(String),
    Ip(String),
    Name(String),
    Library(String),
    LibraryVersion(String),
    Database(u8),
    /// It has all of these letters among its flags.
    Flags(String),
    /// It has been open for at least so many seconds.
    Age(u64),
    /// It has sent nothing for at least so many seconds.
    Idle(u64),
}

/// A type of client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientType {
    Normal,
    Subscriber,
    /// A Redis master or replica. No connection has this type.
    Server,
}

/// The distance between the client ids of two nodes.
const NODES_APART: u64 = 1_000_000_000;

/// A node that has used up its ids continues so much higher, above those of all other nodes.
const ROUNDS_APART: u64 = NODES_APART << u16::BITS;

/// Ids stay below 2^53, so that JavaScript and Lua represent them exactly.
const ROUNDS: u64 = (1 << 53) / ROUNDS_APART;

/// The id of the connection that `node` accepts after `earlier` others. No other node has it.
pub(crate) fn client_id(node: u16, earlier: u64) -> u64 {
    let (round, number) = (earlier / (NODES_APART - 1), earlier % (NODES_APART - 1) + 1);
    round % ROUNDS * ROUNDS_APART + u64::from(node) * NODES_APART + number
}

/// The node that gives out this client id.
pub(crate) fn node_of(client: u64) -> NodeId {
    let node = u16::try_from(client % ROUNDS_APART / NODES_APART);
    NodeId::new(node.expect("a round has one range for each node id"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_id_names_its_node_and_is_exact_in_a_double() {
        assert_eq!(client_id(2, 0), 2_000_000_001);
        let last = ROUNDS * (NODES_APART - 1) - 1;
        for node in [1, 2, u16::MAX] {
            let counts = [0, NODES_APART - 2, NODES_APART - 1, NODES_APART, last];
            let ids = counts.map(|earlier| client_id(node, earlier));
            assert!(ids.is_sorted_by(|one, next| one < next), "{ids:?}");
            assert!(ids.iter().all(|id| *id < 1 << 53 && node_of(*id).number() == node));
            assert_eq!(client_id(node, last + 1), ids[0]);
        }
    }
}
