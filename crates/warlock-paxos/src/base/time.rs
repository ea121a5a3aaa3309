//! Time as an input. The host reads the clocks, and this crate only compares readings.

use core::fmt;

use bytes::{Buf, BufMut};
use wincode::{SchemaRead, SchemaWrite};

use crate::base::Ballot;

/// A reading of CLOCK_BOOTTIME in nanoseconds (L1): it counts suspend and never goes back.
///
/// Readings of different nodes, or of one node before and after a reboot, are not comparable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The earliest of some deadlines.
    #[inline(always)]
    #[must_use]
    pub fn earliest<const N: usize>(deadlines: [Option<Self>; N]) -> Option<Self> {
        let mut earliest = None;
        for &deadline in &deadlines {
            if deadline.is_some_and(|it| earliest.is_none_or(|earliest| it < earliest)) {
                earliest = deadline;
            }
        }
        earliest
    }

    /// The reading `nanoseconds` after the clock's origin.
    #[must_use]
    pub const fn from_nanos(nanoseconds: u64) -> Self {
        Self(nanoseconds)
    }

    /// Nanoseconds since the clock's origin.
    #[must_use]
    pub const fn nanos(self) -> u64 {
        self.0
    }

    /// The instant `span` later.
    #[must_use]
    pub const fn after(self, span: Span) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// The instant `span` earlier.
    #[must_use]
    pub const fn before(self, span: Span) -> Self {
        Self(self.0.saturating_sub(span.0))
    }

    /// How long after `earlier` this instant is; zero if it is not later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Span {
        Span(self.0.saturating_sub(earlier.0))
    }
}

/// A duration in nanoseconds.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite,
)]
pub struct Span(u64);

impl Span {
    /// The empty duration.
    pub const ZERO: Self = Self(0);

    /// A duration of `milliseconds`.
    #[must_use]
    pub const fn from_millis(milliseconds: u64) -> Self {
        Self(milliseconds.saturating_mul(1_000_000))
    }

    /// A duration of `nanoseconds`.
    #[must_use]
    pub const fn from_nanos(nanoseconds: u64) -> Self {
        Self(nanoseconds)
    }

    /// The length in nanoseconds.
    #[must_use]
    pub const fn nanos(self) -> u64 {
        self.0
    }

    /// The length in whole milliseconds, rounded down.
    #[must_use]
    pub const fn millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// The sum of two lengths.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    /// This wait, which suits a LAN, extended for `exchanges` requests and replies in a row. Each
    /// gets twice the measured `round_trip`, because a measurement is the best case.
    #[must_use]
    pub const fn with_round_trips(self, exchanges: u64, round_trip: Self) -> Self {
        self.plus(Self(round_trip.0.saturating_mul(2 * exchanges)))
    }

    /// `parts_per_thousand` thousandths of this length.
    #[must_use]
    pub const fn per_mille(self, parts_per_thousand: u64) -> Self {
        Self(self.0.saturating_mul(parts_per_thousand) / 1000)
    }
}

/// A period of the log clock that every node present until its end has measured with its own clock.
/// Each master begins a run, and another whenever it loses a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite)]
pub struct Run {
    /// The ballot of the master.
    pub master: Ballot,
    /// Counts the runs of one master. The highest bit marks an [unconfirmed](Self::is_unconfirmed)
    /// run, and the eight bits below it count the outages of the cluster.
    pub part: u32,
}

impl Run {
    /// The run of a clock that no master of this cluster has started.
    pub const NONE: Self = Self::of(Ballot::ZERO);

    const UNCONFIRMED: u32 = 1 << 31;
    const ONE_OUTAGE: u32 = 1 << 23;
    const OUTAGES: u32 = Self::UNCONFIRMED - Self::ONE_OUTAGE;

    /// The first run of the master with this ballot.
    #[must_use]
    pub const fn of(master: Ballot) -> Self {
        Self { master, part: 0 }
    }

    /// Whether the time between the last batch of an earlier master and the first batch of this one
    /// includes an outage that only a majority of the voters has measured.
    #[must_use]
    pub const fn is_unconfirmed(self) -> bool {
        self.part & Self::UNCONFIRMED != 0
    }

    /// The same run, which begins after such an outage if `is_unconfirmed`.
    #[must_use]
    pub const fn marked(self, is_unconfirmed: bool) -> Self {
        Self { part: self.part | if is_unconfirmed { Self::UNCONFIRMED } else { 0 }, ..self }
    }

    /// The same first run of a master, which follows `before`, possibly after an outage.
    pub(crate) const fn following(self, before: Self, has_outage: bool) -> Self {
        let outages = (before.part & Self::OUTAGES) + if has_outage { Self::ONE_OUTAGE } else { 0 };
        Self { part: outages & Self::OUTAGES, ..self }
    }

    /// Whether no outage of the cluster lies between the two runs.
    #[must_use]
    pub const fn is_continuous_with(self, other: Self) -> bool {
        (self.part ^ other.part) & Self::OUTAGES == 0
    }

    /// Whether it is unconfirmed, and a log that ends in the run `logged` does not show that yet.
    pub(crate) fn is_unconfirmed_since(self, logged: Self) -> bool {
        self.is_unconfirmed() && self.master > logged.master
    }
}

