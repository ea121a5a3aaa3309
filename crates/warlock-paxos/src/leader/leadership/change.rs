//! Decides whether and when a membership change may be proposed (M1, M3, M5, M6).

use super::Leadership;
use crate::base::limits::PROMOTION_LAG_MAX;
use crate::base::{Fault, Instant, NodeId, Slot};
use crate::leader::Context;
use crate::membership::{Change, ChangeRequest, Membership, Refusal};
use crate::role::Outputs;

impl Leadership {
    /// Proposes `next`. `ticket` identifies the host's request, if there is one.
    pub(in crate::leader) fn begin_change(
        &mut self,
        cx: &Context,
        now: Instant,
        ticket: Option<u64>,
        next: Membership,
        out: &mut Outputs,
    ) {
        assert!(self.is_secured(cx), "M3: {next} before what {} recovered is held", self.ballot);
        let leased = self.lease.end().is_some() && !mutant!(RetiredKeepsLease);
        assert!(
            next.is_elector(cx.node) || !leased,
            "M5: {next} while {} holds the lease",
            cx.node
        );
        self.reconfigurer.propose(cx, now, ticket, next, out);
    }

    /// Proposes the change that is due without a request, if there is one. A master that is not
    /// part of it gives up its lease first (M5).
    pub(super) fn consider_change(&mut self, cx: &Context, now: Instant, out: &mut Outputs) {
        if self.reconfigurer.proposed().is_some() || self.is_leaving() {
            return;
        }
        let due = self.reconfigurer.due(&cx.membership);
        let Some(next) = due.filter(|_| self.is_secured(cx)) else { return };
        if next.is_elector(cx.node) || mutant!(RetiredKeepsLease) {
            self.begin_change(cx, now, None, next, out);
        } else {
            self.begin_retiring(cx, now, out);
        }
    }

    /// Returns the membership that `request` leads to, or why the master refuses it.
    pub(in crate::leader) fn judge(
        &self,
        cx: &Context,
        now: Instant,
        request: &ChangeRequest,
    ) -> Result<Membership, Refusal> {
        let in_flight = self.reconfigurer.proposed().is_some() && !mutant!(TwoChangesInFlight);
        if in_flight || self.reconfigurer.has_inherited() {
            return Err(Refusal::ChangeInFlight);
        }
        let in_force = cx.membership.view();
        if request.view != in_force {
            return Err(Refusal::WrongView { in_force });
        }
        let next = cx.membership.changed(&request.change)?;
        if !self.is_secured(cx) {
            return Err(Refusal::NotSettled);
        }
        let mut promoted = next.voters().iter().filter(|&&node| !cx.membership.is_voter(node));
        promoted.try_for_each(|&node| self.is_ready(cx, now, node))?;
        let moved = moved_voter(&request.change, &cx.membership);
        let counts = |node| moved != Some(node) && cx.is_present(now, node);
        // A new voter does not count while others are absent. If it failed again, as a node does
        // that crashes at every start, the quorum would be lost.
        let is_old = |node| cx.membership.is_voter(node) || mutant!(VoteForPassersBy);
        let is_whole = next.voters().iter().all(|&node| counts(node));
        let counts = |node| counts(node) && (is_whole || is_old(node));
        if next.is_quorum(counts) {
            return Ok(next);
        }
        if now < self.adopted_at.after(cx.with_distance(now, cx.timing.lease(), 1)) {
            // A new master may not have heard from every node yet.
            return Err(Refusal::NotSettled);
        }
        let (voters, quorum) = (next.voters(), next.quorum());
        let present = voters.iter().filter(|&&node| counts(node)).count();
        let faulty = voters.iter().find_map(|&node| Some((node, disabling_fault(cx, now, node)?)));
        Err(Refusal::WouldLoseQuorum { present, quorum, faulty })
    }

