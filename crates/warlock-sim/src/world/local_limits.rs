//! Gives each process its own limits on replies and on long batches. None of them may change what
//! a batch does, which the comparison of digests checks.

use warlock_node::{Machine, ReplyLimits};
use warlock_paxos::LogTime;
use warlock_store::{Applier, Reader};

use super::World;

impl World {
    /// The state machine of a process that starts.
    pub(super) fn machine(&mut self, applier: Applier, store: &Reader, at: LogTime) -> Machine {
        let mut machine = Machine::new(applier, at, 1);
        if !self.profile.has_local_limits || self.is_calm {
            return machine;
        }
        let mut limits = ReplyLimits::DEFAULT;
        limits.batch_bytes = self.random.pick(&[0, 0, 10, 300, limits.batch_bytes]);
        // The checks of clients that wait and listen allow no reply to be lost.
        if self.actors.is_empty() {
            limits.undelivered_bytes = self.random.pick(&[0, 100, usize::MAX]);
            limits.always_bytes = self.random.pick(&[20, 1000, limits.always_bytes]);
            store.limit_replies(self.random.pick(&[30, 1000, usize::MAX]));
        }
        machine.limit_replies(limits);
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

    /// Lets every node answer every read again.
    pub(super) fn lift_reply_limits(&self) {
        for process in self.nodes.iter().filter_map(|node| node.process.as_ref()) {
            process.shared.store.limit_replies(usize::MAX);
        }
    }
}
