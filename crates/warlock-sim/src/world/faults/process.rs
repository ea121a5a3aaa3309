//! Faults of processes, machines and clocks.

use warlock_node::ToLeader;
use warlock_paxos::{NodeId, mutant};

use super::super::World;
use super::super::clock::TRUE_RATE;
use super::super::profile::{MICROSECOND, MILLISECOND};
use super::super::queue::{Event, Mend, NodeIndex};

/// Ten years in microseconds.
const TEN_YEARS: u64 = 10 * 366 * 86_400 * 1_000_000;

impl World {
    pub(super) fn kill_process(&mut self, index: NodeIndex) {
        if self.nodes[index].process.is_some() {
            self.counters.kill += 1;
            self.kill(index, false);
            if self.random.chance(20) {
                self.break_for_good(index);
            }
            // Often so soon that what it granted still runs (L2).
            let soon = self.random.pick(&[10, 50, 1500]);
            self.start_later(index, soon * MILLISECOND);
        }
    }

    /// A machine breaks and never comes back, if the others can do without it.
    pub(in super::super) fn break_for_good(&mut self, index: NodeIndex) {
        if self.may_be_lost(self.nodes[index].id) {
            self.counters.broken_for_good += 1;
            self.kill(index, false);
            self.lose(index, "its machine broke");
        }
    }

    pub(super) fn lose_power(&mut self, index: NodeIndex) {
        if self.nodes[index].process.is_some() {
            self.counters.power_loss += 1;
            self.kill(index, true);
            let soon = self.random.pick(&[50, 400, 2500]);
            self.start_later(index, soon * MILLISECOND);
        }
    }

    /// Cuts the power of all, unless the state of one is wrong: its snapshot may be all that is
    /// left of a slot, and then all would have to believe it.
    pub(super) fn lose_power_everywhere(&mut self, _index: NodeIndex) {
        if self.nodes.iter().any(|node| node.memory_error.slot.is_some()) {
            return;
        }
        for index in 0..self.nodes.len() {
            self.lose_power(index);
        }
        if self.random.chance(500) {
            self.lose_wall_clocks();
        }
    }

    /// Has some wall clocks be wrong when the power comes back.
    fn lose_wall_clocks(&mut self) {
        let wrong = self.random.between(1, self.nodes.len() as u64);
        for _ in 0..wrong {
            let index = self.random.index(self.nodes.len());
            self.counters.wall_lost += 1;
            if self.random.chance(300) {
                let time = self.time;
                self.nodes[index].clock.forget_wall(time);
                self.observe_wall(index);
            } else {
                self.step_wall(index);
            }
        }
    }

    /// Stops a process for up to ten leases, as SIGSTOP does.
    pub(super) fn pause(&mut self, index: NodeIndex) {
        if self.nodes[index].process.is_none() {
            return;
        }
        self.counters.pause += 1;
        if mutant!(PausedIsDead) {
            self.send_obituaries(index);
        }
        let leases = self.random.pick(&[1, 5, 9, 10, 11, 20, 100]);
        let lease = Self::TIMING.lease().nanos();
        let span = self.random.between(lease / 100, lease * leases / 10);
        self.pause_for(index, span);
    }

    /// Suspends a machine: as a pause, but its disk stops with it, and its wall clock may be wrong
    /// when it wakes.
    pub(super) fn suspend(&mut self, index: NodeIndex) {
        if self.nodes[index].process.is_none() {
            return;
        }
        self.counters.suspend += 1;
        let span = self.random.between(100, 8000) * MILLISECOND;
        self.nodes[index].disk_latency.stall_until(self.time + span);
        self.pause_for(index, span);
        if mutant!(StopsInSuspend) {
            let time = self.time;
            self.nodes[index].clock.freeze(time, span);
        }
        self.nodes[index].clock.step_wall(-i64::try_from(span / 1000).expect("short"));
        self.observe_wall(index);
    }

    fn pause_for(&mut self, index: NodeIndex, span: u64) {
        self.trace_node(index, || format!("pauses for {} ms", span / MILLISECOND));
        self.nodes[index].scheduler.pause_until(self.time + span);
        self.go_on_later(index);
    }

    /// Lets a paused process go on: what came meanwhile is there, in its order.
    pub(in super::super) fn go_on(&mut self, index: NodeIndex) {
        let late = self.random.pick(&[0, 1, 100, 3_000]) * MICROSECOND;
        let node = &mut self.nodes[index];
        node.scheduler.resume(self.time);
        node.scheduler.delay_timers(self.time + late);
        if let Some(process) = &mut node.process {
            process.syncing_since = self.time;
            process.master.1 = self.time;
        }
        for event in node.scheduler.take_deferred() {
            self.queue.push(self.time, event);
        }
        self.arm_timer(index);
    }

    /// Has a process go on when its pause ends.
    fn go_on_later(&mut self, index: NodeIndex) {
        let at = self.nodes[index].scheduler.paused_until();
        self.queue.push(at, Event::Mend(Mend::Wake(index)));
    }

