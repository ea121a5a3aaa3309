//! The rates and latencies of the last hour, for `WARLOCK HISTORY`.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use warlock_paxos::{Instant, Span};

use super::activity::Activity;
use crate::statistics::histogram::Distribution;

/// The seconds that one point covers, in each series.
pub(crate) const STEPS: [u64; 2] = [1, 20];

/// Points of each series: three minutes, and an hour.
const POINTS: usize = 180;

/// What one node has done in one interval. Its JSON form is a public interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rates {
    /// Commands of its clients per second.
    pub commands: f64,
    /// Those of them that read data.
    pub reads: f64,
    /// Those that went through the log.
    pub writes: f64,
    /// Locks granted per second, in the whole cluster.
    pub grants: f64,
    /// The latency of those reads, if there were any.
    pub read: Option<Percentiles>,
    /// That of the writes.
    pub write: Option<Percentiles>,
    /// That of the syncs of its log.
    pub sync: Option<Percentiles>,
    /// The waits of the grants that had to wait.
    pub lock_wait: Option<Percentiles>,
}

/// Upper bounds of some durations, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Percentiles {
    /// Of half of them.
    pub p50_us: u64,
    /// Of 99 in 100.
    pub p99_us: u64,
}

/// One point of a series, as it is replied.
#[derive(Debug, Serialize)]
pub(crate) struct Point {
    /// Since the end of its interval.
    ago_ms: u64,
    #[serde(flatten)]
    rates: Rates,
}

/// One series for each of the [`STEPS`].
#[derive(Debug, Default)]
pub(crate) struct History([Series; STEPS.len()]);

#[derive(Debug, Default)]
struct Series {
    /// The counts at the end of the newest point.
    last: Option<Box<Reading>>,
    /// When the next point is due.
    due: Option<Instant>,
    points: VecDeque<(Instant, Rates)>,
}

#[derive(Debug)]
struct Reading {
    at: Instant,
    commands: u64,
    grants: u64,
    /// Reads, writes, syncs and waits for locks.
    durations: [Distribution; 4],
}

impl History {
    /// Adds the points that are due. `commands` is the node's count of them.
    pub(crate) fn sample(&mut self, now: Instant, activity: &Activity, commands: u64) {
        for (series, step) in self.0.iter_mut().zip(STEPS) {
            if series.due.is_some_and(|due| now < due) {
                continue;
            }
            // The ticks that bring this are late by a little, which must not add up.
            let step = Span::from_millis(1000 * step);
            let on_time = series.due.filter(|due| now.since(*due).millis() < step.millis() / 2);
            series.due = Some(on_time.unwrap_or(now).after(step));
            let Activity { reads, writes, syncs, locks, .. } = activity;
            let (grants, waits) = locks.grants();
            let durations = [reads.read(), writes.read(), syncs.read(), waits];
            series.add(Reading { at: now, commands, grants, durations });
        }
    }

    /// The rates of the last second.
    pub(crate) fn newest(&self) -> Option<Rates> {
        self.0[0].points.back().map(|(_, rates)| *rates)
    }

    /// The series whose points cover `step` seconds each, the oldest first.
    pub(crate) fn points(&self, step: u64, now: Instant) -> Option<Vec<Point>> {
        let points = self.0[STEPS.iter().position(|it| *it == step)?].points.iter();
        Some(points.map(|&(at, rates)| Point { ago_ms: now.since(at).millis(), rates }).collect())
    }
}

impl Series {
    fn add(&mut self, reading: Reading) {
        if let Some(last) = &self.last {
            if self.points.len() >= POINTS {
                self.points.pop_front();
            }
            self.points.push_back((reading.at, reading.since(last)));
        }
        self.last = Some(Box::new(reading));
    }
}

impl Reading {
    fn since(&self, earlier: &Self) -> Rates {
        let millis = self.at.since(earlier.at).millis().max(1);
        let rate = |count: u64| (count.saturating_mul(100_000) / millis) as f64 / 100.0;
        let [read, write, sync, lock_wait] =
            std::array::from_fn(|it| self.durations[it].since(&earlier.durations[it]));
        let percentiles = |it: &Distribution| {
            let micros = |per_mille| it.percentile(per_mille).map(|nanos| nanos.div_ceil(1000));
            Some(Percentiles { p50_us: micros(500)?, p99_us: micros(990)? })
        };
        Rates {
            commands: rate(self.commands.saturating_sub(earlier.commands)),
            reads: rate(read.count()),
            writes: rate(write.count()),
            grants: rate(self.grants - earlier.grants),
            read: percentiles(&read),
            write: percentiles(&write),
            sync: percentiles(&sync),
            lock_wait: percentiles(&lock_wait),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_of_late_ticks_gives_an_hour_of_points() {
        let (mut history, activity) = (History::default(), Activity::default());
        let at = |millis| Instant::from_nanos(0).after(Span::from_millis(millis));
        for tick in 0..=40_000 {
            activity.writes.observe(Span::from_millis(4));
            history.sample(at(tick * 125 + tick % 2), &activity, tick * 2);
        }
        for step in STEPS {
            let points = history.points(step, at(5_000_000)).unwrap();
            assert_eq!((points.len(), points[0].ago_ms), (POINTS, 179_000 * step));
            let Rates { commands, writes, read, write, .. } = points[0].rates;
            assert_eq!((commands, writes, read), (16.0, 8.0, None));
            assert_eq!(write, Some(Percentiles { p50_us: 4096, p99_us: 4096 }));
        }
        assert!(history.points(2, at(0)).is_none());
    }
}
