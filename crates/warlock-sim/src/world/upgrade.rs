//! Upgrades a cluster node by node from the last release, and rolls nodes back while the upgrade
//! is not final.
//!
//! An old program is today's, limited to the feature version of the last release. The version
//! in force is part of the state, so nodes that disagree about it have different digests.

use warlock_paxos::{FeatureVersion, Slot, Support};

use super::World;
use super::node::SimNode;
use super::profile::MILLISECOND;
use super::queue::NodeIndex;

/// The feature version of today's program.
pub(super) const NEWEST: FeatureVersion = FeatureVersion::new(warlock_store::FEATURE_VERSION);

impl World {
    /// Takes the next step of an upgrade on a machine.
    pub(super) fn upgrade(&mut self, index: NodeIndex) {
        let is_open = self.awaits_operator();
        // A new cluster would start with the newest version, and there would be no way back.
        if is_open && !self.nodes.iter().any(has_applied) {
            return;
        }
        self.check_way_back();
        // Machines that are chosen by chance alone are hardly ever all upgraded within a run.
        let is_old = |index: &NodeIndex| self.nodes[*index].feature_version < NEWEST;
        let others = if is_open { 0..self.nodes.len() } else { 0..0 };
        if let Some(old) = [index].into_iter().chain(others).find(is_old) {
            self.counters.upgraded += 1;
            self.install(old, NEWEST);
        } else if is_open && self.random.chance(200) {
            self.counters.rolled_back += 1;
            self.install(index, self.profile.old_version);
        } else if self.profile.is_upgrade_manual
            && self.nodes.iter().all(|it| it.feature_version == NEWEST)
        {
            self.finish_upgrade();
        }
    }

    /// Until an operator finishes a manual upgrade, every machine can still be rolled back.
    pub(super) fn check_way_back(&mut self) {
        let newest = warlock_store::FEATURE_VERSION;
        let has_risen = |node: &&SimNode| {
            node.process.as_ref().is_some_and(|it| it.shared.store.feature_version() == newest)
        };
        let began_old = self.profile.weights.upgrade > 0;
        if let Some(id) = self.nodes.iter().find(has_risen).map(|node| node.id)
            && began_old
            && self.awaits_operator()
        {
            self.violate("common rules", &[id], format!("{id} has {NEWEST} without an operator"));
        }
    }

    fn awaits_operator(&self) -> bool {
        self.profile.is_upgrade_manual && self.counters.upgrades_finished == 0
    }

    /// What the program on a machine says about feature versions.
    pub(super) fn support(&self, index: NodeIndex) -> Support {
        let newest = self.nodes[index].feature_version;
        Support { newest, is_manual: self.profile.is_upgrade_manual && newest == NEWEST }
    }

    /// Whether every machine runs today's program from now on.
    pub(super) fn stays_newest(&self) -> bool {
        !self.profile.is_upgrade_manual && self.nodes.iter().all(|it| it.feature_version == NEWEST)
    }

    /// A node met a feature version that it does not support. That may happen to one that was
    /// removed, as nobody waits for it any more.
    pub(super) fn left_behind(&mut self, index: NodeIndex, reason: &str) {
        let id = self.nodes[index].id;
        if !self.checks.views.newest().is_member(id) {
            self.end(index, false);
            return self.lose(index, "it was removed and is too old");
        }
        self.violate("common rules", &[id], format!("{id} cannot go on: {reason}"));
    }

    fn install(&mut self, index: NodeIndex, feature_version: FeatureVersion) {
        self.trace_node(index, || format!("gets the program of {feature_version}"));
        self.kill(index, false);
        self.nodes[index].feature_version = feature_version;
        self.start_later(index, 400 * MILLISECOND);
    }

    /// Tells every node; only one that leads does anything.
    fn finish_upgrade(&mut self) {
        self.counters.upgrades_finished += 1;
        for index in 0..self.nodes.len() {
            let now = self.now(index).boot;
            if let Some(process) = &mut self.nodes[index].process {
                process.node.leader.finish_upgrade(now);
            }
        }
    }
}

fn has_applied(node: &SimNode) -> bool {
    node.process.as_ref().is_some_and(|process| process.host.applied() > Slot::FIRST)
}
