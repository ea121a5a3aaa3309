//! Decides whether this node may campaign, when, and with which ballot (P2, M4).

use super::LeaderState;
use super::priority::Precedence;
use crate::base::{Ballot, Instant, NodeId, Span, SplitMix64, Timing};
use crate::membership::Membership;

/// This node as a candidate in elections.
#[derive(Clone, Debug, Hash)]
pub(super) struct Candidacy {
    node: NodeId,
    /// The highest ballot seen, which the next own ballot exceeds.
    ballot_seen: Ballot,
    /// When to campaign; drawn when the conditions for an election began to hold.
    scout_at: Option<Instant>,
    /// The end of the back-off: another node is being elected, or this one has just left.
    waits_until: Instant,
    /// This node is not part of the membership in force (M4).
    retired: bool,
    /// This node may have forgotten its own ballots, and could use one twice.
    state_lost: bool,
}

impl Candidacy {
    pub(super) const fn new(
        node: NodeId,
        state: &LeaderState,
        retired: bool,
        now: Instant,
    ) -> Self {
        let LeaderState { ballot: ballot_seen, state_lost, .. } = *state;
        Self { node, ballot_seen, scout_at: None, waits_until: now, retired, state_lost }
    }

    /// Records a ballot to exceed. Ballots of unknown views are ignored: their nodes will send the
    /// membership in force, and if they are permanently gone the rest must still be able to elect.
    pub(super) fn note_ballot(&mut self, ballot: Ballot, membership: &Membership) {
        if ballot.view <= membership.view() || mutant!(HeardViewBars) {
            self.ballot_seen = self.ballot_seen.max(ballot);
        }
    }

    /// Records a promise of the local acceptor, which promises only once its state is complete.
    pub(super) fn note_promised(&mut self, ballot: Ballot, membership: &Membership) {
        self.state_lost = false;
        self.note_ballot(ballot, membership);
    }

    /// Records whether a new membership includes this node.
    pub(super) const fn note_admitted(&mut self, now: Instant, admitted: bool) {
        if !admitted && !self.retired {
            (self.waits_until, self.scout_at) = (now, None);
        }
        self.retired = !admitted;
    }

    /// Waits for the node that preempted this one: for `election`, and a random time.
    pub(super) fn back_off(
        &mut self,
        now: Instant,
        election: Span,
        timing: &Timing,
        random: &mut SplitMix64,
    ) {
        if !mutant!(NoBackOff) {
            let jitter = random.span_below(timing.heartbeat());
            self.waits_until = self.waits_until.max(now.after(election).after(jitter));
        }
    }

    /// Waits two lease periods, so that another node takes over.
    pub(super) const fn pause(&mut self, now: Instant, timing: &Timing) {
        self.waits_until = now.after(timing.lease()).after(timing.lease());
    }

    /// Shortens a wait that began under a longer lease.
    pub(super) fn limit_wait(&mut self, now: Instant, timing: &Timing) {
        self.waits_until = self.waits_until.min(now.after(timing.lease()).after(timing.lease()));
    }

    /// Whether to campaign now. There is a `precedence` while the conditions for an election hold.
    /// They must hold for a random time, so that candidates rarely collide.
    pub(super) fn is_due(
        &mut self,
        now: Instant,
        precedence: Option<Precedence>,
        timing: &Timing,
        random: &mut SplitMix64,
    ) -> bool {
        match (precedence, self.scout_at) {
            (None, _) => self.scout_at = None,
            (Some(_), Some(at)) => return now >= at,
            (Some(precedence), None) => {
                let most = if mutant!(NoBackOff) { Span::ZERO } else { timing.heartbeat() };
                let (least, spread) = match precedence {
                    Precedence::Equal => (Span::ZERO, most),
                    Precedence::First => (Span::ZERO, most.per_mille(250)),
                    Precedence::Later => (most.per_mille(500), most.per_mille(500)),
                };
                self.scout_at = Some(now.after(least).after(random.span_below(spread)));
            }
        }
        false
    }

    /// Takes a ballot that is higher than every ballot seen.
    pub(super) fn next_ballot(&mut self, membership: &Membership) -> Ballot {
        assert!(self.is_eligible(membership), "M4: {} scouts in {membership}", self.node);
        let ballot = self.ballot_seen.next_for(membership.view(), self.node);
        assert!(ballot > self.ballot_seen, "P2: scouting with {ballot} below {}", self.ballot_seen);
        (self.ballot_seen, self.scout_at) = (ballot, None);
        ballot
    }

    /// Whether this node's promise counts in the view in force.
    pub(super) fn is_eligible(&self, membership: &Membership) -> bool {
        let is_outdated = self.ballot_seen.view > membership.view();
        !self.retired && !self.state_lost && membership.is_elector(self.node) && !is_outdated
    }

    pub(super) fn is_waiting(&self, now: Instant) -> bool {
        now < self.waits_until
    }

    pub(super) const fn is_retired(&self) -> bool {
        self.retired
    }

    pub(super) const fn ballot_seen(&self) -> Ballot {
        self.ballot_seen
    }

    pub(super) const fn scout_at(&self) -> Option<Instant> {
        self.scout_at
    }
}
