//! Standing for election, and giving way (PMMC 2.3, OmniPaxos' ballot leader election).

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{Leader, Phase};
use crate::base::ids::{Ballot, NodeId, Slot};
use crate::base::limits::WINDOW_MAX;
use crate::base::time::{Instant, Span};
use crate::leader::leadership::Lead;
use crate::leader::upgrade::Support;
use crate::membership::{Membership, MembershipRecord};
use crate::role::output::{Adopted, Event, Notice, Output, Reason, Tell};
use crate::role::scout::Scout;
use crate::wire::message::{Ack, Heartbeat, Memory, Reconfiguration, Remind, Standing};

impl Leader {
    /// Handles a heartbeat of another node.
    pub fn handle_heard(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        out: &mut Vec<Output>,
    ) {
        self.compare_states(now, from, heartbeat);
        if from == self.node {
            return;
        }
        self.note_ballot(heartbeat.ballot);
        self.surroundings.note_heard(now, from, heartbeat.standing);
        self.note_progress(now, from, heartbeat);
        self.surroundings.note_support(from, Support::of(heartbeat));
        match heartbeat.wall {
            Some(wall) => self.wall_clocks.note(now, from, wall),
            None => self.wall_clocks.forget(from),
        }
        // Others may have stood for election with higher ballots, in vain.
        let is_master = matches!(heartbeat.standing, Standing::Master { ballot, .. }
            if self.surroundings.master(now).is_some_and(|(known, _)| known == ballot));
        if let (Some(time), true, None) = (heartbeat.log_time, is_master, self.leads()) {
            self.clock.follow(now, time);
        }
        if let Phase::Scouting { ballot, .. } = self.phase
            && is_master
        {
            out.push(Output::RetireScout(ballot));
            self.phase = Phase::Following;
        }
        if mutant!(YieldToAnyHigher) && self.leads().is_some_and(|own| own < heartbeat.ballot) {
            self.step_down(now, Reason::Preempted, out);
            self.hold_back(now);
        }
        if mutant!(OneWayIsAlive) {
            let (round, promised) = (self.round, self.ballot_seen);
            let (view, held, recorded) = (heartbeat.view, Slot::FIRST, Slot::FIRST);
            let (granted, fault, silent) = (true, None, false);
            let ack = Ack { round, view, promised, held, recorded, granted, fault, silent };
            self.handle_ack(now, from, &ack, out);
        }
        self.tell_mastership(now, out);
        self.consider_farewell(now, out);
        self.consider_scouting(now, out);
    }

    /// Handles the word of this node's acceptor that it promised, or accepted under, a ballot.
    pub fn handle_promised(&mut self, now: Instant, ballot: Ballot, out: &mut Vec<Output>) {
        self.state_lost = false;
        self.note_ballot(ballot);
        if ballot.node == self.node {
            return;
        }
        self.hold_back(now);
        match &self.phase {
            Phase::Scouting { ballot: own, .. } if *own < ballot => {
                out.push(Output::RetireScout(*own));
                self.phase = Phase::Following;
            }
            Phase::Leading(lead) if lead.ballot < ballot => self.yield_to(now, ballot, out),
            Phase::Following | Phase::Scouting { .. } | Phase::Leading(_) => {}
        }
    }

    /// Handles the end of phase 1: proposes again what was recovered, and fills the gaps (P3).
    pub fn handle_adopted(&mut self, now: Instant, adopted: Adopted, out: &mut Vec<Output>) {
        let Phase::Scouting { ballot, .. } = self.phase else {
            return;
        };
        if adopted.ballot != ballot {
            return;
        }
        out.push(Output::RetireScout(ballot));
        if let Some(time) = adopted.log_time {
            self.clock.adopt(now, time);
        }
        let from = adopted.decided;
        let recovered = adopted.pvalues.last().map_or(from, |pvalue| pvalue.slot.next()).max(from);
        let window = if mutant!(BarrierWithoutWindow) { 1 } else { WINDOW_MAX };
        let barrier = Slot::new(recovered.position() + window);
        let mut lead = Lead::new(ballot, now, from, barrier);
        // Whatever else an acceptor claims to have accepted was never proposed.
        let follows = |next: &Membership| self.membership.may_be_followed_by(next);
        lead.inherited = adopted.reconfiguration.clone().and_then(inherited).filter(follows);
        self.phase = Phase::Leading(Box::new(lead));
        out.push(Output::Notify(Notice::Log(Event::Leading { ballot, from, barrier })));
        out.push(Output::Tell(Tell::Ahead { node: adopted.informant, decided: from }));
        out.push(Output::Tell(Tell::Watermark { ballot, decided: from }));
        self.propose_recovered(now, &adopted, barrier, out);
        self.send_heartbeats(now, out);
    }

    /// Handles a higher ballot that a scout or commander of this node met.
    pub fn handle_preempted(
        &mut self,
        now: Instant,
        ballot: Ballot,
        by: Ballot,
        out: &mut Vec<Output>,
    ) {
        assert!(by > ballot, "P2: {ballot} preempted by the lower {by}");
        self.note_ballot(by);
        match &self.phase {
            Phase::Scouting { ballot: own, .. } if *own == ballot => {
                out.push(Output::RetireScout(ballot));
                self.phase = Phase::Following;
                self.hold_back(now);
            }
            Phase::Leading(lead) if lead.ballot == ballot => self.yield_to(now, by, out),
            Phase::Following | Phase::Scouting { .. } | Phase::Leading(_) => {}
        }
    }

