//! The replica: submits commands, learns what is decided, and has it applied (PMMC 2.1).
//!
//! Each slot is applied exactly once, in order (P5). An accepted pvalue counts as decided only if
//! the watermark of the same ballot has passed it.
//!
//! | part | owns |
//! |---|---|
//! | [`Submissions`] | this node's commands until their outcome is known (Fate) |
//! | [`Reads`] | reads that wait for a read index (L3), and for its witnesses (L7) |
//! | [`HeldLease`] | the read lease of this process (R1, R2) |
//! | [`CatchUp`] | requests for missing slots and snapshots |
//! | [`LogServer`] | the applied batches and the snapshot that lagging peers can get |

mod awake;
mod catch_up;
mod holding;
mod log;
mod portions;
mod reads;
mod submissions;
mod witnesses;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

pub use self::awake::Awake;
use crate::base::limits::PROMOTION_LAG_MAX;
use crate::base::{Ballot, Incarnation, Instant, LogTime, NodeId, RoundTrips, Slot, Timing};
use crate::membership::Membership;
use crate::replica::catch_up::CatchUp;
use crate::replica::holding::HeldLease;
use crate::replica::log::LogServer;
use crate::replica::reads::{Asker, Reads};
use crate::replica::submissions::Submissions;
use crate::role::{Emit, Event, Fate, Input, Mastership, Notice, Output, Outputs, Tell, misrouted};
use crate::wire::{
    Batch, Confirm, Confirmed, Decision, Declined, Heartbeat, Holder, Learn, Learned, Message,
    PValue, Polled, ReadIndex, ReadIndexed, SnapshotChunk, SnapshotFetch, Standing,
};

/// The recovered state from which a replica starts.
#[derive(Clone, Debug, Hash)]
pub struct ReplicaState {
    /// Identity of the data directory.
    pub incarnation: Incarnation,
    /// Higher than every sequence and read id that an earlier process of this data directory used.
    pub first_sequence: u64,
    /// Every slot below is in the restored snapshot; the log starts here.
    pub snapshot: Slot,
    /// Log time of the restored snapshot.
    pub log_time: LogTime,
    /// Recovered decided batches, apart from those given to [`Replica::start`]. There may be gaps.
    pub decided: BTreeMap<Slot, Batch>,
}

/// The replica role of one node.
#[derive(Clone, Debug, Hash)]
pub struct Replica {
    node: NodeId,
    applied: Slot,
    log_time: LogTime,
    log: LogServer,
    accepted: BTreeMap<Slot, (Ballot, Batch)>,
    chosen: BTreeMap<Slot, Batch>,
    watermark: (Ballot, Slot),
    /// The watermark in the master's last data message, so every batch below should have arrived.
    /// Heartbeats do not raise it, because they overtake data.
    due: Slot,
    mastership: Option<Mastership>,
    submissions: Submissions,
    reads: Reads,
    lease: HeldLease,
    catch_up: CatchUp,
    round_trips: RoundTrips,
    retired: bool,
}

impl Replica {
    /// Creates the replica of `node`. [`start`](Self::start) then applies the recovered log.
    #[must_use]
    pub fn new(node: NodeId, timing: Timing, state: ReplicaState) -> Self {
        let ReplicaState { incarnation, first_sequence, snapshot, log_time, decided } = state;
        assert!(first_sequence > 0, "P5: sequence zero means none");
        Self {
            node,
            applied: snapshot,
            log_time,
            log: LogServer::new(snapshot),
            accepted: BTreeMap::new(),
            chosen: decided,
            watermark: (Ballot::ZERO, Slot::FIRST),
            due: Slot::FIRST,
            mastership: None,
            submissions: Submissions::new(node, incarnation, first_sequence, timing.lease()),
            reads: Reads::new(node, first_sequence, timing.heartbeat()),
            lease: HeldLease::new(Holder { node, boot: first_sequence }),
            catch_up: CatchUp::new(timing.heartbeat()),
            round_trips: RoundTrips::NONE,
            retired: false,
        }
    }

