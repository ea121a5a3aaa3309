//! The acceptor's copy of the log clock, which its promises pass on to the next master.

use crate::base::{Ballot, Instant, LogTime, Timing};

/// The last reading of the log clock: the master's ballot, the reading, and when it arrived.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct ClockReading(Option<(Ballot, LogTime, Instant)>);

impl ClockReading {
    /// Records a reading from the `master` with that ballot, or from another node.
    ///
    /// A new master's clock may be behind, and is followed backwards: its TTLs must not end early
    /// under the next master. A lower reading from the same master was only delayed. A node that
    /// has heard no master since it started takes any node's reading, which proves that the cluster
    /// was not down.
    pub(super) fn note(&mut self, now: Instant, master: Option<Ballot>, time: LogTime) {
        let follows = match (self.0, master) {
            (Some((last, known, _)), Some(ballot)) => (ballot, time) > (last, known),
            (Some(_), None) => false,
            (None, master) => master.is_some() || !mutant!(OnlyMasterTellsTime),
        };
        if follows {
            self.0 = Some((master.unwrap_or(Ballot::ZERO), time, now));
        }
    }

    /// The least that the master's log clock can show. The next master continues from it, so no TTL
    /// is shortened.
    pub(super) fn lower_bound(&self, now: Instant, timing: &Timing) -> Option<LogTime> {
        let (_, time, at) = self.0?;
        let passed = now.since(at);
        Some(time.after_each(timing.least_elsewhere(passed), passed))
    }
}
