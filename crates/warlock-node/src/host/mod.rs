//! What a node does for its roles and for the workers of its clients: applies, answers, publishes,
//! plans snapshots.
//!
//! It decides what is to be done and changes only what is in memory; everything else it returns
//! as [`Effect`]s, in the order in which they are to be carried out.

mod applying;
mod backups;
mod clocks;
mod disk_reads;
mod effect;
mod events;
mod held_back;
mod liveness;
mod log_plan;
mod operating;
mod succession;
mod write_backs;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_paxos::{
    Ack, Ballot, Event, Fault, Heartbeat, Incarnation, Instant, LogTime, NodeId, Notice, Shortage,
    Slot, SnapshotChunk, Span, Support, encode_membership, mutant,
};
use warlock_store::Directive;
use warlock_wal::SnapshotMeta;

use crate::api::limits::{
    LOG_IN_MEMORY_SHARE, LOG_KEPT_FACTOR, REPEATED_NANOS_PER_BYTE, SHORT_REPEATED_MAX,
    SNAPSHOT_REST, WORK_REPEATED_MAX,
};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::shared::{Shared, SnapshotHistory};
use crate::api::worker::{Answer, Chunk, ConnectionId, WorkerRequest};
use crate::apply::ledger::Ledger;
use crate::apply::machine::{Machine, Outbox};
use crate::apply::uploads::{Hopeless, Uploads};
use crate::cluster::operator::changes::PendingChanges;
use crate::cluster::operator::reset::Reset;
use crate::health::memory::Memory;
use crate::health::overview::{Overview, PeerFacts};
use crate::health::reserve::Reserve;
use crate::snapshot::transfers::Transfers;
use crate::snapshot::worker::{Downloader, SnapshotEvent, SnapshotJob, nothing_of};
use crate::util::throttle::LogThrottle;
use backups::Backups;
use disk_reads::DiskReads;
pub use effect::{Control, Effect, Fatal};
use held_back::HeldBack;
use liveness::ClientLiveness;
use log_plan::LogPlan;
use succession::Succession;
use write_backs::WriteBacks;

/// Commands on their way through the log, in bytes, from which on further ones wait.
const PENDING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How often [`Host::handle_tick`] is to be called.
pub const TICK: Span = Span::from_millis(100);

/// What the log was to say is said again after so long.
const LIMIT_PATIENCE: Span = Span::from_millis(5_000);

/// The log says why there is no master once nobody has become one within this span, and no sooner
/// another time.
const VACANCY_PAUSE: Span = Span::from_millis(1000);

/// The reply to a command that was certainly not executed; clients try again by themselves.
const NOT_EXECUTED: &str =
    "CLUSTERDOWN no master with a quorum could be reached in time; the command was not executed";

/// The reply to a command that waited for its turn in vain.
const NO_TURN: &str = "ERR commands that take long are to be done before this one, which may too: \
                       it was not executed (client.request_timeout_ms)";

/// How many times longer than others a long command may take, as it says what hinders it.
const LONG_PATIENCE: u64 = 3;

#[derive(Debug)]
struct Wait {
    worker: usize,
    connection: ConnectionId,
    slot: Slot,
    replicas: u64,
    deadline: Option<Instant>,
}

/// What a [`Host`] is started with.
#[derive(Debug)]
pub struct HostOptions {
    /// The node.
    pub node: NodeId,
    /// The newest feature version of this program, and whether it waits for an operator.
    pub support: Support,
    /// How long a command or a read may take before it is answered with an error.
    pub request_timeout: Span,
    /// Length of a command from which on it goes into the log in parts, in bytes.
    pub long_command: usize,
    /// Length of a batch from which on it is applied beside the roles, in bytes.
    pub long_batch: usize,
    /// Log bytes from which on a snapshot is taken, at least.
    pub snapshot_after_bytes: u64,
    /// Bytes to set aside for the next files of the log, should the disk become full.
    pub log_reserve_bytes: u64,
    /// Bytes that the data may take in memory.
    pub memory_max: u64,
    /// The log on disk counts from here on.
    pub log_start: Slot,
    /// Where the node could go on from without its newest snapshot.
    pub fallback: Option<Slot>,
    /// Its engine, if it has one, holds every slot below.
    pub kept: Slot,
    /// Its data directory.
    pub incarnation: Incarnation,
    /// The cluster as known from the settings.
    pub overview: Overview,
}

