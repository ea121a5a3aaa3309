//! Leading with one ballot, from the completion of phase 1 until stepping down.
//!
//! | part | owns | driven by |
//! |---|---|---|
//! | [`ProposalQueue`] | proposals that have no slot yet | [`proposing`] |
//! | [`Window`] | the slots in flight (W1), their [`pace`], and the [`rest`] | [`proposing`] |
//! | [`Replication`] | how much of the log each node holds (M3, M6) | [`proposing`] |
//! | [`History`] | how far the log was decided a moment ago (M6) | [`change`] |
//! | [`MasterLease`] | the grants of the lease (L1) | this module |
//! | [`Lessee`] | the read lease of one node (R2 to R4) | [`read_leases`] |
//! | [`Gate`] | the slots that wait for holders (R4, R5) | [`read_leases`] |
//! | [`Reconfigurer`] | the membership change in flight (M1) | [`change`] |
//! | [`Transfer`] | the leadership transfer in progress (L5, M5) | [`transfer`] |

mod change;
mod gate;
mod history;
mod lease;
mod lessee;
mod pace;
mod proposing;
mod punctuality;
mod queue;
mod read_leases;
mod reconfigurer;
mod replication;
mod rest;
mod transfer;
mod window;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use self::gate::Gate;
use self::history::History;
use self::lease::MasterLease;
use self::lessee::Lessee;
use self::queue::ProposalQueue;
use self::reconfigurer::Reconfigurer;
use self::replication::Replication;
use self::transfer::Transfer;
use self::window::Window;
use super::Context;
use crate::base::limits::{READS_ASKED_MAX, WINDOW_MAX};
use crate::base::{Ballot, Fault, Instant, LogTime, NodeId, Slot};
use crate::role::{Adopted, Emit, Event, Notice, Output, Outputs, Reason, Tell};
use crate::wire::{Ack, Decision, FeatureVersion, Heartbeat, Memory, Message, ReadIndex, Release};

/// The state of a leader whose ballot has completed phase 1.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Leadership {
    ballot: Ballot,
    adopted_at: Instant,
    /// The first slot that this ballot fills with its own proposals.
    barrier: Slot,
    /// The feature version that this ballot's batches request. It only rises.
    feature_version: FeatureVersion,
    queue: ProposalQueue,
    window: Window,
    replication: Replication,
    history: History,
    lease: MasterLease,
    lessees: BTreeMap<NodeId, Lessee>,
    gate: Gate,
    /// The slot after the highest that is chosen.
    chosen: Slot,
    reconfigurer: Reconfigurer,
    transfer: Option<Transfer>,
    /// Read index requests that arrived before this node could answer them.
    deferred_reads: Vec<(NodeId, ReadIndex)>,
}

/// The verdict that a leadership must end.
#[derive(Clone, Copy, Debug)]
pub(super) enum StepDown {
    /// The master cannot do its work.
    Failure(Reason),
    /// A leadership transfer is ready. `is_requested` is whether the host waits for it.
    Transfer { successor: Option<NodeId>, is_requested: bool },
}

impl Leadership {
    /// Begins to lead: proposes the recovered pvalues again, and no-ops up to the barrier (P3, W1).
    pub(super) fn begin(
        cx: &mut Context,
        now: Instant,
        adopted: &Adopted,
        out: &mut Outputs,
    ) -> Self {
        let (ballot, from) = (adopted.ballot, adopted.decided);
        let recovered = adopted.pvalues.last().map_or(from, |pvalue| pvalue.slot.next()).max(from);
        let window = if mutant!(BarrierWithoutWindow) { 1 } else { WINDOW_MAX };
        let barrier = Slot::new(recovered.position() + window);
        let mut lead = Self {
            ballot,
            adopted_at: now,
            barrier,
            feature_version: cx.upgrade.floor(),
            queue: ProposalQueue::default(),
            window: Window::new(from),
            replication: Replication::default(),
            history: History::default(),
            lease: MasterLease::default(),
            lessees: BTreeMap::new(),
            gate: Gate::new(&adopted.holders),
            chosen: from,
            reconfigurer: Reconfigurer::new(
                ballot,
                adopted.reconfiguration.clone(),
                &cx.membership,
            ),
            transfer: None,
            deferred_reads: Vec::new(),
        };
        cx.clocks.take_over(now, adopted.log_time);
        out.log(Event::Leading { ballot, from, barrier });
        out.tell(Tell::Ahead { node: adopted.informant, decided: from });
        out.tell(Tell::Watermark { ballot, decided: from });
        lead.propose_recovered(cx, now, adopted, out);
        assert!(lead.window.next_slot() == barrier, "W1: {ballot} leaves a gap below {barrier}");
        lead
    }

