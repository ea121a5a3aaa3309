//! Values in the format of Redis' backups, as `DUMP` returns them and `RESTORE` takes them.
//!
//! What is written is the plain form of each type, which every Redis since 5.0 reads; since 7.0 for
//! streams, and since 7.4 for hashes whose fields expire. What is read is every form that Redis has
//! had since 2.6, up to 7.4.

mod packed;
mod stream;

use std::cell::Cell;

use crc::{CRC_64_REDIS, Crc};
use warlock_resp::mutant;

use self::packed::{decompress, intset, listpack, ziplist};
use crate::base::deadline::{Clock, Deadline};
use crate::base::limits::STRING_LENGTH_MAX;
use crate::base::placement::Hasher;
use crate::value::hash::Hash;
use crate::value::item::Item;
use crate::value::list::{End, List};
use crate::value::set::Set;
use crate::value::sorted::{SortedSet, collected};
use crate::value::stream::Stream;
use crate::value::string::{Text, value_of};
use crate::value::{Encoding, Kind, Value, View};

/// The newest version of the format that is read.
const READ_MAX: u16 = 12;

const CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);
/// Version and checksum.
const FOOTER: usize = 10;

/// Numbers of the types. The plain ones are followed by a length and the elements.
mod kind {
    pub(super) const STRING: u8 = 0;
    pub(super) const LIST: u8 = 1;
    pub(super) const SET: u8 = 2;
    pub(super) const SORTED_SET_AS_TEXT: u8 = 3;
    pub(super) const HASH: u8 = 4;
    pub(super) const SORTED_SET: u8 = 5;
    pub(super) const LIST_ZIPLIST: u8 = 10;
    pub(super) const SET_INTSET: u8 = 11;
    pub(super) const SORTED_SET_ZIPLIST: u8 = 12;
    pub(super) const HASH_ZIPLIST: u8 = 13;
    pub(super) const LIST_QUICKLIST: u8 = 14;
    pub(super) const STREAM: u8 = 15;
    pub(super) const HASH_LISTPACK: u8 = 16;
    pub(super) const SORTED_SET_LISTPACK: u8 = 17;
    pub(super) const LIST_QUICKLIST_2: u8 = 18;
    pub(super) const STREAM_2: u8 = 19;
    pub(super) const SET_LISTPACK: u8 = 20;
    pub(super) const STREAM_3: u8 = 21;
    pub(super) const HASH_WITH_DATES: u8 = 22;
    pub(super) const HASH_LISTPACK_WITH_DATES: u8 = 23;
    pub(super) const HASH_EXPIRING: u8 = 24;
    pub(super) const HASH_LISTPACK_EXPIRING: u8 = 25;
}

/// What is wrong with a value that came from outside.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Malformed {
    /// It is too new, or not what was written.
    Envelope,
    Content,
    /// There is no [`Room`] for what it would become.
    TooLarge,
}

/// Writes the value of an item.
pub(crate) fn write(item: &Item, hasher: Hasher, clock: Clock) -> Vec<u8> {
    let (mut out, mut version) = (Vec::new(), 9_u16);
    let parts = (item.encoding(), item.value(), hasher);
    match item.kind() {
        Kind::String => {
            out.push(kind::STRING);
            write_string(&Text::of(parts.0, parts.1, parts.2).bytes(), &mut out);
        }
        Kind::List => {
            let list = List::of(parts.0, parts.1, parts.2);
            write_head(kind::LIST, list.len(), &mut out);
            list.iter_from(0).for_each(|element| write_string(element, &mut out));
        }
        Kind::Set => {
            let set = Set::of(parts.0, parts.1, parts.2);
            write_head(kind::SET, set.members().len(), &mut out);
            set.iter_from(0).for_each(|member| write_string(member, &mut out));
        }
        Kind::Stream => {
            version = 10;
            out.push(kind::STREAM_2);
            stream::write(&Stream::of(parts.0, parts.1, parts.2), &mut out);
        }
        Kind::Hash => {
            let hash = Hash::of(parts.0, parts.1, parts.2).at(clock);
            if hash.has_deadlines() {
                version = 12;
                write_expiring(&hash, clock, &mut out);
                return sealed(out, version);
            }
            write_head(kind::HASH, hash.len(), &mut out);
            for (field, value) in hash.iter() {
                write_string(field, &mut out);
                write_string(value, &mut out);
            }
        }
        Kind::SortedSet => {
            let set = SortedSet::of(parts.0, parts.1, parts.2);
            write_head(kind::SORTED_SET, set.len(), &mut out);
            for (member, score) in set.iter_from(0) {
                write_string(member, &mut out);
                out.extend_from_slice(&score.to_le_bytes());
            }
        }
    }
    sealed(out, version)
}

