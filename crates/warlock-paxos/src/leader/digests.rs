//! Compares the digests of the replicas' states.
//!
//! All replicas compute the same state from the log, so their digests at a slot are equal unless a
//! node's memory is damaged. That node may be the master. The majority's digest is correct. Without
//! a majority, every state is unconfirmed.

use alloc::collections::BTreeMap;

use crate::base::limits::DIGESTS_KEPT;
use crate::base::{Fault, NodeId, Slot};
use crate::membership::Membership;

/// The recent digests of all nodes.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Digests {
    said: BTreeMap<NodeId, BTreeMap<Slot, u64>>,
    /// For each node, the newest slot at which it was judged, and at which it was last correct.
    judged: BTreeMap<NodeId, (Slot, Option<Slot>)>,
}

impl Digests {
    /// Records the digest of a node's state before `slot`.
    pub(super) fn note(&mut self, node: NodeId, slot: Slot, digest: u64) {
        let said = self.said.entry(node).or_default();
        if said.last_key_value().is_some_and(|(&last, _)| slot < last) {
            // The node has restarted and is computing its state again.
            self.forget(node);
        }
        let said = self.said.entry(node).or_default();
        said.insert(slot, digest);
        while said.len() > DIGESTS_KEPT {
            said.pop_first();
        }
    }

    /// Forgets the digests of a node whose state was replaced.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.said.remove(&node);
        self.judged.remove(&node);
    }

    /// The newest digest of `node`.
    pub(super) fn newest(&self, node: NodeId) -> Option<(Slot, u64)> {
        let (&slot, &digest) = self.said.get(&node)?.last_key_value()?;
        Some((slot, digest))
    }

    /// The newest slot before which the state of `node` matched the majority since its start.
    pub(super) fn right(&self, node: NodeId) -> Option<Slot> {
        self.judged.get(&node).and_then(|&(_, right)| right)
    }

    /// Whether three members or more, and all that there are, have a digest for the slot at which
    /// `node` was last judged. No digest is still to come that could confirm its state then.
    pub(super) fn is_final(&self, node: NodeId, membership: &Membership) -> bool {
        let Some((slot, _)) = self.judged.get(&node) else { return false };
        let has_said = |node| self.said.get(node).is_some_and(|said| said.contains_key(slot));
        membership.everyone().len() > 2 && membership.everyone().iter().all(has_said)
    }

    /// Judges each node that has a digest for `slot`, and yields its fault, if any. Yields nothing
    /// if the digests agree without being a quorum, and skips nodes that were judged at a later
    /// slot.
    pub(super) fn judge(
        &mut self,
        slot: Slot,
        membership: &Membership,
    ) -> impl Iterator<Item = (NodeId, Option<Fault>)> {
        let said = self.said.iter().filter(|(node, _)| membership.is_member(**node));
        let said = said.filter_map(|(&node, said)| Some((node, *said.get(&slot)?)));
        let said: BTreeMap<NodeId, u64> = said.collect();
        let mut counts = BTreeMap::new();
        for &digest in said.values() {
            *counts.entry(digest).or_insert(0_usize) += 1;
        }
        let (all, quorum) = (said.len(), membership.quorum());
        let convinces = |&(_, &count): &(&u64, &usize)| {
            (count >= quorum && 2 * count > all) || mutant!(AnyStateIsRight)
        };
        let right = counts.iter().find(convinces).map(|(&digest, _)| digest);
        let differ = counts.len() > 1;
        let judged = &mut self.judged;
        said.into_iter().filter_map(move |(node, digest)| {
            let known = judged.get(&node).copied();
            let is_news = known.is_none_or(|(newest, _)| newest <= slot);
            if !is_news || (right.is_none() && !differ) {
                return None;
            }
            let fault = match right {
                Some(right) if digest == right => None,
                Some(_) => Some(Fault::Contradicted),
                None => Some(Fault::InDoubt),
            };
            let was_right = known.and_then(|(_, right)| right);
            judged.insert(node, (slot, if fault.is_none() { Some(slot) } else { was_right }));
            Some((node, fault))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;
    use crate::base::View;

    const SLOT: Slot = Slot::new(9);

    /// The verdicts when nodes 1, 2 and so on report these digests.
    fn judged(voters: u16, digests: &[u64]) -> Vec<Option<Fault>> {
        let membership = Membership::new(View::new(1), (1..=voters).map(NodeId::new));
        let mut compared = Digests::default();
        for (node, &digest) in (1..).zip(digests) {
            compared.note(NodeId::new(node), SLOT, digest);
        }
        compared.judge(SLOT, &membership).map(|(_, fault)| fault).collect()
    }

    #[test]
    fn who_a_majority_contradicts_is_wrong_whoever_it_is() {
        let wrong = Some(Fault::Contradicted);
        assert_eq!(judged(3, &[5, 5, 5]), [None, None, None]);
        assert_eq!(judged(3, &[4, 5, 5]), [wrong, None, None]);
        assert_eq!(judged(3, &[5, 4, 5]), [None, wrong, None]);
        assert_eq!(judged(5, &[4, 5, 5, 6, 5]), [wrong, None, None, wrong, None]);
    }

    #[test]
    fn without_a_majority_nobody_is_right() {
        let doubt = Some(Fault::InDoubt);
        assert_eq!(judged(2, &[4, 5]), [doubt, doubt]);
        assert_eq!(judged(3, &[4, 5]), [doubt, doubt], "the third has not said anything");
        assert_eq!(judged(3, &[4, 5, 6]), [doubt, doubt, doubt]);
        assert_eq!(judged(5, &[4, 5, 5]), [doubt, doubt, doubt]);
    }

    #[test]
    fn a_doubt_is_final_when_all_have_spoken() {
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let mut compared = Digests::default();
        let finals = [(1, 4), (2, 5), (3, 6)].map(|(node, digest)| {
            compared.note(NodeId::new(node), SLOT, digest);
            compared.judge(SLOT, &membership).for_each(drop);
            compared.is_final(NodeId::new(1), &membership)
        });
        assert_eq!(finals, [false, false, true]);
    }

    #[test]
    fn who_is_alone_proves_nothing() {
        assert_eq!(judged(3, &[5]), []);
        assert_eq!(judged(5, &[5, 5]), []);
        assert_eq!(judged(1, &[5]), [None], "its own majority");
    }

    #[test]
    fn what_was_said_of_a_state_that_was_replaced_counts_no_more() {
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let mut compared = Digests::default();
        for (node, digest) in [(1, 5), (2, 5), (3, 4)] {
            compared.note(NodeId::new(node), SLOT, digest);
        }
        compared.forget(NodeId::new(3));
        let judged = compared.judge(SLOT, &membership).map(|(_, fault)| fault);
        assert_eq!(judged.collect::<Vec<_>>(), [None, None]);
    }

    #[test]
    fn a_node_that_computes_its_state_anew_is_judged_anew() {
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let mut compared = Digests::default();
        let mut say = |node, slot, digest| {
            compared.note(NodeId::new(node), Slot::new(slot), digest);
            let judged = compared.judge(Slot::new(slot), &membership);
            judged.filter(|(_, fault)| fault.is_some()).count()
        };
        say(1, 20, 5);
        say(2, 20, 5);
        assert_eq!(say(3, 20, 4), 1);
        say(1, 19, 7);
        assert_eq!(say(3, 19, 7), 0);
        assert_eq!(say(3, 20, 5), 0);
    }
}
