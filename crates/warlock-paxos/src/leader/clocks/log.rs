//! The clock of the replicated log. It advances with CLOCK_BOOTTIME from the last reading heard,
//! and its date follows the wall clocks of a quorum.
//!
//! Log time must never run ahead, or a TTL that began under a slow master would end early under a
//! fast one. So every node follows the master, even backwards. A new master continues from the
//! lowest reading of its quorum, which counts the time without a master as short as it can have
//! been.

use crate::base::limits::{DATE_DRIFT_MICROS, DATE_PATIENCE, WALL_AHEAD_ERROR_MICROS};
use crate::base::{Instant, LogTime, Run};

/// One node's estimate of the log clock.
#[derive(Clone, Debug, Hash)]
pub(crate) struct LogClock {
    anchor: Option<(LogTime, Instant)>,
    /// The run of the reading from which this clock continues.
    basis: Run,
    /// The highest reading heard from a master. A lower one was delayed in transit.
    heard: LogTime,
    /// The time of the newest applied batch.
    applied: LogTime,
    /// Since when a quorum of wall clocks has been a second or more from the date.
    apart_since: Option<Instant>,
}

impl LogClock {
    /// A clock without a reading, on a node whose log has reached `applied`.
    pub(super) const fn new(applied: LogTime) -> Self {
        Self { anchor: None, basis: Run::NONE, heard: LogTime::ZERO, applied, apart_since: None }
    }

    /// The reading at `now`; `None` if this node has heard of no run as recent as its log.
    pub(crate) fn now(&self, now: Instant) -> Option<LogTime> {
        self.run()?;
        let (time, at) = self.anchor?;
        Some(self.not_below_log(time.after(now.since(at))))
    }

    /// The current run, unless it is unknown or older than the log.
    pub(crate) fn run(&self) -> Option<Run> {
        let run = self.anchor?.0.run();
        (run >= self.applied.run() || mutant!(AnyRunGoesOn)).then_some(run)
    }

    /// The run that a quorum must have heard, so that the next master can continue this clock.
    pub(crate) fn basis(&self) -> Option<Run> {
        self.run().map(|_| self.basis)
    }

    /// Begins another run without changing the reading.
    pub(super) fn begin_run(&mut self, run: Run) {
        if let Some((time, _)) = &mut self.anchor {
            *time = time.in_run(run);
        }
    }

    /// The time of the newest applied batch.
    pub(crate) const fn applied(&self) -> LogTime {
        self.applied
    }

    /// Follows a reading of the master's clock.
    pub(super) fn follow(&mut self, now: Instant, time: LogTime) {
        if (self.heard.run(), self.heard.micros()) < (time.run(), time.micros()) {
            self.heard = time;
            self.adopt(now, time);
        }
    }

    /// Starts, as the new master's clock, from the lowest reading of its quorum.
    pub(super) fn adopt(&mut self, now: Instant, time: LogTime) {
        self.anchor = Some((self.not_below_log(time), now));
        self.basis = time.run();
    }

    /// Records the stamp of an applied batch, which may be old. A clock behind it jumps forward.
    pub(super) fn note_applied(&mut self, now: Instant, time: LogTime) {
        let reading = self.now(now);
        self.applied = self.applied.then(time);
        if let Some(behind) = reading.filter(|it| it.micros() < time.micros()) {
            self.adopt(now, behind);
        }
    }

    /// Restarts the clock after all nodes were down: at the `log_time` that their wall clocks imply
    /// if that is known, and never below the log. The clock of a new cluster starts at the date.
    pub(super) fn start(
        &mut self,
        now: Instant,
        run: Run,
        date: u64,
        log_time: Option<u64>,
    ) -> LogTime {
        let least = log_time.map_or(0, |at| at.saturating_sub(WALL_AHEAD_ERROR_MICROS));
        let is_new = self.applied == LogTime::ZERO;
        let micros = if is_new { date } else { least.max(self.applied.micros()) };
        // The log has a higher ballot only if a member sent wrong data.
        let run = run.max(self.applied.run());
        let time = LogTime::from_micros(micros).dated(date).in_run(run);
        (self.anchor, self.basis) = (Some((time, now)), run);
        time
    }

    /// On the master, sets the date to the one on which the wall clocks agree, and returns whether
    /// it stepped. A step waits until they have agreed for a while.
    pub(super) fn set_date(&mut self, now: Instant, date: u64, is_master: bool) -> bool {
        let Some(reading) = self.now(now) else {
            return false;
        };
        let steps = reading.date_micros().abs_diff(date) >= LogTime::STEP.nanos() / 1000;
        self.apart_since = steps.then(|| self.apart_since.unwrap_or(now));
        let waits = self.apart_since.is_some_and(|since| now.since(since) < DATE_PATIENCE);
        if waits || !is_master {
            return false;
        }
        self.apart_since = None;
        self.anchor = Some((reading.dated(date), now));
        steps
    }

