//! Dispatch for facts about this node and its peers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{
    Ack, Ballot, Event, Fault, Heartbeat, Instant, LogTime, Membership, NodeId, Shortage, Slot,
    Timing, mutant,
};

use super::{Control, Effect, Host};
use crate::api::roles::ToLeader;
use crate::cluster::queries::Queries;
use crate::health::divergence::Repair;
use crate::health::events;
use crate::health::overview::PeerFacts;
use crate::snapshot::job::SnapshotJob;
use crate::snapshot::policy::LogUse;
use crate::status::{NodeStatus, State};

impl Host {
    /// Records a peer's heartbeat.
    pub fn note_heartbeat(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        self.health.overview.note_heartbeat(now, from, heartbeat, self.runner.applied());
        if let Some(wall) = heartbeat.wall {
            self.health.note_wall_clock(now, from, wall.date_micros());
        }
    }

    /// Records the watermarks of a peer's acceptor.
    pub fn note_ack(&mut self, from: NodeId, ack: &Ack) {
        let recorded = if mutant!(ResetCountsAccepted) { ack.held } else { ack.recorded };
        self.health.overview.note_recorded(from, recorded);
        self.health.overview.note_silent(from, ack.silent);
    }

    /// Records that a master has asked this node to succeed it.
    pub fn note_invitation(&self, now: Instant) {
        self.shared.counters.activity.journal.lock().note_invitation(now);
    }

    /// Records why this node is excluded from its cluster, or that it no longer is (P7).
    pub fn note_misfit(&mut self, now: Instant, reason: Option<String>) {
        self.health.overview.note_exclusion(reason);
        self.publish_status(now);
    }

    /// Records whether this node is waiting to become a voter.
    pub fn note_joining(&mut self, now: Instant, is_joining: bool) {
        self.health.overview.note_joining(is_joining);
        self.publish_status(now);
    }

    /// Records what keeps this node from bootstrapping or joining a cluster.
    pub fn note_obstacle(&mut self, now: Instant, reason: Option<String>) {
        if self.health.overview.voters() == 0 {
            self.health.overview.note_obstacle(reason);
            self.publish_status(now);
        }
    }

    /// Records that a peer has lost its acceptor state and asks the others for it.
    pub fn note_state_lost(&mut self, now: Instant, from: NodeId) {
        self.health.overview.note_state_lost(now, from);
    }

    /// Records why there is no connection with the process at a member's address.
    pub fn note_refusal(&mut self, now: Instant, node: NodeId, reason: String) {
        self.health.overview.note_refusal(now, node, reason);
    }

    /// Records that a connection to a peer came up.
    pub fn note_peer(&mut self, now: Instant, node: NodeId, facts: PeerFacts) {
        self.health.overview.note_peer(now, node, Some(facts));
        self.publish_status(now);
    }

    /// Records that the connections to a peer were replaced by encrypted ones.
    pub fn note_encrypted(&mut self, now: Instant, node: NodeId) {
        self.health.overview.note_encrypted(node);
        self.publish_status(now);
    }

    /// Handles the loss of the connection to a peer.
    pub fn handle_peer_down(&mut self, now: Instant, node: NodeId, out: &mut Vec<Effect>) {
        self.health.overview.note_peer(now, node, None);
        self.report_liveness(now, out);
        self.publish_status(now);
    }

    /// Handles a log that waits for disk space, so that clients need not wait too.
    pub fn handle_full(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.health.capacity.note_log_blocked() {
            self.report_shortage(now, out);
        }
    }

    /// Whether another node is the master, or no other node could be.
    #[must_use]
    pub fn is_succeeded(&self) -> bool {
        let master = self.health.overview.master();
        self.health.overview.voters() == 1 || master.is_some_and(|ballot| ballot.node != self.node)
    }

    /// Whether this node is the master, and can have no successor until restarted voters have ended
    /// their silence (L2).
    #[must_use]
    pub fn awaits_silence(&self, now: Instant) -> bool {
        self.health.overview.awaits_silence(now)
    }

    /// The cluster's wall-clock time in microseconds, if this node knows a master with a quorum.
    #[must_use]
    pub fn working_date(&self, now: Instant) -> Option<u64> {
        self.health
            .overview
            .master()
            .and_then(|_| self.shared.log_clock.at(now))
            .map(LogTime::date_micros)
    }

