//! A bit that flips in the memory of one node, the master's or another's: from then on its state
//! machine holds something else than the log says.
//!
//! The others must be able to tell: no machine is lost for good meanwhile, and where two may be all
//! that is left, the wrong state does not get into a snapshot. Without a majority only an operator
//! could choose then.
//!
//! What it holds besides is in a database that no client looks at, so that the seconds until the
//! nodes notice are no violation of what clients are promised. Within them no other node gets a
//! snapshot from this one: that would be a second fault.

use bytes::Bytes;
use warlock_checkers::check::Violation;
use warlock_paxos::{Batch, Fault, Incarnation, Notice, Origin, Proposal, Slot};
use warlock_store::entry;

use super::super::World;
use super::super::node::{MemoryError, SimNode};
use super::super::profile::{MILLISECOND, SECOND};
use super::super::queue::NodeIndex;

/// The last database.
const HIDDEN: u8 = 15;

/// How long a wrong state may last once all nodes answer: a comparison a second, doubts of two
/// seconds, half a minute if the node was damaged right after its start and no majority can tell,
/// a start, and the state from others if it needs that.
const WRONG_MAX: u64 = 45 * SECOND;

impl World {
    /// Has the next slot that a node applies leave something else in its memory than it should.
    pub(super) fn flip_memory(&mut self, index: NodeIndex) {
        let serving = self.serving().filter(|_| self.random.chance(500));
        let index = serving.unwrap_or(index);
        let is_alone = self.checks.views.newest().everyone().len() < 2;
        let is_hurt = |node: &SimNode| {
            node.memory_error.slot.is_some() || node.lost.is_some() || node.is_replaced
        };
        let is_second = self.nodes.iter().any(is_hurt);
        if self.nodes[index].process.is_none() || is_alone || is_second || !self.is_member(index) {
            return;
        }
        // An engine is written to when it must be: nothing keeps a wrong state out of it.
        if self.profile.has_backends && self.may_be_few() {
            return;
        }
        self.counters.memory_flip += 1;
        self.counters.memory_flip_master += u64::from(serving.is_some());
        let next = self.nodes[index].process.as_ref().map(|process| process.node.replica.applied());
        self.nodes[index].memory_error = MemoryError { slot: next, is_on_disk: false };
        self.trace_node(index, || String::from("has a flipped bit in its memory"));
    }

    /// What the state machine of a node is given for a notice.
    pub(in super::super) fn corrupted(&self, index: NodeIndex, notice: Notice) -> Notice {
        let Notice::Apply { slot, batch, tickets } = notice else { return notice };
        if self.nodes[index].memory_error.slot != Some(slot) {
            return Notice::Apply { slot, batch, tickets };
        }
        let (id, incarnation) = (self.nodes[index].id, Incarnation::new(u128::MAX));
        let origin = Origin { node: id, incarnation, sequence: slot.position() };
        let mut proposals = batch.proposals();
        // No two faults leave the same behind.
        let commands = hidden_write(&format!("{id} {slot}"));
        proposals.push(Proposal { origin, commands });
        Notice::Apply { slot, batch: Batch::new(batch.stamp(), &proposals), tickets }
    }

    /// Whether the state of a node is wrong now.
    pub(in super::super) fn is_wrong(&self, index: NodeIndex) -> bool {
        let node = &self.nodes[index];
        let applied = node.process.as_ref().map(|process| process.node.replica.applied());
        node.memory_error.slot.is_some_and(|wrong| applied.is_some_and(|applied| wrong < applied))
    }

    /// Whether what a node would write into a snapshot is wrong, and two nodes may be left to say
    /// so, or all others would need that snapshot to say anything.
    ///
    /// A withheld snapshot never ends, so the node cannot reset until it restarts. If its disk is
    /// wrong already, only a reset helps, and no snapshot is withheld.
    pub(in super::super) fn spares_snapshot(&self, index: NodeIndex) -> bool {
        let applied =
            |node: &SimNode| node.process.as_ref().map(|process| process.node.replica.applied());
        let own = applied(&self.nodes[index]);
        // The node itself is one of them.
        let level = self.nodes.iter().filter(|node| applied(node) >= own).count();
        let is_only_in_memory = self.is_wrong(index) && !self.nodes[index].memory_error.is_on_disk;
        is_only_in_memory && (self.may_be_few() || level < 3)
    }

    const fn may_be_few(&self) -> bool {
        self.profile.nodes < 3 || self.profile.changes.every > 0
    }

    /// A node starts with a snapshot of all below `slot`, its own or that of a peer: what came to
    /// be in memory after that is gone.
    pub(in super::super) fn remembers_only(&mut self, index: NodeIndex, slot: Slot) {
        let node = &mut self.nodes[index];
        node.memory_error.slot = node.memory_error.slot.filter(|&wrong| wrong < slot);
        node.memory_error.is_on_disk = node.memory_error.slot.is_some();
    }

