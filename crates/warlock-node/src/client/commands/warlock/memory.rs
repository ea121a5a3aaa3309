//! Measures the `memory` object of `WARLOCK STATUS`.

use warlock_resp::text::decode;
use warlock_store::access::Account;

use crate::api::shared::Shared;
use crate::status::{FeedStatus, MemoryStatus};

/// How many feeds the reply names.
const FEEDS_NAMED: usize = 5;

impl MemoryStatus {
    /// It names only the feeds that `account` may read (A5).
    pub(super) fn of(shared: &Shared, account: Option<&Account>) -> Self {
        let memory = shared.store.memory_use();
        let feeds = account.map(|account| memory.feeds_shown_to(account)).unwrap_or_default();
        let largest = feeds.into_iter().take(FEEDS_NAMED).map(|feed| FeedStatus {
            db: feed.db,
            name: decode(feed.name),
            bytes: feed.bytes,
        });
        Self {
            used_bytes: memory.total(),
            max_bytes: shared.memory_limit(),
            keys_bytes: memory.keys,
            feeds_bytes: memory.feeds,
            object_history_bytes: memory.object_history,
            locks_bytes: memory.locks,
            etcd_bytes: memory.etcd,
            other_bytes: memory.other,
            largest_feeds: largest.collect(),
        }
    }
}
