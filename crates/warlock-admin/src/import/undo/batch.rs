//! The transactions of an undo.
//!
//! A short value is one `RESTORE`, which refuses an existing key. Any other is built in pieces
//! under a name of its own and then renamed, so that no client sees a part of it.

use std::mem;
use std::rc::Rc;

use warlock_errors::ErrorCode;
use warlock_rdb::{Event, StreamId, ValueType, read_dump};
use warlock_resp::Value;

use super::compare::{Found, find};
use super::{Footprint, Key, Plan, Room, Selection, Tally, shown};
use crate::import::cluster::Cluster;
use crate::import::connection::Requests;
use crate::import::endpoint::Endpoint as _;
use crate::import::limits::{BATCH_LENGTH, PIECE_LENGTH};
use crate::import::marker::{Marker, Outcome};
use crate::import::now_ms;
use crate::import::rewrite::{Piece, rewrite};
use crate::output::failure::Failure;

/// Commands at which a transaction is full. A renewal waits for one transaction at most.
const COMMANDS_MAX: usize = 500;

/// Seconds for which the draft of a killed run stays.
const DRAFT_SECONDS: &[u8] = b"600";

pub(super) struct Batch<'a> {
    cluster: &'a mut Cluster,
    marker: &'a mut Marker,
    selection: &'a Selection<'a>,
    fingerprint: &'a str,
    /// Set if each transaction must find room, because the cluster would evict other keys.
    guard: Option<Footprint>,
    /// The name under which a value is built, and the database of the last one.
    draft: Vec<u8>,
    draft_database: Option<u64>,
    commands: Requests,
    /// For each command, what its reply means and which key it is about.
    expected: Vec<(Expected, Rc<Key>)>,
    /// What the cluster has, and the keys that are complete with this transaction.
    done: Position,
    added: usize,
    /// Makes the values of the marker unique.
    serial: u64,
    tally: Tally,
}

/// How far a run has come.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    pub(super) keys: usize,
    left_out: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Success,
    /// The draft is still there: no eviction and no flush has taken its first pieces.
    Draft,
    /// The key is placed unless it exists.
    Placed,
    PlacedUnderPrefix,
}

/// The ids of a stream's entries. No command restores a pending entry whose message was deleted.
#[derive(Default)]
struct Entries {
    ids: Vec<StreamId>,
    lack_pending: bool,
}

impl Entries {
    fn note(&mut self, event: &Event<'_>) {
        if let Event::StreamEntry { id, .. } = event {
            self.ids.push(*id);
        } else if let Event::Pending { id, .. } = event {
            self.lack_pending |= self.ids.binary_search(id).is_err();
        }
    }
}

