//! Tracks whether a node has written down how its wall clock differs from the log clock.

use warlock_paxos::{Incarnation, Run};

use super::super::profile::MILLISECOND;

/// A node whose disk hangs for longer is known to hold an old note of its clocks.
const WRITTEN_WITHIN: u64 = 2000 * MILLISECOND;

/// The errors of a node's clocks against the true date, in microseconds.
#[derive(Clone, Copy)]
pub(in super::super) struct ClockErrors {
    /// The data directory that the node had then.
    pub(in super::super) incarnation: Incarnation,
    /// The run of the log clock that was on disk.
    pub(in super::super) run: Run,
    pub(in super::super) wall: i64,
    pub(in super::super) log: i64,
}

/// What the check of log time may assume of one node.
#[derive(Default)]
pub(in super::super) struct ClockRecord {
    errors: Option<ClockErrors>,
    /// In which start, and since when, the disk has lacked the reading although there was a master
    /// that could notice.
    unwritten_since: Option<(u32, u64)>,
    /// The errors of the note on disk, and of the one that the running process found there.
    written: Option<ClockErrors>,
    found: Option<ClockErrors>,
    /// The wall clock was set while the disk hung, and no note has been written since.
    is_set_in_stall: bool,
    /// The disk lacked the newest reading when the process before the running one ended.
    was_unwritten: bool,
}

impl ClockRecord {
    pub(in super::super) const fn note_start(&mut self) {
        self.found = self.written;
        self.was_unwritten = self.unwritten_since.is_some() || self.is_set_in_stall;
    }

    /// A node that does not know the log time takes no reading, so only this tells of the step.
    pub(in super::super) const fn note_step_in_stall(&mut self) {
        self.is_set_in_stall = true;
    }

    /// The disk has the newest reading.
    pub(in super::super) const fn note_written(&mut self, errors: Option<ClockErrors>) {
        (self.errors, self.written, self.unwritten_since) = (errors, errors, None);
        self.is_set_in_stall = false;
    }

    /// The disk lacks the newest reading. The `errors` count again after [`WRITTEN_WITHIN`]: by
    /// then the others know that this disk hangs, and do not rely on this clock.
    pub(in super::super) fn note_unwritten(
        &mut self,
        time: u64,
        start: u32,
        has_master: bool,
        errors: Option<ClockErrors>,
    ) {
        let known = self.unwritten_since.filter(|known| has_master && known.0 == start);
        let since = known.map_or(time, |(_, since)| since);
        self.unwritten_since = Some((start, since));
        self.errors = errors.filter(|_| time - since > WRITTEN_WITHIN);
    }

    /// Whether the note on disk is outdated, or the one with which the node has started.
    pub(in super::super) const fn is_unwritten(&self) -> bool {
        self.unwritten_since.is_some() || self.was_unwritten
    }

    /// The last errors that count, if they were measured on this data directory.
    pub(in super::super) fn errors(&self, incarnation: Incarnation) -> Option<ClockErrors> {
        self.errors.filter(|errors| errors.incarnation == incarnation)
    }

    /// The errors of the note with which the node has started.
    pub(in super::super) fn found(&self, incarnation: Incarnation) -> Option<ClockErrors> {
        self.found.filter(|errors| errors.incarnation == incarnation)
    }
}
