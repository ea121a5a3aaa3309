//! The sizes of a run.

use std::path::PathBuf;
use std::time::Duration;

use crate::pairs::Plan;

/// How much of everything.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The `warlockd` to measure.
    pub warlockd: PathBuf,
    /// Another `warlockd` to compare it with.
    pub baseline: Option<PathBuf>,
    /// The `warlockd` of the profile `release`, for the case `release-cost`.
    pub release: Option<PathBuf>,
    /// Where all systems keep their data.
    pub data_root: PathBuf,
    /// Pairs and lengths of the contests.
    pub plan: Plan,
    /// Failovers, and handovers.
    pub failovers: usize,
    /// Keys of the memory case, and hyperties of the larger registry.
    pub memory_keys: u64,
    /// Operations of one traced run, and of one run for counting syncs.
    pub counted_operations: u64,
    /// Smallest number of operations under valgrind.
    pub allocating_operations: u64,
    /// How long an idle cluster is watched.
    pub idle: Duration,
    /// Keys of the cases of snapshots and of the import.
    pub snapshot_keys: u64,
    /// Values of 1 KiB that a node catches up, and of the smaller archive.
    pub catch_up_keys: u64,
    /// Keys that a node starts with.
    pub restart_keys: u64,
    /// Values of 1 KiB for the back end `disk`.
    pub disk_keys: u64,
    /// Requests of one run against a full cache.
    pub cache_requests: usize,
    /// Seconds for which one load of the case `distance` fills its link.
    pub bulk_seconds: u64,
    /// Small objects that a restore from an archive downloads.
    pub archive_objects: usize,
}

impl Settings {
    /// The settings behind published figures.
    pub fn full(warlockd: PathBuf, data_root: PathBuf) -> Self {
        Self {
            warlockd,
            baseline: None,
            release: None,
            data_root,
            plan: Plan {
                pairs: 5,
                run: Duration::from_secs(4),
                warm_up: Duration::from_millis(500),
            },
            failovers: 20,
            memory_keys: 1_000_000,
            counted_operations: 50_000,
            allocating_operations: 5_000,
            idle: Duration::from_secs(10),
            snapshot_keys: 5_000_000,
            catch_up_keys: 1 << 20,
            restart_keys: 1_000_000,
            disk_keys: 1 << 22,
            cache_requests: 300_000,
            bulk_seconds: 12,
            archive_objects: 86_400,
        }
    }

    /// How the comparisons run, as a sentence.
    pub fn method(&self) -> String {
        let Plan { pairs, run, .. } = self.plan;
        format!("each comparison has {pairs} pairs of runs, and a run takes {run:?}.")
    }

    /// Less of everything: shows that it works and roughly where the figures are.
    #[must_use]
    pub fn quick(self) -> Self {
        Self {
            plan: Plan {
                pairs: 2,
                run: Duration::from_secs(1),
                warm_up: Duration::from_millis(200),
            },
            failovers: 10,
            memory_keys: 200_000,
            counted_operations: 10_000,
            idle: Duration::from_secs(5),
            snapshot_keys: 500_000,
            catch_up_keys: 1 << 17,
            restart_keys: 200_000,
            disk_keys: 1 << 19,
            cache_requests: 90_000,
            bulk_seconds: 4,
            archive_objects: 5_000,
            ..self
        }
    }
}