    /// Applies the recovered log, which continues with `part`. Call it before anything else, once
    /// for each part.
    pub fn start(&mut self, now: Instant, part: Vec<Batch>, out: &mut Outputs) {
        self.chosen.extend((self.applied.position()..).map(Slot::new).zip(part));
        self.advance(now, out);
        for output in out {
            // These batches came from the disk, and need not be written again.
            if let Output::Tell(Tell::Decided { contents, .. }) = output {
                contents.clear();
            }
        }
    }

    /// Handles an input that was routed to the replica.
    #[expect(clippy::wildcard_enum_match_arm, reason = "routing sends nothing else here")]
    pub fn handle(&mut self, now: Instant, input: Input, out: &mut Outputs) {
        match input {
            Input::Peer { from, message } => match message {
                Message::Learn(learn) => {
                    self.note_learner(now, from, &learn);
                    self.handle_learn(from, &learn, out);
                }
                Message::Learned(learned) => self.handle_learned(now, from, learned, out),
                Message::ReadIndexed(answer) => self.handle_read_indexed(now, answer, out),
                Message::Confirm(request) => self.handle_confirm(now, from, request, out),
                Message::Confirmed(confirmed) => self.handle_confirmed(now, confirmed, out),
                Message::Polled(Polled { id, promised }) => {
                    self.reads.note_ballot(id, from, promised, out);
                    self.reads.release(self.applied, out);
                }
                Message::Declined(declined) => self.handle_declined(now, &declined, out),
                Message::ReadLease(lease) => self.lease.handle_grant(now, from, &lease, out),
                Message::SnapshotFetch(SnapshotFetch { slot, offset }) => {
                    out.notify(Notice::ReadSnapshot { to: from, slot, offset });
                }
                Message::SnapshotChunk(chunk) => self.handle_snapshot_chunk(now, from, chunk, out),
                other => misrouted(&other, "replica"),
            },
            Input::Tell(tell) => match tell {
                Tell::Accepted(pvalue) => self.handle_accepted(now, pvalue, out),
                Tell::Watermark { ballot, decided } => {
                    self.handle_watermark(now, ballot, decided, out);
                }
                Tell::Vouched { to, ask, decision } => self.handle_vouched(to, ask, decision, out),
                Tell::Ahead { node, decided } => {
                    if node != self.node {
                        self.catch_up.note_decided(node, decided);
                    }
                    self.consider_catching_up(now, out);
                }
                Tell::Members { others, admitted } => self.handle_members(&others, admitted, out),
                Tell::Entered(membership) => self.handle_entered(membership, out),
                Tell::Chosen(pvalue) => self.handle_chosen(now, pvalue, out),
                Tell::Mastership(mastership) => self.handle_mastership(now, mastership, out),
                Tell::RoundTrips(round_trips) => self.note_round_trips(now, round_trips),
                Tell::Heard { from, heartbeat } => self.handle_heard(now, from, &heartbeat, out),
                other => misrouted(&other, "replica"),
            },
        }
        assert!(self.log.end() == self.applied, "P5: the log does not end at {}", self.applied);
    }

    /// Submits encoded commands. Outcomes are reported with `ticket`, in the order of submission.
    pub fn handle_submit(
        &mut self,
        now: Instant,
        ticket: u64,
        commands: Bytes,
        deadline: Instant,
        out: &mut Outputs,
    ) {
        assert!(!self.retired || self.submissions.is_empty(), "Fate: a retired node proposes");
        if !self.retired && self.submissions.submit(ticket, commands, deadline) {
            self.submissions.flush(now, self.mastership, self.applied, out);
        } else {
            out.notify(Notice::Failed { ticket, fate: Fate::NotExecuted });
        }
    }

    /// Requests a linearizable read. Answers with [`Notice::ReadReady`] and `ticket`.
    ///
    /// Under a read lease the master is not asked. The read waits for the pending slots below
    /// `needs`, or for all of them if the host does not know which ones can change its answer.
    pub fn handle_read(
        &mut self,
        now: Instant,
        ticket: u64,
        deadline: Instant,
        needs: Option<Slot>,
        out: &mut Outputs,
    ) {
        if self.retired {
            assert!(self.lease.end().is_none(), "R6: a retired node holds a read lease");
            out.notify(Notice::ReadReady { ticket, allowed: false });
            return;
        }
        if let Some(held) = self.lease.index(now) {
            self.reads.wait(now, ticket, deadline, needs.map_or(held, |it| it.min(held)));
            self.reads.release(self.applied, out);
            return;
        }
        self.reads.ask(now, ticket, deadline, self.mastership, out);
    }

