//! Tracks how much of the log each node holds: accepted under this ballot, or recorded as decided.

use alloc::vec::Vec;

use crate::base::{NodeId, Slot};
use crate::membership::Membership;
use crate::wire::Ack;

/// For each node that has replied to this ballot, the slot below which it holds the whole log.
/// The nodes are in ascending order.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Replication(Vec<(NodeId, Slot)>);

impl Replication {
    /// Raises the position of `node`, and returns whether it rose.
    pub(super) fn note_held(&mut self, node: NodeId, held: Slot) -> bool {
        match self.0.binary_search_by_key(&node, |it| it.0) {
            Ok(place) if self.0[place].1 >= held => return false,
            Ok(place) => self.0[place].1 = held,
            Err(place) => self.0.insert(place, (node, held)),
        }
        true
    }

    /// Records the position in a heartbeat reply. It may fall only on a node that has just
    /// restarted, because an operator may have reset that node.
    pub(super) fn note_ack(&mut self, node: NodeId, ack: &Ack) {
        if ack.silent {
            self.0.retain(|it| it.0 != node);
        }
        self.note_held(node, ack.held);
    }

    pub(super) fn held_by(&self, node: NodeId) -> Option<Slot> {
        self.0.iter().find(|it| it.0 == node).map(|it| it.1)
    }

    /// Whether a majority of the voters holds every slot below `slot`.
    pub(super) fn quorum_holds(&self, slot: Slot, membership: &Membership) -> bool {
        membership.is_quorum(|node| self.held_by(node) >= Some(slot))
    }

    /// All positions, capped at `decided`: a later ballot may still replace the slots above it.
    pub(super) fn held_below(&self, decided: Slot) -> Vec<(NodeId, Slot)> {
        self.0.iter().map(|&(node, held)| (node, held.min(decided))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_only_rise_and_are_reported_as_far_as_they_are_decided() {
        let (mut replication, node) = (Replication::default(), NodeId::new(2));
        assert!(replication.note_held(node, Slot::new(11)));
        assert!(!replication.note_held(node, Slot::new(11)));
        assert!(!replication.note_held(node, Slot::new(9)));
        assert_eq!(replication.held_below(Slot::new(10)), [(node, Slot::new(10))]);
        assert_eq!(replication.held_below(Slot::new(12)), [(node, Slot::new(11))]);
    }
}
