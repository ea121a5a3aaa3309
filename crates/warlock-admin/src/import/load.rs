//! Turns the events of a copy into commands: small keys share one, and a large key takes many.

use warlock_errors::ErrorCode;
use warlock_rdb::{Error, Event, ValueType};

use super::deadlines::HeldDeadlines;
use super::libraries::Libraries;
use super::limits::{DATABASES, PIECE_LENGTH, PIECE_WORDS};
use super::progress::Progress;
use super::report::Reason;
use super::rewrite::{Piece, rewrite};
use super::writer::{Purpose, Writer};
use crate::output::failure::Failure;

/// Receives decoded events, and passes commands to a writer.
pub(super) struct Loader<'a> {
    writer: &'a mut Writer,
    deadlines: &'a mut HeldDeadlines,
    libraries: &'a mut Libraries,
    progress: &'a Progress,
    /// The date of the cluster when the copy began, in milliseconds.
    now_ms: u64,
    /// Keys that were given to the writer.
    keys: u64,
    database: u64,
    key: Vec<u8>,
    /// What the key is still to get, in decimal.
    deadline: Option<String>,
    state: State,
    /// A command that takes more words of its sort, and its words so far.
    open: Option<&'static str>,
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

/// How far the present key is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Untouched,
    Begun,
    Skipped,
}

impl<'a> Loader<'a> {
    pub(super) const fn new(
        writer: &'a mut Writer,
        deadlines: &'a mut HeldDeadlines,
        libraries: &'a mut Libraries,
        progress: &'a Progress,
        now_ms: u64,
    ) -> Self {
        Self {
            writer,
            deadlines,
            libraries,
            progress,
            now_ms,
            keys: 0,
            database: 0,
            key: Vec::new(),
            deadline: None,
            state: State::Skipped,
            open: None,
            bytes: Vec::new(),
            ends: Vec::new(),
        }
    }

    pub(super) fn visit(&mut self, mut event: Event<'_>) -> Result<(), Failure> {
        if let Event::HashField { deadline_ms: Some(deadline_ms), .. } = &mut event {
            *deadline_ms = self.deadlines.hold_field(*deadline_ms);
        }
        #[expect(clippy::wildcard_enum_match_arm, reason = "the others are elements of a value")]
        match event {
            Event::Key { database, key, deadline_ms } => self.begin(database, key, deadline_ms),
            Event::ModuleState(name) => self.writer.skipped.note(Reason::ModuleState, "", 0, name),
            Event::Library(code) => self.libraries.load(self.writer, code),
            Event::End => self.end(),
            _ if self.state == State::Skipped => {}
            Event::Begin(ValueType::Unsupported) => self.skip(Reason::Type),
            Event::Producers => {
                self.writer.skipped.note(Reason::Producers, "", self.database, &self.key);
            }
            Event::NoEviction => {
                self.writer.skipped.note(Reason::NoEviction, "", self.database, &self.key);
            }
            Event::TooLong => self.skip(Reason::TooLong),
            Event::String(string) => self.string(string)?,
            _ => rewrite(&event, |piece| {
                self.delete_old_value();
                match piece {
                    Piece::Element(command, words) => self.add(command, words),
                    Piece::Command(name, words) => self.command(name, words),
                }
            }),
        }
        self.flush_if_full()
    }

    /// Notes that the source has function libraries, and does not show them.
    pub(super) fn miss_libraries(&mut self, reason: &str) {
        self.writer.skipped.note(Reason::LibrariesHidden, reason, 0, b"FUNCTION LIST");
    }

    /// Has everything executed, and says how many keys have arrived.
    pub(super) fn finish(mut self) -> Result<u64, Failure> {
        self.close();
        Ok(self.keys.saturating_sub(self.writer.end_copy()?))
    }

    fn begin(&mut self, database: u64, key: &[u8], deadline_ms: Option<u64>) {
        if database != self.database {
            self.close();
        }
        (self.database, self.state) = (database, State::Untouched);
        key.clone_into(&mut self.key);
        if database >= DATABASES.into() {
            return self.skip(Reason::Database);
        }
        let deadline_ms = deadline_ms.map(|deadline| self.deadlines.hold(deadline));
        if deadline_ms.is_some_and(|deadline| deadline <= self.now_ms) {
            return self.skip(Reason::Expired);
        }
        self.deadline = deadline_ms.map(|deadline| deadline.to_string());
    }