    /// Requests a linearizable read that relies on no clock (L7). Answers with
    /// [`Notice::ReadReady`] and `ticket`. Every member must support [`Message::Confirm`].
    pub fn handle_confirmed_read(
        &mut self,
        now: Instant,
        ticket: u64,
        deadline: Instant,
        out: &mut Outputs,
    ) {
        match self.retired {
            true => out.notify(Notice::ReadReady { ticket, allowed: false }),
            false => self.reads.confirm(now, Asker::Host(ticket), deadline, self.mastership, out),
        }
    }

    /// Handles the membership in force. The host calls it once with that of the start.
    pub fn handle_entered(&mut self, membership: Membership, out: &mut Outputs) {
        self.reads.enter(membership, out);
        self.reads.release(self.applied, out);
    }

    /// Handles the host's report of whether this node is to hold a read lease. The master grants
    /// one to any member that asks, so only the holder needs to know.
    pub fn handle_local_reads(&mut self, is_wanted: bool, out: &mut Outputs) {
        self.lease.handle_wish(is_wanted, out);
        assert!(is_wanted || self.lease.end().is_none(), "R6: an unwanted lease is still used");
    }

    /// Gives the read lease back for good, so that no write waits for a process that is ending.
    pub fn handle_stopping(&mut self, out: &mut Outputs) {
        self.lease.stop(out);
        assert!(self.lease.end().is_none(), "R6: a stopping process still uses its read lease");
    }

    /// Handles a new membership. A removed node fails everything that waits, because it will never
    /// learn the outcome.
    fn handle_members(&mut self, others: &[NodeId], admitted: bool, out: &mut Outputs) {
        assert!(!others.contains(&self.node), "P7: {} is listed as its own peer", self.node);
        self.catch_up.retain(others);
        self.retired = !admitted;
        if self.retired {
            self.submissions.give_up(out);
            self.reads.give_up(out);
            self.lease.stop(out);
        }
    }

    /// Handles a pvalue that the local acceptor has accepted.
    fn handle_accepted(&mut self, now: Instant, pvalue: PValue, out: &mut Outputs) {
        let PValue { ballot, slot, batch } = pvalue;
        if slot < self.applied {
            return;
        }
        if self.accepted.get(&slot).is_none_or(|(known, _)| *known <= ballot) {
            self.accepted.insert(slot, (ballot, batch));
        }
        self.advance(now, out);
        let first = self.accepted.keys().next();
        assert!(first.is_none_or(|it| *it >= self.applied), "P5: an applied slot is still open");
    }

    /// Handles a watermark that the master of `ballot` sent after the batches below it.
    pub fn handle_watermark(
        &mut self,
        now: Instant,
        ballot: Ballot,
        decided: Slot,
        out: &mut Outputs,
    ) {
        self.due = self.due.max(decided);
        self.raise_watermark(now, ballot, decided, out);
        assert!(self.watermark >= (ballot, decided), "P5: the watermark has fallen");
    }

    fn raise_watermark(&mut self, now: Instant, ballot: Ballot, decided: Slot, out: &mut Outputs) {
        if (ballot, decided) <= self.watermark {
            return;
        }
        self.watermark = (ballot, decided);
        if ballot.node != self.node {
            self.catch_up.note_decided(ballot.node, decided);
        }
        self.advance(now, out);
    }

    /// Handles a pvalue that a quorum accepted.
    pub fn handle_chosen(&mut self, now: Instant, pvalue: PValue, out: &mut Outputs) {
        if pvalue.slot >= self.applied {
            self.choose(pvalue.slot, pvalue.batch, out);
            self.advance(now, out);
            assert!(self.has_applied_chosen(), "P5: {} is chosen and waits", self.applied);
        }
    }