fn sealed(mut out: Vec<u8>, version: u16) -> Vec<u8> {
    out.extend_from_slice(&version.to_le_bytes());
    let checksum = CHECKSUM.checksum(&out);
    out.extend_from_slice(&checksum.to_le_bytes());
    out
}

/// Writes a hash with the date at which each field expires, counted from the first.
fn write_expiring(hash: &Hash<'_>, clock: Clock, out: &mut Vec<u8>) {
    let date = |field: &[u8]| Some(clock.date_ms(Deadline::new(hash.deadline(field)?, false)));
    let first = hash.iter().filter_map(|(field, _)| date(field)).min().unwrap_or(0);
    out.push(kind::HASH_EXPIRING);
    out.extend_from_slice(&first.to_le_bytes());
    write_length(hash.len(), out);
    for (field, value) in hash.iter() {
        write_length(date(field).map_or(0, |date| date - first + 1), out);
        write_string(field, out);
        write_string(value, out);
    }
}

fn write_head(kind: u8, length: u64, out: &mut Vec<u8>) {
    out.push(kind);
    write_length(length, out);
}

fn write_length(length: u64, out: &mut Vec<u8>) {
    match u32::try_from(length) {
        Ok(length) if length < 1 << 6 => out.push(length.to_le_bytes()[0]),
        Ok(length) => {
            out.push(LENGTH_32);
            out.extend_from_slice(&length.to_be_bytes());
        }
        Err(_) => {
            out.push(LENGTH_64);
            out.extend_from_slice(&length.to_be_bytes());
        }
    }
}

fn write_string(bytes: &[u8], out: &mut Vec<u8>) {
    write_length(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

const LENGTH_32: u8 = 0x80;
const LENGTH_64: u8 = 0x81;

/// Reads a value.
pub(crate) fn read(
    bytes: &[u8],
    room: &Room,
    hasher: Hasher,
    clock: Clock,
) -> Result<(Encoding, Value<'static>), Malformed> {
    let mut input = Input { rest: unsealed(bytes)?, room };
    let value = input.value(hasher, clock).filter(|_| input.rest.is_empty());
    value.ok_or_else(|| room.blame())
}

/// Writes the sources of libraries of functions.
pub(crate) fn write_libraries<'a>(sources: impl Iterator<Item = &'a Vec<u8>>) -> Vec<u8> {
    let mut out = Vec::new();
    for source in sources {
        out.push(LIBRARY);
        write_string(source, &mut out);
    }
    sealed(out, LIBRARIES_VERSION)
}

/// Reads them.
pub(crate) fn read_libraries(bytes: &[u8], room: &Room) -> Result<Vec<Vec<u8>>, Malformed> {
    let (mut input, mut sources) = (Input { rest: unsealed(bytes)?, room }, Vec::new());
    while let Some(kind) = input.byte() {
        sources.push(input.string().filter(|_| kind == LIBRARY).ok_or_else(|| room.blame())?);
    }
    Ok(sources)
}

/// What a library begins with, and the first version that has it.
const LIBRARY: u8 = 245;
const LIBRARIES_VERSION: u16 = 10;

/// What is before version and checksum.
fn unsealed(bytes: &[u8]) -> Result<&[u8], Malformed> {
    let split = bytes.len().checked_sub(FOOTER).ok_or(Malformed::Envelope)?;
    let (content, footer) = bytes.split_at(split);
    let (version, checksum) = footer.split_at(2);
    let version = u16::from_le_bytes(version.try_into().map_err(|_| Malformed::Envelope)?);
    let checksum = u64::from_le_bytes(checksum.try_into().map_err(|_| Malformed::Envelope)?);
    if version > READ_MAX || CHECKSUM.checksum(&bytes[..split + 2]) != checksum {
        return Err(Malformed::Envelope);
    }
    Ok(content)
}

/// Bytes that may still be made of what is read. Strings are compressed, numbers packed and names
/// shared, so that a few kilobytes could fill the memory: everything is paid for before it is made.
#[derive(Debug)]
pub(crate) struct Room(Cell<usize>);

impl Room {
    /// What an element takes besides its bytes.
    pub(crate) const ELEMENT: usize = 32;

    pub(crate) const fn of(bytes: usize) -> Self {
        Self(Cell::new(bytes))
    }

    /// Why something could not be read.
    const fn blame(&self) -> Malformed {
        if self.left() == 0 { Malformed::TooLarge } else { Malformed::Content }
    }

    pub(crate) const fn left(&self) -> usize {
        self.0.get()
    }

    /// Pays for an element of so many bytes.
    fn take(&self, bytes: usize) -> Option<()> {
        self.0.set(self.left().saturating_sub(bytes.saturating_add(Self::ELEMENT)));
        (self.left() > 0 || mutant!(UnpacksAnything)).then_some(())
    }

    fn string(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.take(bytes.len()).map(|()| bytes.to_vec())
    }

    fn digits(&self, number: i64) -> Option<Vec<u8>> {
        let digits = number.to_string().into_bytes();
        self.take(digits.len()).map(|()| digits)
    }
}

/// What is left to be read.
#[derive(Debug)]
struct Input<'a> {
    rest: &'a [u8],
    room: &'a Room,
}

