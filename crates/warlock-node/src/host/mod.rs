//! The host of a node: dispatches each input to the parts that it concerns, and turns their
//! verdicts into [`Effect`]s.
//!
//! The parts live in the lower layers and own all state. The host changes only memory, and returns
//! the effects in the order in which they must be carried out.
//!
//! | part | job |
//! |---|---|
//! | [`Proposing`] | commands on their way into the log, and the clients that wait for it |
//! | [`Scheduling`] | measurements for the scheduler, and its permits |
//! | [`Snapshots`] | snapshots, write-backs, backups and the truncation of the log |
//! | [`Health`] | the condition of this node and its peers, and `status` |
//! | [`Operating`] | operator commands and cluster-wide queries |
//!
//! The methods of [`Host`] handle the inputs that concern several parts.

mod applying;
mod archiving;
mod effect;
mod facts;
mod health;
mod operating;
mod proposing;
mod querying;
mod requests;
mod scheduling;
mod snapshot_events;
mod snapshots;
mod submitting;
mod uses;
mod workers;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_paxos::{Ballot, Incarnation, Instant, NodeId, Notice, Slot, Span, Support};

pub use self::effect::{Control, Effect, Fatal};
use self::health::Health;
use self::operating::{Operating, answer_relayed, deliver};
use self::proposing::Proposing;
use self::scheduling::Scheduling;
use self::snapshots::Snapshots;
use self::uses::UseExchange;
use self::workers::Workers;
use crate::api::notes::{Note, NoteKind};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::shared::Shared;
use crate::api::worker::{Answer, WorkerRequest};
use crate::apply::liveness::{CUT_OFF, cancellation};
use crate::apply::machine::Machine;
use crate::apply::runner::BatchRunner;
use crate::apply::waits::Wait;
use crate::cluster::after_gap::AfterGap;
use crate::cluster::queries::Queries;
use crate::health::heap::MachineMemory;
use crate::health::overview::Overview;
use crate::scheduler::Occasion;
use crate::snapshot::job::{Downloader, SnapshotJob};
use crate::snapshot::policy::LogUse;
use crate::snapshot::undo::order::UndoLimits;

/// How often [`Host::handle_tick`] must be called.
pub const TICK: Span = Span::from_millis(100);

/// The settings and recovered facts that a [`Host`] starts with.
#[derive(Debug)]
pub struct HostOptions {
    /// The id of this node.
    pub node: NodeId,
    /// The newest feature version of this program, and whether an upgrade waits for an operator.
    pub support: Support,
    /// How long a command or a read may take before it gets an error.
    pub request_timeout: Span,
    /// Length in bytes from which a command enters the log in parts.
    pub long_command: usize,
    /// Length in bytes from which a batch is applied on a thread of its own.
    pub long_batch: usize,
    /// The least growth of the log that makes a snapshot due, in bytes.
    pub snapshot_after_bytes: u64,
    /// What is kept to undo flushes.
    pub undo: UndoLimits,
    /// Bytes to reserve on the disk for the next log files.
    pub log_reserve_bytes: u64,
    /// Bytes that the data may take in memory.
    pub memory_max: u64,
    /// What the heap must fit into, if the data is in it and may take at most half of that.
    pub machine_memory: Option<MachineMemory>,
    /// The first slot of the log on disk.
    pub log_start: Slot,
    /// The slot from which the node could recover without its newest snapshot.
    pub fallback: Option<Slot>,
    /// The engine, if there is one, holds every slot below.
    pub kept: Slot,
    /// This process began by discarding the state, after a [`Fatal::Reset`].
    pub follows_reset: bool,
    /// The identity of the data directory.
    pub incarnation: Incarnation,
    /// The cluster as known from the settings.
    pub overview: Overview,
}

