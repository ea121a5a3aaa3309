//! Carries out what roles and host of a node want, until nothing is left to do at this moment.

use warlock_node::{Effect, Fatal, SnapshotJob, Work};
use warlock_paxos::{
    Boot, Event as RoleEvent, LogTime, Node, NodeEffect, NodeId, Notice, PValue, Record, Slot,
};

use super::super::World;
use super::super::queue::{Event, NodeIndex};
use super::super::weather::MILLISECOND;
use super::Site;
use super::log::LogOp;

/// Local deliveries at one moment, after which something is wrong.
const DELIVERIES_MAX: u32 = 100_000;

impl World {
    /// Delivers what waits in the mailboxes, in any order, and carries out all effects. Now and
    /// then the rest comes a bit later, as tasks on a busy machine.
    pub(in super::super) fn settle(&mut self, index: NodeIndex) {
        for _ in 0..DELIVERIES_MAX {
            self.carry_out(index);
            let step = self.weather.step;
            let late = step > 0 && self.random.chance(120);
            let now = self.now(index);
            let Some(process) = &mut self.sites[index].process else { return };
            if late && process.node.has_waiting() {
                if !process.has_work {
                    process.has_work = true;
                    let at = self.time + self.random.between(1, step);
                    let start = self.sites[index].start;
                    self.queue.push(at, Event::Work { node: index, start });
                }
                break;
            }
            let choice = self.random.index(16);
            if !process.node.deliver(now.boot, choice) {
                break;
            }
        }
        self.check_node(index);
        self.arm_timer(index);
    }

    /// Goes on with what the mailboxes hold.
    pub(in super::super) fn work(&mut self, index: NodeIndex) {
        if let Some(process) = &mut self.sites[index].process {
            process.has_work = false;
        }
        self.settle(index);
    }

    /// Wakes the roles of which something is due.
    pub(in super::super) fn timer(&mut self, index: NodeIndex) {
        if self.sites[index].timer_at != self.time {
            return;
        }
        self.sites[index].timer_at = u64::MAX;
        let now = self.now(index);
        let Some(process) = &mut self.sites[index].process else { return };
        if process.node.next_timeout().is_some_and(|at| at <= now.boot) {
            process.node.handle_timeout(now.boot, now.wall);
            self.settle(index);
        } else {
            self.arm_timer(index);
        }
    }

    /// Sees to it that the node is woken when something is due next.
    pub(in super::super) fn arm_timer(&mut self, index: NodeIndex) {
        let time = self.time;
        let site = &mut self.sites[index];
        let Some(process) = &site.process else { return };
        let Some(due) = process.node.next_timeout() else { return };
        let at = site.clock.when(due).max(time).max(site.paused_until).max(site.timers_after);
        if at < site.timer_at {
            site.timer_at = at;
            self.queue.push(at, Event::Timer { node: index });
        }
    }

