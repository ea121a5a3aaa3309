//! Measures the round trip to each peer, from the replies to heartbeats.
//!
//! The estimate is the shortest of the latest samples. A longer sample has waited for a paused
//! process or a busy processor, which says nothing about distance. If it counted, one pause would
//! slow down the next failover.

use alloc::collections::{BTreeMap, VecDeque};

use crate::base::{NodeId, RoundTrips, Span};
use crate::membership::Membership;
use crate::role::{Emit, Notice, Outputs, Tell};

/// The samples that count. The estimate follows a longer route after this many heartbeats.
const SAMPLES: usize = 8;

/// The round trips of one node to its peers.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Distances {
    samples: BTreeMap<NodeId, VecDeque<Span>>,
    /// What the replica and the host know.
    published: RoundTrips,
}

impl Distances {
    /// Records that `node` answered a heartbeat after `took`.
    pub(super) fn note(&mut self, node: NodeId, took: Span) {
        let samples = self.samples.entry(node).or_default();
        if samples.len() == SAMPLES {
            samples.pop_front();
        }
        samples.push_back(Span::from_millis(took.millis()));
    }

    /// Forgets the nodes that are no longer members.
    pub(super) fn enter(&mut self, membership: &Membership) {
        self.samples.retain(|&node, _| membership.is_member(node));
    }

    /// Tells the replica and the host if an estimate has changed.
    pub(super) fn publish(&mut self, out: &mut Outputs) {
        let current = self.round_trips();
        if current == self.published {
            return;
        }
        if current.longest().max(self.published.longest()) > Span::ZERO {
            out.tell(Tell::RoundTrips(current.clone()));
        }
        out.notify(Notice::RoundTrips(current.clone()));
        self.published = current;
    }

    /// The round trip to `node`; zero for this node, and for one that has never answered.
    pub(super) fn to(&self, node: NodeId) -> Span {
        self.samples.get(&node).and_then(|it| it.iter().copied().min()).unwrap_or(Span::ZERO)
    }

    /// The estimates for all peers that have answered.
    pub(super) fn round_trips(&self) -> RoundTrips {
        self.samples.keys().map(|&node| (node, self.to(node))).collect()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const PEER: NodeId = NodeId::new(2);

    #[test]
    fn a_pause_is_no_distance_and_a_longer_route_is() {
        let mut distances = Distances::default();
        distances.note(PEER, Span::from_millis(80));
        for _ in 1..SAMPLES {
            distances.note(PEER, Span::from_millis(300));
            assert_eq!(distances.to(PEER), Span::from_millis(80));
        }
        distances.note(PEER, Span::from_millis(310));
        assert_eq!(distances.to(PEER), Span::from_millis(300));
        distances.note(PEER, Span::from_nanos(900_000));
        assert_eq!(distances.to(PEER), Span::ZERO);
    }

    #[test]
    fn only_a_change_is_published() {
        let (mut distances, mut out) = (Distances::default(), Vec::new());
        for (took, outputs) in [(80, 2), (81, 0), (79, 2)] {
            distances.note(PEER, Span::from_millis(took));
            distances.publish(&mut out);
            assert_eq!(out.drain(..).count(), outputs);
        }
    }
}
