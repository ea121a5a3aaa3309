//! The operator's wishes for the members, and which of them hold a read lease now.

use std::sync::Arc;

use warlock_paxos::{Instant, NodeId};
use warlock_store::access::{Placement, Wishes};

use super::Overview;
use crate::api::status::{NodePlacement, placed};

/// The wishes in the applied state, and what this node knows of read leases.
#[derive(Debug, Default)]
pub(super) struct Placements {
    wished: Arc<Placement>,
    /// The end of this node's read lease.
    own_lease: Option<Instant>,
}

impl Overview {
    /// Records the wishes in the applied state, and returns whether they have changed.
    pub(crate) fn note_placement(&mut self, wished: Arc<Placement>) -> bool {
        let has_changed = wished != self.placements.wished;
        self.placements.wished = wished;
        has_changed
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
        let holds = node == self.local && self.placements.own_lease.is_some_and(|end| now < end);
        NodePlacement { local_reads, read_lease: local_reads && (is_master || holds), priority }
    }
}
