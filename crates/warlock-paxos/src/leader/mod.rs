//! The leader: wins an election, proposes batches and keeps the lease (PMMC 2.3, L1 to L5).
//!
//! ```text
//!             campaign             phase 1 complete
//! Following -----------> Scouting ------------------> Leading
//!     ^                     |                            |
//!     +---------------------+----------------------------+
//!      preempted, timed out       step down
//! ```
//!
//! [`Leader`] dispatches inputs and makes these transitions, which are in [`election`].
//! [`Leadership`] holds the state of one ballot after phase 1. It cannot change the phase: it
//! returns a [`StepDown`] verdict instead. [`Context`] holds the parts that outlive a ballot.

mod candidacy;
mod clocks;
mod digests;
mod distances;
mod election;
mod failure_detector;
mod health;
mod heartbeats;
mod leadership;
mod lease_length;
mod priority;
mod progress;
mod upgrade;

use alloc::boxed::Box;
use alloc::vec::Vec;

use self::candidacy::Candidacy;
use self::clocks::Clocks;
use self::failure_detector::FailureDetector;
use self::health::Health;
use self::heartbeats::Heartbeats;
use self::leadership::{Leadership, StepDown};
use self::lease_length::LeaseLength;
use self::priority::Priorities;
use self::progress::ApplyProgress;
pub use self::upgrade::Support;
use self::upgrade::Upgrade;
use crate::base::{Ballot, Instant, LogTime, NodeId, Slot, Span, SplitMix64, Timing};
use crate::membership::{ChangeRequest, Membership, Refusal, Verdict};
use crate::role::{Emit, Input, Notice, Outputs, Tell, misrouted};
use crate::wire::{
    FeatureVersion, Memory, Message, P2b, P2bView, Propose, ReadIndex, Remind, Shortage,
};

/// The leader role of one node.
#[derive(Clone, Debug, Hash)]
pub struct Leader {
    phase: Phase,
    context: Context,
    /// The ballot that this node has handed over, and until when it waits for a successor.
    handed_over: Option<(Ballot, Instant)>,
}

/// The recovered state from which a leader starts.
#[derive(Clone, Copy, Debug, Hash)]
pub struct LeaderState {
    /// The highest ballot on this node's disk.
    pub ballot: Ballot,
    /// Every slot below is applied.
    pub applied: Slot,
    /// The log time of the newest applied batch.
    pub log_time: LogTime,
    /// The last recorded reading of the log clock, dated by this node's wall clock.
    pub noted: Option<LogTime>,
    /// The seed for jitter and batch seeds.
    pub seed: u64,
    /// The newest feature version that this node supports.
    pub feature_version: FeatureVersion,
    /// Acceptor state may be lost, and with it ballots that this node has used.
    pub state_lost: bool,
}

#[derive(Clone, Debug, Hash)]
enum Phase {
    Following,
    Scouting { ballot: Ballot, give_up: Instant },
    Leading(Box<Leadership>),
}

/// The parts of a leader that exist in every phase.
#[derive(Clone, Debug, Hash)]
struct Context {
    node: NodeId,
    membership: Membership,
    /// With the lease in force.
    timing: Timing,
    lease_length: LeaseLength,
    random: SplitMix64,
    candidacy: Candidacy,
    detector: FailureDetector,
    health: Health,
    heartbeats: Heartbeats,
    clocks: Clocks,
    progress: ApplyProgress,
    upgrade: Upgrade,
    priorities: Priorities,
    /// Nodes that are notified of every decision at once.
    listeners: Vec<NodeId>,
}

impl Leader {
    /// Creates the leader of `node`, which starts at `now`.
    #[must_use]
    pub fn new(
        node: NodeId,
        membership: Membership,
        timing: Timing,
        state: LeaderState,
        now: Instant,
    ) -> Self {
        let mut random = SplitMix64::new(state.seed);
        let retired = membership != Membership::unknown() && !membership.is_member(node);
        let context = Context {
            candidacy: Candidacy::new(node, &state, retired, now),
            detector: FailureDetector::new(node, &membership, timing.patience()),
            health: Health::new(node, timing.patience()),
            heartbeats: Heartbeats::new(&mut random, now),
            clocks: Clocks::new(node, state.log_time, state.noted),
            progress: ApplyProgress::new(state.applied, now),
            upgrade: Upgrade::new(state.feature_version, now.after(timing.patience())),
            priorities: Priorities::default(),
            listeners: Vec::new(),
            lease_length: LeaseLength::new(timing),
            node,
            membership,
            timing,
            random,
        };
        Self { phase: Phase::Following, context, handed_over: None }
    }

