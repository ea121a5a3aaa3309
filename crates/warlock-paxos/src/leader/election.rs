//! The transitions between the leader's phases: elections, stepping down and leadership transfer.
//!
//! Elections follow the ballot leader election of OmniPaxos. A node campaigns only if it is
//! connected to a quorum and neither it nor any node that it hears sees a master. So a partly
//! connected node never deposes a working master, the two ends of a chain do not depose each other
//! forever, and a cluster does not wait for a master that has lost its quorum.

use alloc::boxed::Box;
use core::cmp::Reverse;

use super::leadership::Leadership;
use super::{Leader, Phase};
use crate::base::{Ballot, Fault, Instant, NodeId, Slot};
use crate::membership::Membership;
use crate::role::{Adopted, Emit, Event, Notice, Output, Outputs, Reason, Scout};
use crate::wire::{HandOver, Message, Release, Standing};

impl Leader {
    /// Handles a closed connection, which is a hint that `node` is down.
    pub fn handle_peer_down(&mut self, now: Instant, node: NodeId, out: &mut Outputs) {
        let master = self.master(now).filter(|it| it.node == node && mutant!(ClosedIsDead));
        master.into_iter().for_each(|ballot| self.handle_death(now, ballot, out));
        self.note_down(node);
        self.context.clocks.note_wall_clock(now, node, None);
        self.reconsider_master(now, out);
        self.assert_ballot();
    }

    /// Handles the proof that the process which led with `ballot` has exited. It named no
    /// successor, so the fit voter with the highest priority and then the lowest id campaigns (L6).
    pub fn handle_death(&mut self, now: Instant, ballot: Ballot, out: &mut Outputs) {
        self.note_down(ballot.node);
        self.context.detector.note_released(ballot);
        let cx = &self.context;
        let is_fit = |&&node: &&NodeId| {
            (node == cx.node || cx.detector.may_promise(node)) && cx.is_healthy(now, node)
        };
        let order = |&&node: &&NodeId| (Reverse(cx.priorities.rank(now, node)), node);
        let fit = cx.membership.voters().iter().filter(is_fit);
        let is_successor = fit.min_by_key(order) == Some(&cx.node);
        if is_successor && cx.detector.is_quorum_connected(now, &cx.membership) {
            self.handle_hand_over(now, &HandOver { ballot }, out);
        } else {
            out.send(cx.node, Message::Release(Release { ballot }));
            self.reconsider_master(now, out);
        }
        let followed = self.context.detector.master(now).map(|(master, _)| master);
        assert!(followed != Some(ballot), "L6: the dead master of {ballot} is still followed");
    }

    /// Handles a leaving master's request that this node lead next (L5).
    pub fn handle_hand_over(&mut self, now: Instant, ask: &HandOver, out: &mut Outputs) {
        let cx = &mut self.context;
        cx.detector.note_released(ask.ballot);
        cx.candidacy.note_ballot(ask.ballot, &cx.membership);
        // The release precedes the `P1a` on each connection, so that no grant refuses the latter.
        let message = Message::Release(Release { ballot: ask.ballot });
        out.broadcast(cx.membership.electors().clone(), message);
        self.publish_mastership(now, out);
        if self.can_campaign(now) && !self.context.detector.any_sees_master(now) {
            self.scout(now, out);
        }
        self.assert_ballot();
    }

    /// Handles the host's request to give up leadership (L5).
    ///
    /// A master stops serving, waits for its slots in flight, releases the lease and asks a
    /// successor to lead: `to`, or else the best voter by priority and by its log. Answers with
    /// [`Notice::HandedOver`] once the successor leads, or after a lease period and an election.
    pub fn handle_leave(&mut self, now: Instant, to: Option<NodeId>, out: &mut Outputs) {
        self.context.candidacy.pause(now, &self.context.timing);
        if self.leadership().is_some() {
            self.lead(now, out, |lead, cx, out| lead.leave(cx, now, to, out));
        } else {
            self.stop_scouting(out);
            out.notify(Notice::HandedOver);
        }
        assert!(self.serves_until().is_none(), "L5: a leaving node still serves reads");
    }

    /// Handles the local acceptor's report that it promised `ballot` or accepted under it.
    pub(super) fn handle_promised(&mut self, now: Instant, ballot: Ballot, out: &mut Outputs) {
        let cx = &mut self.context;
        cx.candidacy.note_promised(ballot, &cx.membership);
        if ballot.node == cx.node {
            return;
        }
        self.back_off(now);
        if self.ballot().is_some_and(|own| own < ballot) && !self.stop_scouting(out) {
            self.yield_to(now, ballot, out);
        }
        let outbids = self.ballot().is_none_or(|own| own > ballot);
        assert!(outbids, "P2: the leader keeps a ballot below its acceptor's promise {ballot}");
    }

