//! Changes of the membership: at most one in flight, each only once what was decided before is safe
//! in the view (M1, M3, M5, M6).

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Leader, Phase};
use crate::base::ids::{NodeId, Slot};
use crate::base::limits::PROMOTION_LAG_MAX;
use crate::base::time::Instant;
use crate::leader::health::Fault;
use crate::leader::leadership::{Changing, Lead, Leaving};
use crate::membership::change::{Change, ChangeRequest, Refusal, Verdict};
use crate::membership::{Membership, Tally};
use crate::role::output::{Event, Notice, Output, Reason};
use crate::wire::message::{Decision, HandOver, InForce, Message, P2aView, P2bView, Release};

impl Leader {
    /// Handles the host's wish for another membership; answers with [`Notice::ChangeAnswered`].
    pub fn handle_change(
        &mut self,
        now: Instant,
        ticket: u64,
        request: &ChangeRequest,
        out: &mut Vec<Output>,
    ) {
        match self.judge(now, request) {
            Ok(next) => self.begin_change(now, Some(ticket), next, out),
            Err(refusal) => {
                let verdict = Verdict::Refused(refusal);
                out.push(Output::Notify(Notice::ChangeAnswered { ticket, verdict }));
            }
        }
    }

    /// What would become of `request` if it were asked for now: the membership that would be
    /// proposed. For a `--dry-run`.
    ///
    /// # Errors
    /// The [`Refusal`].
    pub fn judge(&self, now: Instant, request: &ChangeRequest) -> Result<Membership, Refusal> {
        let lead = match &self.phase {
            Phase::Leading(lead) if lead.leaving.is_none() && lead.lease.is_held(now) => lead,
            Phase::Following | Phase::Scouting { .. } | Phase::Leading(_) => {
                let master = self.master(now).map(|ballot| ballot.node);
                return Err(Refusal::NotMaster {
                    master: master.filter(|&node| node != self.node),
                });
            }
        };
        let in_flight = lead.changing.is_some() && !mutant!(TwoChangesInFlight);
        if in_flight || lead.inherited.is_some() {
            return Err(Refusal::ChangeInFlight);
        }
        let in_force = self.membership.view();
        if request.view != in_force {
            return Err(Refusal::WrongView { in_force });
        }
        let next = self.membership.changed(&request.change)?;
        if !self.is_secured(lead) {
            return Err(Refusal::NotSettled);
        }
        self.newcomers(&next).try_for_each(|node| self.is_ready(now, lead, node))?;
        let moved = self.moved(&request.change);
        let counts = |node| moved != Some(node) && self.surroundings.is_present(now, node);
        // A vote more is no help while others are away: should the newcomer go again, as one does
        // that fails at each start, it would take the majority with it.
        let is_old = |node| self.membership.is_voter(node) || mutant!(VoteForPassersBy);
        let is_whole = next.voters().iter().all(|&node| counts(node));
        let counts = |node| counts(node) && (is_whole || is_old(node));
        if !next.is_quorum(counts) {
            if now < lead.adopted.after(self.timing.lease()) {
                // It may not have heard from everybody yet.
                return Err(Refusal::NotSettled);
            }
            let (voters, quorum) = (next.voters(), next.quorum());
            let present = voters.iter().filter(|&&node| counts(node)).count();
            let faulty = voters.iter().find_map(|&node| Some((node, self.fault(now, node)?)));
            return Err(Refusal::WouldLoseQuorum { present, quorum, faulty });
        }
        Ok(next)
    }

    /// A voter that may be out of reach afterwards: the others must do without it, to be able to
    /// correct its address. Of two, the master is all the others, and has looked for it there.
    fn moved(&self, change: &Change) -> Option<NodeId> {
        let Change::Readdress { node, .. } = change else { return None };
        Some(*node).filter(|_| self.membership.voters().len() > 2)
    }

