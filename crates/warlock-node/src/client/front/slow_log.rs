//! The slow log: commands of this node's clients that kept a worker or the state machine busy.
//!
//! The wait for disks and networks does not count. Reading the clock costs as much as a short
//! command, so only commands that may be slow are sure to be timed, unless the threshold is below
//! its default.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use warlock_paxos::{LogTime, Span};

use super::registry::Client;
use super::spikes::Spikes;
use crate::client::limits::SLOW_LOG_LENGTH;
use crate::limits::SLOW_COMMAND;

/// The newest slow commands of a node.
#[derive(Debug)]
pub(crate) struct SlowLog {
    /// Commands that take so many microseconds are entered; none if it is negative.
    threshold_us: AtomicI64,
    length_max: AtomicI64,
    next_number: AtomicU64,
    /// The newest first.
    entries: Mutex<VecDeque<Entry>>,
    /// It learns of slow commands in the same way, and has a threshold of its own.
    pub(crate) spikes: Spikes,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    /// When the command ended, in seconds of Unix time.
    pub(crate) time: u64,
    pub(crate) took: Span,
    pub(crate) words: Vec<Vec<u8>>,
    /// Empty, like the name, if the client had left by then.
    pub(crate) peer: String,
    pub(crate) name: String,
}

impl Default for SlowLog {
    fn default() -> Self {
        Self {
            threshold_us: AtomicI64::new(THRESHOLD_US),
            length_max: AtomicI64::new(SLOW_LOG_LENGTH),
            next_number: AtomicU64::new(0),
            entries: Mutex::default(),
            spikes: Spikes::default(),
        }
    }
}

impl SlowLog {
    pub(crate) fn threshold_us(&self) -> i64 {
        self.threshold_us.load(Ordering::Relaxed)
    }

    pub(crate) fn set_threshold_us(&self, microseconds: i64) {
        self.threshold_us.store(microseconds, Ordering::Relaxed);
    }

    pub(crate) fn length_max(&self) -> i64 {
        self.length_max.load(Ordering::Relaxed)
    }

    pub(crate) fn set_length_max(&self, entries: i64) {
        self.length_max.store(entries, Ordering::Relaxed);
        self.trim(&mut self.entries.lock());
    }

    pub(crate) fn entries(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        self.entries.lock()
    }

    fn trim(&self, entries: &mut VecDeque<Entry>) {
        entries.truncate(usize::try_from(self.length_max()).unwrap_or(0));
    }

    /// From how long on the log or the latency monitor wants a command, if either wants any.
    pub(crate) fn slow_from(&self) -> Option<Span> {
        self.logged_from().into_iter().chain(self.spikes.slow_from()).min()
    }

    fn logged_from(&self) -> Option<Span> {
        let least_us = u64::try_from(self.threshold_us()).ok()?;
        Some(Span::from_nanos(least_us.saturating_mul(1000)))
    }

    /// Whether a command that took so long is to be [entered](Self::enter).
    pub(crate) fn wants(&self, took: Span) -> bool {
        self.slow_from().is_some_and(|least| took >= least)
    }

    /// Enters a command of `client`.
    #[cold]
    pub(crate) fn enter(
        &self,
        client: Option<&Client>,
        words: Vec<Vec<u8>>,
        took: Span,
        now: LogTime,
    ) {
        let time = now.micros() / 1_000_000;
        self.spikes.note(time, took);
        if self.logged_from().is_none_or(|least| took < least) {
            return;
        }
        let (peer, name) =
            client.map(|it| (it.peer().to_string(), it.names().name)).unwrap_or_default();
        let mut entries = self.entries.lock();
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        entries.push_front(Entry { number, time, took, words, peer, name });
        self.trim(&mut entries);
    }
}

/// The threshold at the start.
const THRESHOLD_US: i64 = (SLOW_COMMAND.nanos() / 1000).cast_signed();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_entered_from_the_threshold_on() {
        let log = SlowLog::default();
        let least = Span::from_nanos(1000 * THRESHOLD_US.unsigned_abs());
        assert!(log.wants(least) && !log.wants(Span::from_nanos(least.nanos() - 1)));
        log.set_threshold_us(i64::MAX);
        assert!(!log.wants(Span::from_millis(u64::from(u32::MAX))));
        log.set_threshold_us(-1);
        assert!(!log.wants(Span::from_millis(u64::from(u32::MAX))));
    }
}