    /// Gives a scout that still receives parts of a promise more time. A rival ballot would make
    /// the transfer start again.
    pub(super) fn handle_collecting(&mut self, now: Instant, ballot: Ballot) {
        let cx = &mut self.context;
        if let Phase::Scouting { ballot: own, give_up } = &mut self.phase
            && *own == ballot
        {
            assert!(ballot.node == cx.node, "P2: {} scouts with {ballot}", cx.node);
            *give_up = (*give_up).max(now.after(cx.timing.lease()).after(cx.timing.lease()));
        } else if ballot.node != cx.node {
            cx.candidacy.pause(now, &cx.timing);
        }
    }

    /// Handles the completion of phase 1.
    pub(super) fn handle_adopted(&mut self, now: Instant, adopted: &Adopted, out: &mut Outputs) {
        let ballot = adopted.ballot;
        if self.scouts_with() != Some(ballot) {
            return;
        }
        let is_elector = self.context.membership.is_elector(self.context.node);
        assert!(is_elector, "M4: {ballot} is adopted by a node without a vote");
        out.push(Output::RetireScout(ballot));
        self.phase =
            Phase::Leading(Box::new(Leadership::begin(&mut self.context, now, adopted, out)));
        self.send_heartbeats(now, out);
    }

    /// Handles the refusal of `ballot` by an acceptor that has promised the higher ballot `by`.
    pub(super) fn handle_preempted(
        &mut self,
        now: Instant,
        ballot: Ballot,
        by: Ballot,
        out: &mut Outputs,
    ) {
        assert!(by > ballot, "P2: {ballot} preempted by the lower {by}");
        self.context.candidacy.note_ballot(by, &self.context.membership);
        if self.ballot() != Some(ballot) {
            return;
        }
        if self.stop_scouting(out) {
            self.back_off(now);
        } else {
            self.yield_to(now, by, out);
        }
        assert!(self.ballot() != Some(ballot), "P2: the preempted {ballot} is still in use");
    }

    /// Handles a membership that has come into force. A master that is part of it campaigns at once
    /// with a ballot of the new view. Any other master asks the fittest voter to lead.
    pub(super) fn handle_in_force(
        &mut self,
        now: Instant,
        membership: Membership,
        admitted: bool,
        out: &mut Outputs,
    ) {
        let cx = &mut self.context;
        let known = cx.membership.view();
        assert!(membership.view() > known, "M4: {membership} comes after {known}");
        cx.detector.enter(&membership);
        cx.upgrade.wait_until(now.after(cx.timing.patience()));
        cx.candidacy.note_admitted(now, admitted);
        cx.membership = membership;
        let is_eligible = cx.candidacy.is_eligible(&cx.membership);
        match self.leadership() {
            Some(lead) if is_eligible && !lead.is_leaving() => {
                self.step_down(now, Reason::ViewChanged, out);
                self.scout(now, out);
            }
            Some(lead) => {
                let (ballot, successor) =
                    (lead.ballot(), lead.successor_in_view(&self.context, now));
                let reason = if admitted { Reason::ViewChanged } else { Reason::Retired };
                self.step_down(now, reason, out);
                let message = Message::HandOver(HandOver { ballot });
                out.extend(successor.map(|to| Output::Send { to, message }));
            }
            None => {
                let was_scouting = self.stop_scouting(out);
                if was_scouting && is_eligible && !self.context.candidacy.is_waiting(now) {
                    self.scout(now, out);
                }
            }
        }
        self.publish_mastership(now, out);
        self.consider_scouting(now, out);
        assert!(admitted || self.ballot().is_none(), "M4: a retired node campaigns or leads");
    }

    /// Ends an election that takes too long, or a leadership that makes no progress.
    pub(super) fn check_deadlines(&mut self, now: Instant, out: &mut Outputs) {
        if matches!(self.phase, Phase::Scouting { give_up, .. } if now >= give_up) {
            self.stop_scouting(out);
            self.back_off(now);
        }
        self.lead(now, out, |lead, cx, _| lead.check_deadlines(cx, now));
    }

    /// Starts an election once the conditions for it have held for a random time.
    pub(super) fn consider_scouting(&mut self, now: Instant, out: &mut Outputs) {
        let cx = &self.context;
        let is_new = cx.progress.applied() == Slot::FIRST;
        let may = self.can_campaign(now)
            && !cx.candidacy.is_waiting(now)
            && !(is_new && cx.upgrade.waits(now, cx.detector.supports(now)))
            && cx.standing(now, None) == Standing::NoMaster
            && (mutant!(YieldToAnyHigher) || !cx.detector.any_sees_master(now))
            && !(mutant!(OnlyWhenSilent)
                && cx.detector.hears(now, cx.candidacy.ballot_seen().node))
            && cx.detector.is_quorum_connected(now, &cx.membership);
        let precedence = may.then(|| cx.precedence(now));
        let cx = &mut self.context;
        if cx.candidacy.is_due(now, precedence, &cx.timing, &mut cx.random) {
            self.scout(now, out);
        }
    }

