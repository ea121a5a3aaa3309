//! The encoding of a transaction as one log entry.

use warlock_resp::{Request, RequestSpans};

use super::entry::{self, Entries, Head, Kind};
use crate::base::limits::DATABASES;

/// A transaction as it goes into the log: an entry of [`Kind::Transaction`].
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    commands: Vec<u8>,
    count: usize,
    /// Database, slot and key of what was watched.
    watched: Vec<Vec<u8>>,
}

impl Transaction {
    /// Has the transaction fail if `key` was touched in `slot` or later.
    pub fn watch(&mut self, db: u8, key: &[u8], slot: u64) {
        self.watched.push([&[db], &slot.to_le_bytes()[..], key].concat());
    }

    /// Adds a command, to be executed in database `db`.
    pub fn push(&mut self, db: u8, request: &Request<'_>) {
        entry::encode(Head::command(db), request.args(), &mut self.commands);
        self.count += 1;
    }

    /// Whether there is nothing to execute and nothing to check.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0 && self.watched.is_empty()
    }

    /// What it takes in the log, in bytes.
    #[must_use]
    pub fn length(&self) -> usize {
        self.commands.len() + self.watched.iter().map(Vec::len).sum::<usize>()
    }

    /// The words of the entry.
    pub fn words(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let words = [NAME, &self.commands[..]].into_iter();
        words.chain(self.watched.iter().map(Vec::as_slice)).collect::<Vec<_>>().into_iter()
    }
}

const NAME: &[u8] = b"EXEC";

/// Decodes the commands of a transaction: for each its database, its arguments, and the bytes that
/// these refer to. `None` if they are malformed.
pub(crate) fn commands(bytes: &[u8]) -> Option<Vec<(u8, RequestSpans, &[u8])>> {
    let (mut entries, mut all) = (Entries::new(bytes), Vec::new());
    loop {
        let (mut spans, entry) = (RequestSpans::default(), entries.rest());
        let Some(next) = entries.next(&mut spans) else { return Some(all) };
        match next.ok()?.0.kind {
            Kind::Command(db) if usize::from(db) < DATABASES => all.push((db, spans, entry)),
            Kind::Command(_) | Kind::Transaction | Kind::Directive => return None,
        }
    }
}

/// The database, slot and key that [`Transaction::watch`] has encoded.
pub(crate) fn watched(bytes: &[u8]) -> Option<(usize, u64, &[u8])> {
    let (db, rest) = bytes.split_first().filter(|(db, _)| usize::from(**db) < DATABASES)?;
    let (slot, key) = rest.split_first_chunk()?;
    Some((usize::from(*db), u64::from_le_bytes(*slot), key))
}
