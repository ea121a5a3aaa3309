//! State for nodes that enter or leave the cluster.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;
use warlock_node::JoinReply;
use warlock_paxos::{Membership, NodeId, View};

/// Join requests of other nodes that wait for the host's reply.
#[derive(Default)]
pub(super) struct PendingJoins {
    waiting: BTreeMap<u64, oneshot::Sender<JoinReply>>,
    last_ticket: u64,
}

impl PendingJoins {
    /// Returns the ticket of the new request.
    pub(super) fn insert(&mut self, reply: oneshot::Sender<JoinReply>) -> u64 {
        self.waiting.retain(|_, waiting| !waiting.is_closed());
        self.last_ticket += 1;
        self.waiting.insert(self.last_ticket, reply);
        self.last_ticket
    }

    pub(super) fn answer(&mut self, ticket: u64, reply: JoinReply) {
        if let Some(waiting) = self.waiting.remove(&ticket) {
            // A node that has stopped waiting asks again.
            let _ = waiting.send(reply);
        }
    }
}

/// Decides when a removed node may exit: once a quorum of the new membership is in that view.
/// Until then it may be the only node that knows the view, and the previous view needs its vote.
pub(super) struct Retirement {
    membership: Membership,
    informed: BTreeSet<NodeId>,
}

impl Retirement {
    pub(super) const fn new(membership: Membership) -> Self {
        Self { membership, informed: BTreeSet::new() }
    }

    /// Records the view of a peer. Returns the new membership if a quorum is now known to be in it.
    pub(super) fn note_view(&mut self, node: NodeId, view: Option<View>) -> Option<&Membership> {
        let is_new =
            view.is_none_or(|it| it >= self.membership.view()) && self.informed.insert(node);
        let is_done = is_new && self.membership.is_quorum(|node| self.informed.contains(&node));
        is_done.then_some(&self.membership)
    }
}
