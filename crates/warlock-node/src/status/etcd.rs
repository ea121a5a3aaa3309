//! The `etcd` object of `WARLOCK STATUS` and `WARLOCK OVERVIEW`.

use serde::{Deserialize, Serialize};

/// The figures of the etcd API. Its JSON form is a public interface.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct EtcdStatus {
    /// The newest revision.
    pub revision: u64,
    /// The oldest revision that can be read, or 0 if nothing was compacted.
    pub compacted: u64,
    /// Keys that exist.
    pub keys: u64,
    /// Leases that have not ended.
    pub leases: u64,
    /// Open watches: those of the node in its status, and those of all members in an overview.
    pub watches: u64,
    /// The memory of replaced and deleted versions.
    pub history_bytes: u64,
}
