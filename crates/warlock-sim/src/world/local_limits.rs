//! Gives each process its own limits on replies and on long batches. None of them may change what
//! a batch does, which the comparison of digests checks. The same runs have small budgets for their
//! batches, so that commands are postponed, and entries seem slow, so that users are paced.

use warlock_node::{Machine, ReplyLimits};
use warlock_paxos::LogTime;
use warlock_store::{Applier, Reader};

use super::World;
use super::queue::NodeIndex;
use super::stopwatch::{self, EntryTracker};

impl World {
    /// The state machine of a process that starts.
    pub(super) fn machine(&mut self, applier: Applier, store: &Reader, at: LogTime) -> Machine {
        let mut machine = Machine::new(applier, at, self.profile.workers);
        machine.time_by(stopwatch::quick);
        machine.track_by(Box::new(EntryTracker::default()));
        if !self.profile.has_local_limits || self.is_calm {
            return machine;
        }
        let mut limits = ReplyLimits::DEFAULT;
        // The checks of clients that wait and listen allow no reply to be lost.
        if self.actors.is_empty() {
            limits.undelivered_bytes = self.random.pick(&[0, 100, usize::MAX]);
            limits.always_bytes = self.random.pick(&[20, 1000, limits.always_bytes]);
            store.limit_replies(self.random.pick(&[30, 1000, usize::MAX]));
        }
        machine.limit_replies(limits);
        machine.time_by(stopwatch::slow);
        machine
    }

    /// Length of a batch from which on a process that starts applies it beside the roles. It also
    /// decides on how much fuel scripts are tried first.
    pub(super) fn long_batch(&mut self) -> usize {
        match self.profile.has_local_limits {
            true => self.random.pick(&[0, 100, 1_000, usize::MAX]),
            false => self.profile.long_batch,
        }
    }

    /// Now and then, has a node that is awake propose another `batch-budget`.
    pub(super) fn vary_batch_budget(&mut self, index: NodeIndex) {
        let may_vary = self.profile.has_local_limits && !self.is_calm;
        if may_vary && self.nodes[index].is_awake(self.time) && self.random.chance(20) {
            self.counters.budget_set += 1;
            let budget = self.random.pick(&[1, 20, 300, 5000]);
            self.configure(index, "batch-budget", budget);
        }
    }

    /// Lets every node answer every read again.
    pub(super) fn lift_reply_limits(&self) {
        for process in self.nodes.iter().filter_map(|node| node.process.as_ref()) {
            process.shared.store.limit_replies(usize::MAX);
        }
    }
}
