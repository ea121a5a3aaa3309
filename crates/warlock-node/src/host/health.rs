//! What a node knows of its own condition and that of its peers, and how it reports that.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_errors::ErrorCode;
use warlock_paxos::{Instant, NodeId, Slot};

use super::{Effect, Fatal, HostOptions};
use crate::api::notes::{NOTE_BODY_MAX, Note, NoteKind};
use crate::api::operations::OperatorError;
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::shared::Shared;
use crate::apply::runner::BatchRunner;
use crate::cluster::floor;
use crate::cluster::operator::checks::Checks;
use crate::health::capacity::Capacity;
use crate::health::disk_reads::DiskReads;
use crate::health::divergence::Divergence;
use crate::health::overview::Overview;
use crate::snapshot::transfers::Transfers;
use crate::statistics::report::Report;
use crate::status::{Role, Status};

const NO_CERTIFICATE: &str = "the cluster requires TLS of clients, and this node has no \
                              certificate: set tls.cert_file and tls.key_file, and restart it";

#[derive(Debug)]
pub(super) struct Health {
    node: NodeId,
    shared: Arc<Shared>,
    pub(super) overview: Overview,
    pub(super) capacity: Capacity,
    pub(super) divergence: Divergence,
    pub(super) disk_reads: DiskReads,
}

impl Health {
    pub(super) fn new(options: HostOptions, shared: Arc<Shared>) -> Self {
        let HostOptions { node, mut overview, memory_max, .. } = options;
        overview.note_support(options.support);
        shared.counters.activity.memory_max.store(memory_max, Ordering::Relaxed);
        *shared.membership.lock() = Arc::new(overview.membership().clone());
        Self {
            node,
            overview,
            capacity: Capacity::new(options.log_reserve_bytes, memory_max, options.machine_memory),
            divergence: Divergence::new(
                !shared.store.backend().is_deterministic(),
                options.follows_reset,
            ),
            disk_reads: DiskReads::default(),
            shared,
        }
    }

    /// The other members that answer.
    pub(super) fn answering_peers(&self, now: Instant) -> impl Iterator<Item = NodeId> {
        let members = self.overview.membership().everyone().iter().copied();
        members.filter(move |peer| *peer != self.node && self.overview.answers(now, *peer))
    }

    pub(super) fn tell_peers(&self, now: Instant, note: &Note, out: &mut Vec<Effect>) {
        out.extend(self.answering_peers(now).map(|to| Effect::SendNote { to, note: note.clone() }));
    }

