//! The host of a node: dispatches each input to the parts that it concerns, and turns their
//! verdicts into [`Effect`]s.
//!
//! The parts live in the lower layers and own all state. The host changes only memory, and returns
//! the effects in the order in which they must be carried out.
//!
//! | file | connects |
//! |---|---|
//! | `proposing` | commands of clients to the log |
//! | `applying` | decided batches to the state machine |
//! | `evicting` | reads of keys to the peers, and victims to the log |
//! | `snapshots` | snapshots, write-backs, backups and truncation to the disk |
//! | `health` | facts about this node and its peers to `status` |
//! | `operating` | requests of operators to the leader |
//! | `placing` | wished holders of read leases, and priorities, to the roles |
//! | `querying` | `CLIENT` commands to the other members |

mod applying;
mod effect;
mod evicting;
mod health;
mod operating;
mod placing;
mod proposing;
mod querying;
mod reporting;
mod snapshots;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_paxos::{Ballot, Incarnation, Instant, NodeId, Notice, Slot, Span, Support};

pub use self::effect::{Control, Effect, Fatal};
use crate::api::notes::{Note, NoteKind};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::shared::Shared;
use crate::api::worker::{Answer, WorkerRequest};
use crate::apply::liveness::{ClientLiveness, cancellation};
use crate::apply::machine::Machine;
use crate::apply::proposer::Proposer;
use crate::apply::runner::BatchRunner;
use crate::apply::samples::Samples;
use crate::apply::uploads::Uploads;
use crate::apply::waits::{ReadTickets, Replication, Wait};
use crate::cluster::operator::Operations;
use crate::cluster::queries::Queries;
use crate::cluster::succession::Succession;
use crate::health::capacity::Capacity;
use crate::health::disk_reads::DiskReads;
use crate::health::divergence::Divergence;
use crate::health::overview::Overview;
use crate::snapshot::backups::Backups;
use crate::snapshot::job::SnapshotJob;
use crate::snapshot::policy::{LogUse, SnapshotPolicy};
use crate::snapshot::retention::LogRetention;
use crate::snapshot::transfers::Transfers;
use crate::snapshot::write_backs::WriteBacks;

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
    /// Bytes to reserve on the disk for the next log files.
    pub log_reserve_bytes: u64,
    /// Bytes that the data may take in memory.
    pub memory_max: u64,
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
    /// The number of I/O workers.
    workers: usize,
    shared: Arc<Shared>,

    overview: Overview,
    capacity: Capacity,
    divergence: Divergence,
    disk_reads: DiskReads,

    proposer: Proposer,
    uploads: Uploads,
    runner: BatchRunner,
    reads: ReadTickets,
    replication: Replication,
    liveness: ClientLiveness,
    samples: Samples,
    /// The version of the users that the workers were last told of.
    access_version: u64,

    snapshots: SnapshotPolicy,
    write_backs: WriteBacks,
    log: LogRetention,
    transfers: Transfers,
    backups: Backups,

    succession: Succession,
    operations: Operations,
    queries: Queries,
}

impl Host {
    /// Starts with a `machine` that has applied every slot below `applied`. The log holds
    /// `log_bytes` above that slot.
    #[must_use]
    pub fn new(
        options: HostOptions,
        shared: Arc<Shared>,
        machine: Machine,
        applied: Slot,
        log_bytes: u64,
    ) -> Self {
        let HostOptions { mut overview, snapshot_after_bytes: after, memory_max, .. } = options;
        overview.note_support(options.support);
        shared.counters.activity.memory_max.store(memory_max, Ordering::Relaxed);
        *shared.membership.lock() = Arc::new(overview.membership().clone());
        let fallback = options.fallback.filter(|_| !shared.store.has_engine());
        let (slots, used) = ((options.kept, applied), shared.store.used_bytes());
        Self {
            node: options.node,
            workers: machine.workers(),
            queries: Queries::new(machine.workers()),
            divergence: Divergence::new(shared.store.has_redis(), options.follows_reset),
            access_version: shared.store.access_version(),
            shared,
            overview,
            capacity: Capacity::new(options.log_reserve_bytes, memory_max),
            disk_reads: DiskReads::default(),
            proposer: Proposer::new(options.request_timeout),
            uploads: Uploads::new(options.long_command),
            runner: BatchRunner::new(machine, applied, options.support.newest, options.long_batch),
            reads: ReadTickets::default(),
            replication: Replication::default(),
            liveness: ClientLiveness::default(),
            samples: Samples::default(),
            snapshots: SnapshotPolicy::new(after, memory_max, log_bytes),
            write_backs: WriteBacks::new(options.incarnation, slots, after, log_bytes, used),
            log: LogRetention::new(applied, fallback, options.log_start, after),
            transfers: Transfers::default(),
            backups: Backups::default(),
            succession: Succession::default(),
            operations: Operations::default(),
        }
    }

