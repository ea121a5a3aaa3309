//! What the applier counts of locks. A step that is undone takes its changes back.

use std::collections::BTreeMap;

use wincode::{SchemaRead, SchemaWrite};

use super::changes::LockChange;

#[derive(Debug, Default)]
pub struct LockTally {
    /// The names that have claims.
    pub(crate) lines: u64,
    /// The names whose forced holders are not all removed.
    pub(crate) forced: u64,
    /// The names that have a mark.
    pub(crate) marks: u64,
    /// `None` until the first claim or session.
    pub(crate) counters: Option<LockCounters>,
    /// The batch has changed the counters since their record was written.
    pub(crate) has_unstored_counters: bool,
    /// Those of the current batch.
    pub changes: Vec<LockChange>,
    /// The owners and names of those changes.
    pub words: Vec<u8>,
    /// The session that was last found expired, and the log time of its last renewal.
    pub(crate) last_expiry: Option<(u64, u64)>,
    /// Why the sessions that are being removed were closed. Only the history and streams show it.
    pub(crate) close_reasons: BTreeMap<u64, Box<[u8]>>,
}

#[derive(Clone, Copy, Default, Debug, PartialEq, Eq, SchemaRead, SchemaWrite)]
pub(crate) struct LockCounters {
    pub(crate) last_number: u64,
    /// The most microseconds by which the date was ahead of log time when a number was given.
    pub(crate) lead_us: u64,
    /// Places in queues of claims that are not granted.
    pub(crate) waiting: u64,
}

/// A [`LockTally`] at one moment of a batch.
#[derive(Clone, Copy, Debug)]
pub struct LockTallyMark {
    counts: Counts,
    changes: usize,
    words: usize,
}

type Counts = (u64, u64, u64, Option<LockCounters>, bool);

impl LockTally {
    /// Forgets the changes of the last batch.
    pub fn begin_batch(&mut self) {
        self.changes.clear();
        self.words.clear();
    }

    /// Whether the cluster has ever had a lock, a session or a lease.
    pub const fn is_used(&self) -> bool {
        self.counters.is_some()
    }

    pub(crate) const fn counts(&self) -> Counts {
        (self.lines, self.forced, self.marks, self.counters, self.has_unstored_counters)
    }

    pub(crate) const fn mark(&self) -> LockTallyMark {
        LockTallyMark {
            counts: self.counts(),
            changes: self.changes.len(),
            words: self.words.len(),
        }
    }

    pub(crate) fn take_back_to(&mut self, mark: LockTallyMark) {
        (self.lines, self.forced, self.marks, self.counters, self.has_unstored_counters) =
            mark.counts;
        self.changes.truncate(mark.changes);
        self.words.truncate(mark.words);
    }
}
