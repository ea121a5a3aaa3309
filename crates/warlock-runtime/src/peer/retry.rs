//! The backoff between attempts to dial, and the limit on log lines about failures.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::Instant;

use super::limits::{RETRY_MAX, RETRY_MIN};

/// Waits that double from [`RETRY_MIN`] to [`RETRY_MAX`]. The second half of each is random, so
/// that nodes do not dial in step.
pub(super) fn backoff() -> ExponentialBackoff {
    let halves =
        ExponentialBuilder::new().with_min_delay(RETRY_MIN / 2).with_max_delay(RETRY_MAX / 2);
    halves.with_jitter().without_max_times().build()
}

/// Admits a reason to the log when it differs from the last one, or repeats after a while, and
/// limits the rate of lines. A host that connects all day must not fill the log.
#[derive(Debug)]
pub(super) struct LogLimiter {
    last: String,
    /// How often the last reason came since it had a line.
    held_back: u64,
    said: Instant,
    since: Instant,
    lines: u32,
}

/// A reason that persists is logged again after this time.
const REMINDER: Duration = Duration::from_secs(60);

/// At most `GATE_LINES_MAX` lines are logged in this time.
const GATE_SPAN: Duration = Duration::from_secs(10);
const GATE_LINES_MAX: u32 = 5;

impl LogLimiter {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self { last: String::new(), held_back: 0, said: now, since: now, lines: 0 }
    }

    /// How often `reason` occurred since its last line, if it should be logged now.
    pub(super) fn admit(&mut self, reason: &str) -> Option<u64> {
        self.admit_at(Instant::now(), reason)
    }

    fn admit_at(&mut self, now: Instant, reason: &str) -> Option<u64> {
        if now.duration_since(self.since) >= GATE_SPAN {
            self.since = now;
            self.lines = 0;
        }
        let is_known = self.last == reason;
        if is_known {
            self.held_back += 1;
        }
        if self.lines >= GATE_LINES_MAX || (is_known && now.duration_since(self.said) < REMINDER) {
            return None;
        }
        let times = if is_known { self.held_back } else { 1 };
        if !is_known {
            reason.clone_into(&mut self.last);
        }
        (self.held_back, self.said) = (0, now);
        self.lines += 1;
        Some(times)
    }

    /// Forgets the last reason after a success.
    pub(super) fn reset(&mut self) {
        self.last.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_the_limit() {
        let mut waits = backoff();
        let mut span = RETRY_MIN;
        for _ in 0..12 {
            let wait = waits.next().unwrap();
            assert!(wait >= span / 2 && wait <= span, "{wait:?} of {span:?}");
            span = (span * 2).min(RETRY_MAX);
        }
        assert_eq!(span, RETRY_MAX);
    }

    #[test]
    fn gate_counts_repetitions_and_drops_floods() {
        let mut gate = LogLimiter::new();
        assert_eq!(gate.admit("a"), Some(1));
        let later = Instant::now() + REMINDER;
        assert_eq!(gate.admit("a"), None);
        assert_eq!(gate.admit_at(later, "a"), Some(2));
        gate.reset();
        assert_eq!(gate.admit_at(later, "a"), Some(1));
        let lines = (0..100).filter(|n| gate.admit_at(later, &n.to_string()).is_some());
        assert_eq!(lines.count(), 3);
    }
}