    /// Stops serving, and gives up everything that is queued or in flight.
    pub(super) fn end(mut self, cx: &Context, reason: Reason, out: &mut Outputs) {
        if !(mutant!(HandOverWhileServing) && reason == Reason::HandedOver) {
            out.notify(Notice::Serve(None));
        }
        out.log(Event::SteppedDown(self.ballot, reason));
        self.decline_queue(out);
        out.extend(self.window.slots().map(|slot| Output::RetireCommander(self.ballot, slot)));
        // A master that continues in the next view keeps its grants, which exclude other candidates
        // meanwhile (M5).
        if reason != Reason::ViewChanged || self.is_leaving() {
            self.release_lease(cx, out);
        }
        self.reconfigurer.abandon(out);
    }

    /// Handles the reply to a heartbeat: the sender's log position and its grant of the lease (L1).
    #[must_use]
    pub(super) fn handle_ack(
        &mut self,
        cx: &mut Context,
        now: Instant,
        from: NodeId,
        ack: &Ack,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        let stuck = ack.fault.is_some_and(|(fault, _)| fault == Fault::Disk);
        if from == cx.node && stuck && !mutant!(LeadsWithStuckDisk) {
            return Some(StepDown::Failure(Reason::DiskStalled));
        }
        if self.lease.has_round(ack.round) {
            self.replication.note_ack(from, ack);
            // The reply to the last `P2a` may be lost, or arrive later and bring nothing new.
            self.publish_held(out);
        }
        let before = self.lease.end();
        let grant = match mutant!(AskedLeaseTrusted) {
            false => cx.lease_length.of_grant(ack.length),
            true => cx.timing,
        };
        if ack.granted && self.lease.grant(ack.round, from, now, &cx.membership, &grant) {
            assert!(
                self.lease.end() >= before,
                "L1: a grant shortened the lease of {}",
                self.ballot
            );
            if before.is_none() {
                out.log(Event::LeaseHeld(self.ballot));
                let mastership = cx.mastership(now, Some(self));
                cx.heartbeats.publish_mastership(mastership, out);
                cx.send_heartbeats(now, Some(self), out);
            }
            self.publish_lease(cx, out);
            self.renew_read_leases(cx, now, out);
            self.answer_deferred_reads(cx, now, out);
            // Proposals may have queued before a quorum knew the log clock.
            self.propose_queued(cx, now, out);
        }
        self.consider_change(cx, now, out);
        None
    }

    /// Handles progress of the local replica.
    #[must_use]
    pub(super) fn handle_applied(
        &mut self,
        cx: &mut Context,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        self.begin_clock_run(cx, now, out);
        self.publish_lease(cx, out);
        let verdict = self.complete_slots(cx, now, out);
        self.answer_deferred_reads(cx, now, out);
        assert!(self.keeps_window(), "W1: {} proposes beyond its window", self.ballot);
        verdict
    }

