//! Snapshots, write-backs, backups and the truncation of the log.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_paxos::{Ballot, Instant, NodeId, Slot, SnapshotChunk, encode_membership, mutant};
use warlock_store::{Pressure, WriteBack};
use warlock_wal::SnapshotMeta;

use super::health::Health;
use super::operating::answer;
use super::{Effect, Host, HostOptions, count};
use crate::api::operations::Client;
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::shared::Shared;
use crate::apply::machine::Machine;
use crate::apply::runner::BatchRunner;
use crate::snapshot::backups::Backups;
use crate::snapshot::job::{Downloader, SnapshotJob, no_snapshot};
use crate::snapshot::log_shipping::LogFollowers;
use crate::snapshot::policy::{LogUse, SnapshotPolicy};
use crate::snapshot::retention::LogRetention;
use crate::snapshot::transfers::Transfers;
use crate::snapshot::undo::order::UndoReport;
use crate::snapshot::undo::watch::FlushWatch;
use crate::snapshot::write_backs::WriteBacks;

#[derive(Debug)]
pub(super) struct Snapshots {
    pub(super) policy: SnapshotPolicy,
    pub(super) write_backs: WriteBacks,
    pub(super) log: LogRetention,
    pub(super) transfers: Transfers,
    pub(super) backups: Backups,
    pub(super) followers: LogFollowers,
    pub(super) flushes: FlushWatch,
}

/// The [`Snapshots`], with the other parts of the host on which their decisions depend.
#[derive(Debug)]
pub(super) struct Saving<'a> {
    policy: &'a mut SnapshotPolicy,
    write_backs: &'a mut WriteBacks,
    log: &'a mut LogRetention,
    transfers: &'a mut Transfers,
    backups: &'a mut Backups,
    flushes: &'a mut FlushWatch,
    node: NodeId,
    shared: &'a Shared,
    health: &'a mut Health,
    runner: &'a mut BatchRunner,
    /// The node is about to discard its state.
    is_resetting: bool,
}

impl Snapshots {
    /// The state has every slot below `applied`, and the log holds `log_bytes` above that.
    pub(super) fn new(
        options: &HostOptions,
        shared: &Shared,
        applied: Slot,
        log_bytes: u64,
    ) -> Self {
        let (after, used) = (options.snapshot_after_bytes, shared.store.used_bytes());
        let fallback = options.fallback.filter(|_| !shared.store.backend().has_engine());
        let slots = (options.kept, applied);
        let mut flushes = FlushWatch::new(options.undo, options.incarnation);
        let date = shared
            .store
            .clock()
            .log_time_us
            .saturating_add_signed(shared.store.clock().date_ahead_us);
        flushes.note_state(applied, date);
        Self {
            policy: SnapshotPolicy::new(after, log_bytes),
            write_backs: WriteBacks::new(options.incarnation, slots, after, log_bytes, used),
            log: LogRetention::new(applied, fallback, options.log_start),
            transfers: Transfers::default(),
            backups: Backups::default(),
            followers: LogFollowers::default(),
            flushes,
        }
    }

    /// Forgets a client that has left, and returns the job that closes its files.
    pub(super) fn forget(&mut self, client: Client) -> Option<SnapshotJob> {
        self.backups.forget(client).or(self.followers.forget(client))
    }

    /// Records the flushes of the batch that `machine` has just applied.
    pub(super) fn note_flushes(
        &mut self,
        slot: Slot,
        emptied: Vec<(u8, u64)>,
        machine: &mut Machine,
    ) {
        self.flushes.note_batch(slot, machine.log_time(), emptied, &self.log, machine.applier());
    }
}

impl Host {
    pub(super) fn saving(&mut self) -> Saving<'_> {
        let Snapshots { policy, write_backs, log, transfers, backups, flushes, .. } =
            &mut self.snapshots;
        Saving {
            policy,
            write_backs,
            log,
            transfers,
            backups,
            flushes,
            node: self.node,
            shared: &self.shared,
            health: &mut self.health,
            runner: &mut self.runner,
            is_resetting: self.operating.operations.reset.has_begun(),
        }
    }
}