/// The host of the roles of one node.
#[derive(Debug)]
pub struct Host {
    options: HostOptions,
    shared: Arc<Shared>,
    /// Not here while a long batch is applied.
    machine: Option<Box<Machine>>,
    /// Since when one is.
    at_work: Option<Instant>,
    /// The log has what this program does not know: the node is about to end.
    is_outdated: bool,
    /// Whose commands are on their way through the log.
    ledger: Ledger,
    applied: Slot,
    deadline_told: Option<u64>,
    /// When everything that was on disk was applied.
    recovered: Option<Instant>,
    /// That will be so when every slot below is.
    replay_end: Option<Slot>,
    /// Tickets of reads: who asked, and with which ticket of theirs.
    reads: BTreeMap<u64, (usize, u64)>,
    next_read: u64,
    /// Commands that wait because too many are on their way through the log.
    held_back: HeldBack,
    reset: Reset,
    uploads: Uploads,
    attendance: ClientLiveness,
    succession: Succession,
    waits: Vec<Wait>,
    changes: PendingChanges,
    held: BTreeMap<NodeId, Slot>,
    snapshots: SnapshotPlan,
    write_backs: WriteBacks,
    transfers: Transfers,
    /// It is to have a vote and has none yet.
    is_joining: bool,
    backups: Backups,
    log: LogPlan,
    /// What there was to fall back on until the newest snapshot had to do.
    spared: Option<Slot>,
    comparison: Comparison,
    disk_reads: DiskReads,
    reserve: Reserve,
    memory: Memory,
    /// Until then all batches are applied beside the roles.
    slow_until: Option<Instant>,
    /// When the log was to say how much that is.
    limit_told: Option<Instant>,
    /// That the disk is full.
    full: LogThrottle,
    /// That snapshots cannot be written.
    unwritten: LogThrottle,
    /// Snapshots of peers cannot be taken in.
    unusable: LogThrottle,
    /// Why there is no master, as the log said last, and when it did; before that nothing, and
    /// since when there is none.
    vacancy: Option<(String, Instant)>,
}

/// Where the state is compared with that of others, and what came of it.
#[derive(Debug, Default)]
struct Comparison {
    /// The last slot of which the digest was told.
    told: Option<Slot>,
    /// What was applied at the last tick: there the log may end.
    seen: Option<Slot>,
    /// Since when the state is known to be wrong, or may be, and is served to nobody.
    fenced: Option<Instant>,
    /// The node is to start again for it.
    is_ended: bool,
}

/// What the log of a node takes.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogUse {
    /// Bytes that this process has written to it.
    pub written: u64,
    /// Bytes that its files take on the disk.
    pub held: u64,
}

/// When to take the next snapshot.
#[derive(Debug, Default)]
struct SnapshotPlan {
    running: bool,
    /// A node needs one.
    wanted: bool,
    /// What the log held above the snapshot when the process started, in bytes.
    recovered_bytes: u64,
    /// Bytes written to the log by this process when the last snapshot began.
    written_before: u64,
    /// How long the long batches took that were applied since: a start takes that long again.
    worked: Span,
    /// The same of all others.
    paced: Span,
    /// It was time to think of one, but a long batch was being applied.
    missed: Option<(LogUse, Ballot)>,
    /// The last one could not be written: the next may not begin before.
    rests_until: Option<Instant>,
}

impl SnapshotPlan {
    /// Whether a start would take too long for what was applied since the last snapshot, beside
    /// what it takes for a state of so many bytes.
    fn is_overworked(&self, state: u64) -> bool {
        let restoring = Span::from_nanos(state.saturating_mul(REPEATED_NANOS_PER_BYTE));
        self.worked >= WORK_REPEATED_MAX || self.paced >= SHORT_REPEATED_MAX.plus(restoring)
    }

    const fn forget_work(&mut self) {
        (self.worked, self.paced) = (Span::ZERO, Span::ZERO);
    }
}

impl Host {
    /// The host of a node whose `machine` holds every slot below `applied`, above which the log
    /// holds `log_bytes`.
    #[must_use]
    pub fn new(
        mut options: HostOptions,
        shared: Arc<Shared>,
        machine: Machine,
        applied: Slot,
        log_bytes: u64,
    ) -> Self {
        let bytes_max = LOG_KEPT_FACTOR.saturating_mul(options.snapshot_after_bytes);
        options.overview.note_support(options.support);
        *shared.membership.lock() = Arc::new(options.overview.membership().clone());
        let uploads = Uploads::new(options.long_command);
        let (start, fallback) = (options.log_start, options.fallback);
        let reserve = Reserve::new(options.log_reserve_bytes);
        let fallback = fallback.filter(|_| !shared.store.has_engine());
        Self {
            reserve,
            write_backs: WriteBacks::new(options.kept, applied),
            memory: Memory::new(options.memory_max),
            slow_until: None,
            limit_told: None,
            full: LogThrottle::default(),
            unwritten: LogThrottle::default(),
            unusable: LogThrottle::default(),
            options,
            uploads,
            attendance: ClientLiveness::new(machine.workers()),
            succession: Succession::default(),
            shared,
            machine: Some(Box::new(machine)),
            at_work: None,
            is_outdated: false,
            ledger: Ledger::new(),
            applied,
            deadline_told: None,
            recovered: None,
            replay_end: None,
            transfers: Transfers::new(),
            is_joining: false,
            backups: Backups::default(),
            log: LogPlan { covered: applied, fallback, start, bytes_max },
            spared: None,
            reads: BTreeMap::new(),
            next_read: 1,
            held_back: HeldBack::default(),
            reset: Reset::default(),
            waits: Vec::new(),
            changes: PendingChanges::default(),
            held: BTreeMap::new(),
            comparison: Comparison::default(),
            disk_reads: DiskReads::default(),
            vacancy: None,
            snapshots: SnapshotPlan { recovered_bytes: log_bytes, ..SnapshotPlan::default() },
        }
    }

    /// Everything on disk is applied.
    pub fn handle_recovered(&mut self, now: Instant) {
        self.recovered = Some(now);
        self.shared.recovered.store(true, Ordering::Release);
        match self.applied {
            Slot::FIRST => tracing::info!("begins without data"),
            applied => tracing::info!(%applied, "recovered from disk"),
        }
        self.publish_status(now);
    }

