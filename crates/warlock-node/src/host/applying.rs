//! Dispatch for decided batches, and for snapshots of peers that replace the state.

use std::sync::atomic::Ordering;

use warlock_paxos::{Batch, Instant, NodeId, Slot, Span, mutant};
use warlock_store::{Directive, Restored};
use warlock_wal::SnapshotMeta;

use super::{Effect, Fatal, Host, answer_all, count};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::worker::Chunk;
use crate::apply::liveness::SKIPPED;
use crate::apply::machine::{Decided, Work};
use crate::apply::runner::SLOW_BATCH;
use crate::cluster::queries::Queries;
use crate::health::divergence::Divergence;
use crate::snapshot::job::SnapshotJob;

impl Host {
    /// Applies a decided batch inline, or hands it to another thread if it may take long.
    pub(super) fn apply(
        &mut self,
        now: Instant,
        slot: Slot,
        batch: Batch,
        tickets: Vec<(usize, u64)>,
        out: &mut Vec<Effect>,
    ) {
        if let Some(reason) = self.runner.check_version(batch.stamp().feature_version) {
            out.push(Effect::Fatal(Fatal::Outdated(reason)));
        }
        // No batch is applied after one that was not.
        if self.runner.is_outdated() {
            return;
        }
        let chunks =
            tickets.iter().map(|(_, ticket)| self.proposing.proposer.resolve(*ticket)).collect();
        // An expiry that a new master sets counts from that master's clock, which may be behind.
        self.shared.log_clock.leave(batch.stamp().log_time.run());
        let decided = Decided { slot, batch, tickets, chunks };
        let (statistics, options) =
            (&self.shared.counters.statistics, &mut self.runner.machine().options);
        options.chooses_victims = self.health.overview.is_master();
        (options.is_monitored, options.is_watched) =
            (statistics.is_monitored(), statistics.is_watched());
        let work = self.runner.start(now, decided, &self.shared.store);
        match self.runner.busy_since() {
            None => self.handle_applied(now, work, out),
            Some(_) => out.push(Effect::Apply(Box::new(work))),
        }
    }

    /// Handles a batch that has been applied.
    pub fn handle_applied(&mut self, now: Instant, work: Work, out: &mut Vec<Effect>) {
        let Work { mut machine, mut decided, began, outcome } = work;
        let outcome = outcome.expect("P5: the batch is applied whole");
        if let Some(error) = outcome.engine_error {
            out.push(Effect::Fatal(Fatal::Engine(error.to_string())));
        }
        answer_all(machine.answers(), out);
        if machine.is_repeating {
            machine.timesheet().totals.clear();
            machine.timesheet().slow.clear();
        }
        self.scheduling.handle_applied(now, machine.timesheet(), &mut decided.chunks, out);
        self.workers.announce_access(out);
        self.follow_placement(now, out);
        let busy_since = self.runner.finish(machine, decided.slot);
        self.follow_postponed(now, &decided.tickets, out);
        if let Some(since) = busy_since {
            let (took, store) = (now.since(since), &self.shared.store);
            // A batch that left this thread only for its number of commands is quick to replay.
            let is_long = took > SLOW_BATCH || store.backend().may_wait();
            self.snapshots.policy.note_work(took, is_long);
            self.proposing.uploads.note_standstill(now, since);
            self.proposing.liveness.note_step(now, since);
        }
        count(&self.shared.counters.commands_applied, outcome.commands);
        count(&self.shared.counters.slots_decided, 1);

        let machine = self.runner.machine();
        let is_replayed = !self.shared.recovered.load(Ordering::Relaxed);
        self.shared.counters.activity.locks.record(machine.applier(), is_replayed);
        self.snapshots.note_flushes(decided.slot, outcome.emptied, machine);
        if let Some(replaced) = outcome.replaced {
            out.push(Effect::Snapshot(SnapshotJob::Drop(Box::new(replaced))));
        }
        let is_digest_due = Divergence::is_due_between(began, machine.log_time());
        self.proposing.liveness.note_relayed(now, &outcome.relayed);
        self.proposing.liveness.note_state(now, machine);
        if let Some(end) = self.runner.replay_end() {
            self.handle_replayed(now, end);
        }
        self.report_expiry(out);
        if is_digest_due {
            self.health.report_digest(self.runner.applied(), out);
        }
        if let Some((node, is_allowed)) = outcome.reset {
            self.handle_reset(now, NodeId::new(node), is_allowed, out);
        }

        self.check_memory(now, out);
        self.continue_eviction(now, outcome.victims, out);
        self.propose(now, out);
        if self.operating.queries.awaits_log() {
            self.with_queries(now, out, Queries::go_on);
        }
        self.report_liveness(now, out);
        self.continue_work(now, out);
        if !self.proposing.uploads.is_idle() {
            self.continue_uploads(now, &decided, out);
        }
        if self.shared.store.backend().has_engine() {
            self.saving().consider_write_back(out);
        }
        if let Some((log, ballot)) = self.snapshots.policy.take_postponed() {
            self.saving().consider_snapshot(now, log, ballot, out);
        }
    }

