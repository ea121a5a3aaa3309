//! Limits how often a lasting or recurring condition is logged.

use warlock_paxos::{Instant, Span};

/// The least time between two log lines.
const PAUSE: Span = Span::from_millis(60_000);

/// Allows a log line when a condition begins, once a minute while it lasts, and when it ends.
#[derive(Debug, Default)]
pub struct LogThrottle {
    said: Option<Instant>,
    /// The condition was logged, and its end was not.
    is_open: bool,
}

impl LogThrottle {
    /// Records that the condition holds. Returns whether to log that.
    pub fn lasts(&mut self, now: Instant) -> bool {
        let is_due = self.said.is_none_or(|at| now.since(at) >= PAUSE);
        if is_due {
            (self.said, self.is_open) = (Some(now), true);
        }
        is_due
    }

    /// Records that the condition does not hold. Returns whether to log its end.
    pub const fn ends(&mut self) -> bool {
        std::mem::replace(&mut self.is_open, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_and_goes_is_said_twice_a_minute() {
        let mut reminder = LogThrottle::default();
        assert!(!reminder.ends(), "it never began");
        let mut said = (0, 0);
        for tenth in 0..1200 {
            let now = Instant::from_nanos(0).after(Span::from_millis(100 * tenth));
            said.0 += u32::from(reminder.lasts(now));
            said.1 += u32::from(reminder.ends());
        }
        assert_eq!(said, (2, 2));
        let later = Instant::from_nanos(0).after(Span::from_millis(200_000));
        assert!(reminder.lasts(later) && !reminder.lasts(later) && reminder.ends());
    }
}
