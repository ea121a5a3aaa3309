//! Statistics for `INFO`. Each worker counts by itself, and adds to the totals once per turn.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use warlock_paxos::{Instant, Span};
use warlock_store::{Class, CommandSpec};

/// Numbers of commands, bytes received and bytes sent.
type Traffic = [u64; 3];

/// The statistics of all workers since the start, or since `CONFIG RESETSTAT`.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    input: AtomicU64,
    output: AtomicU64,
    stats: Mutex<Stats>,
    rates: Mutex<Rates>,
}

impl Totals {
    /// Moves the counts of a worker here. `commands` is the node's count of commands.
    pub(crate) fn add(&self, stats: &mut Stats, commands: &AtomicU64, now: Instant) {
        let mut traffic = mem::take(&mut stats.traffic);
        if traffic == [0; 3] {
            return;
        }
        for (total, count) in [commands, &self.input, &self.output].into_iter().zip(&mut traffic) {
            *count = total.fetch_add(*count, Ordering::Relaxed);
        }
        self.rates.lock().note(now, traffic);
        stats.move_to(&mut self.stats.lock());
    }

    pub(crate) fn reset(&self) {
        [&self.input, &self.output].iter().for_each(|total| total.store(0, Ordering::Relaxed));
        *self.rates.lock() = Rates::default();
        *self.stats.lock() = Stats::default();
    }

    pub(crate) fn traffic(&self, commands: &AtomicU64) -> Traffic {
        [commands, &self.input, &self.output].map(|total| total.load(Ordering::Relaxed))
    }

    pub(crate) fn per_second(&self, now: Instant, traffic: Traffic) -> Traffic {
        self.rates.lock().per_second(now, traffic)
    }

    pub(crate) fn stats(&self) -> MutexGuard<'_, Stats> {
        self.stats.lock()
    }
}

/// Counts of commands and errors: of one worker in this turn, or of all workers.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    traffic: Traffic,
    /// By the [`index`] of the command.
    commands: Vec<Count>,
    /// The indexes that have counts.
    counted: Vec<usize>,
    /// Error replies by their first word.
    errors: BTreeMap<String, u64>,
    /// Commands that ran since the clock was last looked at, with how often in a row.
    untimed: Vec<(&'static CommandSpec, u64)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) calls: u64,
    /// Time that workers spent on it, in nanoseconds.
    pub(crate) nanos: u64,
    /// How often it was refused before it ran.
    pub(crate) rejected: u64,
    /// How often its reply was an error.
    pub(crate) failed: u64,
}

impl Stats {
    pub(crate) const fn count_command(&mut self) {
        self.traffic[0] += 1;
    }

    pub(crate) const fn count_input(&mut self, bytes: usize) {
        self.traffic[1] += bytes as u64;
    }

    pub(crate) const fn count_output(&mut self, bytes: usize) {
        self.traffic[2] += bytes as u64;
    }

    /// A command ran, or is on its way to the log.
    pub(crate) fn ran(&mut self, spec: &'static CommandSpec) {
        match self.untimed.last_mut() {
            Some((last, calls)) if std::ptr::eq(*last, spec) => *calls += 1,
            _ => self.untimed.push((spec, 1)),
        }
    }

    /// Divides `span` evenly among the commands that [ran](Self::ran) since the last call. Reading
    /// the clock for each would cost more than many of them.
    pub(crate) fn took(&mut self, span: Span) {
        let mut untimed = mem::take(&mut self.untimed);
        let all: u64 = untimed.iter().map(|(_, calls)| calls).sum();
        let share = span.nanos() / all.max(1);
        for (spec, calls) in untimed.drain(..) {
            let count = self.count(spec);
            count.calls += calls;
            count.nanos += share * calls;
        }
        self.untimed = untimed;
    }

    /// A command was refused before it ran; `None` if there is no such command.
    pub(crate) fn rejected(&mut self, spec: Option<&CommandSpec>, reply: &[u8]) {
        if let Some(spec) = spec {
            self.count(spec).rejected += 1;
        }
        self.error(reply);
    }

    /// Notes the reply to a command, if it is an error.
    pub(crate) fn replied(&mut self, spec: Option<&CommandSpec>, reply: &[u8]) {
        if reply.first() == Some(&b'-') {
            if let Some(spec) = spec {
                self.count(spec).failed += 1;
            }
            self.error(reply);
        }
    }

    fn move_to(&mut self, total: &mut Self) {
        self.took(Span::ZERO);
        for place in self.counted.drain(..) {
            let Count { calls, nanos, rejected, failed } = mem::take(&mut self.commands[place]);
            let total = total.count_at(place);
            total.calls += calls;
            total.nanos += nanos;
            total.rejected += rejected;
            total.failed += failed;
        }
        for (word, count) in mem::take(&mut self.errors) {
            *total.errors.entry(word).or_default() += count;
        }
    }

