//! What a node knows of an archive of its cluster.

use serde::{Deserialize, Serialize};

/// The status of an archive, as its archiver reports it and `WARLOCK STATUS` shows it. Its JSON
/// form is a public interface. All times are ages, so no clock has to agree with another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveStatus {
    /// The id that distinguishes archives, such as two folders of the same name on different
    /// machines.
    pub id: String,
    /// The URL of the cluster's folder in the store.
    pub store: String,
    /// The process whose turn it is to write the archive.
    pub archiver: Archiver,
    /// Milliseconds of silence after which another archiver may take over.
    pub lease_ms: u64,
    /// Milliseconds since the archiver's last report.
    pub silent_ms: u64,
    /// Milliseconds since the first report about this archive.
    pub age_ms: u64,
    /// The first slot that the store has not confirmed.
    pub next_slot: Option<u64>,
    /// Milliseconds since the newest state that can be restored was current.
    pub lag_ms: Option<u64>,
    /// What fails, or what the archive lacks.
    pub problem: Option<String>,
}

/// A process of `warlock-archive run`. Of the live ones, the one that sorts first writes the
/// archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Archiver {
    /// When the process started or last failed, in microseconds since the Unix epoch.
    pub since_us: u64,
    /// The machine and the id of the process.
    pub name: String,
}

impl ArchiveStatus {
    /// Whether the archiver has reported within its lease.
    #[must_use]
    pub const fn is_live(&self) -> bool {
        self.silent_ms < self.lease_ms
    }

    /// The lag, or the age of an archive from which nothing can be restored yet.
    #[must_use]
    pub fn behind_ms(&self) -> u64 {
        self.lag_ms.unwrap_or(self.age_ms)
    }
}
