//! Runs phase 2 for the next reconfiguration slot, as a commander does for a slot of the log (M1).

use alloc::collections::BTreeSet;

use crate::base::{Ballot, Instant, NodeId, View};
use crate::leader::Context;
use crate::membership::{Membership, MembershipRecord, Tally, Verdict};
use crate::role::{Emit, Event, Notice, Outputs};
use crate::wire::{InForce, Message, P2aView, Reconfiguration};

/// The one membership change that a ballot may propose.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Reconfigurer {
    ballot: Ballot,
    /// The membership that phase 1 found accepted. It must be proposed before any other.
    inherited: Option<Membership>,
    proposal: Option<ViewProposal>,
}

#[derive(Clone, Debug, Hash)]
struct ViewProposal {
    next: Membership,
    /// The host's ticket, until the request is answered.
    ticket: Option<u64>,
    accepts: Tally,
    retry_at: Instant,
    is_decided: bool,
}

impl Reconfigurer {
    /// `accepted` is what phase 1 found. It is dropped if no correct leader can have proposed it.
    pub(super) fn new(
        ballot: Ballot,
        accepted: Option<MembershipRecord>,
        in_force: &Membership,
    ) -> Self {
        let inherited = accepted.and_then(|record| Membership::from_record(record).ok());
        Self {
            ballot,
            inherited: inherited.filter(|next| in_force.may_be_followed_by(next)),
            proposal: None,
        }
    }

    pub(super) fn propose(
        &mut self,
        cx: &Context,
        now: Instant,
        ticket: Option<u64>,
        next: Membership,
        out: &mut Outputs,
    ) {
        let follows = cx.membership.may_be_followed_by(&next);
        assert!(follows, "M1: {next} does not follow {}", cx.membership);
        let is_alone = self.proposal.is_none() || mutant!(TwoChangesInFlight);
        assert!(is_alone, "M1: {next} beside another change");
        out.log(Event::Changing(next.clone()));
        let (accepts, retry_at) =
            (Tally::default(), now.after(cx.with_distance(now, cx.timing.retry(), 1)));
        self.inherited = None;
        self.proposal
            .insert(ViewProposal { next, ticket, accepts, retry_at, is_decided: false })
            .request_all(cx, self.ballot, out);
    }

    /// Counts an acceptor that accepted the membership for `view`. A quorum decides it.
    pub(in crate::leader) fn handle_accepted(
        &mut self,
        cx: &Context,
        from: NodeId,
        view: View,
        out: &mut Outputs,
    ) {
        let is_open = |it: &&mut ViewProposal| it.next.view() == view && !it.is_decided;
        let Some(proposal) = self.proposal.as_mut().filter(is_open) else { return };
        assert!(view == cx.membership.view().next(), "M1: {view} is proposed in {}", cx.membership);
        proposal.accepts.add(&cx.membership, from);
        if !proposal.accepts.is_quorum(&cx.membership) {
            if from != cx.node {
                proposal.request_own(cx, self.ballot, out);
            }
            return;
        }
        proposal.is_decided = true;
        if let Some(ticket) = proposal.ticket.take() {
            let verdict = Verdict::Decided(proposal.next.clone());
            out.notify(Notice::ChangeAnswered { ticket, verdict });
        }
        // Removed nodes are notified too. The local acceptor notifies the leader once the
        // membership is durable.
        let all = cx.membership.everyone().iter().chain(proposal.next.everyone().iter());
        let to = all.copied().collect::<BTreeSet<_>>().into_iter().collect();
        let record = proposal.next.record().clone();
        out.broadcast(to, Message::InForce(InForce { record }));
    }

    /// Repeats the request to the voters that have not accepted.
    pub(super) fn handle_timeout(&mut self, cx: &Context, now: Instant, out: &mut Outputs) {
        if let Some(proposal) = self.proposal.as_mut().filter(|it| it.retry_at <= now) {
            assert!(
                self.inherited.is_none(),
                "M1: {} passes over an accepted change",
                proposal.next
            );
            proposal.retry_at = now.after(cx.timing.lease());
            proposal.request_all(cx, self.ballot, out);
        }
    }

    /// Reports an unknown outcome for a request that is still open.
    pub(super) fn abandon(self, out: &mut Outputs) {
        if let Some(ticket) = self.proposal.and_then(|proposal| proposal.ticket) {
            out.notify(Notice::ChangeAnswered { ticket, verdict: Verdict::Unknown });
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.proposal.as_ref().map(|proposal| proposal.retry_at)
    }

    /// The membership that must follow without a request: the inherited one, or the stable one that
    /// ends a transition (M3).
    pub(super) fn due(&self, in_force: &Membership) -> Option<Membership> {
        self.inherited.clone().or_else(|| in_force.is_transitional().then(|| in_force.stabilised()))
    }

    pub(super) fn reconfiguration(&self) -> Option<Reconfiguration> {
        self.proposed()
            .map(|next| Reconfiguration { ballot: self.ballot, record: next.record().clone() })
    }

    pub(crate) fn proposed(&self) -> Option<&Membership> {
        self.proposal.as_ref().map(|proposal| &proposal.next)
    }

    pub(crate) const fn has_inherited(&self) -> bool {
        self.inherited.is_some()
    }
}

impl ViewProposal {
    fn request_all(&self, cx: &Context, ballot: Ballot, out: &mut Outputs) {
        for &to in cx.membership.voters().iter().filter(|&&to| to != cx.node) {
            self.request(to, ballot, out);
        }
        self.request_own(cx, ballot, out);
    }

    /// The local acceptor accepts last, when its vote completes a quorum. So an isolated master
    /// leaves no accepted change behind, which could come into force much later.
    fn request_own(&self, cx: &Context, ballot: Ballot, out: &mut Outputs) {
        let completes = cx.membership.is_quorum(|it| it == cx.node || self.accepts.contains(it));
        if completes && cx.membership.is_voter(cx.node) {
            self.request(cx.node, ballot, out);
        }
    }

    fn request(&self, to: NodeId, ballot: Ballot, out: &mut Outputs) {
        if !self.is_decided && !self.accepts.contains(to) {
            let message = Message::P2aView(P2aView { ballot, record: self.next.record().clone() });
            out.send(to, message);
        }
    }
}
