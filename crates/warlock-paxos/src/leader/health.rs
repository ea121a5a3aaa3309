//! Tracks the faults of nodes that still answer heartbeats.
//!
//! Heartbeats are answered from memory, so they prove nothing about a disk. Faults come from three
//! sources: each node's own report, the log positions in heartbeats, and the comparison of digests.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::digests::Digests;
use crate::base::limits::PROMOTION_LAG_MAX;
use crate::base::{Fault, Instant, NodeId, Slot, Span};
use crate::membership::Membership;
use crate::role::{Emit, Notice, Output, Outputs};
use crate::wire::{Heartbeat, Standing};

/// A lagging node is faulty after this many failure detector timeouts without progress.
const STANDSTILL: u64 = 5;

/// The faults of all nodes, including this one. Each fault comes with the instant when it began.
#[derive(Clone, Debug, Hash)]
pub(super) struct Health {
    node: NodeId,
    /// How long a lag or an unresolved difference of states may last before it is a fault.
    patience: Span,
    /// What each node reports about itself.
    reported: BTreeMap<NodeId, (Fault, Instant)>,
    lagging: BTreeMap<(NodeId, Progress), Lag>,
    digests: Digests,
    /// The nodes whose state is wrong or unconfirmed.
    states: BTreeMap<NodeId, Suspicion>,
    /// The faults that the host knows.
    published: BTreeMap<NodeId, Fault>,
}

/// What is known against the state of a node.
#[derive(Clone, Copy, Debug, Hash)]
struct Suspicion {
    fault: Fault,
    since: Instant,
    /// It is in doubt, and all members have been heard.
    is_final: bool,
}

/// The two log positions in which a node can lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Progress {
    Held,
    Applied,
}

/// The position of a node that is far behind.
#[derive(Clone, Copy, Debug, Hash)]
struct Lag {
    reached: Slot,
    /// The watermark at the last report.
    decided: Slot,
    /// When the node got to `reached`.
    since: Instant,
}

impl Health {
    /// `timeout` is that of the failure detector.
    pub(super) fn new(node: NodeId, timeout: Span) -> Self {
        Self {
            node,
            patience: timeout.per_mille(1000 * STANDSTILL),
            reported: BTreeMap::new(),
            lagging: BTreeMap::new(),
            digests: Digests::default(),
            states: BTreeMap::new(),
            published: BTreeMap::new(),
        }
    }

    pub(super) const fn set_timeout(&mut self, timeout: Span) {
        self.patience = timeout.per_mille(1000 * STANDSTILL);
    }

    /// Records the fault that `node` reports about itself, with how long it has lasted.
    pub(super) fn note_reported(
        &mut self,
        now: Instant,
        node: NodeId,
        fault: Option<(Fault, Span)>,
    ) {
        let Some((fault, lasted)) = fault else {
            self.reported.remove(&node);
            return;
        };
        if self.reported.get(&node).is_none_or(|(known, _)| *known != fault) {
            self.reported.insert(node, (fault, now.before(lasted)));
        }
    }

    /// Records the sender's log position. A master's heartbeat has the positions of all nodes.
    pub(super) fn note_heartbeat(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        applied: Slot,
    ) {
        self.note_progress(now, (from, Progress::Applied), heartbeat.applied, applied);
        if let Standing::Master { .. } = heartbeat.standing {
            self.note_progress(now, (self.node, Progress::Applied), applied, heartbeat.decided);
            // This node knows its own position better than the master, which may not hear it.
            let others = heartbeat.held.iter().copied().filter(|(node, _)| *node != self.node);
            self.note_held(now, &others.collect::<Vec<_>>(), heartbeat.decided);
        }
    }

    pub(super) fn note_digest(&mut self, slot: Slot, digest: u64) {
        self.digests.note(self.node, slot, digest);
    }

    /// Compares the states of all nodes at the slot of the digest in `heartbeat`.
    pub(super) fn compare_states(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        membership: &Membership,
    ) {
        let Some((slot, digest)) = heartbeat.digest else { return };
        if from != self.node {
            self.digests.note(from, slot, digest);
        }
        for (node, fault) in self.digests.judge(slot, membership).collect::<Vec<_>>() {
            let known = self.states.remove(&node);
            let Some(fault) = fault else { continue };
            let since = known.map_or(now, |known| known.since);
            let is_final = fault == Fault::InDoubt
                && (known.is_some_and(|known| known.is_final)
                    || self.digests.is_final(node, membership));
            self.states.insert(node, Suspicion { fault, since, is_final });
        }
    }

    /// Forgets all verdicts on this node's state, which a peer's snapshot has replaced.
    pub(super) fn forget_own_state(&mut self) {
        self.digests.forget(self.node);
        self.states.remove(&self.node);
    }

