//! Executes each command in the cluster exactly once and in order, even if nodes fail.
//!
//! Commands are sent in transactions, one at a time, each of which sets the [`Marker`].
//!
//! Short strings of the copy use a plain pipeline, which costs the nodes half as much. It can be
//! sent again after a failure, because nothing else writes these keys before it has been answered.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

use warlock_errors::Phrase;
use warlock_resp::text::escape;
use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

use super::cluster::{AttemptError, Cluster};
use super::connection::{Requests, bytes, items, parse};
use super::endpoint::Endpoint;
use super::flushes::Flushes;
use super::leftovers::Leftovers;
use super::limits::{
    BATCH_COMMANDS, BATCH_LENGTH, PIPELINE_COMMANDS, PIPELINE_LENGTH, REQUEST_LENGTH,
};
use super::marker::{MARKER_DATABASE, Marker, Outcome, refuse_full};
use super::report::{Reason, Tally};
use crate::output::failure::Failure;

/// The marker, which is there until an import has finished. Its connection has the same name.
pub(super) const MARKER: &[u8] = b"warlock-admin:import";

/// Batches commands and executes them.
pub(super) struct Writer {
    pub(super) cluster: Cluster,
    /// What was not imported.
    pub(super) skipped: Tally,
    pub(super) flushes: Flushes,
    pub(super) leftovers: Leftovers,
    /// Commands that were executed, and whose replies were lost.
    pub(super) unanswered: u64,
    /// Nodes that did not answer a pipeline, and may still execute it.
    pub(super) silent: BTreeSet<String>,
    /// Bytes of the longest request that the cluster takes.
    pub(super) request_length_max: usize,
    /// Distinguishes this import from others.
    name: String,
    transactions: u64,
    marker: Marker,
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

impl Writer {
    /// Creates a writer. `abandoned` is the marker of an unfinished import, which this one takes
    /// over.
    pub(super) fn new(mut cluster: Cluster, abandoned: Option<Value>) -> Result<Self, Failure> {
        let mut marker = Marker::new(MARKER);
        marker.held = abandoned.unwrap_or(Value::Null);
        cluster.name_client(MARKER);
        let limit = cluster.call(&[b"CONFIG", b"GET", b"proto-max-bulk-len"])?;
        let limit = items(&limit).get(1).and_then(|limit| parse(bytes(limit)));
        Ok(Self {
            cluster,
            skipped: Tally::default(),
            flushes: Flushes::default(),
            leftovers: Leftovers::default(),
            unanswered: 0,
            request_length_max: limit.unwrap_or(REQUEST_LENGTH),
            name: format!("{}-{}", super::now_ms(), std::process::id()),
            transactions: 0,
            marker,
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
        self.flushes.note_write(database);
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

    /// Flushes, and checks that no other client has emptied a database. Takes the marker away if
    /// the cluster `is_exact`.
    pub(super) fn finish(&mut self, is_exact: bool) -> Result<(), Failure> {
        self.flush()?;
        self.claim()?;
        self.flushes.refuse_others(&mut self.cluster)?;
        if is_exact { self.marker.remove(&mut self.cluster) } else { self.abandon() }
    }

    /// Leaves the marker behind. Sets it again if another client has deleted it, but not all keys.
    pub(super) fn abandon(&mut self) -> Result<(), Failure> {
        if self.marker.read(&mut self.cluster)? == Value::Null && self.cluster.keys()? > 0 {
            self.marker.held = Value::Null;
            self.claim()?;
        }
        self.marker.close(&mut self.cluster);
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
        self.marker.has_sent
    }

    /// Sends commands until all of them were answered.
    fn pipeline(&mut self, entries: &[Entry]) -> Result<(), Failure> {
        let Some(first) = entries.first() else { return Ok(()) };
        let (mut requests, mut positions) = (Requests::default(), Vec::new());
        requests.select(first.database);
        self.append(entries, first.database, &mut requests, &mut positions);
        let began = Instant::now();
        self.marker.has_sent = true;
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
        refuse_full(&replies)?;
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
        let (mut commands, mut positions) = (Requests::default(), Vec::new());
        self.append(entries, MARKER_DATABASE, &mut commands, &mut positions);
        let next = format!("{} {}", self.name, self.transactions);
        let own =
            |all: Vec<Value>| positions.iter().filter_map(|at| all.get(*at).cloned()).collect();
        Ok(match self.marker.transact(&mut self.cluster, &commands, &next)? {
            Outcome::Executed(replies) => Outcome::Executed(own(replies)),
            Outcome::Refused(reason, queued) => Outcome::Refused(reason, own(queued)),
        })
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
        let name = escape(word(0).to_ascii_uppercase());
        let is_second = matches!(name.as_str(), "BITOP" | "MSETEX" | "XGROUP");
        let key = word(if is_second { 2 } else { 1 }).to_vec();
        (name, key)
    }
}