    /// The checks of operator commands.
    pub(super) fn checks(&self, now: Instant, runner: &BatchRunner) -> Checks<'_> {
        Checks::new(&self.overview, self.node, now, runner.recovered())
    }

    pub(super) fn note_wall_clock(&mut self, now: Instant, node: NodeId, wall_micros: u64) {
        if let Some(log) = self.shared.log_clock.at(now) {
            self.overview.note_wall_clock(now, node, wall_micros, log.date_micros());
        }
    }

    /// Restarts the node, so that it rebuilds its state from its disk.
    pub(super) fn recompute(&mut self, why: &str, out: &mut Vec<Effect>) {
        self.shared.readiness.set_intact(false);
        self.shared.recovered.store(false, Ordering::Release);
        if self.divergence.begin_restart() {
            tracing::error!("{why}: this node restarts and rebuilds its state from disk");
            out.push(Effect::Replica(ToReplica::Stopping));
            out.push(Effect::Fatal(Fatal::Recompute));
        }
    }

    pub(super) fn check_state(&self) -> Result<(), OperatorError> {
        if self.divergence.is_fenced() {
            let message = "the data of this node differs from that of other nodes";
            return Err(OperatorError::refused(ErrorCode::StateDiverged, message));
        }
        Ok(())
    }

    /// Gives the leader the digest of the state. No batch may be running.
    pub(super) fn report_digest(&mut self, applied: Slot, out: &mut Vec<Effect>) {
        self.divergence.note_reported(applied);
        out.push(Effect::Leader(ToLeader::Digest(applied, self.shared.store.checkpoint().digest)));
    }

    /// Tells the roles the wishes for the members in force.
    pub(super) fn tell_placement(&self, out: &mut Vec<Effect>) {
        let wishes = self.overview.wishes(self.node);
        out.push(Effect::Leader(ToLeader::Priority(wishes.priority)));
        out.push(Effect::Replica(ToReplica::LocalReads(wishes.local_reads)));
    }

    /// Adds to the history, and asks the peers for their reports if a client wants them.
    pub(super) fn sample_activity(&self, now: Instant, out: &mut Vec<Effect>) {
        let (counters, activity) = (&self.shared.counters, &self.shared.counters.activity);
        let commands = counters.commands_total.load(Ordering::Relaxed);
        activity.history.lock().sample(now, activity, commands);
        if activity.peers.lock().begin_round(now) {
            let note = Note { kind: NoteKind::ReportWanted, body: Bytes::new() };
            self.tell_peers(now, &note, out);
        }
    }

    pub(super) fn send_report(&self, to: NodeId, out: &mut Vec<Effect>) {
        let encode =
            |it: &Report| serde_json::to_vec(it).ok().filter(|it| it.len() <= NOTE_BODY_MAX);
        let report = Report::of(&self.shared);
        // The names of users may be long.
        let body = encode(&report).or_else(|| encode(&Report { usage: None, ..report }));
        let note = |body: Vec<u8>| Note { kind: NoteKind::Report, body: body.into() };
        let note = body.map(note);
        out.extend(note.map(|note| Effect::SendNote { to, note }));
    }

    pub(super) fn note_report(&self, now: Instant, from: NodeId, body: &[u8]) {
        if self.overview.membership().everyone().contains(&from)
            && let Ok(report) = serde_json::from_slice(body)
        {
            self.shared.counters.activity.peers.lock().note(now, from.number(), report);
        }
    }

    pub(super) fn publish_status(&self, now: Instant, applied: Slot, transfers: &Transfers) {
        self.shared.lacks_room.store(self.overview.lacks_room(now), Ordering::Relaxed);
        let mut status = self.overview.status(now, applied);
        status.feature_version = self.shared.store.feature_version();
        transfers.describe(&mut status);
        self.describe_read_lease(now, &mut status);
        let is_current = status.unready.is_none() && status.is_level();
        self.shared.opening.note_current(is_current && !self.shared.is_below_floor());
        status.unready = status.unready.or_else(|| self.overview.waiting_for_vote(now));
        let awaits_floor = || self.shared.is_below_floor().then(|| floor::reason(&status));
        status.unready = status.unready.clone().or_else(awaits_floor);
        if status.unready.is_none() && status.is_level() {
            self.shared.logins.note_users_known();
        }
        let closure =
            self.shared.opening.due(&self.shared.store).filter(|_| status.unready.is_none());
        status.unready = status.unready.or(closure.map(|it| it.reason().into()));
        let is_unusable = || self.shared.lacks_required_certificate();
        status.unready =
            status.unready.or_else(|| is_unusable().then(|| NO_CERTIFICATE.to_owned()));
        let mut published = self.shared.status.lock();
        if published.master.is_some() && status.master.is_none() {
            self.shared.logins.note_master_lost(now);
        }
        self.shared.counters.activity.journal.lock().compare(&published, &status);
        *published = Arc::new(status);
        drop(published);
        self.shared.opening.note_reported(closure);
    }

    /// Shows this node's read lease as its workers see it. It may have run out on the way here.
    fn describe_read_lease(&self, now: Instant, status: &mut Status) {
        let own = status.nodes.iter_mut().find(|it| it.id == status.local);
        if let Some(own) = own.filter(|it| it.role != Role::Master && it.placement.local_reads) {
            own.placement.read_lease = self.shared.read_lease.held(|| now).is_some();
        }
    }
}
