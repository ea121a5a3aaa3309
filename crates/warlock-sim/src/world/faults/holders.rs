//! Faults that strike just after a master has granted a read lease, while all of it is to run.
//!
//! A holder that cannot hear is harmless under a master that waits for it. So most of these faults
//! come in pairs: one for the holder, and one that replaces the master.

use super::super::World;
use super::super::clock::TRUE_RATE;
use super::super::network::Cut;
use super::super::profile::MILLISECOND;
use super::super::queue::{Event, Mend, NodeIndex};
use super::Strike;

impl World {
    /// Now and then has faults follow a grant: before it arrives, or before the next one.
    pub(in super::super) fn aim_later(&mut self, master: NodeIndex, holder: NodeIndex) {
        if self.is_calm || !self.random.chance(self.profile.holders.aim) {
            return;
        }
        let latest = self.random.pick(&[1, self.profile.round_trip(), 100 * MILLISECOND]);
        let at = self.time + self.random.below(latest);
        self.queue.push(at, Event::Aim { master, holder });
    }

    /// Strikes a holder, its master, or both.
    pub(in super::super) fn aim(&mut self, master: NodeIndex, holder: NodeIndex) {
        if self.is_calm {
            return;
        }
        self.counters.aimed_at_holder += 1;
        if self.random.chance(300) {
            let rho = Self::RHO_PER_MILLE * TRUE_RATE / 1000;
            self.set_rate(holder, TRUE_RATE - rho);
            self.set_rate(master, TRUE_RATE + rho);
        }
        self.strike_holder(holder);
        match self.random.below(10) {
            0..=2 => self.leave(master),
            3 | 4 => self.kill_process(master),
            5 => self.pause(master),
            6 => {
                let index = self.random.pick(&[master, holder]);
                self.expel(master, index);
            }
            7 => self.wish_holder(holder, false),
            _ => {}
        }
        if self.random.chance(150) {
            // An acceptor forgets whom it has heard of.
            let index = self.random.index(self.nodes.len());
            self.kill_process(index);
        }
    }

    fn strike_holder(&mut self, holder: NodeIndex) {
        let strikes: [Strike; 10] = [
            |_, _| {},
            Self::pause,
            Self::kill_process,
            Self::lose_power,
            Self::stall_own_disk,
            |world, index| world.cut_direction(index, true, None),
            |world, index| world.cut_direction(index, false, None),
            |world, index| world.isolate(index, Cut::Drop),
            |world, index| world.isolate(index, Cut::Hold),
            |world, index| {
                world.clog_node(index);
                let at = world.time + world.random.between(50, 900) * MILLISECOND;
                world.queue.push(at, Event::Mend(Mend::UnclogNode(index)));
            },
        ];
        let strike = self.random.pick(&strikes);
        strike(self, holder);
    }
}
