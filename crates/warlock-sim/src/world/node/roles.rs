//! Runs the roles of a node until nothing is left to do at the current instant.

use warlock_node::{Work, assembly};
use warlock_paxos::{Boot, Event as RoleEvent, NodeEffect, NodeId, Notice};

use super::super::World;
use super::super::profile::MILLISECOND;
use super::super::queue::{Event, NodeIndex};
use super::SimNode;
use super::log::LogOp;

/// Local deliveries at one moment, after which something is wrong.
const DELIVERIES_MAX: u32 = 100_000;

impl World {
    /// Delivers what waits in the mailboxes, in any order, and carries out all effects. Now and
    /// then the rest comes a bit later, as tasks on a busy machine.
    pub(in super::super) fn settle(&mut self, index: NodeIndex) {
        for _ in 0..DELIVERIES_MAX {
            self.carry_out(index);
            let step = self.profile.step;
            let late = step > 0 && self.random.chance(120);
            let now = self.now(index);
            let Some(process) = &mut self.nodes[index].process else { return };
            if late && process.node.has_waiting() {
                if !process.has_work {
                    process.has_work = true;
                    let at = self.time + self.random.between(1, step);
                    let start = self.nodes[index].start;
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

    /// Like [`settle`](Self::settle), but draws no random number if the process has ended.
    pub(super) fn settle_if_running(&mut self, index: NodeIndex) {
        if self.nodes[index].process.is_some() {
            self.settle(index);
        }
    }

    /// Goes on with what the mailboxes hold.
    pub(in super::super) fn work(&mut self, index: NodeIndex) {
        if let Some(process) = &mut self.nodes[index].process {
            process.has_work = false;
        }
        self.settle(index);
    }

    /// Wakes the roles of which something is due.
    pub(in super::super) fn timer(&mut self, index: NodeIndex) {
        if !self.nodes[index].scheduler.fire_timer(self.time) {
            return;
        }
        let now = self.now(index);
        let Some(process) = &mut self.nodes[index].process else { return };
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
        let node = &mut self.nodes[index];
        let Some(process) = &node.process else { return };
        let Some(due) = process.node.next_timeout() else { return };
        if let Some(at) = node.scheduler.arm_timer(node.clock.when(due).max(time)) {
            self.queue.push(at, Event::Timer { node: index });
        }
    }

    fn carry_out(&mut self, index: NodeIndex) {
        loop {
            let Some(process) = &mut self.nodes[index].process else { return };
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
                if self.nodes[index].process.is_none() {
                    return;
                }
            }
        }
    }

    fn notice(&mut self, index: NodeIndex, notice: Notice) {
        self.observe_notice(index, &notice);
        if let Notice::Clocks { log, wall_micros, at } = notice {
            self.observe_log_time(index, log, at);
            self.observe_note(index, log, wall_micros);
        }
        if let Notice::ChangeAnswered { ticket, verdict } = &notice {
            self.change_answered(index, *ticket, verdict);
        }
        let is_retired = matches!(notice, Notice::Retired);
        let Some(process) = &mut self.nodes[index].process else { return };
        if let Notice::Serve(end) = &notice {
            process.serves = *end;
        }
        let began = matches!(notice, Notice::Log(RoleEvent::Scouting(_)));
        let leads = matches!(notice, Notice::Log(RoleEvent::LeaseHeld(_)));
        self.counters.elections += u64::from(began);
        self.counters.masterships += u64::from(leads);
        let applied = if let Notice::Apply { slot, .. } = &notice { Some(*slot) } else { None };
        if let Notice::Apply { batch, .. } = &notice {
            self.reports.note_batch(index, self.time, batch);
        }
        let given = self.corrupted(index, notice);
        assembly::handle_notice(&mut self.embedded(index).applying(applied), given);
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
        if let Some(process) = self.nodes[index].process.as_mut().filter(|it| it.work.is_none()) {
            process.node.applied(now);
        }
    }

    /// The applying thread begins with a long batch; meanwhile everything else goes on.
    pub(super) fn begin_work(&mut self, index: NodeIndex, mut work: Box<Work>) {
        // What clients then wait for must not be that.
        let most = if self.is_calm { MILLISECOND } else { self.profile.applying };
        let at = self.time + self.random.below(most) + 1 + self.reports.extra;
        let start = self.nodes[index].start;
        // The state may have all of it long before the roles hear that.
        let is_early = self.random.below(2) == 0;
        if is_early {
            work.run();
        }
        let Some(process) = &mut self.nodes[index].process else { return };
        process.work = Some((work, is_early));
        self.queue.push(at, Event::Applied { node: index, start });
    }

    /// The applying thread is done with a long batch.
    pub(in super::super) fn applied(&mut self, index: NodeIndex) {
        let Some(process) = &mut self.nodes[index].process else { return };
        let Some((mut work, is_done)) = process.work.take() else { return };
        if !is_done {
            self.reports.set_stopwatch(index);
            work.run();
        }
        let slot = process.host.applied();
        self.counters.applied_beside += 1;
        assembly::handle_applied(&mut self.embedded(index).applying(Some(slot)), *work);
        self.go_on_behind_batch(index);
        self.settle(index);
    }

    /// The watcher of a process says that it has ended. Some nodes never hear it, and some when the
    /// next process of that node leads.
    pub(in super::super) fn send_obituaries(&mut self, index: NodeIndex) {
        let SimNode { id: dead, process: Some(process), .. } = &self.nodes[index] else { return };
        let (dead, Some(start)) = (*dead, process.starts.life().starts.newest()) else { return };
        for node in (0..self.nodes.len()).filter(|node| *node != index) {
            let latest = self.random.pick(&[0, 1, 1, 1, 20, 5000]) * MILLISECOND;
            if latest > 0 {
                let at = self.time + self.random.between(1, latest);
                self.queue.push(at, Event::Obituary { node, dead, start });
            }
        }
    }

    pub(in super::super) fn hear_obituary(&mut self, index: NodeIndex, dead: NodeId, start: Boot) {
        if assembly::handle_death(&mut self.embedded(index), dead, start) {
            self.counters.proven_deaths += 1;
            self.trace_node(index, || format!("hears that {dead} has died"));
            self.settle(index);
        }
    }
}