    /// Refreshes `status`, and runs the periodic checks of the state, the disk and memory.
    pub(super) fn check_health(&mut self, now: Instant, log: LogUse, out: &mut Vec<Effect>) {
        self.shared.store.limit_compiled(self.shared.memory_max());
        self.health.overview.note_work(self.runner.watch_work(now, &self.shared.store));
        let wished = self.health.overview.watch_lease(now, &self.shared);
        out.extend(wished.map(|length| Effect::Leader(ToLeader::Lease(length))));
        self.publish_status(now);
        self.proposing.proposer.follow(&self.shared.status.lock());
        self.health.overview.log_vacancy(now);
        // A batch that another thread is applying may be part of the digest already.
        let is_digest_due = self.health.divergence.is_due_at_tick(now, self.runner.applied());
        if is_digest_due && self.runner.busy_since().is_none() {
            self.health.report_digest(self.runner.applied(), out);
        }
        out.extend(self.health.disk_reads.overdue(now).map(Effect::Acceptor));
        if self.health.disk_reads.start_probe(now) {
            out.push(Effect::Snapshot(SnapshotJob::Probe));
        }
        let used = || self.shared.store.used_bytes();
        let stored = || used() + self.shared.store.memory_use().staged;
        if let Some((wanted, kept)) = self.health.capacity.renew_reserve(now, log.held, stored) {
            let undo = self.snapshots.flushes.terms(now, &self.shared);
            out.push(Effect::Snapshot(SnapshotJob::Reserve { wanted, kept, undo }));
        }
        // A node that receives a snapshot has two states, and eviction shrinks neither.
        let used = if self.snapshots.transfers.is_receiving() { 0 } else { used() };
        let is_any_full = self.health.overview.lacks(Shortage::Memory);
        self.health.capacity.watch_heap(now, used, self.shared.store.uses().evicts(), is_any_full);
        // Checked after each batch too, but the state may have come from a snapshot.
        self.check_memory(now, out);
    }

    pub(super) fn check_memory(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let used = self.shared.store.used_bytes();
        let is_evicting = self.runner.applier().is_none_or(|applier| applier.status().is_evicting);
        self.shared.counters.used_bytes_peak.fetch_max(used, Ordering::Relaxed);
        self.health.capacity.note_cluster_limit(self.shared.store.setting(|it| it.memory_max));
        if self.health.capacity.note_memory(now, used, is_evicting) {
            self.report_shortage(now, out);
        }
    }

    pub(super) fn report_shortage(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let shortage = self.health.capacity.shortage();
        self.health.overview.note_shortage(shortage);
        out.push(Effect::Leader(ToLeader::Shortage(shortage)));
        self.publish_status(now);
    }

    pub(super) fn handle_master(
        &mut self,
        now: Instant,
        master: Option<Ballot>,
        out: &mut Vec<Effect>,
    ) {
        match master {
            Some(ballot) => tracing::info!(master = %ballot.node, %ballot, "master"),
            None => tracing::debug!("no master with a quorum is reachable"),
        }
        let activity = &self.shared.counters.activity;
        master.inspect(|ballot| activity.etcd.note_master(*ballot));
        if master.is_some_and(|it| activity.journal.lock().note_master(now, it, self.node)) {
            activity.failovers.fetch_add(1, Ordering::Relaxed);
        }
        self.proposing.replication.note_held(Vec::new());
        self.proposing.liveness.note_new_master();
        self.health.overview.note_master(master);
        self.shared
            .freshness
            .mastership
            .publish(now, master.is_some_and(|it| it.node == self.node));
        self.publish_status(now);
        if let Some(notice) = self.operating.succession.notice(master.is_none()) {
            self.workers.notify(notice, out);
        }
        if let Some(ballot) = master
            && let Some(chunk) =
                self.operating.succession.announcement(ballot.node, self.node, &self.shared)
        {
            self.enqueue(now, chunk, out);
        }
        self.with_queries(now, out, Queries::inquire);
        self.propose(now, out);
    }

    /// Acts on the wishes in the applied state, if they have changed.
    pub(super) fn follow_placement(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.health.overview.note_placement(self.shared.store.security().placement()) {
            self.health.tell_placement(out);
            self.publish_status(now);
        }
    }

    pub(super) fn publish_status(&self, now: Instant) {
        self.health.publish_status(now, self.applied(), &self.snapshots.transfers);
        self.shared.readiness.set_catching_up(self.is_catching_up(now));
    }