    /// Those that get a vote with `next`.
    fn newcomers(&self, next: &Membership) -> impl Iterator<Item = NodeId> {
        next.voters().iter().copied().filter(|&node| !self.membership.is_voter(node))
    }

    /// M6: an observer gets a vote only when it holds what is decided, durably, and answers.
    fn is_ready(&self, now: Instant, lead: &Lead, node: NodeId) -> Result<(), Refusal> {
        if !self.surroundings.reaches(now, node) {
            return Err(Refusal::NotRunning { node });
        }
        let held = lead.held_by(node).unwrap_or(Slot::FIRST);
        // What this ballot decided lags behind where the leader learned slots from others.
        let decided = lead.decided().max(self.applied);
        let lacks = decided.distance_from(held);
        if lacks > PROMOTION_LAG_MAX && !mutant!(PromotedBehind) {
            return Err(Refusal::NotCaughtUp { node, held, decided });
        }
        self.fault(now, node).map_or(Ok(()), |fault| Err(Refusal::Faulty { node, fault }))
    }

    fn fault(&self, now: Instant, node: NodeId) -> Option<Fault> {
        let answers = self.surroundings.reaches(now, node);
        let absent = answers && !self.surroundings.is_present(now, node);
        self.surroundings.faults.of(now, node).filter(|_| absent).map(|(fault, _)| fault)
    }

    /// M3: what phase 1 found is applied here, and held by a majority of the voters.
    pub(super) fn is_secured(&self, lead: &Lead) -> bool {
        (self.applied >= lead.barrier || mutant!(ChangeBeforeHeld))
            && lead.is_secured(&self.membership)
    }

    /// Proposes what must come next of itself: what an earlier leader of the view left undecided,
    /// or the end of a transition. A master that is not part of it gives its lease up first (M5).
    pub(super) fn consider_changing(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Phase::Leading(lead) = &self.phase else {
            return;
        };
        if lead.changing.is_some() || lead.leaving.is_some() || !self.is_secured(lead) {
            return;
        }
        let Some(next) = self.due_change(lead) else {
            return;
        };
        if next.is_elector(self.node) || mutant!(RetiredKeepsLease) {
            self.begin_change(now, None, next, out);
            return;
        }
        let deadline = now.after(self.timing.heartbeat());
        self.begin_leaving(Leaving { deadline, to: None, retiring: true, asked: false }, out);
        self.finish_leaving(now, out);
    }

    fn due_change(&self, lead: &Lead) -> Option<Membership> {
        let end = || self.membership.is_transitional().then(|| self.membership.stabilised());
        lead.inherited.clone().or_else(end)
    }

    /// Ends the lease, and then proposes the membership without this node (M5).
    pub(super) fn retire_from_mastership(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Phase::Leading(lead) = &mut self.phase else {
            return;
        };
        if lead.changing.is_some() {
            return;
        }
        lead.lease.give_up();
        let ballot = lead.ballot;
        if let Some(leaving) = &mut lead.leaving {
            leaving.deadline = now.after(self.timing.lease());
        }
        let decision = Decision { ballot, decided: self.decided() };
        let to = self.membership.others(self.node);
        out.push(Output::Broadcast { to, message: Message::Decision(decision) });
        let to = self.membership.everyone().clone();
        let release = Release { ballot };
        out.push(Output::Broadcast { to, message: Message::Release(release) });
        let Phase::Leading(lead) = &self.phase else {
            return;
        };
        if let Some(next) = self.due_change(lead) {
            self.begin_change(now, None, next, out);
        }
    }