    /// Takes the wish of a worker.
    pub fn handle_ask(&mut self, now: Instant, ask: WorkerRequest, out: &mut Vec<Effect>) {
        match ask {
            WorkerRequest::Write(chunk) if chunk.weight > 0 => {
                self.uploads.begin(now, chunk);
                self.pace_uploads(now, out);
            }
            WorkerRequest::Write(chunk) => self.enqueue(now, chunk, out),
            WorkerRequest::Cancel(connection) => self.cancel(now, connection, out),
            WorkerRequest::Tell(bulletins) => self.tell_workers(bulletins, out),
            WorkerRequest::Index { worker, ticket } => {
                count(&self.shared.counters.reads_confirmed);
                let read = self.next_read;
                self.next_read += 1;
                self.reads.insert(read, (worker, ticket));
                let deadline = now.after(self.options.request_timeout);
                out.push(Effect::Replica(ToReplica::Read { ticket: read, deadline }));
            }
            WorkerRequest::Wait { worker, connection, replicas, deadline } => {
                let slot = self.applied;
                self.waits.push(Wait { worker, connection, slot, replicas, deadline });
                self.answer_waits(now, out);
            }
            WorkerRequest::Operate { worker, connection, operation } => {
                self.operate(now, (worker, connection), operation, out);
            }
            WorkerRequest::Forget { worker, connection } => {
                self.changes.forget((worker, connection));
                self.backups.forget((worker, connection), out);
                if let Some(chunk) = self.uploads.forget(worker, connection) {
                    refuse(&chunk, NOT_EXECUTED, out);
                    self.upload(now, out);
                }
                self.waits.retain(|wait| (wait.worker, wait.connection) != (worker, connection));
            }
            WorkerRequest::HungUp { worker, connection } => {
                if self.options.overview.master().is_some() {
                    return;
                }
                self.held_back.note_hung_up(worker, connection);
                if let Some(chunk) = self.uploads.forget(worker, connection) {
                    refuse(&chunk, NOT_EXECUTED, out);
                    self.upload(now, out);
                }
            }
        }
    }

    /// Does what a role notified; to be called in the order of the role's outputs.
    pub fn handle_notice(&mut self, now: Instant, notice: Notice, out: &mut Vec<Effect>) {
        match notice {
            Notice::Apply { slot, batch, tickets } => self.apply(now, slot, batch, tickets, out),
            Notice::Failed { ticket, fate } => {
                self.fail(ticket, fate, out);
                self.admit(now, out);
                self.upload(now, out);
            }
            Notice::ReadReady { ticket, allowed } => {
                if let Some((worker, ticket)) = self.reads.remove(&ticket) {
                    let answer = Answer::Indexed { ticket, allowed };
                    out.push(Effect::Answer { worker, answer });
                }
            }
            Notice::Serve(end) => {
                self.shared.lease.publish(end);
                self.options.overview.note_lease(end);
                self.attend(now, out);
            }
            Notice::Master(master) => {
                self.handle_master(now, master);
                self.tell_succession(now, out);
                self.admit(now, out);
            }
            Notice::Held(held) => {
                self.held = held.into_iter().collect();
                self.answer_waits(now, out);
                self.pace_uploads(now, out);
            }
            Notice::Clocks { log, wall_micros, at } => self.note_clocks(log, wall_micros, at),
            Notice::SnapshotWanted => self.snapshots.wanted = true,
            Notice::ReadLog { to, from } => self.read_log(to, from, out),
            Notice::ReadSnapshot { to, slot, offset } => {
                self.read_snapshot(now, to, slot, offset, out);
            }
            Notice::WriteSnapshot { slot, offset, total, bytes } => {
                let end = offset + bytes.len() as u64;
                self.transfers.note_receiving(now, slot, end, total);
                self.write_snapshot(slot, offset, total, bytes, out);
            }
            Notice::InstallSnapshot { .. } => {
                self.transfers.note_installing();
                out.push(Effect::Snapshot(SnapshotJob::Install));
            }
            Notice::Diverged { fault, right } => self.handle_diverged(now, fault, right, out),
            Notice::Fault { node, fault } => self.handle_fault(now, node, fault),
            Notice::HandedOver => out.push(Effect::Control(Control::HandedOver)),
            Notice::ChangeAnswered { ticket, verdict } => {
                self.handle_verdict(now, ticket, &verdict, out);
            }
            Notice::InForce(membership) => {
                tracing::info!(%membership, "membership");
                if membership.voters().len() == 2 {
                    tracing::warn!(
                        "the cluster stops when either of its two voters does: have a third join"
                    );
                }
                self.options.overview.enter(&membership);
                self.publish_membership(&membership);
                self.publish_status(now);
                out.push(Effect::Control(Control::Members(membership)));
            }
            Notice::Retired => self.retire(now, out),
            Notice::Log(event) => self.handle_event(&event),
        }
    }

    /// Tells clients that this node is about to end, and whoever ends it.
    fn retire(&mut self, now: Instant, out: &mut Vec<Effect>) {
        tracing::warn!("this node is not part of the membership any more");
        self.drain(out);
        let reason = "this node was removed from the cluster, and ends".to_owned();
        self.note_misfit(now, Some(reason));
        self.admit(now, out);
        self.shared.stopping.store(true, Ordering::Release);
        out.push(Effect::Control(Control::Retired(self.options.overview.membership().clone())));
    }

