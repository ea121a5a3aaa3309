//! Raises the feature version of the cluster, by asking for it in a batch.

use super::{Leader, Phase};
use crate::base::ids::Slot;
use crate::base::time::Instant;
use crate::wire::batch::FeatureVersion;

impl Leader {
    /// Keeps the feature version from rising until [`finish_upgrade`](Self::finish_upgrade), as
    /// long as this node is a member.
    pub const fn upgrade_manually(&mut self) {
        self.upgrade.own.is_manual = true;
    }

    /// Asks for the newest feature version that every member supports, if this node leads. The
    /// request is lost if it stops leading before the next batch is decided.
    pub fn finish_upgrade(&mut self, now: Instant) {
        self.ask_for_rules(self.upgrade.supported(self.surroundings.supports(now)));
    }

    /// Asks for a newer feature version if that needs no operator.
    pub(super) fn consider_upgrade(&mut self, now: Instant) {
        let others = || self.surroundings.supports(now);
        // A new cluster has no earlier release to go back to.
        let is_new = self.lead().is_some_and(|lead| lead.next_slot == Slot::FIRST);
        let feature_version = match is_new || mutant!(ManualUpgradeIgnored) {
            _ if mutant!(RulesOfMaster) => self.upgrade.own.newest,
            true => self.upgrade.supported(others()),
            false => self.upgrade.automatic(others()),
        };
        self.ask_for_rules(feature_version);
    }

    /// Whether this node delays its election to hear the other members of a new cluster.
    pub(super) fn awaits_first_members(&self, now: Instant) -> bool {
        self.applied == Slot::FIRST && self.upgrade.waits(now, self.surroundings.supports(now))
    }

    /// Has the next batch ask for `feature_version`, also if the log is idle.
    fn ask_for_rules(&mut self, feature_version: FeatureVersion) {
        if let Phase::Leading(lead) = &mut self.phase
            && feature_version > lead.feature_version
        {
            (lead.feature_version, lead.tick_wanted) = (feature_version, true);
        }
    }
}
