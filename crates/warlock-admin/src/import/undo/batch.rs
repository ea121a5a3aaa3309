//! The transactions of an undo.
//!
//! A short value is one `RESTORE`, which refuses an existing key. Any other is built in pieces
//! under a name of its own and then renamed, so that no client sees a part of it.

use std::mem;

use warlock_errors::ErrorCode;
use warlock_rdb::{Event, ValueType, read_dump};
use warlock_resp::Value;

use super::{Key, Selection, Tally, shown};
use crate::import::cluster::Cluster;
use crate::import::connection::Requests;
use crate::import::limits::{BATCH_LENGTH, PIECE_LENGTH};
use crate::import::marker::{Marker, Outcome};
use crate::import::now_ms;
use crate::import::rewrite::{Piece, rewrite};
use crate::output::failure::Failure;

/// Commands at which a transaction is full. A renewal waits for one transaction at most.
const COMMANDS_MAX: usize = 500;

pub(super) struct Batch<'a> {
    cluster: &'a mut Cluster,
    marker: &'a mut Marker,
    selection: &'a Selection<'a>,
    fingerprint: &'a str,
    /// The name under which a value is built.
    draft: Vec<u8>,
    commands: Requests,
    /// For each command, what its reply means and which key it is about.
    expected: Vec<(Expected, u64, Vec<u8>)>,
    /// The keys that the cluster has, and those that are complete with this transaction.
    done: u64,
    added: u64,
    /// Makes the values of the marker unique.
    serial: u64,
    tally: Tally,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Success,
    /// The draft is still there: no eviction and no flush has taken its first pieces.
    Draft,
    /// The key is placed unless it exists.
    Placed,
    /// The same, and the prefix is tried next.
    PlacedFirst,
    PlacedUnderPrefix,
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        cluster: &'a mut Cluster,
        marker: &'a mut Marker,
        selection: &'a Selection<'a>,
        fingerprint: &'a str,
        done: u64,
    ) -> Self {
        let draft = format!("warlock-admin:undo:{}:value", selection.slot).into_bytes();
        let (commands, expected, tally) = Default::default();
        let serial = now_ms() << 20;
        Self {
            cluster,
            marker,
            selection,
            fingerprint,
            draft,
            commands,
            expected,
            done,
            added: done,
            serial,
            tally,
        }
    }

    pub(super) fn add(&mut self, key: &Key) -> Result<(), Failure> {
        let Selection { prefix, takes_payloads, .. } = *self.selection;
        if key.has_expired(now_ms()) {
            self.tally.expired += 1;
        } else if takes_payloads && prefix.is_none() && key.payload.len() <= PIECE_LENGTH {
            let deadline = key.deadline_ms.unwrap_or(0).to_string();
            let words = [b"RESTORE", &key.name[..], deadline.as_bytes(), &key.payload, b"ABSTTL"];
            self.push(key, Expected::Placed, &words);
        } else {
            self.build(key)?;
            self.place(key);
        }
        self.added += 1;
        if self.is_full() { self.send() } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> Result<Tally, Failure> {
        self.send().map(|()| self.tally)
    }

    fn build(&mut self, key: &Key) -> Result<(), Failure> {
        let (draft, now_ms, mut is_divided) = (self.draft.clone(), now_ms(), false);
        self.push(key, Expected::Success, &[b"DEL", &draft]);
        let add = |batch: &mut Self, name: &[&str], rest: &[&[u8]]| {
            let name = name.iter().map(|word| word.as_bytes());
            let words = Vec::from_iter(name.chain([&draft[..]]).chain(rest.iter().copied()));
            batch.push(key, Expected::Success, &words);
        };
        let mut divide = |batch: &mut Self| {
            if batch.is_full() {
                is_divided = true;
                batch.send()?;
                batch.push(key, Expected::Draft, &[b"EXISTS", &draft]);
            }
            Ok(())
        };
        read_dump(&key.payload, &mut |event| {
            #[expect(
                clippy::wildcard_enum_match_arm,
                reason = "the others are elements of a value"
            )]
            match event {
                Event::Begin(ValueType::Unsupported) | Event::TooLong => Err(failed(
                    key.database,
                    &key.name,
                    "its value cannot be copied. Leave it out with --match",
                )),
                Event::HashField { deadline_ms: Some(ms), .. } if ms <= now_ms => Ok(()),
                Event::String(string) => {
                    add(self, &["SET"], &[b""]);
                    string.chunks(PIECE_LENGTH).try_for_each(|piece| {
                        add(self, &["APPEND"], &[piece]);
                        divide(self)
                    })
                }
                _ => {
                    let before = self.commands.count();
                    rewrite(&event, |piece| match piece {
                        Piece::Element(name, words) => add(self, &[name], words),
                        Piece::Command(name, words) => add(self, name, words),
                    });
                    if self.commands.count() > before { divide(self) } else { Ok(()) }
                }
            }
        })?;
        // The value must be known to be whole before it gets its name.
        if is_divided { self.send() } else { Ok(()) }
    }

    fn place(&mut self, key: &Key) {
        let draft = self.draft.clone();
        if let Some(deadline) = key.deadline_ms {
            self.push(
                key,
                Expected::Success,
                &[b"PEXPIREAT", &draft, deadline.to_string().as_bytes()],
            );
        }
        let prefix = self.selection.prefix;
        let first = if prefix.is_some() { Expected::PlacedFirst } else { Expected::Placed };
        self.push(key, first, &[b"RENAMENX", &draft, &key.name]);
        if let Some(prefix) = prefix {
            let name = [prefix.as_bytes(), &key.name].concat();
            self.push(key, Expected::PlacedUnderPrefix, &[b"RENAMENX", &draft, &name]);
        }
        self.push(key, Expected::Success, &[b"DEL", &draft]);
    }

    fn push(&mut self, key: &Key, expected: Expected, words: &[&[u8]]) {
        if self.expected.last().is_none_or(|it| it.1 != key.database) {
            self.commands.select(key.database);
            self.expected.push((Expected::Success, key.database, key.name.clone()));
        }
        self.commands.push(words);
        self.expected.push((expected, key.database, key.name.clone()));
    }

    const fn is_full(&self) -> bool {
        self.commands.count() >= COMMANDS_MAX || self.commands.length() >= BATCH_LENGTH
    }

    fn send(&mut self) -> Result<(), Failure> {
        let (commands, expected) = (mem::take(&mut self.commands), mem::take(&mut self.expected));
        let replies = match self.transact(&commands, self.added)? {
            Outcome::Executed(replies) => replies,
            Outcome::Refused(reason, _) => return Err(crate::import::refusal("EXEC", &reason)),
        };
        if replies.is_empty() {
            let keys = expected
                .iter()
                .filter(|it| matches!(it.0, Expected::Placed | Expected::PlacedFirst));
            self.tally.unknown += keys.count() as u64;
        }
        let noted = expected.iter().zip(&replies).try_for_each(|(it, reply)| self.note(it, reply));
        match noted {
            Ok(()) => self.done = self.added,
            // The next run repeats these keys.
            Err(_) => drop(self.transact(&Requests::default(), self.done)?),
        }
        noted
    }

    fn transact(&mut self, commands: &Requests, done: u64) -> Result<Outcome, Failure> {
        self.serial += 1;
        let next = format!("{} {done} {}", self.fingerprint, self.serial);
        self.marker.transact(self.cluster, commands, next)
    }

    fn note(
        &mut self,
        (expected, database, name): &(Expected, u64, Vec<u8>),
        reply: &Value,
    ) -> Result<(), Failure> {
        use Expected::{Draft, Placed, PlacedFirst, PlacedUnderPrefix, Success};
        let error = if let Value::Error(text) = reply { text.as_str() } else { "" };
        let is_taken = *reply == Value::Integer(0) || error.starts_with("BUSYKEY");
        let is_gone = error.ends_with("no such key");
        match expected {
            Draft if is_taken => {
                return Err(failed(*database, name, "its first pieces were evicted or flushed"));
            }
            Placed | PlacedUnderPrefix if is_taken => self.tally.existing.add(*database, name),
            Placed | PlacedFirst if is_gone => self.tally.expired += 1,
            PlacedUnderPrefix if is_gone => {}
            _ if !error.is_empty() => return Err(failed(*database, name, error)),
            Placed | PlacedFirst if !is_taken => self.tally.copied += 1,
            PlacedUnderPrefix => self.tally.under_prefix += 1,
            Success | Draft | Placed | PlacedFirst => {}
        }
        Ok(())
    }
}

fn failed(database: u64, name: &[u8], why: &str) -> Failure {
    Failure::new(ErrorCode::ImportFailed, format!("cannot copy {}: {why}", shown(database, name)))
        .advise("Remove the cause, and run the same command again to resume.")
}