    fn carry_out(&mut self, index: NodeIndex) {
        loop {
            let Some(process) = &mut self.sites[index].process else { return };
            let effects = process.node.take_effects();
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    NodeEffect::Send { to, message } => self.send_in_time(index, to, message),
                    NodeEffect::Persist { record, then } => {
                        self.write_log(index, LogOp::Persist { record, then });
                    }
                    NodeEffect::Notify(notice) => self.notice(index, notice),
                }
                if self.sites[index].process.is_none() {
                    return;
                }
            }
        }
    }

    fn notice(&mut self, index: NodeIndex, notice: Notice) {
        self.observe_notice(index, &notice);
        if let Notice::Clocks { log, wall_micros, at } = notice {
            if let Some(process) = &mut self.sites[index].process {
                let are_noted = process.starts.note_clocks(at, log, wall_micros);
                process.node.leader.note_clocks_noted(are_noted);
            }
            self.observe_log_time(index, log, at);
            self.observe_note(index, log, wall_micros);
        }
        if let Notice::ChangeAnswered { ticket, verdict } = &notice {
            self.change_answered(index, *ticket, verdict);
        }
        let is_retired = matches!(notice, Notice::Retired);
        let now = self.now(index);
        let Some(process) = &mut self.sites[index].process else { return };
        if let Notice::Serve(end) = &notice {
            process.serves = *end;
        }
        let began = matches!(notice, Notice::Log(RoleEvent::Scouting(_)));
        let leads = matches!(notice, Notice::Log(RoleEvent::LeaseHeld(_)));
        self.counters.elections += u64::from(began);
        self.counters.masterships += u64::from(leads);
        let applied = if let Notice::Apply { slot, .. } = &notice { Some(*slot) } else { None };
        let given = self.corrupted(index, notice);
        let mut effects = Vec::new();
        let Some(process) = &mut self.sites[index].process else { return };
        process.host.handle_notice(now.boot, given, &mut effects);
        let is_applied = |slot: &Slot| process.host.applied() > *slot;
        if let Some(slot) = applied.filter(is_applied) {
            self.observe_applied(index, slot);
        }
        self.carry_out_host(index, effects);
        if applied.is_some() {
            self.go_on_behind_batch(index);
        }
        if is_retired {
            self.retired(index);
        }
    }

    /// Lets the replica go on unless the batch takes long.
    fn go_on_behind_batch(&mut self, index: NodeIndex) {
        let now = self.now(index).boot;
        if let Some(process) = self.sites[index].process.as_mut().filter(|it| it.work.is_none()) {
            process.node.applied(now);
        }
    }

    /// The applying thread begins with a long batch; meanwhile everything else goes on.
    fn begin_work(&mut self, index: NodeIndex, mut work: Box<Work>) {
        // What clients then wait for must not be that.
        let most = if self.is_calm { MILLISECOND } else { self.weather.applying };
        let at = self.time + self.random.below(most) + 1;
        let start = self.sites[index].start;
        // The state may have all of it long before the roles hear that.
        let is_early = self.random.below(2) == 0;
        if is_early {
            work.run();
        }
        let now = self.now(index).boot;
        let Some(process) = &mut self.sites[index].process else { return };
        process.node.leader.note_applying(now, true);
        process.work = Some((work, is_early));
        self.queue.push(at, Event::Applied { node: index, start });
    }

    /// The applying thread is done with a long batch.
    pub(in super::super) fn applied(&mut self, index: NodeIndex) {
        let now = self.now(index).boot;
        let Some(process) = &mut self.sites[index].process else { return };
        let Some((mut work, is_done)) = process.work.take() else { return };
        process.node.leader.note_applying(now, false);
        let mut effects = Vec::new();
        if !is_done {
            work.run();
        }
        process.host.handle_applied(now, *work, &mut effects);
        let slot = process.host.applied();
        self.counters.applied_beside += 1;
        self.observe_applied(index, Slot::new(slot.position() - 1));
        self.carry_out_host(index, effects);
        self.go_on_behind_batch(index);
        self.settle(index);
    }

    /// Carries out what the host wants done.
    pub(in super::super) fn carry_out_host(&mut self, index: NodeIndex, effects: Vec<Effect>) {
        for effect in effects {
            let now = self.now(index).boot;
            let (wrong, spares) = (self.sites[index].wrong, self.spares_snapshot(index));
            let Some(process) = &mut self.sites[index].process else { return };
            let node = &mut process.node;
            match effect {
                Effect::Answer { answer, .. } => self.answer(index, answer),
                Effect::Submit { ticket, commands, deadline } => node.with_replica(|it, out| {
                    it.handle_submit(now, ticket, commands, deadline, out);
                }),
                Effect::Read { ticket, deadline } => {
                    process.reads.insert(ticket, self.checks.acknowledged.end());
                    node.with_replica(|it, out| it.handle_read(now, ticket, deadline, out));
                }
                Effect::Apply(work) => self.begin_work(index, work),
                Effect::Expiry(deadline) => node.leader.note_deadline(deadline),
                Effect::Listeners(nodes) => node.leader.note_listeners(nodes),
                Effect::Fault(fault) => node.acceptor.note_fault(fault),
                Effect::Digest(slot, digest) => node.leader.note_digest(slot, digest),
                Effect::Snapshot(SnapshotJob::Take { .. } | SnapshotJob::WriteBack { .. })
                    if spares => {}
                Effect::Shortage(shortage) => node.leader.note_shortage(shortage),
                Effect::Snapshot(job) => self.order(index, job),
                Effect::Stored(slot) => {
                    self.counters.snapshots += 1;
                    node.replica.note_snapshot(slot);
                }
                Effect::Truncate(slot) => {
                    node.replica.note_log_start(slot);
                    self.write_log(index, LogOp::Truncate(slot));
                }
                Effect::Written(slot, end) => node.with_replica(|it, out| {
                    it.handle_snapshot_written(slot, end, out);
                }),
                Effect::LogRead { to, from, batches } => {
                    self.counters.log_reads += u64::from(!batches.is_empty());
                    node.with_replica(|it, out| it.handle_log_read(to, from, batches, out));
                }
                Effect::Installed { slot, log_time } => self.installed(index, slot, log_time),
                Effect::Refused => node.replica.handle_snapshot_refused(),
                Effect::SendChunk { chunk, .. } if wrong.is_some_and(|it| it < chunk.slot) => {}
                Effect::SendChunk { to, chunk } => {
                    self.send(index, to, &warlock_paxos::Message::SnapshotChunk(chunk));
                }
                Effect::Fatal(
                    Fatal::Retired
                    | Fatal::Renamed
                    | Fatal::NotAdmitted(_)
                    | Fatal::Contested(_)
                    | Fatal::Reset(_)
                    | Fatal::Recompute,
                ) => {}
                Effect::Fatal(Fatal::Outdated(reason)) => self.left_behind(index, &reason),
                Effect::Fatal(Fatal::Disk(_) | Fatal::Engine(_)) => self.stop_by_disk(index),
                Effect::Reset(below) => self.reset_node(index, below),
                Effect::Recompute => self.recompute(index),
                Effect::Members(membership) => self.enter_membership(index, &membership),
                // Operators of simulated clusters speak with the leader itself.
                Effect::Change { .. }
                | Effect::Transfer(_)
                | Effect::FinishUpgrade
                | Effect::Join { .. }
                | Effect::Joined(..)
                | Effect::Retired(_)
                | Effect::HandedOver => {}
            }
        }
    }

    fn installed(&mut self, index: NodeIndex, slot: Slot, log_time: LogTime) {
        let now = self.now(index).boot;
        let Some(process) = &mut self.sites[index].process else { return };
        process.node.with_replica(|it, out| {
            it.handle_snapshot_installed(now, slot, log_time, out);
        });
        process.starts.own_memory().note_below(slot);
        self.observe_installed(index, slot);
    }

    /// Takes note of the ballot in a record that is about to be written.
    pub(super) fn note_ballot(&mut self, index: NodeIndex, record: &Record) {
        let Some(process) = &mut self.sites[index].process else { return };
        if let Record::Promise { ballot } | Record::Accept(PValue { ballot, .. }) = record {
            process.ballot = process.ballot.max(*ballot);
        }
    }

    /// The watcher of a process says that it has ended. Some nodes never hear it, and some when the
    /// next process of that node leads.
    pub(in super::super) fn send_obituaries(&mut self, index: NodeIndex) {
        let Site { id: dead, process: Some(process), .. } = &self.sites[index] else { return };
        let (dead, Some(start)) = (*dead, process.starts.life().starts.newest()) else { return };
        for node in (0..self.sites.len()).filter(|node| *node != index) {
            let latest = self.random.pick(&[0, 1, 1, 1, 20, 5000]) * MILLISECOND;
            if latest > 0 {
                let at = self.time + self.random.between(1, latest);
                self.queue.push(at, Event::Obituary { node, dead, start });
            }
        }
    }

    pub(in super::super) fn hear_obituary(&mut self, index: NodeIndex, dead: NodeId, start: Boot) {
        let Some(process) = &mut self.sites[index].process else { return };
        let Some(ballot) = process.starts.handle_death(dead, start) else { return };
        self.counters.proven_deaths += 1;
        self.trace_site(index, || format!("hears that {dead} has died"));
        self.act(index, |node: &mut Node, now| {
            node.with_leader(now.boot, |leader, out| leader.handle_death(now.boot, ballot, out));
        });
    }

    /// Tells the roles that a connection with a peer is gone.
    pub(in super::super) fn peer_down(&mut self, index: NodeIndex, peer: NodeId) {
        let now = self.now(index).boot;
        if let Some(process) = &mut self.sites[index].process {
            let mut effects = Vec::new();
            process.host.handle_peer_down(now, peer, &mut effects);
            process.starts.handle_down(peer);
            self.carry_out_host(index, effects);
        }
        self.act(index, |node: &mut Node, now| {
            node.with_leader(now.boot, |leader, out| leader.handle_peer_down(now.boot, peer, out));
            node.replica.handle_peer_down(peer);
        });
    }
}
