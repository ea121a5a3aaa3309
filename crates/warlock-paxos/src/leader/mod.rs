//! The leader: becomes master by an election, proposes batches, keeps the lease (PMMC 2.3, L1-L5).
//!
//! It decides who may lead and what is proposed for which slot. It must never propose for a slot
//! anything but the pvalue of the highest ballot that its quorum reported (P3), and never let a
//! local read pass unless its lease runs and what it recovered is applied (L3).

mod changing;
mod clocks;
mod digests;
mod elections;
mod failure_detector;
pub(crate) mod health;
mod leadership;
mod leaving;
mod mastership;
mod proposing;
pub(crate) mod upgrade;
mod upgrading;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::base::ids::{Ballot, NodeId, Slot};
use crate::base::random::SplitMix64;
use crate::base::time::{Instant, LogTime};
use crate::base::timing::Timing;
use crate::leader::clocks::log::LogClock;
use crate::leader::clocks::wall::WallClocks;
use crate::leader::digests::Digests;
use crate::leader::failure_detector::Surroundings;
use crate::leader::leadership::Lead;
use crate::leader::upgrade::{Support, Upgrade};
use crate::membership::Membership;
use crate::role::output::{Mastership, Output, Tell};
use crate::role::route::Input;
use crate::wire::batch::FeatureVersion;
use crate::wire::message::{Message, Shortage, Standing};

#[derive(Clone, Debug, Hash)]
enum Phase {
    Following,
    Scouting { ballot: Ballot, give_up: Instant },
    Leading(Box<Lead>),
}

/// What a leader starts from.
#[derive(Clone, Copy, Debug, Hash)]
pub struct LeaderState {
    /// The highest ballot that the node's disk holds.
    pub ballot: Ballot,
    /// Every slot below is applied.
    pub applied: Slot,
    /// Log time of the newest batch applied.
    pub log_time: LogTime,
    /// What the log clock showed, and the wall clock of this node as its date, as it wrote down.
    pub noted: Option<LogTime>,
    /// Seed for jitter and batch seeds.
    pub seed: u64,
    /// The newest feature version that this node supports.
    pub feature_version: FeatureVersion,
    /// Promises may be lost, and with them ballots that this node stood for.
    pub state_lost: bool,
}

/// The leader role of one node.
#[derive(Clone, Debug, Hash)]
pub struct Leader {
    node: NodeId,
    membership: Membership,
    timing: Timing,
    phase: Phase,
    ballot_seen: Ballot,
    surroundings: Surroundings,
    clock: LogClock,
    random: SplitMix64,
    applied: Slot,
    /// A batch is being applied that takes long.
    is_applying: bool,
    /// When something was applied last.
    progressed: Instant,
    wall_clocks: WallClocks,
    noted: Option<LogTime>,
    /// The disk has what the clocks show, or will soon.
    are_clocks_noted: bool,
    /// What log time was by the wall clock when this process first looked at it. Who sets that
    /// later moves the date only.
    reckoned: Option<(LogTime, Instant)>,
    round: u64,
    heartbeat_at: Instant,
    /// When to scout, drawn when the conditions for it began to hold.
    scout_at: Option<Instant>,
    /// Somebody else is being elected, or this node has just left: do not scout before.
    held_back_until: Instant,
    /// The mastership given up last, and how long to stay for the election of a successor.
    farewell: Option<(Ballot, Instant)>,
    mastership_told: Option<Mastership>,
    standing_told: Standing,
    deadline: Option<LogTime>,
    /// Nodes whose clients may wait for any slot.
    listeners: Vec<NodeId>,
    digests: Digests,
    upgrade: Upgrade,
    /// The disk of this node is nearly full.
    shortage: Option<Shortage>,
    /// This node is not part of the membership in force, and takes part in nothing (M4).
    retired: bool,
    /// It may have forgotten ballots of its own, and would use one twice if it stood for election.
    state_lost: bool,
}

