//! What the host and the snapshot worker tell each other about undo points.

use warlock_paxos::{Incarnation, Slot, Span};
use warlock_store::EngineReader;
use warlock_store::limits::DATABASES;
use warlock_wal::{Flushes, UndoPoint};

/// The settings that bound what a node keeps to undo flushes.
#[derive(Clone, Copy, Debug)]
pub struct UndoLimits {
    /// For how long after a flush. Zero keeps nothing.
    pub time: Span,
    /// The most bytes in files that the node would otherwise have removed.
    pub bytes_max: u64,
}

/// The limits, and the time at which they are applied.
#[derive(Clone, Copy, Debug)]
pub struct UndoTerms {
    pub(super) limits: UndoLimits,
    /// The log time in microseconds.
    pub(super) now_micros: u64,
}

impl UndoTerms {
    /// Whether the time to keep has passed since this log time.
    pub(super) const fn has_passed_since(&self, micros: u64) -> bool {
        self.now_micros.saturating_sub(micros) >= self.limits.time.nanos() / 1000
    }
}

/// Flushes between which no state was stored.
#[derive(Debug)]
pub struct UndoOrder {
    /// The slot of the first one.
    pub(super) first: Slot,
    pub(super) flushes: Flushes,
    /// The keys that they have removed from each database.
    pub(super) removed: [u64; DATABASES],
    /// The log does not continue from a state of fewer slots.
    pub(super) log_start: Slot,
    /// The engine, and the data directory to which its state must belong.
    pub(super) engine: Option<(EngineReader, Incarnation)>,
}

/// What a node keeps.
#[derive(Clone, Debug, Default)]
pub struct UndoReport {
    /// The complete points, oldest first.
    pub(super) points: Vec<UndoPoint>,
    /// The size of the files that only they need.
    pub(super) bytes: u64,
}
