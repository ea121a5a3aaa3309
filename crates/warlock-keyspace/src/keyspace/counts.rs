//! What a replica counts for the statistics of its node. None of it is part of the state.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

/// How many of the keys that commands have read were there, and how many were not.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Lookups {
    /// Keys that were there, of any type.
    pub hits: u64,
    /// Keys that were not.
    pub misses: u64,
}

impl Lookups {
    /// Those of `keys` keys, of which `hits` were there.
    #[must_use]
    pub const fn of(hits: u64, keys: u64) -> Self {
        Self { hits, misses: keys.saturating_sub(hits) }
    }

    /// Adds others to these.
    pub const fn include(&mut self, others: Self) {
        self.hits += others.hits;
        self.misses += others.misses;
    }
}

/// Counts the lookups that the commands of one step announce.
#[derive(Debug, Default)]
pub struct LookupCounter {
    /// The step is that of a client of this node.
    is_on: bool,
    /// How many of the next lookups count.
    left: Cell<usize>,
    counted: Cell<Lookups>,
}

impl LookupCounter {
    pub const fn switch(&mut self, is_on: bool) {
        self.is_on = is_on;
    }

    /// Commands cannot ask this, because the answer differs between replicas.
    pub(super) const fn is_on(&self) -> bool {
        self.is_on
    }

    /// Counts so many of the next lookups.
    pub fn count_next(&self, lookups: usize) {
        self.left.set(lookups);
    }

    #[inline]
    pub fn note(&self, is_there: bool) {
        if let Some(left) = self.left.get().checked_sub(1) {
            self.left.set(left);
            self.include(Lookups::of(is_there.into(), 1));
        }
    }

    #[inline]
    pub fn include(&self, lookups: Lookups) {
        let mut counted = self.counted.get();
        counted.include(lookups);
        self.counted.set(counted);
    }

    pub fn take(&self) -> Lookups {
        self.counted.take()
    }
}

/// What has expired or was evicted on a replica.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Removals {
    /// Keys that have expired.
    pub expired_keys: u64,
    /// Fields of hashes that have.
    pub expired_fields: u64,
    /// Batches that removed as many of both as one may.
    pub full_batches: u64,
    /// Keys that were evicted.
    pub evicted: u64,
}

impl Removals {
    /// Those that came after an `earlier` reading.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self {
            expired_keys: self.expired_keys.saturating_sub(earlier.expired_keys),
            expired_fields: self.expired_fields.saturating_sub(earlier.expired_fields),
            full_batches: self.full_batches.saturating_sub(earlier.full_batches),
            evicted: self.evicted.saturating_sub(earlier.evicted),
        }
    }
}

/// The counters behind [`Removals`]. Only the applier adds to them.
#[derive(Debug, Default)]
pub struct RemovalCounters {
    expired_keys: AtomicU64,
    expired_fields: AtomicU64,
    full_batches: AtomicU64,
    pub evicted: AtomicU64,
}

impl RemovalCounters {
    pub(crate) fn note_expired_key(&self) {
        self.expired_keys.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn note_expired_fields(&self, fields: usize) {
        self.expired_fields.fetch_add(fields as u64, Ordering::Relaxed);
    }

    pub fn note_full_batch(&self) {
        self.full_batches.fetch_add(1, Ordering::Relaxed);
    }

    pub fn read(&self) -> Removals {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Removals {
            expired_keys: read(&self.expired_keys),
            expired_fields: read(&self.expired_fields),
            full_batches: read(&self.full_batches),
            evicted: read(&self.evicted),
        }
    }
}

/// The locks and sessions of the whole cluster, after one slot.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct LockCounts {
    /// Locks that are held, or reserved for a request that still waits for other locks.
    pub held: u64,
    /// Requests that wait, once for each lock that they name.
    pub waiting: u64,
    /// Open sessions. Feature version 1 does not count them.
    pub sessions: u64,
    /// The log time at which the oldest of those requests was made. Feature version 1 has none.
    pub waiting_since_ms: Option<u64>,
}

/// The size of the key space of the etcd API. All are 0 if it was never used.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct EtcdCounts {
    /// The newest revision.
    pub revision: u64,
    /// The oldest revision that can be read.
    pub compacted: u64,
    /// Keys that exist.
    pub keys: u64,
    /// Leases that have not been removed.
    pub leases: u64,
    /// Keys that have a lease.
    pub leased_keys: u64,
    /// Changes in the history.
    pub changes: u64,
    /// The memory of the keys.
    pub keys_bytes: u64,
    /// The memory of the history.
    pub history_bytes: u64,
    /// An import has not ended, so clients are refused.
    pub is_importing: bool,
}

/// What the applier knows of that key space, as of the end of the last batch.
#[derive(Debug, Default)]
pub struct EtcdTally {
    pub counts: EtcdCounts,
    /// The log time from which there is history to free.
    pub due_us: Option<u64>,
    /// The present batch may have changed the space.
    pub(crate) is_stale: bool,
}
