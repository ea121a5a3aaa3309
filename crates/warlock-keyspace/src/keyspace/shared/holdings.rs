//! What each user holds in the state, as of the last batch.

use warlock_data::base::limits::{FEEDS_MAX, PATTERNS_LENGTH_MAX, SUBSCRIPTIONS_MAX};

use crate::keyspace::by_user::ByUser;
use crate::keyspace::state::State;

/// What each user holds in the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct Holdings {
    /// Requests for native locks, granted or waiting, and marks of jobs that run once.
    pub claims: ByUser,
    /// Those of them that wait.
    pub queued: ByUser,
    /// Sessions and etcd leases.
    pub sessions: ByUser,
    /// Feeds. Those from before feature version 4 belong to `default`.
    pub feeds: ByUser,
    /// Subscriptions to channels, patterns and changes of keys.
    pub subscriptions: ByUser,
    /// Bytes of the different patterns that each user subscribes to.
    pub pattern_bytes: ByUser,
    /// Bytes of all different patterns. Several users may share one.
    patterns_length: u64,
}

/// A table of the state whose limit all users share.
#[derive(Clone, Copy, Debug)]
pub struct SharedTable<'a> {
    /// `feeds`, `subscriptions` or `pattern_bytes`.
    pub name: &'static str,
    /// How much of it is taken.
    pub used: u64,
    /// Its size without the headroom.
    pub limit: u64,
    /// Who has taken it.
    pub by_user: &'a ByUser,
}

impl Holdings {
    /// Copies everything but the feeds, which readers count in their index.
    pub(super) fn update(&mut self, State { lock_holdings, clients, .. }: &mut State) {
        lock_holdings.claims.publish(&mut self.claims);
        lock_holdings.queued.publish(&mut self.queued);
        lock_holdings.sessions.publish(&mut self.sessions);
        clients.topics.by_user.publish(&mut self.subscriptions);
        clients.topics.patterns.bytes_by_user.publish(&mut self.pattern_bytes);
        self.patterns_length = clients.topics.patterns.bytes();
    }

    /// The tables that have a limit.
    #[must_use]
    pub fn tables(&self) -> [SharedTable<'_>; 3] {
        let table = |name, used, limit, by_user| SharedTable { name, used, limit, by_user };
        let Self { feeds, subscriptions, pattern_bytes, .. } = self;
        [
            table("feeds", feeds.total(), FEEDS_MAX as u64, feeds),
            table("subscriptions", subscriptions.total(), SUBSCRIPTIONS_MAX, subscriptions),
            table("pattern_bytes", self.patterns_length, PATTERNS_LENGTH_MAX, pattern_bytes),
        ]
    }
}