    /// Handles an input that was routed to the leader.
    #[expect(clippy::wildcard_enum_match_arm, reason = "routing sends nothing else here")]
    pub fn handle(&mut self, now: Instant, input: Input, out: &mut Outputs) {
        match input {
            Input::Peer { from, message } => match message {
                Message::Propose(propose) => self.handle_propose(now, from, propose, out),
                Message::Ack(ack) => self.handle_ack(now, from, &ack, out),
                Message::ReadIndex(ask) => self.handle_read_index(now, from, ask, out),
                Message::HandOver(ask) => self.handle_hand_over(now, &ask, out),
                Message::Remind(ask) => self.handle_remind(from, ask, out),
                Message::P2b(p2b) => self.handle_late_p2b(now, from, &p2b, out),
                Message::P2bView(p2b) => self.handle_p2b_view(now, from, &p2b, out),
                Message::Holding(holding) => {
                    if let Some(lead) = self.phase.leading_with(holding.ballot) {
                        lead.handle_holding(&self.context, now, from, &holding, out);
                    }
                }
                other => misrouted(&other, "leader"),
            },
            Input::Tell(tell) => match tell {
                Tell::Applied { slot, log_time } => self.handle_applied(now, slot, log_time, out),
                Tell::Restored => self.context.health.forget_own_state(),
                Tell::Promised(ballot) => self.handle_promised(now, ballot, out),
                Tell::Collecting(ballot) => self.handle_collecting(now, ballot),
                Tell::Adopted(adopted) => self.handle_adopted(now, &adopted, out),
                Tell::Preempted { ballot, by } => self.handle_preempted(now, ballot, by, out),
                Tell::Accomplished { ballot, slot } => {
                    self.lead(now, out, |lead, cx, out| {
                        lead.handle_accomplished(cx, now, ballot, slot, out)
                    });
                }
                Tell::Held { node, ballot, held } => {
                    if let Some(lead) = self.phase.leading_with(ballot) {
                        lead.handle_held(&self.context, now, node, held, out);
                    }
                }
                Tell::Heard { from, heartbeat } => self.handle_heard(now, from, &heartbeat, out),
                Tell::InForce { membership, admitted } => {
                    self.handle_in_force(now, membership, admitted, out);
                }
                other => misrouted(&other, "leader"),
            },
        }
        self.assert_ballot();
    }

    /// Does what is due: heartbeats, retries, elections and stepping down.
    ///
    /// `wall` is the reading of this node's wall clock.
    pub fn handle_timeout(&mut self, now: Instant, wall: LogTime, out: &mut Outputs) {
        if now >= self.context.heartbeats.due_at() {
            self.context.settle_lease(now, out);
            self.context.clocks.read_wall_clock(now, wall, &self.context.timing);
            self.publish_mastership(now, out);
            self.check_deadlines(now, out);
            self.consider_priorities(now, out);
            let cx = &mut self.context;
            match self.phase.leadership_mut() {
                Some(lead) => lead.tick(cx, now, out),
                None => cx.clocks.set_date(now, &cx.membership, false, out),
            }
            self.send_heartbeats(now, out);
        }
        self.lead(now, out, |lead, cx, out| lead.handle_timeout(cx, now, out));
        self.await_successor(now, out);
        self.consider_scouting(now, out);
        self.assert_ballot();
    }

    /// Handles the host's request for a membership change. Answers with [`Notice::ChangeAnswered`].
    pub fn handle_change(
        &mut self,
        now: Instant,
        ticket: u64,
        request: &ChangeRequest,
        out: &mut Outputs,
    ) {
        match self.judge(now, request) {
            Ok(next) => {
                let lead = self.phase.leadership_mut().expect("M1: only a master grants a change");
                assert!(lead.is_master(now), "M1: a change begins without the lease");
                lead.begin_change(&self.context, now, Some(ticket), next, out);
            }
            Err(refusal) => {
                let verdict = Verdict::Refused(refusal);
                out.notify(Notice::ChangeAnswered { ticket, verdict });
            }
        }
    }

