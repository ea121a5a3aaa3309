//! Decides when an address that has often failed gets its next verdict on a password (A8).
//!
//! Attempts get their turns in the order of arrival, and each new guess puts the next turn a second
//! later. The time of a verdict tells nothing, because a right password waits as long as a wrong
//! one would. A password that has failed before is no new guess: it waits behind all others.

use warlock_paxos::Instant;

use crate::limits::{FAILED_LOGINS_FREE, FAILED_LOGINS_KEPT, TURNS_AHEAD_MAX, VERDICT_PAUSE};

/// How an attempt to log in can wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// Not at all, so it takes no place in the queue.
    None,
    /// It is repeated later, with the last wait that it was given.
    Waits(Option<Wait>),
}

/// When an attempt is to be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    pub(crate) until: Instant,
    /// The attempt whose turn it is then.
    turn_of: Option<u64>,
}

/// An attempt to log in.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    /// Of its name and its password.
    pub(super) digest: u64,
    pub(super) is_right: bool,
    pub(super) patience: Patience,
}

/// The failures of one address with one name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failures {
    count: u32,
    /// The turn of the last new guess, which may be still to come.
    guessed: Instant,
    /// The last verdict on a password that had failed before.
    repeated: Instant,
    /// The digests of the last guesses.
    wrong: [Option<u64>; 4],
}

impl Wait {
    pub(crate) const fn has_turn(self) -> bool {
        self.turn_of.is_some()
    }
}

impl Failures {
    pub(super) const fn none(now: Instant) -> Self {
        Self { count: 0, guessed: now, repeated: now, wrong: [None; 4] }
    }

    /// Counts an attempt, and fails unless it may have its verdict now.
    pub(super) fn admit(&mut self, attempt: Attempt, now: Instant) -> Result<(), Wait> {
        let Attempt { digest, is_right, patience } = attempt;
        if let Patience::Waits(Some(wait)) = patience
            && wait.turn_of == Some(digest)
        {
            return if now < wait.until { Err(wait) } else { Ok(()) };
        }
        if self.is_old(now) {
            *self = Self::none(now);
        }
        let is_free = self.count < FAILED_LOGINS_FREE;
        if !is_free && !is_right && self.wrong.contains(&Some(digest)) {
            let until = self.last().after(VERDICT_PAUSE);
            if now < until {
                return Err(Wait { until, turn_of: None });
            }
            self.repeated = now;
            return Ok(());
        }
        let turn = if is_free { now } else { now.max(self.guessed.after(VERDICT_PAUSE)) };
        if turn > now && (patience == Patience::None || turn.since(now) > TURNS_AHEAD_MAX) {
            return Err(Wait { until: now.after(VERDICT_PAUSE), turn_of: None });
        }
        if !is_right {
            (self.count, self.guessed) = (self.count.saturating_add(1), turn.max(self.guessed));
            if !self.wrong.contains(&Some(digest)) {
                self.wrong.rotate_right(1);
                self.wrong[0] = Some(digest);
            }
        }
        if turn > now { Err(Wait { until: turn, turn_of: Some(digest) }) } else { Ok(()) }
    }

    pub(super) fn is_old(self, now: Instant) -> bool {
        now.since(self.last()) >= FAILED_LOGINS_KEPT
    }

    fn last(self) -> Instant {
        self.guessed.max(self.repeated)
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::Span;

    use super::*;

    const RIGHT: u64 = u64::MAX;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(1).after(Span::from_millis(1000 * seconds))
    }

    fn attempt(digest: u64, wait: Option<Wait>) -> Attempt {
        Attempt { digest, is_right: digest == RIGHT, patience: Patience::Waits(wait) }
    }

    /// After all free failures, with the password 0.
    fn exhausted(now: Instant) -> Failures {
        let mut failures = Failures::none(now);
        (0..FAILED_LOGINS_FREE).for_each(|_| failures.admit(attempt(0, None), now).unwrap());
        failures
    }

    #[test]
    fn turns_go_by_arrival_and_only_a_guess_delays_the_next() {
        let mut failures = exhausted(at(0));
        let order = [1, RIGHT, RIGHT, 2, 3, RIGHT];
        let waits = order.map(|digest| failures.admit(attempt(digest, None), at(0)).unwrap_err());
        assert_eq!(waits.map(|it| it.until), [1, 2, 2, 2, 3, 4].map(at));
        for (digest, wait) in order.into_iter().zip(waits) {
            assert_eq!(failures.admit(attempt(digest, Some(wait)), at(0)), Err(wait));
            assert_eq!(failures.admit(attempt(digest, Some(wait)), wait.until), Ok(()));
        }
        let stolen = failures.admit(attempt(9, Some(waits[0])), at(1));
        assert_eq!(stolen.unwrap_err().until, at(4), "a turn is that of one password");
    }

    #[test]
    fn an_old_password_gets_one_verdict_a_second_and_delays_nobody() {
        let mut failures = exhausted(at(0));
        for second in 1..100 {
            let verdicts = (0..20).filter(|_| failures.admit(attempt(0, None), at(second)).is_ok());
            assert_eq!(verdicts.count(), 1);
            assert_eq!(failures.admit(attempt(RIGHT, None), at(second)), Ok(()));
        }
    }

    #[test]
    fn a_full_queue_treats_a_right_password_like_a_wrong_one() {
        let mut failures = exhausted(at(0));
        let mut admit = |digest| failures.admit(attempt(digest, None), at(0)).unwrap_err();
        assert_eq!((1..1000).filter(|digest| admit(*digest).has_turn()).count(), 30);
        assert_eq!(admit(RIGHT), admit(1000));
    }

    #[test]
    fn failures_are_free_again_after_a_quiet_minute() {
        let (mut failures, later) = (exhausted(at(0)), at(0).after(FAILED_LOGINS_KEPT));
        (0..FAILED_LOGINS_FREE).for_each(|_| failures.admit(attempt(0, None), later).unwrap());
        assert!(failures.admit(attempt(0, None), later).is_err());
    }
}
