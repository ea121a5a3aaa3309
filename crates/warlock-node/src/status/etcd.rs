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
    /// An import has not ended, so the API refuses its clients.
    pub importing: bool,
}

impl EtcdStatus {
    /// What an operator is told while it is [importing](Self::importing).
    pub const IMPORTING: &str = "the etcd API refuses its clients, because an import has not ended";
    /// What to do about that.
    pub const IMPORT_REMEDY: &str = "If `warlock-admin import` no longer runs, run it again, or \
                                     drop its keys with `warlock-admin exec ETCD.IMPORT ABORT 0`.";
}