    fn continue_uploads(&mut self, now: Instant, decided: &Decided, out: &mut Vec<Effect>) {
        let proposals = decided.batch.proposals();
        for (index, ticket) in &decided.tickets {
            self.proposing.uploads.applied(now, decided.slot, *ticket, proposals[*index].origin);
        }
        self.proposing.upload(now, out);
    }

    /// Records how long a batch took that was applied inline.
    pub fn note_pace(&mut self, now: Instant, took: Span) {
        self.snapshots.policy.note_work(took, false);
        self.runner.note_pace(now, took);
    }

    /// Records that the replica replays the log on disk, which ends below `end`.
    pub fn handle_replayed(&mut self, now: Instant, end: Slot) {
        if self.runner.note_replayed(end) {
            self.handle_recovered(now);
        }
    }

    /// Records that everything on disk has been applied, and starts to serve.
    pub fn handle_recovered(&mut self, now: Instant) {
        self.runner.note_recovered(now);
        self.shared.store.uses().forget();
        self.shared.counters.statistics.note_recovered(&self.shared.store);
        if self.applied() > Slot::FIRST {
            self.shared.logins.note_users_known();
        }
        self.shared.recovered.store(true, Ordering::Release);
        self.shared.readiness.set_intact(true);
        match self.applied() {
            Slot::FIRST => tracing::info!("begins without data"),
            applied => tracing::info!(%applied, "recovered from disk"),
        }
        self.publish_status(now);
    }

    /// Replaces the state, atomically, by a verified snapshot of a peer.
    pub(super) fn install(
        &mut self,
        now: Instant,
        meta: &SnapshotMeta,
        restored: Restored,
        out: &mut Vec<Effect>,
    ) {
        self.snapshots.transfers.note_received();
        let (slot, covered) = (meta.slot, restored.checkpoint().next_slot);
        if covered != slot.position() {
            tracing::error!(%slot, covered, "a snapshot's header and content name different slots");
            return out.push(Effect::Replica(ToReplica::SnapshotRefused));
        }
        self.saving().note_state(meta, out);
        // The log is truncated before anything is recorded on top of the snapshot.
        self.snapshots.log.note_installed(slot);
        out.push(Effect::Truncate(slot));
        let replaced = self.runner.install(meta, restored);
        out.push(Effect::Snapshot(SnapshotJob::Drop(Box::new(replaced))));
        self.snapshots.write_backs.note_installed();
        self.shared.counters.activity.locks.resume(self.runner.machine().applier());
        self.uses.samples.usage_sync.restart();
        self.workers.announce_access(out);
        self.follow_placement(now, out);
        self.proposing.liveness.note_state(now, self.runner.machine());
        answer_all(self.runner.machine().answers(), out);
        self.proposing.resumer.note_state(self.runner.machine().postponed());
        let blocked = self.runner.machine().applier().status().clients.own_blocked();
        if !mutant!(SkippedStepsUntold) {
            self.workers.interrupt(SKIPPED, blocked, out);
        }
        self.report_expiry(out);
        count(&self.shared.counters.snapshots, 1);
        tracing::info!(%slot, "installed a snapshot of a peer");
        out.push(Effect::Installed { slot, log_time: meta.log_time });
    }

    /// Follows a batch with these tickets, which may have postponed or resumed commands.
    fn follow_postponed(&mut self, now: Instant, tickets: &[(usize, u64)], out: &mut Vec<Effect>) {
        let resumer = &mut self.proposing.resumer;
        tickets.iter().for_each(|(_, ticket)| resumer.note_resolved(*ticket));
        if !resumer.is_idle()
            || !self.runner.machine().applier().status().clients.postponed.is_empty()
        {
            resumer.note_state(self.runner.machine().postponed());
            self.proposing.resume(now, &self.health.overview, false, out);
        }
    }

    /// Follows a batch, after which the master may have chosen `victims`. They pass the commands
    /// that are held back, which would need their room.
    fn continue_eviction(&mut self, now: Instant, victims: Option<Vec<u8>>, out: &mut Vec<Effect>) {
        if let Some(victims) = victims {
            self.proposing.submit(now, Chunk::of(Directive::Evict(&victims)), out);
        }
        if self.shared.store.uses().evicts_by_use() {
            self.uses.share(now, &self.health, out);
            self.uses.learn(now, &self.health, self.runner.applied(), out);
        }
    }

    /// Tells the leader what its log clock needs to know of the state.
    fn report_expiry(&mut self, out: &mut Vec<Effect>) {
        if self.runner.has_just_reached_floor(&self.shared.store) {
            out.push(Effect::Leader(ToLeader::CountOutages));
        }
        out.extend(self.runner.changed_expiry().map(|it| Effect::Leader(ToLeader::Expiry(it))));
    }
}
