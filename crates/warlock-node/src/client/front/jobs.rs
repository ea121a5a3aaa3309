//! Counts the `SYNC` and `MIGRATE` commands of a node.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::api::jobs::Permits;

#[derive(Debug, Default)]
pub(crate) struct BackgroundJobs {
    pub(crate) exports: Permits,
    pub(crate) migrations: Permits,
    numbered: AtomicU64,
}

impl BackgroundJobs {
    /// A number that no other migration of this process has.
    pub(crate) fn next_number(&self) -> u64 {
        self.numbered.fetch_add(1, Ordering::Relaxed)
    }
}
