//! The latency monitor: the longest command of each second in which one was slow.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use warlock_paxos::Span;

use crate::client::limits::LATENCY_SAMPLES;

/// The samples of the event `command`, which is the only one.
#[derive(Debug, Default)]
pub(crate) struct Spikes {
    /// Commands that take so many milliseconds are noted; none if it is 0.
    threshold_ms: AtomicU64,
    history: Mutex<History>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// Seconds of Unix time and milliseconds, the oldest first.
    pub(crate) samples: VecDeque<[u64; 2]>,
    /// The milliseconds of the longest since the last reset.
    pub(crate) longest_ms: u64,
}

impl Spikes {
    pub(crate) fn set_threshold_ms(&self, milliseconds: u64) {
        self.threshold_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// Notes a command that ended in this second of Unix time, if it took long enough.
    pub(super) fn note(&self, second: u64, took: Span) {
        if self.slow_from().is_none_or(|least| took < least) {
            return;
        }
        let (History { samples, longest_ms }, ms) = (&mut *self.history.lock(), took.millis());
        *longest_ms = ms.max(*longest_ms);
        match samples.back_mut() {
            Some([last, most]) if *last == second => *most = ms.max(*most),
            _ => samples.push_back([second, ms]),
        }
        if samples.len() > LATENCY_SAMPLES {
            samples.pop_front();
        }
    }

    pub(crate) fn threshold_ms(&self) -> u64 {
        self.threshold_ms.load(Ordering::Relaxed)
    }

    pub(super) fn slow_from(&self) -> Option<Span> {
        let least_ms = Some(self.threshold_ms()).filter(|it| *it > 0)?;
        Some(Span::from_nanos(least_ms.saturating_mul(1_000_000)))
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_second_keeps_its_longest_command_and_old_seconds_go() {
        let spikes = Spikes::default();
        spikes.note(1, Span::from_millis(900));
        spikes.set_threshold_ms(5);
        for (second, ms) in [(1, 4), (2, 5), (2, 70), (2, 6), (3, 5)] {
            spikes.note(second, Span::from_millis(ms));
        }
        assert_eq!(spikes.history().samples, [[2, 70], [3, 5]]);
        (4..3 + LATENCY_SAMPLES as u64).for_each(|it| spikes.note(it, Span::from_millis(6)));
        let History { samples, longest_ms } = spikes.history().clone();
        assert_eq!((samples.len(), samples[0], longest_ms), (LATENCY_SAMPLES, [3, 5], 70));
    }
}
