//! Keeps a durable note of the log clock and the wall clock. After an outage of all nodes, the
//! notes tell how long it lasted.

use warlock_paxos::limits::{WALL_AHEAD_ERROR_MICROS, WALL_CLOCK_MICROS};
use warlock_paxos::{Instant, LogTime, Span, mutant};

/// How long a changed note may take to become durable.
const WRITE_PATIENCE: Span = Span::from_millis(500);

/// The present note, and the one on disk.
#[derive(Debug)]
pub(crate) struct ClockNote {
    /// The log clock, dated by the wall clock. `None` if the wall clock was never set.
    present: Option<LogTime>,
    written: Option<LogTime>,
    /// Since when the two differ.
    unwritten_since: Option<Instant>,
    /// When a step of the wall clock was last seen.
    stepped_at: Option<Instant>,
}

impl ClockNote {
    pub(crate) const fn new(written: Option<LogTime>) -> Self {
        Self { present: written, written, unwritten_since: None, stepped_at: None }
    }

    /// Records both clocks, and returns whether peers may rely on the note.
    ///
    /// They may not if it has been unwritten for long, because a hung disk keeps the old note. Nor
    /// may they for `pause` after a step of the wall clock, so that all nodes record a new run: a
    /// machine may be rolled back to before the step, and its older note must not count then.
    pub(crate) fn note(&mut self, now: Instant, log: LogTime, wall: u64, pause: Span) -> bool {
        // A node that was cut off may report a run that the log has left behind.
        if self.present.is_none_or(|known| known.run() <= log.run()) {
            self.present = WALL_CLOCK_MICROS.contains(&wall).then(|| log.dated(wall));
        }
        if self.written.zip(self.present).is_some_and(|(a, b)| a.run() == b.run() && steps(a, b)) {
            self.stepped_at = Some(now);
        }
        self.unwritten_since = self.has_changed().then(|| self.unwritten_since.unwrap_or(now));
        let is_timely = self.unwritten_since.is_none_or(|at| now.since(at) < WRITE_PATIENCE);
        let is_settled = self.stepped_at.is_none_or(|at| now.since(at) >= pause);
        (is_timely && is_settled) || mutant!(ClocksOfNoRecord)
    }

    pub(crate) const fn note_written(&mut self, written: Option<LogTime>) {
        (self.written, self.unwritten_since) = (written, None);
    }

    pub(crate) const fn present(&self) -> Option<LogTime> {
        self.present
    }

    /// Whether the note on disk is out of date.
    pub(crate) fn has_changed(&self) -> bool {
        let differ = |(a, b): (LogTime, LogTime)| a.run() != b.run() || steps(a, b);
        self.written.zip(self.present).map_or(self.written != self.present, differ)
    }
}

/// Whether the wall clock was set between two notes.
fn steps(before: LogTime, after: LogTime) -> bool {
    before.date_ahead().abs_diff(after.date_ahead()) > WALL_AHEAD_ERROR_MICROS
}
