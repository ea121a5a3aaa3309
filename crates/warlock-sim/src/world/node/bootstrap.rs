//! Bootstraps the cluster from its initial members, and admits joining nodes.

use std::collections::BTreeMap;

use warlock_checkers::check::Views;
use warlock_node::{Bootstrap, compare_clusters};
use warlock_paxos::{InForce, Membership, Message, NodeId};
use warlock_wal::Lineage;

use super::super::World;
use super::super::queue::NodeIndex;

impl World {
    /// Who founds the cluster, as correct settings say.
    pub(in super::super) fn founders(&self) -> BTreeMap<NodeId, String> {
        let founders = self.nodes.iter().take(self.profile.nodes);
        founders.map(|node| (node.id, node.name.clone())).collect()
    }

    /// Whether the cluster is in force anywhere.
    pub(in super::super) fn is_founded(&self) -> bool {
        !self.checks.views.newest().members().is_empty()
    }

    /// Whether faults may strike before there is a cluster. Now and then a founder loses its
    /// directory then; never so many that the others could not go on without them.
    pub(in super::super) fn may_disturb_founding(&mut self) -> bool {
        // One whose disk may fail as well, or both together could be a majority.
        let index = self.random.index(self.profile.nodes);
        let index = self.unreliable(index);
        let replaced = self.nodes.iter().filter(|node| node.is_replaced).count();
        let rough = self.profile.rough_founding;
        let is_minority = 2 * (replaced + 1) < self.profile.nodes && index < self.profile.nodes;
        if rough && is_minority && self.random.chance(200) {
            self.counters.founder_emptied += 1;
            self.wipe(index);
        }
        rough
    }

    /// Somebody edited the list of founders in the settings of a node before it starts.
    pub(super) fn maybe_edit_list(&mut self, index: NodeIndex) {
        let may = self.is_founded() || self.profile.rough_founding;
        let is_founder = index < self.profile.nodes && !self.nodes[index].is_replaced;
        if self.is_calm || !may || !is_founder || !self.random.chance(self.profile.edits) {
            return;
        }
        self.counters.list_edited += 1;
        let mut listed = self.founders();
        let own = (self.nodes[index].id, self.nodes[index].name.clone());
        let other = NodeId::new(99);
        // Empty directories found whatever all their lists name, be it less than was meant.
        match if self.is_founded() { self.random.below(3) } else { 2 } {
            0 => listed.clear(),
            1 => drop(listed.pop_first()),
            _ => drop(listed.insert(other, other.to_string())),
        }
        listed.extend([own]);
        self.nodes[index].listed = listed;
    }

    /// The faults end and there is no cluster yet: operators do what the nodes say, and start all
    /// founders anew, with empty directories and equal lists.
    pub(in super::super) fn found_anew(&mut self) {
        // Whoever was the only one to know of it may be gone; then nobody has ever voted.
        if self.view_known_without(NodeId::new(0)).is_some() {
            return;
        }
        self.checks.views = Views::new(Membership::unknown());
        self.counters.founded_anew += 1;
        let listed = self.founders();
        for index in 0..self.profile.nodes {
            self.wipe(index);
            let node = &mut self.nodes[index];
            node.listed.clone_from(&listed);
            node.lost = None;
        }
    }

    /// Has a founder say what it has to say, and does what follows.
    pub(super) fn found(&mut self, index: NodeIndex) {
        // It may ask a member before one calls.
        if self.random.below(2) == 0 && self.is_sought(index) {
            return self.give_founding_up(index, "members of its cluster look for it");
        }
        self.go_on_founding(index);
        let Some(process) = &self.nodes[index].process else { return };
        let others: Vec<NodeId> = process.founding.others().map(|(node, _)| node).collect();
        for node in others {
            let other = Self::index_of(node);
            let Some(process) = &self.nodes[index].process else { return };
            let Some(statement) = process.founding.statement().cloned() else { return };
            if other >= self.nodes.len() || !self.may_talk(index, other) {
                continue;
            }
            let Some(process) = &mut self.nodes[other].process else { continue };
            let answer = process.founding.hear(statement);
            if !self.is_calm && self.random.rarely(self.profile.loss) {
                continue;
            }
            let Some(process) = &mut self.nodes[index].process else { return };
            if let Err(reason) = process.founding.answered(node, Ok(answer)) {
                self.counters.founding_refused += 1;
                return self.give_founding_up(index, &reason);
            }
        }
        self.go_on_founding(index);
    }