    /// Keeps the feature version from rising until [`finish_upgrade`](Self::finish_upgrade), as
    /// long as this node is a member.
    pub const fn upgrade_manually(&mut self) {
        self.context.upgrade.set_manual();
    }

    /// Lets an outage count that only a majority has measured. The state machine must from now on
    /// give the time of an [unconfirmed](crate::Run::is_unconfirmed) run back to the locks.
    pub const fn count_unconfirmed_outages(&mut self) {
        self.context.clocks.count_unconfirmed();
    }

    /// Makes every batch that this node creates as master request at least `floor`. Recovered
    /// batches keep their stamps. The host must admit no peer that does not support `floor`.
    ///
    /// # Panics
    /// If this node does not support it.
    pub fn set_feature_floor(&mut self, floor: FeatureVersion) {
        self.context.upgrade.set_floor(floor);
    }

    /// Requests the newest feature version that every member supports, if this node leads. The
    /// request is lost if it steps down before the next batch is decided.
    pub fn finish_upgrade(&mut self, now: Instant) {
        if let Some(lead) = self.phase.leadership_mut() {
            let cx = &self.context;
            lead.request_feature_version(cx.upgrade.supported(cx.detector.supports(now)));
        }
    }

    /// Records that a slow batch has started or finished applying. A new master waits for it
    /// instead of stepping down, because any other node would take as long.
    pub const fn note_applying(&mut self, now: Instant, is_applying: bool) {
        self.context.progress.note_applying(now, is_applying);
    }

    /// Records whether this node's clock readings reach its disk. If they do not, it stops
    /// reporting its wall clock, because after an outage it would count from an old record.
    pub const fn note_clocks_noted(&mut self, are_noted: bool) {
        self.context.clocks.note_recorded(are_noted);
    }

    /// Records the earliest log time at which a key expires, so that an idle log advances then.
    pub const fn note_deadline(&mut self, deadline: Option<LogTime>) {
        self.context.clocks.note_expiry(deadline);
    }

    /// Has `nodes` notified of every decision at once instead of with the next heartbeat, because
    /// their clients wait for the writes of other nodes.
    pub fn note_listeners(&mut self, nodes: Vec<NodeId>) {
        self.context.listeners = nodes;
    }

    /// Records the digest of this node's state before `slot`, which heartbeats report.
    pub fn note_digest(&mut self, slot: Slot, digest: u64) {
        self.context.health.note_digest(slot, digest);
    }

    /// Outputs [`Notice::Confirmed`], if the state ever was.
    pub fn report_confirmed(&self, out: &mut Outputs) {
        self.context.health.report_confirmed(out);
    }

    /// Records which resource this node is short of, which heartbeats report.
    pub const fn note_shortage(&mut self, shortage: Option<Shortage>) {
        self.context.heartbeats.note_shortage(shortage);
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        let heartbeat = self.context.heartbeats.due_at();
        let timeouts = [
            self.context.candidacy.scout_at(),
            self.leadership().and_then(Leadership::next_timeout),
            self.handed_over.map(|(_, deadline)| deadline),
        ];
        Some(timeouts.iter().fold(heartbeat, |first, it| first.min(it.unwrap_or(first))))
    }

    /// The membership that `request` would propose now, or its refusal. It serves `--dry-run`.
    pub fn judge(&self, now: Instant, request: &ChangeRequest) -> Result<Membership, Refusal> {
        let Some(lead) = self.leadership().filter(|lead| lead.is_master(now)) else {
            let master = self.master(now).map(|ballot| ballot.node);
            let master = master.filter(|&it| it != self.context.node);
            return Err(Refusal::NotMaster { master });
        };
        lead.judge(&self.context, now, request)
    }

    /// The watermark that the observer `node` must nearly hold to get a vote (M6), if this node
    /// leads. It is the present one, unless the observer is distant.
    #[must_use]
    pub fn promotion_goal(&self, now: Instant, node: NodeId) -> Option<Slot> {
        Some(self.leadership()?.promotion_goal(&self.context, now, node))
    }

    /// The ballot with which this node leads, if phase 1 is complete.
    #[must_use]
    pub fn leads(&self) -> Option<Ballot> {
        self.leadership().map(Leadership::ballot)
    }