    /// Ends phase 1 if it is running, and returns whether it was.
    pub(super) fn stop_scouting(&mut self, out: &mut Outputs) -> bool {
        let Some(ballot) = self.scouts_with() else { return false };
        out.push(Output::RetireScout(ballot));
        self.phase = Phase::Following;
        true
    }

    pub(super) fn back_off(&mut self, now: Instant) {
        let cx = &mut self.context;
        let election = cx.with_distance(now, cx.timing.patience(), 1);
        cx.candidacy.back_off(now, election, &cx.timing, &mut cx.random);
    }

    /// Ends the leadership and announces it.
    pub(super) fn step_down(&mut self, now: Instant, reason: Reason, out: &mut Outputs) {
        let Phase::Leading(lead) = core::mem::replace(&mut self.phase, Phase::Following) else {
            panic!("L5: a node that does not lead steps down: {reason}");
        };
        let (cx, host_waits) = (&mut self.context, lead.is_transfer_requested());
        cx.detector.note_released(lead.ballot());
        cx.priorities.restart();
        lead.end(cx, reason, out);
        if matches!(reason, Reason::RecoveryStalled | Reason::DiskStalled) {
            cx.candidacy.pause(now, &cx.timing);
        }
        self.publish_mastership(now, out);
        self.send_heartbeats(now, out);
        if host_waits && reason != Reason::HandedOver {
            out.notify(Notice::HandedOver);
        }
    }

    /// Completes a leadership transfer: releases the lease first, then starts the successor (L5).
    pub(super) fn hand_over(
        &mut self,
        now: Instant,
        successor: Option<NodeId>,
        is_requested: bool,
        out: &mut Outputs,
    ) {
        let ballot = self.leads().expect("L5: only a master hands over");
        self.step_down(now, Reason::HandedOver, out);
        if let Some(to) = successor {
            out.send(to, Message::HandOver(HandOver { ballot }));
            let wait = self.context.with_distance(now, self.context.timing.lease(), 2);
            self.handed_over = is_requested.then(|| (ballot, now.after(wait)));
        } else if is_requested {
            out.notify(Notice::HandedOver);
        }
    }

    /// Lets the host exit once a successor leads, or after a deadline. Until then the successor may
    /// need this node's promise, because another node may be silent after a restart (L2).
    pub(super) fn await_successor(&mut self, now: Instant, out: &mut Outputs) {
        let Some((ballot, deadline)) = self.handed_over else { return };
        let succeeded = self.context.detector.master(now).is_some_and(|(known, _)| known > ballot);
        if succeeded || now >= deadline {
            self.handed_over = None;
            out.notify(Notice::HandedOver);
        }
    }

    /// Whether this node follows, is eligible, and has a disk that can record its own promise.
    fn can_campaign(&self, now: Instant) -> bool {
        let cx = &self.context;
        matches!(self.phase, Phase::Following)
            && cx.candidacy.is_eligible(&cx.membership)
            && cx.health.fault(now, cx.node).is_none_or(|(fault, _)| fault != Fault::Disk)
    }

    /// Starts phase 1 with a new ballot.
    fn scout(&mut self, now: Instant, out: &mut Outputs) {
        assert!(self.ballot().is_none(), "P4: a leader would have two ballots at once");
        let cx = &mut self.context;
        let (ballot, lease) = (cx.candidacy.next_ballot(&cx.membership), cx.timing.lease());
        let give_up = now.after(lease).after(lease).after(cx.random.span_below(lease));
        self.phase = Phase::Scouting { ballot, give_up };
        out.log(Event::Scouting(ballot));
        // The request also polls for the end of a grant, so it waits no longer than a reply needs.
        let retry = cx.timing.retry().plus(cx.detector.electoral_round_trip(now, &cx.membership));
        let scout = Scout::new(ballot, cx.membership.clone(), cx.progress.applied(), retry);
        out.push(Output::SpawnScout(scout));
    }

    /// Steps down for a higher ballot. A master with a valid lease then raises its own ballot,
    /// because its lease keeps every other candidate from leading.
    fn yield_to(&mut self, now: Instant, by: Ballot, out: &mut Outputs) {
        let protected = self
            .leadership()
            .is_some_and(|lead| lead.is_master(now) && by.view == lead.ballot().view);
        self.step_down(now, Reason::Preempted, out);
        if protected && self.context.candidacy.is_eligible(&self.context.membership) {
            self.scout(now, out);
        } else {
            self.back_off(now);
        }
    }

    fn note_down(&mut self, node: NodeId) {
        self.context.detector.note_down(node);
        self.context.health.forget(node);
        self.context.priorities.forget(node);
    }

    /// Reacts to the loss of a peer. A changed standing is announced at once, because the other
    /// nodes wait for it before they campaign.
    fn reconsider_master(&mut self, now: Instant, out: &mut Outputs) {
        self.publish_mastership(now, out);
        if self.context.standing(now, self.leadership()) != self.context.heartbeats.standing() {
            self.send_heartbeats(now, out);
        }
        self.consider_scouting(now, out);
    }
}