    /// Whether this node replays its log, looks for its first master, or fetches what it lacks.
    fn is_catching_up(&self, now: Instant) -> bool {
        let overview = &self.health.overview;
        if overview.voters() == 0 || overview.is_excluded() || self.health.divergence.is_fenced() {
            return false;
        }
        let Some(recovered) = self.runner.recovered() else { return true };
        if overview.master().is_none() {
            return now.since(recovered) < self.proposing.proposer.timeout();
        }
        let lags = |it: &NodeStatus| it.id == self.node.number() && it.state == State::Recovering;
        self.shared.is_below_floor() || self.shared.status.lock().nodes.iter().any(lags)
    }

    pub(super) fn handle_timing(&mut self, now: Instant, timing: Timing) {
        self.shared.lease.length.publish(timing.lease());
        self.health.overview.note_timing(timing);
        self.publish_status(now);
    }

    pub(super) fn handle_membership(
        &mut self,
        now: Instant,
        membership: Membership,
        out: &mut Vec<Effect>,
    ) {
        tracing::info!(%membership, "membership");
        if membership.voters().len() == 2 {
            tracing::warn!("the cluster stops when either of its two voters does: add a third");
        }
        self.health.overview.enter(&membership);
        if self.health.overview.has_placement() {
            self.health.tell_placement(out);
        }
        *self.shared.membership.lock() = Arc::new(membership.clone());
        self.publish_status(now);
        out.push(Effect::Control(Control::Members(membership)));
    }

    /// Tells the owner that this node was removed from the cluster.
    pub(super) fn retire(&mut self, now: Instant, out: &mut Vec<Effect>) {
        tracing::warn!("this node is not part of the membership any more");
        let reason = "this node was removed from the cluster, and ends".to_owned();
        self.note_misfit(now, Some(reason));
        self.propose(now, out);
        self.shared.stopping.store(true, Ordering::Release);
        out.push(Effect::Control(Control::Retired(self.health.overview.membership().clone())));
    }

    pub(super) fn handle_event(&mut self, event: &Event) {
        events::log(event, &self.shared.counters, self.runner.applier());
        if let Some(obstacle) = events::obstacle(event) {
            self.health.overview.note_obstacle(obstacle);
        }
    }

    pub(super) fn handle_fault(
        &mut self,
        now: Instant,
        node: NodeId,
        fault: Option<(Fault, Instant)>,
    ) {
        if node == self.node {
            if fault.is_none() {
                self.health.divergence.unfence();
            }
            // A stalled node could not answer commands, although the cluster might execute them.
            let is_stalled = matches!(fault, Some((Fault::Behind, _)));
            let is_intact =
                self.runner.recovered().is_some() && !self.health.divergence.is_fenced();
            self.shared.readiness.set_intact(is_intact);
            self.shared.recovered.store(is_intact && !is_stalled, Ordering::Release);
        }
        if matches!(fault, Some((Fault::Contradicted | Fault::InDoubt, _))) {
            self.shared.counters.activity.divergences.fetch_add(1, Ordering::Relaxed);
        }
        self.health.overview.note_fault(now, node, fault);
        self.publish_status(now);
    }

    /// Stops serving a state that differs from its peers', and starts the repair if one is known.
    pub(super) fn handle_diverged(
        &mut self,
        now: Instant,
        fault: Fault,
        right: Option<Slot>,
        out: &mut Vec<Effect>,
    ) {
        let is_news = !self.health.divergence.is_fenced();
        self.shared.readiness.set_intact(false);
        self.shared.recovered.store(false, Ordering::Release);
        match self.health.divergence.fence(now, fault, right, self.snapshots.log.covered()) {
            Repair::Recompute => self.health.recompute(&fault.to_string(), out),
            Repair::Reset => match self.ask_for_reset(now, None, out) {
                _ if !is_news => {}
                Ok(()) => {
                    tracing::error!("{fault}: this node discards it and fetches it from its peers");
                }
                Err(why) => {
                    tracing::error!(
                        "{fault}: this node stops serving until it can fetch it: {why}"
                    );
                }
            },
            Repair::Wait(remedy) if is_news => {
                tracing::error!("{fault}: this node stops serving. {remedy}");
            }
            Repair::Wait(_) => {}
        }
    }
}