    /// Tells operators what a role told.
    fn handle_event(&mut self, event: &Event) {
        self.count_event(event);
        events::log(event, self.machine.as_deref_mut());
        if let Some(hindrance) = events::hindrance(event) {
            self.options.overview.note_hindrance(hindrance);
        }
    }

    /// Does what follows from a step of the [`SnapshotWorker`](crate::SnapshotWorker).
    pub fn handle_snapshot_event(
        &mut self,
        now: Instant,
        event: SnapshotEvent,
        out: &mut Vec<Effect>,
    ) {
        self.disk_reads.handle_event(now, &event, out);
        let counters = &self.shared.counters;
        match event {
            SnapshotEvent::Taken(slot) => self.handle_taken(now, slot, out),
            SnapshotEvent::WrittenBack { slot, failure } => {
                self.handle_written_back(now, slot, failure, out);
            }
            SnapshotEvent::Inexact => self.recompute("its memory is damaged", out),
            SnapshotEvent::Failed(error) => {
                if self.unwritten.lasts(now) {
                    tracing::error!(%error, "cannot write a snapshot; the log goes on growing");
                }
                counters.snapshot_running.store(0, Ordering::Relaxed);
                let mut history = self.shared.snapshots.lock();
                (history.running, history.has_failed) = (None, true);
                drop(history);
                self.refuse_backups(&error, out);
                self.write_backs.snapshot = None;
                self.snapshots.running = false;
                // What made it due is still true.
                self.snapshots.wanted = true;
                self.snapshots.rests_until = Some(now.after(SNAPSHOT_REST));
            }
            SnapshotEvent::Read(to, chunk) => self.hand_on(to, chunk, out),
            SnapshotEvent::Damaged { to, slot, error } => {
                tracing::error!(%slot, %error, "a snapshot is damaged: taking another");
                self.snapshots.wanted = true;
                self.log.note_damaged(slot);
                self.hand_on(to, nothing_of(slot), out);
            }
            SnapshotEvent::LogRead { to, from, batches } => {
                let bytes: usize = batches.iter().map(|batch| batch.as_bytes().len()).sum();
                counters.log_sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                out.push(Effect::Replica(ToReplica::LogRead { to, from, batches }));
            }
            SnapshotEvent::Probed { .. } => {}
            SnapshotEvent::Alone { slot, is_good } => self.note_alone(slot, is_good, out),
            SnapshotEvent::Written { slot, end } => {
                out.push(Effect::Replica(ToReplica::SnapshotWritten(slot, end)));
            }
            SnapshotEvent::Received { meta, restored } => self.install(now, &meta, *restored, out),
            SnapshotEvent::Reserved { wanted, held } => {
                let is_news = self.reserve.note(wanted, held);
                self.log_room(now);
                if is_news {
                    self.tell_room(now, out);
                }
            }
            SnapshotEvent::Refused(error) => {
                self.note_unusable(now, &error);
                out.push(Effect::Replica(ToReplica::SnapshotRefused));
            }
        }
    }

    fn handle_taken(&mut self, now: Instant, slot: Slot, out: &mut Vec<Effect>) {
        self.snapshots.running = false;
        self.unwritten.ends();
        self.shared.counters.snapshot_running.store(0, Ordering::Relaxed);
        count(&self.shared.counters.snapshots);
        let mut history = self.shared.snapshots.lock();
        if let Some((began, commands)) = history.running.take() {
            let last = Some((now, now.since(began)));
            *history = SnapshotHistory { last, commands, ..SnapshotHistory::default() };
        }
        drop(history);
        tracing::info!(%slot, "took a snapshot");
        out.push(Effect::Replica(ToReplica::SnapshotStored(slot)));
        if self.shared.store.has_engine() {
            // Who has asked meanwhile gets this one.
            self.snapshots.wanted = false;
            self.write_backs.snapshot = Some((slot, Some(now)));
        } else {
            self.log.note_taken(slot);
        }
        self.truncate(now, LogUse::default(), out);
        self.offer_backup(now, slot, out);
        self.snapshots.wanted |= self.backups.are_waiting();
    }

    /// One snapshot has to do, or is damaged.
    fn note_alone(&mut self, slot: Slot, is_good: bool, out: &mut Vec<Effect>) {
        let spared = self.spared.take();
        if !is_good {
            self.snapshots.wanted = true;
            self.log.restore(spared);
            self.log.note_damaged(slot);
        } else if slot > self.log.start {
            self.log.start = slot;
            out.push(Effect::Truncate(slot));
        }
    }

    fn note_unusable(&mut self, now: Instant, error: &str) {
        if self.unusable.lasts(now) {
            tracing::error!(%error, "a snapshot of a peer cannot be used");
        }
        self.transfers.note_received();
    }

    /// The log waits for room on the disk: clients need not wait for it too.
    pub fn handle_full(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.reserve.run_out() {
            self.tell_room(now, out);
        }
    }

    /// Gives a part of a snapshot to whoever asked for it.
    fn hand_on(&mut self, to: Downloader, chunk: SnapshotChunk, out: &mut Vec<Effect>) {
        match to {
            Downloader::Peer(to) => {
                self.note_sent(to, &chunk);
                out.push(Effect::SendChunk { to, chunk });
            }
            Downloader::Client(worker, connection) => {
                self.answer_backup((worker, connection), chunk, out);
            }
        }
    }

