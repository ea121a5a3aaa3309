//! The master's write path: queues proposals, assigns slots (P3, W1) and announces decisions (L4).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::{Leadership, StepDown};
use crate::base::limits::{BATCH_BYTES, FAR_BATCH_BYTES, WINDOW_MAX};
use crate::base::{Ballot, Instant, NodeId, Slot};
use crate::leader::Context;
use crate::role::{Adopted, Commander, Emit, Notice, Output, Outputs, Tell};
use crate::wire::{Batch, Declined, FeatureVersion, Message, PValue, Proposal, Propose, Stamp};

impl Leadership {
    /// Handles commands for the log.
    pub(in crate::leader) fn handle_propose(
        &mut self,
        cx: &mut Context,
        now: Instant,
        propose: Propose,
        out: &mut Outputs,
    ) {
        if propose.ballot != self.ballot {
            return;
        }
        let (origin, next) = (propose.origin, self.window.next_slot());
        assert!(next >= self.barrier, "W1: a proposal would get {next}, below {}", self.barrier);
        // A removed node serves no clients (M4).
        if !self.is_leaving() && cx.membership.is_member(origin.node) {
            self.queue.push(propose);
            self.propose_queued(cx, now, out);
        } else if !self.queue.has_taken(origin) || mutant!(DeclinedAfterTaken) {
            out.push(self.declined(origin.node, origin.sequence));
        }
    }

    /// Handles a commander's report that a quorum accepted `slot`.
    #[must_use]
    pub(in crate::leader) fn handle_accomplished(
        &mut self,
        cx: &mut Context,
        now: Instant,
        ballot: Ballot,
        slot: Slot,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        if ballot != self.ballot {
            return None;
        }
        assert!(
            slot < self.window.next_slot(),
            "P3: {slot} is chosen but {ballot} never proposed it"
        );
        self.window.note_chosen(now, slot);
        self.note_chosen(now, slot, out);
        self.complete_slots(cx, now, out)
    }

    /// Handles a report that `node` holds every slot below `held` under this ballot.
    pub(in crate::leader) fn handle_held(
        &mut self,
        cx: &Context,
        now: Instant,
        node: NodeId,
        held: Slot,
        out: &mut Outputs,
    ) {
        assert!(self.ballot.view == cx.membership.view(), "M3: positions count in an old view");
        if node == cx.node {
            self.window.note_own_sync(now, held);
        }
        // The host sees no position above the watermark.
        let was_behind = self.replication.held_by(node) < Some(self.window.decided());
        if self.replication.note_held(node, held) && was_behind {
            self.publish_held(out);
        }
        self.consider_change(cx, now, out);
    }

    /// Makes the next batch request `feature_version`, even if the log is idle.
    pub(in crate::leader) fn request_feature_version(&mut self, feature_version: FeatureVersion) {
        if feature_version > self.feature_version {
            self.feature_version = feature_version;
            self.queue.request_batch();
        }
    }

    /// Requests a newer feature version if that needs no operator.
    pub(super) fn consider_upgrade(&mut self, cx: &Context, now: Instant) {
        // A new cluster has no earlier release to go back to.
        let is_new = self.window.next_slot() == Slot::FIRST;
        self.request_feature_version(match is_new || mutant!(ManualUpgradeIgnored) {
            _ if mutant!(RulesOfMaster) => cx.upgrade.own().newest,
            true => cx.upgrade.supported(cx.detector.supports(now)),
            false => cx.upgrade.automatic(cx.detector.supports(now)),
        });
    }

    /// Retires the slots that are chosen and applied, announces them, and uses the freed window.
    pub(super) fn complete_slots(
        &mut self,
        cx: &mut Context,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        let mut waiting = BTreeSet::new();
        let slots = self.window.complete(now, cx.progress.applied(), &mut waiting);
        self.note_busy(now);
        if !slots.is_empty() {
            self.publish_held(out);
            let is_peer = |node: &NodeId| *node != cx.node && cx.membership.is_member(*node);
            waiting.extend(cx.listeners.iter().copied().filter(is_peer));
            // Reads on a holder wait for the slots that are pending there.
            waiting.extend(self.holders(now));
            // Nodes with proposals to an earlier master wait for the barrier.
            if slots.end == self.barrier.position() {
                waiting.extend(cx.membership.others(cx.node).iter());
            }
            out.extend(slots.map(|slot| Output::RetireCommander(self.ballot, Slot::new(slot))));
        }
        // A `P2a` carries the watermark to all nodes. Otherwise waiting nodes need a `Decision`.
        if !self.propose_queued(cx, now, out) {
            // A node that the master cannot reach learns it from any other node.
            if waiting.iter().any(|&node| !cx.detector.reaches(now, node)) {
                waiting.extend(cx.membership.others(cx.node).iter());
            }
            for to in waiting {
                out.send(to, Message::Decision(self.decision(cx)));
            }
        }
        self.consider_change(cx, now, out);
        self.advance_transfer(cx, now, out)
    }