    /// Forgets a node that is down. It may return as another process.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.reported.remove(&node);
        self.states.remove(&node);
        self.lagging.retain(|(lagging, _), _| *lagging != node);
    }

    /// Records the positions in this node's `own` heartbeat, and reports changed faults.
    pub(super) fn publish(
        &mut self,
        now: Instant,
        own: &Heartbeat,
        membership: &Membership,
        out: &mut Outputs,
    ) {
        let applied = (self.node, Progress::Applied);
        if !own.held.is_empty() {
            self.note_progress(now, applied, own.applied, own.decided);
            self.note_held(now, &own.held, own.decided);
        } else if let Some(lag) = self.lagging.get(&applied) {
            // A node can catch up without hearing a master.
            self.note_progress(now, applied, own.applied, lag.decided);
        }
        let changes = self.changes(now, membership.everyone().iter().copied()).into_iter();
        out.extend(changes.map(|(node, fault)| Output::Notify(Notice::Fault { node, fault })));
        if let Some((fault, _)) = self.state_fault(now, self.node) {
            out.notify(Notice::Diverged { fault, right: self.digests.right(self.node) });
        }
    }

    /// Reports the newest slot before which a majority had the state of this node.
    pub(super) fn report_confirmed(&self, out: &mut Outputs) {
        if let Some(slot) = self.digests.right(self.node) {
            out.notify(Notice::Confirmed(slot));
        }
    }

    /// The newest digest of this node's state.
    pub(super) fn digest(&self) -> Option<(Slot, u64)> {
        self.digests.newest(self.node)
    }

    /// The most serious fault of `node`.
    pub(super) fn fault(&self, now: Instant, node: NodeId) -> Option<(Fault, Instant)> {
        let lags = self.lagging.range((node, Progress::Held)..=(node, Progress::Applied));
        let since = lags.map(|(_, lag)| lag.since).min();
        let overdue = since.filter(|&since| now.since(since) > self.patience);
        let behind = overdue.map(|since| (Fault::Behind, since));
        let reported = self.reported.get(&node).copied();
        let absence = reported.filter(|(fault, _)| fault.is_absence());
        absence.or(behind).or(reported).or(self.state_fault(now, node))
    }

    /// An unconfirmed state is a fault only after a while, because more digests may confirm it.
    fn state_fault(&self, now: Instant, node: NodeId) -> Option<(Fault, Instant)> {
        let Suspicion { fault, since, is_final } = *self.states.get(&node)?;
        let counts = fault == Fault::Contradicted || is_final || now.since(since) > self.patience;
        counts.then_some((fault, since))
    }

    fn note_progress(
        &mut self,
        now: Instant,
        of: (NodeId, Progress),
        reached: Slot,
        decided: Slot,
    ) {
        if decided.distance_from(reached) <= PROMOTION_LAG_MAX {
            self.lagging.remove(&of);
            return;
        }
        let known = self.lagging.get(&of).filter(|known| known.reached >= reached);
        let since = known.map_or(now, |known| known.since);
        self.lagging.insert(of, Lag { reached, decided, since });
    }

    /// Records a master's list of durable positions. A node that is not listed does not count as
    /// lagging, because it may have learned the log from other nodes.
    fn note_held(&mut self, now: Instant, held: &[(NodeId, Slot)], decided: Slot) {
        let is_listed = |node: NodeId| held.iter().any(|(listed, _)| *listed == node);
        self.lagging.retain(|(node, what), _| *what != Progress::Held || is_listed(*node));
        for &(node, held) in held {
            self.note_progress(now, (node, Progress::Held), held, decided);
        }
    }

    /// The faults of `nodes` that have changed since the last call.
    fn changes(
        &mut self,
        now: Instant,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Vec<(NodeId, Option<(Fault, Instant)>)> {
        let mut before = core::mem::take(&mut self.published);
        let mut changes = Vec::new();
        for node in nodes {
            let found = self.fault(now, node);
            if before.remove(&node) != found.map(|(fault, _)| fault) {
                changes.push((node, found));
            }
            self.published.extend(found.map(|(fault, _)| (node, fault)));
        }
        changes.extend(before.into_keys().map(|removed| (removed, None)));
        changes
    }
}

#[cfg(test)]
mod tests {
    use std::vec;

    use super::*;

    const N2: NodeId = NodeId::new(2);
    const PATIENCE: Span = Span::from_millis(1000 / STANDSTILL);

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    #[test]
    fn a_fault_keeps_its_start_and_is_reported_once() {
        let mut health = Health::new(NodeId::new(1), PATIENCE);
        health.note_reported(at(900), N2, Some((Fault::Disk, Span::from_millis(600))));
        health.note_reported(at(1000), N2, Some((Fault::Disk, Span::from_millis(699))));
        let found = Some((Fault::Disk, at(300)));
        assert_eq!(health.fault(at(1000), N2), found);
        assert_eq!(health.changes(at(1000), [N2]), vec![(N2, found)]);
        assert_eq!(health.changes(at(1000), [N2]), vec![]);
        health.note_reported(at(1100), N2, None);
        assert_eq!(health.changes(at(1100), [N2]), vec![(N2, None)]);
    }

    #[test]
    fn only_a_node_that_lags_far_and_makes_no_progress_is_behind() {
        let mut health = Health::new(NodeId::new(1), PATIENCE);
        let mut lags = |time, reached: u64, decided: u64| {
            health.note_progress(
                at(time),
                (N2, Progress::Held),
                Slot::new(reached),
                Slot::new(decided),
            );
            health.fault(at(time), N2)
        };
        assert_eq!(lags(0, 5, 90), None);
        assert_eq!(lags(900, 6, 190), None, "it moves");
        assert_eq!(lags(1900, 6, 290), None);
        assert_eq!(lags(1901, 6, 290), Some((Fault::Behind, at(900))));
        assert_eq!(lags(2000, 290 - PROMOTION_LAG_MAX, 290), None);
    }

    #[test]
    fn a_node_that_the_master_does_not_list_is_not_behind() {
        let mut health = Health::new(NodeId::new(1), PATIENCE);
        health.note_held(at(0), &[(N2, Slot::new(5))], Slot::new(900));
        assert_eq!(health.fault(at(1001), N2), Some((Fault::Behind, at(0))));
        health.note_held(at(1002), &[], Slot::new(900));
        assert_eq!(health.fault(at(1002), N2), None);
    }
}
