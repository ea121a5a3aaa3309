//! Keeps a pause of the process from ending the waits of its clients.

use crate::base::{Instant, Span};

/// The host's periodic report that this process runs.
///
/// After a pause, a timer may fire before the host has noticed anything. Deadlines therefore pass
/// only as far as the last report reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Awake {
    /// How long the process has not run since the last report.
    pub pause: Span,
    /// No later deadline passes before the next report.
    pub until: Instant,
    /// The deadline of a request that arrives now.
    pub latest_deadline: Instant,
}

impl Awake {
    /// A deadline that does not count the pause. One that was set after the pause hardly moves.
    #[must_use]
    pub fn postponed(self, deadline: Instant) -> Instant {
        deadline.after(self.pause).min(self.latest_deadline).max(deadline)
    }
}

/// The deadline, if it may pass now that the process is known to be awake `until` then.
pub(super) fn in_force(deadline: Instant, until: Option<Instant>) -> Option<Instant> {
    until.is_none_or(|until| deadline <= until).then_some(deadline)
}
