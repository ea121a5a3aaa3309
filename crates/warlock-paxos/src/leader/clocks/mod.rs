//! The master's hand on the log clock.

pub(crate) mod log;
pub(crate) mod wall;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::{Leader, Phase};
use crate::base::ids::NodeId;
use crate::base::limits::IDLE_MICROS_MAX;
use crate::base::time::{Instant, LogTime, Run};
use crate::leader::leadership::Lead;
use crate::role::output::{Event, Notice, Output};

impl Leader {
    /// Begins a run of the log clock that the quorum knows, or starts it when nobody does. How far
    /// it had come is known when the log is applied, and for how long it stood still only if all
    /// voters have told what their wall clocks show: one that is not heard may have gone on, and
    /// then it did not stand still.
    pub(super) fn start_log_clock(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Phase::Leading(lead) = &self.phase else {
            return;
        };
        let own = Run::of(lead.ballot);
        if self.applied < lead.barrier {
            return;
        }
        match self.clock.run() {
            Some(run) if run >= own => return,
            Some(_) => {
                self.clock.begin_run(own);
                return self.send_heartbeats(now, out);
            }
            None if !self.wall_clocks.are_known(&self.membership) => return,
            None => {}
        }
        let stopped = self.clock.applied();
        let date = self.wall_clocks.agreed(now, &self.membership, stopped.date_micros());
        let log_time = self.wall_clocks.log_time(now, &self.membership, stopped.run());
        let started = self.clock.start(now, own, date, log_time);
        assert!(started.micros() >= stopped.micros(), "log time falls from {stopped} to {started}");
        out.push(Output::Notify(Notice::Log(Event::ClockStarted { stopped, started })));
        self.send_heartbeats(now, out);
    }

    /// Whether a quorum has heard the log clock from this master. Before that nothing is decided or
    /// read by it: if the master went, the next would start another, by wall clocks.
    pub(super) fn has_told_time(&self, lead: &Lead) -> bool {
        let has_told = |basis| lead.lease.has_told_time(basis) || mutant!(TimeToldToNobody);
        self.clock.basis().is_some_and(has_told)
    }

    /// Begins another run of the log clock once a voter is missing, or its disk does not take what
    /// its clocks show: what it has on record says nothing of how far the log clock falls behind
    /// from now on, or that somebody sets its own.
    pub(super) fn miss_voters(&mut self, now: Instant) {
        let Phase::Leading(lead) = &mut self.phase else {
            return;
        };
        let connected: BTreeSet<_> = self.surroundings.connected(now).collect();
        let has_noted = |node: NodeId| match node == self.node {
            true => self.are_clocks_noted,
            false => connected.contains(&node) && self.wall_clocks.is_known(node),
        };
        let voters = self.membership.voters().iter().copied();
        let missing: BTreeSet<_> = voters.filter(|it| !has_noted(*it)).collect();
        // Whoever was there for a moment may have written down what it saw.
        let misses = !missing.is_subset(&lead.missing);
        lead.missing = missing;
        if let Some(run) = self.clock.run().filter(|run| misses && run.master == lead.ballot) {
            self.clock.begin_run(Run { part: run.part.saturating_add(1), ..run });
        }
    }

    /// What others may know of the wall clock of this node. Where no log clock runs there is
    /// nothing to write down, and all are needed to start one.
    pub(super) fn told_wall_clock(&self, now: Instant) -> Option<LogTime> {
        let is_told = self.are_clocks_noted || self.clock.now(now).is_none();
        self.wall_clocks.reading(now, self.node).filter(|_| is_told)
    }

    /// Tells the host what the clocks show.
    pub(super) fn show_clocks(&self, now: Instant, out: &mut Vec<Output>) {
        let wall = self.wall_clocks.reading(now, self.node);
        if let (Some(log), Some(wall)) = (self.clock.now(now), wall) {
            let wall_micros = wall.date_micros();
            out.push(Output::Notify(Notice::Clocks { log, wall_micros, at: now }));
        }
    }

    /// Has the date follow the wall clocks on which a quorum agrees. Who does not lead only watches
    /// them, so that a new master need not wait as long again.
    pub(super) fn set_date(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Some(before) = self.clock.now(now) else {
            return;
        };
        let date = self.wall_clocks.agreed(now, &self.membership, before.date_micros());
        let leads = matches!(self.phase, Phase::Leading(_));
        if self.clock.set_date(now, date, leads) {
            let after = before.dated(date);
            out.push(Output::Notify(Notice::Log(Event::DateStepped { before, after })));
        }
    }

    /// Has an idle log move on when a key expires, when the date was corrected, or when the feature
    /// version can rise; and now and then while keys are to expire, as after a restart of all nodes
    /// their time may go on from there.
    pub(super) fn want_tick(&mut self, now: Instant) {
        // It stays due while a batch has left keys for the next one.
        let due = match (self.clock.now(now), self.deadline) {
            (Some(time), Some(deadline)) => {
                let idle_until = self.clock.applied().micros().saturating_add(IDLE_MICROS_MAX);
                deadline.micros().min(idle_until) <= time.micros()
            }
            _ => false,
        };
        let due = due || self.clock.has_corrected_date(now);
        self.consider_upgrade(now);
        if let Phase::Leading(lead) = &mut self.phase {
            lead.tick_wanted |= due;
        }
    }
}