/// A reading of the log clock: log time and date, both in microseconds since the Unix epoch.
///
/// Log time measures durations. It never decreases along the log, and no wall clock moves it while
/// any node runs. The date is the time on which the wall clocks of the nodes agree, and can be
/// corrected in both directions. The two are equal unless wall clocks were wrong.
///
/// Without a master the clock falls behind, possibly by an unknown amount. It is therefore divided
/// into [runs](Run). A reading from an earlier run is not comparable with later batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite)]
pub struct LogTime {
    run: Run,
    micros: u64,
    date_micros: u64,
}

impl LogTime {
    /// Before the first batch of a new cluster.
    pub const ZERO: Self = Self::from_micros(0);

    /// Bytes of the encoded form.
    pub const LENGTH: usize = 8 + 8 + 2 + 4 + 8 + 8;

    /// The smallest backward step of the date. For a smaller correction, the date stands still.
    pub(crate) const STEP: Span = Span::from_millis(1000);

    /// `microseconds` after the Unix epoch, as log time and as date, in no run of the clock.
    #[must_use]
    pub const fn from_micros(microseconds: u64) -> Self {
        Self { run: Run::NONE, micros: microseconds, date_micros: microseconds }
    }

    /// The same log time at another date.
    #[must_use]
    pub const fn dated(self, date_micros: u64) -> Self {
        Self { date_micros, ..self }
    }

    /// The same reading in another run.
    #[must_use]
    pub const fn in_run(self, run: Run) -> Self {
        Self { run, ..self }
    }

    /// The run in which the reading was taken.
    #[must_use]
    pub const fn run(self) -> Run {
        self.run
    }

    /// The reading at another date, with the same offset between date and log time.
    #[must_use]
    pub const fn on(self, date_micros: u64) -> Self {
        let micros = date_micros.saturating_add_signed(self.date_ahead().saturating_neg());
        Self { run: self.run, micros, date_micros }
    }

    /// Appends the encoded form.
    pub fn encode(self, out: &mut impl BufMut) {
        self.run.master.encode(out);
        out.put_u32_le(self.run.part);
        out.put_u64_le(self.micros);
        out.put_u64_le(self.date_micros);
    }

    /// Reads the encoded form. Panics if fewer than [`LENGTH`](Self::LENGTH) bytes are left.
    #[must_use]
    pub fn decode(from: &mut impl Buf) -> Self {
        let run = Run { master: Ballot::decode(from), part: from.get_u32_le() };
        Self { run, micros: from.get_u64_le(), date_micros: from.get_u64_le() }
    }

    /// Log time in microseconds.
    #[must_use]
    pub const fn micros(self) -> u64 {
        self.micros
    }

    /// The date in microseconds since the Unix epoch.
    #[must_use]
    pub const fn date_micros(self) -> u64 {
        self.date_micros
    }

    /// The highest number in the reading, for validation.
    pub(crate) fn highest_number(self) -> u64 {
        let Ballot { view, round, .. } = self.run.master;
        self.micros.max(self.date_micros).max(view.number()).max(round)
    }

    /// Microseconds by which the date is ahead of log time.
    #[must_use]
    pub const fn date_ahead(self) -> i64 {
        self.date_micros.wrapping_sub(self.micros).cast_signed()
    }

    /// The reading `span` later.
    #[must_use]
    pub const fn after(self, span: Span) -> Self {
        self.after_each(span, span)
    }

    /// The reading when log time has advanced by one span and the date by another.
    pub(crate) const fn after_each(self, log_time: Span, date: Span) -> Self {
        Self {
            run: self.run,
            micros: self.micros.saturating_add(log_time.0 / 1000),
            date_micros: self.date_micros.saturating_add(date.0 / 1000),
        }
    }

    /// The lower log time and earlier date of two readings; if their runs differ, the later run's.
    pub(crate) fn lower(self, other: Self) -> Self {
        if self.run != other.run {
            return if self.run > other.run { self } else { other };
        }
        let micros = self.micros.min(other.micros);
        Self { run: self.run, micros, date_micros: self.date_micros.min(other.date_micros) }
    }

    /// The time of the log once a batch stamped `next` is applied after this reading.
    ///
    /// Log time never goes back: a lower stamp comes from a master that did not yet know how far
    /// the log had come. A small correction does not move the date back either, so that successive
    /// queries see ordered times.
    #[must_use]
    pub fn then(self, next: Self) -> Self {
        let run = self.run.max(next.run);
        if next.micros < self.micros {
            return self.in_run(run);
        }
        let back = self.date_micros.saturating_sub(next.date_micros);
        let waits = back < Self::STEP.0 / 1000;
        next.dated(if waits { next.date_micros + back } else { next.date_micros }).in_run(run)
    }
}

impl fmt::Display for LogTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}us", self.micros)?;
        match self.date_ahead() {
            0 => Ok(()),
            ahead => write!(f, "{ahead:+}us"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_time_never_goes_back_and_the_date_only_by_a_second_or_more() {
        let applied = LogTime::from_micros(5_000_000);
        let then = |micros, date| applied.then(LogTime::from_micros(micros).dated(date));
        assert_eq!(then(4_999_999, 9_000_000), applied);
        assert_eq!(then(5_000_000, 5_000_001), applied.dated(5_000_001));
        assert_eq!(then(6_000_000, 4_000_001), LogTime::from_micros(6_000_000).dated(5_000_000));
        assert_eq!(then(6_000_000, 4_000_000), LogTime::from_micros(6_000_000).dated(4_000_000));
    }
}
