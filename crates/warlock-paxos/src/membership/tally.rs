//! Counts the replies to one request until they are a quorum (P4, M2).

use alloc::vec::Vec;

use super::Membership;
use crate::base::NodeId;

/// The nodes that have answered one request. Duplicate replies and replies of non-electors never
/// count (P4).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Tally {
    /// In ascending order.
    answered: Vec<NodeId>,
}

impl Tally {
    /// Counts `node` if it is an elector and has not answered yet. Returns whether it counted.
    pub fn add(&mut self, membership: &Membership, node: NodeId) -> bool {
        let counted = match mutant!(DuplicateAnswersCount) && self.contains(node) {
            false => node,
            true => self.missing(membership).first().copied().unwrap_or(node),
        };
        let counts = membership.is_elector(node) || mutant!(ObserverCounts);
        let place = self.answered.binary_search(&counted).err().filter(|_| counts);
        place.inspect(|place| self.answered.insert(*place, counted)).is_some()
    }

    /// Whether a majority of the voters has answered, which chooses a value or grants the lease.
    #[must_use]
    pub fn is_quorum(&self, membership: &Membership) -> bool {
        if mutant!(ObserverCounts) {
            return self.answered.len() >= membership.quorum();
        }
        membership.is_quorum(|node| self.contains(node))
    }

    /// Whether the replies elect a master. In a transition that needs a majority of the previous
    /// voters too (M2).
    #[must_use]
    pub fn is_election_quorum(&self, membership: &Membership) -> bool {
        self.is_quorum(membership) && membership.is_election_quorum(|node| self.contains(node))
    }

    /// Whether `node` was counted.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.answered.contains(&node)
    }

    /// Whether every elector has answered.
    #[must_use]
    pub fn is_complete(&self, membership: &Membership) -> bool {
        membership.electors().iter().all(|&elector| self.contains(elector))
    }

    /// The electors that have not answered.
    #[must_use]
    pub fn missing(&self, membership: &Membership) -> Vec<NodeId> {
        membership.electors().iter().copied().filter(|&node| !self.contains(node)).collect()
    }

    /// The voters that have not answered.
    #[must_use]
    pub fn missing_voters(&self, membership: &Membership) -> Vec<NodeId> {
        membership.voters().iter().copied().filter(|&voter| !self.contains(voter)).collect()
    }
}
