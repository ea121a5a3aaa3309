//! The operator's wishes for the members, and which of them hold a read lease now.

use std::sync::Arc;

use warlock_paxos::{Instant, NodeId};
use warlock_store::access::{Placement, Wishes};

use super::Overview;
use crate::status::{NodePlacement, placed};

/// The wishes in the applied state, and what this node knows of read leases.
#[derive(Debug, Default)]
pub(super) struct Placements {
    wished: Arc<Placement>,
    /// The nodes that have a read lease, as the master reports them.
    granted: Vec<NodeId>,
}

impl Overview {
    /// Records the wishes in the applied state, and returns whether they have changed.
    pub(crate) fn note_placement(&mut self, wished: Arc<Placement>) -> bool {
        let has_changed = wished != self.placements.wished;
        self.placements.wished = wished;
        has_changed
    }

    pub(crate) fn note_holders(&mut self, granted: Vec<NodeId>) {
        self.placements.granted = granted;
    }

    /// Whether there are wishes for any node, member or not.
    pub(crate) fn has_placement(&self) -> bool {
        self.placements.wished.nodes().next().is_some()
    }

    /// The wishes for a node; none unless it is a member.
    pub(crate) fn wishes(&self, node: NodeId) -> Wishes {
        let member = self.membership.member(node);
        member.map(|it| self.placements.wished.of(placed(it))).unwrap_or_default()
    }

    pub(super) fn placement(&self, now: Instant, node: NodeId) -> NodePlacement {
        let Wishes { local_reads, priority } = self.wishes(node);
        let is_master = self.master.is_some_and(|ballot| ballot.node == node);
        let holds = self.placements.granted.contains(&node) && self.answers(now, node);
        NodePlacement { local_reads, read_lease: local_reads && (is_master || holds), priority }
    }
}
