//! The reply to `WARLOCK MEMBERSHIP`.

use serde::{Deserialize, Serialize};
use warlock_paxos::Membership;
use warlock_wal::ClusterId;

/// A membership as JSON: a public interface.
#[derive(Debug, Serialize, Deserialize)]
pub struct MembershipFacts {
    /// The node that replies.
    pub node: u16,
    /// Tells clusters of the same name apart. Null if the node belongs to no cluster yet.
    pub cluster_id: Option<String>,
    /// Number of the view; zero if the node belongs to no cluster yet.
    pub view: u64,
    /// The voters of the previous view still count in elections.
    pub transitional: bool,
    members: Vec<MemberFacts>,
}

#[derive(Debug, Serialize, Deserialize)]
struct MemberFacts {
    id: u16,
    /// `voter`, `observer` or `leaving`.
    seat: String,
    /// Address for peers.
    peer: String,
    /// The data directory.
    incarnation: String,
}

impl MembershipFacts {
    /// `membership` as `node` knows it.
    #[must_use]
    pub fn new(node: u16, cluster: Option<ClusterId>, membership: &Membership) -> Self {
        let members = membership.members().iter().map(|member| MemberFacts {
            id: member.node.number(),
            seat: member.seat.to_string(),
            peer: member.address.clone(),
            incarnation: member.incarnation.to_string(),
        });
        Self {
            node,
            cluster_id: cluster.map(|id| id.to_string()),
            view: membership.view().number(),
            transitional: membership.is_transitional(),
            members: members.collect(),
        }
    }

    /// The members whose seat is `voter`, `observer` or `leaving`.
    #[must_use]
    pub fn seated(&self, seat: &str) -> Vec<u16> {
        self.members.iter().filter(|it| it.seat == seat).map(|it| it.id).collect()
    }

    /// The peer address of a member.
    #[must_use]
    pub fn address(&self, node: u16) -> Option<&str> {
        self.members.iter().find(|it| it.id == node).map(|it| &*it.peer)
    }

    /// Whether it follows an `earlier` one, and lacks the node that has told of that.
    #[must_use]
    pub fn has_dropped(&self, earlier: &Self) -> bool {
        self.cluster_id == earlier.cluster_id
            && self.view > earlier.view
            && self.address(earlier.node).is_none()
    }
}
