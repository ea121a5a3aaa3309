//! The slow log: commands that kept a worker of this node busy for long.
//!
//! Writes are not included: every node executes them, and their clients also wait for disks and
//! networks. Reading the clock costs as much as a short command, so only commands that may be slow
//! are timed, unless the threshold is below its default.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use warlock_paxos::{LogTime, Span};
use warlock_resp::Request;

use super::endpoint::Endpoint;
use super::registry::Client;
use crate::client::limits::{SLOW_LOG_ARGUMENTS, SLOW_LOG_LENGTH, SLOW_LOG_WORD};

/// The newest slow commands of a node.
#[derive(Debug)]
pub(crate) struct SlowLog {
    /// Commands that take so many microseconds are entered; none if it is negative.
    threshold_us: AtomicI64,
    length_max: AtomicI64,
    next_number: AtomicU64,
    /// The newest first.
    entries: Mutex<VecDeque<Entry>>,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    /// When the command ended, in seconds of Unix time.
    pub(crate) time: u64,
    pub(crate) took: Span,
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) peer: Endpoint,
    pub(crate) name: String,
}

impl Default for SlowLog {
    fn default() -> Self {
        Self {
            threshold_us: AtomicI64::new(THRESHOLD_US),
            length_max: AtomicI64::new(SLOW_LOG_LENGTH),
            next_number: AtomicU64::new(0),
            entries: Mutex::default(),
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

    /// Whether even commands that are always fast must be timed.
    pub(crate) fn wants_all(&self) -> bool {
        (0..THRESHOLD_US).contains(&self.threshold_us())
    }

    /// Whether a command that took so long is entered.
    pub(crate) fn wants(&self, took: Span) -> bool {
        u64::try_from(self.threshold_us()).is_ok_and(|least| took.nanos() / 1000 >= least)
    }

    /// Enters a command of `client`.
    #[cold]
    pub(crate) fn enter(&self, client: &Client, request: Request<'_>, took: Span, now: LogTime) {
        let time = now.micros() / 1_000_000;
        let (words, peer, name) = (words(request), client.peer(), client.names().name);
        let mut entries = self.entries.lock();
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        entries.push_front(Entry { number, time, took, words, peer, name });
        self.trim(&mut entries);
    }
}

/// What is kept of a request: as much as Redis keeps, and no secrets.
fn words(request: Request<'_>) -> Vec<Vec<u8>> {
    let secrets = first_secret(request);
    let is_cut = request.len() > SLOW_LOG_ARGUMENTS;
    let kept = if is_cut { SLOW_LOG_ARGUMENTS - 1 } else { request.len() };
    let shown = request.args().take(kept).enumerate().map(|(index, word)| {
        if index >= secrets {
            return b"(redacted)".to_vec();
        }
        let mut shown = word[..word.len().min(SLOW_LOG_WORD)].to_vec();
        if word.len() > SLOW_LOG_WORD {
            let more = format!("... ({} more bytes)", word.len() - SLOW_LOG_WORD);
            shown.extend_from_slice(more.as_bytes());
        }
        shown
    });
    let mut words: Vec<Vec<u8>> = shown.collect();
    if is_cut {
        words.push(format!("... ({} more arguments)", request.len() - kept).into_bytes());
    }
    words
}

/// The index of the first argument that may be a password.
pub(crate) fn first_secret(request: Request<'_>) -> usize {
    let behind = |secrets: &[&[u8]]| {
        let is_one = |word: &[u8]| secrets.iter().any(|secret| word.eq_ignore_ascii_case(secret));
        request.args().position(is_one).map_or(usize::MAX, |index| index + 1)
    };
    match request.name() {
        name if name.eq_ignore_ascii_case(b"auth") => 1,
        name if name.eq_ignore_ascii_case(b"hello") => behind(&[b"auth"]),
        name if name.eq_ignore_ascii_case(b"migrate") => behind(&[b"auth", b"auth2"]),
        name if name.eq_ignore_ascii_case(b"acl") => behind(&[b"setuser", b"dryrun"]),
        name if name.eq_ignore_ascii_case(b"warlock") => behind(&[b"init", b"join", b"token"]),
        name if name.eq_ignore_ascii_case(b"config") => behind(&[b"requirepass", b"masterauth"]),
        _ => usize::MAX,
    }
}

/// The threshold at the start, as in Redis.
const THRESHOLD_US: i64 = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_entered_from_the_threshold_on() {
        let log = SlowLog::default();
        let least = Span::from_nanos(1000 * THRESHOLD_US.unsigned_abs());
        assert!(log.wants(least) && !log.wants(Span::from_nanos(least.nanos() - 1)));
        assert!(!log.wants_all(), "what is always quick is not timed");
        log.set_threshold_us(THRESHOLD_US - 1);
        assert!(log.wants_all());
        log.set_threshold_us(-1);
        assert!(!log.wants(Span::from_millis(u64::from(u32::MAX))) && !log.wants_all());
    }
}
