//! Histograms of durations that any thread may add to.
//!
//! Each power of two of microseconds has four buckets, so a bound is at most a quarter too large.

use std::sync::atomic::{AtomicU64, Ordering};

use warlock_paxos::Span;

/// The last one takes everything above 2^32 microseconds, which are 72 minutes.
const BUCKETS: usize = 125;

/// Counts durations since the start of the node.
#[derive(Debug)]
pub struct Histogram {
    counts: [AtomicU64; BUCKETS],
    micros: AtomicU64,
}

/// The counts of a [`Histogram`] at one moment, or between two.
#[derive(Clone, Debug)]
pub struct Distribution {
    counts: [u64; BUCKETS],
    micros: u64,
}

/// Durations that one thread gathers, to add them to a [`Histogram`] together.
#[derive(Debug, Default)]
pub(crate) struct Timings {
    /// Each has a bucket, and how many durations in a row fell into it.
    runs: Vec<(usize, u64)>,
    micros: u64,
}

impl Default for Histogram {
    fn default() -> Self {
        Self { counts: [const { AtomicU64::new(0) }; BUCKETS], micros: AtomicU64::new(0) }
    }
}

impl Default for Distribution {
    fn default() -> Self {
        Self { counts: [0; BUCKETS], micros: 0 }
    }
}

impl Histogram {
    /// Counts one duration.
    pub fn observe(&self, took: Span) {
        let micros = took.nanos().div_ceil(1000);
        self.counts[bucket(micros)].fetch_add(1, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// The counts so far.
    #[must_use]
    pub fn read(&self) -> Distribution {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        Distribution { counts: self.counts.each_ref().map(read), micros: read(&self.micros) }
    }
}

impl Distribution {
    /// How many durations it has.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Their sum in microseconds.
    #[must_use]
    pub const fn micros(&self) -> u64 {
        self.micros
    }

    /// How many are at most so many microseconds, which must be a power of two.
    #[must_use]
    pub fn at_most(&self, micros: u64) -> u64 {
        self.counts[..=bucket(micros)].iter().sum()
    }

    pub(crate) fn since(&self, earlier: &Self) -> Self {
        Self {
            counts: std::array::from_fn(|it| self.counts[it].saturating_sub(earlier.counts[it])),
            micros: self.micros.wrapping_sub(earlier.micros),
        }
    }

    /// The microseconds within which so many hundredths lie; `None` if it is empty.
    pub(crate) fn percentile(&self, percent: u64) -> Option<u64> {
        let (rank, mut seen) = (self.count().saturating_mul(percent).div_ceil(100).max(1), 0);
        let place = self.counts.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        place.map(bound)
    }
}

impl Timings {
    /// Notes that so many commands took this long each.
    #[inline]
    pub(crate) fn note(&mut self, took: Span, count: u64) {
        let micros = took.nanos().div_ceil(1000);
        self.micros = self.micros.wrapping_add(micros.wrapping_mul(count));
        match self.runs.last_mut() {
            Some((last, all)) if *last == bucket(micros) => *all += count,
            _ => self.runs.push((bucket(micros), count)),
        }
    }

    #[inline]
    pub(crate) fn move_to(&mut self, histogram: &Histogram) {
        if self.runs.is_empty() {
            return;
        }
        for (bucket, count) in self.runs.drain(..) {
            histogram.counts[bucket].fetch_add(count, Ordering::Relaxed);
        }
        histogram.micros.fetch_add(std::mem::take(&mut self.micros), Ordering::Relaxed);
    }
}

#[inline]
fn bucket(micros: u64) -> usize {
    let below = micros.saturating_sub(1);
    let shift = below.max(4).ilog2() - 2;
    let place = 4 * u64::from(shift) + (below >> shift);
    usize::try_from(place).map_or(BUCKETS - 1, |place| place.min(BUCKETS - 1))
}

/// The most microseconds that fall into a bucket.
fn bound(bucket: usize) -> u64 {
    let shift = (bucket / 4).saturating_sub(1);
    ((bucket - 4 * shift + 1) as u64) << shift
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_at_most_a_quarter_too_large_and_each_power_of_two_is_one() {
        for micros in (1..5000).chain((5000..1 << 32).step_by(999_983)) {
            let bound = bound(bucket(micros));
            assert!((micros..=micros + micros / 4).contains(&bound), "{micros}: {bound}");
        }
        for power in (0..=32).map(|it| 1 << it) {
            assert_eq!(bound(bucket(power)), power);
        }
        assert_eq!([bucket(0), bucket(u64::MAX)], [0, BUCKETS - 1]);
    }

    #[test]
    fn percentiles_are_those_of_the_time_between_two_readings() {
        let (histogram, mut timings) = (Histogram::default(), Timings::default());
        histogram.observe(Span::from_millis(9000));
        let before = histogram.read();
        assert_eq!(before.since(&before).percentile(50), None);
        for (micros, count) in [(100, 50), (110, 48), (1000, 1), (4000, 1)] {
            timings.note(Span::from_nanos(micros * 1000), count);
        }
        timings.move_to(&histogram);
        let since = histogram.read().since(&before);
        assert_eq!([50, 99, 100].map(|it| since.percentile(it)), [112, 1024, 4096].map(Some));
        assert_eq!([since.count(), since.at_most(1024), since.micros()], [100, 99, 15_280]);
    }
}