impl Position {
    /// Reads what follows the fingerprint in the marker.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        Some(Self { keys: words.next()?.parse().ok()?, left_out: words.next()?.parse().ok()? })
    }
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        cluster: &'a mut Cluster,
        marker: &'a mut Marker,
        selection: &'a Selection<'a>,
        fingerprint: &'a str,
        done: Position,
        guard: Option<Footprint>,
    ) -> Self {
        Self {
            cluster,
            marker,
            selection,
            fingerprint,
            guard,
            draft: format!("warlock-admin:undo:{}:value", selection.slot).into_bytes(),
            draft_database: None,
            commands: Requests::default(),
            expected: Vec::new(),
            done,
            added: done.keys,
            serial: now_ms() << 20,
            tally: Tally { left_out_earlier: done.left_out, ..Tally::default() },
        }
    }

    pub(super) fn add(&mut self, key: Key, plan: Plan) -> Result<(), Failure> {
        match plan {
            Plan::OfSession => self.tally.session_keys.add(&key),
            Plan::Unchanged => self.tally.unchanged += 1,
            Plan::UnderPrefix => self.tally.under_prefix += 1,
            Plan::Taken => self.tally.existing.add(&key),
            Plan::Expired => self.tally.expired += 1,
            Plan::Copy | Plan::CopyUnderPrefix if key.has_expired(now_ms()) => {
                self.tally.expired += 1;
            }
            Plan::Copy => self.copy(&Rc::new(key), Expected::Placed)?,
            Plan::CopyUnderPrefix => self.copy(&Rc::new(key), Expected::PlacedUnderPrefix)?,
        }
        self.added += 1;
        if self.is_full() { self.send() } else { Ok(()) }
    }

    /// Sends the rest. After a failure it deletes the draft, which may keep the cluster full.
    pub(super) fn finish(mut self, added: Result<(), Failure>) -> Result<Tally, Failure> {
        let sent =
            added.and_then(|()| if self.commands.count() > 0 { self.send() } else { Ok(()) });
        if let Some(database) = self.draft_database.filter(|_| sent.is_err()) {
            let _expires = self.cluster.read(database, &Requests::of(&[b"DEL", &self.draft]));
        }
        sent.map(|()| self.tally)
    }

    fn prefix(&self, placed: Expected) -> &'a str {
        self.selection.prefix.filter(|_| placed == Expected::PlacedUnderPrefix).unwrap_or_default()
    }

    fn copy(&mut self, key: &Rc<Key>, placed: Expected) -> Result<(), Failure> {
        let name = [self.prefix(placed).as_bytes(), &key.name].concat();
        let deadline = key.deadline_ms.unwrap_or(0).to_string();
        if self.selection.takes_payloads && key.payload.len() <= PIECE_LENGTH {
            let words = [b"RESTORE", &name[..], deadline.as_bytes(), &key.payload, b"ABSTTL"];
            self.push(key, placed, &words);
            return Ok(());
        }
        let draft = self.draft.clone();
        self.build(key)?;
        if key.deadline_ms.is_some() {
            self.push(key, Expected::Success, &[b"PEXPIREAT", &draft, deadline.as_bytes()]);
        }
        self.push(key, placed, &[b"RENAMENX", &draft, &name]);
        self.push(key, Expected::Success, &[b"DEL", &draft]);
        Ok(())
    }

    fn build(&mut self, key: &Rc<Key>) -> Result<(), Failure> {
        let (draft, now_ms, mut is_divided) = (self.draft.clone(), now_ms(), false);
        self.push(key, Expected::Success, &[b"DEL", &draft]);
        let add = |batch: &mut Self, name: &[&str], rest: &[&[u8]]| {
            let name = name.iter().map(|word| word.as_bytes());
            let words = Vec::from_iter(name.chain([&draft[..]]).chain(rest.iter().copied()));
            batch.push(key, Expected::Success, &words);
        };
        let send_part = |batch: &mut Self| {
            add(batch, &["EXPIRE"], &[DRAFT_SECONDS]);
            let sent = batch.send();
            batch.draft_database = Some(key.database);
            sent
        };
        let mut divide = |batch: &mut Self| {
            if batch.is_full() {
                is_divided = true;
                send_part(batch)?;
                batch.push(key, Expected::Draft, &[b"EXISTS", &draft]);
            }
            Ok(())
        };
        let mut entries = Entries::default();
        read_dump(&key.payload, &mut |event| {
            entries.note(&event);
            #[expect(
                clippy::wildcard_enum_match_arm,
                reason = "the others are elements of a value"
            )]
            match event {
                Event::Begin(ValueType::Unsupported) | Event::TooLong => {
                    Err(failed(key, "its value cannot be copied. Leave it out with --match"))
                }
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
        if is_divided {
            send_part(self)?;
            self.push(key, Expected::Draft, &[b"PERSIST", &draft]);
        }
        // The marker has this count, so it must not depend on a reply that a killed run never sees.
        if entries.lack_pending {
            self.tally.pending_deleted.add(key);
        }
        Ok(())
    }

    fn push(&mut self, key: &Rc<Key>, expected: Expected, words: &[&[u8]]) {
        if self.expected.last().is_none_or(|it| it.1.database != key.database) {
            self.commands.select(key.database);
            self.expected.push((Expected::Success, Rc::clone(key)));
        }
        self.commands.push(words);
        self.expected.push((expected, Rc::clone(key)));
    }

    const fn is_full(&self) -> bool {
        self.commands.count() >= COMMANDS_MAX || self.commands.length() >= BATCH_LENGTH
    }

    fn send(&mut self) -> Result<(), Failure> {
        let (commands, expected) = (mem::take(&mut self.commands), mem::take(&mut self.expected));
        if let Some(footprint) = self.guard
            && Room::of(self.cluster)?.is_some_and(|it| it.bytes < footprint.of(commands.length()))
        {
            let message = "the next keys would evict others. Make room, or allow it with --evict";
            return Err(Failure::new(ErrorCode::OutOfMemory, message));
        }
        let next = Position { keys: self.added, left_out: self.tally.left_out() };
        let noted = match self.transact(&commands, next)? {
            Outcome::Executed(replies) if replies.is_empty() => self.note_unanswered(&expected),
            Outcome::Executed(replies) => {
                expected.iter().zip(&replies).try_for_each(|(it, reply)| self.note(it, reply))
            }
            Outcome::Refused(reason, _) => return Err(crate::import::refusal("EXEC", &reason)),
        };
        match noted {
            Ok(()) => self.done = Position { left_out: self.tally.left_out(), ..next },
            // The next run repeats these keys.
            Err(_) => drop(self.transact(&Requests::default(), self.done)?),
        }
        noted
    }

    fn transact(&mut self, commands: &Requests, next: Position) -> Result<Outcome, Failure> {
        self.serial += 1;
        let next = format!("{} {} {} {}", self.fingerprint, next.keys, next.left_out, self.serial);
        self.marker.transact(self.cluster, commands, &next)
    }

    fn note(
        &mut self,
        (expected, key): &(Expected, Rc<Key>),
        reply: &Value,
    ) -> Result<(), Failure> {
        use Expected::{Draft, Placed, PlacedUnderPrefix, Success};
        let error = if let Value::Error(text) = reply { text.as_str() } else { "" };
        let is_taken = *reply == Value::Integer(0) || error.starts_with("BUSYKEY");
        match expected {
            Draft if is_taken => {
                return Err(failed(key, "its first pieces were evicted or flushed"));
            }
            Placed | PlacedUnderPrefix if is_taken => self.tally.existing.add(key),
            Placed | PlacedUnderPrefix if error.ends_with("no such key") => self.tally.expired += 1,
            _ if !error.is_empty() => return Err(failed(key, error)),
            Placed => self.tally.copied += 1,
            PlacedUnderPrefix => self.tally.under_prefix += 1,
            Success | Draft => {}
        }
        Ok(())
    }

    /// Looks at the keys of a transaction whose replies were lost.
    fn note_unanswered(&mut self, expected: &[(Expected, Rc<Key>)]) -> Result<(), Failure> {
        for (placed, key) in expected {
            if matches!(placed, Expected::Placed | Expected::PlacedUnderPrefix) {
                let prefix = self.prefix(*placed);
                *match find(self.cluster, prefix, &[key])?[0] {
                    Found::Same if *placed == Expected::Placed => &mut self.tally.copied,
                    Found::Same => &mut self.tally.under_prefix,
                    Found::Nothing if key.has_expired(now_ms()) => &mut self.tally.expired,
                    Found::Nothing | Found::Other => &mut self.tally.unknown,
                } += 1;
            }
        }
        Ok(())
    }
}

fn failed(key: &Key, why: &str) -> Failure {
    Failure::new(ErrorCode::ImportFailed, format!("cannot copy {}: {why}", shown(key)))
}