    /// Takes note of a part of a snapshot that goes to a peer, if the owner sends it without
    /// [`SnapshotEvent::Read`].
    pub fn note_sent(&mut self, to: NodeId, chunk: &SnapshotChunk) {
        let sent = &self.shared.counters.snapshot_sent_bytes;
        sent.fetch_add(chunk.bytes.len() as u64, Ordering::Relaxed);
        self.transfers.note_sent(to, chunk);
        // The replica takes the state of an engine for a snapshot.
        self.snapshots.wanted |= chunk.total == 0 && self.shared.store.has_engine();
    }

    /// Takes note of what a peer's heartbeat says of itself.
    pub fn note_heartbeat(&mut self, now: Instant, from: NodeId, heartbeat: &Heartbeat) {
        self.options.overview.note_heartbeat(now, from, heartbeat, self.applied);
        if let Some(wall) = heartbeat.wall {
            self.note_wall_clock(now, from, wall.date_micros());
        }
    }

    /// Records what a peer's acceptor says of itself.
    pub fn note_ack(&mut self, from: NodeId, ack: &Ack) {
        let recorded = if mutant!(ResetCountsAccepted) { ack.held } else { ack.recorded };
        self.options.overview.note_recorded(from, recorded);
    }

    /// This node takes part in nothing, for the reason given, or does again (P7).
    pub fn note_misfit(&mut self, now: Instant, reason: Option<String>) {
        self.options.overview.note_misfit(reason);
        self.publish_status(now);
    }

    /// This node is to have a vote and has none yet, or is what it wants to be.
    pub fn note_joining(&mut self, now: Instant, is_joining: bool) {
        self.is_joining = is_joining;
        self.publish_status(now);
    }

    /// Why this node belongs to no cluster yet, though it is to found or to join one.
    pub fn note_obstacle(&mut self, now: Instant, reason: Option<String>) {
        if self.options.overview.voters() == 0 {
            self.options.overview.note_hindrance(reason);
            self.publish_status(now);
        }
    }

    /// A peer lost what it had promised, and asks others to be reminded.
    pub fn note_state_lost(&mut self, now: Instant, from: NodeId) {
        self.options.overview.note_state_lost(now, from);
    }

    /// There is no connection with whoever is at the address of a member, for the reason given.
    pub fn note_refusal(&mut self, now: Instant, node: NodeId, reason: String) {
        self.options.overview.note_refusal(now, node, reason);
    }

    /// A connection to a peer came up with these facts.
    pub fn note_peer(&mut self, now: Instant, node: NodeId, facts: PeerFacts) {
        self.options.overview.note_peer(now, node, Some(facts));
        self.publish_status(now);
    }

    /// The connection to a peer went down.
    pub fn handle_peer_down(&mut self, now: Instant, node: NodeId, out: &mut Vec<Effect>) {
        self.options.overview.note_peer(now, node, None);
        self.attend(now, out);
        self.publish_status(now);
    }

    /// Replaces what `status` shows, answers waits whose time is up, and has a snapshot taken if
    /// one is due. To be called every [`TICK`].
    ///
    /// `ballot` is the highest that the acceptor has ever written down.
    pub fn handle_tick(
        &mut self,
        now: Instant,
        log: LogUse,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) {
        self.admit(now, out);
        self.attend(now, out);
        self.check_touch(now, out);
        self.give_up_reset(now, out);
        self.answer_waits(now, out);
        self.pace_uploads(now, out);
        self.refuse_hopeless(now, out);
        self.give_way(now, out);
        for node in self.transfers.expire(now) {
            out.push(Effect::Snapshot(SnapshotJob::Close(Downloader::Peer(node))));
        }
        self.backups.expire(now, self.reserve.is_short(), out);
        if self.transfers.give_up(now) {
            out.push(Effect::Snapshot(SnapshotJob::GiveUp));
        }
        let streams = self.transfers.streams() as u64;
        self.shared.counters.snapshot_streams.store(streams, Ordering::Relaxed);
        self.options.overview.note_work(self.at_work);
        self.publish_status(now);
        self.tell_vacancy(now);
        let applied = Some(self.applied);
        let is_idle = std::mem::replace(&mut self.comparison.seen, applied) == applied;
        // What is being applied beside the roles may be in the state already.
        if is_idle && self.machine.is_some() && self.comparison.told != applied {
            self.tell_digest(out);
        }
        self.disk_reads.handle_tick(now, out);
        let reserve = self.reserve.ask(now, log.held, || self.shared.store.used_bytes());
        out.extend(reserve.map(Effect::Snapshot));
        // The state may have come from a snapshot.
        self.weigh(now, out);
        if self.memory.ends(self.shared.store.used_bytes()) {
            self.tell_room(now, out);
        }
        if self.shared.store.has_engine() {
            self.plan_write_back(now, log, ballot, out);
        } else if self.reserve.is_short()
            && let Some(fallback) = self.log.spare()
        {
            // Before the next snapshot, which needs the room.
            self.spared = Some(fallback);
            out.push(Effect::Snapshot(SnapshotJob::KeepOnly(self.log.covered)));
        }
        self.truncate(now, log, out);
        self.consider_snapshot(now, log, ballot, out);
    }

    /// Whether another node leads, or there is none that could.
    #[must_use]
    pub fn is_succeeded(&self) -> bool {
        let master = self.options.overview.master();
        self.options.overview.voters() == 1
            || master.is_some_and(|ballot| ballot.node != self.options.node)
    }

