//! The most recently applied batches, kept in memory for peers that lag.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::ids::Slot;
use crate::base::limits::{LEARNED_BYTES, LOG_BYTES_KEPT, LOG_BYTES_MAX};
use crate::wire::batch::Batch;

/// The batches of consecutive slots, up to the last applied one.
#[derive(Clone, Debug, Hash)]
pub(super) struct RecentLog {
    start: Slot,
    batches: VecDeque<Batch>,
    bytes: usize,
    /// The size limit while no peer lags.
    bytes_kept: usize,
    bytes_max: usize,
}

impl RecentLog {
    pub(super) const fn new(start: Slot) -> Self {
        Self {
            start,
            batches: VecDeque::new(),
            bytes: 0,
            bytes_kept: LOG_BYTES_KEPT,
            bytes_max: LOG_BYTES_MAX,
        }
    }

    pub(super) const fn limit(&mut self, kept: usize, max: usize) {
        (self.bytes_kept, self.bytes_max) = (kept, max);
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.bytes += batch.as_bytes().len();
        self.batches.push_back(batch);
    }

    /// Empties the log, which continues at `start` after a snapshot.
    pub(super) fn restart_at(&mut self, start: Slot) {
        self.batches.clear();
        (self.start, self.bytes) = (start, 0);
    }

    /// Drops the oldest batches. Those from `needed` on stay until the hard limit is reached.
    pub(super) fn trim(&mut self, needed: Option<Slot>) {
        while self.bytes > self.bytes_max
            || (self.bytes > self.bytes_kept && needed.is_none_or(|slot| self.start < slot))
        {
            let Some(batch) = self.batches.pop_front() else { return };
            self.bytes -= batch.as_bytes().len();
            self.start = self.start.next();
        }
    }

    /// As many batches from `from` on as fit into one `Learned`; `None` if `from` was dropped.
    pub(super) fn read(&self, from: Slot) -> Option<Vec<Batch>> {
        let mut bytes = 0;
        let fits = |batch: &&Batch| {
            let is_first = bytes == 0;
            bytes += batch.as_bytes().len();
            is_first || bytes <= LEARNED_BYTES
        };
        Some(self.batches.iter().skip(self.index(from)?).take_while(fits).cloned().collect())
    }

    pub(super) fn get(&self, slot: Slot) -> Option<&Batch> {
        self.batches.get(self.index(slot)?)
    }

    pub(super) const fn start(&self) -> Slot {
        self.start
    }

    /// The slot after the last batch.
    pub(super) fn end(&self) -> Slot {
        Slot::new(self.start.position() + self.batches.len() as u64)
    }

    fn index(&self, slot: Slot) -> Option<usize> {
        (slot >= self.start)
            .then(|| usize::try_from(slot.distance_from(self.start)).unwrap_or(usize::MAX))
    }
}
