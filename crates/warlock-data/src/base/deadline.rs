//! When keys expire, and by which clock.
//!
//! `EX` and `PX` give a duration, which counts in log time. `EXAT` and `PXAT` give a date, which
//! counts in the cluster's wall-clock time. A wrong wall clock therefore never shortens a TTL, and
//! a date is correct again as soon as the clock is.

/// When a key expires. A date has the highest bit set, the rest is milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Deadline(u64);

/// A deadline, the hash of its key, and whether that is pinned.
pub type Volatile = (Deadline, u64, bool);

impl Deadline {
    /// When log time reaches `ms`, or the date does.
    pub fn new(ms: u64, is_date: bool) -> Self {
        assert!(ms & DATE == 0, "clients give times as signed numbers");
        Self(if is_date { ms | DATE } else { ms })
    }

    /// The deadline of the keys of a session, which never arrives.
    pub fn of_session(id: u64) -> Self {
        Self::new(MARKS + id % SESSIONS, false)
    }

    /// The session that a key with this deadline may belong to.
    pub fn session(self) -> Option<u64> {
        self.ms().checked_sub(MARKS).filter(|id| *id < SESSIONS && !self.is_date())
    }

    pub const MAX_MS: u64 = DATE - 1;

    pub const fn from_bytes(bytes: [u8; 8]) -> Self {
        Self(u64::from_le_bytes(bytes))
    }

    pub const fn to_bytes(self) -> [u8; 8] {
        self.0.to_le_bytes()
    }

    pub const fn is_date(self) -> bool {
        self.0 & DATE != 0
    }

    pub const fn ms(self) -> u64 {
        self.0 & !DATE
    }
}

/// What the log clock shows.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Clock {
    /// Log time in microseconds.
    pub log_time_us: u64,
    /// By how many microseconds the date is ahead of log time.
    pub date_ahead_us: i64,
}

impl Clock {
    /// The date in microseconds since the Unix epoch.
    pub const fn date_us(self) -> u64 {
        self.log_time_us.saturating_add_signed(self.date_ahead_us)
    }

    /// Whether a key with this deadline is absent, for everybody.
    pub const fn is_due(self, deadline: Deadline) -> bool {
        deadline.ms() <= self.shown_us(deadline) / MICROSECONDS
    }

    /// The log time at which that will be so, in microseconds.
    pub const fn due_us(self, deadline: Deadline) -> u64 {
        let us = deadline.ms().saturating_mul(MICROSECONDS);
        match deadline.is_date() {
            true => us.saturating_add_signed(self.date_ahead_us.saturating_neg()),
            false => us,
        }
    }

    /// Milliseconds that are left.
    pub const fn remaining_ms(self, deadline: Deadline) -> u64 {
        deadline.ms().saturating_sub(self.shown_us(deadline).div_ceil(MICROSECONDS))
    }

    /// The log time of a date, both in milliseconds, as far as it is known now.
    pub const fn log_ms(self, date_ms: u64) -> u64 {
        date_ms.saturating_add_signed((self.date_ahead_us / MICROSECONDS as i64).saturating_neg())
    }

    /// The date of the deadline, in milliseconds since the Unix epoch.
    pub const fn date_ms(self, deadline: Deadline) -> u64 {
        match deadline.is_date() {
            true => deadline.ms(),
            false => deadline.ms().saturating_add_signed(self.date_ahead_us / MICROSECONDS as i64),
        }
    }

    /// What is shown by the clock that the deadline goes by.
    const fn shown_us(self, deadline: Deadline) -> u64 {
        if deadline.is_date() { self.date_us() } else { self.log_time_us }
    }
}

/// The time at which a command looks at keys.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// As the log has it.
    pub log: Clock,
    /// As it would be if a batch were made now; never before the log.
    pub now: Clock,
}

impl Moment {
    /// The latest log time that is known. A reader without an estimate passes the end of time.
    #[inline]
    pub const fn known_time_us(self) -> u64 {
        if self.now.log_time_us == u64::MAX { self.log.log_time_us } else { self.now.log_time_us }
    }

    /// Log time in milliseconds, rounded up so that no key with a relative TTL expires early.
    pub const fn log_ms(self) -> u64 {
        self.log.log_time_us.div_ceil(MICROSECONDS)
    }

    /// The date of the batch, in milliseconds since the Unix epoch.
    pub const fn date_ms(self) -> u64 {
        self.log.date_us() / MICROSECONDS
    }

    /// The [latest log time that is known](Self::known_time_us), in milliseconds rounded up.
    pub const fn now_ms(self) -> u64 {
        self.known_time_us().div_ceil(MICROSECONDS)
    }

    /// Whether a key with this deadline is there.
    pub fn presence(self, deadline: Option<Deadline>) -> Presence {
        match deadline {
            None => Presence::Present,
            Some(deadline) if self.log.is_due(deadline) => Presence::Absent,
            Some(deadline) if self.now.is_due(deadline) => Presence::Undecided,
            Some(_) => Presence::Present,
        }
    }
}

/// What a command sees of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Presence {
    Absent,
    Present,
    /// It is due by the caller's clock, but log time has not come that far.
    Undecided,
}

const DATE: u64 = 1 << 63;

/// From here on deadlines stand for sessions: 146 million years from now, in milliseconds.
const MARKS: u64 = 1 << 62;
const SESSIONS: u64 = 1 << 53;
/// In a millisecond.
pub const MICROSECONDS: u64 = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_deadline_goes_by_its_own_clock() {
        let clock = Clock { log_time_us: 9_000_500, date_ahead_us: -2_000_000 };
        let (time, date) = (Deadline::new(9001, false), Deadline::new(7001, true));
        for deadline in [time, date] {
            assert!(!clock.is_due(deadline));
            assert_eq!(clock.due_us(deadline), 9_001_000);
            assert!(Clock { log_time_us: 9_001_000, ..clock }.is_due(deadline));
            assert_eq!(clock.date_ms(deadline), 7001);
            assert_eq!(clock.remaining_ms(deadline), 0);
            assert_eq!(Clock { log_time_us: 8_000_000, ..clock }.remaining_ms(deadline), 1001);
            assert_eq!(Deadline::from_bytes(deadline.to_bytes()), deadline);
        }
        assert_ne!(time, date);
    }
}
