//! For how long the entries of a group have been pending, and which of them can be claimed.

use warlock_data::base::version::{Feature, Version};
use warlock_data::value::stream::{Consumer, Id, Pending, Stream};

use super::resets::is_deliverable;

/// A blocked client that knows of no entry to wait for looks again no sooner than this.
const RECHECK_MS_MIN: u64 = 100;

/// The pending entries of a stream at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ages {
    pub(super) now_ms: u64,
    pub(super) version: Version,
}

/// The entries that have been pending for long enough to be claimed.
#[derive(Debug, Default)]
pub(super) struct Idle {
    /// Those that have waited for longest come first.
    pub(super) ids: Vec<Id>,
    /// After so many milliseconds there may be another.
    pub(super) recheck_ms: Option<u64>,
}

impl Ages {
    /// For how long an entry has been pending; `None` if it is released.
    pub(super) fn idle_ms(self, pending: &Pending) -> Option<u64> {
        let is_released = pending.is_released() && self.version.has(Feature::ReleasedEntries);
        (!is_released).then(|| self.now_ms.saturating_sub(pending.delivered_ms))
    }

    pub(super) fn is_idle(self, pending: &Pending, least_ms: u64) -> bool {
        self.idle_ms(pending).is_none_or(|ms| ms >= least_ms)
    }

    /// The count of deliveries after one more.
    pub(super) fn next_count(self, count: u64) -> u64 {
        let is_highest =
            count == i64::MAX.cast_unsigned() && self.version.has(Feature::ReleasedEntries);
        count + u64::from(!is_highest)
    }

    /// At most so many entries of a group that are still there, and idle for `least_ms`.
    pub(super) fn find(
        self,
        stream: &Stream<'_>,
        group: &[u8],
        least_ms: u64,
        most: usize,
    ) -> Idle {
        let (mut idle, mut recheck_ms) = (Vec::new(), least_ms.max(RECHECK_MS_MIN));
        for (id, pending) in stream.pending(group, Id::MIN) {
            let left_ms = self.idle_ms(&pending).map_or(0, |ms| least_ms.saturating_sub(ms));
            match left_ms {
                _ if left_ms >= recheck_ms || !is_deliverable(stream, id, self.version) => {}
                0 => idle.push((pending.delivered_ms, id)),
                _ => recheck_ms = left_ms,
            }
        }
        idle.sort_unstable();
        let ids = idle.into_iter().take(most).map(|(_, id)| id).collect();
        Idle { ids, recheck_ms: Some(recheck_ms) }
    }
}

/// The consumers of a group, without the one that only holds its released entries.
pub(super) fn shown_consumers<'s>(
    stream: &'s Stream<'_>,
    group: &[u8],
    version: Version,
) -> Vec<(&'s [u8], Consumer)> {
    let is_holder = || {
        let first = stream.held(group, b"", Id::MIN).next();
        first.and_then(|id| stream.pending_entry(group, id)).is_none_or(|it| it.is_released())
    };
    let mut consumers = stream.consumers(group);
    consumers.retain(|(name, _)| {
        !(name.is_empty() && version.has(Feature::ReleasedEntries) && is_holder())
    });
    consumers
}
