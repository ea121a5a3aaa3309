//! Tells clusters and nodes apart. An address does not: through a tunnel, or after a machine was
//! reused, it can lead to any node of any cluster.

use std::sync::{Mutex, PoisonError};

use serde_json::Value as Json;
use warlock_resp::Value;

use crate::command::Command;
use crate::reply::field;

/// The name by which nodes know this library.
pub(crate) const LIBRARY: &str = "warlock-client";

/// Who a node is, according to its reply to `WARLOCK MEMBERSHIP`.
///
/// A [`Client`](crate::Client) checks this on every connection. The type is public for programs
/// that make connections of their own.
#[derive(Clone, Debug)]
pub struct Identity {
    node: u64,
    /// `None` while the node belongs to no cluster.
    cluster: Option<String>,
}

/// The cluster that a group of clients belongs to: the first one that any of them has reached.
#[derive(Debug, Default)]
pub(crate) struct Home(Mutex<Option<Identity>>);

/// What a client has accepted at the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// This node of the client's cluster.
    Member(u64),
    /// A node that belongs to no cluster yet, and may enter any. It is accepted for one call.
    Provisional,
    /// A server that is not Warlock, while the client has reached no cluster.
    Anonymous,
}

impl Admission {
    /// The id of the node, unless it may still get another.
    pub(crate) const fn node(self) -> Option<u64> {
        match self {
            Self::Member(node) => Some(node),
            Self::Provisional | Self::Anonymous => None,
        }
    }
}

impl Identity {
    /// Reads a reply to `WARLOCK MEMBERSHIP`. `None` if it is not from a Warlock node.
    #[must_use]
    pub fn from_reply(reply: &Value) -> Option<Self> {
        let Value::Bulk(text) = reply else { return Self::from_hello(reply) };
        let json: Json = serde_json::from_slice(text).ok()?;
        let cluster = json["cluster_id"].as_str().map(str::to_owned);
        Some(Self { node: json["node"].as_u64()?, cluster })
    }

    /// Whether both nodes belong to the same cluster, whatever its name is.
    #[must_use]
    pub fn shares_cluster(&self, other: &Self) -> bool {
        self.has_cluster() && self.cluster == other.cluster
    }

    /// Whether the node knows of a cluster that it belongs to.
    #[must_use]
    pub const fn has_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    pub(crate) fn question() -> Command {
        Command::new("WARLOCK").arg("MEMBERSHIP")
    }

    /// The question that every user may ask. It also gives the name of the client's library.
    pub(crate) fn open_question() -> Command {
        Command::new("HELLO").args(["3", "IDENTIFY", LIBRARY])
    }

    /// The user of the connection, if `reply` is to the open question.
    pub(crate) fn user_of(reply: &Value) -> Option<Vec<u8>> {
        field(reply, "user")
    }

    fn from_hello(reply: &Value) -> Option<Self> {
        Some(Self { node: field(reply, "node")?, cluster: field(reply, "cluster_id") })
    }
}

impl Home {
    pub(crate) fn identity(&self) -> Option<Identity> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Decides on the server that gave this `reply`, which must be `node` if that is given. The
    /// error is a text for people.
    pub(crate) fn admit(&self, reply: &Value, node: Option<u64>) -> Result<Admission, String> {
        let mut home = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (known, found) = match (&*home, Identity::from_reply(reply)) {
            (Some(known), Some(found)) => (known, found),
            (Some(_), None) => return Err("it is not a Warlock node".to_owned()),
            (None, Some(found)) if !found.has_cluster() => return Ok(Admission::Provisional),
            (None, Some(found)) => return Ok(Admission::Member(home.insert(found).node)),
            (None, None) => return Ok(Admission::Anonymous),
        };
        if !known.shares_cluster(&found) {
            return Err(match found.has_cluster() {
                true => crate::error::OTHER_CLUSTER,
                false => "it has not joined the cluster yet",
            }
            .to_owned());
        }
        if let Some(node) = node.filter(|node| *node != found.node) {
            return Err(format!("it is n{}, and not n{node}", found.node));
        }
        Ok(Admission::Member(found.node))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Admission::{Member, Provisional};
    use super::*;

    fn reply(node: u64, cluster: Option<&str>) -> Value {
        let json = json!({ "node": node, "cluster_id": cluster });
        Value::Bulk(json.to_string().into_bytes())
    }

    #[test]
    fn the_id_of_the_cluster_decides() {
        let home = Home::default();
        assert_eq!(home.admit(&reply(1, Some("x")), None), Ok(Member(1)));
        assert!(home.admit(&reply(1, Some("y")), None).unwrap_err().contains("another"));
        assert_eq!(home.admit(&reply(4, Some("x")), None), Ok(Member(4)));
        assert!(home.admit(&Value::Error("ERR unknown command".to_owned()), None).is_err());
    }

    #[test]
    fn a_node_without_a_cluster_serves_only_a_client_without_one() {
        let home = Home::default();
        assert_eq!(home.admit(&reply(1, None), None), Ok(Provisional));
        assert_eq!(home.admit(&reply(1, Some("x")), None), Ok(Member(1)));
        assert!(home.admit(&reply(2, None), None).is_err());
    }

    #[test]
    fn another_node_of_the_cluster_is_not_the_one_meant() {
        let (home, second) = (Home::default(), reply(2, Some("x")));
        assert_eq!(home.admit(&second, None), Ok(Member(2)));
        assert_eq!(home.admit(&second, Some(2)), Ok(Member(2)));
        assert_eq!(home.admit(&second, Some(1)), Err("it is n2, and not n1".to_owned()));
    }
}
