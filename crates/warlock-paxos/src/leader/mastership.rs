//! Being master: heartbeats, the lease (L1), reads (L3), stepping down.

use alloc::vec::Vec;

use super::leaving::decline;
use super::{Leader, Phase};
use crate::base::ids::{NodeId, Slot};
use crate::base::time::{Instant, LogTime};
use crate::leader::health::{Fault, Progress};
use crate::leader::leadership::Lead;
use crate::membership::change::Verdict;
use crate::role::output::{Event, Mastership, Notice, Output, Reason, Tell};
use crate::wire::message::{
    Ack, Decision, Heartbeat, InForce, Message, ReadIndex, ReadIndexed, Release, Standing,
};

impl Leader {
    /// Handles the answer to a heartbeat, of another node or of this node's acceptor.
    pub fn handle_ack(&mut self, now: Instant, from: NodeId, ack: &Ack, out: &mut Vec<Output>) {
        self.note_ballot(ack.promised);
        self.surroundings.note_ack(from, ack.round);
        self.surroundings.note_silent(from, ack.silent);
        self.surroundings.faults.note_own(now, from, ack.fault);
        if ack.view < self.membership.view() && from != self.node {
            let record = self.membership.record().clone();
            out.push(Output::Send { to: from, message: Message::InForce(InForce { record }) });
        }
        let Phase::Leading(lead) = &mut self.phase else {
            self.tell_mastership(now, out);
            self.consider_scouting(now, out);
            return;
        };
        let stuck = ack.fault.is_some_and(|(fault, _)| fault == Fault::Disk);
        if from == self.node && stuck && !mutant!(LeadsWithStuckDisk) {
            self.step_down(now, Reason::DiskStalled, out);
            return;
        }
        if lead.lease.has_round(ack.round) {
            if ack.silent {
                lead.note_held_at_start(from, ack.held);
            } else {
                lead.note_held(from, ack.held);
            }
        }
        if ack.granted && lead.lease.grant(ack.round, from, now, &self.membership, &self.timing) {
            let first = !core::mem::replace(&mut lead.lease_reported, true);
            if first {
                out.push(Output::Notify(Notice::Log(Event::LeaseHeld(lead.ballot))));
                self.tell_mastership(now, out);
                self.send_heartbeats(now, out);
            }
            self.publish_lease(out);
            self.answer_asked(now, out);
            // What came before a quorum knew the log clock.
            self.try_propose(now, out);
        }
        self.consider_changing(now, out);
    }

    /// Handles a follower's question for a slot at which its reads are linearizable (L3).
    ///
    /// Followers know a new master before it serves reads, and ask at once: it keeps the question
    /// until it can answer, for they would ask again only when the answer counts as lost.
    pub fn handle_read_index(
        &mut self,
        now: Instant,
        from: NodeId,
        ask: &ReadIndex,
        out: &mut Vec<Output>,
    ) {
        let ask = *ask;
        let is_member = self.membership.is_member(ask.asker);
        let vouches = self.vouches_for_reads(now);
        let answer = match &mut self.phase {
            Phase::Leading(lead) if vouches && is_member => {
                let decision = Decision { ballot: lead.ballot, decided: self.decided() };
                Some(Output::Tell(Tell::Vouched { to: from, ask, decision }))
            }
            Phase::Leading(lead) if !vouches && lead.leaving.is_none() => {
                let kept = lead.keep_asked(from, ask);
                (!kept).then(|| self.refuse_read_index(from, ask))
            }
            Phase::Following | Phase::Scouting { .. } | Phase::Leading(_) => {
                let passed_on = self.pass_on(now, from, ask.asker, Message::ReadIndex(ask));
                passed_on.or_else(|| Some(self.refuse_read_index(from, ask)))
            }
        };
        out.extend(answer);
    }

    const fn refuse_read_index(&self, to: NodeId, ask: ReadIndex) -> Output {
        let answer = ReadIndexed { ask, index: None, applied: self.applied };
        Output::Send { to, message: Message::ReadIndexed(answer) }
    }

    /// Answers the questions for a read index that came before this node served reads.
    pub(super) fn answer_asked(&mut self, now: Instant, out: &mut Vec<Output>) {
        if !self.vouches_for_reads(now) {
            return;
        }
        if let Phase::Leading(lead) = &mut self.phase {
            for (from, ask) in lead.take_asked() {
                self.handle_read_index(now, from, &ask, out);
            }
        }
    }

    /// Whether this node may say at which slot reads are linearizable (L3).
    fn vouches_for_reads(&self, now: Instant) -> bool {
        self.lead().is_some_and(|lead| {
            self.serves_reads(lead) && (lead.lease.is_held(now) || mutant!(ExpiryByTimer))
        })
    }