    /// Handles a request of an I/O worker.
    pub fn handle_ask(&mut self, now: Instant, request: WorkerRequest, out: &mut Vec<Effect>) {
        match request {
            WorkerRequest::Write(chunk) if chunk.weight > 0 => {
                self.uploads.begin(now, chunk);
                self.pace_uploads(now, out);
            }
            WorkerRequest::Write(chunk) => {
                if chunk.whole_bytes > 0 {
                    self.uploads.note_whole(self.applied(), chunk.whole_bytes);
                    self.pace_uploads(now, out);
                }
                self.enqueue(now, chunk, out);
            }
            WorkerRequest::Cancel(connection) => {
                self.enqueue(now, cancellation(vec![connection]), out);
            }
            WorkerRequest::Tell(bulletins) => self.broadcast(bulletins, out),
            WorkerRequest::Index { worker, ticket, needs } => {
                let asks_master = self.shared.read_lease.held(|| now).is_none();
                count(&self.shared.counters.reads_confirmed, asks_master.into());
                let ticket = self.reads.open(worker, ticket);
                let deadline = now.after(self.proposer.timeout());
                out.push(Effect::Replica(ToReplica::Read { ticket, deadline, needs }));
            }
            WorkerRequest::Wait { worker, connection, replicas, deadline } => {
                let slot = self.applied();
                self.replication.wait(Wait { worker, connection, slot, replicas, deadline });
                answer_all(self.replication.take_due(now, &self.overview), out);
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
                self.queries.forget((worker, connection));
                self.operations.changes.forget((worker, connection));
                self.operations.relay.forget((worker, connection));
                out.extend(self.backups.forget((worker, connection)).map(Effect::Snapshot));
                self.cancel_upload(now, worker, connection, out);
                self.replication.forget(worker, connection);
            }
            WorkerRequest::HungUp { .. } if self.overview.master().is_some() => {}
            WorkerRequest::HungUp { worker, connection } => {
                self.proposer.note_hung_up(worker, connection);
                self.cancel_upload(now, worker, connection, out);
            }
        }
    }

    /// Handles a notice of a role. Must be called in the order of the role's outputs.
    pub fn handle_notice(&mut self, now: Instant, notice: Notice, out: &mut Vec<Effect>) {
        match notice {
            Notice::Apply { slot, batch, tickets } => self.apply(now, slot, batch, tickets, out),
            Notice::Failed { ticket, fate } => self.handle_failed(now, ticket, fate, out),
            Notice::ReadReady { ticket, allowed } => {
                answer_all(self.reads.close(ticket, allowed), out);
            }
            Notice::Serve(end) => {
                self.shared.lease.publish(end);
                self.overview.note_lease(end);
                self.report_liveness(now, out);
            }
            Notice::Timing(timing) => self.handle_timing(now, timing),
            Notice::RecordGrant(grant) => out.push(Effect::Control(Control::RecordGrant(grant))),
            Notice::Pending { slot, batch } => {
                self.runner.note_pending(slot, &batch, &self.shared.store);
            }
            Notice::ReadLease(end) => self.shared.read_lease.publish(end),
            Notice::Holders(nodes) => self.overview.note_holders(nodes),
            Notice::Master(master) => self.handle_master(now, master, out),
            Notice::Held(held) => {
                self.replication.note_held(held);
                answer_all(self.replication.take_due(now, &self.overview), out);
                self.pace_uploads(now, out);
            }
            Notice::Clocks { log, wall_micros, at } => {
                self.shared.log_clock.publish(log, at);
                self.note_wall_clock(at, self.node, wall_micros);
            }
            Notice::RoundTrips(round_trips) => self.handle_round_trips(round_trips),
            Notice::SnapshotWanted => self.snapshots.want(),
            Notice::ReadLog { to, from, bytes } if from >= self.log.start() => {
                out.push(Effect::Snapshot(SnapshotJob::ReadLog { to, from, bytes }));
            }
            Notice::ReadLog { to, from, .. } => {
                out.push(Effect::Replica(ToReplica::LogRead { to, from, batches: Vec::new() }));
            }
            Notice::ReadSnapshot { to, slot, offset } => {
                self.read_snapshot(now, to, slot, offset, out);
            }
            Notice::WriteSnapshot { slot, offset, total, bytes } => {
                self.transfers.note_receiving(now, slot, offset + bytes.len() as u64, total);
                self.write_snapshot(slot, offset, total, bytes, out);
            }
            Notice::InstallSnapshot { .. } => {
                self.transfers.note_installing();
                out.push(Effect::Snapshot(SnapshotJob::Install));
            }
            Notice::Diverged { fault, right } => self.handle_diverged(now, fault, right, out),
            Notice::Confirmed(slot) => self.release_backups(now, Some(slot), out),
            Notice::Fault { node, fault } => self.handle_fault(now, node, fault),
            Notice::HandedOver => out.push(Effect::Control(Control::HandedOver)),
            Notice::ChangeAnswered { ticket, verdict } => {
                self.handle_verdict(now, ticket, &verdict, out);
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
            NoteKind::Usage => self.merge_uses(now, &note.body),
            NoteKind::UsageWanted => self.recall_uses(from, &note.body, out),
            NoteKind::UsageRecalled => {
                self.samples.usage_sync.handle_piece(from, &note.body);
                self.learn_uses(now, out);
            }
            NoteKind::ReportWanted => self.send_report(from, out),
            NoteKind::Report => self.note_report(now, from, &note.body),
            NoteKind::Operation => self.serve_relayed(now, from, &note.body, out),
            NoteKind::Outcome => {
                operating::answer_relayed(self.operations.relay.take_reply(&note.body), out);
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
        self.discount_pause(now, out);
        self.report_stall(now, out);
        self.propose(now, out);
        self.report_liveness(now, out);
        self.check_cut_off(now, out);
        self.name_module_commands(now, out);
        self.propose_acts(now, out);
        self.follow_placement(now, out);
        self.share_uses(now, out);
        self.learn_uses(now, out);
        self.sample_activity(now, out);
        self.give_up_reset(now, out);
        operating::answer_relayed(self.operations.relay.expire(now), out);
        self.with_queries(now, out, Queries::handle_tick);
        answer_all(self.replication.take_due(now, &self.overview), out);
        self.follow_distance(now);
        self.pace_uploads(now, out);
        self.refuse_slow_uploads(now, out);
        if self.runner.is_stalled(now, &self.shared.store) {
            out.push(Effect::Leader(ToLeader::Transfer(None)));
        }
        self.expire_transfers(now, out);
        self.check_health(now, log, out);
        self.compact(now, log, ballot, out);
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
