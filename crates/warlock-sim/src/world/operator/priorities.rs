//! Operators give voters priorities. The master must follow them, and not too eagerly.

use warlock_checkers::check::Violation;
use warlock_checkers::history::seconds;
use warlock_node::status::{Role, State, placed};
use warlock_paxos::limits::PRIORITY_PATIENCE;
use warlock_paxos::{Ballot, NodeId, Seat};
use warlock_store::access::{Act, Change, PlacementChange};

use super::super::World;
use super::super::profile::{MILLISECOND, SECOND};
use super::super::queue::{Event, NodeIndex};

const PROPERTY: &str = "priority";

/// Nanoseconds between two changes of a priority, on average.
const CHANGE_EVERY: u64 = 20 * SECOND;

/// How long the best voter may take to become the master. It may have led five times in a run.
const TAKE_OVER: u64 = 100 * SECOND;

/// How long it must then stay: longer than any voter of the same priority would wait.
const STAY: u64 = 12 * SECOND;

impl World {
    /// An operator gives all voters a priority if none has one, and now and then changes one.
    pub(in super::super) fn rank_voters(&mut self) {
        let Some(index) = self.serving().filter(|_| self.profile.has_priorities) else { return };
        let Some(process) = &self.nodes[index].process else { return };
        let members = process.node.leader.membership().members();
        let mut voters = Vec::from_iter(members.iter().filter(|it| it.seat == Seat::Voter));
        let placement = process.shared.store.security().placement();
        if voters.iter().any(|it| placement.of(placed(it)).priority > 0) {
            self.random.shuffle(&mut voters);
            let is_due = self.random.below(CHANGE_EVERY) < self.profile.fault_every;
            voters.truncate(usize::from(is_due));
        }
        let changes = voters.into_iter().map(|voter| {
            let priority = self.random.pick(&[0, 1, 2, 2, u32::MAX]);
            Change::Placement(PlacementChange::Priority(placed(voter), priority))
        });
        let changes = Vec::from_iter(changes);
        if !changes.is_empty() {
            process.shared.propose(Act::of_node("", changes));
        }
    }

    /// A node has become the master.
    pub(in super::super) fn observe_master(&mut self, index: NodeIndex) {
        self.operators.masters_since.insert(index, self.time);
    }

    /// A master begins a transfer for a priority. That bounds the transfers to one in 10 s.
    pub(in super::super) fn observe_giving_way(&mut self, index: NodeIndex, to: NodeId) {
        self.counters.gave_way += 1;
        let (id, since) = (self.nodes[index].id, self.operators.masters_since.get(&index));
        let led = self.time - since.copied().unwrap_or(self.time);
        if led < PRIORITY_PATIENCE.per_mille(1000 - Self::RHO_PER_MILLE).nanos() {
            let sentence = format!("{id} gives way to {to} after it has led for {}", seconds(led));
            self.violate(PROPERTY, &[id, to], sentence);
        }
        if !self.is_calm {
            let at = self.time + self.random.below(200 * MILLISECOND);
            self.queue.push(at, Event::Fault);
        }
    }

    /// No healthy voter has a higher priority than the master, and then the master stays.
    pub(in super::super) fn follow_priorities(&mut self) -> Result<(), Violation> {
        if !self.profile.has_priorities {
            return Ok(());
        }
        let end = self.time + TAKE_OVER;
        while self.time < end {
            let best = self.best_master();
            let next = self.time + if best.is_some() { STAY } else { SECOND };
            self.run_until(next, |_| false)?;
            if best.is_some() && self.best_master() == best {
                return Ok(());
            }
        }
        let sentence =
            format!("no voter with the highest priority leads within {}", seconds(TAKE_OVER));
        Err(Violation::liveness(PROPERTY, self.checks.views.newest().voters(), sentence))
    }

    /// The ballot of the master, if no voter outranks it that it sees as healthy. One with an
    /// unreliable disk may have lost its promises, and then need not campaign.
    fn best_master(&self) -> Option<Ballot> {
        let process = self.nodes[self.serving()?].process.as_ref()?;
        let status = process.shared.status.lock();
        let own = status.nodes.iter().find(|it| it.role == Role::Master)?.placement.priority;
        let is_outranked = status.nodes.iter().any(|it| {
            let is_well = it.state == State::Up && !it.disk_full && !it.memory_full;
            let is_reliable = !self.nodes[Self::index_of(NodeId::new(it.id))].is_unreliable;
            it.role == Role::Follower && is_well && is_reliable && it.placement.priority > own
        });
        process.node.leader.leads().filter(|_| !is_outranked)
    }
}