    /// Freezes a machine so that no clock of it sees that: a hypervisor does this.
    ///
    /// No lease survives that without bound (leases assume clocks right up to rho). The master
    /// counts L(1-rho) from before it asked, an acceptor L(1+rho) from after: exact clocks leave
    /// 2 rho L between the two. So a freeze is shorter than that where a lease is held or asked for
    /// and clocks are exact, and a longer one strikes only who neither leads nor stands for
    /// election; its grants only last longer then, which is safe.
    pub(super) fn freeze(&mut self, index: NodeIndex) {
        if self.profile.stops_clocks {
            return self.freeze_master(index);
        }
        let exact = self.nodes.iter().all(|node| node.clock.is_exact());
        let Some(process) = &self.nodes[index].process else { return };
        let leader = &process.node.leader;
        let is_bystander = leader.leads().is_none() && leader.scouts_with().is_none();
        let lease = Self::TIMING.lease().nanos();
        let rho_twice = Self::TIMING.grant().nanos()
            - Self::TIMING.lease_end(warlock_paxos::Instant::from_nanos(0)).nanos();
        let longest = match (is_bystander, exact) {
            (true, _) => lease * 8,
            (false, true) => rho_twice * 9 / 10,
            (false, false) => return,
        };
        // Two short freezes within one lease would be one long one.
        let recent = self.nodes[index].frozen_at;
        if !is_bystander && recent.is_some_and(|at| at + 4 * lease > self.time) {
            return;
        }
        self.freeze_for(index, longest);
    }

    /// Freezes the master, or else this node, for up to eight leases (L7).
    fn freeze_master(&mut self, other: NodeIndex) {
        let index = self.serving().filter(|_| self.random.chance(700)).unwrap_or(other);
        if self.nodes[index].process.is_some() {
            self.freeze_for(index, Self::TIMING.lease().nanos() * 8);
        }
    }

    fn freeze_for(&mut self, index: NodeIndex, longest: u64) {
        self.counters.freeze += 1;
        self.observe_freeze();
        let span = self.random.between(longest / 20, longest);
        self.nodes[index].frozen_at = Some(self.time + span);
        self.trace_node(index, || format!("freezes for {} ms", span / MILLISECOND));
        let time = self.time;
        let node = &mut self.nodes[index];
        node.scheduler.pause_until(node.scheduler.paused_until().max(time) + span);
        node.clock.freeze(time, span);
        self.observe_clock(index);
        self.go_on_later(index);
    }

    /// Asks a node to hand its mastership over.
    pub(super) fn leave(&mut self, index: NodeIndex) {
        if !self.nodes[index].is_awake(self.time) {
            return;
        }
        self.counters.hand_over += 1;
        let serving = self.nodes.iter().position(|node| {
            node.is_awake(self.time)
                && node.process.as_ref().is_some_and(|process| process.serves.is_some())
        });
        let index = serving.unwrap_or(index);
        let other = self.random.index(self.nodes.len());
        let to: Option<NodeId> = self.random.chance(400).then(|| self.nodes[other].id);
        self.ask_leader(index, ToLeader::Transfer(to));
    }

    /// Moves a wall clock by up to ten years, or all of them if their common server of time errs.
    pub(super) fn step_wall(&mut self, index: NodeIndex) {
        let step = self.random.pick(&[TEN_YEARS, 3_600_000_000, 1_000_000]);
        let step = i64::try_from(self.random.below(step)).expect("ten years fit");
        let forward = self.random.chance(500);
        let step = if forward { step } else { -step };
        let all = 0..self.nodes.len();
        let struck = if self.random.chance(200) { all } else { index..index + 1 };
        for index in struck {
            self.counters.wall_step += 1;
            self.trace_node(index, || format!("wall clock steps by {step} us"));
            self.nodes[index].clock.step_wall(step);
            self.observe_wall(index);
        }
    }

    /// Lets a clock run faster or slower, within the declared bound.
    pub(super) fn change_rate(&mut self, index: NodeIndex) {
        // While frozen machines are about, all of the bound is theirs.
        if self.nodes.iter().any(|node| node.frozen_at.is_some()) {
            return;
        }
        let rho = Self::RHO_PER_MILLE * TRUE_RATE / 1000;
        let drawn = self.random.between(TRUE_RATE - rho, TRUE_RATE + rho);
        let rate = self.random.pick(&[TRUE_RATE - rho, TRUE_RATE + rho, drawn, drawn]);
        self.set_rate(index, rate);
    }

    /// Lets a clock run at `rate` millionths of the true rate.
    pub(super) fn set_rate(&mut self, index: NodeIndex, rate: u64) {
        self.counters.clock_rate += 1;
        let time = self.time;
        self.nodes[index].clock.set_rate(time, rate);
        self.observe_clock(index);
        self.nodes[index].scheduler.cancel_timer();
        self.arm_timer(index);
    }
}
