//! The `memory` object in the reply to `WARLOCK STATUS`.

use serde::Serialize;
use warlock_store::access::Account;

use crate::api::shared::Shared;

/// How many feeds the reply names.
const FEEDS_NAMED: usize = 5;

/// What takes the memory of the state. Its JSON form is a public interface.
#[derive(Serialize)]
pub(super) struct MemoryStatus {
    used_bytes: u64,
    max_bytes: Option<u64>,
    keys_bytes: u64,
    feeds_bytes: u64,
    object_history_bytes: u64,
    locks_bytes: u64,
    other_bytes: u64,
    largest_feeds: Vec<FeedStatus>,
}

#[derive(Serialize)]
struct FeedStatus {
    db: u8,
    name: String,
    bytes: u64,
}

impl MemoryStatus {
    /// It names only the feeds that `account` may read (A5).
    pub(super) fn of(shared: &Shared, account: Option<&Account>) -> Self {
        let memory = shared.store.memory_use();
        let feeds = account.map(|account| memory.feeds_shown_to(account)).unwrap_or_default();
        let largest = feeds.into_iter().take(FEEDS_NAMED).map(|feed| FeedStatus {
            db: feed.db,
            name: String::from_utf8_lossy(feed.name).into_owned(),
            bytes: feed.bytes,
        });
        Self {
            used_bytes: memory.total(),
            max_bytes: Some(shared.memory_max()).filter(|bytes| (1..u64::MAX).contains(bytes)),
            keys_bytes: memory.keys,
            feeds_bytes: memory.feeds,
            object_history_bytes: memory.object_history,
            locks_bytes: memory.locks,
            other_bytes: memory.other,
            largest_feeds: largest.collect(),
        }
    }
}
