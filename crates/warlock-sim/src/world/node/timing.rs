//! When things happen on one machine: pauses of its process, its timer and its disk latency.
//! All times are nanoseconds of virtual time.

use warlock_checkers::random::Random;

use super::super::profile::MICROSECOND;
use super::super::queue::Event;

/// The pauses and the timer of a process.
#[derive(Default)]
pub(in super::super) struct Scheduler {
    paused_until: u64,
    /// Events that arrived during the pause, in order.
    deferred: Vec<Event>,
    /// The time of the one timer event that counts.
    timer_at: Option<u64>,
    /// No timer fires before this: after a pause, the core thread may be the last to run.
    timers_after: u64,
}

impl Scheduler {
    /// Pauses the process until `end`, unless it is already paused for longer.
    pub(in super::super) fn pause_until(&mut self, end: u64) {
        self.paused_until = self.paused_until.max(end);
    }

    /// Keeps an event until the pause ends.
    pub(in super::super) fn defer(&mut self, event: Event) {
        self.deferred.push(event);
    }

    /// Ends the pause and cancels the timer.
    pub(in super::super) const fn resume(&mut self, time: u64) {
        (self.paused_until, self.timer_at) = (time, None);
    }

    pub(in super::super) fn take_deferred(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.deferred)
    }

    pub(in super::super) const fn delay_timers(&mut self, until: u64) {
        self.timers_after = until;
    }

    pub(in super::super) const fn cancel_timer(&mut self) {
        self.timer_at = None;
    }

    /// Sets the timer to `due` or soon after. Returns that time if it needs a new event.
    pub(super) fn arm_timer(&mut self, due: u64) -> Option<u64> {
        let at = due.max(self.paused_until).max(self.timers_after);
        (at < self.timer_at.unwrap_or(u64::MAX)).then(|| *self.timer_at.insert(at))
    }

    /// Whether a timer event at `time` counts; if so, the timer is no longer set.
    pub(super) fn fire_timer(&mut self, time: u64) -> bool {
        self.timer_at.take_if(|at| *at == time).is_some()
    }

    pub(in super::super) const fn paused_until(&self) -> u64 {
        self.paused_until
    }

    pub(in super::super) const fn is_paused(&self, time: u64) -> bool {
        self.paused_until > time
    }
}

/// How long the operations of a disk take.
pub(in super::super) struct DiskLatency {
    /// The mean duration of a sync.
    mean: u64,
    /// No operation ends before this.
    stalled_until: u64,
}

impl DiskLatency {
    pub(in super::super) const fn new(mean: u64) -> Self {
        Self { mean, stalled_until: 0 }
    }

    /// Stalls the disk until `end`, unless it is already stalled for longer.
    pub(in super::super) fn stall_until(&mut self, end: u64) {
        self.stalled_until = self.stalled_until.max(end);
    }

    /// Makes a stall end at exactly `end`.
    pub(in super::super) const fn end_stall_at(&mut self, end: u64) {
        self.stalled_until = end;
    }

    /// Draws the end of an operation that begins at `time`.
    pub(super) fn draw_end(&self, time: u64, random: &mut Random) -> u64 {
        (time + random.around(self.mean) + MICROSECOND).max(self.stalled_until)
    }

    /// The end of the stall, if the disk is stalled at `time`.
    pub(in super::super) fn stall(&self, time: u64) -> Option<u64> {
        Some(self.stalled_until).filter(|end| *end > time)
    }
}
