//! Dispatch for facts about this node and its peers, and the publication of `status`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{
    Ack, Ballot, Event, Fault, Heartbeat, Instant, LogTime, Membership, NodeId, RoundTrips, Slot,
    Timing, mutant,
};

use super::{Control, Effect, Fatal, Host};
use crate::api::roles::{ToLeader, ToReplica};
use crate::health::divergence::Repair;
use crate::health::events;
use crate::health::overview::PeerFacts;
use crate::snapshot::job::SnapshotJob;
use crate::snapshot::policy::LogUse;
use crate::status::NodeStatus;

const NO_CERTIFICATE: &str = "the cluster requires TLS of clients, and this node has no \
                              certificate: set tls.cert_file and tls.key_file, and restart it";

impl Host {
    /// Records a peer's heartbeat.
    pub fn note_heartbeat(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        self.overview.note_heartbeat(now, from, heartbeat, self.runner.applied());
        if let Some(wall) = heartbeat.wall {
            self.note_wall_clock(now, from, wall.date_micros());
        }
    }

    /// Records the watermarks of a peer's acceptor.
    pub fn note_ack(&mut self, from: NodeId, ack: &Ack) {
        let recorded = if mutant!(ResetCountsAccepted) { ack.held } else { ack.recorded };
        self.overview.note_recorded(from, recorded);
        self.overview.note_silent(from, ack.silent);
    }

    /// Records why this node is excluded from its cluster, or that it no longer is (P7).
    pub fn note_misfit(&mut self, now: Instant, reason: Option<String>) {
        self.overview.note_exclusion(reason);
        self.publish_status(now);
    }

    /// Records whether this node is waiting to become a voter.
    pub fn note_joining(&mut self, now: Instant, is_joining: bool) {
        self.overview.note_joining(is_joining);
        self.publish_status(now);
    }

    /// Records what keeps this node from bootstrapping or joining a cluster.
    pub fn note_obstacle(&mut self, now: Instant, reason: Option<String>) {
        if self.overview.voters() == 0 {
            self.overview.note_obstacle(reason);
            self.publish_status(now);
        }
    }

    /// Records that a peer has lost its acceptor state and asks the others for it.
    pub fn note_state_lost(&mut self, now: Instant, from: NodeId) {
        self.overview.note_state_lost(now, from);
    }

    /// Records why there is no connection with the process at a member's address.
    pub fn note_refusal(&mut self, now: Instant, node: NodeId, reason: String) {
        self.overview.note_refusal(now, node, reason);
    }

    /// Records that a connection to a peer came up.
    pub fn note_peer(&mut self, now: Instant, node: NodeId, facts: PeerFacts) {
        self.overview.note_peer(now, node, Some(facts));
        self.publish_status(now);
    }

    /// Records that the connections to a peer were replaced by encrypted ones.
    pub fn note_encrypted(&mut self, now: Instant, node: NodeId) {
        self.overview.note_encrypted(node);
        self.publish_status(now);
    }

    /// Handles the loss of the connection to a peer.
    pub fn handle_peer_down(&mut self, now: Instant, node: NodeId, out: &mut Vec<Effect>) {
        self.overview.note_peer(now, node, None);
        self.report_liveness(now, out);
        self.publish_status(now);
    }

    /// Handles a log that waits for disk space, so that clients need not wait too.
    pub fn handle_full(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.capacity.note_log_blocked() {
            self.report_shortage(now, out);
        }
    }

    /// Whether another node is the master, or no other node could be.
    #[must_use]
    pub fn is_succeeded(&self) -> bool {
        let master = self.overview.master();
        self.overview.voters() == 1 || master.is_some_and(|ballot| ballot.node != self.node)
    }

    /// Whether this node is the master, and can have no successor until restarted voters have ended
    /// their silence (L2).
    #[must_use]
    pub fn awaits_silence(&self, now: Instant) -> bool {
        self.overview.awaits_silence(now)
    }

    /// The cluster's wall-clock time in microseconds, if this node knows a master with a quorum.
    #[must_use]
    pub fn working_date(&self, now: Instant) -> Option<u64> {
        self.overview.master().and_then(|_| self.shared.log_clock.at(now)).map(LogTime::date_micros)
    }

    /// Refreshes `status`, and runs the periodic checks of the state, the disk and memory.
    pub(super) fn check_health(&mut self, now: Instant, log: LogUse, out: &mut Vec<Effect>) {
        self.overview.note_work(self.runner.watch_work(now, &self.shared.store));
        let wished = self.overview.watch_lease(now, &self.shared);
        out.extend(wished.map(|length| Effect::Leader(ToLeader::Lease(length))));
        self.publish_status(now);
        self.proposer.follow(&self.shared.status.lock());
        self.overview.log_vacancy(now);
        // A batch that another thread is applying may be part of the digest already.
        let is_digest_due = self.divergence.is_due_at_tick(now, self.runner.applied());
        if is_digest_due && self.runner.busy_since().is_none() {
            self.report_digest(out);
        }
        out.extend(self.disk_reads.overdue(now).map(Effect::Acceptor));
        if self.disk_reads.start_probe(now) {
            out.push(Effect::Snapshot(SnapshotJob::Probe));
        }
        let used = || self.shared.store.used_bytes();
        if let Some((wanted, kept)) = self.capacity.renew_reserve(now, log.held, used) {
            out.push(Effect::Snapshot(SnapshotJob::Reserve { wanted, kept }));
        }
        // Checked after each batch too, but the state may have come from a snapshot.
        self.check_memory(now, out);
    }

