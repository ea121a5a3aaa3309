//! What is decided becomes state: batches of the log, and snapshots of peers.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_paxos::{Batch, Fate, Instant, LogTime, Slot, Span};
use warlock_store::Restored;
use warlock_wal::SnapshotMeta;

use super::log_plan::LogPlan;
use super::{Effect, Fatal, Host, NOT_EXECUTED, SnapshotPlan, count, refuse};
use crate::api::replies::UNKNOWN;
use crate::api::roles::{ToLeader, ToReplica};
use crate::apply::machine::{Decided, Machine, Work};
use crate::cluster::recovery::outdated;
use crate::snapshot::worker::SnapshotJob;

/// The states of all replicas are compared at the first slot of each such span of log time, which
/// is the same slot for all, in microseconds; and where an idle log ends.
const DIGEST_INTERVAL: u64 = 1_000_000;

/// A batch that takes longer holds up heartbeats: most take a tenth of it.
const SLOW_BATCH: Span = Span::from_millis(5);
/// For how long after one all batches are taken for long.
const SLOW_LASTS: Span = Span::from_millis(1000);

/// A master whose side server takes longer for one batch hands over.
const SIDE_PATIENCE: Span = Span::from_millis(1500);

/// Scripts get so much fuel for each byte that a short batch may have: about two milliseconds.
const FUEL_PER_BYTE: u64 = 2;

impl Host {
    /// Has a decided batch applied: at once, or beside the roles if that may take long.
    pub(super) fn apply(
        &mut self,
        now: Instant,
        slot: Slot,
        batch: Batch,
        tickets: Vec<(usize, u64)>,
        out: &mut Vec<Effect>,
    ) {
        let (feature_version, supported) =
            (batch.stamp().feature_version, self.options.support.newest);
        if self.is_outdated {
            // What comes behind a batch that was not applied is not applied either.
            return;
        }
        if feature_version > supported {
            // To guess what the commands mean would make another state of it.
            self.is_outdated = true;
            let reason = outdated(feature_version, supported);
            return out.push(Effect::Fatal(Fatal::Outdated(reason)));
        }
        let chunks = tickets.iter().map(|(_, ticket)| self.ledger.resolve(*ticket)).collect();
        let mut machine = self.machine.take().expect(AT_WORK);
        machine.is_repeating = self.recovered.is_none();
        let long_batch = match self.slow_until.is_some_and(|until| now < until) {
            true => 0,
            false => self.options.long_batch,
        };
        // What is set to expire by a new master counts from its clock, which may be behind.
        self.shared.log_clock.leave(batch.stamp().log_time.run());
        let short = self.shared.store.keep_short();
        let is_long = short.is_none()
            || self.shared.store.has_engine()
            || machine.is_long(&batch, long_batch);
        let decided = Decided { slot, batch, tickets, chunks };
        let mut work = Work::new(machine, decided);
        // Before everything on disk is applied there is nothing that it could hold up.
        let is_applied = match self.recovered {
            // A side server may not answer for any time, or fail.
            _ if self.shared.store.has_redis() => false,
            Some(_) => {
                !is_long && work.run_with(Some(FUEL_PER_BYTE.saturating_mul(long_batch as u64)))
            }
            None => work.run_with(None),
        };
        drop(short);
        if is_applied {
            self.handle_applied(now, work, out);
        } else {
            self.at_work = Some(now);
            out.push(Effect::Apply(Box::new(work)));
        }
    }

    /// Takes note of how long a batch took that was applied here. What follows on a slow one is
    /// applied beside the roles for a while: nobody can tell the cost of every command beforehand.
    pub fn note_pace(&mut self, now: Instant, took: Span) {
        self.snapshots.paced = self.snapshots.paced.plus(took);
        if took > SLOW_BATCH {
            self.slow_until = Some(now.after(SLOW_LASTS));
        }
    }

    /// The replica has handed on what is on disk, all below `end`. A side server may be at it
    /// still.
    pub fn handle_replayed(&mut self, now: Instant, end: Slot) {
        self.replay_end = Some(end).filter(|end| self.applied < *end);
        if self.replay_end.is_none() {
            self.handle_recovered(now);
        }
    }

    /// Keeps this node from leading while its side server is being filled, or does not answer: a
    /// master decides no more than it applies, and those of its peers may be well.
    pub(super) fn give_way(&self, now: Instant, out: &mut Vec<Effect>) {
        let is_stuck = self.at_work.is_some_and(|since| now.since(since) > SIDE_PATIENCE);
        if (is_stuck || self.replay_end.is_some()) && self.shared.store.has_redis() {
            out.push(Effect::Leader(ToLeader::Transfer(None)));
        }
    }

