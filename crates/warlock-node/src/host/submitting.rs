//! Dispatch for commands on their way into the log, and for news to clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{Fate, Instant};
use warlock_store::{Directive, access};

use super::{Effect, Host, TICK, answer_all, count};
use crate::api::replies::{NO_TURN, NOT_EXECUTED, UNKNOWN};
use crate::api::roles::{ToLeader, ToReplica};
use crate::api::worker::{Answer, Bulletin, Chunk, ConnectionId, Maintenance};
use crate::apply::liveness::CUT_OFF;
use crate::apply::machine::refusal;
use crate::health::capacity::LIMIT_PATIENCE;

/// A long command may take this many times the request timeout.
const LONG_PATIENCE: u64 = 3;

impl Host {
    /// Sends a chunk to the log, behind all earlier ones.
    pub(super) fn enqueue(&mut self, now: Instant, chunk: Chunk, out: &mut Vec<Effect>) {
        self.proposer.enqueue(now, chunk);
        self.propose(now, out);
    }

    /// Submits the queued chunks that may go now.
    pub(super) fn propose(&mut self, now: Instant, out: &mut Vec<Effect>) {
        // Checked here rather than at the tick, which may never find a busy state machine idle.
        if self.overview.is_master()
            && let Some(state) = self.runner.applier()
            && let lacks_room = self.shared.lacks_room.load(Ordering::Relaxed)
            && let Some(chunk) = self.capacity.propose_limits(now, state, lacks_room)
        {
            out.push(Effect::Replica(self.proposer.submit(chunk, now.after(LIMIT_PATIENCE))));
        }
        // An excluded node need not wait for a master in order to refuse commands.
        let has_master = self.overview.master().is_some() || self.overview.is_excluded();
        while let Some(submission) = self.proposer.submit_next(now, has_master) {
            count(&self.shared.counters.proposals, 1);
            out.push(Effect::Replica(submission));
        }
    }

    /// As the master, replaces a `*` in `module-commands` by the commands of this node's modules.
    /// It is proposed at each tick until it is applied; only the first one has an effect.
    pub(super) fn name_module_commands(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.overview.is_master()
            && self.runner.replay_end().is_none()
            && let Some(names) = self.shared.store.unnamed_module_commands()
        {
            let chunk = Chunk::of(Directive::Modules(names.as_bytes()));
            out.push(Effect::Replica(self.proposer.submit(chunk, now.after(TICK))));
        }
    }

    /// Submits the administrative acts of this node itself.
    pub(super) fn propose_acts(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let acts = std::mem::take(&mut *self.shared.acts.lock());
        let has_users = self.shared.store.feature_version() >= access::FEATURE_VERSION;
        if has_users && self.overview.master().is_some() {
            let deadline = now.after(self.proposer.timeout());
            for act in acts {
                let chunk = Chunk::of(Directive::Admin(&act.encode()));
                out.push(Effect::Replica(self.proposer.submit(chunk, deadline)));
            }
        }
    }

    /// Answers the clients whose commands were not applied on this node.
    pub(super) fn handle_failed(
        &mut self,
        now: Instant,
        ticket: u64,
        fate: Fate,
        out: &mut Vec<Effect>,
    ) {
        let not_executed = self.not_executed();
        let error = match fate {
            Fate::NotExecuted => &not_executed,
            Fate::Unknown => {
                count(&self.shared.counters.proposals_unknown, 1);
                UNKNOWN
            }
        };
        let chunk = self.proposer.resolve(ticket);
        self.liveness.note_failure(&chunk);
        answer_all(refusal(&chunk, error), out);
        self.uploads.failed(ticket);
        self.propose(now, out);
        self.upload(now, out);
    }

    /// The error for a command that was not executed, with the cause if that is known.
    fn not_executed(&self) -> String {
        let unready = self.shared.status.lock().unready.clone();
        let explain = |reason| format!("CLUSTERDOWN {reason}; the command was not executed");
        unready.map_or_else(|| NOT_EXECUTED.to_owned(), explain)
    }

    /// Has the windows of this node follow the round trips that its writes need.
    pub(super) fn follow_distance(&mut self, now: Instant) {
        let (membership, is_loaded) = (self.overview.membership(), self.proposer.is_loaded());
        let peers = membership.everyone().iter().copied();
        let measured = peers.filter_map(|it| Some((it, self.overview.round_trip(now, it)?)));
        self.proposer.distance.note(measured, is_loaded);
        if let Some(master) = self.overview.master() {
            let distance = self.proposer.distance.of_write(self.node, master.node, membership);
            self.uploads.set_distance(now, distance);
            self.shared.pace.publish(distance, self.uploads.bytes_ahead());
        }
    }

    /// Submits the long commands, and parts of them, that may go now.
    pub(super) fn upload(&mut self, now: Instant, out: &mut Vec<Effect>) {
        while let Some(chunk) = self.uploads.next_lost(now) {
            answer_all(refusal(&chunk, &self.not_executed()), out);
        }
        let deadline = now.after(self.proposer.timeout());
        self.uploads.go_on(now, |chunk| {
            let ticket = self.proposer.next_ticket();
            out.push(Effect::Replica(self.proposer.submit(chunk, deadline)));
            ticket
        });
    }

