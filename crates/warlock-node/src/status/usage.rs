//! The reply to `WARLOCK USAGE`. Its JSON form is a public interface.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::BUSIEST_USERS_MAX;

/// Who uses what, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The reporting node.
    pub node: u16,
    /// The users who use anything, by name.
    pub users: Vec<UserUsage>,
    /// The limits that they share, and the quotas.
    pub limits: Vec<LimitUse>,
}

/// What one user holds and does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UserUsage {
    /// Its name.
    pub user: String,
    /// Connections to this node, over any protocol.
    pub connections: u64,
    /// Lock requests in the cluster that hold or wait.
    pub locks: u64,
    /// Those of them that wait.
    pub queued: u64,
    /// Sessions and etcd leases in the cluster.
    pub sessions: u64,
    /// Requests on this node that are blocked on a key.
    pub waits: u64,
    /// etcd watches on this node.
    pub watches: u64,
    /// Feeds in the cluster.
    pub feeds: u64,
    /// Subscriptions in the cluster.
    pub subscriptions: u64,
    /// How long its entries from all nodes have taken to apply in the last minute.
    pub log_time_ms: u64,
    /// Requests that this node has delayed since its start.
    pub paced: u64,
    /// Requests and connections that this node has refused at a limit since its start.
    pub refusals: u64,
}

/// How much of a limit is used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitUse {
    /// What it limits: `connections` of the client port; `gateway_` with `connections`, `waits`,
    /// `links`, `streams` or `feed_readers`; `etcd_` with `connections`, `links` or `watches`; the
    /// cluster's `feeds`, `subscriptions`, `pattern_bytes` or `memory`; or `quota`.
    pub name: String,
    /// The node whose limit it is; `None` for one of the cluster.
    pub node: Option<u16>,
    /// The prefix of a quota.
    pub prefix: Option<String>,
    /// It exceeds `max` while headroom is in use.
    pub used: u64,
    /// The limit.
    pub max: u64,
    /// It shuts clients out.
    pub full: bool,
    /// The user who has most of it.
    pub user: Option<String>,
    /// How much that user has.
    pub user_used: u64,
}

impl Usage {
    /// The same with only the busiest users: the first in each figure, then the second, and so on.
    #[must_use]
    pub fn of_busiest(mut self) -> Self {
        let figures = Vec::from_iter(self.users.iter().map(UserUsage::figures));
        let mut ranks = Vec::new();
        for column in 0..UserUsage::FIGURES {
            let mut places =
                Vec::from_iter((0..figures.len()).filter(|it| figures[*it][column] > 0));
            places.sort_by_key(|it| Reverse(figures[*it][column]));
            ranks.extend(places.into_iter().take(BUSIEST_USERS_MAX).enumerate());
        }
        ranks.sort_unstable();
        let mut kept = BTreeSet::new();
        for (_, place) in ranks {
            kept.extend((kept.len() < BUSIEST_USERS_MAX).then_some(place));
        }
        self.users = kept.into_iter().map(|it| std::mem::take(&mut self.users[it])).collect();
        self
    }
}

impl UserUsage {
    /// The number of its figures.
    pub const FIGURES: usize = 10;

    /// Its numbers as tables show them: a lock request that waits is among the waits.
    #[must_use]
    pub const fn figures(&self) -> [u64; Self::FIGURES] {
        [
            self.connections,
            self.locks.saturating_sub(self.queued),
            self.sessions,
            self.waits + self.queued,
            self.watches,
            self.feeds,
            self.subscriptions,
            self.log_time_ms,
            self.paced,
            self.refusals,
        ]
    }

    /// Adds the figures that another node has for itself.
    pub const fn include_node(&mut self, other: &Self) {
        self.connections += other.connections;
        self.waits += other.waits;
        self.watches += other.watches;
        self.paced += other.paced;
        self.refusals += other.refusals;
    }
}

impl LimitUse {
    /// Whether it is full, or nine tenths used.
    #[must_use]
    pub const fn is_near(&self) -> bool {
        self.full || self.used >= self.max - self.max / 10
    }

    /// Whether it limits the bytes of data.
    #[must_use]
    pub fn is_memory(&self) -> bool {
        self.prefix.is_some() || self.name == "memory"
    }

    /// Such as `the limit on connections of n1`.
    #[must_use]
    pub fn title(&self) -> String {
        let what = self.name.replace('_', " ");
        match (&self.prefix, self.node) {
            (Some(prefix), _) => format!("the quota of {prefix}"),
            (None, Some(node)) => format!("the limit on {what} of n{node}"),
            (None, None) => format!("the limit on {what}"),
        }
    }
}

impl fmt::Display for LimitUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { used, max, user_used, .. } = self;
        let state = if self.full { "reached" } else { "nearly reached" };
        let unit = if self.is_memory() { " bytes" } else { "" };
        write!(f, "{} is {state}: {used} of {max}{unit}", self.title())?;
        self.user.iter().try_for_each(|user| write!(f, ", and the user {user} has {user_used}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_in_any_figure_is_among_the_busiest() {
        let user = |it: u64| UserUsage {
            user: it.to_string(),
            connections: 1000 * it,
            feeds: u64::from(it == 1),
            ..UserUsage::default()
        };
        let usage = Usage { users: (1..=100).map(user).collect(), ..Usage::default() };
        assert!(usage.of_busiest().users.into_iter().eq([1].into_iter().chain(70..=100).map(user)));
    }

    #[test]
    fn a_limit_is_near_from_nine_tenths_on() {
        let is_near = |used| LimitUse { used, max: 200, ..LimitUse::default() }.is_near();
        assert_eq!([179, 180].map(is_near), [false, true]);
    }
}