    fn begin_change(
        &mut self,
        now: Instant,
        ticket: Option<u64>,
        next: Membership,
        out: &mut Vec<Output>,
    ) {
        let secured = self.lead().is_some_and(|lead| self.is_secured(lead));
        let Phase::Leading(lead) = &mut self.phase else {
            return;
        };
        let may = self.membership.may_be_followed_by(&next);
        assert!(may, "M1: {next} does not follow {}", self.membership);
        assert!(secured, "M3: {next} before what {} recovered is held", lead.ballot);
        let others = lead.changing.is_some() && !mutant!(TwoChangesInFlight);
        assert!(!others, "M1: {next} beside another change");
        let stays = next.is_elector(self.node);
        let leased = lead.lease.end().is_some() && !mutant!(RetiredKeepsLease);
        assert!(stays || !leased, "M5: {next} while {} holds the lease", self.node);
        let ask_again_at = now.after(self.timing.retry());
        out.push(Output::Notify(Notice::Log(Event::Changing(next.clone()))));
        let accepts = Tally::default();
        lead.inherited = None;
        lead.changing = Some(Changing { ticket, next, accepts, ask_again_at, decided: false });
        self.ask_for_change(out);
    }

    /// Asks the voters that have not accepted.
    fn ask_for_change(&self, out: &mut Vec<Output>) {
        for &to in self.membership.voters().iter().filter(|&&to| to != self.node) {
            self.ask_one_for_change(to, out);
        }
        self.ask_self_for_change(out);
    }

    /// This node accepts last, when that makes a quorum: a master that is cut off leaves no trace
    /// of what it was asked for, which would come into force when nobody thinks of it any more.
    fn ask_self_for_change(&self, out: &mut Vec<Output>) {
        let accepted = |changing: &Changing, node| changing.accepts.contains(node);
        let last = self.lead().and_then(|lead| lead.changing.as_ref()).is_some_and(|changing| {
            self.membership.is_quorum(|node| node == self.node || accepted(changing, node))
        });
        if last && self.membership.is_voter(self.node) {
            self.ask_one_for_change(self.node, out);
        }
    }

    fn ask_one_for_change(&self, to: NodeId, out: &mut Vec<Output>) {
        let Some(lead) = self.lead() else {
            return;
        };
        let Some(changing) = lead.changing.as_ref().filter(|changing| !changing.decided) else {
            return;
        };
        if !changing.accepts.contains(to) {
            let record = changing.next.record().clone();
            let message = Message::P2aView(P2aView { ballot: lead.ballot, record });
            out.push(Output::Send { to, message });
        }
    }

    /// Handles the answer of an acceptor to the membership proposed (M1).
    pub fn handle_p2b_view(
        &mut self,
        now: Instant,
        from: NodeId,
        p2b: &P2bView,
        out: &mut Vec<Output>,
    ) {
        if p2b.promised > p2b.asked {
            self.handle_preempted(now, p2b.asked, p2b.promised, out);
            return;
        }
        let Phase::Leading(lead) = &mut self.phase else {
            return;
        };
        let asked = p2b.asked == lead.ballot && p2b.promised == p2b.asked;
        let Some(changing) = lead
            .changing
            .as_mut()
            .filter(|changing| asked && changing.next.view() == p2b.view && !changing.decided)
        else {
            return;
        };
        changing.accepts.add(&self.membership, from);
        if !changing.accepts.is_quorum(&self.membership) {
            if from != self.node {
                self.ask_self_for_change(out);
            }
            return;
        }
        changing.decided = true;
        let record = changing.next.record().clone();
        if let Some(ticket) = changing.ticket.take() {
            let verdict = Verdict::Decided(changing.next.clone());
            out.push(Output::Notify(Notice::ChangeAnswered { ticket, verdict }));
        }
        // Those that go are told too, and this node's acceptor, which tells this role when it is
        // durable.
        let all = self.membership.everyone().iter().chain(changing.next.everyone().iter());
        let all: BTreeSet<NodeId> = all.copied().collect();
        let to: Arc<[NodeId]> = all.into_iter().collect();
        out.push(Output::Broadcast { to, message: Message::InForce(InForce { record }) });
    }