    /// Whether this node would need its peers if its newest snapshot were damaged.
    #[must_use]
    pub fn hangs_by_one_snapshot(&self) -> bool {
        self.log.hangs_by_one_snapshot() || self.shared.store.has_engine()
    }

    /// The first slot that is not applied.
    #[must_use]
    pub const fn applied(&self) -> Slot {
        self.applied
    }

    /// The date, in microseconds, if this node knows a master with a quorum.
    #[must_use]
    pub fn working_date(&self, now: Instant) -> Option<u64> {
        let log = self.options.overview.master().and_then(|_| self.shared.log_clock.at(now));
        log.map(LogTime::date_micros)
    }

    /// Has a chunk go into the log, behind all that came before.
    fn enqueue(&mut self, now: Instant, chunk: Chunk, out: &mut Vec<Effect>) {
        self.held_back.push(now.after(self.options.request_timeout), chunk);
        self.admit(now, out);
    }

    /// Submits commands, as long as there is a master and not too many are on their way through the
    /// log. A node that takes part in nothing need not wait for one to refuse them.
    fn admit(&mut self, now: Instant, out: &mut Vec<Effect>) {
        // Between two batches too: a busy state machine is never there at a tick.
        self.tell_limit(now, out);
        let overview = &self.options.overview;
        let has_master = overview.master().is_some() || overview.is_misfit();
        let timeout = self.options.request_timeout;
        while self.ledger.bytes() <= PENDING_BYTES_MAX
            && let Some((deadline, chunk)) = self.held_back.pop(now, has_master, timeout)
        {
            count(&self.shared.counters.proposals);
            submit(&mut self.ledger, chunk, deadline, out);
        }
    }

    /// Goes on with long commands.
    fn upload(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let deadline = now.after(self.options.request_timeout);
        let ledger = &mut self.ledger;
        self.uploads.go_on(now, |chunk| submit(ledger, chunk, deadline, out));
    }

