//! The acceptor: the durable memory of the protocol (PMMC 2.2).
//!
//! A promise or an accept leaves only in the `then` of an [`Output::Persist`], so it cannot be sent
//! before it is durable (P1). This file has the two phases of Paxos. [`views`] adds membership
//! changes (M1, M4), and [`recovery`] the recovery of lost state.
//!
//! | part | owns |
//! |---|---|
//! | [`AcceptedLog`] | the undecided pvalues, and the slots that are unreadable (P6) |
//! | [`Watermarks`] | how far the log is decided, recorded and held (P5, M3) |
//! | [`Grants`] | the granted lease, and the silence after a restart (L1, L2) |
//! | [`NamedHolders`] | who may have a read lease (R3) |
//! | [`DiskMonitor`] | the writes that are not yet durable, and the node's own fault (P8) |
//! | [`ClockReading`] | the last reading of the master's log clock |

mod accepted;
mod clock;
mod disk;
mod grants;
mod holders;
mod recovery;
mod views;
mod watermarks;

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use self::accepted::AcceptedLog;
use self::clock::ClockReading;
use self::disk::DiskMonitor;
use self::grants::Grants;
use self::holders::NamedHolders;
use self::recovery::Recovery;
use self::watermarks::Watermarks;
use crate::base::{Ballot, Fault, Incarnation, Instant, NodeId, Slot, SlotRange, Span, Timing};
use crate::membership::Membership;
use crate::role::{Emit, Input, Notice, Output, Outputs, Tell, misrouted};
use crate::wire::{
    Ack, Batch, Heartbeat, Message, P1a, P1b, P2a, P2b, PValue, Poll, Polled, Reconfiguration,
    Record, Release,
};

/// The acceptor role of one node.
#[derive(Clone, Debug, Hash)]
pub struct Acceptor {
    node: NodeId,
    incarnation: Incarnation,
    /// That of the settings. Heartbeats say how long the lease in force is.
    timing: Timing,
    /// The highest ballot promised or accepted.
    ballot: Ballot,
    /// The membership in force.
    membership: Membership,
    /// The membership accepted for the next reconfiguration slot.
    reconfiguration: Option<Reconfiguration>,
    accepted: AcceptedLog,
    watermarks: Watermarks,
    grants: Grants,
    holders: NamedHolders,
    disk: DiskMonitor,
    clock: ClockReading,
    /// Present while this acceptor must not vote, because it has lost state.
    recovery: Option<Recovery>,
}

/// The recovered state from which an acceptor starts.
#[derive(Clone, Debug, Hash)]
pub struct AcceptorState {
    /// The highest ballot promised or accepted.
    pub ballot: Ballot,
    /// The newest accepted pvalue of each slot at or above `decided`.
    pub pvalues: Vec<PValue>,
    /// Every slot below is decided and held.
    pub decided: Slot,
    /// Slots that were accepted but are unreadable now (P6).
    pub unknown: Vec<SlotRange>,
    /// The recorded watermark: every slot below is decided, whether or not it is readable.
    pub known: Slot,
    /// The longest lease that an earlier process, perhaps with other settings, may have granted;
    /// `None` if the node has never run (L2).
    pub earlier_grant: Option<Span>,
    /// The identity of the data directory (P7).
    pub incarnation: Incarnation,
    /// The membership accepted for the next reconfiguration slot.
    pub reconfiguration: Option<Reconfiguration>,
    /// Promises may be lost. The acceptor must recover them from its peers before it votes.
    pub state_lost: bool,
}

impl Acceptor {
    /// Creates the acceptor of `node`, which starts at `now`. `membership` is the newest one that
    /// it knows to be in force.
    #[must_use]
    pub fn new(
        node: NodeId,
        membership: Membership,
        timing: Timing,
        state: AcceptorState,
        now: Instant,
    ) -> Self {
        let accepted = AcceptedLog::new(state.pvalues, state.unknown, state.decided);
        for (slot, ballot) in accepted.ballots() {
            assert!(ballot <= state.ballot, "P2: {slot} accepted at {ballot} above the promise");
        }
        let ballot = match mutant!(PromiseForgottenOnRestart) {
            false => state.ballot,
            true => accepted.ballots().map(|(_, ballot)| ballot).max().unwrap_or(Ballot::ZERO),
        };
        let next = membership.view().next();
        Self {
            node,
            incarnation: state.incarnation,
            timing,
            ballot,
            membership,
            reconfiguration: state.reconfiguration.filter(|found| found.record.view == next),
            accepted,
            watermarks: Watermarks::new(state.decided, state.known),
            grants: Grants::new(now, state.earlier_grant, &timing),
            holders: NamedHolders::default(),
            disk: DiskMonitor::new(timing.lease()),
            clock: ClockReading::default(),
            recovery: state.state_lost.then(Recovery::default),
        }
    }