    /// Handles a new master, or the loss of one.
    pub fn handle_mastership(
        &mut self,
        now: Instant,
        mastership: Option<Mastership>,
        out: &mut Outputs,
    ) {
        let relay = mastership.and_then(|master| master.detour());
        assert!(relay != Some(self.node), "{} would be its own relay", self.node);
        if mastership.map(|it| it.ballot) != self.mastership.map(|it| it.ballot) {
            self.submissions.note_new_master(now);
        }
        self.mastership = mastership;
        if mastership.is_none() {
            self.lease.publish_leased(Vec::new(), out);
        }
        self.catch_up.note_detour(relay);
        self.follow_round_trips(now);
        // The route to the same master may have changed, and lost what was in transit.
        self.submissions.send_again(mastership, out);
        self.submissions.flush(now, mastership, self.applied, out);
        self.reads.ask_again(now, mastership, out);
    }

    fn note_round_trips(&mut self, now: Instant, round_trips: RoundTrips) {
        self.catch_up.note_round_trips(now, round_trips.clone());
        self.round_trips = round_trips;
        self.follow_round_trips(now);
    }

    /// Has each part wait as long as its replies need.
    fn follow_round_trips(&mut self, now: Instant) {
        let to = |node| self.round_trips.to(node).unwrap_or_default();
        // A relay is taken to be as far from the master as this node is from any peer.
        let to_master = self.mastership.map(|master| match master.detour() {
            None => to(master.via),
            Some(relay) => to(relay).plus(self.round_trips.longest()),
        });
        self.reads.note_round_trips(now, to_master.unwrap_or_default(), self.round_trips.longest());
        self.submissions.note_round_trip(now, to_master.unwrap_or_default());
    }

    /// Handles a heartbeat, which carries its sender's log position.
    pub fn handle_heard(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        out: &mut Outputs,
    ) {
        if self.lease.handle_heard(now, from, heartbeat, out) {
            self.lease.extend(self.applied, &self.accepted, out);
            let held = self.lease.index(now);
            assert!(held.is_none_or(|it| it >= self.applied), "R1: less is held than is applied");
            self.lease.answer(now, heartbeat, out);
        }
        if from == self.node {
            if let Some(lengths) = heartbeat.lengths {
                self.submissions.note_lease(lengths.in_force);
            }
            return;
        }
        self.catch_up.note_decided(from, heartbeat.decided);
        self.catch_up.note_applied(now, from, heartbeat.applied);
        if let Standing::Master { ballot, .. } = heartbeat.standing {
            out.notify(Notice::Held(heartbeat.held.clone()));
            self.raise_watermark(now, ballot, heartbeat.decided, out);
        }
        self.consider_catching_up(now, out);
    }

    /// Handles the master's refusal of proposals.
    pub fn handle_declined(&mut self, now: Instant, declined: &Declined, out: &mut Outputs) {
        self.submissions.decline(declined);
        let elsewhere = self.mastership.filter(|master| master.ballot != declined.ballot);
        self.submissions.flush(now, elsewhere, self.applied, out);
        assert!(self.submissions.are_in_order(), "Fate: a declined proposal is overtaken");
    }

    fn note_learner(&mut self, now: Instant, from: NodeId, learn: &Learn) {
        let is_behind = self.applied.distance_from(learn.from) > PROMOTION_LAG_MAX;
        let peer = (from, self.round_trips.to(from).unwrap_or_default());
        self.log.portions.note_request(now, peer, learn.from, is_behind);
    }

    /// Handles a peer's request for decided slots.
    pub fn handle_learn(&mut self, from: NodeId, learn: &Learn, out: &mut Outputs) {
        assert!(self.log.end() == self.applied, "P5: the log would be served with a wrong offset");
        self.log.serve(from, learn, out);
    }

    /// Handles the batches that the host has read from its log for a peer. If there are none, the
    /// log starts later and the peer needs a snapshot.
    pub fn handle_log_read(&self, to: NodeId, from: Slot, batches: Vec<Batch>, out: &mut Outputs) {
        assert!(self.log.end() == self.applied, "P5: the reply would have a wrong watermark");
        self.log.serve_from_disk(to, from, batches, out);
    }

