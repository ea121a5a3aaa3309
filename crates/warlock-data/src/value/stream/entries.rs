//! The bytes of the entries of a stream. Both forms have the order of their ids.
//!
//! ```text
//! plain:   | id (16) | fields and values, packed |
//! compact: | ms (6 or 9) | sequence (1, 2 or 9) | n (1) | values, packed |
//! ```
//!
//! A compact entry has the field names of the stream's list `n`, counted from 1. If `n` is 0, its
//! names stand before its values. A number that is too large for its short form is the byte 255 and
//! eight more. A sequence from 192 on is stored in two bytes, as 192 * 256 plus its excess.

use smallvec::SmallVec;

use super::{ID, Id};
use crate::value::packed::{self, element, elements};

/// How one stream stores its entries.
#[derive(Clone, Copy, Debug)]
pub enum Form<'a> {
    Plain,
    /// With these lists of field names, packed.
    Compact(&'a [u8]),
}

impl<'a> Form<'a> {
    /// What the entry with this id begins with, and no other.
    pub(super) fn key(self, id: Id) -> SmallVec<[u8; ID + 2]> {
        let Self::Compact(_) = self else { return id.to_bytes()[..].into() };
        let mut key = SmallVec::new();
        let mut put = |number: u64, length: usize| {
            if length == size_of::<u64>() {
                key.push(LONG);
            }
            key.extend_from_slice(&number.to_be_bytes()[size_of::<u64>() - length..]);
        };
        put(id.ms, if id.ms < SHORT_MS_END { 6 } else { 8 });
        match id.sequence {
            ..ONE_BYTE_END => put(id.sequence, 1),
            ONE_BYTE_END..TWO_BYTES_END => put(id.sequence + TWO_BYTES_BIAS, 2),
            TWO_BYTES_END.. => put(id.sequence, 8),
        }
        key
    }

    /// Makes an entry. Also returns the lists that the stream needs for it, if it has to add one.
    pub(super) fn write(self, id: Id, words: &[&[u8]]) -> (Vec<u8>, Option<Vec<u8>>) {
        let mut entry = Vec::with_capacity(2 * packed::SHORT);
        entry.extend_from_slice(&self.key(id));
        let (mut list, mut grown) = (0, None);
        if let Self::Compact(lists) = self {
            (list, grown) = list_for(words, lists).unwrap_or_default();
            entry.push(list);
        }
        let skipped = usize::from(list > 0);
        let own = words.iter().skip(skipped).step_by(1 + skipped);
        own.for_each(|word| packed::append(word, &mut entry));
        (entry, grown)
    }

    /// `None` if the entry is malformed.
    #[inline]
    pub fn read(self, entry: &'a [u8]) -> Option<(Id, Words<'a>)> {
        let Self::Compact(lists) = self else {
            let (id, own) = entry.split_at_checked(ID)?;
            return Some((Id::take(id).0, Words { names: &[], own }));
        };
        let long = |bytes: &'a [u8]| {
            let (number, rest) = bytes.get(1..)?.split_first_chunk()?;
            Some((u64::from_be_bytes(*number), rest))
        };
        let (ms, rest) = match *entry {
            [a @ ..=254, b, c, d, e, f, ref rest @ ..] => {
                (u64::from_be_bytes([0, 0, a, b, c, d, e, f]), rest)
            }
            _ => long(entry)?,
        };
        let (sequence, rest) = match *rest {
            [byte, ref rest @ ..] if u64::from(byte) < ONE_BYTE_END => (byte.into(), rest),
            [high @ ..=254, low, ref rest @ ..] => {
                (u64::from(u16::from_be_bytes([high, low])) - TWO_BYTES_BIAS, rest)
            }
            _ => long(rest)?,
        };
        let (list, own) = rest.split_first()?;
        let names = match list.checked_sub(1) {
            Some(index) => elements(lists).nth(index.into())?,
            None => &[],
        };
        Some((Id { ms, sequence }, Words { names, own }))
    }
}

/// The number of the list with the names in `words`, and all lists if it is new. `None` if there is
/// no room for it.
fn list_for(words: &[&[u8]], lists: &[u8]) -> Option<(u8, Option<Vec<u8>>)> {
    let (names, mut number) = (words.iter().copied().step_by(2), 1);
    for list in elements(lists) {
        if elements(list).eq(names.clone()) {
            return Some((number, None));
        }
        number += 1;
    }
    let bytes: usize = names.clone().map(packed::length).sum();
    if number > LISTS_MAX || bytes > LIST_BYTES_MAX || lists.len() + bytes > LISTS_BYTES_MAX {
        return None;
    }
    let (mut list, mut lists) = (Vec::new(), lists.to_vec());
    names.for_each(|name| packed::append(name, &mut list));
    packed::append(&list, &mut lists);
    Some((number, Some(lists)))
}

/// Fields and values, one after the other.
#[derive(Clone, Copy, Debug)]
pub struct Words<'a> {
    /// Empty if the names are among its own words.
    names: &'a [u8],
    own: &'a [u8],
}

impl<'a> Words<'a> {
    /// Their length as they are stored.
    pub const fn bytes(self) -> usize {
        self.names.len() + self.own.len()
    }

    pub fn iter(self) -> impl Iterator<Item = &'a [u8]> {
        let alternates = !self.names.is_empty();
        let (mut next, mut other) = (if alternates { self.names } else { self.own }, self.own);
        std::iter::from_fn(move || {
            let (word, rest) = element(next)?;
            (next, other) = if alternates { (other, rest) } else { (rest, other) };
            Some(word)
        })
    }
}

/// Begins a number of eight bytes.
const LONG: u8 = u8::MAX;
const SHORT_MS_END: u64 = (LONG as u64) << 40;
const ONE_BYTE_END: u64 = 192;
const TWO_BYTES_BIAS: u64 = (ONE_BYTE_END << 8) - ONE_BYTE_END;
const TWO_BYTES_END: u64 = ((LONG as u64) << 8) - TWO_BYTES_BIAS;

/// Each new entry is compared with all lists.
const LISTS_MAX: u8 = 16;
const LISTS_BYTES_MAX: usize = 1024;
/// Work is estimated from stored bytes, so an entry must not be much longer in a reply.
const LIST_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_keep_their_order_and_their_words() {
        let edges = [1, ONE_BYTE_END, 256, TWO_BYTES_END, 1 << 16, SHORT_MS_END, 1 << 48, u64::MAX];
        let numbers = || edges.into_iter().flat_map(|edge| [edge - 1, edge]);
        for name_length in [0, 5, 100, LIST_BYTES_MAX] {
            let (mut lists, mut all) = (Vec::new(), Vec::new());
            for id in numbers().flat_map(|ms| numbers().map(move |sequence| Id { ms, sequence })) {
                let name = vec![b'n'; name_length + all.len() % 11];
                let words = [&name, &id.to_bytes()[..], b"", b""];
                let words = &words[..2 + all.len() % 2 * 2];
                let (entry, grown) = Form::Compact(&lists).write(id, words);
                lists = grown.unwrap_or(lists);
                all.push((entry, id, Vec::from_iter(words.iter().map(|it| it.to_vec()))));
            }
            assert!(all.is_sorted() && elements(&lists).count() <= LISTS_MAX.into());
            let form = Form::Compact(&lists);
            for (entry, id, words) in &all {
                let read = form.read(entry).unwrap();
                assert!(read.0 == *id && read.1.iter().eq(words), "{id}");
                let key = form.key(*id);
                assert_eq!(all.iter().filter(|it| it.0.starts_with(&key)).count(), 1);
            }
        }
    }
}
