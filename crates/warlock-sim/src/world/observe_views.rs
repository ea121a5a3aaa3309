//! What the checkers of memberships are told.

use warlock_checkers::check::{grants_outlast_views, leaver_is_silent};
use warlock_paxos::{Ballot, Incarnation, Membership, NodeId, Record, View};

use super::World;
use super::profile::MILLISECOND;
use super::queue::NodeIndex;

impl World {
    /// A node starts with a membership, or is told one that is in force.
    pub(super) fn observe_view(
        &mut self,
        index: NodeIndex,
        membership: &Membership,
        incarnation: Incarnation,
    ) {
        let id = self.nodes[index].id;
        let admitted = membership.admits(id, incarnation);
        if admitted && self.nodes[index].is_replaced && !self.nodes[index].is_copy {
            // It lost its directory before there was a cluster, and is a founder like the others.
            self.nodes[index].is_replaced = false;
            self.checks.held.observe_founding(id);
        }
        let known = self.checks.lower_views.observe_known(id, membership.view(), admitted);
        self.note(known);
        if membership.members().is_empty() {
            return;
        }
        let entered = self.checks.views.observe_in_force(id, membership);
        let is_new = entered == Ok(true);
        self.note(entered.map(|_| ()));
        if !is_new {
            return;
        }
        self.entered(membership);
        // Newcomers may not have heard of the log time, and may be a quorum together.
        if !self.is_time_known(None) {
            self.lose_time();
        }
    }

    pub(super) fn observe_in_force(&mut self, index: NodeIndex, membership: &Membership) {
        self.trace_node(index, || format!("is in {membership}"));
        let incarnation = self.nodes[index].incarnation;
        self.observe_view(index, membership, incarnation);
        // Whoever enters a view goes on granting what it granted.
        self.observe_started(index);
    }

    /// The master proposes another membership.
    pub(super) fn observe_changing(&mut self, index: NodeIndex, next: &Membership) {
        let Some(process) = &self.nodes[index].process else { return };
        let node = &process.node;
        let Some(ballot) = node.leader.leads() else { return };
        let decided = node.acceptor.decided().min(node.replica.applied());
        let present = node.leader.membership().clone();
        let now = self.nodes[index].clock.at(self.time);
        let promoted = next.voters().iter().filter(|&&it| !present.is_voter(it));
        let goals = promoted.filter_map(|&it| node.leader.promotion_goal(now, it));
        let decided = goals.fold(decided, Ord::min);
        // It may be in force already where another master ended.
        let is_known = self.checks.views.of(next.view()).is_some();
        let is_first = !is_known && self.checks.views.open().all(|record| record != next.record());
        let lawful = self.checks.views.observe_proposed(ballot, next.record());
        self.note(lawful);
        let secured = self.checks.held.observe_change(ballot, &present);
        self.note(secured);
        if is_first {
            let ready = self.checks.held.observe_promoted(ballot, decided, &present, next);
            self.note(ready);
            self.observe_counted(index, next);
        }
        let sim_node = &self.nodes[index];
        let serves = sim_node.process.as_ref().and_then(|process| process.serves);
        if serves.is_some_and(|end| sim_node.clock.at(self.time) < end) {
            let silent = leaver_is_silent(next, sim_node.id);
            self.note(silent);
        }
    }

    /// A master has the voters of `next` decide from now on: so many that are a quorum must be able
    /// to write. What nodes say of their disks is as old as the answers to heartbeats.
    fn observe_counted(&mut self, index: NodeIndex, next: &Membership) {
        let can_write = |node| self.hung_for(Self::index_of(node)).is_none();
        if next.is_transitional() && !next.is_quorum(can_write) {
            let id = self.nodes[index].id;
            let sentence = format!("{id} proposes {next}, of which no quorum can write");
            self.violate("present voters", &[id], sentence);
        }
    }

    /// A master asks a node to lead next.
    pub(super) fn observe_successor(&mut self, index: NodeIndex, to: NodeId) {
        if let Some(stuck) = self.hung_for(Self::index_of(to)) {
            let (id, millis) = (self.nodes[index].id, stuck / MILLISECOND);
            let sentence = format!("{id} hands over to {to}, whose disk has hung for {millis} ms");
            self.violate("present voters", &[id, to], sentence);
        }
    }

    /// A node promises, accepts or grants.
    pub(super) fn observe_acts(&mut self, index: NodeIndex, view: View, what: &'static str) {
        let acts = self.checks.lower_views.observe_acts(self.nodes[index].id, view, what);
        self.note(acts);
    }

    /// A node says that it promised a ballot.
    pub(super) fn observe_promise(&mut self, index: NodeIndex, promised: Ballot) {
        self.observe_acts(index, promised.view, "promises");
        let now = self.now(index).boot;
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        // Who leads already was elected by others: this promise adds nothing.
        let leads = self.checks.held.has_led(promised);
        let granted = process.node.acceptor.granted_to(now).filter(|_| !leads);
        let kept = grants_outlast_views(node.id, promised, granted);
        self.note(kept);
    }

    /// A record is on the disk of a node.
    pub(super) fn observe_durable(&mut self, index: NodeIndex, record: Option<&Record>) {
        let Some(record) = record else { return };
        let id = self.nodes[index].id;
        self.checks.held.observe_record(id, record);
        if let Record::AcceptView(accepted) = record {
            let lawful = self.checks.views.observe_accepted(id, accepted);
            self.note(lawful);
        }
    }

    /// A node starts that was removed, and does not know.
    pub(super) fn observe_zombie(&mut self, index: NodeIndex, admitted: bool) {
        let is_gone = self.checks.views.is_gone(self.nodes[index].id);
        self.counters.zombie += u64::from(is_gone && admitted);
    }
}
