//! How a running snapshot keeps up with the log.
//!
//! The log may grow by what the snapshot has written, plus a fixed lead. Half-way there the
//! snapshot stops resting, and at the limit the node holds writes back. So the log on disk, which
//! spans three snapshots at most, stays below three times the data and the lead.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// What the host and the thread that writes a snapshot tell each other.
#[derive(Debug, Default)]
pub struct SnapshotPace {
    written: AtomicU64,
    is_late: AtomicBool,
    has_warned: AtomicBool,
}

impl SnapshotPace {
    pub(super) fn note_written(&self, bytes: usize) {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Whether the snapshot must not rest.
    pub(super) fn is_late(&self) -> bool {
        self.is_late.load(Ordering::Relaxed)
    }

    /// Records the `growth` of the log since the snapshot began, and whether the next one `is_due`.
    /// Returns whether writes must wait.
    pub(super) fn follow(&self, growth: u64, lead_max: u64, is_due: bool) -> bool {
        let lead = growth.saturating_sub(self.written.load(Ordering::Relaxed));
        self.is_late.fetch_or(is_due || lead >= lead_max / 2, Ordering::Relaxed);
        let is_outrun = lead >= lead_max;
        if is_outrun && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "the log grows faster than the snapshot, so writes are delayed: use a faster disk, \
                 or raise wal.snapshot_after_bytes"
            );
        }
        is_outrun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_stops_resting_before_writes_wait() {
        let pace = SnapshotPace::default();
        pace.note_written(1000);
        assert!(!pace.follow(1049, 100, false) && !pace.is_late());
        assert!(!pace.follow(1050, 100, false) && pace.is_late());
        assert!(pace.follow(1100, 100, false));
        pace.note_written(1);
        assert!(!pace.follow(1100, 100, false));
    }

    #[test]
    fn a_snapshot_does_not_rest_once_the_next_is_due() {
        let pace = SnapshotPace::default();
        assert!(!pace.follow(0, 100, true) && pace.is_late());
    }
}