    /// A node thinks that its state is wrong, or may be. Until it is settled whose is, any node may
    /// refuse to serve, so a master counts as known from now on only.
    pub(in super::super) fn observe_diverged(&mut self, index: NodeIndex, fault: Fault) {
        self.counters.wrong_state_found += 1;
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            process.master.1 = self.time;
        }
        if fault == Fault::Contradicted && !self.is_wrong(index) {
            let id = self.nodes[index].id;
            let sentence = format!("{id} takes its state for wrong, which it is not");
            self.violate("majority of states", &[id], sentence);
        }
    }

    /// A node computes its state anew.
    pub(in super::super) fn recompute(&mut self, index: NodeIndex) {
        self.counters.recomputed += 1;
        self.kill(index, false);
        self.start_later(index, 50 * MILLISECOND);
    }

    /// No wrong state lasts where all nodes answer, unless its node has become the only voter, whom
    /// nobody may be left to contradict: it ends with the next start.
    pub(in super::super) fn right_memories(&mut self) -> Result<(), Violation> {
        for index in 0..self.nodes.len() {
            let is_to_come = self.nodes[index].process.is_some() && !self.is_wrong(index);
            self.nodes[index].memory_error.slot =
                self.nodes[index].memory_error.slot.filter(|_| !is_to_come);
        }
        let is_alone = |world: &Self| world.checks.views.newest().voters().len() < 2;
        let find = |world: &Self| {
            let mut indices = 0..world.nodes.len();
            indices.find(|&index| {
                world.nodes[index].memory_error.slot.is_some() && world.is_member(index)
            })
        };
        if find(self).is_some() && !is_alone(self) {
            self.run_until(self.time + WRONG_MAX, |world| find(world).is_none())?;
            self.served = None;
        }
        if is_alone(self) {
            let wrong = (0..self.nodes.len()).filter(|&index| self.is_wrong(index));
            wrong.collect::<Vec<_>>().into_iter().for_each(|index| self.recompute(index));
            return Ok(());
        }
        let Some(index) = find(self) else { return Ok(()) };
        if self.is_awaited_by_all(index)? {
            self.repair_memory(index);
            self.served = None;
            return Ok(());
        }
        if self.lacks_hidden_key(index) {
            self.nodes[index].memory_error = MemoryError::default();
            return Ok(());
        }
        let id = self.nodes[index].id;
        let sentence = format!("nobody notices that the state of {id} is wrong");
        Err(Violation::liveness("wrong states", &[id], sentence))
    }

    /// Whether the hidden write has left nothing to notice, as on a full node that refuses it.
    /// The state of that node is then compared like any other.
    fn lacks_hidden_key(&self, index: NodeIndex) -> bool {
        let counts = self.nodes[index].process.as_ref().map(|it| it.shared.store.statistics());
        counts.is_some_and(|it| it.databases[usize::from(HIDDEN)].keys == 0)
    }

    /// Whether all other members stand still behind a wrong node, which sends no snapshot.
    /// None of them can then reach a slot at which to compare its state.
    fn is_awaited_by_all(&mut self, index: NodeIndex) -> Result<bool, Violation> {
        let applied = |world: &Self, index: NodeIndex| {
            world.nodes[index].process.as_ref().map(|process| process.node.replica.applied())
        };
        let own = applied(self, index);
        self.run_until(self.time + 5 * SECOND, |_| false)?;
        let mut others = (0..self.nodes.len()).filter(|&it| it != index && self.is_member(it));
        Ok(self.is_wrong(index) && others.all(|it| applied(self, it) < own))
    }
}

/// A write that nobody asked for.
fn hidden_write(value: &str) -> Bytes {
    // No quota has this prefix. Otherwise the key could change what clients are told.
    let words = [&b"SET"[..], b"damaged", value.as_bytes()];
    let mut commands = Vec::new();
    entry::encode(entry::Head::command(HIDDEN), words.into_iter(), &mut commands);
    commands.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    /// A cluster of three without other faults, in which two need the snapshot of a wrong node.
    /// They may do without if its log is still complete.
    fn behind_wrong_node(seed: u64) -> World {
        let options = Options { nodes: Some(3), changes: Some(false), ..Options::default() };
        let mut world = World::new(seed, &options);
        world.is_calm = true;
        world.run_until(5 * SECOND, |_| false).unwrap();
        world.nodes[0].memory_error = MemoryError { slot: Some(Slot::FIRST), is_on_disk: true };
        for index in [1, 2] {
            let applied = world.nodes[index].process.as_ref().unwrap().host.applied();
            world.reset_node(index, applied);
        }
        world.run_until(7 * SECOND, |_| false).unwrap();
        world
    }

    #[test]
    fn a_run_that_waits_for_a_wrong_node_still_gets_its_final_checks() {
        let is_stuck = |world: &World| {
            let mut others = world.nodes[1..].iter().filter_map(|node| node.process.as_ref());
            others.all(|process| process.host.applied() == Slot::FIRST)
        };
        let mut world = (1..50).map(behind_wrong_node).find(is_stuck).unwrap();
        world.heal().unwrap();
        assert_eq!(world.counters.memory_repaired, 1);
        assert!(world.is_auditing);
        world.judge_history().unwrap();
    }
}
