//! The leader's clocks: the log clock, and the wall clocks that start it and set its date.
//!
//! `docs/concepts/guarantees.md` has the rules that users see.
//!
//! # Downtime
//!
//! If no node of the electing majority knows the log time, the new master measures the outage by
//! the slowest of at least a majority's wall clocks. A missing voter may have kept running, and its
//! locks must not expire because two others returned with wrong clocks. So unless every voter has
//! measured the outage, the master marks its run as *unconfirmed*, and the state machine gives the
//! time back to locks and sessions. Later masters repeat the mark until a batch carries it.
//!
//! Each node stores the offset between its wall clock and log time in its `identity` file whenever
//! that changes by 0.1 s, and derives log time from it after an outage. A clock that was
//! consistently wrong still measures the right downtime. The last date in the log would not serve:
//! a clock that was behind, and was corrected during the outage, would make TTLs end early.
//!
//! # Runs
//!
//! An offset older than the end of the log misses the periods in which log time fell behind, and
//! the clock may have been set since. Log time is therefore divided into *runs*, and only
//! the offsets of the last one confirm an outage. This also keeps a node that ran on in a
//! partition from reporting an outdated time. If nodes stop one after the other, few have the last
//! run. Older offsets then complete the majority, unless another outage lies in between.
//!
//! Each master starts a run, and another when it loses a voter or a voter cannot store its offset.
//! Its ballot and a counter identify the run. Stored offsets, batches and snapshots carry theirs.

mod log;
mod wall;

use alloc::collections::BTreeSet;

use self::log::LogClock;
use self::wall::WallClocks;
use super::failure_detector::FailureDetector;
use crate::base::limits::IDLE_MICROS_MAX;
use crate::base::{Ballot, Instant, LogTime, NodeId, Run, Timing};
use crate::membership::Membership;
use crate::role::{Emit, Event, Notice, Outputs};

/// What one node knows about time in the cluster.
#[derive(Clone, Debug, Hash)]
pub(super) struct Clocks {
    node: NodeId,
    log: LogClock,
    walls: WallClocks,
    /// The reading that was on disk at startup: log time, dated by this node's wall clock.
    recorded: Option<LogTime>,
    /// The disk has the current readings, or will have them soon.
    is_recording: bool,
    /// The log time that the first reading of the wall clock implied. Setting the wall clock later
    /// moves only the date.
    estimate: Option<(LogTime, Instant)>,
    /// The voters that do not record the log clock; tracked only while this node leads.
    absent: BTreeSet<NodeId>,
    /// The earliest log time at which a key expires.
    expiry: Option<LogTime>,
    /// The state machine gives an unconfirmed outage back, so such an outage may count.
    counts_unconfirmed: bool,
}

impl Clocks {
    pub(super) fn new(node: NodeId, applied: LogTime, recorded: Option<LogTime>) -> Self {
        Self {
            node,
            log: LogClock::new(applied),
            walls: WallClocks::default(),
            recorded,
            is_recording: true,
            estimate: None,
            absent: BTreeSet::new(),
            expiry: None,
            counts_unconfirmed: false,
        }
    }

    pub(super) const fn note_recorded(&mut self, is_recording: bool) {
        self.is_recording = is_recording;
    }

    pub(super) const fn count_unconfirmed(&mut self) {
        self.counts_unconfirmed = true;
    }

    pub(super) const fn note_expiry(&mut self, expiry: Option<LogTime>) {
        self.expiry = expiry;
    }

    /// Records a reading of this node's wall clock.
    pub(super) fn read_wall_clock(&mut self, now: Instant, wall: LogTime, timing: &Timing) {
        let date = wall.date_micros();
        let implied = self.recorded.map_or(LogTime::ZERO, |recorded| recorded.on(date));
        let (log, at) = *self.estimate.get_or_insert((implied, now));
        // The estimate must not run ahead of the slowest clock that another node may have.
        let passed = timing.least_elsewhere(now.since(at));
        self.walls.note(now, self.node, log.after(passed).dated(date));
    }

    /// Records a peer's wall clock; `None` if the peer reports none or is down.
    pub(super) fn note_wall_clock(&mut self, now: Instant, node: NodeId, wall: Option<LogTime>) {
        match wall {
            Some(wall) => self.walls.note(now, node, wall),
            None => self.walls.forget(node),
        }
    }

    /// Follows a reading of the master's log clock.
    pub(super) fn follow(&mut self, now: Instant, time: LogTime) {
        self.log.follow(now, time);
    }

    /// Records the log time of the newest applied batch.
    pub(super) fn note_applied(&mut self, now: Instant, time: LogTime) {
        self.log.note_applied(now, time);
    }