/// Connects the roles of one node to its state machine, its snapshots and its clients.
#[derive(Debug)]
pub struct Host {
    node: NodeId,
    shared: Arc<Shared>,
    workers: Workers,
    runner: BatchRunner,
    uses: UseExchange,
    proposing: Proposing,
    scheduling: Scheduling,
    snapshots: Snapshots,
    health: Health,
    operating: Operating,
    pub(crate) after_gap: AfterGap,
}

impl Host {
    /// Starts with a `machine` that has applied every slot below `applied`. The log holds
    /// `log_bytes` above that slot.
    #[must_use]
    pub fn new(
        options: HostOptions,
        shared: Arc<Shared>,
        mut machine: Machine,
        applied: Slot,
        log_bytes: u64,
    ) -> Self {
        shared.counters.activity.locks.resume(machine.applier());
        shared.readiness.set_catching_up(options.overview.voters() > 0);
        if options.overview.membership().everyone()[..] != [options.node] {
            shared.readiness.set_pauses_known_until(None);
        }
        Self {
            node: options.node,
            workers: Workers::new(machine.workers(), Arc::clone(&shared)),
            operating: Operating::new(options.node, machine.workers()),
            runner: BatchRunner::new(machine, applied, options.support.newest, options.long_batch),
            uses: UseExchange::new(Arc::clone(&shared)),
            proposing: Proposing::new(&options, Arc::clone(&shared)),
            scheduling: Scheduling::new(Arc::clone(&shared)),
            snapshots: Snapshots::new(&options, &shared, applied, log_bytes),
            health: Health::new(options, Arc::clone(&shared)),
            after_gap: AfterGap::default(),
            shared,
        }
    }

    /// Handles a request of an I/O worker.
    pub fn handle_ask(&mut self, now: Instant, request: WorkerRequest, out: &mut Vec<Effect>) {
        match request {
            WorkerRequest::Write(chunk) if chunk.has_parts => {
                let refusal = self.shared.store.quota_refusal(&chunk.entries);
                self.proposing.uploads.begin(now, chunk, refusal);
                self.proposing.pace_uploads(now, &self.health.overview, out);
            }
            WorkerRequest::Write(chunk) => {
                if chunk.whole_bytes > 0 {
                    self.proposing.uploads.note_whole(self.applied(), chunk.whole_bytes);
                    self.proposing.pace_uploads(now, &self.health.overview, out);
                }
                self.enqueue(now, chunk, out);
            }
            WorkerRequest::Cancel(connection) => {
                self.enqueue(now, cancellation(vec![connection]), out);
            }
            WorkerRequest::Resume(connections) => {
                self.proposing.resumer.note_room(connections);
                self.proposing.resume(now, &self.health.overview, false, out);
            }
            WorkerRequest::PermitUnused => self.scheduling.grant(now, Occasion::Progress, out),
            WorkerRequest::Tell(bulletins) => self.workers.broadcast(bulletins, out),
            WorkerRequest::Index { worker, ticket, needs } => {
                self.proposing.request_read(now, (worker, ticket), needs, out);
            }
            WorkerRequest::Wait { worker, connection, replicas, deadline } => {
                let slot = self.applied();
                self.proposing.replication.wait(Wait {
                    worker,
                    connection,
                    slot,
                    replicas,
                    deadline,
                });
                answer_all(self.proposing.replication.take_due(now, &self.health.overview), out);
            }
            WorkerRequest::Operate { worker, connection, operation } => {
                self.operate(now, (worker, connection), operation, out);
            }
            WorkerRequest::Query { worker, connection, query } => {
                self.with_queries(now, out, |it, at| it.ask(at, (worker, connection), *query));
            }
            WorkerRequest::Served { id, result, awaits_log } => {
                self.with_queries(now, out, |it, at| it.handle_served(at, id, result, awaits_log));
            }
            WorkerRequest::Forget { worker, connection } => {
                self.operating.forget((worker, connection));
                out.extend(self.snapshots.forget((worker, connection)).map(Effect::Snapshot));
                self.proposing.cancel_upload(now, &self.health.overview, worker, connection, out);
                self.proposing.replication.forget(worker, connection);
            }
            WorkerRequest::HungUp { .. } if self.health.overview.master().is_some() => {}
            WorkerRequest::HungUp { worker, connection } => {
                self.proposing.proposer.note_hung_up(worker, connection);
                self.proposing.cancel_upload(now, &self.health.overview, worker, connection, out);
            }
        }
    }