    /// Handles a closed connection: a hint that the node is gone.
    pub fn handle_peer_down(&mut self, now: Instant, node: NodeId, out: &mut Vec<Output>) {
        let master = self.master(now).filter(|it| it.node == node && mutant!(ClosedIsDead));
        master.into_iter().for_each(|ballot| self.handle_death(now, ballot, out));
        self.surroundings.note_down(node);
        self.wall_clocks.forget(node);
        self.tell_mastership(now, out);
        self.announce_change(now, out);
        self.consider_scouting(now, out);
    }

    /// Handles the question of a node that lost promises: has the acceptor answer, which cannot
    /// know yet what this role has just asked others for.
    pub(super) fn handle_remind(&self, to: NodeId, ask: Remind, out: &mut Vec<Output>) {
        let own = match &self.phase {
            Phase::Following => Memory::default(),
            Phase::Scouting { ballot, .. } => Memory { ballot: *ballot, ..Memory::default() },
            Phase::Leading(lead) => {
                let ballot = lead.ballot;
                let next = lead.changing.as_ref().map(|changing| changing.next.record().clone());
                let reconfiguration = next.map(|record| Reconfiguration { ballot, record });
                Memory { ballot, end: lead.next_slot, reconfiguration }
            }
        };
        out.push(Output::Tell(Tell::Remind { to, ask, own }));
    }

    pub(super) fn consider_scouting(&mut self, now: Instant, out: &mut Vec<Output>) {
        let may = matches!(self.phase, Phase::Following)
            && self.may_stand()
            && now >= self.held_back_until
            && !self.awaits_first_members(now)
            && self.standing(now) == Standing::NoMaster
            && self.surroundings.can_promise(now)
            && (mutant!(YieldToAnyHigher) || !self.surroundings.somebody_is_happy(now))
            && !(mutant!(OnlyWhenSilent) && self.surroundings.hears(now, self.ballot_seen.node))
            && self.surroundings.is_quorum_connected(now, &self.membership);
        if !may {
            self.scout_at = None;
            return;
        }
        match self.scout_at {
            Some(at) if now >= at => self.scout(now, out),
            Some(_) => {}
            None => {
                let most = if mutant!(NoBackOff) { Span::ZERO } else { self.timing.heartbeat() };
                let jitter = self.random.span_below(most);
                self.scout_at = Some(now.after(jitter));
            }
        }
    }

    /// Whether its promise counts in the view in force.
    pub(super) fn may_stand(&self) -> bool {
        let heard = self.ballot_seen.view > self.membership.view();
        !self.retired && !self.state_lost && self.membership.is_elector(self.node) && !heard
    }

    /// Remembers a ballot, to exceed it. Those of views that this node was not told of do not
    /// count: whoever is in them says what is in force, and if they are gone for good the others
    /// must be able to elect without knowing.
    pub(super) fn note_ballot(&mut self, ballot: Ballot) {
        if ballot.view <= self.membership.view() || mutant!(HeardViewBars) {
            self.ballot_seen = self.ballot_seen.max(ballot);
        }
    }

    pub(super) fn scout(&mut self, now: Instant, out: &mut Vec<Output>) {
        assert!(self.may_stand(), "M4: {} scouts in {}", self.node, self.membership);
        self.scout_at = None;
        let ballot = self.ballot_seen.next_for(self.membership.view(), self.node);
        assert!(ballot > self.ballot_seen, "P2: scouting with {ballot} below {}", self.ballot_seen);
        self.ballot_seen = ballot;
        let jitter = self.random.span_below(self.timing.lease());
        let give_up = now.after(self.timing.lease()).after(self.timing.lease()).after(jitter);
        self.phase = Phase::Scouting { ballot, give_up };
        out.push(Output::Notify(Notice::Log(Event::Scouting(ballot))));
        let retry = self.timing.retry();
        let membership = self.membership.clone();
        out.push(Output::SpawnScout(Scout::new(ballot, membership, self.applied, retry)));
    }

    /// A preempted leader waits, by a random time, for whoever preempted it.
    pub(super) fn hold_back(&mut self, now: Instant) {
        if mutant!(NoBackOff) {
            return;
        }
        let jitter = self.random.span_below(self.timing.heartbeat());
        self.held_back_until =
            self.held_back_until.max(now.after(self.timing.patience()).after(jitter));
    }

    /// Gives way to a higher ballot; but a master whose lease still runs keeps everybody else out,
    /// so that nobody else can lead before: it raises its own ballot instead.
    pub(super) fn yield_to(&mut self, now: Instant, by: Ballot, out: &mut Vec<Output>) {
        let Phase::Leading(lead) = &self.phase else {
            return;
        };
        let protected =
            lead.lease.is_held(now) && lead.leaving.is_none() && by.view == lead.ballot.view;
        self.step_down(now, Reason::Preempted, out);
        if protected && self.may_stand() {
            self.scout(now, out);
        } else {
            self.hold_back(now);
        }
    }
}

/// Sound acceptors took only what holds together.
fn inherited(record: MembershipRecord) -> Option<Membership> {
    Membership::from_record(record).ok()
}