/// A length, or what stands in its place.
enum Length {
    Plain(usize),
    /// The string is a number, or compressed.
    Special(u8),
}

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    fn length(&mut self) -> Option<Length> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Some(match first >> 6 {
            0 => Length::Plain(low.into()),
            1 => Length::Plain(u16::from_be_bytes([low, self.byte()?]).into()),
            2 if first == LENGTH_32 => {
                Length::Plain(usize::try_from(u32::from_be_bytes(self.array()?)).ok()?)
            }
            2 if first == LENGTH_64 => {
                Length::Plain(usize::try_from(u64::from_be_bytes(self.array()?)).ok()?)
            }
            3 => Length::Special(low),
            _ => return None,
        })
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn count(&mut self) -> Option<usize> {
        match self.length()? {
            Length::Plain(count) => Some(count),
            Length::Special(_) => None,
        }
    }

    fn string(&mut self) -> Option<Vec<u8>> {
        let number = match self.length()? {
            Length::Plain(length) => return self.room.string(self.take(length)?),
            Length::Special(0) => i8::from_le_bytes(self.array()?).into(),
            Length::Special(1) => i16::from_le_bytes(self.array()?).into(),
            Length::Special(2) => i32::from_le_bytes(self.array()?),
            Length::Special(3) => {
                let (packed, whole) = (self.count()?, self.count()?);
                let packed = self.take(packed).filter(|_| whole <= STRING_LENGTH_MAX)?;
                return decompress(packed, whole, self.room);
            }
            Length::Special(_) => return None,
        };
        self.room.digits(number.into())
    }

    fn strings(&mut self, count: usize) -> Option<Vec<Vec<u8>>> {
        (0..count).map(|_| self.string()).collect()
    }

    fn value(&mut self, hasher: Hasher, clock: Clock) -> Option<(Encoding, Value<'static>)> {
        let kind = self.byte()?;
        match kind {
            kind::STRING => Some((Encoding::String, value_of(&self.string()?).into_owned())),
            kind::LIST => {
                let count = self.count()?;
                list(&self.strings(count)?, hasher)
            }
            kind::LIST_ZIPLIST => list(&ziplist(&self.string()?, self.room)?, hasher),
            kind::LIST_QUICKLIST => {
                let count = self.count()?;
                let parts = self.strings(count)?;
                let parts: Vec<_> =
                    parts.iter().map(|part| ziplist(part, self.room)).collect::<Option<_>>()?;
                list(&parts.concat(), hasher)
            }
            kind::LIST_QUICKLIST_2 => list(&self.quicklist()?, hasher),
            kind::SET => {
                let count = self.count()?;
                set(&self.strings(count)?, hasher)
            }
            kind::SET_INTSET => set(&intset(&self.string()?, self.room)?, hasher),
            kind::SET_LISTPACK => set(&listpack(&self.string()?, self.room)?, hasher),
            kind::HASH => {
                let count = self.count()?.checked_mul(2)?;
                hash(&self.strings(count)?, hasher)
            }
            kind::HASH_ZIPLIST => hash(&ziplist(&self.string()?, self.room)?, hasher),
            kind::HASH_LISTPACK => hash(&listpack(&self.string()?, self.room)?, hasher),
            kind::HASH_EXPIRING | kind::HASH_WITH_DATES => {
                let first = if kind == kind::HASH_EXPIRING { self.number()? } else { 1 };
                let count = self.count()?;
                let field = |_| {
                    let date = match self.count()? as u64 {
                        0 => 0,
                        after => first.checked_add(after)?.checked_sub(1)?,
                    };
                    Some((self.string()?, self.string()?, date))
                };
                expiring((0..count).map(field).collect::<Option<_>>()?, hasher, clock)
            }
            kind::HASH_LISTPACK_EXPIRING | kind::HASH_LISTPACK_WITH_DATES => {
                if kind == kind::HASH_LISTPACK_EXPIRING {
                    self.number()?;
                }
                let words = listpack(&self.string()?, self.room)?;
                let fields = words.chunks(3).map(|field| {
                    let [field, value, date] = field else { return None };
                    let date = std::str::from_utf8(date).ok()?.parse().ok()?;
                    Some((field.clone(), value.clone(), date))
                });
                expiring(fields.collect::<Option<_>>()?, hasher, clock)
            }
            kind::STREAM | kind::STREAM_2 | kind::STREAM_3 => stream::read(kind, self, hasher),
            kind => self.sorted_set(kind, hasher),
        }
    }

    fn sorted_set(&mut self, kind: u8, hasher: Hasher) -> Option<(Encoding, Value<'static>)> {
        let elements = match kind {
            kind::SORTED_SET => {
                let count = self.count()?;
                let member = |_| Some((self.string()?, f64::from_le_bytes(self.array()?)));
                return sorted_set(
                    (0..count).map(member).collect::<Option<_>>()?,
                    self.room,
                    hasher,
                );
            }
            kind::SORTED_SET_AS_TEXT => {
                let count = self.count()?;
                let member = |_| Some((self.string()?, self.score_as_text()?));
                return sorted_set(
                    (0..count).map(member).collect::<Option<_>>()?,
                    self.room,
                    hasher,
                );
            }
            kind::SORTED_SET_ZIPLIST => ziplist(&self.string()?, self.room)?,
            kind::SORTED_SET_LISTPACK => listpack(&self.string()?, self.room)?,
            _ => return None,
        };
        let members = elements.chunks(2).map(|pair| {
            let [member, score] = pair else { return None };
            Some((member.clone(), std::str::from_utf8(score).ok()?.parse().ok()?))
        });
        sorted_set(members.collect::<Option<_>>()?, self.room, hasher)
    }

    fn score_as_text(&mut self) -> Option<f64> {
        match self.byte()? {
            255 => Some(f64::NEG_INFINITY),
            254 => Some(f64::INFINITY),
            253 => None,
            length => std::str::from_utf8(self.take(length.into())?).ok()?.parse().ok(),
        }
    }

    fn quicklist(&mut self) -> Option<Vec<Vec<u8>>> {
        const PLAIN: usize = 1;
        let mut elements = Vec::new();
        for _ in 0..self.count()? {
            match self.count()? {
                PLAIN => elements.push(self.string()?),
                _ => elements.extend(listpack(&self.string()?, self.room)?),
            }
        }
        Some(elements)
    }
}

