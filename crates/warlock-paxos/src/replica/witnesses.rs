//! Collects the ballots of acceptors for a read that trusts no clock (L7).
//!
//! An acceptor is a *witness* of a read index if, after the read arrived, it had promised no higher
//! ballot than that of the index. `docs/internals/leases.md` proves that a quorum of them suffices.

use alloc::vec::Vec;

use crate::base::{Ballot, Instant, NodeId, Span};
use crate::membership::Membership;

#[derive(Clone, Copy, Debug, Hash)]
struct Report {
    node: NodeId,
    /// The acceptor's ballot was at most this.
    promised: Ballot,
    /// It came from the acceptor's node, and not by way of the master.
    is_direct: bool,
}

/// What the acceptors have reported since one read arrived.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Reports(Vec<Report>);

impl Reports {
    /// Records a report. Ballots only rise, so the first of each acceptor is the most useful.
    pub(super) fn add(&mut self, node: NodeId, promised: Ballot, is_direct: bool) {
        let report = Report { node, promised, is_direct };
        match self.0.iter_mut().find(|known| known.node == node) {
            Some(known) => known.promised = known.promised.min(promised),
            None => self.0.push(report),
        }
    }

    /// The witnesses of an index of `ballot`.
    pub(super) fn witnesses(&self, ballot: Ballot) -> impl Iterator<Item = NodeId> {
        let counts = move |it: &&Report| it.promised <= ballot || mutant!(HigherBallotConfirms);
        self.0.iter().filter(counts).map(|it| it.node)
    }

    /// Whether the witnesses are a quorum of the view of `ballot`.
    pub(super) fn confirm(&self, ballot: Ballot, membership: &Membership) -> bool {
        if mutant!(ObserverConfirms) {
            return self.witnesses(ballot).count() >= membership.quorum();
        }
        (membership.view() == ballot.view || mutant!(OtherViewConfirms))
            && membership.is_quorum(|node| self.witnesses(ballot).any(|it| it == node))
    }
}

/// Chooses the acceptors to poll: no more than a quorum, and those that answer first.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Panel {
    /// The acceptors whose direct answers have confirmed the last read.
    prompt: Vec<NodeId>,
    /// From then on the next read polls all voters, because others may have become faster.
    review_at: Option<Instant>,
}

impl Panel {
    /// Assumes that all voters answer.
    pub(super) fn of(membership: &Membership) -> Self {
        Self { prompt: membership.voters().to_vec(), review_at: None }
    }

    /// Records the reports that have confirmed a read.
    pub(super) fn note_confirmed(&mut self, reports: &Reports) {
        self.prompt.clear();
        self.prompt.extend(reports.0.iter().filter(|it| it.is_direct).map(|it| it.node));
    }

    /// Has the next read poll all voters.
    pub(super) const fn review(&mut self) {
        self.review_at = None;
    }

    /// Whether this node has lately reached a quorum by itself.
    pub(super) fn reaches_quorum(&self, membership: &Membership) -> bool {
        membership.is_quorum(|node| self.prompt.contains(&node))
    }

    /// The acceptors for a new read. Those of the reader and the master, in `free`, cost no message
    /// of their own. All voters are polled once in each `interval`.
    pub(super) fn choose(
        &mut self,
        (now, interval): (Instant, Span),
        free: [NodeId; 2],
        membership: &Membership,
    ) -> Vec<NodeId> {
        let is_free = |node: NodeId| free.contains(&node) && self.prompt.contains(&node);
        if membership.is_quorum(is_free) {
            return self.prompt.iter().copied().filter(|node| free.contains(node)).collect();
        }
        if self.reaches_quorum(membership) && self.review_at.is_some_and(|at| now < at) {
            return self.prompt.clone();
        }
        self.review_at = Some(now.after(interval));
        membership.voters().to_vec()
    }
}