    /// Has long commands go on as fast as the voters that answer take them.
    fn pace_uploads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.uploads.is_idle() {
            return;
        }
        let overview = &self.options.overview;
        let counts = |node: NodeId| {
            let is_other_voter = overview.membership().is_voter(node) && node != self.options.node;
            is_other_voter && overview.answers(now, node)
        };
        let held = self.held.iter().filter(|(node, _)| counts(**node));
        self.uploads.note_held(now, held.map(|(&node, &slot)| (node, slot)));
        self.upload(now, out);
    }

    /// Refuses long commands that would take too long.
    fn refuse_hopeless(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let patience = self.options.request_timeout.per_mille(1000 * LONG_PATIENCE);
        while let Some(chunk) = self.uploads.overdue(now, patience) {
            refuse(&chunk, NO_TURN, out);
        }
        if self.at_work.is_some() {
            // Nothing can be said of the links now.
            return;
        }
        while let Some(Hopeless { chunk, takes, alone }) = self.uploads.hopeless(now, patience) {
            let (length, seconds) = (chunk.entries.len(), takes.millis().div_ceil(1000));
            let why = match alone > patience {
                true => "the links between the nodes are too slow for this command",
                false => "too much is to be done before this command",
            };
            let error = format!(
                "ERR {why}: its {length} bytes would take {seconds} s; it was not executed \
                 (client.request_timeout_ms)"
            );
            refuse(&chunk, &error, out);
            self.upload(now, out);
        }
    }

    /// Has decided slots read out of the log, as far as that counts.
    fn read_log(&self, to: NodeId, from: Slot, out: &mut Vec<Effect>) {
        out.push(if from >= self.log.start {
            Effect::Snapshot(SnapshotJob::ReadLog { to, from })
        } else {
            Effect::Replica(ToReplica::LogRead { to, from, batches: Vec::new() })
        });
    }

    /// Has a part of a snapshot read for a peer, unless too many are being sent one.
    fn read_snapshot(
        &mut self,
        now: Instant,
        to: NodeId,
        slot: Option<Slot>,
        offset: u64,
        out: &mut Vec<Effect>,
    ) {
        if self.transfers.admit(now, to) {
            let to = Downloader::Peer(to);
            out.push(Effect::Snapshot(SnapshotJob::Read { to, slot, offset }));
        } else {
            let chunk = nothing_of(slot.unwrap_or(Slot::FIRST));
            out.push(Effect::SendChunk { to, chunk });
        }
    }

    /// Drops what two snapshots cover and nobody needs who answers; when the log takes too much,
    /// all that two snapshots cover.
    fn truncate(&mut self, now: Instant, log: LogUse, out: &mut Vec<Effect>) {
        let LogPlan { fallback, start, bytes_max, .. } = self.log;
        let Some(fallback) = fallback.filter(|slot| *slot > start) else { return };
        let needed = self.options.overview.lowest_needed(now, start);
        let needed = needed.into_iter().chain(self.transfers.lowest_slot());
        let needed = needed.filter(|_| log.held <= bytes_max).chain(self.write_backs.needed(now));
        let kept = needed.min().filter(|_| !self.reserve.is_short());
        let slot = fallback.min(kept.unwrap_or(fallback));
        if slot > start {
            self.log.start = slot;
            out.push(Effect::Truncate(slot));
        }
    }

    /// Has a snapshot taken if a node needs one, or if the log has grown enough since the last: by
    /// more if the state is larger, so that snapshots do not outweigh the log unless memory is
    /// short, and by less if what is in it takes long.
    fn consider_snapshot(
        &mut self,
        now: Instant,
        log: LogUse,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) {
        let written = log.written;
        self.shared.counters.log_bytes.store(log.held, Ordering::Relaxed);
        let plan = &mut self.snapshots;
        // While a long batch is applied there is no state to take one of, and the next may follow
        // at once.
        if self.machine.is_none() {
            plan.missed = Some((log, ballot));
            return;
        }
        let rests = self.reset.has_begun() || plan.rests_until.is_some_and(|until| now < until);
        if plan.running || rests || self.applied == Slot::FIRST || self.replay_end.is_some() {
            return;
        }
        let grown = plan.recovered_bytes + written - plan.written_before;
        let is_wanted = plan.wanted || self.shared.snapshot_wanted.load(Ordering::Relaxed);
        let has_engine = self.shared.store.has_engine();
        let is_needed = !has_engine && self.needs_snapshot(grown, log);
        if !is_wanted && !is_needed {
            return;
        }
        self.reserve.note_snapshot();
        self.shared.snapshot_wanted.store(false, Ordering::Relaxed);
        self.shared.counters.snapshot_running.store(1, Ordering::Relaxed);
        let commands = self.shared.counters.commands_applied.load(Ordering::Relaxed);
        self.shared.snapshots.lock().running = Some((now, commands));
        self.snapshots =
            SnapshotPlan { running: true, written_before: written, ..SnapshotPlan::default() };
        let (meta, stream) =
            (self.snapshot_meta(ballot), Box::new(self.machine().applier().snapshot()));
        self.write_backs.snapshot = has_engine.then_some((meta.slot, None));
        tracing::info!(slot = %self.applied, log_bytes = grown, "taking a snapshot");
        out.push(Effect::Snapshot(SnapshotJob::Take { meta, stream }));
    }

    /// Whether this node needs one itself, when the log has grown by so many bytes.
    fn needs_snapshot(&mut self, grown: u64, log: LogUse) -> bool {
        let (after, memory_max) = (self.options.snapshot_after_bytes, self.options.memory_max);
        let used = self.shared.store.used_bytes();
        // At the next start the log is in memory beside the state, and must have room there.
        let room = memory_max.saturating_sub(used).max(memory_max / LOG_IN_MEMORY_SHARE);
        let is_due = grown >= after.max(used).min(room) || self.snapshots.is_overworked(used);
        if is_due {
            self.allow_log(used);
        }
        // Nobody else could tell a node that is alone what it lost.
        let is_alone = self.options.overview.voters() == 1 && !self.reserve.is_short();
        let helps =
            self.reserve.wants_snapshot(log.held) || (is_alone && self.log.hangs_by_one_snapshot());
        is_due || (helps && self.applied > self.log.covered)
    }

    /// Has as much of the log kept for peers as is less than a state of so many bytes to send.
    fn allow_log(&mut self, state: u64) {
        self.log.bytes_max =
            LOG_KEPT_FACTOR.saturating_mul(state.max(self.options.snapshot_after_bytes));
    }

    /// What a snapshot of the present state says of itself.
    fn snapshot_meta(&mut self, ballot: Ballot) -> SnapshotMeta {
        let covered = self.applied.position() + u64::from(mutant!(SnapshotSlotAhead))
            - u64::from(mutant!(SnapshotSlotBehind));
        let (log_time, feature_version) =
            (self.machine().log_time(), self.machine().feature_version());
        let HostOptions { node, ref overview, .. } = self.options;
        let (cluster, membership) =
            (overview.cluster().to_owned(), encode_membership(overview.membership().record()));
        SnapshotMeta {
            cluster,
            node,
            slot: Slot::new(covered),
            ballot,
            log_time,
            feature_version,
            membership,
        }
    }

    fn log_room(&mut self, now: Instant) {
        if !self.reserve.is_short() {
            if self.full.ends() {
                tracing::info!("there is room on the disk again");
            }
        } else if self.full.lasts(now) {
            tracing::error!(
                "the disk is full: there is no room for what this node sets aside for its log and \
                 its next snapshot"
            );
        }
    }

    /// Has the log say what the master lets the data take, so that all replicas refuse the same
    /// commands.
    fn tell_limit(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let most = self.options.memory_max;
        let is_master = self.options.overview.master().map(|it| it.node) == Some(self.options.node);
        let Some(machine) = self.machine.as_mut().filter(|_| is_master) else { return };
        let lacks_room = self.shared.lacks_room.load(Ordering::Relaxed);
        let known = machine.applier().memory_max().unwrap_or(u64::MAX);
        if (known, machine.applier().lacks_room()) == (most, lacks_room) {
            self.limit_told = None;
            return;
        }
        if self.limit_told.is_some_and(|told| now.since(told) < LIMIT_PATIENCE) {
            return;
        }
        self.limit_told = Some(now);
        let limit: Vec<u8> =
            most.to_le_bytes().into_iter().chain(lacks_room.then_some(1)).collect();
        let chunk = Chunk::of(Directive::Limit(&limit));
        submit(&mut self.ledger, chunk, now.after(LIMIT_PATIENCE), out);
    }

    /// Says at once if there is no memory left for more data.
    fn weigh(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let used = self.shared.store.used_bytes();
        // What the next batches make room for is not refused.
        let is_evicting = self.machine.as_mut().is_none_or(|it| it.applier().is_evicting());
        if (!is_evicting && self.memory.fills(now, used)) || self.memory.ends(used) {
            self.tell_room(now, out);
        }
    }

    /// Says whether this node has too little of something for more data.
    fn tell_room(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let disk = self.reserve.is_short().then_some(Shortage::Disk);
        let shortage = disk.or_else(|| self.memory.is_full().then_some(Shortage::Memory));
        self.options.overview.note_shortage(shortage);
        out.push(Effect::Leader(ToLeader::Shortage(shortage)));
        self.publish_status(now);
    }

    fn count_event(&self, event: &Event) {
        match event {
            Event::Scouting(_) => count(&self.shared.counters.elections),
            Event::LeaseHeld(_) => count(&self.shared.counters.masterships),
            Event::Leading { .. }
            | Event::SteppedDown(..)
            | Event::CatchingUp { .. }
            | Event::Changing(_)
            | Event::Contradicted(_)
            | Event::DateStepped { .. }
            | Event::ClockStarted { .. }
            | Event::Lost(_)
            | Event::Unreadable(_)
            | Event::StateLost { .. }
            | Event::Reminded(_) => {}
        }
    }

    fn handle_master(&mut self, now: Instant, master: Option<Ballot>) {
        match master {
            Some(ballot) => tracing::info!(master = %ballot.node, %ballot, "master"),
            None => tracing::debug!("no master with a quorum in sight"),
        }
        self.held.clear();
        self.forget_said();
        self.options.overview.note_master(master);
        self.publish_status(now);
    }

    /// Says in the log why there is no master, in the words that clients and operators are told.
    fn tell_vacancy(&mut self, now: Instant) {
        let overview = &self.options.overview;
        let Some(reason) = overview.vacancy(now).filter(|_| overview.voters() > 0) else {
            self.vacancy = None;
            return;
        };
        let (told, at) = self.vacancy.get_or_insert_with(|| (String::new(), now));
        if *told != reason && now.since(*at) >= VACANCY_PAUSE {
            tracing::warn!("{reason}");
            (*told, *at) = (reason, now);
        }
    }

    fn handle_fault(&mut self, now: Instant, node: NodeId, fault: Option<(Fault, Instant)>) {
        match fault {
            Some((fault, since)) => {
                let seconds = now.since(since).millis() / 1000;
                tracing::warn!(%node, seconds, "answers, but {fault}");
            }
            None => tracing::info!(%node, "is well again"),
        }
        if node == self.options.node {
            if fault.is_none() {
                self.comparison.fenced = None;
            }
            // What it does not get further with it cannot answer, though it may well be executed.
            let is_stuck = matches!(fault, Some((Fault::Behind, _)));
            let serves = !is_stuck && self.comparison.fenced.is_none();
            self.shared.recovered.store(serves, Ordering::Release);
        }
        self.options.overview.note_fault(node, fault);
        self.publish_status(now);
    }

    fn answer_waits(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.waits.is_empty() {
            return;
        }
        let waits = std::mem::take(&mut self.waits);
        for wait in waits {
            let replicas = self.followers_holding(wait.slot);
            let overdue = wait.deadline.is_some_and(|deadline| deadline <= now);
            if replicas >= wait.replicas || overdue {
                let Wait { worker, connection, .. } = wait;
                let answer = Answer::Held { connection, replicas };
                out.push(Effect::Answer { worker, answer });
            } else {
                self.waits.push(wait);
            }
        }
    }

    /// What is applied was accepted by a quorum, of which at most one is the master.
    fn followers_holding(&self, slot: Slot) -> u64 {
        let master = self.options.overview.master().map_or(self.options.node, |ballot| ballot.node);
        let known = self.held.iter().filter(|(node, held)| **node != master && **held >= slot);
        let certain = self.options.overview.voters() / 2;
        known.count().max(certain) as u64
    }

    fn publish_status(&self, now: Instant) {
        let lacks_room = self.options.overview.lacks_room(now);
        self.shared.lacks_room.store(lacks_room, Ordering::Relaxed);
        let mut status = self.options.overview.status(now, self.applied);
        status.feature_version = self.shared.store.feature_version();
        for node in &mut status.nodes {
            node.snapshot = match node.id == self.options.node.number() {
                true => self.transfers.receiving(),
                false => self.transfers.sending(NodeId::new(node.id)),
            };
        }
        if self.transfers.receiving().is_some() {
            let reason = || "this node gets its data from another one".to_owned();
            status.unready.get_or_insert_with(reason);
        }
        if self.is_joining {
            let absent = self.options.overview.absent(now);
            status.unready.get_or_insert_with(|| match absent.is_empty() {
                true => "this node waits for its vote".to_owned(),
                false => format!("this node waits for its vote until it reaches {absent}"),
            });
        }
        *self.shared.status.lock() = Arc::new(status);
    }
}

/// Has the replica propose the commands of `chunk`; gives the ticket.
fn submit(ledger: &mut Ledger, chunk: Chunk, deadline: Instant, out: &mut Vec<Effect>) -> u64 {
    let (ticket, commands) = ledger.enter(chunk);
    out.push(Effect::Replica(ToReplica::Submit { ticket, commands: commands.into(), deadline }));
    ticket
}

/// Answers every command of a chunk that was not executed, or may not have been.
fn refuse(chunk: &Chunk, error: &str, out: &mut Vec<Effect>) {
    Outbox::default().refuse(chunk, error, out);
}

fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