    /// Handles an input that was routed to the acceptor.
    #[expect(clippy::wildcard_enum_match_arm, reason = "routing sends nothing else here")]
    pub fn handle(&mut self, now: Instant, input: Input, out: &mut Outputs) {
        let before = self.ballot;
        match input {
            Input::Peer { from, message } => match message {
                Message::P1a(p1a) => self.handle_p1a(now, from, &p1a, out),
                Message::P2a(p2a) => self.handle_p2a(now, from, p2a, out),
                Message::Heartbeat(heartbeat) => self.handle_heartbeat(now, from, &heartbeat, out),
                Message::Release(release) => self.handle_release(&release),
                Message::Poll(poll) => self.handle_poll(from, poll, out),
                Message::P2aView(p2a) => self.handle_p2a_view(now, from, p2a, out),
                Message::InForce(it) => self.handle_in_force(now, it.record, out),
                Message::Reminded(it) => self.handle_reminded(now, from, *it, out),
                other => misrouted(&other, "acceptor"),
            },
            Input::Tell(Tell::Decided { slot, contents }) => {
                self.handle_decided(now, slot, contents, out);
            }
            Input::Tell(Tell::Installed(slot)) => self.handle_snapshot_installed(slot),
            Input::Tell(Tell::Remind { to, ask, own }) => self.handle_remind(to, ask, *own, out),
            Input::Tell(Tell::Reminded(memory)) => self.handle_recovered(*memory, out),
            Input::Tell(other) => misrouted(&other, "acceptor"),
        }
        assert!(self.ballot >= before, "P2: the ballot has fallen from {before}");
    }

    /// Handles a request to promise a ballot (phase 1).
    pub fn handle_p1a(&mut self, now: Instant, from: NodeId, p1a: &P1a, out: &mut Outputs) {
        if p1a.ballot.node != from || self.answers_lower_view(from, p1a.ballot.view, out) {
            return;
        }
        let ahead = p1a.ballot.view > self.membership.view();
        let takes = self.is_admitted() && self.membership.is_elector(from);
        if (!ahead && !takes) || self.has_lost_state() {
            return;
        }
        // A promise of an earlier process is not repeated while a holder that it knew may have a
        // read lease (R3). There is no way to refuse it.
        let is_repeated = p1a.ballot == self.ballot && !mutant!(PromiseRepeatedWithoutHolders);
        if is_repeated && self.grants.is_silent(now) {
            return;
        }
        // The parts of a promise must all be read under that promise.
        let is_forgotten = p1a.rest.is_some() && p1a.ballot > self.ballot;
        if self.refuses_promise(now, p1a.ballot) || is_forgotten {
            out.send(from, Message::P1b(Box::new(self.p1b(now, p1a))));
            return;
        }
        if p1a.rest.is_some() {
            if mutant!(PromiseNeverContinued) {
                return;
            }
            out.tell(Tell::Collecting(p1a.ballot));
        }
        let record =
            self.promise(now, p1a.ballot, out).then_some(Record::Promise { ballot: p1a.ballot });
        assert!(self.ballot == p1a.ballot, "P2: promising {} at {}", p1a.ballot, self.ballot);
        let mut then =
            vec![Output::Send { to: from, message: Message::P1b(Box::new(self.p1b(now, p1a))) }];
        if mutant!(PromiseBeforeSync) {
            out.append(&mut then);
        }
        self.disk.persist(now, record, then, out);
    }