impl Leader {
    /// The leader of `node`, started at `now`.
    #[must_use]
    pub fn new(
        node: NodeId,
        membership: Membership,
        timing: Timing,
        state: LeaderState,
        now: Instant,
    ) -> Self {
        let surroundings = Surroundings::new(node, &membership, timing.patience());
        let mut random = SplitMix64::new(state.seed);
        // An answer to an earlier process of this node must not pass for one to a round of this
        // process.
        let round = if mutant!(RoundsStartAtZero) { 0 } else { random.next_u64() >> 1 };
        let retired = membership != Membership::unknown() && !membership.is_member(node);
        Self {
            node,
            membership,
            timing,
            phase: Phase::Following,
            ballot_seen: state.ballot,
            surroundings,
            clock: LogClock::new(state.log_time),
            random,
            applied: state.applied,
            is_applying: false,
            progressed: now,
            wall_clocks: WallClocks::default(),
            noted: state.noted,
            are_clocks_noted: true,
            reckoned: None,
            round,
            heartbeat_at: now,
            scout_at: None,
            held_back_until: now,
            farewell: None,
            mastership_told: None,
            standing_told: Standing::NoMaster,
            deadline: None,
            listeners: Vec::new(),
            digests: Digests::default(),
            upgrade: Upgrade {
                own: Support { newest: state.feature_version, is_manual: false },
                waits_until: now.after(timing.patience()),
            },
            shortage: None,
            retired,
            state_lost: state.state_lost,
        }
    }