    /// Handles a notice of a role. Must be called in the order of the role's outputs.
    pub fn handle_notice(&mut self, now: Instant, notice: Notice, out: &mut Vec<Effect>) {
        match notice {
            Notice::Apply { slot, batch, tickets } => self.apply(now, slot, batch, tickets, out),
            Notice::Failed { ticket, fate } => self.handle_failed(now, ticket, fate, out),
            Notice::ReadReady { ticket, allowed } => {
                self.proposing.handle_read_ready(now, ticket, allowed, out);
            }
            Notice::Serve(end) => {
                self.shared.lease.publish(end);
                self.health.overview.note_lease(end);
                self.report_liveness(now, out);
            }
            Notice::Timing(timing) => self.handle_timing(now, timing),
            Notice::RecordGrant(grant) => out.push(Effect::Control(Control::RecordGrant(grant))),
            Notice::Pending { slot, batch } => {
                self.runner.note_pending(slot, &batch, &self.shared.store);
            }
            Notice::ReadLease(end) => self.shared.read_lease.publish(end),
            Notice::Holders(nodes) => self.health.overview.note_holders(nodes),
            Notice::Master(master) => self.handle_master(now, master, out),
            Notice::Held(held) => {
                self.proposing.replication.note_held(held);
                answer_all(self.proposing.replication.take_due(now, &self.health.overview), out);
                self.proposing.pace_uploads(now, &self.health.overview, out);
            }
            Notice::Clocks { log, wall_micros, at } => {
                self.shared.log_clock.publish(log, at);
                self.health.note_wall_clock(at, self.node, wall_micros);
            }
            Notice::RoundTrips(round_trips) => self.health.overview.note_round_trips(round_trips),
            Notice::SnapshotWanted => self.snapshots.policy.want(),
            Notice::ReadLog { to, from, bytes } if from >= self.snapshots.log.start() => {
                let to = Downloader::Peer(to);
                out.push(Effect::Snapshot(SnapshotJob::ReadLog { to, from, bytes }));
            }
            Notice::ReadLog { to, from, .. } => {
                out.push(Effect::Replica(ToReplica::LogRead { to, from, batches: Vec::new() }));
            }
            Notice::ReadSnapshot { to, slot, offset } => {
                self.saving().read_snapshot(now, to, slot, offset, out);
            }
            Notice::WriteSnapshot { slot, offset, total, bytes } => {
                self.saving().write_snapshot(now, slot, offset, total, bytes, out);
            }
            Notice::InstallSnapshot { .. } => {
                self.snapshots.transfers.note_installing();
                out.push(Effect::Snapshot(SnapshotJob::Install));
            }
            Notice::Diverged { fault, right } => self.handle_diverged(now, fault, right, out),
            Notice::Confirmed(slot) => self.saving().release_backups(now, Some(slot), out),
            Notice::Fault { node, fault } => self.handle_fault(now, node, fault),
            Notice::HandedOver => out.push(Effect::Control(Control::HandedOver)),
            Notice::ChangeAnswered { ticket, verdict } => {
                let checks = self.health.checks(now, &self.runner);
                let changes = &mut self.operating.operations.changes;
                deliver(changes.decided(&checks, now, ticket, &verdict), out);
            }
            Notice::InForce(membership) => self.handle_membership(now, membership, out),
            Notice::Retired => self.retire(now, out),
            Notice::Log(event) => self.handle_event(&event),
        }
    }

