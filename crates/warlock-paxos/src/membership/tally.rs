//! Counts the replies to one request until they are a quorum (P4, M2).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::Membership;
use crate::base::ids::NodeId;

/// Which voters answered one question. Answers of others, and second answers, never count (P4).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Tally {
    answered: BTreeSet<NodeId>,
}

impl Tally {
    /// Counts `node` if its answer counts and it has not answered yet; says whether it counted.
    pub fn add(&mut self, membership: &Membership, node: NodeId) -> bool {
        let counted = match mutant!(DuplicateAnswersCount) && self.contains(node) {
            false => node,
            true => self.missing(membership).first().copied().unwrap_or(node),
        };
        let counts = membership.is_elector(node) || mutant!(ObserverCounts);
        counts && self.answered.insert(counted)
    }

    /// Whether a majority of the voters answered: enough to choose, and for the lease.
    #[must_use]
    pub fn is_quorum(&self, membership: &Membership) -> bool {
        if mutant!(ObserverCounts) {
            return self.answered.len() >= membership.quorum();
        }
        membership.is_quorum(|node| self.contains(node))
    }

    /// Whether enough answered for an election: in a transitional view also a majority of the
    /// previous voters (M2).
    #[must_use]
    pub fn is_election_quorum(&self, membership: &Membership) -> bool {
        self.is_quorum(membership) && membership.is_election_quorum(|node| self.contains(node))
    }

    /// Whether `node` was counted.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.answered.contains(&node)
    }

    /// Whether everybody whose promise counts answered.
    #[must_use]
    pub fn is_complete(&self, membership: &Membership) -> bool {
        membership.electors().iter().all(|&elector| self.contains(elector))
    }

    /// Those whose promise counts and that have not answered.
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