    pub(super) fn check_memory(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let used = self.shared.store.used_bytes();
        let is_evicting = self.runner.applier().is_none_or(|applier| applier.is_evicting());
        self.shared.counters.used_bytes_peak.fetch_max(used, Ordering::Relaxed);
        self.capacity.note_cluster_limit(self.shared.store.memory_max());
        if self.capacity.note_memory(now, used, is_evicting) {
            self.report_shortage(now, out);
        }
    }

    pub(super) fn report_shortage(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let shortage = self.capacity.shortage();
        self.overview.note_shortage(shortage);
        out.push(Effect::Leader(ToLeader::Shortage(shortage)));
        self.publish_status(now);
    }

    pub(super) fn note_wall_clock(&mut self, now: Instant, node: NodeId, wall_micros: u64) {
        if let Some(log) = self.shared.log_clock.at(now) {
            self.overview.note_wall_clock(now, node, wall_micros, log.date_micros());
        }
    }

    pub(super) fn handle_round_trips(&mut self, round_trips: RoundTrips) {
        self.overview.note_round_trips(round_trips);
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
        if master.is_some_and(|it| activity.journal.lock().note_master(now, it, self.node)) {
            activity.failovers.fetch_add(1, Ordering::Relaxed);
        }
        self.replication.note_held([]);
        self.liveness.note_new_master();
        self.overview.note_master(master);
        self.shared
            .freshness
            .mastership
            .publish(now, master.is_some_and(|it| it.node == self.node));
        self.publish_status(now);
        if let Some(notice) = self.succession.notice(master.is_none()) {
            self.notify(notice, out);
        }
        if let Some(ballot) = master
            && let Some(chunk) = self.succession.announcement(ballot.node, self.node, &self.shared)
        {
            self.enqueue(now, chunk, out);
        }
        self.propose(now, out);
    }

    pub(super) fn handle_timing(&mut self, now: Instant, timing: Timing) {
        self.shared.lease.length.publish(timing.lease());
        self.overview.note_timing(timing);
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
        self.overview.enter(&membership);
        if self.overview.has_placement() {
            self.tell_placement(out);
        }
        *self.shared.membership.lock() = Arc::new(membership.clone());
        self.publish_status(now);
        out.push(Effect::Control(Control::Members(membership)));
    }

    /// Tells the clients and the owner that this node was removed from the cluster.
    pub(super) fn retire(&mut self, now: Instant, out: &mut Vec<Effect>) {
        tracing::warn!("this node is not part of the membership any more");
        self.drain(out);
        let reason = "this node was removed from the cluster, and ends".to_owned();
        self.note_misfit(now, Some(reason));
        self.propose(now, out);
        self.shared.stopping.store(true, Ordering::Release);
        out.push(Effect::Control(Control::Retired(self.overview.membership().clone())));
    }

    pub(super) fn handle_event(&mut self, event: &Event) {
        events::log(event, &self.shared.counters, self.runner.applier());
        if let Some(obstacle) = events::obstacle(event) {
            self.overview.note_obstacle(obstacle);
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
                self.divergence.unfence();
            }
            // A stalled node could not answer commands, although the cluster might execute them.
            let is_stalled = matches!(fault, Some((Fault::Behind, _)));
            let serves = !is_stalled && !self.divergence.is_fenced();
            self.shared.recovered.store(serves, Ordering::Release);
        }
        if matches!(fault, Some((Fault::Contradicted | Fault::InDoubt, _))) {
            self.shared.counters.activity.divergences.fetch_add(1, Ordering::Relaxed);
        }
        self.overview.note_fault(now, node, fault);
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
        let is_news = !self.divergence.is_fenced();
        self.shared.recovered.store(false, Ordering::Release);
        match self.divergence.fence(now, fault, right, self.log.covered()) {
            Repair::Recompute => self.recompute(&fault.to_string(), out),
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

    /// Restarts the node, so that it rebuilds its state from its disk.
    pub(super) fn recompute(&mut self, why: &str, out: &mut Vec<Effect>) {
        self.shared.recovered.store(false, Ordering::Release);
        if self.divergence.begin_restart() {
            tracing::error!("{why}: this node restarts and rebuilds its state from disk");
            out.push(Effect::Replica(ToReplica::Stopping));
            out.push(Effect::Fatal(Fatal::Recompute));
        }
    }

    pub(super) fn publish_status(&self, now: Instant) {
        self.shared.lacks_room.store(self.overview.lacks_room(now), Ordering::Relaxed);
        let mut status = self.overview.status(now, self.applied());
        status.feature_version = self.shared.store.feature_version();
        self.transfers.describe(&mut status);
        self.describe_read_lease(now, &mut status);
        status.unready = status.unready.or_else(|| self.overview.waiting_for_vote(now));
        let is_level = |it: &NodeStatus| it.id == status.local && it.applied > 0 && it.lag == 0;
        if status.unready.is_none() && status.nodes.iter().any(is_level) {
            self.shared.logins.note_users_known();
        }
        status.unready = status.unready.or_else(|| Some(self.shared.closure()?.reason().into()));
        let is_unusable = || self.shared.lacks_required_certificate();
        status.unready =
            status.unready.or_else(|| is_unusable().then(|| NO_CERTIFICATE.to_owned()));
        let mut published = self.shared.status.lock();
        if published.master.is_some() && status.master.is_none() {
            self.shared.logins.note_master_lost(now);
        }
        self.shared.counters.activity.journal.lock().compare(&published, &status);
        *published = Arc::new(status);
    }
}
