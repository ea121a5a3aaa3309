//! Executes each command in the cluster exactly once and in order, even if nodes fail.
//!
//! Commands are sent in transactions, one at a time. Each watches a marker key, is sent only if the
//! marker holds the number of the previous transaction, and sets it to its own number. After a lost
//! reply the marker shows what happened, and a transaction that lingers in a paused node fails once
//! another has replaced it.
//!
//! Short strings of the copy use a plain pipeline, which costs the nodes half as much. It can be
//! sent again after a failure, because nothing else writes these keys before it has been answered.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

use warlock_errors::texts::EXEC_REFUSED;
use warlock_errors::{ErrorCode, Phrase};
use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

use super::cluster::{AttemptError, Cluster};
use super::connection::{Requests, bytes, items, parse};
use super::endpoint::Endpoint;
use super::limits::{
    BATCH_COMMANDS, BATCH_LENGTH, DATABASES, PIPELINE_COMMANDS, PIPELINE_LENGTH, REPLY_TIMEOUT,
    REQUEST_LENGTH,
};
use super::report::{Reason, Tally};
use crate::output::failure::Failure;

/// The marker, which is there as long as an import runs.
pub(super) const MARKER: &[u8] = b"warlock-admin:import";
/// Its database: the one that applications use least.
pub(super) const MARKER_DATABASE: u64 = DATABASES as u64 - 1;

/// Batches commands and executes them.
pub(super) struct Writer {
    pub(super) cluster: Cluster,
    /// What was not imported.
    pub(super) skipped: Tally,
    /// Commands that were executed, and whose replies were lost.
    pub(super) unanswered: u64,
    /// Nodes that did not answer a pipeline, and may still execute it.
    pub(super) silent: BTreeSet<String>,
    /// Bytes of the longest request that the cluster takes.
    pub(super) request_length_max: usize,
    /// Distinguishes this import from others.
    name: String,
    transactions: u64,
    /// What the marker holds.
    marker: Value,
    has_sent: bool,
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    /// Those that need no transaction, and their bytes.
    plain: Vec<Entry>,
    plain_length: usize,
    /// Keys of the copy of which a piece was refused.
    broken: BTreeSet<(u64, Vec<u8>)>,
}

/// What a command is for, and so what its reply means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It carries a key of the copy, or a piece of one.
    Copy,
    /// It carries whole keys of the copy, and may be executed twice.
    Strings,
    /// It repeats a write of the source.
    Write,
    /// The same, and it has changed a time to live there: 0 says that the key is missing here.
    Renewal,
    /// No data is lost if it is refused.
    Message,
}

#[derive(Clone)]
struct Entry {
    database: u64,
    purpose: Purpose,
    place: Range<usize>,
}

/// What became of a transaction.
enum Outcome {
    /// It was executed, with these replies to its commands; none if they were lost.
    Executed(Vec<Value>),
    /// It was not, for this reason; with what was said to each command when it was queued.
    Refused(String, Vec<Value>),
}

impl Writer {
    pub(super) fn new(mut cluster: Cluster) -> Result<Self, Failure> {
        let limit = cluster.call(&[b"CONFIG", b"GET", b"proto-max-bulk-len"])?;
        let limit = items(&limit).get(1).and_then(|limit| parse(bytes(limit)));
        Ok(Self {
            cluster,
            skipped: Tally::default(),
            unanswered: 0,
            request_length_max: limit.unwrap_or(REQUEST_LENGTH),
            name: format!("{}-{}", super::now_ms(), std::process::id()),
            transactions: 0,
            marker: Value::Null,
            has_sent: false,
            bytes: Vec::new(),
            entries: Vec::new(),
            plain: Vec::new(),
            plain_length: 0,
            silent: BTreeSet::new(),
            broken: BTreeSet::new(),
        })
    }

