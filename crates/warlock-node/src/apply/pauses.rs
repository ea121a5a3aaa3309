//! Notices that this process has not run for a while: it was stopped, swapped out or suspended.
//!
//! The answers of the log wait in its sockets meanwhile. A timeout that counted the pause would
//! discard them, and with them any element that was taken for a client.

use warlock_paxos::{Instant, Span};

/// The longest time between two ticks of a process that runs. The rest of a longer one is a pause.
const TICK_GAP_MAX: Span = Span::from_millis(300);

/// Finds pauses between the ticks of the host.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    /// The process is paused from then on, unless there is another tick before.
    awake_until: Option<Instant>,
}

impl Pauses {
    /// Records a tick. Returns the pause before it, which is zero as a rule, and the instant up to
    /// which time counts without another tick.
    pub(crate) fn note_tick(&mut self, now: Instant) -> (Span, Instant) {
        let until = now.after(TICK_GAP_MAX);
        (now.since(self.awake_until.replace(until).unwrap_or(now)), until)
    }
}
