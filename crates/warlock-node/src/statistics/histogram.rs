//! Distributions of durations. `INFO`, `LATENCY`, the metrics and the history share their buckets.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use warlock_paxos::Span;

/// Counts durations since the start of the node. Any thread may add to it.
#[derive(Debug, Default)]
pub struct Histogram(Mutex<Distribution>);

/// Some durations, such as those of a [`Histogram`] at one moment.
#[derive(Clone, Debug, Default)]
pub struct Distribution {
    /// The upper bound of each bucket in nanoseconds, ascending, and its count.
    counts: Vec<(u64, u64)>,
    nanos: u128,
}

/// Durations that one thread gathers, each with how often it came in a row.
#[derive(Debug, Default)]
pub(crate) struct Timings(Vec<(Span, u64)>);

impl Histogram {
    /// Counts one duration.
    pub fn observe(&self, took: Span) {
        self.0.lock().add(took.nanos(), 1);
    }

    /// The counts so far.
    #[must_use]
    pub fn read(&self) -> Distribution {
        self.0.lock().clone()
    }
}

impl Distribution {
    /// How many durations it has.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().map(|(_, count)| count).sum()
    }

    /// Their sum in microseconds.
    #[must_use]
    pub fn micros(&self) -> u64 {
        u64::try_from(self.nanos / 1000).unwrap_or(u64::MAX)
    }

    /// How many are at most so many microseconds, which must be a power of two.
    #[must_use]
    pub fn at_most(&self, micros: u64) -> u64 {
        self.counts.iter().take_while(|it| it.0 <= micros * 1000).map(|(_, count)| count).sum()
    }

    pub(super) fn add(&mut self, nanos: u64, count: u64) {
        let bound = bucket(nanos);
        match self.counts.binary_search_by_key(&bound, |it| it.0) {
            Ok(place) => self.counts[place].1 += count,
            Err(place) => self.counts.insert(place, (bound, count)),
        }
        self.nanos += u128::from(nanos) * u128::from(count);
    }

    pub(super) fn since(&self, earlier: &Self) -> Self {
        let mut later = Self { counts: self.counts.clone(), nanos: self.nanos - earlier.nanos };
        // No bucket is ever removed.
        let mut earlier = earlier.counts.iter().peekable();
        for (bound, count) in &mut later.counts {
            *count -= earlier.next_if(|it| it.0 == *bound).map_or(0, |it| it.1);
        }
        later
    }

    /// The nanoseconds within which so many thousandths lie; `None` if it is empty.
    pub(crate) fn percentile(&self, per_mille: u64) -> Option<u64> {
        let rank = self.count().saturating_mul(per_mille).div_ceil(1000).max(1);
        self.cumulative().find(|(_, count)| *count >= rank).map(|(bound, _)| bound)
    }

    /// How many are at most 1, 2, 4 and so on microseconds, wherever that number grows.
    pub(crate) fn by_powers_of_two(&self) -> BTreeMap<u64, u64> {
        let coarse = |(bound, count): (u64, u64)| (bound.div_ceil(1000).next_power_of_two(), count);
        let mut counts = BTreeMap::new();
        counts.extend(self.cumulative().map(coarse));
        counts
    }

    fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        self.counts.iter().scan(0, |all, (bound, count)| {
            *all += count;
            Some((*bound, *all))
        })
    }
}

impl Timings {
    /// Notes that so many commands took this long each.
    #[inline]
    pub(crate) fn note(&mut self, took: Span, count: u64) {
        match self.0.last_mut() {
            Some((last, all)) if *last == took => *all += count,
            _ => self.0.push((took, count)),
        }
    }

    #[inline]
    pub(crate) fn move_to(&mut self, histogram: &Histogram) {
        if !self.0.is_empty() {
            let mut all = histogram.0.lock();
            self.0.drain(..).for_each(|(took, count)| all.add(took.nanos(), count));
        }
    }
}

/// The upper bound of the bucket of a time, both in nanoseconds. From 2 microseconds on it is at
/// most a sixteenth too large, and every power of two of microseconds is a bound.
pub(super) fn bucket(nanos: u64) -> u64 {
    const UNIT: u64 = 125;
    let units = nanos.div_ceil(UNIT).max(1);
    let width = 1 << units.ilog2().saturating_sub(4);
    units.next_multiple_of(width).saturating_mul(UNIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_narrow_and_ends_at_each_power_of_two() {
        for nanos in (2_000..5_000_000).step_by(997) {
            assert!((nanos..=nanos + nanos / 16 + 125).contains(&bucket(nanos)), "{nanos}");
        }
        for power in (0..30).map(|it| 1000 << it) {
            assert!(bucket(power) == power && bucket(power - 1) == power, "{power}");
            assert!(bucket(power + 1) > power, "{power}");
        }
        assert_eq!((bucket(0), bucket(u64::MAX)), (125, u64::MAX));
    }

    #[test]
    fn percentiles_are_those_of_the_time_between_two_readings() {
        let (histogram, mut timings) = (Histogram::default(), Timings::default());
        histogram.observe(Span::from_millis(9000));
        let before = histogram.read();
        assert_eq!(before.since(&before).percentile(500), None);
        for (micros, count) in [(100, 50), (110, 48), (1000, 1), (4000, 1)] {
            timings.note(Span::from_nanos(micros * 1000), count);
        }
        timings.move_to(&histogram);
        let since = histogram.read().since(&before);
        let micros = [500, 990, 1000].map(|it| since.percentile(it).unwrap() / 1000);
        assert_eq!(micros, [100, 1024, 4096]);
        assert_eq!([since.count(), since.at_most(1024), since.micros()], [100, 99, 15_280]);
    }
}