    /// Handles decided slots from a peer.
    pub fn handle_learned(
        &mut self,
        now: Instant,
        from: NodeId,
        learned: Learned,
        out: &mut Outputs,
    ) {
        self.handle_decided(now, learned.from, &learned.batches, out);
        self.catch_up.handle_learned(now, from, &learned, self.applied, out);
        self.consider_catching_up(now, out);
    }

    /// Handles the decided content of consecutive slots, the first of which is `from`.
    pub fn handle_decided(
        &mut self,
        now: Instant,
        from: Slot,
        batches: &[Batch],
        out: &mut Outputs,
    ) {
        for (slot, batch) in (from.position()..).map(Slot::new).zip(batches) {
            if slot >= self.applied {
                self.choose(slot, batch.clone(), out);
            }
        }
        self.advance(now, out);
        assert!(self.has_applied_chosen(), "P5: {} is learned and waits", self.applied);
    }

    /// Answers a read index request, once the local leader has confirmed its lease.
    fn handle_vouched(&self, to: NodeId, ask: ReadIndex, decision: Decision, out: &mut Outputs) {
        assert!(
            decision.ballot.node == self.node,
            "L3: a read index for the lease of another node"
        );
        let answer = ReadIndexed { ask, index: Some(decision), applied: self.applied };
        out.send(to, Message::ReadIndexed(answer));
    }

    /// Handles the master's reply to a read index request. A relay applies what is decided first,
    /// and then forwards the reply.
    pub fn handle_read_indexed(&mut self, now: Instant, answer: ReadIndexed, out: &mut Outputs) {
        if self.take_index(now, &answer, &[], out) {
            out.send(answer.ask.asker, Message::ReadIndexed(answer));
        }
    }

    /// Handles a peer's request for a read index with witnesses. A relay forwards it.
    fn handle_confirm(&mut self, now: Instant, from: NodeId, request: Confirm, out: &mut Outputs) {
        match self.mastership.filter(|master| !self.retired && master.detour().is_none()) {
            Some(master) if master.via == self.node => {
                self.reads.confirm_for_peer(now, (from, request), master, out);
            }
            Some(master) if from == request.ask.asker => {
                out.send(master.via, Message::Confirm(request));
            }
            Some(_) | None => {}
        }
    }

    /// Handles the master's reply to such a request, as one to a read index request.
    fn handle_confirmed(&mut self, now: Instant, confirmed: Box<Confirmed>, out: &mut Outputs) {
        if self.take_index(now, &confirmed.answer, &confirmed.witnesses, out) {
            out.send(confirmed.answer.ask.asker, Message::Confirmed(confirmed));
        }
    }

    /// Takes a read index. Returns whether it is for another node.
    fn take_index(
        &mut self,
        now: Instant,
        &ReadIndexed { ask, index, applied }: &ReadIndexed,
        witnesses: &[NodeId],
        out: &mut Outputs,
    ) -> bool {
        let is_idle = || self.reads.next_timeout().is_none();
        assert!(!self.retired || is_idle(), "M4: a retired node would allow a read");
        let Some(decision @ Decision { ballot, decided }) = index else { return false };
        if ask.asker == self.node {
            self.reads.note_index(ask.id, (decision, applied), witnesses, out);
        }
        if ballot.node != self.node {
            self.catch_up.note_decided(ballot.node, applied);
        }
        self.handle_watermark(now, ballot, decided, out);
        self.reads.release(self.applied, out);
        ask.asker != self.node
    }

    /// Handles a chunk of a snapshot.
    pub fn handle_snapshot_chunk(
        &mut self,
        now: Instant,
        from: NodeId,
        chunk: SnapshotChunk,
        out: &mut Outputs,
    ) {
        self.catch_up.handle_chunk(now, from, chunk, self.applied, out);
        assert!(self.catch_up.has_one_source(), "P5: log and snapshot are fetched at once");
    }

