//! Statistics for `INFO`. Each worker counts by itself, and adds to the totals once per turn.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_paxos::{Instant, Span};
use warlock_store::Lookups;

use super::histogram::Distribution;
use super::turn::Stats;
use crate::statistics::tally::{Count, Errors};

/// Numbers of commands, bytes received and bytes sent.
type Traffic = [u64; 3];

/// The statistics of all workers.
#[derive(Debug, Default)]
pub(crate) struct Totals(Mutex<Gathered>);

#[derive(Debug, Default)]
struct Gathered {
    sums: Sums,
    rates: Rates,
    /// The sums of the workers' numbers of tracked keys, their readers, and prefixes.
    tracked: [usize; 3],
}

/// What was counted since the start, or since `CONFIG RESETSTAT`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sums {
    pub(crate) traffic: Traffic,
    /// How often bytes were read from a socket, and how often written.
    pub(crate) transfers: [u64; 2],
    pub(crate) commands: BTreeMap<&'static str, CommandSums>,
    pub(crate) errors: Errors,
    pub(crate) lookups: Lookups,
}

/// The calls of one command or subcommand.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommandSums {
    pub(crate) count: Count,
    /// A call that still waits for the log has no time yet.
    pub(crate) times: Distribution,
}

impl Totals {
    /// Moves the counts of a worker here. `requests` is the node's count of requests.
    pub(crate) fn add(&self, stats: &mut Stats, requests: &AtomicU64, now: Instant) {
        stats.share(Span::ZERO);
        if stats.requests > 0 {
            requests.fetch_add(mem::take(&mut stats.requests), Ordering::Relaxed);
        }
        let (tracked, tracked_before) = (stats.tracked, stats.tracked_before);
        if stats.transfers == [0; 2] && stats.tally.is_empty() && tracked == tracked_before {
            return;
        }
        let all = &mut *self.0.lock();
        all.rates.note(now, all.sums.traffic);
        all.sums.include(stats);
        all.tracked = std::array::from_fn(|it| all.tracked[it] + tracked[it] - tracked_before[it]);
        (stats.bytes, stats.transfers, stats.tracked_before) = ([0; 2], [0; 2], tracked);
        stats.tally.clear();
    }

    pub(crate) fn reset(&self) {
        let all = &mut *self.0.lock();
        (all.sums, all.rates) = Default::default();
    }

    /// Looks at the sums. The workers wait meanwhile, so `look` should only copy.
    pub(crate) fn read<T>(&self, look: impl FnOnce(&Sums) -> T) -> T {
        look(&self.0.lock().sums)
    }

    pub(crate) fn per_second(&self, now: Instant) -> Traffic {
        let all = self.0.lock();
        all.rates.per_second(now, all.sums.traffic)
    }

    /// The numbers of tracked keys, of their readers, and of prefixes.
    pub(crate) fn tracked(&self) -> [usize; 3] {
        self.0.lock().tracked
    }
}

impl Sums {
    fn include(&mut self, Stats { bytes, transfers, tally, .. }: &Stats) {
        for &(name, count) in tally.counts() {
            self.commands.entry(name).or_default().count.include(count);
            self.traffic[0] += count.calls;
        }
        for time in tally.times() {
            self.commands.entry(time.name).or_default().times.add(time.bound, time.calls);
        }
        for direction in 0..2 {
            self.traffic[1 + direction] += bytes[direction];
            self.transfers[direction] += transfers[direction];
        }
        self.errors.include(&tally.errors);
        self.lookups.include(tally.lookups);
    }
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

    const fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn counts_of_workers_add_up_and_a_lap_is_shared_among_untimed_commands() {
        let (mut one, totals, requests) = (Stats::default(), Totals::default(), AtomicU64::new(0));
        for _ in 0..2 {
            one.begin_lap(at(0));
            one.ran("get");
            one.ran_for("keys", Span::from_nanos(5000));
            one.submitted(warlock_store::lookup(b"set").unwrap());
            one.end_lap(at(5300));
            one.replied(Some("set"), b"-OOM disk full\r\n");
            one.replied(Some("set"), b"+OK\r\n");
            one.rejected(None, b"-ERR unknown\r\n");
            totals.add(&mut one, &requests, at(0));
        }
        let sums = totals.read(Sums::clone);
        let count = |nanos, failed| Count { calls: 2, nanos, failed, rejected: 0 };
        let commands: Vec<_> = sums.commands.iter().map(|(name, it)| (*name, it.count)).collect();
        assert_eq!(
            commands,
            [("get", count(300, 0)), ("keys", count(10_000, 0)), ("set", count(0, 2))]
        );
        assert_eq!(sums.errors.by_name(), [("ERR".to_owned(), 2), ("OOM".to_owned(), 2)]);
        assert_eq!(sums.traffic, [6, 0, 0]);
    }

    #[test]
    fn percentiles_and_histogram_follow_the_times() {
        let (mut one, totals) = (Stats::default(), Totals::default());
        for (nanos, calls) in [(500, 400), (1000, 100), (3000, 490), (4000, 9), (1_000_000, 1)] {
            (0..calls).for_each(|_| one.ran_for("get", Span::from_nanos(nanos)));
        }
        totals.add(&mut one, &AtomicU64::new(0), at(0));
        let get = totals.read(|sums| sums.commands["get"].clone());
        assert_eq!(
            [500, 990, 999, 1000].map(|it| get.times.percentile(it).unwrap()),
            [1000, 3000, 4000, 1_024_000]
        );
        assert_eq!(
            Vec::from_iter(get.times.by_powers_of_two()),
            [(1, 500), (4, 999), (1024, 1000)]
        );
    }

    #[test]
    fn rates_are_those_of_the_last_moments() {
        let at = |millis| at(0).after(Span::from_millis(millis));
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