    /// Whether the date has been corrected by so much that an idle log needs a batch.
    pub(super) fn has_corrected_date(&self, now: Instant) -> bool {
        let known = self.applied.date_ahead();
        self.now(now).is_some_and(|it| it.date_ahead().abs_diff(known) >= DATE_DRIFT_MICROS)
    }

    fn not_below_log(&self, time: LogTime) -> LogTime {
        let micros = time.micros().max(self.applied.micros());
        LogTime::from_micros(micros).dated(time.date_micros()).in_run(time.run())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Span;

    const SECOND: u64 = 1_000_000;
    const START: Instant = Instant::from_nanos(5000);

    fn seconds(count: u64) -> LogTime {
        LogTime::from_micros(count * SECOND)
    }

    fn later(seconds: u64) -> Instant {
        START.after(Span::from_millis(seconds * 1000))
    }

    #[test]
    fn wall_clocks_move_the_date_and_nothing_else() {
        let mut clock = LogClock::new(LogTime::ZERO);
        clock.adopt(START, seconds(1000));
        assert!(!clock.set_date(later(1), 1001 * SECOND - 7, true), "a small correction");
        assert_eq!(clock.now(later(2)), Some(seconds(1002).dated(1002 * SECOND - 7)));
        assert!(!clock.set_date(later(2), 9000 * SECOND, true), "it waits");
        assert!(!clock.set_date(later(11), 1011 * SECOND, true), "the clocks were set right");
        assert!(!clock.set_date(later(12), 500 * SECOND, false), "it waits again");
        assert!(!clock.set_date(later(21), 509 * SECOND, false), "that is the master's");
        assert!(clock.set_date(later(22), 510 * SECOND, true), "a new master has seen enough");
        assert_eq!(clock.now(later(23)), Some(seconds(1023).dated(511 * SECOND)));
    }

    #[test]
    fn after_an_outage_it_goes_on_by_the_wall_clocks() {
        let log = seconds(100).dated(300 * SECOND);
        let start = |date, log_time| LogClock::new(log).start(START, Run::NONE, date, log_time);
        let late = 150 * SECOND + WALL_AHEAD_ERROR_MICROS;
        assert_eq!(start(360 * SECOND, Some(late)), seconds(150).dated(360 * SECOND));
        assert_eq!(start(300 * SECOND, Some(5)), log, "never below the log");
        assert_eq!(start(300 * SECOND, None), log);
        let new = LogClock::new(LogTime::ZERO).start(START, Run::NONE, 9 * SECOND, None);
        assert_eq!(new, seconds(9));
    }

    #[test]
    fn it_never_falls_below_the_log() {
        let mut clock = LogClock::new(seconds(77));
        assert_eq!(clock.now(START), None);
        clock.adopt(START, seconds(5));
        assert_eq!(clock.now(START), Some(seconds(77).dated(5 * SECOND)));
        clock.note_applied(START, seconds(99));
        assert_eq!(clock.now(later(1)), Some(seconds(100).dated(6 * SECOND)), "on from the log");
    }

    #[test]
    fn it_follows_a_slower_master_but_no_older_reading() {
        let mut clock = LogClock::new(LogTime::ZERO);
        clock.follow(START, seconds(100));
        clock.follow(later(50), seconds(120));
        assert_eq!(clock.now(later(50)), Some(seconds(120)));
        clock.follow(later(60), seconds(110));
        assert_eq!(clock.now(later(60)), Some(seconds(130)));
    }

    #[test]
    fn a_new_master_starts_from_its_quorum_and_not_from_itself() {
        let mut clock = LogClock::new(seconds(90));
        clock.follow(START, seconds(100));
        clock.adopt(later(50), seconds(120));
        assert_eq!(clock.now(later(50)), Some(seconds(120)));
        clock.adopt(later(50), seconds(80));
        assert_eq!(clock.now(later(51)), Some(seconds(91).dated(81 * SECOND)));
    }

    #[test]
    fn what_ran_before_the_log_went_on_without_it_is_no_log_clock() {
        let of = |part| Run { part, ..Run::NONE };
        let mut clock = LogClock::new(seconds(10).in_run(of(1)));
        clock.follow(START, seconds(90).in_run(of(1)));
        clock.note_applied(START, seconds(20).in_run(of(2)));
        assert_eq!(clock.now(START), None);
        clock.follow(START, seconds(30).in_run(of(2)));
        assert_eq!(clock.now(later(1)), Some(seconds(31).in_run(of(2))));
        let started = clock.start(later(2), of(3), 40 * SECOND, None);
        assert_eq!(started.run(), of(3));
    }
}