    /// Until when local reads are linearizable; `None` if they are not (L3).
    #[must_use]
    pub fn serves_until(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Leading(lead) if self.serves_reads(lead) => lead.lease.end(),
            Phase::Following | Phase::Scouting { .. } | Phase::Leading(_) => None,
        }
    }

    pub(super) fn serves_reads(&self, lead: &Lead) -> bool {
        lead.leaving.is_none()
            && self.has_told_time(lead)
            && (self.applied >= lead.barrier || mutant!(ServeBeforeRecovered))
    }

    pub(super) fn standing(&self, now: Instant) -> Standing {
        if let Phase::Leading(lead) = &self.phase
            && lead.leaving.is_none()
            && lead.lease.is_held(now)
        {
            return Standing::Master { ballot: lead.ballot, barrier: lead.barrier };
        }
        match self.surroundings.master(now) {
            Some((ballot, barrier)) => {
                let is_deaf = self.surroundings.is_deaf(now, ballot.node);
                Standing::Follower { ballot, barrier: (!is_deaf).then_some(barrier) }
            }
            None => Standing::NoMaster,
        }
    }

    pub(super) fn mastership(&self, now: Instant) -> Option<Mastership> {
        match self.standing(now) {
            Standing::Master { ballot, barrier }
            | Standing::Follower { ballot, barrier: Some(barrier) } => {
                Some(Mastership { ballot, barrier, via: ballot.node })
            }
            // A master that does not hear this node can do nothing for its clients, unless another
            // node passes on what they want; else they must be told so, and not that the outcome is
            // unknown.
            Standing::Follower { barrier: None, .. } | Standing::NoMaster => {
                self.surroundings.detour(now)
            }
        }
    }

    /// Passes on to the master what `author` has to say to it, if it came from there: so nothing
    /// takes more than one detour.
    pub(super) fn pass_on(
        &self,
        now: Instant,
        from: NodeId,
        author: NodeId,
        message: Message,
    ) -> Option<Output> {
        let master = self.mastership(now).filter(|master| master.detour().is_none())?;
        let to = master.via;
        let may_pass = from == author && to != self.node && self.membership.is_member(from);
        may_pass.then_some(Output::Send { to, message })
    }

    pub(super) fn tell_mastership(&mut self, now: Instant, out: &mut Vec<Output>) {
        let mastership = self.mastership(now);
        if mastership == self.mastership_told {
            return;
        }
        self.mastership_told = mastership;
        out.push(Output::Tell(Tell::Mastership(mastership)));
        out.push(Output::Notify(Notice::Master(mastership.map(|master| master.ballot))));
    }

    pub(super) fn publish_lease(&self, out: &mut Vec<Output>) {
        if let Phase::Leading(lead) = &self.phase
            && self.serves_reads(lead)
        {
            assert!(self.applied >= lead.barrier, "L3: serving before {} is applied", lead.barrier);
            out.push(Output::Notify(Notice::Serve(lead.lease.end())));
        }
    }

    pub(super) fn send_heartbeats(&mut self, now: Instant, out: &mut Vec<Output>) {
        self.heartbeat_at = now.after(self.timing.heartbeat());
        if self.retired {
            return;
        }
        self.round += 1;
        self.surroundings.note_round(self.round, now);
        let standing = self.standing(now);
        self.standing_told = standing;
        let mut ballot = self.ballot_seen;
        let mut lease = false;
        let mut held = Vec::new();
        let log_time = self.clock.now(now);
        if let Phase::Leading(lead) = &mut self.phase {
            ballot = lead.ballot;
            lease = lead.leaving.is_none();
            if lease {
                lead.lease.begin_round(self.round, now, log_time.map(LogTime::run));
            }
            held = lead.held();
            // Who is out of reach may have all of it, by way of others.
            held.retain(|(node, _)| self.surroundings.reaches(now, *node));
        }
        self.tell_faults(now, &held, out);
        self.show_clocks(now, out);
        let heartbeat = Heartbeat {
            round: self.round,
            view: self.membership.view(),
            ballot,
            lease,
            standing,
            applied: self.applied,
            decided: self.decided(),
            held,
            log_time,
            wall: self.told_wall_clock(now),
            digest: self.digests.newest(self.node),
            feature_version: self.upgrade.own.newest,
            shortage: self.shortage,
            is_upgrade_manual: self.upgrade.own.is_manual,
        };
        let to = self.membership.everyone().clone();
        out.push(Output::Broadcast { to, message: Message::Heartbeat(heartbeat) });
    }

    /// Takes note of how far the sender of a heartbeat is; from the master, how far all are.
    pub(super) fn note_progress(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        let faults = &mut self.surroundings.faults;
        faults.note_progress(now, (from, Progress::Applied), heartbeat.applied, self.applied);
        if let Standing::Master { .. } = heartbeat.standing {
            let decided = heartbeat.decided;
            faults.note_progress(now, (self.node, Progress::Applied), self.applied, decided);
            // What this node has it knows better than the master, who may not hear it.
            let others = heartbeat.held.iter().copied().filter(|(node, _)| *node != self.node);
            faults.note_held(now, &others.collect::<Vec<_>>(), decided);
        }
    }

    /// Compares states at the slot before which the sender of a heartbeat has told its digest.
    pub(super) fn compare_states(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        let Some((slot, digest)) = heartbeat.digest else {
            return;
        };
        if from != self.node {
            self.digests.note(from, slot, digest);
        }
        for (node, fault) in self.digests.judge(slot, &self.membership) {
            self.surroundings.faults.note_state(now, node, fault);
        }
    }

    /// Handles a state that was replaced by that of a peer: whatever was wrong with the old one.
    pub(super) fn handle_restored(&mut self, now: Instant) {
        self.digests.forget(self.node);
        self.surroundings.faults.note_state(now, self.node, None);
    }

    /// Tells the host what is wrong with nodes, if that has changed. `held` is what a master knows
    /// to be durable where.
    fn tell_faults(&mut self, now: Instant, held: &[(NodeId, Slot)], out: &mut Vec<Output>) {
        let decided = self.decided();
        let faults = &mut self.surroundings.faults;
        if !held.is_empty() {
            faults.note_progress(now, (self.node, Progress::Applied), self.applied, decided);
            faults.note_held(now, held, decided);
        } else {
            faults.note_own_progress(now, self.node, self.applied);
        }
        let nodes = self.membership.everyone().iter().copied();
        let news = faults.news(now, nodes).into_iter();
        out.extend(news.map(|(node, fault)| Output::Notify(Notice::Fault { node, fault })));
        if let Some(fault) = self.surroundings.faults.of_state(now, self.node) {
            let right = self.digests.right(self.node);
            out.push(Output::Notify(Notice::Diverged { fault, right }));
        }
    }

    /// Tells the others at once when this node becomes happy or unhappy: they wait for it.
    pub(super) fn announce_change(&mut self, now: Instant, out: &mut Vec<Output>) {
        if self.standing(now) != self.standing_told {
            self.send_heartbeats(now, out);
        }
    }

    pub(super) fn check_mastership(&mut self, now: Instant, out: &mut Vec<Output>) {
        self.tell_mastership(now, out);
        match &self.phase {
            Phase::Scouting { ballot, give_up } if now >= *give_up => {
                out.push(Output::RetireScout(*ballot));
                self.phase = Phase::Following;
                self.hold_back(now);
            }
            Phase::Leading(lead) => {
                let trusted = lead.adopted.after(self.timing.lease());
                let learning = trusted.max(self.progressed);
                let recovery_end = learning.after(self.timing.lease()).after(self.timing.lease());
                let retiring = lead.leaving.is_some_and(|leaving| leaving.retiring);
                if !retiring && lead.lease.end().unwrap_or(trusted) <= now {
                    self.step_down(now, Reason::LeaseLost, out);
                } else if self.applied < lead.barrier && !self.is_applying && now >= recovery_end {
                    self.step_down(now, Reason::RecoveryStalled, out);
                }
            }
            Phase::Following | Phase::Scouting { .. } => {}
        }
    }

    pub(super) fn step_down(&mut self, now: Instant, reason: Reason, out: &mut Vec<Output>) {
        let Phase::Leading(mut lead) = core::mem::replace(&mut self.phase, Phase::Following) else {
            return;
        };
        if !(mutant!(HandOverWhileServing) && reason == Reason::HandedOver) {
            out.push(Output::Notify(Notice::Serve(None)));
        }
        out.push(Output::Notify(Notice::Log(Event::SteppedDown(lead.ballot, reason))));
        decline(lead.ballot, lead.decline_queue(), out);
        out.extend(lead.in_flight.keys().map(|&slot| Output::RetireCommander(lead.ballot, slot)));
        // Who goes on as master, in the next view or with a higher ballot, keeps everybody else
        // out meanwhile (M5).
        let goes_on = reason == Reason::ViewChanged;
        if !goes_on || lead.leaving.is_some() {
            let release = Release { ballot: lead.ballot };
            let to = self.membership.everyone().clone();
            out.push(Output::Broadcast { to, message: Message::Release(release) });
        }
        if let Some(ticket) = lead.changing.take().and_then(|changing| changing.ticket) {
            let verdict = Verdict::Unknown;
            out.push(Output::Notify(Notice::ChangeAnswered { ticket, verdict }));
        }
        self.surroundings.note_released(lead.ballot);
        if reason == Reason::RecoveryStalled || reason == Reason::DiskStalled {
            self.held_back_until = now.after(self.timing.lease()).after(self.timing.lease());
        }
        self.tell_mastership(now, out);
        self.send_heartbeats(now, out);
        if lead.leaving.is_some_and(|leaving| leaving.asked) && reason != Reason::HandedOver {
            out.push(Output::Notify(Notice::HandedOver));
        }
    }
}