    /// Handles a request to accept a batch (phase 2).
    pub fn handle_p2a(&mut self, now: Instant, from: NodeId, p2a: P2a, out: &mut Outputs) {
        let P2a { ballot, slot, batch, decided } = p2a;
        if ballot.node != from || self.answers_lower_view(from, ballot.view, out) {
            return;
        }
        let present = ballot.view == self.membership.view() || mutant!(LowerViewAccepted);
        if !present || !self.may_vote() || !self.membership.is_elector(from) {
            return;
        }
        let lower = match mutant!(BallotWithoutNode) {
            false => ballot < self.ballot,
            true => ballot.round < self.ballot.round,
        };
        if lower {
            out.push(self.p2b(ballot, slot));
            return;
        }
        if self.must_catch_up_first(slot, decided) {
            return;
        }
        self.persist_decided(now, out);
        let raised = self.promise(now, ballot, out);
        // A repeated or decided slot is not accepted again, but a raised ballot must still be
        // recorded.
        let record = match slot < self.decided() || self.accepted.has(slot, ballot) {
            false => Some(self.accept(PValue { ballot, slot, batch }, out)),
            true => raised.then_some(Record::Promise { ballot }),
        };
        assert!(self.ballot == ballot, "P2: accepted {slot} under {ballot} at {}", self.ballot);
        out.tell(Tell::Watermark { ballot, decided });
        let mut then = vec![self.p2b(ballot, slot)];
        if mutant!(AcceptBeforeSync) {
            out.append(&mut then);
        }
        self.disk.persist(now, record, then, out);
    }

    /// Answers a heartbeat, and grants the lease if the sender requests it and may have it (L1).
    pub fn handle_heartbeat(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        out: &mut Outputs,
    ) {
        if self.answers_stranger(from, heartbeat.view, out) {
            return;
        }
        self.disk.discount_pause(now);
        let ballot = heartbeat.ballot;
        let is_current =
            ballot.node == from && ballot.view == self.membership.view() && ballot >= self.ballot;
        let asked = heartbeat.lengths.map(|lengths| lengths.in_force);
        let may_grant = heartbeat.lease
            && is_current
            && self.may_vote()
            && self.holders.make_room(now, &heartbeat.holders);
        let grant =
            may_grant.then(|| self.grants.grant(now, ballot, asked, &self.timing)).flatten();
        let granted = grant.is_some();
        if granted && let Some(end) = self.refuses_others_than(from) {
            self.holders.remember(&heartbeat.holders, end);
        }
        if granted && self.disk.is_idle() {
            // No accept will carry the last watermark to the disk, and other nodes may rely on it.
            self.persist_decided(now, out);
        }
        if let Some(time) = heartbeat.log_time {
            self.clock.note(now, granted.then_some(ballot), time);
        }
        let recorded = self.watermarks.recorded(self.disk.is_idle());
        assert!(recorded <= self.decided(), "P5: {recorded} is recorded but not decided");
        let ack = Ack {
            round: heartbeat.round,
            view: self.membership.view(),
            promised: self.ballot,
            // Accepted slots count only for the ballot under which they were accepted.
            held: if ballot == self.ballot {
                self.watermarks.held_durably().max(recorded)
            } else {
                recorded
            },
            recorded,
            granted,
            fault: self.disk.fault(now),
            silent: self.grants.is_silent(now) || self.has_lost_state(),
            length: grant.map(|timing| timing.lease()),
        };
        out.send(from, Message::Ack(ack));
        if from == self.node {
            asked.into_iter().for_each(|lease| self.follow_lease(now, lease, out));
            self.disk.probe(now, heartbeat.round, out);
            self.request_recovery(heartbeat.round, out);
        }
    }

    /// Reports the highest ballot for a read (L7). A ballot that is not durable yet can only delay
    /// the read. An acceptor that has lost state may have promised more, so it does not answer.
    fn handle_poll(&self, from: NodeId, Poll { id }: Poll, out: &mut Outputs) {
        if self.may_vote() || mutant!(LostStateConfirms) {
            out.send(from, Message::Polled(Polled { id, promised: self.ballot }));
        }
    }

    /// Handles the end of a lease that its master has given up (L5).
    pub fn handle_release(&mut self, release: &Release) {
        self.grants.release(release.ballot);
        let granted = self.granted_to(Instant::from_nanos(0));
        assert!(granted != Some(release.ballot), "L5: a released lease is still granted");
        if mutant!(ReleaseForgetsHolders) {
            self.holders = NamedHolders::default();
        }
    }

