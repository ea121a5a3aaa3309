//! What goes wrong, one thing after the other, as the weights of the run have it.
//!
//! Guarantees hold only within the fault model, so faults keep to it:
//!
//! - Crashes, pauses, partitions, slow or full disks, failing writes and clocks within their bound
//!   may strike every node, all at once.
//! - Disks that break promises (rot, lies, misdirected writes, lost directories) are confined to
//!   a minority, chosen when the run begins.
//! - The newest snapshot may be damaged on every node that has more to go on from.
//! - A clock that is wrong beyond its bound, such as that of a frozen machine, may strike only a
//!   node that holds no lease and asks for none: see `freeze`.

mod disk;
mod holders;
mod memory;
mod network;
mod process;

use super::World;
use super::node::SimNode;
use super::node::timing::DiskLatency;
use super::queue::{Event, Mend, NodeIndex};

/// Lets something go wrong on a node, or near it.
type Strike = fn(&mut World, NodeIndex);

impl World {
    /// Has the next fault come after a while.
    pub(super) fn fault_later(&mut self) {
        let every = self.profile.fault_every;
        let at = self.time + self.random.around(every) + 1;
        self.queue.push(at, Event::Fault);
    }

    /// Something goes wrong.
    pub(super) fn fault(&mut self) {
        if self.is_calm {
            return;
        }
        self.fault_later();
        if !self.is_founded() && !self.may_disturb_founding() {
            return;
        }
        self.rank_voters();
        self.log_in_or_out();
        self.change_quotas();
        let index = self.random.index(self.nodes.len());
        let weights = self.profile.weights;
        let faults: [(u64, Strike); 30] = [
            (weights.kill, Self::kill_process),
            (weights.power_loss, Self::lose_power),
            (weights.power_loss_of_all, Self::lose_power_everywhere),
            (weights.blackout, Self::black_out_later),
            (weights.pause, Self::pause),
            (weights.freeze, Self::freeze),
            (weights.suspend, Self::suspend),
            (weights.leave, Self::leave),
            (weights.wipe, Self::wipe_unreliable),
            (weights.set_back, Self::set_back),
            (weights.partition, Self::partition),
            (weights.clog, Self::clog),
            (weights.swizzle, Self::swizzle),
            (weights.one_way, Self::cut_one_way),
            (weights.reset, Self::reset_some),
            (weights.disk_error, Self::fail_disk),
            (weights.disk_full, Self::fill_disk),
            (weights.disk_stall, Self::stall_disk),
            (weights.disk_lie, Self::let_disk_lie),
            (weights.misdirect, Self::misdirect),
            (weights.rot, Self::rot),
            (weights.lose_log, Self::lose_log),
            (weights.wall_step, Self::step_wall),
            (weights.clock_rate, Self::change_rate),
            (weights.memory_flip, Self::flip_memory),
            (weights.spoil, Self::spoil_snapshot),
            (weights.upgrade, Self::upgrade),
            (weights.second_copy, Self::start_second_copy),
            (weights.address, Self::give_address_away),
            (weights.lease, Self::set_lease),
        ];
        let mut choice = self.random.below(faults.iter().map(|(weight, _)| weight).sum());
        for (weight, strike) in faults {
            if choice < weight {
                strike(self, index);
                break;
            }
            choice -= weight;
        }
        self.use_app();
    }

    /// A node that may serve reads, if there is one.
    pub(super) fn serving(&self) -> Option<NodeIndex> {
        let serves =
            |node: &SimNode| node.process.as_ref().is_some_and(|process| process.serves.is_some());
        self.nodes.iter().position(serves)
    }

    /// A fault ends.
    pub(super) fn mend(&mut self, mend: Mend) {
        match mend {
            Mend::Partition(number) if number == self.network.partition => self.end_partition(),
            Mend::Partition(_) => {}
            Mend::Wake(node) if !self.nodes[node].scheduler.is_paused(self.time) => {
                self.go_on(node);
            }
            Mend::Wake(_) => {}
            Mend::Link(link) => self.unclog(link),
            Mend::ClogNode(node) => self.clog_node(node),
            Mend::UnclogNode(node) => self.unclog_node(node),
            Mend::Disk(node) => self.nodes[node].disk.set_full(false),
            Mend::Honest(node) => self.end_lie(node),
            Mend::Blackout(node) => self.black_out(node),
        }
    }

    /// Ends every fault at once.
    pub(super) fn end_faults(&mut self) {
        self.end_partition();
        for link in 0..self.network.links.len() {
            self.network.links[link].clogs = 0;
            // What a slow link still carries holds nothing up that comes now.
            self.network.links[link].last_arrivals = [self.time; 2];
            self.release(link);
        }
        for index in 0..self.nodes.len() {
            self.end_lie(index);
            let (calm, time) = (super::profile::MILLISECOND, self.time);
            let node = &mut self.nodes[index];
            node.disk.set_full(false);
            node.disk.forget_failures();
            node.disk_latency = DiskLatency::new(calm);
            self.nodes[index].clock.thaw(time);
            self.go_on(index);
            self.finish_io(index);
        }
    }
}
