//! Sends and receives heartbeats, derives from them who the master is, and reports that.
//!
//! The functions that take a `lead` get `None` on a node that does not lead.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::leadership::Leadership;
use super::{Context, Leader, Support};
use crate::base::{Instant, NodeId, Slot, SplitMix64};
use crate::role::{Emit, Mastership, Notice, Output, Outputs, Reason, Tell};
use crate::wire::{Ack, Heartbeat, InForce, Message, ReadIndex, ReadIndexed, Shortage, Standing};

/// The heartbeat schedule, and what this node last reported.
#[derive(Clone, Debug, Hash)]
pub(super) struct Heartbeats {
    round: u64,
    due_at: Instant,
    /// The standing in the last heartbeat.
    standing: Standing,
    /// The master that the replica and the host know.
    mastership: Option<Mastership>,
    shortage: Option<Shortage>,
}

impl Heartbeats {
    /// Rounds start at a random number, so that a reply to an earlier process of this node cannot
    /// match a round of this one.
    pub(super) fn new(random: &mut SplitMix64, now: Instant) -> Self {
        let round = if mutant!(RoundsStartAtZero) { 0 } else { random.next_u64() >> 1 };
        Self { round, due_at: now, standing: Standing::NoMaster, mastership: None, shortage: None }
    }

    pub(super) const fn note_shortage(&mut self, shortage: Option<Shortage>) {
        self.shortage = shortage;
    }

    /// Makes the next heartbeat due.
    pub(super) fn hasten(&mut self, now: Instant) {
        self.due_at = self.due_at.min(now);
    }

    /// Notifies the replica and the host if the master, or the route to it, has changed.
    pub(super) fn publish_mastership(&mut self, mastership: Option<Mastership>, out: &mut Outputs) {
        if core::mem::replace(&mut self.mastership, mastership) != mastership {
            out.tell(Tell::Mastership(mastership));
            out.notify(Notice::Master(mastership.map(|master| master.ballot)));
        }
    }

    pub(super) const fn has_shortage(&self) -> bool {
        self.shortage.is_some()
    }

    pub(super) const fn round(&self) -> u64 {
        self.round
    }

    pub(super) const fn due_at(&self) -> Instant {
        self.due_at
    }

    pub(super) const fn standing(&self) -> Standing {
        self.standing
    }
}

impl Leader {
    /// Handles the reply to a heartbeat, from a peer or from this node's acceptor.
    pub(super) fn handle_ack(&mut self, now: Instant, from: NodeId, ack: &Ack, out: &mut Outputs) {
        let cx = &mut self.context;
        cx.candidacy.note_ballot(ack.promised, &cx.membership);
        let is_known =
            ack.promised.view > cx.membership.view() || ack.promised <= cx.candidacy.ballot_seen();
        assert!(is_known, "P2: the next ballot could be below the promise {}", ack.promised);
        cx.detector.note_ack(now, from, ack.round);
        cx.detector.note_silent(from, ack.silent);
        cx.health.note_reported(now, from, ack.fault);
        if ack.view < cx.membership.view() && from != cx.node {
            let record = cx.membership.record().clone();
            out.send(from, Message::InForce(InForce { record }));
        }
        if self.leadership().is_some() {
            self.lead(now, out, |lead, cx, out| lead.handle_ack(cx, now, from, ack, out));
        } else {
            self.publish_mastership(now, out);
            self.consider_scouting(now, out);
        }
    }

    /// Handles a heartbeat.
    pub(super) fn handle_heard(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        out: &mut Outputs,
    ) {
        let (leads, cx) = (self.leadership().is_some(), &mut self.context);
        cx.health.compare_states(now, from, heartbeat, &cx.membership);
        if from == cx.node {
            return;
        }
        cx.candidacy.note_ballot(heartbeat.ballot, &cx.membership);
        if cx.membership.is_member(from) {
            cx.lease_length.note_heartbeat(now, from, heartbeat);
            cx.settle_lease(now, out);
            if let Some(lead) = self.phase.leadership_mut() {
                lead.note_member_applied(cx, now, from, heartbeat.applied);
            }
        }
        cx.detector.note_heard(now, from, heartbeat.standing);
        cx.detector.note_support(from, Support::of(heartbeat));
        cx.note_claim(now, from, heartbeat);
        cx.health.note_heartbeat(now, from, heartbeat, cx.progress.applied());
        cx.clocks.note_wall_clock(now, from, heartbeat.wall);
        // The master need not have the highest ballot: other candidates may have lost with one.
        let is_master = matches!(heartbeat.standing, Standing::Master { ballot, .. }
            if cx.detector.master(now).is_some_and(|(known, _)| known == ballot));
        if is_master {
            if let Some(time) = heartbeat.log_time.filter(|_| !leads) {
                cx.clocks.follow(now, time);
            }
            self.stop_scouting(out);
            assert!(self.scouts_with().is_none(), "P4: a node campaigns against its master");
        }
        if mutant!(YieldToAnyHigher) && self.leads().is_some_and(|own| own < heartbeat.ballot) {
            self.step_down(now, Reason::Preempted, out);
            self.back_off(now);
        }
        if mutant!(OneWayIsAlive) {
            let (round, promised) =
                (self.context.heartbeats.round(), self.context.candidacy.ballot_seen());
            let (view, held, recorded) = (heartbeat.view, Slot::FIRST, Slot::FIRST);
            let (granted, fault, silent, length) = (true, None, false, None);
            let ack = Ack { round, view, promised, held, recorded, granted, fault, silent, length };
            self.handle_ack(now, from, &ack, out);
        }
        self.publish_mastership(now, out);
        self.await_successor(now, out);
        self.consider_scouting(now, out);
    }