    /// Handles a read index request (L3).
    ///
    /// Followers learn of a new master before it serves reads, and ask at once. The request is
    /// deferred instead of refused, because a follower repeats it only after a timeout.
    pub(super) fn handle_read_index(
        &mut self,
        cx: &Context,
        now: Instant,
        from: NodeId,
        ask: ReadIndex,
        out: &mut Outputs,
    ) {
        let vouches = self.vouches_for_reads(cx, now);
        if vouches && cx.membership.is_member(ask.asker) {
            assert!(self.is_recovered(cx), "L3: a read index before {} is applied", self.barrier);
            out.tell(Tell::Vouched { to: from, ask, decision: self.decision(cx) });
        } else if vouches || self.is_leaving() {
            out.push(cx.relay_read_index(now, Some(self), from, ask));
        } else if self.deferred_reads.len() < READS_ASKED_MAX {
            self.deferred_reads.push((from, ask));
        } else {
            out.push(cx.refuse_read_index(from, ask));
        }
    }

    /// Advances a batch, a membership change or a leadership transfer whose timer may have expired.
    #[must_use]
    pub(super) fn handle_timeout(
        &mut self,
        cx: &mut Context,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        if self.window.pace.next_timeout().is_some_and(|at| at <= now) {
            self.propose_queued(cx, now, out);
        }
        self.reconfigurer.handle_timeout(cx, now, out);
        self.open_gate(now, out);
        self.consider_change(cx, now, out);
        assert!(self.keeps_window(), "W1: {} proposes beyond its window", self.ballot);
        self.advance_transfer(cx, now, out)
    }

    /// Does the work before each periodic heartbeat: maintains the clocks and advances an idle log.
    pub(super) fn tick(&mut self, cx: &mut Context, now: Instant, out: &mut Outputs) {
        self.begin_clock_run(cx, now, out);
        cx.clocks.track_voters(now, self.ballot, &cx.membership, &cx.detector);
        cx.clocks.set_date(now, &cx.membership, true, out);
        self.window.pace.set_distance(cx.detector.distances.round_trips().longest());
        self.note_history(cx, now);
        self.consider_upgrade(cx, now);
        self.review_holders(cx, now, out);
        if cx.clocks.needs_batch(now) {
            self.queue.request_batch();
        }
        self.propose_queued(cx, now, out);
    }

    /// Adds the master's part to a heartbeat, and requests the lease unless it is leaving.
    pub(super) fn fill_heartbeat(&mut self, cx: &Context, now: Instant, heartbeat: &mut Heartbeat) {
        heartbeat.ballot = self.ballot;
        heartbeat.decided = self.decision(cx).decided;
        heartbeat.held = self.replication.held_below(self.window.decided());
        // An unreachable node may have learned the whole log from other nodes.
        heartbeat.held.retain(|(node, _)| cx.detector.reaches(now, *node));
        heartbeat.lease = !self.is_leaving();
        heartbeat.holders = self.name_holders(cx, now, heartbeat.round);
        if heartbeat.lease {
            self.lease.begin_round(heartbeat.round, now, heartbeat.log_time.map(LogTime::run));
        }
    }

    /// Decides whether the lease has run out, or the recovered slots are not being applied.
    #[must_use]
    pub(super) fn check_deadlines(&self, cx: &Context, now: Instant) -> Option<StepDown> {
        let lease = cx.timing.lease();
        let grace_end = self.adopted_at.after(lease);
        // Grants that are on their way still renew the lease. An election would take longer.
        let round_trip = cx.detector.electoral_round_trip(now, &cx.membership);
        if !self.is_retiring() && self.lease.end().unwrap_or(grace_end).after(round_trip) <= now {
            return Some(StepDown::Failure(Reason::LeaseLost));
        }
        let stalled =
            !self.is_recovered(cx) && cx.progress.is_stalled(now, grace_end, lease.plus(lease));
        stalled.then_some(StepDown::Failure(Reason::RecoveryStalled))
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let transfer = self.transfer.map(|transfer| transfer.deadline);
        let (change, batch) = (self.reconfigurer.next_timeout(), self.window.pace.next_timeout());
        Instant::earliest([transfer, change, batch, self.gate_timeout()])
    }