    /// Continues long commands at the pace of the reachable voters.
    pub(super) fn pace_uploads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if !self.uploads.is_idle() || self.uploads.has_trail() {
            self.uploads.note_held(now, self.replication.voters(now, &self.overview));
            self.shared.pace.publish_lag(self.uploads.has_lagging_voter(now));
            self.upload(now, out);
        }
    }

    /// Refuses the long commands of a connection whose client is gone.
    pub(super) fn cancel_upload(
        &mut self,
        now: Instant,
        worker: usize,
        connection: ConnectionId,
        out: &mut Vec<Effect>,
    ) {
        self.uploads.forget(worker, connection);
        self.pace_uploads(now, out);
    }

    /// Refuses the long commands that have taken, or would take, too long.
    pub(super) fn refuse_slow_uploads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let patience = self.proposer.timeout().per_mille(1000 * LONG_PATIENCE);
        while let Some(chunk) = self.uploads.overdue(now, patience) {
            answer_all(refusal(&chunk, NO_TURN), out);
        }
        // While a long batch is applied, the speed of the links cannot be measured.
        while self.runner.busy_since().is_none()
            && let Some(hopeless) = self.uploads.hopeless(now, patience)
        {
            answer_all(refusal(&hopeless.chunk, &hopeless.reply(patience)), out);
            self.upload(now, out);
        }
    }

    /// Submits the reports that are due on nodes with blocked or subscribed clients.
    pub(super) fn report_liveness(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let has_audience = self.shared.has_audience.load(Ordering::Relaxed);
        if let Some(nodes) = self.liveness.changed_listeners(now) {
            out.push(Effect::Leader(ToLeader::Listeners(nodes)));
        }
        if self.liveness.is_empty() && !has_audience {
            return;
        }
        let Some(master) = self.overview.master() else { return };
        if master.node == self.node && self.shared.lease.held(|| now).is_some() {
            let deadline = now.after(self.proposer.timeout());
            let mut reports = self.liveness.report_absent(now, &self.overview);
            if self.shared.store.feature_version() >= Directive::AWAITED_FEATURE_VERSION {
                reports.extend(self.liveness.report_awaited(now, &self.overview));
            }
            for chunk in reports {
                out.push(Effect::Replica(self.proposer.submit(chunk, deadline)));
            }
        }
        let is_relayed = has_audience && !self.overview.answers(now, master.node);
        if let Some(chunk) = self.liveness.report_present(now, self.node, is_relayed) {
            self.enqueue(now, chunk, out);
        }
        if let Some(chunk) = self.liveness.report_alive(now, self.applied()) {
            self.enqueue(now, chunk, out);
        }
    }

    /// Keeps a pause of this process out of the time that it has waited for log, disk and backend.
    pub(super) fn discount_pause(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let awake = self.proposer.note_tick(now);
        self.liveness.note_pause(now, awake.pause);
        self.uploads.note_pause(now, awake.pause);
        self.disk_reads.note_pause(now, awake.pause);
        self.runner.note_pause(now, awake.pause);
        out.push(Effect::Replica(ToReplica::Awake(awake)));
    }

    /// Tells the log that renewals may be waiting in this node's sockets.
    pub(super) fn report_stall(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some(since) = self.shared.stalls.note_tick(now)
            && self.runner.has_leases()
            && self.overview.master().is_some()
            && let Some(arrival) = self.shared.arrival(now, since, ConnectionId(0))
        {
            self.enqueue(now, Chunk::nudge(Some(arrival)), out);
        }
    }

    /// Has the next step of work on locks follow at once, and not with the next heartbeat.
    pub(super) fn continue_lock_work(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.overview.is_master()
            && self.proposer.is_idle()
            && self.runner.applier().is_some_and(|applier| applier.has_lock_work())
        {
            self.enqueue(now, Chunk::nudge(None), out);
        }
    }

    /// Interrupts blocked and subscribed clients once this node has lost touch with the log.
    pub(super) fn check_cut_off(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let is_in_touch =
            self.overview.master().is_some() && self.shared.recovered.load(Ordering::Relaxed);
        // An election takes three round trips.
        let round_trip = self.overview.round_trips().longest();
        let timeout = self.proposer.timeout().with_round_trips(2, round_trip);
        if self.liveness.is_cut_off(now, is_in_touch, timeout) {
            self.interrupt(CUT_OFF, Vec::new(), out);
        }
    }

    pub(super) fn interrupt(
        &self,
        reason: &'static str,
        parked: Vec<ConnectionId>,
        out: &mut Vec<Effect>,
    ) {
        let is_watched = self.shared.counters.statistics.is_watched();
        if is_watched || self.shared.has_audience.load(Ordering::Relaxed) {
            self.broadcast(vec![Bulletin::Interrupted { reason, parked }], out);
        }
    }

    /// Asks the clients that accept maintenance notices to move to another node.
    pub fn drain(&self, out: &mut Vec<Effect>) {
        self.notify(Maintenance::Moving, out);
    }

    pub(super) fn notify(&self, notice: Maintenance, out: &mut Vec<Effect>) {
        if self.shared.notified.load(Ordering::Relaxed) > 0 {
            self.broadcast(vec![Bulletin::Maintenance(notice)], out);
        }
    }

    /// Sends bulletins to every I/O worker.
    pub(super) fn broadcast(&self, bulletins: Vec<Bulletin>, out: &mut Vec<Effect>) {
        let bulletins: Arc<[Bulletin]> = bulletins.into();
        answer_all((0..self.workers).map(|it| (it, Answer::Told(Arc::clone(&bulletins)))), out);
    }
}