    /// Whether the node would found a cluster, and must not. Members dial it as soon as they
    /// can. While there are some and none can reach it, it is not let go on: what it does then is
    /// known, and promised to nobody.
    fn is_sought(&mut self, index: NodeIndex) -> bool {
        let is_founded = self.is_founded();
        let belongs = |other: NodeIndex| {
            let process = self.nodes[other].process.as_ref();
            process.is_some_and(|it| it.identity.key().is_some() && !it.founding.has_recorded())
        };
        let mut others = (0..self.nodes.len()).filter(|other| *other != index && belongs(*other));
        let is_reached = others.any(|other| self.may_talk(index, other));
        let Some(process) = &mut self.nodes[index].process else { return false };
        if process.founding.statement().is_none() || process.founding.has_recorded() {
            return false;
        }
        if is_reached {
            process.founding.sought(String::from("a member"));
        } else if !is_founded {
            process.founding.listened();
        }
        self.counters.founder_sought += u64::from(is_reached);
        is_reached
    }

    fn give_founding_up(&mut self, index: NodeIndex, reason: &str) {
        self.trace_node(index, || reason.to_owned());
        self.end(index, false);
        // It is one of those that may fail, in the place of another one.
        if !self.nodes[index].is_unreliable
            && let Some(other) = self.nodes.iter_mut().find(|node| node.is_unreliable)
        {
            other.is_unreliable = false;
        }
        self.lose(index, "its cluster goes on without its directory");
    }

    /// Makes the founding durable, and enters the cluster, as soon as that is right.
    fn go_on_founding(&mut self, index: NodeIndex) {
        let id = self.nodes[index].id;
        let Some(process) = &mut self.nodes[index].process else { return };
        if let Some((key, first)) = process.founding.due() {
            if process.identity.record_founding(key.clone(), first.clone()).is_err() {
                return self.stop_by_disk(index);
            }
            let first = Membership::from_record(first).expect("founders agree on a membership");
            process.founding.recorded(key, first);
        }
        if let Some(first) = process.founding.enter() {
            let record = first.record().clone();
            process.node.receive(id, Message::InForce(InForce { record }));
            self.trace_node(index, || format!("has founded {first}"));
            self.settle(index);
        }
    }

    /// Whether two nodes belong to one cluster. A member that knows the other as one, which does
    /// not know yet, tells it what it needs: the answer to its wish to join.
    pub(super) fn belong_together(&mut self, one: NodeIndex, other: NodeIndex) -> bool {
        let key = |index: NodeIndex| {
            self.nodes[index].process.as_ref().and_then(|it| it.identity.key().cloned())
        };
        match (key(one), key(other)) {
            (Some(own), Some(theirs)) => compare_clusters(Some(theirs.id), Some(own.id)).is_ok(),
            (Some(_), None) => self.take_in(one, other),
            (None, Some(_)) => self.take_in(other, one),
            (None, None) => false,
        }
    }

    fn take_in(&mut self, member: NodeIndex, newcomer: NodeIndex) -> bool {
        let (id, incarnation) = (self.nodes[newcomer].id, self.nodes[newcomer].incarnation);
        let Some(process) = &self.nodes[member].process else { return false };
        let membership = process.node.acceptor.membership().clone();
        let Some(key) = process.identity.key().cloned() else { return false };
        if !membership.admits(id, incarnation) {
            return false;
        }
        let Some(process) = &mut self.nodes[newcomer].process else { return false };
        let cluster = key.id;
        if process.identity.record_admission(id, key, Lineage::NONE).is_err() {
            self.stop_by_disk(newcomer);
            return false;
        }
        process.founding = Bootstrap::over(cluster);
        let record = membership.record().clone();
        process.node.receive(id, Message::InForce(InForce { record }));
        self.settle(newcomer);
        true
    }
}