    /// The ballot for which this node runs phase 1.
    #[must_use]
    pub const fn scouts_with(&self) -> Option<Ballot> {
        if let Phase::Scouting { ballot, .. } = self.phase { Some(ballot) } else { None }
    }

    /// Until when local reads are linearizable; `None` if they are not (L3).
    #[must_use]
    pub fn serves_until(&self) -> Option<Instant> {
        self.leadership().filter(|lead| lead.serves_reads(&self.context))?.lease_end()
    }

    /// The nodes that have recently answered a heartbeat.
    #[must_use]
    pub fn connected(&self, now: Instant) -> Vec<NodeId> {
        self.context.detector.connected(now).collect()
    }

    /// The newest membership that the acceptor has reported to be in force.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.context.membership
    }

    /// The ballot of the master, as this node sees it.
    #[must_use]
    pub fn master(&self, now: Instant) -> Option<Ballot> {
        self.context.mastership(now, self.leadership()).map(|master| master.ballot)
    }

    pub(crate) fn leadership(&self) -> Option<&Leadership> {
        if let Phase::Leading(lead) = &self.phase { Some(lead) } else { None }
    }

    pub(crate) const fn applied(&self) -> Slot {
        self.context.progress.applied()
    }

    /// Handles commands for the log. A follower relays them to the master.
    fn handle_propose(&mut self, now: Instant, from: NodeId, propose: Propose, out: &mut Outputs) {
        let (ballot, cx) = (self.leads(), &mut self.context);
        assert!(ballot.is_none_or(|it| it.node == cx.node), "P2: proposing under another's ballot");
        match self.phase.leadership_mut() {
            Some(lead) => lead.handle_propose(cx, now, propose, out),
            None => out.extend(cx.relay(now, from, propose.origin.node, Message::Propose(propose))),
        }
    }

    /// Handles a request for the slot at which a follower's reads are linearizable (L3).
    fn handle_read_index(&mut self, now: Instant, from: NodeId, ask: ReadIndex, out: &mut Outputs) {
        let view = self.membership().view();
        assert!(self.leads().is_none_or(|it| it.view == view), "M4: a read index of an old view");
        match self.phase.leadership_mut() {
            Some(lead) => lead.handle_read_index(&self.context, now, from, ask, out),
            None => out.push(self.context.relay_read_index(now, None, from, ask)),
        }
    }

    /// Handles the replica's report that every slot below `slot` is applied.
    fn handle_applied(&mut self, now: Instant, slot: Slot, log_time: LogTime, out: &mut Outputs) {
        assert!(slot >= self.applied(), "P5: applied falls from {} to {slot}", self.applied());
        self.context.progress.note_applied(now, slot);
        self.context.clocks.note_applied(now, log_time);
        self.lead(now, out, |lead, cx, out| lead.handle_applied(cx, now, out));
    }

    /// Handles a `P2b` that arrived after its commander was retired.
    fn handle_late_p2b(&mut self, now: Instant, from: NodeId, p2b: &P2b, out: &mut Outputs) {
        if p2b.promised > p2b.asked {
            // The quorum did not need this acceptor, but it will refuse all later slots too.
            self.handle_preempted(now, p2b.asked, p2b.promised, out);
        } else if p2b.promised == p2b.asked
            && let Some(lead) = self.phase.leading_with(p2b.asked)
        {
            assert!(p2b.asked.node == self.context.node, "P4: a reply to another leader counts");
            lead.handle_held(&self.context, now, from, p2b.held, out);
        }
    }

    /// Handles an acceptor's reply to a proposed membership (M1).
    fn handle_p2b_view(&mut self, now: Instant, from: NodeId, p2b: &P2bView, out: &mut Outputs) {
        if p2b.promised > p2b.asked {
            self.handle_preempted(now, p2b.asked, p2b.promised, out);
        } else if p2b.promised == p2b.asked
            && let Some(lead) = self.phase.leading_with(p2b.asked)
        {
            assert!(p2b.asked.node == self.context.node, "P4: a reply to another leader counts");
            lead.reconfigurer_mut().handle_accepted(&self.context, from, p2b.view, out);
        }
    }

    /// Handles the request of a node that lost its acceptor state. The local acceptor replies, but
    /// it cannot know yet what this leader has just sent to other nodes.
    fn handle_remind(&self, to: NodeId, ask: Remind, out: &mut Outputs) {
        let own = match &self.phase {
            Phase::Following => Memory::default(),
            Phase::Scouting { ballot, .. } => Memory { ballot: *ballot, ..Memory::default() },
            Phase::Leading(lead) => lead.memory(),
        };
        let seen = self.context.candidacy.ballot_seen();
        assert!(own.ballot <= seen, "P2: {} could be used a second time", own.ballot);
        out.tell(Tell::Remind { to, ask, own: own.into() });
    }

    /// Runs `act` if this node leads, and carries out its verdict.
    fn lead(
        &mut self,
        now: Instant,
        out: &mut Outputs,
        act: impl FnOnce(&mut Leadership, &mut Context, &mut Outputs) -> Option<StepDown>,
    ) {
        match self.phase.leadership_mut().and_then(|lead| act(lead, &mut self.context, out)) {
            None => {}
            Some(StepDown::Failure(reason)) => self.step_down(now, reason, out),
            Some(StepDown::Transfer { successor, is_requested }) => {
                self.hand_over(now, successor, is_requested, out);
            }
        }
    }

    /// The ballot with which this node scouts or leads.
    fn ballot(&self) -> Option<Ballot> {
        self.leads().or(self.scouts_with())
    }

    /// Asserts what holds for this node's own ballot between any two inputs.
    fn assert_ballot(&self) {
        let Some(ballot) = self.ballot() else { return };
        let Context { node, membership, candidacy, .. } = &self.context;
        assert!(ballot.node == *node, "P2: {node} uses the ballot {ballot}");
        assert!(ballot <= candidacy.ballot_seen(), "P2: {ballot} could be used a second time");
        assert!(ballot.view == membership.view(), "M4: {ballot} is used in {membership}");
    }
}