fn finished<'a>(view: impl View<'a>) -> Option<(Encoding, Value<'static>)> {
    let is_empty = view.is_empty();
    let (encoding, value) = view.into_value();
    (!is_empty).then(|| (encoding, value.into_owned()))
}

fn list(elements: &[Vec<u8>], hasher: Hasher) -> Option<(Encoding, Value<'static>)> {
    let mut list = List::of(List::NEW, Value::EMPTY, hasher);
    elements.iter().for_each(|element| list.push(End::Right, element));
    finished(list)
}

fn set(members: &[Vec<u8>], hasher: Hasher) -> Option<(Encoding, Value<'static>)> {
    let mut set = Set::of(Set::NEW, Value::EMPTY, hasher);
    let are_different = members.iter().all(|member| set.add(member));
    finished(set).filter(|_| are_different)
}

fn hash(words: &[Vec<u8>], hasher: Hasher) -> Option<(Encoding, Value<'static>)> {
    let mut hash = Hash::of(Hash::NEW, Value::EMPTY, hasher);
    let mut are_different = words.len().is_multiple_of(2);
    for pair in words.chunks_exact(2) {
        are_different &= hash.put(&pair[0], &pair[1]);
    }
    finished(hash).filter(|_| are_different)
}

/// A hash of fields, values, and the dates at which they expire, or 0.
fn expiring(
    fields: Vec<(Vec<u8>, Vec<u8>, u64)>,
    hasher: Hasher,
    clock: Clock,
) -> Option<(Encoding, Value<'static>)> {
    let mut hash = Hash::of(Hash::NEW, Value::EMPTY, hasher);
    let mut are_different = true;
    for (field, value, date) in &fields {
        are_different &= hash.put(field, value);
        if *date > Deadline::MAX_MS {
            return None;
        }
        if *date > 0 {
            hash.set_deadline(field, Some(clock.log_ms(*date)));
        }
    }
    finished(hash).filter(|_| are_different)
}

fn sorted_set(
    members: Vec<(Vec<u8>, f64)>,
    room: &Room,
    hasher: Hasher,
) -> Option<(Encoding, Value<'static>)> {
    // Each is in two trees.
    room.take(members.iter().map(|(name, _)| name.len()).sum())?;
    let mut names: Vec<&[u8]> = members.iter().map(|(name, _)| &name[..]).collect();
    names.sort_unstable();
    let are_different = names.windows(2).all(|pair| pair[0] != pair[1]);
    let are_numbers = members.iter().all(|(_, score)| !score.is_nan());
    finished(collected(members, hasher)).filter(|_| are_different && are_numbers)
}