    /// The names and counts of the commands of `table` that were used.
    pub(crate) fn commands(&self, table: &[CommandSpec]) -> Vec<(&'static str, Count)> {
        let counts = table.iter().filter_map(|it| Some((it.name, *self.commands.get(index(it))?)));
        counts.filter(|(_, count)| *count != Count::default()).collect()
    }

    pub(crate) const fn errors(&self) -> &BTreeMap<String, u64> {
        &self.errors
    }

    fn count(&mut self, spec: &CommandSpec) -> &mut Count {
        self.count_at(index(spec))
    }

    /// The caller must add to the count.
    fn count_at(&mut self, place: usize) -> &mut Count {
        if place >= self.commands.len() {
            self.commands.resize(place + 1, Count::default());
        }
        let count = &mut self.commands[place];
        if *count == Count::default() {
            self.counted.push(place);
        }
        count
    }

    /// Counts an error reply by its first word, an error prefix. Clients cannot choose those, so
    /// there are few.
    fn error(&mut self, reply: &[u8]) {
        let text = reply.strip_prefix(b"-").unwrap_or(reply);
        let word = text.split(|byte| byte.is_ascii_whitespace()).next().unwrap_or_default();
        *self.errors.entry(String::from_utf8_lossy(word).into_owned()).or_default() += 1;
    }
}

/// Connection commands and data commands are numbered separately, so their places are interleaved.
const fn index(spec: &CommandSpec) -> usize {
    2 * spec.place() + matches!(spec.class, Class::Connection(_)) as usize
}

/// Samples of the traffic of the last seconds.
#[derive(Debug, Default)]
struct Rates {
    samples: VecDeque<(Instant, Traffic)>,
}

impl Rates {
    /// Notes the totals as they were at `now`, before more was added to them.
    fn note(&mut self, now: Instant, totals: Traffic) {
        if self.samples.back().is_some_and(|(last, _)| now.since(*last) < SAMPLE) {
            return;
        }
        while self.samples.pop_front_if(|(first, _)| now.since(*first) > WINDOW).is_some() {}
        self.samples.push_back((now, totals));
    }

    /// How much `totals` grew per second up to `now`.
    fn per_second(&self, now: Instant, totals: Traffic) -> Traffic {
        let is_recent = |(at, _): &&(Instant, Traffic)| now.since(*at) <= WINDOW;
        let Some((since, before)) = self.samples.iter().find(is_recent) else { return [0; 3] };
        let millis = now.since(*since).millis().max(SAMPLE.millis());
        std::array::from_fn(|it| {
            totals[it].saturating_sub(before[it]).saturating_mul(1000) / millis
        })
    }
}

/// The least time between two samples.
const SAMPLE: Span = Span::from_millis(100);

/// How far back a rate looks, as in Redis.
const WINDOW: Span = Span::from_millis(1600);

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(name: &str) -> &'static CommandSpec {
        warlock_store::lookup(name.as_bytes()).unwrap()
    }

    #[test]
    fn counts_of_workers_add_up() {
        let (mut one, mut total) = (Stats::default(), Stats::default());
        for _ in 0..2 {
            one.ran(spec("get"));
            one.ran(spec("set"));
            one.took(Span::from_nanos(300));
            one.replied(Some(spec("set")), b"-OOM disk full\r\n");
            one.replied(Some(spec("set")), b"+OK\r\n");
            one.rejected(None, b"-ERR unknown\r\n");
            one.move_to(&mut total);
        }
        let get = Count { calls: 2, nanos: 300, ..Count::default() };
        let mut commands = total.commands(warlock_store::COMMANDS);
        commands.sort_by_key(|(name, _)| *name);
        assert_eq!(commands, [("get", get), ("set", Count { failed: 2, ..get })]);
        let errors: Vec<_> = total.errors.into_iter().collect();
        assert_eq!(errors, [("ERR".to_owned(), 2), ("OOM".to_owned(), 2)]);
    }

    #[test]
    fn rates_are_those_of_the_last_moments() {
        let at = |millis| Instant::from_nanos(0).after(Span::from_millis(millis));
        let mut rates = Rates::default();
        assert_eq!(rates.per_second(at(0), [5; 3]), [0; 3]);
        let mut total = 0;
        for turn in 0..1000 {
            rates.note(at(10_000 + 10 * turn), [total; 3]);
            total += 7;
        }
        let rate = rates.per_second(at(20_000), [total, total, 0]);
        assert_eq!(rate, [700, 700, 0]);
        assert!(rates.samples.len() < 20);
        assert_eq!(rates.per_second(at(30_000), [total; 3]), [0; 3], "nothing came since");
        rates.note(at(30_000), [total; 3]);
        assert_eq!(rates.per_second(at(30_001), [total + 10; 3]), [100; 3]);
    }
}