    /// Handles whatever is routed to the leader.
    #[expect(clippy::wildcard_enum_match_arm, reason = "routing sends nothing else here")]
    pub fn handle(&mut self, now: Instant, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Peer { from, message } => match message {
                Message::Propose(propose) => self.handle_propose(now, from, propose, out),
                Message::Ack(ack) => self.handle_ack(now, from, &ack, out),
                Message::ReadIndex(ask) => self.handle_read_index(now, from, &ask, out),
                Message::HandOver(ask) => self.handle_hand_over(now, &ask, out),
                Message::Remind(ask) => self.handle_remind(from, ask, out),
                Message::P2b(p2b) => self.handle_late_p2b(now, from, &p2b, out),
                Message::P2bView(p2b) => self.handle_p2b_view(now, from, &p2b, out),
                other => panic!("routing brought {other:?} to the leader"),
            },
            Input::Tell(tell) => match tell {
                Tell::Applied { slot, log_time } => self.handle_applied(now, slot, log_time, out),
                Tell::Restored => self.handle_restored(now),
                Tell::Promised(ballot) => self.handle_promised(now, ballot, out),
                Tell::Adopted(adopted) => self.handle_adopted(now, adopted, out),
                Tell::Preempted { ballot, by } => self.handle_preempted(now, ballot, by, out),
                Tell::Accomplished { ballot, slot } => {
                    self.handle_accomplished(now, ballot, slot, out);
                }
                Tell::Held { node, ballot, held } => {
                    self.handle_held(now, node, ballot, held, out);
                }
                Tell::Heard { from, heartbeat } => self.handle_heard(now, from, &heartbeat, out),
                Tell::InForce { membership, admitted } => {
                    self.handle_in_force(now, membership, admitted, out);
                }
                other => panic!("routing brought {other:?} to the leader"),
            },
        }
    }

    /// When [`handle_timeout`](Self::handle_timeout) is to be called next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        let (leaving, changing) = match &self.phase {
            Phase::Leading(lead) => (
                lead.leaving.map(|leaving| leaving.deadline),
                lead.changing.as_ref().map(|changing| changing.ask_again_at),
            ),
            Phase::Following | Phase::Scouting { .. } => (None, None),
        };
        let farewell = self.farewell.map(|(_, deadline)| deadline);
        let timeouts = [Some(self.heartbeat_at), self.scout_at, leaving, changing, farewell];
        timeouts.into_iter().flatten().min()
    }

    /// Does what is due: heartbeats, elections, stepping down.
    ///
    /// `wall` is what the wall clock shows: one of those that tell the log clock the date.
    pub fn handle_timeout(&mut self, now: Instant, wall: LogTime, out: &mut Vec<Output>) {
        if now >= self.heartbeat_at {
            let date = wall.date_micros();
            let by_note = self.noted.map_or(LogTime::ZERO, |noted| noted.on(date));
            let (log, at) = *self.reckoned.get_or_insert((by_note, now));
            // Until a log clock runs, none may have measured less.
            let passed = self.timing.least_elsewhere(now.since(at));
            self.wall_clocks.note(now, self.node, log.after(passed).dated(date));
            self.check_mastership(now, out);
            self.start_log_clock(now, out);
            self.miss_voters(now);
            self.set_date(now, out);
            self.want_tick(now);
            self.try_propose(now, out);
            self.send_heartbeats(now, out);
        }
        self.ask_again_for_change(now, out);
        self.consider_changing(now, out);
        self.finish_leaving(now, out);
        self.consider_farewell(now, out);
        self.consider_scouting(now, out);
    }

    /// Takes note that a batch is being applied that takes long, or was: who leads anew waits for
    /// it, as every other node would have to.
    pub const fn note_applying(&mut self, now: Instant, is_applying: bool) {
        (self.is_applying, self.progressed) = (is_applying, now);
    }

    /// Takes note of whether the disk has what the clocks of this node show. If it hangs, the wall
    /// clock tells nobody anything: after an outage it would count from what is on record.
    pub const fn note_clocks_noted(&mut self, are_noted: bool) {
        self.are_clocks_noted = are_noted;
    }

    /// Takes note of the earliest log time at which a key expires, so that an idle log moves on.
    pub const fn note_deadline(&mut self, deadline: Option<LogTime>) {
        self.deadline = deadline;
    }

    /// Has these nodes told of every decision at once, and not with the next heartbeat: their
    /// clients wait for what others propose.
    pub fn note_listeners(&mut self, nodes: Vec<NodeId>) {
        self.listeners = nodes;
    }

    /// Takes note of the digest of this node's state before a slot, to be told with heartbeats and
    /// compared with those of others.
    pub fn note_digest(&mut self, slot: Slot, digest: u64) {
        self.digests.note(self.node, slot, digest);
    }

    /// Takes note of what the node has too little of, to be told with heartbeats.
    pub const fn note_shortage(&mut self, shortage: Option<Shortage>) {
        self.shortage = shortage;
    }

    /// The ballot that this node leads with, if phase 1 is done.
    #[must_use]
    pub fn leads(&self) -> Option<Ballot> {
        match &self.phase {
            Phase::Leading(lead) => Some(lead.ballot),
            Phase::Following | Phase::Scouting { .. } => None,
        }
    }

    /// The ballot that this node tries to get promised.
    #[must_use]
    pub fn scouts_with(&self) -> Option<Ballot> {
        match &self.phase {
            Phase::Scouting { ballot, .. } => Some(*ballot),
            Phase::Following | Phase::Leading(_) => None,
        }
    }

    pub(crate) fn lead(&self) -> Option<&Lead> {
        match &self.phase {
            Phase::Leading(lead) => Some(lead),
            Phase::Following | Phase::Scouting { .. } => None,
        }
    }

    pub(crate) const fn applied(&self) -> Slot {
        self.applied
    }

    /// The nodes with which heartbeats make the round trip.
    #[must_use]
    pub fn connected(&self, now: Instant) -> Vec<NodeId> {
        self.surroundings.connected(now).collect()
    }

    /// The membership in force, as far as the leader has been told.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The master that this node believes in.
    #[must_use]
    pub fn master(&self, now: Instant) -> Option<Ballot> {
        self.mastership(now).map(|master| master.ballot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::View;
    use crate::wire::message::Heartbeat;

    const NOW: Instant = Instant::from_nanos(0);

    fn started(seed: u64) -> Leader {
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let state = LeaderState {
            ballot: Ballot::ZERO,
            applied: Slot::FIRST,
            log_time: LogTime::ZERO,
            noted: None,
            seed,
            feature_version: FeatureVersion::FIRST,
            state_lost: false,
        };
        Leader::new(NodeId::new(1), membership, Timing::DEFAULT, state, NOW)
    }

    fn heartbeat(leader: &mut Leader) -> Heartbeat {
        let mut out = Vec::new();
        leader.handle_timeout(leader.heartbeat_at, LogTime::ZERO, &mut out);
        for output in out {
            if let Output::Broadcast { message: Message::Heartbeat(heartbeat), .. } = output {
                return heartbeat;
            }
        }
        panic!("a leader starts with a heartbeat");
    }

    fn first_round(seed: u64) -> u64 {
        heartbeat(&mut started(seed)).round
    }

    #[test]
    fn the_log_clock_of_the_master_is_followed_beside_a_higher_ballot() {
        let mut leader = started(1);
        let ballot = |round, node| Ballot { view: View::new(1), round, node: NodeId::new(node) };
        let (master, in_vain) = (ballot(1, 2), ballot(2, 3));
        let standing = Standing::Master { ballot: master, barrier: Slot::FIRST };
        let other = heartbeat(&mut started(2));
        let from_other = Heartbeat { ballot: in_vain, ..other.clone() };
        let log_time = Some(LogTime::from_micros(7));
        let from_master = Heartbeat { ballot: master, lease: true, standing, log_time, ..other };
        leader.handle_heard(NOW, in_vain.node, &from_other, &mut Vec::new());
        leader.handle_heard(NOW, master.node, &from_master, &mut Vec::new());
        assert_eq!(leader.clock.now(NOW), log_time);
    }

    #[test]
    fn rounds_of_two_processes_of_a_node_never_meet() {
        let century = 100 * 366 * 24 * 3600 * 10;
        assert!(first_round(1).abs_diff(first_round(2)) > century);
    }
}
