//! The unit of a Yjs update: consecutive changes of one client, at one place in the document.
//!
//! Content stays the bytes that the client wrote. A decoded value would lose the order of its keys,
//! or the type of a number.

use super::encoding::{Fault, OBJECT, Reader, checked_json, write_count, write_number};

/// The first byte of a block has these flags, and the kind of its content.
const HAS_LEFT: u8 = 0x80;
const HAS_RIGHT: u8 = 0x40;
const HAS_KEY: u8 = 0x20;
const KIND: u8 = 0x1f;

const COLLECTED: u8 = 0;
const DELETED: u8 = 1;
const JSON: u8 = 2;
const BINARY: u8 = 3;
const TEXT: u8 = 4;
const EMBED: u8 = 5;
const FORMAT: u8 = 6;
const TYPE: u8 = 7;
const VALUES: u8 = 8;
const SUBDOCUMENT: u8 = 9;

/// In place of a block: changes that the update leaves out.
pub(super) const GAP: u8 = 10;

/// What Yjs puts in place of half of a surrogate pair.
const HALF: &str = "\u{fffd}";

/// One change: its author, and how many changes the author made before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Id {
    pub(super) client: u64,
    pub(super) clock: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Block<'a> {
    pub(super) id: Id,
    /// Its changes: at least one. Text counts in units of UTF-16.
    length: u32,
    place: Place<'a>,
    /// It is the value of a key in a map.
    has_key: bool,
    content: Content<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place<'a> {
    /// The type that had it is deleted.
    Nowhere,
    /// Its neighbours when it was inserted. There is at least one.
    Between { left: Option<Id>, right: Option<Id> },
    /// In an empty type. `encoded` names the type and the key. A root type has no `parent`.
    First { parent: Option<Id>, encoded: &'a [u8] },
}