    pub(super) fn send_heartbeats(&mut self, now: Instant, out: &mut Outputs) {
        self.context.send_heartbeats(now, self.phase.leadership_mut(), out);
    }

    pub(super) fn publish_mastership(&mut self, now: Instant, out: &mut Outputs) {
        let mastership = self.context.mastership(now, self.leadership());
        self.context.heartbeats.publish_mastership(mastership, out);
    }
}

impl Context {
    /// Starts a heartbeat round. A master requests its lease with it (L1).
    pub(super) fn send_heartbeats(
        &mut self,
        now: Instant,
        lead: Option<&mut Leadership>,
        out: &mut Outputs,
    ) {
        self.heartbeats.due_at = now.after(self.timing.heartbeat());
        if self.candidacy.is_retired() {
            return;
        }
        self.heartbeats.round += 1;
        self.detector.note_round(self.heartbeats.round, now);
        self.heartbeats.standing = self.standing(now, lead.as_deref());
        let mut heartbeat = Heartbeat {
            round: self.heartbeats.round,
            view: self.membership.view(),
            ballot: self.candidacy.ballot_seen(),
            lease: false,
            standing: self.heartbeats.standing,
            applied: self.progress.applied(),
            decided: self.progress.applied(),
            held: Vec::new(),
            log_time: self.clocks.log().now(now),
            wall: self.clocks.reported_wall_clock(now),
            digest: self.health.digest(),
            feature_version: self.upgrade.own().newest,
            shortage: self.heartbeats.shortage,
            is_upgrade_manual: self.upgrade.own().is_manual,
            priority: self.claim(now, lead.as_ref().is_some_and(|lead| !lead.is_leaving())),
            lengths: Some(self.lease_length.lengths()),
            holders: Vec::new(),
        };
        if let Some(lead) = lead {
            lead.fill_heartbeat(self, now, &mut heartbeat);
        }
        self.priorities.note_claim(now, self.node, &heartbeat);
        self.health.publish(now, &heartbeat, &self.membership, out);
        self.clocks.publish(now, out);
        self.detector.distances.publish(out);
        let to = self.membership.everyone().clone();
        out.broadcast(to, Message::Heartbeat(Box::new(heartbeat)));
    }

    /// Whether this node is the master, follows one, or sees none.
    pub(super) fn standing(&self, now: Instant, lead: Option<&Leadership>) -> Standing {
        if let Some(lead) = lead.filter(|lead| lead.is_master(now)) {
            return Standing::Master { ballot: lead.ballot(), barrier: lead.barrier() };
        }
        self.detector.master(now).map_or(Standing::NoMaster, |(ballot, barrier)| {
            let is_deaf = self.detector.is_deaf(now, ballot.node);
            Standing::Follower { ballot, barrier: (!is_deaf).then_some(barrier) }
        })
    }

    /// The master that can take this node's proposals, and the route to it.
    pub(super) fn mastership(&self, now: Instant, lead: Option<&Leadership>) -> Option<Mastership> {
        match self.standing(now, lead) {
            Standing::Master { ballot, barrier }
            | Standing::Follower { ballot, barrier: Some(barrier) } => {
                Some(Mastership { ballot, barrier, via: ballot.node })
            }
            // A master that does not hear this node is only of use through a relay. Without one,
            // clients must get a refusal instead of an unknown outcome.
            Standing::Follower { barrier: None, .. } | Standing::NoMaster => {
                self.detector.relay(now)
            }
        }
    }

    /// Forwards a message to the master, but only if it came straight from its `author`. So a
    /// message passes at most one relay.
    pub(super) fn relay(
        &self,
        now: Instant,
        from: NodeId,
        author: NodeId,
        message: Message,
    ) -> Option<Output> {
        let to = self.mastership(now, None).filter(|master| master.detour().is_none())?.via;
        let may_relay = from == author && to != self.node && self.membership.is_member(from);
        may_relay.then_some(Output::Send { to, message })
    }

    /// Forwards a read index request that this node will not answer, or else refuses it.
    pub(super) fn relay_read_index(
        &self,
        now: Instant,
        lead: Option<&Leadership>,
        from: NodeId,
        ask: ReadIndex,
    ) -> Output {
        let relayed = self.relay(now, from, ask.asker, Message::ReadIndex(ask));
        let is_master = lead.is_some_and(|lead| lead.is_master(now));
        relayed.filter(|_| !is_master).unwrap_or_else(|| self.refuse_read_index(from, ask))
    }

    pub(super) const fn refuse_read_index(&self, to: NodeId, ask: ReadIndex) -> Output {
        let answer = ReadIndexed { ask, index: None, applied: self.progress.applied() };
        Output::Send { to, message: Message::ReadIndexed(answer) }
    }
}
