//! What takes the memory of the state, as of the last batch.

use std::cmp::Reverse;
use std::sync::Arc;

use warlock_data::access::Account;
use warlock_data::base::limits::{DATABASES, LOCKS, PARTS};

use crate::keyspace::feeds::FeedIndex;
use crate::keyspace::state::State;

/// The parts of the accounted memory, in bytes.
#[derive(Clone, Debug, Default)]
pub struct MemoryUse {
    /// The keys of all databases, without the entries of feeds.
    pub keys: u64,
    /// The entries of feeds.
    pub feeds: u64,
    /// The recent changes of shared objects.
    pub object_history: u64,
    /// Native locks, sessions, and the replies that sessions keep.
    pub locks: u64,
    /// The keys of the etcd API, and their history.
    pub etcd: u64,
    /// All other records, such as scripts, users and blocked clients.
    pub other: u64,
    /// The parts of long commands that have not run yet. They are no part of the total.
    pub staged: u64,
    pub(super) index: Option<Arc<FeedIndex>>,
    /// In the order of `index`.
    feed_sizes: Vec<u64>,
}

/// The memory of the entries of one feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedUse<'a> {
    /// The database of the feed.
    pub db: u8,
    /// Its key.
    pub name: &'a [u8],
    /// The memory of its entries.
    pub bytes: u64,
}

impl MemoryUse {
    pub(super) fn update(&mut self, state: &State) {
        let tables = &state.stats.databases;
        let visible: u64 = tables[..DATABASES].iter().map(|table| table.used_bytes).sum();
        self.object_history = tables[PARTS].histories.bytes();
        self.feeds = state.stats.history_bytes() - self.object_history;
        self.keys = visible - self.feeds;
        self.locks = tables[LOCKS].used_bytes;
        self.etcd = state.etcd.counts.keys_bytes + state.etcd.counts.history_bytes;
        self.other =
            state.stats.used_bytes - visible - self.locks - self.object_history - self.etcd;
        self.staged = state.stats.staged_bytes();
        self.index.clone_from(&state.feeds.index);
        self.feed_sizes.clear();
        self.feed_sizes.extend(state.feed_sizes());
    }

    /// The sum of all parts.
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.keys + self.feeds + self.object_history + self.locks + self.etcd + self.other
    }

    /// The feeds that `account` may read, the largest first.
    #[must_use]
    pub fn feeds_shown_to(&self, account: &Account) -> Vec<FeedUse<'_>> {
        let feeds = self.index.iter().flat_map(|index| index.all()).map(|(feed, _)| feed);
        let mut shown: Vec<_> = feeds
            .zip(&self.feed_sizes)
            .filter(|(feed, _)| account.may_read_key(feed.db, &feed.name))
            .filter(|(feed, _)| account.may_read_prefix(feed.db, &feed.prefix))
            .map(|(feed, bytes)| FeedUse { db: feed.db, name: &feed.name, bytes: *bytes })
            .collect();
        shown.sort_by_key(|feed| Reverse(feed.bytes));
        shown
    }
}
