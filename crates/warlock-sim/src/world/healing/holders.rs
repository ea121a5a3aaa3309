//! The last step of some runs with read leases: a healthy node gets a lease, and then dies or
//! hangs. Writes wait for it once.

use warlock_checkers::check::{Violation, write_waits_once};

use super::super::World;
use super::super::profile::{MILLISECOND, SECOND};
use super::super::queue::NodeIndex;

/// How long a healthy node may take to get its lease: the longest back-off, and some heartbeats.
const GRANTED: u64 = 35 * SECOND;

/// How long writes are tried after the holder has gone: three leases.
const TRIED: u64 = 1500 * MILLISECOND;

impl World {
    /// Takes a holder from a cluster that has converged and that can do without it.
    pub(super) fn lose_a_holder(&mut self) -> Result<(), Violation> {
        let Some(master) = self.serving().filter(|_| self.profile.holders.loses_one) else {
            return Ok(());
        };
        let id = self.nodes[master].id;
        let others = self.voting().into_iter().filter(|it| *it != id && self.may_be_lost(*it));
        let others: Vec<NodeIndex> = others.map(Self::index_of).collect();
        self.give_up(0);
        if others.is_empty() || !self.actors.is_empty() || !self.connect_with(0, master) {
            return Ok(());
        }
        let (holder, added) = (self.random.pick(&others), self.counters.holders_added);
        self.wish_through(0, holder, true);
        self.await_reply()?;
        if self.counters.holders_added == added {
            // The upgrade is not finished.
            return Ok(());
        }
        self.await_lease(holder)?;
        self.counters.holders_lost += 1;
        match self.random.below(3) {
            0 => self.nodes[holder].scheduler.pause_until(self.time + 10 * TRIED),
            kind => self.kill(holder, kind == 1),
        }
        self.lose(holder, "it held a read lease and is gone");
        self.write_without(master, holder)
    }

    fn await_lease(&mut self, holder: NodeIndex) -> Result<(), Violation> {
        self.run_until(self.time + GRANTED, |world| world.holds_read_lease(holder))?;
        // A node that has lost its promises gets none until every other voter has answered it.
        let process = self.nodes[holder].process.as_ref();
        let abstains = process.is_some_and(|it| it.node.acceptor.has_lost_state());
        if abstains || self.holds_read_lease(holder) {
            return Ok(());
        }
        let id = self.nodes[holder].id;
        let sentence = format!("{id} gets no read lease in a healthy cluster");
        Err(Violation::liveness("service", &[id], sentence))
    }

    fn write_without(&mut self, master: NodeIndex, holder: NodeIndex) -> Result<(), Violation> {
        let (node, gone) = (&self.nodes[master], self.time);
        let Some(end) = node.process.as_ref().and_then(|it| it.serves) else { return Ok(()) };
        let lease_end = node.clock.when(end);
        while self.time < gone.max(lease_end) + TRIED {
            let sent = self.time;
            self.write_aside(0);
            self.await_reply()?;
            write_waits_once(self.nodes[holder].id, lease_end, sent, self.time)?;
            self.run_until(self.time + 100 * MILLISECOND, |_| false)?;
        }
        Ok(())
    }

    fn await_reply(&mut self) -> Result<(), Violation> {
        self.run_until(self.time + 10 * SECOND, |world| world.clients[0].is_idle())
    }
}