    /// Handles the host's report that it has installed a snapshot of everything below `slot`.
    pub fn handle_snapshot_installed(
        &mut self,
        now: Instant,
        slot: Slot,
        log_time: LogTime,
        out: &mut Outputs,
    ) {
        assert!(slot > self.applied, "P5: snapshot {slot} is older than {}", self.applied);
        self.catch_up.handle_install_finished();
        self.applied = slot;
        self.log_time = log_time;
        self.log.restart_at(slot);
        self.accepted = self.accepted.split_off(&slot);
        self.chosen = self.chosen.split_off(&slot);
        self.submissions.handle_skipped(out);
        out.tell(Tell::Installed(slot));
        out.tell(Tell::Restored);
        out.tell(Tell::Applied { slot, log_time });
        // No later input is certain to come and release these.
        self.submissions.flush(now, self.mastership, slot, out);
        self.reads.release(slot, out);
        self.advance(now, out);
    }

    /// Handles the host's report that it has written the incoming snapshot up to byte `end`.
    pub fn handle_snapshot_written(&mut self, slot: Slot, end: u64, out: &mut Outputs) {
        self.catch_up.note_written(slot, end, out);
        assert!(self.catch_up.has_one_source(), "P5: log and snapshot are fetched at once");
    }

    /// Handles the host's report that the received snapshot could not be installed.
    pub fn handle_snapshot_refused(&mut self) {
        self.catch_up.handle_install_refused();
        assert!(!self.catch_up.is_installing(), "P5: a refused snapshot holds up the log");
    }

    /// Records that this node has a snapshot of everything below `slot`.
    pub fn note_snapshot(&mut self, slot: Slot) {
        self.log.note_snapshot(slot);
    }

    /// From now on, `peer` gets the slots `below` this one only as a snapshot.
    pub fn withhold_log(&mut self, peer: NodeId, below: Slot) {
        self.log.withhold(peer, below);
    }

    /// Records that the log on disk has every decided slot from `slot` on.
    pub const fn note_log_start(&mut self, slot: Slot) {
        self.log.note_disk_start(slot);
    }

    /// Sets how many bytes of the log stay in memory: `kept` while no peer lags, and `max` at most.
    pub const fn limit_log(&mut self, kept: usize, max: usize) {
        self.log.limit(kept, max);
    }

    /// Records that this process runs. Without such reports, all time counts towards deadlines.
    pub fn note_awake(&mut self, awake: Awake) {
        self.submissions.note_awake(awake);
        self.reads.note_awake(awake);
    }

    /// Handles a closed connection.
    pub fn handle_peer_down(&mut self, node: NodeId) {
        self.reads.note_peer_down();
        self.catch_up.handle_peer_down(node);
        assert!(self.catch_up.has_one_source(), "P5: log and snapshot are fetched at once");
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        let timeouts = [
            self.submissions.next_timeout(),
            self.reads.next_timeout(),
            self.catch_up.next_timeout(),
        ];
        Instant::earliest(timeouts)
    }

    /// Fails overdue submissions and reads, and repeats unanswered requests.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outputs) {
        let is_idle = || self.reads.next_timeout().is_none();
        assert!(!self.retired || is_idle(), "M4: a retired node keeps a read waiting");
        self.submissions.handle_timeout(now, self.mastership, out);
        self.reads.handle_timeout(now, self.mastership, out);
        self.catch_up.handle_timeout(now, out);
        self.consider_catching_up(now, out);
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn submissions_are_in_order(&self) -> bool {
        self.submissions.are_in_order()
    }

    /// The first slot that is not applied.
    #[must_use]
    pub const fn applied(&self) -> Slot {
        self.applied
    }

    /// The end of the read lease, which may have passed.
    #[must_use]
    pub const fn read_lease_end(&self) -> Option<Instant> {
        self.lease.end()
    }

    /// The first slot that the log in memory still holds.
    #[must_use]
    pub const fn log_start(&self) -> Slot {
        self.log.start()
    }

    /// The decided content of an applied slot, while the log in memory holds it.
    #[must_use]
    pub fn decided(&self, slot: Slot) -> Option<&Batch> {
        self.log.get(slot)
    }

    /// Records the decided content of a slot. A second, different content means that some peer is
    /// wrong, but not which one. The first stays, and digests will show whose state is wrong.
    fn choose(&mut self, slot: Slot, batch: Batch, out: &mut Outputs) {
        let known = self.chosen.entry(slot).or_insert_with(|| batch.clone());
        if !known.is_same(&batch) {
            out.log(Event::Contradicted(slot));
        }
    }