    /// Handles a note of another member's host.
    pub fn handle_note(&mut self, now: Instant, from: NodeId, note: &Note, out: &mut Vec<Effect>) {
        match note.kind {
            NoteKind::Clients => {
                self.with_queries(now, out, |it, at| it.handle_note(at, from, &note.body));
            }
            NoteKind::Usage => self.uses.merge(now, &note.body),
            NoteKind::UsageWanted => self.uses.recall(from, self.applied(), &note.body, out),
            NoteKind::UsageRecalled => {
                self.uses.samples.usage_sync.handle_piece(from, &note.body);
                self.uses.learn(now, &self.health, self.runner.applied(), out);
            }
            NoteKind::ReportWanted => self.health.send_report(from, out),
            NoteKind::Report => self.health.note_report(now, from, &note.body),
            NoteKind::Archives => self.learn_of_archives(now, &note.body),
            NoteKind::Operation => {
                let checks = self.health.checks(now, &self.runner);
                self.operating.serve_relayed(&self.health.overview, &checks, from, &note.body, out);
            }
            NoteKind::Outcome => {
                answer_relayed(self.operating.operations.relay.take_reply(&note.body), out);
            }
        }
    }

    /// Does all periodic work. Must be called every [`TICK`].
    ///
    /// `ballot` is the highest that the acceptor has ever persisted.
    pub fn handle_tick(
        &mut self,
        now: Instant,
        log: LogUse,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) {
        self.follow_stalls(now, out);
        self.propose(now, out);
        self.report_liveness(now, out);
        // A node whose backend has stalled does not keep its clients waiting either.
        let is_recent = |since| now.since(since) < self.proposing.proposer.timeout();
        if self.runner.busy_since().is_none_or(is_recent) {
            self.proposing.resume(now, &self.health.overview, true, out);
        }
        if self.proposing.is_cut_off(now, &self.health.overview, self.runner.is_working(now)) {
            self.workers.interrupt(CUT_OFF, Vec::new(), out);
        }
        if let Some(timesheet) = self.runner.timesheet() {
            self.scheduling.handle_idle(now, timesheet);
        }
        self.name_module_commands(now, out);
        self.proposing.propose_acts(now, &self.health.overview, out);
        self.follow_placement(now, out);
        self.uses.share(now, &self.health, out);
        self.uses.learn(now, &self.health, self.runner.applied(), out);
        self.health.sample_activity(now, out);
        self.share_archives(now, false, out);
        self.operating.expire(now, out);
        self.pursue_floor(now, out);
        self.with_queries(now, out, Queries::handle_tick);
        answer_all(self.proposing.replication.take_due(now, &self.health.overview), out);
        self.proposing.follow_distance(now, &self.health.overview);
        self.proposing.pace_uploads(now, &self.health.overview, out);
        self.proposing.refuse_slow_uploads(now, self.runner.busy_since().is_some(), out);
        if self.runner.is_stalled(now, &self.shared.store) {
            out.push(Effect::Leader(ToLeader::Transfer(None)));
        }
        self.saving().expire_transfers(now, out);
        out.extend(self.snapshots.followers.expire(now).map(Effect::Snapshot));
        out.extend(self.after_gap.next_read(self.runner.applied()).map(Effect::Snapshot));
        self.check_health(now, log, out);
        self.saving().compact(now, log, ballot, out);
        let is_outrun = self.saving().follow_log(log);
        self.shared.scheduler.set_brake(is_outrun);
        self.scheduling.grant(now, Occasion::Tick, out);
    }

    /// Has an idle state machine [check its counts](warlock_store::Applier::assert_counts).
    pub fn assert_counts(&mut self) {
        if let Some(applier) = self.runner.applier() {
            applier.assert_counts();
        }
    }

    /// The first slot that is not applied.
    #[must_use]
    pub const fn applied(&self) -> Slot {
        self.runner.applied()
    }
}

/// Hands each answer to its worker.
fn answer_all(answers: impl IntoIterator<Item = (usize, Answer)>, out: &mut Vec<Effect>) {
    out.extend(answers.into_iter().map(|(worker, answer)| Effect::Answer { worker, answer }));
}

fn count(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}
