//! The lock history: who held each lock, and how that ended (H1 to H7).
//!
//! Every node derives it from the batches that it applies, and answers from memory. The daemon
//! copies it to disk on a thread that nothing waits for. `docs/internals/history.md` describes it.

pub mod answer;
mod coverage;
pub(crate) mod cursor;
mod etcd;
mod loss_log;
pub mod meters;
pub(crate) mod query;
mod record;
mod recording;
pub mod saving;
mod shelf;

use parking_lot::Mutex;
use warlock_store::Applier;

use self::meters::Meters;
use self::recording::Recording;
use crate::statistics::histogram::Distribution;

/// The history of one node. Its lock is never held during I/O or a search.
#[derive(Debug, Default)]
pub struct LockHistory(Mutex<Recording>);

impl LockHistory {
    /// Continues from a state that does not follow from the last batch: at a start, or after a
    /// snapshot of a peer.
    pub(crate) fn resume(&self, applier: &Applier) {
        let contenders = applier.etcd_contenders();
        self.0.lock().resume(applier, contenders);
    }

    /// Records the batch that was just applied. One that `is_replayed` was counted and logged by an
    /// earlier process.
    #[inline]
    pub(crate) fn record(&self, applier: &Applier, is_replayed: bool) {
        self.0.lock().record(applier, is_replayed);
    }

    /// Does what is due at this date without a batch.
    pub fn tick(&self, date_ms: u64) {
        self.0.lock().tick(date_ms);
    }

    /// What has been counted since the start.
    #[must_use]
    pub fn meters(&self) -> Meters {
        self.0.lock().meters.clone()
    }

    /// How many requests got their locks, and how long those have waited that had to.
    pub(crate) fn grants(&self) -> (u64, Distribution) {
        let meters = &self.0.lock().meters;
        (meters.granted(), meters.waits.clone())
    }

    /// How many clients of etcd hold a lock or lead an election, and how many wait for that.
    pub(crate) fn etcd_counts(&self) -> [u64; 2] {
        self.0.lock().etcd.counts()
    }
}

#[cfg(test)]
mod tests;
