//! The `memory` object in the reply to `WARLOCK STATUS`.

use serde::{Deserialize, Serialize};

/// What takes the memory of the state, in bytes. Its JSON form is a public interface.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say what takes the bytes")]
pub struct MemoryStatus {
    pub used_bytes: u64,
    /// The memory limit in bytes; `None` if there is none.
    pub max_bytes: Option<u64>,
    /// With consumer groups. On the `redis` backend, also the memory of the backing Redis.
    pub keys_bytes: u64,
    pub feeds_bytes: u64,
    pub object_history_bytes: u64,
    /// Native locks, sessions and their kept replies.
    pub locks_bytes: u64,
    #[serde(default)]
    pub etcd_bytes: u64,
    /// Other records, such as scripts, users, the audit trail and blocked clients.
    pub other_bytes: u64,
    /// The five largest feeds that the user may read.
    pub largest_feeds: Vec<FeedStatus>,
}

/// The memory of the entries of one feed.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct FeedStatus {
    pub db: u8,
    pub name: String,
    pub bytes: u64,
}