    /// Whether this node holds the lease and is not leaving.
    pub(super) fn is_master(&self, now: Instant) -> bool {
        !self.is_leaving() && self.lease.is_held(now)
    }

    /// Whether local reads are linearizable as long as the lease lasts (L3).
    pub(super) fn serves_reads(&self, cx: &Context) -> bool {
        !self.is_leaving()
            && self.quorum_knows_time(cx)
            && (self.is_recovered(cx) || mutant!(ServeBeforeRecovered))
    }

    /// What this ballot has proposed, for a node that lost its acceptor state.
    pub(super) fn memory(&self) -> Memory {
        let reconfiguration = self.reconfigurer.reconfiguration();
        Memory { ballot: self.ballot, end: self.window.next_slot(), reconfiguration }
    }

    pub(crate) const fn ballot(&self) -> Ballot {
        self.ballot
    }

    pub(crate) const fn barrier(&self) -> Slot {
        self.barrier
    }

    pub(crate) const fn lease_end(&self) -> Option<Instant> {
        self.lease.end()
    }

    #[cfg(feature = "simulation")]
    pub(crate) const fn reconfigurer(&self) -> &Reconfigurer {
        &self.reconfigurer
    }

    pub(super) const fn reconfigurer_mut(&mut self) -> &mut Reconfigurer {
        &mut self.reconfigurer
    }

    /// Whether its own slots are less than a window beyond what it has decided (W1).
    pub(crate) fn keeps_window(&self) -> bool {
        let next = self.window.next_slot();
        next <= self.barrier || next.distance_from(self.window.decided()) <= WINDOW_MAX
    }

    /// Begins this ballot's run of the log clock. Only the applied log shows how far it had come.
    fn begin_clock_run(&mut self, cx: &mut Context, now: Instant, out: &mut Outputs) {
        if self.is_recovered(cx) && cx.clocks.begin_run(now, self.ballot, &cx.membership, out) {
            cx.send_heartbeats(now, Some(self), out);
        }
    }

    fn answer_deferred_reads(&mut self, cx: &Context, now: Instant, out: &mut Outputs) {
        if self.vouches_for_reads(cx, now) {
            for (from, ask) in core::mem::take(&mut self.deferred_reads) {
                self.handle_read_index(cx, now, from, ask, out);
            }
        }
    }

    fn publish_lease(&self, cx: &Context, out: &mut Outputs) {
        if self.serves_reads(cx) {
            assert!(self.is_recovered(cx), "L3: serving before {} is applied", self.barrier);
            out.notify(Notice::Serve(self.lease.end()));
        }
    }

    fn release_lease(&self, cx: &Context, out: &mut Outputs) {
        let message = Message::Release(Release { ballot: self.ballot });
        out.broadcast(cx.membership.everyone().clone(), message);
    }

    fn vouches_for_reads(&self, cx: &Context, now: Instant) -> bool {
        self.serves_reads(cx) && (self.lease.is_held(now) || mutant!(ExpiryByTimer))
    }

    /// Whether every slot below the barrier is applied.
    fn is_recovered(&self, cx: &Context) -> bool {
        cx.progress.applied() >= self.barrier
    }

    /// Whether a quorum has heard the log clock from this master. Until then no write or read may
    /// use it: if this master failed, the next would restart the log clock from wall clocks.
    fn quorum_knows_time(&self, cx: &Context) -> bool {
        let is_known = |basis| self.lease.has_told_time(basis) || mutant!(TimeToldToNobody);
        cx.clocks.log().basis().is_some_and(is_known)
    }

    /// The watermark to announce: only slots that are applied here (L4) and were chosen under this
    /// ballot, because followers treat what they accepted under it as decided.
    fn decision(&self, cx: &Context) -> Decision {
        let decided = match mutant!(DecidedBeyondGap) {
            false => cx.progress.applied().min(self.window.decided()),
            true => self.window.past_last_chosen(),
        };
        Decision { ballot: self.ballot, decided }
    }
}
