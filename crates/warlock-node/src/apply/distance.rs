//! Estimates the round trips between nodes that a write of this node needs.

use std::collections::BTreeMap;

use warlock_paxos::{Membership, NodeId, Span};

/// The round trips to the peers that answer, without the queues that this node has caused.
#[derive(Debug, Default)]
pub(crate) struct Distance(BTreeMap<NodeId, Span>);

impl Distance {
    /// Takes the latest measurements. While this node sends much, none of them rises: windows
    /// follow the distance, and would otherwise grow with their own queue.
    pub(crate) fn note(&mut self, measured: impl Iterator<Item = (NodeId, Span)>, is_loaded: bool) {
        let before = std::mem::take(&mut self.0);
        let kept = |node| before.get(&node).copied().filter(|_| is_loaded);
        self.0 = measured.map(|(node, new)| (node, kept(node).unwrap_or(new).min(new))).collect();
    }

    /// The way to `master` and from there to a quorum, which is taken to be as far as from `local`.
    pub(crate) fn of_write(&self, local: NodeId, master: NodeId, membership: &Membership) -> Span {
        let reaches_quorum = |span: &Span| {
            let is_within = |node| self.0.get(&node).is_some_and(|it| it <= span);
            membership.is_quorum(|node| node == local || is_within(node))
        };
        let quorum = self.0.values().copied().chain([Span::ZERO]).filter(reaches_quorum).min();
        quorum.unwrap_or(Span::ZERO).plus(self.0.get(&master).copied().unwrap_or(Span::ZERO))
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::View;

    use super::*;

    #[test]
    fn a_write_goes_to_the_master_and_to_a_quorum_and_no_queue_counts() {
        let nodes = [1, 2, 3].map(NodeId::new);
        let (membership, mut distance) =
            (Membership::new(View::new(1), nodes), Distance::default());
        for (measured, is_loaded, expected) in [
            ([30, 80], false, [30, 60, 110]),
            ([90, 70], true, [30, 60, 100]),
            ([90, 70], false, [70, 160, 140]),
        ] {
            let measured = nodes[1..].iter().copied().zip(measured.map(Span::from_millis));
            distance.note(measured, is_loaded);
            let found = nodes.map(|master| distance.of_write(nodes[0], master, &membership));
            assert_eq!(found.map(Span::millis), expected);
        }
    }
}