    pub(super) fn ask_again_for_change(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Phase::Leading(lead) = &mut self.phase else {
            return;
        };
        let Some(changing) = lead.changing.as_mut().filter(|change| change.ask_again_at <= now)
        else {
            return;
        };
        changing.ask_again_at = now.after(self.timing.lease());
        self.ask_for_change(out);
    }

    /// Handles a membership that came into force. A master that is part of it goes on at once, with
    /// a ballot of the new view; one that is not hands over.
    pub fn handle_in_force(
        &mut self,
        now: Instant,
        membership: Membership,
        admitted: bool,
        out: &mut Vec<Output>,
    ) {
        let known = self.membership.view();
        assert!(membership.view() > known, "M4: {membership} comes after {known}");
        self.surroundings.enter(&membership);
        self.upgrade.waits_until = now.after(self.timing.patience());
        self.membership = membership;
        let before = core::mem::replace(&mut self.retired, !admitted);
        let elector = self.may_stand();
        match &self.phase {
            Phase::Following => {}
            Phase::Scouting { ballot, .. } => {
                out.push(Output::RetireScout(*ballot));
                self.phase = Phase::Following;
                if elector && now >= self.held_back_until {
                    self.scout(now, out);
                }
            }
            Phase::Leading(lead) => {
                let stays = elector && lead.leaving.is_none();
                if stays {
                    self.step_down(now, Reason::ViewChanged, out);
                    self.scout(now, out);
                } else {
                    self.hand_over_to_view(now, out);
                }
            }
        }
        if self.retired && !before {
            self.held_back_until = now;
            self.scout_at = None;
        }
        self.tell_mastership(now, out);
        self.consider_scouting(now, out);
    }

    /// A master that has no part in the new view asks the fittest of its voters to lead.
    fn hand_over_to_view(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Phase::Leading(lead) = &self.phase else {
            return;
        };
        let (ballot, to) = (lead.ballot, lead.leaving.and_then(|leaving| leaving.to));
        let fit = |node| self.membership.is_voter(node) && self.surroundings.is_well(now, node);
        let named = to.filter(|&node| fit(node));
        let successor = named.or_else(|| self.fittest_successor(now));
        let reason = if self.retired { Reason::Retired } else { Reason::ViewChanged };
        self.step_down(now, reason, out);
        if let Some(to) = successor.filter(|&to| to != self.node) {
            out.push(Output::Send { to, message: Message::HandOver(HandOver { ballot }) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{Ballot, Incarnation, View};
    use crate::base::time::LogTime;
    use crate::base::timing::Timing;
    use crate::leader::LeaderState;

    #[test]
    fn an_observer_is_measured_by_what_the_leader_learned_from_others_too() {
        let (now, observer) = (Instant::from_nanos(0), NodeId::new(4));
        let add = Change::AddObserver {
            wish: Some(observer),
            address: "a:1".into(),
            incarnation: Incarnation::new(4),
        };
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let membership = membership.changed(&add).unwrap();
        let ballot = Ballot { view: membership.view(), round: 1, node: NodeId::new(1) };
        let (log_time, applied) = (LogTime::ZERO, Slot::new(40));
        let (seed, feature_version) = (1, crate::wire::batch::FeatureVersion::FIRST);
        let state = LeaderState {
            ballot,
            applied,
            log_time,
            noted: None,
            seed,
            feature_version,
            state_lost: false,
        };
        let mut leader = Leader::new(ballot.node, membership, Timing::DEFAULT, state, now);
        leader.surroundings.note_round(1, now);
        leader.surroundings.note_ack(observer, 1);
        let mut lead = Lead::new(ballot, now, Slot::new(12), Slot::new(12));
        let (held, decided) = (Slot::new(12), applied);
        lead.note_held(observer, held);
        let refused = Err(Refusal::NotCaughtUp { node: observer, held, decided });
        assert_eq!(leader.is_ready(now, &lead, observer), refused);
        lead.note_held(observer, Slot::new(30));
        assert_eq!(leader.is_ready(now, &lead, observer), Ok(()));
    }
}
