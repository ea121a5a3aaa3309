//! The commander: phase 2 for one slot under one ballot (PMMC 2.3).
//!
//! Duplicate replies, replies of non-voters, and replies for other pvalues never count (P4).

use alloc::vec::Vec;

use crate::base::{Ballot, Instant, NodeId, Slot, Span};
use crate::membership::{Membership, Tally};
use crate::role::{Emit, Outputs, Tell};
use crate::wire::{Batch, Message, P2a, P2b, PValue};

/// The largest factor by which the retry interval grows.
const RETRY_GROWTH_MAX: u64 = 4;

/// Phase 2 of one slot.
#[derive(Clone, Debug, Hash)]
pub struct Commander {
    ballot: Ballot,
    slot: Slot,
    batch: Batch,
    decided: Slot,
    membership: Membership,
    retry: Span,
    retry_max: Span,
    retry_at: Option<Instant>,
    accepts: Tally,
    done: bool,
    /// The holders of read leases, if the leader decides when the chosen slot is applied (R4).
    holders: Option<Vec<NodeId>>,
}

impl Commander {
    /// Creates a commander for `pvalue`, on a master that has decided and applied every slot below
    /// `decided`.
    #[must_use]
    pub fn new(pvalue: PValue, decided: Slot, membership: Membership, retry: Span) -> Self {
        let PValue { ballot, slot, batch } = pvalue;
        assert!(ballot.view == membership.view(), "P4: {ballot} proposes in {membership}");
        Self {
            ballot,
            slot,
            batch,
            decided,
            membership,
            retry,
            retry_max: retry.per_mille(1000 * RETRY_GROWTH_MAX),
            retry_at: None,
            accepts: Tally::default(),
            done: false,
            holders: None,
        }
    }

    /// Leaves it to the leader to pass the chosen slot to the replica, once `holders` have it.
    pub(crate) fn withhold(&mut self, holders: Vec<NodeId>) {
        self.holders = Some(holders);
    }

    /// The nodes that the slot waits for in addition to a quorum. They need the `P2a` at once.
    #[must_use]
    pub fn holders(&self) -> &[NodeId] {
        self.holders.as_deref().unwrap_or_default()
    }

    /// The ballot of the pvalue.
    #[must_use]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The slot of the pvalue.
    #[must_use]
    pub const fn slot(&self) -> Slot {
        self.slot
    }

    /// Sends `P2a` to every member, including observers. The host calls this once.
    pub fn start(&mut self, now: Instant, out: &mut Outputs) {
        self.retry_at = Some(now.after(self.retry));
        let to = self.membership.everyone().clone();
        out.broadcast(to, self.request());
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub const fn next_timeout(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Repeats `P2a` to the voters that have not accepted, in case request or reply was lost.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outputs) {
        if self.retry_at.is_none_or(|at| now < at) {
            return;
        }
        assert!(!self.done, "P4: the finished commander of {} retries", self.slot);
        // The interval grows, so that retries do not overload a slow disk. It is capped because
        // clients are waiting.
        self.retry_at = Some(now.after(self.retry));
        self.retry = self.retry.plus(self.retry).min(self.retry_max);
        for to in self.accepts.missing_voters(&self.membership) {
            out.send(to, self.request());
        }
    }

    /// Handles an acceptor's reply.
    pub fn handle_p2b(&mut self, from: NodeId, p2b: &P2b, out: &mut Outputs) {
        assert!(!self.done || self.retry_at.is_none(), "P4: a finished commander would retry");
        let other = p2b.asked != self.ballot && !mutant!(OldBallotAnswersCount);
        if other || p2b.slot != self.slot {
            return;
        }
        if p2b.promised > self.ballot && !mutant!(OldBallotAnswersCount) {
            if !self.done {
                self.finish();
                out.tell(Tell::Preempted { ballot: self.ballot, by: p2b.promised });
            }
            return;
        }
        if p2b.promised < self.ballot && !mutant!(OldBallotAnswersCount) {
            return;
        }
        let counted = self.accepts.add(&self.membership, from);
        if !counted && self.membership.is_elector(from) {
            return;
        }
        out.tell(Tell::Held { node: from, ballot: self.ballot, held: p2b.held });
        if !self.done && self.accepts.is_quorum(&self.membership) {
            self.finish();
            let Self { ballot, slot, .. } = *self;
            if self.holders.is_none() {
                let batch = self.batch.clone();
                out.tell(Tell::Chosen(PValue { ballot, slot, batch }));
            }
            out.tell(Tell::Accomplished { ballot, slot });
        }
    }

    fn request(&self) -> Message {
        let Self { ballot, slot, decided, .. } = *self;
        Message::P2a(P2a { ballot, slot, batch: self.batch.clone(), decided })
    }

    fn finish(&mut self) {
        assert!(!self.done, "P4: the commander of {} reports two outcomes", self.slot);
        self.done = true;
        self.retry_at = None;
    }
}
