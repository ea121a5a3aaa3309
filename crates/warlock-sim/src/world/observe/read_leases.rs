//! What the checker of read leases is told.

use warlock_checkers::check::{Refusal, Violation, read_lease_cover};
use warlock_paxos::{Instant, NodeId, Span};

use super::super::World;
use super::super::node::SimNode;
use super::super::queue::NodeIndex;

/// A slot that is applied so soon after the end of a lease has waited for that.
const JUST_AFTER: Span = Span::from_millis(100);

impl World {
    /// The nodes whose read lease runs now.
    pub(in super::super) fn holders(&self) -> Vec<NodeIndex> {
        (0..self.nodes.len()).filter(|index| self.holds_read_lease(*index)).collect()
    }

    pub(in super::super) fn holds_read_lease(&self, index: NodeIndex) -> bool {
        self.read_lease_end(index).is_some_and(|end| self.now(index).boot < end)
    }

    /// A master sends a read lease.
    pub(super) fn observe_granted(&mut self, master: NodeIndex, holder: NodeId) {
        let Some(process) = &self.nodes[master].process else { return };
        let now = self.now(master).boot;
        // The leader may have stopped serving later in the same step, which its host learns next.
        let end = process.node.leader.serves_until().max(process.serves);
        let left = end.map_or(0, |end| end.since(now).nanos());
        self.checks.read_leases.observe_granted(holder, self.time, left, Self::RHO_PER_MILLE);
        self.aim_later(master, Self::index_of(holder));
    }

    /// The host of a node is told until when it may read locally.
    pub(super) fn observe_read_lease(&mut self, index: NodeIndex, end: Option<Instant>) {
        let (ran, now) = (self.holds_read_lease(index), self.now(index).boot);
        let Some(process) = &mut self.nodes[index].process else { return };
        process.read_lease.1 = end;
        // The notice may have waited behind a long batch.
        let Some(left) = end.filter(|end| now < *end).map(|end| end.since(now)) else {
            self.counters.leases_given_up += u64::from(ran);
            return self.trace_node(index, || String::from("has no read lease"));
        };
        self.counters.read_leases += u64::from(!ran);
        self.trace_node(index, || format!("has a read lease for {} ms", left.millis()));
        let (id, checker) = (self.nodes[index].id, &self.checks.read_leases);
        let within = checker.observe_taken(id, self.time, left.nanos(), Self::RHO_PER_MILLE);
        self.note(within);
        let complete = self.has_all_revealed(index);
        self.note(complete);
        self.observe_remembered(index);
    }

    /// A slot is applied for the first time.
    pub(super) fn observe_revealed(&mut self) {
        for index in 0..self.nodes.len() {
            let Some(end) = self.read_lease_end(index) else { continue };
            let (now, complete) = (self.now(index).boot, self.has_all_revealed(index));
            if now < end {
                self.note(complete);
            } else if complete.is_err() && now.since(end) < JUST_AFTER {
                self.counters.leases_waited_out += 1;
            }
        }
    }

    /// A ballot has completed phase 1, so it knows of running leases only what it was promised.
    pub(super) fn observe_inherited(&mut self) {
        for holder in self.holders() {
            self.counters.leases_inherited += 1;
            self.observe_remembered(holder);
        }
    }

    fn has_all_revealed(&mut self, holder: NodeIndex) -> Result<(), Violation> {
        let node = &self.nodes[holder];
        let Some(process) = &node.process else { return Ok(()) };
        let applied = process.host.applied();
        self.checks.read_leases.observe_running(node.id, applied, &self.checks.agreement)
    }

    /// The voters of the view in which a running lease was granted must remember its holder.
    fn observe_remembered(&mut self, holder: NodeIndex) {
        let (id, now) = (self.nodes[holder].id, self.now(holder).boot);
        let Some(process) = &self.nodes[holder].process else { return };
        let (ballot, Some(end)) = process.read_lease else { return };
        let Some(membership) = self.checks.views.of(ballot.view) else { return };
        let voters = membership.voters().iter().map(|&voter| &self.nodes[Self::index_of(voter)]);
        let memories: Vec<Refusal> = voters.map(|node| self.memory(node, id)).collect();
        let covered = read_lease_cover(id, end.since(now).nanos(), &memories, Self::RHO_PER_MILLE);
        self.note(covered);
    }

    /// For how long a node makes no promise that does not name `holder`.
    fn memory(&self, node: &SimNode, holder: NodeId) -> Refusal {
        let Some(process) = node.process.as_ref().filter(|_| !node.is_replaced) else {
            return Refusal::ForLong;
        };
        let now = node.clock.at(self.time);
        let end = process.node.acceptor.remembers_holder(holder);
        Refusal::For(end.map_or(0, |end| end.since(now).nanos()))
    }

    /// The end of the last read lease of a node, which may have passed.
    fn read_lease_end(&self, index: NodeIndex) -> Option<Instant> {
        self.nodes[index].process.as_ref()?.read_lease.1
    }
}