    /// Applies slots in order, as far as their decided content is known.
    fn advance(&mut self, now: Instant, out: &mut Outputs) {
        if self.catch_up.is_installing() {
            return;
        }
        let before = self.applied;
        let mut contents = Vec::new();
        while let Some(batch) = self.next_decided() {
            let slot = self.applied;
            self.accepted.remove(&slot);
            contents.push((slot, batch.clone()));
            self.apply(now, slot, batch, out);
        }
        assert!(self.applied >= before, "P5: applied fell from {before} to {}", self.applied);
        assert!(self.log.end() == self.applied, "P5: the log does not end at {}", self.applied);
        if self.applied > before {
            let (slot, log_time) = (self.applied, self.log_time);
            out.tell(Tell::Decided { slot, contents });
            out.tell(Tell::Applied { slot, log_time });
            self.log.serve_waiting(out);
            self.log.trim(self.catch_up.lowest_applied(now));
            self.submissions.flush(now, self.mastership, self.applied, out);
            self.reads.release(self.applied, out);
        }
        if self.lease.extend(self.applied, &self.accepted, out) {
            self.lease.report(None, out);
        }
        self.consider_catching_up(now, out);
    }

    fn has_applied_chosen(&self) -> bool {
        self.catch_up.is_installing() || !self.chosen.contains_key(&self.applied)
    }

    fn next_decided(&mut self) -> Option<Batch> {
        if let Some(batch) = self.chosen.remove(&self.applied) {
            return Some(batch);
        }
        let (ballot, decided) = self.watermark;
        if self.applied >= decided {
            return None;
        }
        // One ballot proposes only one content per slot. Another ballot's content may differ.
        let accepted = self.accepted.get(&self.applied);
        let counts = |under: Ballot| under == ballot || mutant!(AcceptedOfAnyBallotIsDecided);
        accepted.filter(|(under, _)| counts(*under)).map(|(_, batch)| batch.clone())
    }

    fn apply(&mut self, now: Instant, slot: Slot, batch: Batch, out: &mut Outputs) {
        assert!(slot == self.applied, "P5: {slot} applied at {}", self.applied);
        let mut tickets = Vec::new();
        for (index, (origin, _)) in batch.entries().enumerate() {
            if let Some(ticket) = self.submissions.applied(now, origin, out) {
                tickets.push((index, ticket));
            }
        }
        self.log_time = self.log_time.then(batch.stamp().log_time);
        self.log.push(batch.clone());
        self.applied = slot.next();
        out.notify(Notice::Apply { slot, batch, tickets });
    }