#[derive(Clone, Copy, Debug)]
enum Content<'a> {
    Deleted,
    /// With half of a surrogate pair before and after it, or not.
    Text(bool, &'a str, bool),
    /// The kind, and one value for each change.
    Values(u8, &'a [u8]),
    /// The kind, and the bytes of a single change.
    Single(u8, &'a [u8]),
}

impl<'a> Block<'a> {
    /// Reads the block with this id and first byte. It refuses what would make Yjs throw in every
    /// client that loads the document.
    pub(super) fn read(id: Id, first: u8, reader: &mut Reader<'a>) -> Result<Self, Fault> {
        let place = match first & KIND {
            COLLECTED => Place::Nowhere,
            _ => Place::read(first, reader)?,
        };
        let (content, length) = Content::read(first & KIND, reader)?;
        let block = Self { id, length, place, has_key: first & HAS_KEY != 0, content };
        if length == 0 || id.clock.checked_add(length).is_none() {
            return Err("a block is empty or too long");
        } else if block.references().any(|it| it.client == id.client && it.clock >= id.clock) {
            return Err("an item refers to a later one of its own client");
        }
        Ok(block)
    }

    /// The clock after its last change.
    pub(super) const fn end(&self) -> u32 {
        self.id.clock + self.length
    }

    /// The changes that a document must have before it can take this block.
    pub(super) fn references(&self) -> impl Iterator<Item = Id> + use<> {
        let both = match self.place {
            Place::Nowhere => [None, None],
            Place::Between { left, right } => [left, right],
            Place::First { parent, .. } => [parent, None],
        };
        both.into_iter().flatten()
    }

    /// The change that made its type, unless it has neighbours or the type is a root.
    pub(super) const fn parent(&self) -> Option<Id> {
        if let Place::First { parent, .. } = self.place { parent } else { None }
    }

    pub(super) const fn has_content(&self) -> bool {
        !matches!(self.content, Content::Deleted)
    }

    pub(super) const fn has_place(&self) -> bool {
        !matches!(self.place, Place::Nowhere)
    }

    pub(super) const fn drop_content(&mut self) {
        self.content = Content::Deleted;
    }

    pub(super) const fn drop_place(&mut self) {
        (self.place, self.content) = (Place::Nowhere, Content::Deleted);
    }

    /// Removes and returns the changes before `clock`, which is inside the block.
    pub(super) fn split_off_before(&mut self, clock: u32) -> Self {
        assert!(self.id.clock < clock && clock < self.end(), "the clock is inside the block");
        let length = clock - self.id.clock;
        let front = Self { length, content: self.content.split_off_front(length), ..*self };
        (self.id.clock, self.length, self.place) =
            (clock, self.length - length, front.next_place());
        front
    }

    /// Whether one block can stand for this one and the `next` of its client.
    pub(super) fn joins(&self, next: &Self) -> bool {
        let is_alike = match (self.content, next.content) {
            (Content::Deleted, Content::Deleted) | (Content::Text(..), Content::Text(..)) => true,
            (Content::Values(a, _), Content::Values(b, _)) => a == b && !self.has_key,
            _ => false,
        };
        is_alike && self.end() == next.id.clock && next.place == self.next_place()
    }

    /// Writes one block for a `run` in which each [joins](Self::joins) the next.
    pub(super) fn write(run: &[Self], out: &mut Vec<u8>) {
        let (first, length) = (&run[0], run.iter().map(|it| it.length).sum::<u32>());
        let kind = match first.content {
            Content::Deleted => DELETED,
            Content::Text(..) => TEXT,
            Content::Values(kind, _) | Content::Single(kind, _) => kind,
        };
        first.place.write(kind | if first.has_key { HAS_KEY } else { 0 }, out);
        let pieces = run.iter().flat_map(|it| it.content.pieces());
        match first.content {
            Content::Deleted | Content::Values(..) => write_number(length, out),
            Content::Text(..) => write_count(pieces.clone().map(<[u8]>::len).sum(), out),
            Content::Single(..) => {}
        }
        pieces.for_each(|piece| out.extend_from_slice(piece));
    }

    /// The place of a change that continues it.
    const fn next_place(&self) -> Place<'a> {
        let left = Some(Id { client: self.id.client, clock: self.end() - 1 });
        match self.place {
            Place::Nowhere => Place::Nowhere,
            Place::Between { right, .. } => Place::Between { left, right },
            Place::First { .. } => Place::Between { left, right: None },
        }
    }
}

impl Id {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Fault> {
        Ok(Self { client: reader.number()?, clock: reader.clock()? })
    }
}

impl<'a> Place<'a> {
    fn read(first: u8, reader: &mut Reader<'a>) -> Result<Self, Fault> {
        let mut neighbour = |flag| (first & flag != 0).then(|| Id::read(reader)).transpose();
        let (left, right) = (neighbour(HAS_LEFT)?, neighbour(HAS_RIGHT)?);
        if left.or(right).is_some() {
            return Ok(Self::Between { left, right });
        }
        let start = *reader;
        let parent = match reader.number()? {
            0 => Some(Id::read(reader)?),
            1 => reader.text().map(|_| None)?,
            _ => return Err("an item has no parent"),
        };
        if first & HAS_KEY != 0 {
            reader.text()?;
        }
        Ok(Self::First { parent, encoded: reader.since(start) })
    }

    /// Writes the `first` byte of a block with its own flags added, and then the place.
    fn write(self, first: u8, out: &mut Vec<u8>) {
        match self {
            Self::Nowhere => out.push(COLLECTED),
            Self::Between { left, right } => {
                out.push(first | left.map_or(0, |_| HAS_LEFT) | right.map_or(0, |_| HAS_RIGHT));
                for Id { client, clock } in left.into_iter().chain(right) {
                    write_number(client, out);
                    write_number(clock, out);
                }
            }
            Self::First { encoded, .. } => {
                out.push(first);
                out.extend_from_slice(encoded);
            }
        }
    }
}

impl<'a> Content<'a> {
    /// The content of this kind, and the number of its changes.
    fn read(kind: u8, reader: &mut Reader<'a>) -> Result<(Self, u32), Fault> {
        let start = *reader;
        match kind {
            COLLECTED | DELETED => return Ok((Self::Deleted, reader.clock()?)),
            TEXT => {
                let text = reader.text()?;
                let length = text.encode_utf16().count().try_into().unwrap_or_default();
                return Ok((Self::Text(false, text, false), length));
            }
            JSON | VALUES => {
                let length = reader.clock()?;
                return Ok((Self::Values(kind, read_values(kind, length, reader)?), length));
            }
            BINARY => _ = reader.bytes()?,
            EMBED => _ = reader.json()?,
            FORMAT => _ = (reader.text()?, reader.json()?),
            // An XML element and a hook have a name.
            TYPE => match reader.number()? {
                3 | 5 => _ = reader.text()?,
                0..=6 => {}
                _ => return Err(UNKNOWN),
            },
            SUBDOCUMENT => match reader.text().map(|_| reader.0.first())? {
                Some(&OBJECT) => reader.skip_value()?,
                Some(_) | None => return Err("a subdocument has no options"),
            },
            _ => return Err(UNKNOWN),
        }
        Ok((Self::Single(kind, reader.since(start)), 1))
    }

    /// Removes and returns the content of the first `count` changes. Some must be left.
    fn split_off_front(&mut self, count: u32) -> Self {
        match self {
            Self::Deleted | Self::Single(..) => *self,
            Self::Values(kind, bytes) => {
                let mut reader = Reader(bytes);
                let front = read_values(*kind, count, &mut reader).expect("they were read before");
                *bytes = reader.0;
                Self::Values(*kind, front)
            }
            Self::Text(has_half, text, _) => {
                let (mut left, mut rest) = ((count - u32::from(*has_half)) as usize, text.chars());
                let (mut length, mut is_in_pair) = (0, false);
                while let Some(next) = (left > 0).then(|| rest.next()).flatten() {
                    is_in_pair = next.len_utf16() > left;
                    length += if is_in_pair { 0 } else { next.len_utf8() };
                    left = left.saturating_sub(next.len_utf16());
                }
                let front = Self::Text(*has_half, &text[..length], is_in_pair);
                (*has_half, *text) = (is_in_pair, rest.as_str());
                front
            }
        }
    }

    /// Its bytes, without a length before them.
    fn pieces(self) -> [&'a [u8]; 3] {
        let half = |is_there| if is_there { HALF.as_bytes() } else { &[] };
        match self {
            Self::Deleted => [&[]; 3],
            Self::Text(before, text, after) => [half(before), text.as_bytes(), half(after)],
            Self::Values(_, bytes) | Self::Single(_, bytes) => [bytes, &[], &[]],
        }
    }
}

/// The bytes of `count` values. Only the first versions of Yjs wrote them as JSON.
fn read_values<'a>(kind: u8, count: u32, reader: &mut Reader<'a>) -> Result<&'a [u8], Fault> {
    let start = *reader;
    for _ in 0..count {
        if kind == VALUES {
            reader.skip_value()?;
        } else if let Some(json) = Some(reader.text()?).filter(|it| *it != "undefined") {
            checked_json(json)?;
        }
    }
    Ok(reader.since(start))
}

const UNKNOWN: Fault = "an item has a content that Yjs 13 does not know";