impl Phase {
    fn leadership_mut(&mut self) -> Option<&mut Leadership> {
        if let Self::Leading(lead) = self { Some(lead) } else { None }
    }

    fn leading_with(&mut self, ballot: Ballot) -> Option<&mut Leadership> {
        self.leadership_mut().filter(|lead| lead.ballot() == ballot)
    }
}

impl Context {
    /// A wait that suits a LAN, extended for `exchanges` with the farthest voter that could lead.
    fn with_distance(&self, now: Instant, on_lan: Span, exchanges: u64) -> Span {
        on_lan
            .with_round_trips(exchanges, self.detector.electoral_round_trip(now, &self.membership))
    }

    /// Whether `node` answers heartbeats in time and has no fault, so that it may lead.
    fn is_healthy(&self, now: Instant, node: NodeId) -> bool {
        let fault = self.health.fault(now, node).filter(|_| !mutant!(HungDiskCountsAsPresent));
        self.detector.is_near(now, node) && fault.is_none()
    }

    /// Whether `node` answers heartbeats and can take part in a quorum.
    fn is_present(&self, now: Instant, node: NodeId) -> bool {
        let fault = self.health.fault(now, node).filter(|_| !mutant!(HungDiskCountsAsPresent));
        self.detector.reaches(now, node) && fault.is_none_or(|(fault, _)| !fault.is_absence())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::View;
    use crate::role::Output;
    use crate::wire::{Heartbeat, Standing};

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
        leader.handle_timeout(leader.context.heartbeats.due_at(), LogTime::ZERO, &mut out);
        for output in out {
            if let Output::Broadcast { message: Message::Heartbeat(heartbeat), .. } = output {
                return *heartbeat;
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
        let (master, loser) = (ballot(1, 2), ballot(2, 3));
        let standing = Standing::Master { ballot: master, barrier: Slot::FIRST };
        let other = heartbeat(&mut started(2));
        let from_other = Heartbeat { ballot: loser, ..other.clone() };
        let log_time = Some(LogTime::from_micros(7));
        let from_master = Heartbeat { ballot: master, lease: true, standing, log_time, ..other };
        leader.handle_heard(NOW, loser.node, &from_other, &mut Vec::new());
        leader.handle_heard(NOW, master.node, &from_master, &mut Vec::new());
        assert_eq!(leader.context.clocks.log().now(NOW), log_time);
    }

    #[test]
    fn rounds_of_two_processes_of_a_node_never_meet() {
        let century = 100 * 366 * 24 * 3600 * 10;
        assert!(first_round(1).abs_diff(first_round(2)) > century);
    }
}
