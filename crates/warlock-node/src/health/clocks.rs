//! Detects a wall clock that differs from the cluster's wall-clock time.

use warlock_paxos::{Instant, NodeId, Span};

use crate::util::date::Date;

/// A difference of this size is logged.
const ERROR_MS: u64 = 1000;

/// It must last this long, because the heartbeats that arrive after a pause are old.
const PATIENCE: Span = Span::from_millis(2000);

/// The error of one node's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClockError {
    ahead_ms: Option<i64>,
    too_large_since: Option<Instant>,
    is_logged: bool,
}

impl ClockError {
    /// Records that the clock of `node` shows `wall` at the cluster time `date`, both in
    /// microseconds since the Unix epoch. Logs when the clock goes wrong, and when it is corrected.
    pub(crate) fn note(&mut self, now: Instant, node: NodeId, wall: u64, date: u64) {
        let ahead_ms = wall.wrapping_sub(date).cast_signed() / 1000;
        self.ahead_ms = Some(ahead_ms);
        let bound = if self.is_logged { ERROR_MS / 2 } else { ERROR_MS };
        let is_large = ahead_ms.unsigned_abs() >= bound;
        self.too_large_since = is_large.then(|| self.too_large_since.unwrap_or(now));
        let lasts = |since: Instant| self.is_logged || now.since(since) >= PATIENCE;
        let is_wrong = self.too_large_since.is_some_and(lasts);
        let (shows, date) = (Date(wall), Date(date));
        match (std::mem::replace(&mut self.is_logged, is_wrong), is_wrong) {
            (false, true) if wall == 0 => tracing::warn!(
                %node, %date,
                "the wall clock of a node differs from the cluster time: it shows an implausible \
                 year, and is ignored until it is set"
            ),
            (false, true) => tracing::warn!(
                %node, %shows, %date,
                "the wall clock of a node differs from the cluster time, which follows a majority \
                 of the wall clocks: correct it"
            ),
            (true, false) => tracing::info!(%node, %shows, %date, "a wall clock is right again"),
            (false, false) | (true, true) => {}
        }
    }

    /// How far the clock was ahead of the cluster time when it was last seen.
    pub(crate) const fn ahead_ms(&self) -> Option<i64> {
        self.ahead_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_reported_when_it_stays_wrong() {
        let (mut clock, date) = (ClockError::default(), 1_800_000_000_000_000);
        let mut is_reported = |after, wall| {
            let now = Instant::from_nanos(0).after(Span::from_millis(after));
            clock.note(now, NodeId::new(2), wall, date);
            clock.is_logged
        };
        // After a pause of this node, the old heartbeats arrive together, and then a new one.
        for old in 0..9 {
            assert!(!is_reported(5000 + old, date - 5_000_000));
        }
        assert!(!is_reported(5010, date));
        assert!(!is_reported(7000, date + 3_000_000));
        assert!(is_reported(9000, date + 3_000_000) && is_reported(9100, date + 3_000_000));
        assert!(!is_reported(9200, date));
    }
}
