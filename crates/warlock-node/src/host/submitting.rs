//! What the host sends to the log: the commands of clients, and its own reports.

use std::sync::atomic::Ordering;

use warlock_paxos::{Fate, Instant, Shortage};
use warlock_store::{Directive, Feature, Scarcity};

use super::{Effect, Host, TICK, count};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::worker::{Chunk, ConnectionId};
use crate::health::capacity::{LIMIT_PATIENCE, SIZE_TIMEOUT};
use crate::scheduler::Occasion;
use crate::scheduler::stalls::GAP_MAX;

impl Host {
    /// Sends a chunk to the log, behind all earlier ones.
    pub(super) fn enqueue(&mut self, now: Instant, chunk: Chunk, out: &mut Vec<Effect>) {
        self.proposing.proposer.enqueue(now, chunk);
        self.propose(now, out);
    }

    /// Handles a submission that was not applied in time.
    pub(super) fn handle_failed(
        &mut self,
        now: Instant,
        ticket: u64,
        fate: Fate,
        out: &mut Vec<Effect>,
    ) {
        let permits = self.proposing.handle_failed(ticket, fate, out);
        let has_master = self.health.overview.master().is_some();
        // Its entries are probably still in the log, and count until a later one is applied.
        if has_master && !permits.is_empty() {
            self.proposing.proposer.enqueue(now, Chunk { permits, ..Chunk::nudge(None) });
        } else {
            drop(permits);
        }
        self.scheduling.grant(
            now,
            if has_master { Occasion::Progress } else { Occasion::Outage },
            out,
        );
        self.propose(now, out);
        self.proposing.upload(now, out);
    }

    /// What so many nodes are out of that writes are refused.
    fn scarcity(&self, now: Instant) -> Option<Scarcity> {
        self.shared.lacks_room.load(Ordering::Relaxed).then(|| {
            match self.health.overview.lacks(Shortage::Disk) {
                true => Scarcity::DiskOrMemory,
                false if self.shared.store.has(Feature::PresentShortage) => {
                    self.health.capacity.memory_scarcity(now)
                }
                false => Scarcity::Memory,
            }
        })
    }

    /// Submits the queued chunks that may go now.
    pub(super) fn propose(&mut self, now: Instant, out: &mut Vec<Effect>) {
        // Checked here rather than at the tick, which may never find a busy state machine idle.
        if self.health.overview.is_master()
            && let scarcity = self.scarcity(now)
            && let Some(state) = self.runner.applier()
            && let Some(chunk) = self.health.capacity.propose_limits(now, state, scarcity)
        {
            out.push(Effect::Replica(
                self.proposing.proposer.submit(chunk, now.after(LIMIT_PATIENCE)),
            ));
        }
        if self.health.overview.is_master()
            && let Some(state) = self.runner.applier()
            && let Some(chunk) = self.health.capacity.propose_size(now, state)
        {
            out.push(Effect::Replica(
                self.proposing.proposer.submit(chunk, now.after(SIZE_TIMEOUT)),
            ));
        }
        // An excluded node need not wait for a master in order to refuse commands.
        let has_master =
            self.health.overview.master().is_some() || self.health.overview.is_excluded();
        while let Some(submission) = self.proposing.proposer.submit_next(now, has_master) {
            count(&self.shared.counters.proposals, 1);
            out.push(Effect::Replica(submission));
        }
    }

    /// As the master, replaces a `*` in `module-commands` by the commands of this node's modules.
    /// It is proposed at each tick until it is applied; only the first one has an effect.
    pub(super) fn name_module_commands(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.health.overview.is_master()
            && self.runner.replay_end().is_none()
            && let Some(names) =
                self.shared.store.remote().and_then(|it| it.unnamed_module_commands())
        {
            let chunk = Chunk::of(Directive::Modules(names.as_bytes()));
            out.push(Effect::Replica(self.proposing.proposer.submit(chunk, now.after(TICK))));
        }
    }

    /// Submits the reports that are due on nodes with blocked or subscribed clients.
    pub(super) fn report_liveness(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let has_audience =
            self.shared.has_audience.load(Ordering::Relaxed) || !self.proposing.resumer.is_idle();
        if let Some(nodes) = self.proposing.liveness.changed_listeners(now) {
            out.push(Effect::Leader(ToLeader::Listeners(nodes)));
        }
        if self.proposing.liveness.is_empty() && !has_audience {
            return;
        }
        let Some(master) = self.health.overview.master() else { return };
        if master.node == self.node && self.shared.lease.held(|| now).is_some() {
            let (liveness, overview) = (&mut self.proposing.liveness, &self.health.overview);
            self.runner.busy_since().inspect(|since| liveness.note_step(now, *since));
            let mut reports = liveness.report_absent(now, overview);
            reports.extend(liveness.report_debts(now, overview));
            reports.into_iter().for_each(|chunk| self.proposing.submit(now, chunk, out));
        }
        let is_relayed = has_audience && !self.health.overview.answers(now, master.node);
        if let Some(chunk) = self.proposing.liveness.report_present(now, self.node, is_relayed) {
            self.enqueue(now, chunk, out);
        }
        if let Some(chunk) = self.proposing.liveness.report_alive(now, self.applied()) {
            self.enqueue(now, chunk, out);
        }
    }

    /// Keeps a pause of this process out of the time that it has waited for log, disk and backend.
    /// Tells the log that renewals may be waiting in this node's sockets.
    pub(super) fn follow_stalls(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let paused_at = self.shared.stalls.note_tick(now);
        let pause = now.since(paused_at.map_or(now, |at| at.after(GAP_MAX)));
        let awake = self.proposing.proposer.note_awake(now, pause, now.after(GAP_MAX));
        self.proposing.liveness.note_pause(now, pause);
        self.proposing.uploads.note_pause(now, pause);
        self.health.disk_reads.note_pause(now, pause);
        self.runner.note_pause(now, pause);
        out.push(Effect::Replica(ToReplica::Awake(awake)));
        if let Some(since) =
            Instant::earliest([paused_at, self.shared.stalls.renewals_wait_since(now)])
            && self.runner.has_leases()
            && self.health.overview.master().is_some()
        {
            let arrival = self.shared.arrival(now, since, ConnectionId(0));
            self.enqueue(now, Chunk::nudge(Some(arrival)), out);
        }
    }

    /// Has the next step of work on locks or due keys follow at once, and not with the next
    /// heartbeat.
    pub(super) fn continue_work(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.health.overview.is_master()
            && self.proposing.proposer.is_idle()
            && self.runner.applier().is_some_and(|applier| applier.status().has_work_left)
        {
            self.enqueue(now, Chunk::nudge(None), out);
        }
    }
}