    /// Takes over the log clock after phase 1, from the `lowest` reading of the quorum.
    pub(super) fn take_over(&mut self, now: Instant, lowest: Option<LogTime>) {
        self.absent.clear();
        if let Some(time) = lowest {
            self.log.adopt(now, time);
        }
    }

    /// Begins the run of the master with `ballot`, and returns whether it did so now.
    ///
    /// If no node of the quorum knew a running log clock, it restarts from the applied log and
    /// the length of the outage.
    pub(super) fn begin_run(
        &mut self,
        now: Instant,
        ballot: Ballot,
        membership: &Membership,
        out: &mut Outputs,
    ) -> bool {
        let (own, stopped) = (Run::of(ballot), self.log.applied());
        match self.log.run() {
            Some(run) if run >= own => return false,
            Some(run) => {
                let own = own.following(run, false);
                self.log.begin_run(own.marked(run.is_unconfirmed_since(stopped.run())));
            }
            None if !self.walls.are_known(membership) => return false,
            None => {
                let date = self.walls.agreed(now, membership, stopped.date_micros());
                let estimate = self.walls.log_time(now, membership, stopped);
                let estimate = estimate.filter(|it| it.is_confirmed || self.counts_unconfirmed);
                let last = self.walls.last_run(now, membership, stopped.run());
                let own = own.following(last, self.counts_unconfirmed);
                let own = own.marked(estimate.is_some_and(|it| !it.is_confirmed));
                let started = self.log.start(now, own, date, estimate.map(|it| it.micros));
                assert!(
                    started.micros() >= stopped.micros(),
                    "log time falls from {stopped} to {started}"
                );
                out.log(Event::ClockStarted { stopped, started });
            }
        }
        true
    }

    /// Begins another run when a voter becomes unreachable or stops recording its clocks. That
    /// voter's record does not show how far the log clock falls behind from now on, or that its
    /// wall clock is set.
    pub(super) fn track_voters(
        &mut self,
        now: Instant,
        ballot: Ballot,
        membership: &Membership,
        detector: &FailureDetector,
    ) {
        let records = |node: NodeId| match node == self.node {
            true => self.is_recording,
            false => detector.reaches(now, node) && self.walls.is_known(node),
        };
        let absent: BTreeSet<_> =
            membership.voters().iter().copied().filter(|it| !records(*it)).collect();
        // A voter that was back only briefly may have recorded the current run.
        let lost_one = !absent.is_subset(&self.absent);
        self.absent = absent;
        if let Some(run) = self.log.run().filter(|run| lost_one && run.master == ballot) {
            self.log.begin_run(Run { part: run.part.saturating_add(1), ..run });
        }
    }

    /// Makes the date follow the wall clocks of a quorum. A follower only watches them, so that it
    /// need not wait again if it becomes master.
    pub(super) fn set_date(
        &mut self,
        now: Instant,
        membership: &Membership,
        leads: bool,
        out: &mut Outputs,
    ) {
        let Some(before) = self.log.now(now) else { return };
        let date = self.walls.agreed(now, membership, before.date_micros());
        if self.log.set_date(now, date, leads) {
            let after = before.dated(date);
            out.log(Event::DateStepped { before, after });
        }
    }

    /// Reports the readings to the host.
    pub(super) fn publish(&self, now: Instant, out: &mut Outputs) {
        if let (Some(log), Some(wall)) = (self.log.now(now), self.walls.reading(now, self.node)) {
            out.notify(Notice::Clocks { log, wall_micros: wall.date_micros(), at: now });
        }
    }

    /// Whether an idle log needs a batch: when a key is due, the date was corrected, or locks must
    /// get an outage back. It also needs one now and then while keys have a TTL, because after a
    /// restart of all nodes their time may resume from the last batch.
    pub(super) fn needs_batch(&self, now: Instant) -> bool {
        // The expiry stays due while a batch has left expired keys for the next one.
        let is_due = self.log.now(now).zip(self.expiry).is_some_and(|(time, expiry)| {
            let idle_until = self.log.applied().micros().saturating_add(IDLE_MICROS_MAX);
            expiry.micros().min(idle_until) <= time.micros()
        });
        let owes_time = |run: Run| run.is_unconfirmed_since(self.log.applied().run());
        is_due || self.log.has_corrected_date(now) || self.log.run().is_some_and(owes_time)
    }

    /// The wall clock reading for heartbeats. It is withheld while the disk does not record it,
    /// unless no log clock runs: then there is nothing to record, and all nodes are needed to start
    /// one.
    pub(super) fn reported_wall_clock(&self, now: Instant) -> Option<LogTime> {
        let is_reported = self.is_recording || self.log.now(now).is_none();
        self.walls.reading(now, self.node).filter(|_| is_reported)
    }

    pub(super) const fn log(&self) -> &LogClock {
        &self.log
    }
}