    /// Handles the replica's report that every slot below `slot` is decided, with the new
    /// `contents`.
    ///
    /// Writes each content whose newest record is a different one. Only the acceptor can tell,
    /// because the replica hears of accepts late. Below a recorded watermark, an accepted pvalue
    /// need not be the decided content, so the content is always written there.
    pub fn handle_decided(
        &mut self,
        now: Instant,
        slot: Slot,
        contents: Vec<(Slot, Batch)>,
        out: &mut Outputs,
    ) {
        let mut learned = false;
        for (slot, batch) in contents {
            let is_accepted = self.pvalue(slot).is_some_and(|(_, it)| it.is_same(&batch));
            if slot >= self.decided() && !(is_accepted && slot >= self.watermarks.known()) {
                self.disk.persist(now, Some(Record::Learn { slot, batch }), Vec::new(), out);
                learned = true;
            }
        }
        if slot <= self.decided() {
            return;
        }
        self.accepted.forget_below(slot);
        if self.watermarks.decide(slot) {
            // Some slots were learned, or accepted under an older ballot. Only the recorded
            // watermark tells a later ballot that they are decided.
            self.persist_decided(now, out);
        }
        self.extend_held();
        assert!(self.watermarks.held() >= slot, "M3: the decided log below {slot} is not held");
        if learned {
            self.report_learned(now, slot, out);
        }
    }

    /// Handles the installation of a snapshot that covers every slot below `slot`.
    pub fn handle_snapshot_installed(&mut self, slot: Slot) {
        self.watermarks.install(slot);
        self.accepted.forget_below(self.decided());
        let first = self.accepted.ballots().next().map(|(first, _)| first);
        assert!(
            first.is_none_or(|first| first >= slot),
            "P5: a pvalue is kept below the snapshot {slot}"
        );
    }

    /// Handles the host's report that `persists` further [`Output::Persist`] of this role are
    /// durable.
    ///
    /// # Panics
    /// If fewer were outstanding.
    pub fn handle_synced(&mut self, now: Instant, persists: u64) {
        assert!(persists <= self.disk.outstanding(), "P1: more was synced than was written");
        self.disk.note_synced(now, persists);
        self.watermarks.note_synced(persists, self.disk.outstanding());
    }

    /// Handles the host's report that it has carried out [`Notice::RecordGrant`].
    pub fn note_grant_recorded(&mut self) {
        self.grants.note_recorded();
    }

    /// Records a fault of this node that the host has found, with the instant when it began.
    pub const fn note_fault(&mut self, fault: Option<(Fault, Instant)>) {
        self.disk.note_host_fault(fault);
    }

    /// Replaces the limit [`ACCEPTED_BYTES_MAX`](crate::limits::ACCEPTED_BYTES_MAX).
    pub const fn limit_accepted(&mut self, bytes_max: usize) {
        self.accepted.limit(bytes_max);
    }

    /// Replaces the limit [`PROMISE_BYTES_MAX`](crate::limits::PROMISE_BYTES_MAX).
    pub const fn limit_promise(&mut self, bytes_max: usize) {
        self.accepted.limit_promise(bytes_max);
    }

    /// The highest ballot promised or accepted.
    #[must_use]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The pvalue accepted for `slot`, unless the slot is below the decided watermark.
    #[must_use]
    pub fn pvalue(&self, slot: Slot) -> Option<(Ballot, &Batch)> {
        self.accepted.get(slot)
    }

    /// Every slot below is decided, and is durable here or about to be.
    #[must_use]
    pub const fn decided(&self) -> Slot {
        self.watermarks.decided()
    }

    /// The slots for which this acceptor abstains (P6).
    #[must_use]
    pub fn unknown(&self) -> &[SlotRange] {
        self.accepted.unknown()
    }

    /// The ballot that has this acceptor's lease grant at `now`.
    #[must_use]
    pub fn granted_to(&self, now: Instant) -> Option<Ballot> {
        self.grants.granted_to(now)
    }

    /// Until when this acceptor refuses the ballots of all nodes but `node`, because of a grant to
    /// that node (L1) or a restart (L2). Checkers compare it with the lease that a master trusts.
    #[must_use]
    pub fn refuses_others_than(&self, node: NodeId) -> Option<Instant> {
        self.grants.ends(Some(node)).max()
    }

    /// Until when this acceptor makes no promise that does not name `node` as a holder (R3).
    /// Checkers compare it with the read lease of that node.
    #[must_use]
    pub fn remembers_holder(&self, node: NodeId) -> Option<Instant> {
        self.holders.end(node).max(self.refuses_others_than(node))
    }