    /// Sets the marker, which keeps other imports away.
    pub(super) fn claim(&mut self) -> Result<(), Failure> {
        match self.transact(&[])? {
            Outcome::Executed(_) => Ok(()),
            Outcome::Refused(reason, _) => Err(super::refusal("EXEC", &reason)),
        }
    }

    /// Adds a command to those that wait.
    pub(super) fn push<'a>(
        &mut self,
        database: u64,
        purpose: Purpose,
        words: impl ExactSizeIterator<Item = &'a [u8]>,
    ) {
        let start = self.bytes.len();
        encode_request(words, &mut self.bytes);
        let entry = Entry { database, purpose, place: start..self.bytes.len() };
        if entry.place.len() > self.request_length_max {
            // A node would hang up on it.
            self.note_refusal(&entry, "it is longer than client.request_bytes_max");
            self.bytes.truncate(start);
        } else if purpose == Purpose::Strings {
            self.plain_length += entry.place.len();
            self.plain.push(entry);
        } else {
            self.entries.push(entry);
        }
    }

    /// Has all commands executed that wait.
    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        let (plain, entries) = (std::mem::take(&mut self.plain), std::mem::take(&mut self.entries));
        self.plain_length = 0;
        self.pipeline(&plain)?;
        self.execute(&entries)?;
        self.bytes.clear();
        Ok(())
    }

    /// Flushes, and deletes the keys of which only a part arrived. Returns their number.
    pub(super) fn end_copy(&mut self) -> Result<u64, Failure> {
        self.flush()?;
        let broken = std::mem::take(&mut self.broken);
        for (database, key) in &broken {
            self.push(*database, Purpose::Message, [b"DEL", &key[..]].into_iter());
        }
        self.flush()?;
        Ok(broken.len() as u64)
    }

    /// Flushes, and takes the marker away, which is still there unless the cluster was emptied.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.flush()?;
        self.claim()?;
        // The back end `redis` may lack `DELIFEQ`, and a repeated `DEL` could hit the next import.
        let mut delete = Requests::of(&[b"MULTI"]);
        delete.push(&[b"DEL", MARKER]);
        delete.push(&[b"EXEC"]);
        let began = Instant::now();
        while self.watch_marker()? == self.marker {
            match self.cluster.attempt(&delete) {
                Ok(replies) if matches!(replies.last(), Some(Value::Array(_))) => break,
                Ok(_) => self.cluster.pause(began, "it does not delete the marker")?,
                Err(reason) => self.cluster.recover(began, &reason)?,
            }
        }
        Ok(())
    }

    /// Whether what waits would fill so many transactions, or a pipeline.
    pub(super) const fn fills(&self, batches: usize) -> bool {
        self.bytes.len() - self.plain_length >= batches * BATCH_LENGTH
            || self.entries.len() >= batches * BATCH_COMMANDS
            || self.plain_length >= PIPELINE_LENGTH
            || self.plain.len() >= PIPELINE_COMMANDS
    }

    /// Whether the cluster may have been changed.
    pub(super) const fn has_sent(&self) -> bool {
        self.has_sent
    }

    /// Sends commands until all of them were answered.
    fn pipeline(&mut self, entries: &[Entry]) -> Result<(), Failure> {
        let Some(first) = entries.first() else { return Ok(()) };
        let (mut requests, mut positions) = (Requests::default(), Vec::new());
        requests.select(first.database);
        self.append(entries, first.database, &mut requests, &mut positions);
        let began = Instant::now();
        self.has_sent = true;
        let replies = loop {
            // A node that is silent already is found out before it is given anything.
            self.cluster.call(&[b"PING"])?;
            let address = self.cluster.address().to_owned();
            match self.cluster.attempt(&requests) {
                Ok(replies) => break replies,
                Err(reason) => {
                    if matches!(reason, AttemptError::Unresponsive) {
                        self.silent.insert(address);
                    }
                    self.cluster.recover(began, &reason)?;
                }
            }
        };
        if let Some(full) = replies.iter().map(bytes).find(|text| is_out_of_memory(text)) {
            return Err(cluster_full(full));
        }
        entries.iter().zip(positions).for_each(|(entry, at)| self.note(entry, &replies[at]));
        Ok(())
    }

    fn execute(&mut self, entries: &[Entry]) -> Result<(), Failure> {
        if entries.is_empty() {
            return Ok(());
        }
        match self.transact(entries)? {
            Outcome::Executed(replies) => {
                self.unanswered += (entries.len() - replies.len()) as u64;
                entries.iter().zip(&replies).for_each(|(entry, reply)| self.note(entry, reply));
                Ok(())
            }
            Outcome::Refused(reason, queued) => self.execute_less(entries, &reason, &queued),
        }
    }

    /// Retries without the commands that the cluster does not know, or else in two halves.
    fn execute_less(
        &mut self,
        entries: &[Entry],
        reason: &str,
        queued: &[Value],
    ) -> Result<(), Failure> {
        let mut rest = Vec::new();
        for (entry, reply) in entries.iter().zip(queued) {
            let text = String::from_utf8_lossy(bytes(reply));
            let is_alone = entries.len() == 1 && matches!(reply, Value::Error(_));
            if is_alone
                || [Phrase::UnknownCommand, Phrase::UnknownSubcommand]
                    .iter()
                    .any(|it| it.is_in(&text))
            {
                self.note_refusal(entry, &text);
            } else {
                rest.push(entry.clone());
            }
        }
        if rest.len() < entries.len() {
            return self.execute(&rest);
        }
        if let [entry] = entries {
            self.note_refusal(entry, reason);
            return Ok(());
        }
        let (first, second) = entries.split_at(entries.len() / 2);
        self.execute(first)?;
        self.execute(second)
    }

    /// Tries until it is known whether the transaction was executed.
    fn transact(&mut self, entries: &[Entry]) -> Result<Outcome, Failure> {
        self.transactions += 1;
        let marker = format!("{} {}", self.name, self.transactions).into_bytes();
        let (transaction, positions) = self.transaction(entries, &marker);
        let marker = Value::Bulk(marker);
        let began = Instant::now();
        loop {
            let found = self.watch_marker()?;
            if found == marker {
                self.marker = marker;
                self.cluster.call(&[b"UNWATCH"])?;
                return Ok(Outcome::Executed(Vec::new()));
            }
            if found != self.marker {
                return Err(displaced());
            }
            self.has_sent = true;
            let mut queued = match self.cluster.attempt(&transaction) {
                Ok(replies) => replies,
                Err(reason) => {
                    self.cluster.recover(began, &reason)?;
                    continue;
                }
            };
            if let Some(full) = queued.iter().map(bytes).find(|text| is_out_of_memory(text)) {
                return Err(cluster_full(full));
            }
            match queued.pop() {
                Some(Value::Array(replies)) if replies.len() + 1 == queued.len() => {
                    self.marker = marker;
                    let replies = positions.iter().map(|position| replies[position - 1].clone());
                    return Ok(Outcome::Executed(replies.collect()));
                }
                Some(Value::Error(reason)) => {
                    let queued = positions.iter().map(|position| queued[*position].clone());
                    return Ok(Outcome::Refused(reason, queued.collect()));
                }
                // Keys are watched in groups, so the writes of others now and then spoil a try.
                Some(Value::Null) if began.elapsed() < REPLY_TIMEOUT => {}
                _ => self.cluster.pause(began, "other clients write too much")?,
            }
        }
    }

    /// Selects the database of the marker, watches it, and returns what it holds.
    fn watch_marker(&mut self) -> Result<Value, Failure> {
        let mut watch = Requests::of(&[b"WATCH", MARKER]);
        watch.push(&[b"GET", MARKER]);
        let mut replies = self.cluster.read(MARKER_DATABASE, &watch)?;
        if let Value::Error(text) = &replies[0] {
            return Err(super::refusal("WATCH", text));
        }
        Ok(replies.remove(1))
    }

    /// The requests from `MULTI` to `EXEC`, and which of them each entry is.
    fn transaction(&self, entries: &[Entry], marker: &[u8]) -> (Requests, Vec<usize>) {
        let mut requests = Requests::of(&[b"MULTI"]);
        // A `SWAPDB` among the commands would take it elsewhere.
        requests.push(&[b"DEL", MARKER]);
        let mut positions = Vec::new();
        self.append(entries, MARKER_DATABASE, &mut requests, &mut positions);
        requests.select(MARKER_DATABASE);
        // With `NX` it is a key that no eviction takes.
        requests.push(&[b"SET", MARKER, marker, b"NX"]);
        requests.push(&[b"EXEC"]);
        (requests, positions)
    }

    /// Adds entries to requests that end in the database `selected`, and notes where each is.
    fn append(
        &self,
        entries: &[Entry],
        mut selected: u64,
        requests: &mut Requests,
        positions: &mut Vec<usize>,
    ) {
        for entry in entries {
            if std::mem::replace(&mut selected, entry.database) != entry.database {
                requests.select(selected);
            }
            positions.push(requests.count());
            requests.push_encoded(&self.bytes[entry.place.clone()]);
        }
    }

    fn note(&mut self, entry: &Entry, reply: &Value) {
        if let Value::Error(text) = reply {
            self.note_refusal(entry, text);
        } else if entry.purpose == Purpose::Renewal && *reply == Value::Integer(0) {
            self.skipped.note(Reason::RenewedLate, "", entry.database, &self.head(entry).1);
        } else if entry.purpose == Purpose::Copy && *reply == Value::Array(Vec::new()) {
            // Only `XCLAIM` has this reply, for an entry that the stream no longer holds.
            self.skipped.note(Reason::PendingDeleted, "", entry.database, &self.head(entry).1);
        }
    }

    fn note_refusal(&mut self, entry: &Entry, text: &str) {
        let (name, key) = self.head(entry);
        // Behind the comma are the arguments, which differ from one time to the next.
        let text = text.split(", with args").next().unwrap_or(text);
        let reason = match entry.purpose {
            Purpose::Copy if !self.broken.insert((entry.database, key.clone())) => return,
            Purpose::Copy | Purpose::Strings => Reason::KeyRefused,
            Purpose::Write | Purpose::Renewal => Reason::WriteRefused,
            Purpose::Message => Reason::MessageRefused,
        };
        self.skipped.note(reason, &format!("{name}: {text}"), entry.database, &key);
    }

    /// The name of a command, and its key.
    fn head(&self, entry: &Entry) -> (String, Vec<u8>) {
        let parsed = ReplyParser::new(ReplyLimits::DEFAULT).parse(&self.bytes[entry.place.clone()]);
        let command = parsed.ok().flatten().map_or(Value::Null, |(command, _)| command);
        let word = |index| items(&command).get(index).map(bytes).unwrap_or_default();
        let name = word(0).escape_ascii().to_string().to_uppercase();
        let is_second = matches!(name.as_str(), "BITOP" | "MSETEX" | "XGROUP");
        let key = word(if is_second { 2 } else { 1 }).to_vec();
        (name, key)
    }
}

fn is_out_of_memory(text: &[u8]) -> bool {
    text.strip_prefix(EXEC_REFUSED.as_bytes()).unwrap_or(text).starts_with(b"OOM")
}

fn cluster_full(text: &[u8]) -> Failure {
    Failure {
        code: ErrorCode::OutOfMemory,
        message: format!("the cluster is full: {}", String::from_utf8_lossy(text)),
        next: "Raise backend.memory_max, or free disk space, and import again.",
    }
}

fn displaced() -> Failure {
    Failure {
        code: ErrorCode::ImportFailed,
        message: format!(
            "another client has changed or deleted the key {} in database {MARKER_DATABASE}",
            MARKER.escape_ascii()
        ),
        next: "Run one import at a time, and do not flush the cluster while it runs.",
    }
}