    fn consider_catching_up(&mut self, now: Instant, out: &mut Outputs) {
        let missing = self.applied < self.watermark.1.min(self.due);
        let master = self.mastership.map(|master| master.ballot.node);
        self.catch_up.consider(now, self.applied, missing, master, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{Origin, Span, View};
    use crate::wire::SnapshotChunk;
    use crate::wire::{FeatureVersion, Stamp};

    const PEER: NodeId = NodeId::new(2);

    fn replica() -> Replica {
        let state = ReplicaState {
            incarnation: Incarnation::new(1),
            first_sequence: 1,
            snapshot: Slot::FIRST,
            log_time: LogTime::ZERO,
            decided: BTreeMap::new(),
        };
        Replica::new(NodeId::new(1), Timing::DEFAULT, state)
    }

    fn ballot(round: u64) -> Ballot {
        Ballot { view: View::new(1), round, node: PEER }
    }

    fn pvalue(round: u64, slot: u64) -> PValue {
        let batch = Batch::no_op(Stamp {
            feature_version: FeatureVersion::FIRST,
            log_time: LogTime::ZERO,
            seed: slot,
        });
        PValue { ballot: ballot(round), slot: Slot::new(slot), batch }
    }

    fn applied(out: &mut Vec<Output>) -> Vec<u64> {
        let mut slots = Vec::new();
        for output in out.drain(..) {
            if let Output::Notify(Notice::Apply { slot, .. }) = output {
                slots.push(slot.position());
            }
        }
        slots
    }

    #[test]
    fn an_accepted_pvalue_counts_only_under_the_ballot_of_the_watermark() {
        let (mut replica, mut out) = (replica(), Vec::new());
        let now = Instant::from_nanos(0);
        replica.handle_accepted(now, pvalue(1, 1), &mut out);
        replica.handle_watermark(now, ballot(2), Slot::new(3), &mut out);
        assert_eq!(applied(&mut out), [0; 0]);
        replica.handle_accepted(now, pvalue(2, 1), &mut out);
        replica.handle_accepted(now, pvalue(1, 1), &mut out);
        assert_eq!(applied(&mut out), [1]);
    }

    #[test]
    fn slots_are_applied_in_order_and_once() {
        let (mut replica, mut out) = (replica(), Vec::new());
        let now = Instant::from_nanos(0);
        for slot in [2, 3, 2, 1, 1, 3] {
            replica.handle_chosen(now, pvalue(1, slot), &mut out);
        }
        assert_eq!(applied(&mut out), [1, 2, 3]);
    }

    #[test]
    fn a_second_content_for_a_slot_is_refused_and_told() {
        let (mut replica, mut out) = (replica(), Vec::new());
        let now = Instant::from_nanos(0);
        replica.handle_chosen(now, pvalue(1, 2), &mut out);
        let other = PValue { slot: Slot::new(2), ..pvalue(1, 7) };
        replica.handle_chosen(now, other, &mut out);
        let [Output::Notify(Notice::Log(event))] = &out[..] else { panic!("{out:?}") };
        assert_eq!(*event, Event::Contradicted(Slot::new(2)));
        replica.handle_chosen(now, pvalue(1, 1), &mut out);
        assert_eq!(applied(&mut out), [1, 2]);
    }

    #[test]
    fn the_log_is_not_kept_for_a_node_whose_last_word_came_late() {
        let (mut replica, mut out) = (replica(), Vec::new());
        let long = |slot| {
            let mut pvalue = pvalue(1, slot);
            let stamp = pvalue.batch.stamp();
            let commands = alloc::vec![0; 200_000].into();
            let proposal = crate::wire::Proposal {
                origin: Origin { node: PEER, incarnation: Incarnation::new(1), sequence: 1 },
                commands,
            };
            pvalue.batch = Batch::new(stamp, &[proposal]);
            pvalue
        };
        let at = |ms: u64| Instant::from_nanos(0).after(Span::from_millis(ms));
        replica.handle_peer_down(PEER);
        replica.catch_up.note_applied(at(0), PEER, Slot::FIRST);
        (1..50).for_each(|slot| replica.handle_chosen(at(0), long(slot), &mut out));
        assert_eq!(replica.log_start(), Slot::FIRST);
        replica.handle_chosen(at(10_000), long(50), &mut out);
        let kept = replica.applied().distance_from(replica.log_start());
        assert!(kept * 200_000 <= crate::limits::LOG_BYTES_KEPT as u64);
    }

    #[test]
    fn nothing_is_applied_while_a_snapshot_is_installed() {
        let (mut replica, mut out) = (replica(), Vec::new());
        let now = Instant::from_nanos(0);
        let led_by_another = Ballot { node: NodeId::new(3), ..ballot(1) };
        let master =
            Mastership { ballot: led_by_another, barrier: Slot::FIRST, via: NodeId::new(3) };
        replica.handle_mastership(now, Some(master), &mut out);
        replica.handle_watermark(now, ballot(1), Slot::new(9), &mut out);
        let nothing = Learned {
            from: Slot::FIRST,
            batches: Vec::new(),
            decided: Slot::new(9),
            snapshot: Some(Slot::new(4)),
        };
        replica.handle_learned(now, PEER, nothing, &mut out);
        let bytes = Bytes::from_static(b"image");
        let chunk = SnapshotChunk { slot: Slot::new(4), offset: 0, total: 5, bytes };
        replica.handle_snapshot_chunk(now, PEER, chunk, &mut out);
        out.clear();
        for slot in 1..=5 {
            replica.handle_chosen(now, pvalue(1, slot), &mut out);
        }
        assert_eq!(applied(&mut out), [0; 0]);
        replica.handle_snapshot_installed(now, Slot::new(4), LogTime::ZERO, &mut out);
        assert_eq!(applied(&mut out), [4, 5]);
    }
}