    /// Handles the heartbeat of a member that has `applied` every slot below.
    pub(in crate::leader) fn note_member_applied(
        &mut self,
        cx: &Context,
        now: Instant,
        node: NodeId,
        applied: Slot,
    ) {
        let member = (node, cx.detector.distances.to(node));
        self.window.rest.note_member(now, member, applied, cx.progress.applied());
    }

    /// Records whether the replica has a slot to apply. One that waits for holders is no work.
    pub(super) fn note_busy(&mut self, now: Instant) {
        let is_busy = self.window.first_chosen().is_some_and(|slot| !self.gate.withholds(slot));
        self.window.rest.note_busy(now, is_busy);
    }

    /// Proposes for each slot below the barrier the pvalue that phase 1 found, or a no-op (P3).
    pub(super) fn propose_recovered(
        &mut self,
        cx: &mut Context,
        now: Instant,
        adopted: &Adopted,
        out: &mut Outputs,
    ) {
        let mut recovered = adopted.pvalues.iter().peekable();
        while self.window.next_slot() < self.barrier {
            let slot = self.window.next_slot();
            let found = recovered.next_if(|pvalue| pvalue.slot == slot);
            let batch = match found {
                Some(pvalue) if !mutant!(OwnValueOverAccepted) => pvalue.batch.clone(),
                // The applied log may yet show that the adopted clock belongs to an earlier run.
                _ => Batch::no_op(Stamp {
                    log_time: cx.clocks.log().applied(),
                    ..self.stamp(cx, now)
                }),
            };
            if mutant!(GapsAssumed) && found.is_none() {
                let pvalue = PValue { ballot: self.ballot, slot, batch: batch.clone() };
                out.tell(Tell::Chosen(pvalue));
            }
            self.propose(cx, now, batch, out);
        }
        assert!(recovered.peek().is_none(), "P3: a recovered pvalue was not proposed again");
    }

    /// Proposes queued batches as far as the window allows. Returns whether it proposed any.
    pub(super) fn propose_queued(
        &mut self,
        cx: &mut Context,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        self.window.pace.cancel();
        // Only the applied log shows whether the log clock has run on without this node.
        if self.is_leaving() || !self.is_recovered(cx) || !self.quorum_knows_time(cx) {
            return false;
        }
        let first = self.window.next_slot();
        while self.queue.has_batch() && self.window.admits(now) {
            let (slot, decided) = (self.window.next_slot(), self.window.decided());
            assert!(
                slot.distance_from(decided) < WINDOW_MAX && slot >= self.barrier,
                "W1: {slot} is beyond the window of {decided}"
            );
            let proposals = self.take_batch();
            let batch = Batch::new(self.stamp(cx, now), &proposals);
            self.propose(cx, now, batch, out);
        }
        self.window.next_slot() > first
    }

    fn take_batch(&mut self) -> Vec<Proposal> {
        let Some(enough) = self.window.batch_bytes(self.queue.bytes()) else {
            return self.queue.take_batch(usize::MAX, BATCH_BYTES);
        };
        self.queue.take_batch(enough, FAR_BATCH_BYTES)
    }

    /// Returns every queued proposal to its sender, which may then send it to another master.
    pub(super) fn decline_queue(&mut self, out: &mut Outputs) {
        for (node, sequence) in self.queue.clear() {
            out.push(self.declined(node, sequence));
        }
    }

    /// Starts a commander for `batch` in the next slot.
    fn propose(&mut self, cx: &Context, now: Instant, batch: Batch, out: &mut Outputs) {
        let origins = batch.entries().map(|(origin, _)| origin.node);
        let waiting = origins.filter(|&node| node != cx.node).collect();
        let slot = self.window.open(now, batch.as_bytes().len(), waiting);
        let decided = self.decision(cx).decided;
        assert!(decided <= slot, "L4: {slot} is proposed below the watermark {decided}");
        let withheld = self.must_withhold(now).then(|| batch.clone());
        let pvalue = PValue { ballot: self.ballot, slot, batch };
        let mut commander =
            Commander::new(pvalue, decided, cx.membership.clone(), cx.timing.lease());
        if let Some(batch) = withheld {
            self.gate.withhold(slot, batch);
            commander.withhold(self.holders(now).collect());
        }
        out.push(Output::SpawnCommander(commander));
    }

    fn stamp(&mut self, cx: &mut Context, now: Instant) -> Stamp {
        self.consider_upgrade(cx, now);
        let log_time = cx.clocks.log().now(now).unwrap_or(cx.clocks.log().applied());
        Stamp { log_time, seed: cx.random.next_u64(), feature_version: self.feature_version }
    }

    pub(super) fn publish_held(&self, out: &mut Outputs) {
        out.notify(Notice::Held(self.replication.held_below(self.window.decided())));
    }

    const fn declined(&self, to: NodeId, from_sequence: u64) -> Output {
        Output::Send {
            to,
            message: Message::Declined(Declined { ballot: self.ballot, from_sequence }),
        }
    }
}
