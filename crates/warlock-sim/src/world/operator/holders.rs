//! Operators give nodes read leases and take them away, with the commands that people use.

use warlock_paxos::Change;

use super::super::World;
use super::super::profile::MILLISECOND;
use super::super::queue::{Event, NodeIndex};

/// Nanoseconds between two attempts to add the first holders.
const AT_FIRST: u64 = 150 * MILLISECOND;

impl World {
    /// Has operators look at the holders after a while.
    pub(in super::super) fn place_later(&mut self) {
        if self.profile.holders.share == 0 {
            return;
        }
        let every = match self.counters.holders_added {
            0 => AT_FIRST,
            _ => self.profile.holders.every,
        };
        let at = self.time + self.random.around(every) + 1;
        self.queue.push(at, Event::Place);
    }

    /// An operator adds or removes a holder. The first ones are added together.
    pub(in super::super) fn place(&mut self) {
        if self.is_calm {
            return;
        }
        self.place_later();
        let one = self.random.index(self.nodes.len());
        let is_first = self.counters.holders_added == 0;
        for index in if is_first { 0..self.nodes.len() } else { one..one + 1 } {
            let holds = self.random.chance(self.profile.holders.share);
            if holds || !is_first {
                self.wish_holder(index, holds);
            }
        }
    }

    /// Asks a master to remove a node, in the runs in which nodes come and go.
    pub(in super::super) fn expel(&mut self, master: NodeIndex, index: NodeIndex) {
        let node = &self.nodes[master];
        let Some(process) = node.process.as_ref().filter(|_| node.is_awake(self.time)) else {
            return;
        };
        if self.profile.changes.every > 0 {
            let view = process.node.leader.membership().view();
            self.ask_change(master, view, Change::Remove { node: self.nodes[index].id }, false);
        }
    }
}