    fn end(&mut self) {
        self.progress.advance(1);
        if self.state != State::Begun {
            return;
        }
        self.keys += 1;
        self.writer.leftovers.remove(self.database, &self.key);
        if let Some(deadline) = self.deadline.take() {
            self.command(&["PEXPIREAT"], &[deadline.as_bytes()]);
        } else if self.open != Some("MSET") {
            self.close();
        }
    }

    fn skip(&mut self, reason: Reason) {
        if self.state == State::Begun {
            self.command(&["DEL"], &[]);
        }
        self.state = State::Skipped;
        self.writer.skipped.note(reason, "", self.database, &self.key);
    }

    fn string(&mut self, string: &[u8]) -> Result<(), Failure> {
        self.state = State::Begun;
        if string.len() + self.key.len() > PIECE_LENGTH {
            self.command(&["SET"], &[b""]);
            return string.chunks(PIECE_LENGTH).try_for_each(|piece| {
                self.command(&["APPEND"], &[piece]);
                self.flush_if_full()
            });
        }
        match self.deadline.take() {
            Some(deadline) => {
                let words = [b"SET", &self.key[..], string, b"PXAT", deadline.as_bytes()];
                self.writer.push(self.database, Purpose::Strings, words.into_iter());
            }
            None => self.add("MSET", &[string]),
        }
        Ok(())
    }

    /// Deletes what the key holds, before the first piece of its new value.
    fn delete_old_value(&mut self) {
        if std::mem::replace(&mut self.state, State::Begun) == State::Untouched {
            self.command(&["DEL"], &[]);
        }
    }

    /// Adds words to the open command, or to a new one. Only `MSET` is about several keys.
    fn add(&mut self, command: &'static str, words: &[&[u8]]) {
        if self.open != Some(command) {
            self.close();
            self.open = Some(command);
        }
        let is_new = self.ends.is_empty();
        let name = is_new.then_some(command.as_bytes());
        let key = (is_new || command == "MSET").then_some(&self.key[..]);
        for word in name.into_iter().chain(key).chain(words.iter().copied()) {
            self.bytes.extend_from_slice(word);
            self.ends.push(self.bytes.len());
        }
        if self.bytes.len() >= PIECE_LENGTH || self.ends.len() >= PIECE_WORDS {
            self.close();
        }
    }

    fn close(&mut self) {
        if let Some(command) = self.open.take() {
            let purpose = if command == "MSET" { Purpose::Strings } else { Purpose::Copy };
            let mut start = 0;
            let word = |end: &usize| &self.bytes[std::mem::replace(&mut start, *end)..*end];
            self.writer.push(self.database, purpose, self.ends.iter().map(word));
            self.bytes.clear();
            self.ends.clear();
        }
    }

    fn command(&mut self, name: &[&str], rest: &[&[u8]]) {
        self.close();
        let name = name.iter().map(|word| word.as_bytes());
        let words: Vec<&[u8]> = name.chain([&self.key[..]]).chain(rest.iter().copied()).collect();
        self.writer.push(self.database, Purpose::Copy, words.into_iter());
    }

    fn flush_if_full(&mut self) -> Result<(), Failure> {
        if self.writer.fills(1) { self.writer.flush() } else { Ok(()) }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let next = match &error {
            Error::Io(error) => return super::read_failed(error),
            Error::NotRdb => "Name the dump.rdb or AOF of a Redis, or a backup of Warlock.",
            Error::SlotImport => "Import when the migration of slots has ended.",
            Error::UnknownType(_) | Error::Unsupported(_) => {
                "Import from the running server with --scan, which can skip what it does not know."
            }
            Error::Damaged(_) | Error::Footer | Error::BudgetExceeded => {
                "Copy the file again, or have Redis write a new one with BGSAVE."
            }
        };
        Self { code: ErrorCode::ImportFailed, message: error.to_string(), next }
    }
}
