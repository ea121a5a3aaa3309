//! What one worker counts in a turn, before it adds that to the totals.

use std::mem;
use std::sync::atomic::Ordering;

use warlock_paxos::{Instant, Span};
use warlock_store::{Class, CommandSpec, Lookups, Property};

use crate::statistics::counters::Counters;
use crate::statistics::histogram::Timings;
use crate::statistics::tally::{Tally, is_same};

/// The counts of one worker in this turn.
///
/// Reading the clock costs as much as a short command. The time of a *lap*, in which the worker
/// runs the requests of one connection, is therefore divided evenly among the untimed ones.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(super) requests: u64,
    /// Reads under a read lease that were answered at once, and that had to wait.
    leased: [u64; 2],
    /// The latencies of reads, and of writes.
    latencies: [Timings; 2],
    /// The reads of the lap that were answered here.
    lap_reads: u64,
    /// How long the connections that run now have waited for a read index.
    pub(crate) index_wait: Span,
    /// Received and sent.
    pub(super) bytes: [u64; 2],
    pub(super) transfers: [u64; 2],
    pub(super) tally: Tally,
    /// When the lap began, plus the time of its commands that were timed.
    lap: Option<Instant>,
    /// When it really began.
    lap_began: Option<Instant>,
    /// The other commands of the lap.
    untimed: Vec<Run>,
    /// The numbers of the worker's tracking table: now, and as the totals have them.
    pub(super) tracked: [usize; 3],
    pub(super) tracked_before: [usize; 3],
}

/// Calls of one command in a row.
#[derive(Debug)]
struct Run {
    name: &'static str,
    calls: u64,
    /// Their time is that of their execution, which is reported with their replies.
    is_timed_elsewhere: bool,
}

impl Stats {
    pub(crate) const fn count_request(&mut self) {
        self.requests += 1;
    }

    pub(crate) const fn count_leased(&mut self, is_leased: bool) {
        self.leased[0] += is_leased as u64;
    }

    pub(crate) const fn count_waited(&mut self, is_first_wait: bool) {
        self.leased[1] += is_first_wait as u64;
    }

    /// A read was answered here. It takes as long as its lap, whose replies leave together.
    pub(crate) const fn count_read(&mut self) {
        self.lap_reads += 1;
    }

    /// The log or the backing Redis has answered a command after so long.
    #[inline]
    pub(crate) fn note_latency(&mut self, spec: &CommandSpec, took: Span) {
        self.latencies[usize::from(spec.class != Class::Read)].note(took, 1);
    }

    /// Moves the latencies and the counts of reads under a read lease to those of the node.
    pub(crate) fn report(&mut self, counters: &Counters) {
        let [reads, writes] = &mut self.latencies;
        reads.move_to(&counters.activity.reads);
        writes.move_to(&counters.activity.writes);
        let totals = [&counters.reads_leased, &counters.reads_waited];
        for (total, count) in totals.into_iter().zip(mem::take(&mut self.leased)) {
            if count > 0 {
                total.fetch_add(count, Ordering::Relaxed);
            }
        }
    }

    pub(crate) const fn count_input(&mut self, bytes: usize) {
        self.bytes[0] += bytes as u64;
        self.transfers[0] += 1;
    }

    pub(crate) const fn count_output(&mut self, bytes: usize) {
        self.bytes[1] += bytes as u64;
        self.transfers[1] += (bytes > 0) as u64;
    }

    /// Whether one request has come since the last publication, and nothing was sent.
    pub(crate) fn has_lone_request(&self) -> bool {
        self.requests == 1 && self.transfers == [1, 0]
    }

    pub(crate) const fn count_lookups(&mut self, lookups: Lookups) {
        self.tally.lookups.include(lookups);
    }

    pub(crate) const fn note_tracked(&mut self, tracked: [usize; 3]) {
        self.tracked = tracked;
    }

    /// Adds what the state machine or the backing Redis has reported.
    pub(crate) fn include(&mut self, tally: &Tally) {
        self.tally.include(tally);
    }

    pub(crate) const fn begin_lap(&mut self, now: Instant) {
        (self.lap, self.lap_began) = (Some(now), Some(now));
    }

    pub(crate) fn end_lap(&mut self, now: Instant) {
        let began = self.lap.take().unwrap_or(now);
        self.share(now.since(began));
        if self.lap_reads > 0 {
            let took = now.since(self.lap_began.unwrap_or(now)).plus(self.index_wait);
            self.latencies[0].note(took, mem::take(&mut self.lap_reads));
        }
    }

    /// A command ran here, and was not timed.
    #[inline]
    pub(crate) fn ran(&mut self, name: &'static str) {
        self.add_to_lap(name, false);
    }

    /// A command ran here for so long.
    pub(crate) fn ran_for(&mut self, name: &'static str, took: Span) {
        self.tally.count(name).calls += 1;
        self.tally.note_time(name, took, 1);
        self.lap = self.lap.map(|began| began.after(took));
    }

    /// A command or subcommand is on its way to the log or the backing Redis.
    #[inline]
    pub(crate) fn submitted(&mut self, spec: &CommandSpec) {
        self.add_to_lap(spec.name, is_timed_in_log(spec));
    }

    /// A command that was not counted when it was submitted has had its turn in the log.
    pub(crate) fn ran_in_log(&mut self, name: &'static str) {
        self.tally.count(name).calls += 1;
    }

    /// A command was refused before it ran; `None` if there is no such command.
    pub(crate) fn rejected(&mut self, name: Option<&'static str>, reply: &[u8]) {
        self.tally.note_rejection(name);
        self.tally.errors.note(reply);
    }

    /// Notes the reply to a command, if it is an error.
    #[inline(always)]
    pub(crate) fn replied(&mut self, name: Option<&'static str>, reply: &[u8]) {
        if reply.first() == Some(&b'-') {
            if let Some(name) = name {
                self.tally.count(name).failed += 1;
            }
            self.tally.errors.note(reply);
        }
    }

    #[inline(always)]
    fn add_to_lap(&mut self, name: &'static str, is_timed_elsewhere: bool) {
        match self.untimed.last_mut() {
            Some(last)
                if is_same(last.name, name) && last.is_timed_elsewhere == is_timed_elsewhere =>
            {
                last.calls += 1;
            }
            _ => self.untimed.push(Run { name, calls: 1, is_timed_elsewhere }),
        }
    }

    /// Divides `span` among the commands of the lap that were not timed.
    pub(super) fn share(&mut self, span: Span) {
        if self.untimed.is_empty() {
            return;
        }
        let all: u64 = self.untimed.iter().map(|run| run.calls).sum();
        let share = Span::from_nanos(span.nanos() / all);
        for Run { name, calls, is_timed_elsewhere } in self.untimed.drain(..) {
            self.tally.count(name).calls += calls;
            if !is_timed_elsewhere {
                self.tally.note_time(name, share, calls);
            }
        }
    }
}

/// Whether the state machine sees this command if it goes to the log. Of other connection commands
/// it sees only a directive.
pub(crate) fn is_timed_in_log(spec: &CommandSpec) -> bool {
    !matches!(spec.class, Class::Connection(_)) || spec.has(Property::ExecutesTransaction)
}