    /// Takes note of a batch that is applied, and the state machine back.
    pub fn handle_applied(&mut self, now: Instant, work: Work, out: &mut Vec<Effect>) {
        let Work { mut machine, decided, began, progress, effects } = work;
        out.extend(effects);
        if let Some(since) = self.at_work.take() {
            let (took, store) = (now.since(since), &self.shared.store);
            // One that was handed over for the number of its commands is as quick to repeat as any.
            let was_long = took > SLOW_BATCH || store.has_engine() || store.has_redis();
            let SnapshotPlan { worked, paced, .. } = &mut self.snapshots;
            let total = if was_long { worked } else { paced };
            *total = total.plus(took);
            self.uploads.note_standstill(now, since);
        }
        let reset = machine.take_reset(self.options.node);
        if let Some(replaced) = machine.applier().take_replaced() {
            out.push(Effect::Snapshot(SnapshotJob::Drop(Box::new(replaced))));
        }
        self.shared.counters.commands_applied.fetch_add(progress.commands, Ordering::Relaxed);
        self.applied = decided.slot.next();
        count(&self.shared.counters.slots_decided);
        let span = |time: LogTime| time.micros() / DIGEST_INTERVAL;
        let begins_span = span(machine.log_time()) != span(began);
        self.attendance.note_state(now, &mut machine);
        self.machine = Some(machine);
        if let Some(end) = self.replay_end {
            self.handle_replayed(now, end);
        }
        self.tell_deadline(out);
        if begins_span {
            self.tell_digest(out);
        }
        if let Some(is_allowed) = reset {
            self.handle_reset(now, is_allowed, out);
        }
        self.weigh(now, out);
        self.admit(now, out);
        self.attend(now, out);
        self.note_parts(now, &decided, out);
        if self.shared.store.has_engine() {
            self.consider_write_back(out);
        }
        if let Some((log, ballot)) = self.snapshots.missed.take() {
            self.consider_snapshot(now, log, ballot, out);
        }
    }

    /// Tells the leader when the log has to move on next, if that has changed.
    fn tell_deadline(&mut self, out: &mut Vec<Effect>) {
        let deadline = self.machine().applier().next_deadline_us();
        if deadline != self.deadline_told {
            self.deadline_told = deadline;
            out.push(Effect::Leader(ToLeader::Expiry(deadline.map(LogTime::from_micros))));
        }
    }

    /// Tells the leader the state as it is between two batches.
    pub(super) fn tell_digest(&mut self, out: &mut Vec<Effect>) {
        self.comparison.told = Some(self.applied);
        out.push(Effect::Leader(ToLeader::Digest(self.applied, self.shared.store.digest())));
    }

    /// Goes on with long commands whose parts the log has taken.
    fn note_parts(&mut self, now: Instant, decided: &Decided, out: &mut Vec<Effect>) {
        if self.uploads.is_idle() {
            return;
        }
        let proposals = decided.batch.proposals();
        for (index, ticket) in &decided.tickets {
            self.uploads.applied(now, decided.slot, *ticket, proposals[*index].origin);
        }
        self.upload(now, out);
    }

    /// Answers the clients whose commands were not applied here.
    pub(super) fn fail(&mut self, ticket: u64, fate: Fate, out: &mut Vec<Effect>) {
        let unready = self.shared.status.lock().unready.clone();
        let refused =
            unready.map(|reason| format!("CLUSTERDOWN {reason}; the command was not executed"));
        let not_executed = refused.as_deref().unwrap_or(NOT_EXECUTED);
        let error = match fate {
            Fate::NotExecuted => not_executed,
            Fate::Unknown => {
                count(&self.shared.counters.proposals_unknown);
                UNKNOWN
            }
        };
        let chunk = self.ledger.resolve(ticket);
        self.attendance.note_failure(&chunk);
        refuse(&chunk, error, out);
        if let Some(chunk) = self.uploads.failed(ticket) {
            refuse(&chunk, not_executed, out);
        }
    }

    /// Has a part of a peer's snapshot written and restored.
    pub(super) fn write_snapshot(
        &mut self,
        slot: Slot,
        offset: u64,
        total: u64,
        bytes: Bytes,
        out: &mut Vec<Effect>,
    ) {
        let received = &self.shared.counters.snapshot_received_bytes;
        received.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        if offset == 0 {
            let restore = Box::new(self.machine().applier().restore());
            let feature_version = self.options.support.newest;
            out.push(Effect::Snapshot(SnapshotJob::Begin {
                slot,
                total,
                restore,
                feature_version,
            }));
        }
        out.push(Effect::Snapshot(SnapshotJob::Receive { slot, offset, bytes }));
    }

    /// Replaces the state by a verified snapshot of a peer; all of it or nothing.
    pub(super) fn install(
        &mut self,
        now: Instant,
        meta: &SnapshotMeta,
        restored: Restored,
        out: &mut Vec<Effect>,
    ) {
        self.transfers.note_received();
        let covered = restored.checkpoint().next_slot;
        if covered != meta.slot.position() {
            tracing::error!(slot = %meta.slot, covered, "a snapshot contradicts itself");
            out.push(Effect::Replica(ToReplica::SnapshotRefused));
            return;
        }
        // Before anything is recorded on top of it.
        self.log = LogPlan {
            covered: meta.slot,
            fallback: None,
            start: meta.slot,
            bytes_max: self.log.bytes_max,
        };
        out.push(Effect::Truncate(meta.slot));
        let replaced = Box::new(self.machine().applier().install(restored));
        out.push(Effect::Snapshot(SnapshotJob::Drop(replaced)));
        (self.applied, self.write_backs.is_due) = (meta.slot, true);
        self.machine().restored(meta.log_time);
        let machine = self.machine.as_mut().expect(AT_WORK);
        self.attendance.note_state(now, machine);
        let parked = machine.applier().own_blocked();
        self.note_skipped(parked, out);
        self.tell_deadline(out);
        count(&self.shared.counters.snapshots);
        tracing::info!(slot = %meta.slot, "installed a snapshot of a peer");
        out.push(Effect::Installed { slot: meta.slot, log_time: meta.log_time });
    }

    /// The state machine; what needs it comes when it is not at work.
    pub(super) fn machine(&mut self) -> &mut Machine {
        self.machine.as_mut().expect(AT_WORK)
    }
}

const AT_WORK: &str = "P5: the replica waits for a batch that is being applied";
