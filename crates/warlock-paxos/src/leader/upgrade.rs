//! Decides which feature version a master asks for.

use crate::base::Instant;
use crate::wire::{FeatureVersion, Heartbeat};

/// The feature versions that a node supports, as its heartbeats report them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Support {
    /// The newest version that its program supports.
    pub newest: FeatureVersion,
    /// The version must not rise until an operator says so.
    pub is_manual: bool,
}

impl Support {
    /// What the sender of `heartbeat` supports.
    #[must_use]
    pub const fn of(heartbeat: &Heartbeat) -> Self {
        Self { newest: heartbeat.feature_version, is_manual: heartbeat.is_upgrade_manual }
    }
}

/// The leader's policy for feature versions. Its methods take what the other members support, with
/// `None` for one that has not been heard recently.
#[derive(Clone, Debug, Hash)]
pub(super) struct Upgrade {
    own: Support,
    /// The version that a master requests whatever the members support and the operator wishes.
    floor: FeatureVersion,
    /// Until when the first election of a new cluster waits for members that were not heard.
    waits_until: Instant,
}

impl Upgrade {
    pub(super) const fn new(newest: FeatureVersion, waits_until: Instant) -> Self {
        Self {
            own: Support { newest, is_manual: false },
            floor: FeatureVersion::FIRST,
            waits_until,
        }
    }

    pub(super) const fn set_manual(&mut self) {
        self.own.is_manual = true;
    }

    pub(super) fn set_floor(&mut self, floor: FeatureVersion) {
        assert!(floor <= self.own.newest, "this node does not support its floor, {floor}");
        self.floor = floor;
    }

    pub(super) const fn floor(&self) -> FeatureVersion {
        self.floor
    }

    pub(super) const fn wait_until(&mut self, deadline: Instant) {
        self.waits_until = deadline;
    }

    pub(super) const fn own(&self) -> Support {
        self.own
    }

    /// The newest version that every member supports. A member that is not heard may come back with
    /// an older program.
    pub(super) fn supported(
        &self,
        others: impl Iterator<Item = Option<Support>>,
    ) -> FeatureVersion {
        others
            .map(|it| it.map_or(FeatureVersion::FIRST, |it| it.newest))
            .fold(self.own.newest, FeatureVersion::min)
    }

    /// The version that may take effect without an operator.
    pub(super) fn automatic(
        &self,
        others: impl Iterator<Item = Option<Support>>,
    ) -> FeatureVersion {
        match self.own.is_manual {
            true => FeatureVersion::FIRST,
            false => self.supported(others.map(|it| it.filter(|it| !it.is_manual))),
        }
    }

    /// Whether a node with an empty log delays its election: a new cluster starts with the newest
    /// version only if its first master has heard every member.
    pub(super) fn waits(
        &self,
        now: Instant,
        mut others: impl Iterator<Item = Option<Support>>,
    ) -> bool {
        self.own.newest > FeatureVersion::FIRST
            && now < self.waits_until
            && others.any(|it| it.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn support(newest: u32, is_manual: bool) -> Support {
        Support { newest: FeatureVersion::new(newest), is_manual }
    }

    #[test]
    fn an_old_silent_or_manual_member_keeps_the_version_down() {
        let (auto, manual) = (support(3, false), support(3, true));
        for (own, other, supported, automatic) in [
            (auto, Some(auto), 3, 3),
            (auto, Some(support(2, false)), 2, 2),
            (support(2, false), Some(auto), 2, 2),
            (auto, None, 1, 1),
            (auto, Some(manual), 3, 1),
            (manual, Some(auto), 3, 1),
        ] {
            let upgrade = Upgrade { own, ..Upgrade::new(own.newest, Instant::from_nanos(0)) };
            let others = || [Some(auto), other].into_iter();
            let found = [upgrade.supported(others()), upgrade.automatic(others())];
            assert_eq!(
                found.map(FeatureVersion::number),
                [supported, automatic],
                "{own:?}, {other:?}"
            );
        }
    }
}