    /// Whether the election is secured (M3), and no membership change is under way.
    pub(in crate::leader) fn is_settled(&self, cx: &Context) -> bool {
        let is_changing = self.reconfigurer.proposed().is_some()
            || self.reconfigurer.has_inherited()
            || cx.membership.is_transitional();
        !is_changing && self.is_secured(cx)
    }

    /// M3: every slot below the barrier is applied here and held by a majority of the voters.
    pub(super) fn is_secured(&self, cx: &Context) -> bool {
        (self.is_recovered(cx) && self.replication.quorum_holds(self.barrier, &cx.membership))
            || mutant!(ChangeBeforeHeld)
    }

    /// The watermark by which an observer is judged: what it has had time to confirm (M6).
    pub(in crate::leader) fn promotion_goal(
        &self,
        cx: &Context,
        now: Instant,
        node: NodeId,
    ) -> Slot {
        let earlier = self.history.before(now, cx.detector.distances.to(node));
        earlier.unwrap_or_else(|| self.known_decided(cx))
    }

    pub(super) fn note_history(&mut self, cx: &Context, now: Instant) {
        let farthest = cx.detector.distances.round_trips().longest();
        self.history.note(now, self.known_decided(cx), farthest);
    }

    /// The window lags behind if this node has learned slots from its peers.
    fn known_decided(&self, cx: &Context) -> Slot {
        self.window.decided().max(cx.progress.applied())
    }

    /// M6: an observer gets a vote only if it responds and durably holds nearly all decided slots.
    fn is_ready(&self, cx: &Context, now: Instant, node: NodeId) -> Result<(), Refusal> {
        if !cx.detector.reaches(now, node) {
            return Err(Refusal::NotRunning { node });
        }
        let held = self.replication.held_by(node).unwrap_or(Slot::FIRST);
        let decided = self.promotion_goal(cx, now, node);
        if decided.distance_from(held) > PROMOTION_LAG_MAX && !mutant!(PromotedBehind) {
            return Err(Refusal::NotCaughtUp { node, held, decided });
        }
        disabling_fault(cx, now, node).map_or(Ok(()), |fault| Err(Refusal::Faulty { node, fault }))
    }
}

/// The node that `change` may make unreachable. The others must be a quorum without it, so that
/// they can correct its address. That is impossible with two voters; there the master has already
/// probed the new address.
fn moved_voter(change: &Change, membership: &Membership) -> Option<NodeId> {
    let Change::Readdress { node, .. } = change else { return None };
    (membership.voters().len() > 2).then_some(*node)
}

/// The fault for which `node` counts as absent although it answers heartbeats.
fn disabling_fault(cx: &Context, now: Instant, node: NodeId) -> Option<Fault> {
    let is_disabled = cx.detector.reaches(now, node) && !cx.is_present(now, node);
    cx.health.fault(now, node).filter(|_| is_disabled).map(|(fault, _)| fault)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{Ballot, Incarnation, LogTime, Timing, View};
    use crate::leader::{Leader, LeaderState};
    use crate::role::Adopted;
    use alloc::vec::Vec;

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
        let (seed, feature_version) = (1, crate::wire::FeatureVersion::FIRST);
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
        let cx = &mut leader.context;
        cx.detector.note_round(1, now);
        cx.detector.note_ack(now, observer, 1);
        let adopted = Adopted {
            ballot,
            decided: Slot::new(12),
            pvalues: Vec::new(),
            log_time: None,
            informant: ballot.node,
            reconfiguration: None,
            holders: alloc::collections::BTreeMap::new(),
        };
        let mut lead = Leadership::begin(cx, now, &adopted, &mut Vec::new());
        let (held, decided) = (Slot::new(12), applied);
        lead.replication.note_held(observer, held);
        let refused = Err(Refusal::NotCaughtUp { node: observer, held, decided });
        assert_eq!(lead.is_ready(cx, now, observer), refused);
        lead.replication.note_held(observer, Slot::new(30));
        assert_eq!(lead.is_ready(cx, now, observer), Ok(()));
    }
}