impl Saving<'_> {
    /// Records a part of a snapshot that goes to a peer.
    pub(super) fn note_sent(&mut self, to: NodeId, chunk: &SnapshotChunk) {
        count(&self.shared.counters.snapshot_sent_bytes, chunk.bytes.len() as u64);
        self.transfers.note_sent(to, chunk);
        // The replica treats the state in an engine as a snapshot, although there is no file.
        if chunk.total == 0 && self.shared.store.backend().has_engine() {
            self.policy.want();
        }
    }

    /// Reads a part of a snapshot for a peer, unless too many peers are downloading one.
    pub(super) fn read_snapshot(
        &mut self,
        now: Instant,
        to: NodeId,
        slot: Option<Slot>,
        offset: u64,
        out: &mut Vec<Effect>,
    ) {
        let is_admitted = self.transfers.admit(now, to);
        count(
            &self.shared.counters.statistics.snapshots_sent,
            u64::from(is_admitted && offset == 0),
        );
        out.push(match is_admitted {
            true => Effect::Snapshot(SnapshotJob::Read { to: Downloader::Peer(to), slot, offset }),
            false => Effect::SendChunk { to, chunk: no_snapshot(slot.unwrap_or(Slot::FIRST)) },
        });
    }

    /// Writes and restores a part of a peer's snapshot.
    pub(super) fn write_snapshot(
        &mut self,
        now: Instant,
        slot: Slot,
        offset: u64,
        total: u64,
        bytes: Bytes,
        out: &mut Vec<Effect>,
    ) {
        self.transfers.note_receiving(now, slot, offset + bytes.len() as u64, total);
        count(&self.shared.counters.snapshot_received_bytes, bytes.len() as u64);
        if offset == 0 {
            self.keep_for_undo(out);
            let restore = Box::new(self.runner.machine().applier().restore());
            let feature_version = self.runner.supported();
            let job = SnapshotJob::Begin { slot, total, restore, feature_version };
            out.push(Effect::Snapshot(job));
        }
        out.push(Effect::Snapshot(SnapshotJob::Receive { slot, offset, bytes }));
    }

    /// Closes the transfers and backups that have stalled.
    pub(super) fn expire_transfers(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let peers = self.transfers.expire(now).into_iter().map(Downloader::Peer);
        let clients = self.backups.expire(now, self.health.capacity.is_disk_short());
        out.extend(peers.map(SnapshotJob::Close).chain(clients).map(Effect::Snapshot));
        self.release_backups(now, None, out);
        if self.backups.are_held() {
            out.push(Effect::Leader(ToLeader::ReportConfirmed));
        }
        if self.transfers.give_up(now) {
            out.push(Effect::Snapshot(SnapshotJob::GiveUp));
        }
        let streams = self.transfers.streams() as u64;
        self.shared.counters.snapshot_streams.store(streams, Ordering::Relaxed);
    }

    /// Offers the backups that waited for a verdict on the state, which is `confirmed` before that
    /// slot. Without a master or a peer, none will come.
    pub(super) fn release_backups(
        &mut self,
        now: Instant,
        confirmed: Option<Slot>,
        out: &mut Vec<Effect>,
    ) {
        let is_alone = self.health.overview.membership().everyone().len() < 2;
        let is_settled = self.health.divergence.is_fenced()
            || is_alone
            || self.health.overview.master().is_none();
        let is_judged = |slot| is_settled || confirmed >= Some(slot);
        for (client, offer) in Vec::from_iter(self.backups.release(now, is_judged)) {
            answer(client, self.health.check_state().map(|()| offer), out);
        }
    }

    /// Starts the write-back, truncation and snapshot that are due at a tick.
    pub(super) fn compact(
        &mut self,
        now: Instant,
        log: LogUse,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) {
        if self.flushes.note_tick() {
            self.keep_for_undo(out);
        }
        let members = self.health.overview.membership().everyone();
        let place = members.iter().position(|member| *member == self.node);
        self.policy.stagger(place.unwrap_or(0), members.len());
        if self.shared.store.backend().has_engine() {
            let (used, needs_space) =
                (self.shared.store.used_bytes(), self.health.capacity.wants_snapshot(log.held));
            self.write_backs.note_tick(log.written, used, needs_space, ballot);
            if let Some((slot, job)) = self.write_backs.retry(now) {
                out.push(self.write_back(slot, job));
            }
            self.consider_write_back(out);
        } else if self.health.capacity.is_disk_short()
            && let Some(slot) = self.log.give_up_fallback()
        {
            // This comes before the next snapshot, which needs the space.
            out.push(Effect::Snapshot(SnapshotJob::KeepOnly(slot)));
        }
        self.truncate(now, log, out);
        self.consider_snapshot(now, log, ballot, out);
    }

    /// Whether writes must wait for the snapshot. With an engine, the log depends on none.
    pub(super) fn follow_log(&self, log: LogUse) -> bool {
        let store = &self.shared.store;
        !store.backend().has_engine() && self.policy.follow_log(log, store.used_bytes())
    }

    /// Starts a snapshot if one is wanted or due.
    pub(super) fn consider_snapshot(
        &mut self,
        now: Instant,
        log: LogUse,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) {
        self.shared.counters.log_bytes.store(log.held, Ordering::Relaxed);
        if self.runner.busy_since().is_some() {
            return self.policy.postpone(log, ballot);
        }
        let has_state = self.runner.applied() > Slot::FIRST && self.runner.replay_end().is_none();
        let is_discarded = self.is_resetting || self.health.divergence.awaits_reset();
        if !has_state || is_discarded || !self.policy.may_start(now) {
            return;
        }
        let has_engine = self.shared.store.backend().has_engine();
        let is_needed = !has_engine && self.needs_snapshot(log);
        if !(is_needed || self.policy.is_wanted(self.shared)) || !self.flushes.admit_state() {
            return;
        }
        let log_bytes = self.policy.growth(log);
        tracing::info!(slot = %self.runner.applied(), log_bytes, "taking a snapshot");
        self.health.capacity.note_snapshot();
        let pace = self.policy.note_started(now, log, self.shared);
        let meta = self.snapshot_meta(ballot);
        self.note_state(&meta, out);
        let stream = Box::new(self.runner.machine().applier().snapshot());
        if has_engine {
            self.write_backs.note_snapshot(meta.slot, None);
        }
        out.push(Effect::Snapshot(SnapshotJob::Take { meta, stream, pace }));
    }

    /// Starts the sweep and the write-back that are due, unless a batch or a long read is running.
    pub(super) fn consider_write_back(&mut self, out: &mut Vec<Effect>) {
        let (applied, is_replay_slow) = (self.runner.applied(), self.policy.is_replay_slow(0));
        let Some(applier) = self.runner.applier() else { return };
        out.extend(
            applier.engine().sweep().map(|sweep| Effect::Snapshot(SnapshotJob::Sweep(sweep))),
        );
        if !self.write_backs.is_due(applied, applier, is_replay_slow)
            || (applier.engine().pressure() == Pressure::Low && !self.flushes.admit_state())
        {
            return;
        }
        let store = self.shared.store.clone();
        let Some(_short) = store.keep_short().filter(|_| !self.is_resetting) else {
            return;
        };
        let meta = self.snapshot_meta(self.write_backs.ballot());
        self.note_state(&meta, out);
        let job = self.write_backs.begin(&meta, self.runner.machine().applier());
        self.policy.forget_work();
        self.health.capacity.note_snapshot();
        if mutant!(LogCutBeforeWriteBack) {
            self.log.note_written_back(meta.slot);
        }
        out.push(self.write_back(meta.slot, job));
    }

    pub(super) fn handle_taken(&mut self, now: Instant, slot: Slot, out: &mut Vec<Effect>) {
        self.policy.note_taken(now, self.shared);
        tracing::info!(%slot, "took a snapshot");
        out.push(Effect::Replica(ToReplica::SnapshotStored(slot)));
        match self.shared.store.backend().has_engine() {
            true => self.write_backs.note_snapshot(slot, Some(now)),
            false => self.log.note_taken(slot),
        }
        self.truncate(now, LogUse::default(), out);
        for client in self.backups.finish_saves(slot) {
            answer(client, Ok(Bytes::new()), out);
        }
        out.extend(self.backups.start_copies(now, slot).map(Effect::Snapshot));
        if self.backups.are_waiting() {
            self.policy.want();
        }
    }

    /// Gives a part of a snapshot to the peer or client that asked for it.
    pub(super) fn deliver(
        &mut self,
        now: Instant,
        to: Downloader,
        chunk: SnapshotChunk,
        out: &mut Vec<Effect>,
    ) {
        match to {
            Downloader::Peer(to) => {
                self.note_sent(to, &chunk);
                out.push(Effect::SendChunk { to, chunk });
            }
            Downloader::Client(worker, connection) => {
                let client = (worker, connection);
                // Its last write may have gone wrong on this server, and nobody knows that yet.
                let holds = !self.shared.store.backend().is_deterministic();
                if let Some((outcome, close)) = self.backups.reply(client, self.node, chunk, holds)
                {
                    if outcome.is_ok() && close.is_some() {
                        self.backups.note_sent(self.shared.date_us(now));
                    }
                    answer(client, outcome, out);
                    out.extend(close.map(Effect::Snapshot));
                }
            }
        }
    }

    /// Drops the log that two snapshots cover. What reachable peers and archives need is kept,
    /// unless the log is too large or the disk nearly full (V2).
    pub(super) fn truncate(&mut self, now: Instant, log: LogUse, out: &mut Vec<Effect>) {
        let lagging = self.health.overview.lowest_needed(now, self.log.start());
        let archives = &self.shared.counters.activity.archives;
        let archived = archives.lock().lowest_needed(now, self.log.start());
        let for_others = lagging.into_iter().chain(self.transfers.lowest_slot()).chain(archived);
        let for_others =
            for_others.filter(|_| self.policy.may_keep(log, self.shared.store.used_bytes()));
        let needed =
            for_others.chain(self.write_backs.needed(now)).chain(self.flushes.needed()).min();
        let needed = needed.filter(|_| !self.health.capacity.is_disk_short());
        out.extend(self.log.truncate(needed).map(Effect::Truncate));
    }

    /// Records a new stored state. Call it before the effects that replace older ones.
    pub(super) fn note_state(&mut self, meta: &SnapshotMeta, out: &mut Vec<Effect>) {
        self.keep_for_undo(out);
        self.flushes.note_state(meta.slot, meta.log_time.date_micros());
    }

    /// Publishes how far back `recover --before` reaches.
    pub(super) fn publish_reach(&mut self, report: &UndoReport) {
        self.flushes.publish(report, self.log.oldest_state(), self.shared);
    }

    fn keep_for_undo(&mut self, out: &mut Vec<Effect>) {
        if let Some((order, terms)) = self.flushes.take_order() {
            out.push(Effect::Snapshot(SnapshotJob::KeepForUndo(order, terms)));
        }
    }

    /// Whether a node without an engine needs a snapshot for its own sake.
    fn needs_snapshot(&self, log: LogUse) -> bool {
        // A single voter has no peer to recover from, so it keeps a second snapshot.
        let is_alone = self.health.overview.voters() == 1 && !self.health.capacity.is_disk_short();
        let helps = self.health.capacity.wants_snapshot(log.held)
            || (is_alone && self.log.lacks_fallback());
        self.policy.is_due(log, self.shared.store.used_bytes())
            || (helps && self.runner.applied() > self.log.covered())
    }

    /// The header for a snapshot of the present state.
    fn snapshot_meta(&mut self, ballot: Ballot) -> SnapshotMeta {
        let covered = self.runner.applied().position() + u64::from(mutant!(SnapshotSlotAhead))
            - u64::from(mutant!(SnapshotSlotBehind));
        let machine = self.runner.machine();
        SnapshotMeta {
            cluster: self.health.overview.cluster().to_owned(),
            node: self.node,
            slot: Slot::new(covered),
            ballot,
            log_time: machine.log_time(),
            feature_version: machine.feature_version(),
            membership: encode_membership(self.health.overview.membership().record()),
        }
    }

    const fn write_back(&self, slot: Slot, job: WriteBack) -> Effect {
        Effect::Snapshot(SnapshotJob::WriteBack { slot, job, log_start: self.log.start() })
    }
}
