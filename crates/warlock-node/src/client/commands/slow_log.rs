//! `SLOWLOG`: commands that kept a worker of this node busy for long.
//!
//! Writes are not among them: every node executes them, and their clients wait for disks and
//! networks as well. Only what may take long is timed, because to look at the clock costs as much
//! as many commands do; everything is while the threshold is below the default.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use warlock_paxos::Span;
use warlock_resp::{ReplyWriter, Request};

use crate::client::Front;
use crate::client::commands::topology::integer;
use crate::client::connection::state as session;
use crate::client::limits::{SLOW_LOG_ARGUMENTS, SLOW_LOG_LENGTH, SLOW_LOG_WORD};
use crate::client::worker::registry::Client;

/// The newest slow commands of a node.
#[derive(Debug)]
pub(crate) struct SlowLog {
    /// Commands that take so many microseconds are entered; none if it is negative.
    threshold_us: AtomicI64,
    /// How many entries are kept.
    length_max: AtomicI64,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    /// Number of the next one.
    next: u64,
    /// The newest first.
    list: VecDeque<Entry>,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    /// When the command ended, in seconds of Unix time.
    time: u64,
    took: Span,
    words: Vec<Vec<u8>>,
    peer: SocketAddr,
    name: String,
}

impl Default for SlowLog {
    fn default() -> Self {
        Self {
            threshold_us: AtomicI64::new(THRESHOLD_US),
            length_max: AtomicI64::new(SLOW_LOG_LENGTH),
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

    /// Whether nobody has changed what is entered and kept.
    pub(crate) fn is_as_at_start(&self) -> bool {
        (self.threshold_us(), self.length_max()) == (THRESHOLD_US, SLOW_LOG_LENGTH)
    }

    fn trim(&self, entries: &mut Entries) {
        entries.list.truncate(usize::try_from(self.length_max()).unwrap_or(0));
    }

    /// Whether commands are of interest that can never take long.
    pub(crate) fn wants_all(&self) -> bool {
        (0..THRESHOLD_US).contains(&self.threshold_us())
    }

    /// Whether a command that took so long is entered.
    pub(crate) fn wants(&self, took: Span) -> bool {
        u64::try_from(self.threshold_us()).is_ok_and(|least| took.nanos() / 1000 >= least)
    }

    /// Enters a command of `client`.
    #[cold]
    pub(crate) fn enter(&self, front: &Front, client: &Client, request: Request<'_>, took: Span) {
        let time = front.surroundings.wall().micros() / 1_000_000;
        let (words, peer, name) = (words(request), client.peer(), client.names().name);
        let mut entries = self.entries.lock();
        let number = entries.next;
        entries.next += 1;
        entries.list.push_front(Entry { number, time, took, words, peer, name });
        self.trim(&mut entries);
    }
}

/// What is kept of a request: as much as Redis keeps, and no secrets.
fn words(request: Request<'_>) -> Vec<Vec<u8>> {
    let secrets = first_secret(request);
    let kept = match request.len() {
        length if length > SLOW_LOG_ARGUMENTS => SLOW_LOG_ARGUMENTS - 1,
        length => length,
    };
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
    if kept < request.len() {
        words.push(format!("... ({} more arguments)", request.len() - kept).into_bytes());
    }
    words
}

/// From which word on a request may have passwords.
pub(crate) fn first_secret(request: Request<'_>) -> usize {
    let behind = |secrets: &[&[u8]]| {
        let is_one = |word: &[u8]| secrets.iter().any(|secret| word.eq_ignore_ascii_case(secret));
        request.args().position(is_one).map_or(usize::MAX, |index| index + 1)
    };
    match request.name().to_ascii_lowercase().as_slice() {
        b"auth" => 1,
        b"hello" => behind(&[b"auth"]),
        b"acl" => behind(&[b"setuser"]),
        b"config" => behind(&[b"requirepass", b"masterauth"]),
        _ => usize::MAX,
    }
}

/// Answers `SLOWLOG`.
pub(crate) fn run(front: &Front, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    let log = &front.slow_log;
    match request.arg(1).unwrap_or_default().to_ascii_lowercase().as_slice() {
        b"get" => get(log, request, reply),
        b"len" => reply.integer(integer(log.entries.lock().list.len() as u64)),
        b"reset" => {
            log.entries.lock().list.clear();
            reply.simple("OK");
        }
        _ => {
            if let Some(spec) = warlock_store::lookup(b"slowlog") {
                warlock_store::help_reply(spec, reply);
            }
        }
    }
}

fn get(log: &SlowLog, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    let count = match (request.len(), request.arg(2)) {
        (2, _) => Some(10),
        (3, Some(word)) => session::parse_integer(word).filter(|count| *count >= -1),
        _ => {
            return reply.error(
                "ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.",
            );
        }
    };
    let Some(count) = count else {
        return reply.error("ERR count should be greater than or equal to -1");
    };
    let entries = log.entries.lock();
    // All of them if it is negative.
    let count = usize::try_from(count).unwrap_or(usize::MAX).min(entries.list.len());
    reply.array(count);
    for entry in entries.list.iter().take(count) {
        reply.array(6);
        reply.integer(integer(entry.number));
        reply.integer(integer(entry.time));
        reply.integer(integer(entry.took.nanos() / 1000));
        reply.array(entry.words.len());
        entry.words.iter().for_each(|word| reply.bulk(word));
        reply.bulk(entry.peer.to_string().as_bytes());
        reply.bulk(entry.name.as_bytes());
    }
}

/// The threshold at the start, as in Redis.
pub(crate) const THRESHOLD_US: i64 = 10_000;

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