    /// When the grant (L1) and the silence after a restart (L2) end. A model checker steps to these
    /// instants.
    pub fn refusals_end(&self) -> impl Iterator<Item = Instant> + '_ {
        self.grants.ends(None)
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn accepted(&self) -> impl Iterator<Item = (Slot, Ballot)> + '_ {
        self.accepted.ballots()
    }

    /// Adapts to the `lease` that is in force on this node.
    fn follow_lease(&mut self, now: Instant, lease: Span, out: &mut Outputs) {
        self.disk.set_limit(lease);
        if let Some(grant) = self.grants.plan_record(now, self.timing.with_lease(lease).grant()) {
            out.notify(Notice::RecordGrant(grant));
        }
    }

    fn may_vote(&self) -> bool {
        self.is_admitted() && !self.has_lost_state()
    }

    fn refuses_promise(&self, now: Instant, ballot: Ballot) -> bool {
        ballot.view != self.membership.view()
            || ballot < self.ballot
            || (ballot > self.ballot && self.grants.excludes(now, ballot))
    }

    /// Whether there is no memory to accept `slot` from a master whose watermark is `decided`.
    ///
    /// Pvalues beyond a gap stay in memory until the gap is filled. Only a gap that this master has
    /// decided counts, because it may need this very vote to decide any other.
    fn must_catch_up_first(&self, slot: Slot, decided: Slot) -> bool {
        let held = self.watermarks.held();
        self.accepted.is_full() && held < decided && slot > held && self.pvalue(slot).is_none()
    }

    /// Raises the ballot if `ballot` is higher, and returns whether it did. The caller records it.
    fn promise(&mut self, now: Instant, ballot: Ballot, out: &mut Outputs) -> bool {
        let rises = ballot > self.ballot;
        if rises {
            self.persist_decided(now, out);
            self.raise_ballot(ballot);
            out.tell(Tell::Promised(ballot));
        }
        rises
    }

    fn raise_ballot(&mut self, ballot: Ballot) {
        assert!(ballot > self.ballot, "P2: the ballot would fall from {} to {ballot}", self.ballot);
        self.ballot = ballot;
        self.watermarks.note_new_ballot();
    }

    fn accept(&mut self, pvalue: PValue, out: &mut Outputs) -> Record {
        assert!(pvalue.slot >= self.decided(), "P5: the decided {} is accepted again", pvalue.slot);
        self.accepted.insert(pvalue.clone());
        self.extend_held();
        out.tell(Tell::Accepted(pvalue.clone()));
        Record::Accept(pvalue)
    }

    fn extend_held(&mut self) {
        self.watermarks.extend_held(|slot| self.accepted.has(slot, self.ballot));
    }

    /// Reports learned slots to the master once they are durable. They will never be accepted, so
    /// no other reply would report them.
    fn report_learned(&mut self, now: Instant, decided: Slot, out: &mut Outputs) {
        // A superseded view has no master, and a retired node takes part in no view (M4).
        if self.ballot != Ballot::ZERO
            && self.ballot.view >= self.membership.view()
            && self.may_vote()
        {
            let then = vec![self.p2b(self.ballot, Slot::new(decided.position() - 1))];
            self.disk.persist(now, None, then, out);
        }
    }

    /// Writes the decided watermark if it has risen.
    fn persist_decided(&mut self, now: Instant, out: &mut Outputs) {
        if let Some(slot) = self.watermarks.take_unwritten() {
            self.disk.persist(now, Some(Record::Decided { slot }), Vec::new(), out);
        }
    }

    fn p1b(&self, now: Instant, p1a: &P1a) -> P1b {
        let first = p1a.rest.unwrap_or(p1a.decided).max(self.decided());
        let promised = self.ballot == p1a.ballot;
        // The local scout gets its promise without a message.
        let is_sent = promised && p1a.ballot.node != self.node;
        let rest = is_sent.then(|| self.accepted.end_of_part(first)).flatten();
        P1b {
            asked: p1a.ballot,
            promised: self.ballot,
            decided: self.decided(),
            pvalues: if promised { self.accepted.pvalues(first, rest) } else { Vec::new() },
            unknown: self.unknown().iter().copied().filter(|range| range.last >= first).collect(),
            log_time: self.clock.lower_bound(now, &self.timing),
            view: self.membership.view(),
            known: self.watermarks.known().max(self.decided()),
            reconfiguration: self.reconfiguration.clone().filter(|_| promised),
            first,
            rest,
            holders: if promised { self.holders.remaining(now, &self.timing) } else { Vec::new() },
        }
    }

    const fn p2b(&self, asked: Ballot, slot: Slot) -> Output {
        let p2b = P2b { asked, promised: self.ballot, slot, held: self.watermarks.held() };
        Output::Send { to: asked.node, message: Message::P2b(p2b) }
    }
}
