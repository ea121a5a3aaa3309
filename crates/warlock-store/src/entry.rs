//! Commands inside a batch of the log.
//!
//! An entry is the database (1 byte), the number of arguments, and each argument with its length in
//! front. Numbers take 7 bits a byte, the lowest first; all bytes but the last have the highest bit
//! set. Entries follow each other without a gap. Every node reads each of them twice, and to find
//! the arguments costs a third of what it costs in RESP.

use std::{fmt, mem};

use warlock_resp::{Request, RequestSpans};

use crate::value::packed::{append_number, element, number};

/// Appends a request with these arguments, to be executed in database `db`, to a batch.
pub fn encode<'a>(db: u8, arguments: impl ExactSizeIterator<Item = &'a [u8]>, out: &mut Vec<u8>) {
    out.push(db);
    append_number(arguments.len(), out);
    for argument in arguments {
        append_number(argument.len(), out);
        out.extend_from_slice(argument);
    }
}

/// Walks the entries of a batch.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    rest: &'a [u8],
}

impl<'a> Entries<'a> {
    /// Starts at the first entry of `batch`.
    #[must_use]
    pub fn new(batch: &'a [u8]) -> Self {
        Self { rest: batch }
    }

    /// The bytes of what is left.
    pub(crate) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// The database and the three words behind the name of each entry, or empty ones.
    pub(crate) fn first_arguments(&self) -> impl Iterator<Item = (u8, [&'a [u8]; 3])> {
        let mut entries = self.rest;
        std::iter::from_fn(move || {
            let (&db, words) = entries.split_first()?;
            let (count, rest) = number(words)?;
            let mut first = [&[][..]; 3];
            (_, entries) = element(rest)?;
            for index in 1..count {
                let word;
                (word, entries) = element(entries)?;
                if let Some(place) = first.get_mut(index - 1) {
                    *place = word;
                }
            }
            Some((db, first))
        })
    }

    /// The next database and request, or why there is none; `None` at the end of the batch.
    ///
    /// After an error the walk is over: nobody knows where the next entry starts.
    #[inline]
    pub fn next<'s>(
        &mut self,
        spans: &'s mut RequestSpans,
    ) -> Option<Result<(u8, Request<'s>), MalformedEntry>>
    where
        'a: 's,
    {
        let (&db, _) = self.rest.split_first()?;
        let entry = mem::take(&mut self.rest);
        let Some(end) = find_arguments(entry, spans) else {
            return Some(Err(MalformedEntry(())));
        };
        self.rest = &entry[end..];
        Some(Ok((db, spans.request(entry))))
    }
}

/// Notes where the arguments of the first of `entries` are, and returns where it ends.
fn find_arguments(entries: &[u8], spans: &mut RequestSpans) -> Option<usize> {
    spans.clear();
    let (count, mut rest) = number(&entries[1..])?;
    for _ in 0..count {
        let argument;
        (argument, rest) = element(rest)?;
        let end = entries.len() - rest.len();
        spans.push(end - argument.len()..end);
    }
    (count > 0).then_some(entries.len() - rest.len())
}

/// The bytes of a batch are not entries: a bug or corruption that a checksum did not catch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedEntry(());

impl fmt::Display for MalformedEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a batch holds bytes that are not an entry")
    }
}

impl std::error::Error for MalformedEntry {}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(db: u8, words: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        encode(db, words.iter().map(|word| word.as_bytes()), &mut out);
        out
    }

    #[test]
    fn entries_come_back_in_order() {
        let mut batch = encoded(0, &["SET", "k", ""]);
        batch.extend(encoded(15, &["DEL", "k"]));
        let mut spans = RequestSpans::default();
        let mut entries = Entries::new(&batch);
        let (db, request) = entries.next(&mut spans).unwrap().unwrap();
        assert_eq!((db, &request[0], &request[2]), (0, &b"SET"[..], &b""[..]));
        let (db, request) = entries.next(&mut spans).unwrap().unwrap();
        assert_eq!((db, &request[1]), (15, &b"k"[..]));
        assert!(entries.next(&mut spans).is_none());
    }

    #[test]
    fn every_cut_is_malformed_and_ends_the_walk() {
        let batch = encoded(3, &["SET", "key", "value"]);
        for length in 1..batch.len() {
            let mut spans = RequestSpans::default();
            let mut entries = Entries::new(&batch[..length]);
            let first = entries.next(&mut spans).expect("bytes remain");
            assert!(first.is_err(), "cut at {length}");
            assert!(entries.next(&mut spans).is_none());
        }
    }

    #[test]
    fn long_and_many_arguments_come_back() {
        for length in [127, 128, 16_383, 16_384, 1 << 21] {
            let long = "x".repeat(length);
            let batch = encoded(0, &["SET", "k", &long]);
            let mut spans = RequestSpans::default();
            let (_, request) = Entries::new(&batch).next(&mut spans).unwrap().unwrap();
            assert_eq!(&request[2], long.as_bytes());
            let batch = encoded(0, &vec!["w"; length]);
            let (_, request) = Entries::new(&batch).next(&mut spans).unwrap().unwrap();
            assert_eq!(request.len(), length);
        }
    }

    #[test]
    fn an_entry_without_a_name_or_with_an_endless_number_is_malformed() {
        let endless = [0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        let too_long = [0, 0x81, 0, 1, b'k'];
        for batch in [&[0, 0][..], &[0; 9], &endless, &too_long] {
            let mut spans = RequestSpans::default();
            assert!(Entries::new(batch).next(&mut spans).unwrap().is_err());
        }
    }
}
