//! One key with its value and deadline.
//!
//! A small one is a single piece of memory:
//!
//! ```text
//! | value | key | deadline (8 bytes, volatile only) | trailer (4 bytes) |
//! trailer: bits 0..27 length of the key, 27..31 encoding, 31 set when there is a deadline
//! deadline: milliseconds; bit 63 set for a date (`deadline.rs`); all little-endian
//! ```
//!
//! The value comes first, so that it is changed where it is.
//! These bytes also stand in snapshots, so their layout is part of that format.

use std::borrow::Cow;

use xxhash_rust::xxh3::xxh3_64;

use crate::deadline::{Clock, Deadline};
use crate::placement::ODD;
use crate::prefetch;
use crate::value::tree::Tree;
use crate::value::{Encoding, Kind, Value, hash};

/// A key, its value and perhaps its deadline.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    Small(Box<[u8]>),
    Large(Box<Large>),
}

#[derive(Clone, Debug)]
pub(crate) struct Large {
    /// As a small item would be with this key, encoding and deadline, and an empty value.
    head: Box<[u8]>,
    pub(crate) trees: Box<[Tree]>,
}

impl Large {
    /// A small item that has this value instead.
    pub(crate) fn with_value(&self, value: &[u8]) -> Box<[u8]> {
        [value, &self.head].concat().into_boxed_slice()
    }
}

// Tables of keys have one place for each.
const _: () = assert!(size_of::<Item>() == 2 * size_of::<usize>());

impl Item {
    /// The item with this key and all that belongs to it.
    pub(crate) fn new(
        key: &[u8],
        encoding: Encoding,
        value: Value<'_>,
        deadline: Option<Deadline>,
    ) -> Self {
        match value {
            Value::Packed(value) => Self::Small(packed(key, encoding, value, deadline)),
            Value::Trees(trees) => Self::Large(Box::new(Large {
                head: packed(key, encoding, NOTHING, deadline),
                trees: trees.into_owned().into_boxed_slice(),
            })),
        }
    }

    /// An item with this key and nothing else.
    pub(crate) fn named(key: &[u8]) -> Self {
        Self::Small(packed(key, Encoding::String, NOTHING, None))
    }

    /// Takes a small item out of a snapshot; `None` if its parts do not fit into the bytes.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        key_of(bytes)?;
        Encoding::from_number(encoding_number(trailer_of(bytes)))?;
        Some(Self::Small(bytes.into()))
    }

    pub(crate) fn key(&self) -> &[u8] {
        let head = self.head();
        let trailer = trailer_of(head);
        let end = head.len() - TRAILER - deadline_length(trailer);
        &head[end - key_length(trailer)..end]
    }

    pub(crate) fn encoding(&self) -> Encoding {
        let number = encoding_number(trailer_of(self.head()));
        Encoding::from_number(number).expect("an item has an encoding")
    }

    pub(crate) fn kind(&self) -> Kind {
        self.encoding().kind()
    }

    pub(crate) fn value(&self) -> Value<'_> {
        match self {
            Self::Small(bytes) => Value::Packed(Cow::Borrowed(&bytes[..value_end(bytes)])),
            Self::Large(large) => Value::Trees(Cow::Borrowed(&large.trees)),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        let head = self.head();
        let bytes = head[..head.len() - TRAILER].last_chunk().filter(|_| self.is_volatile())?;
        Some(Deadline::from_bytes(*bytes))
    }

    /// When the first field of a hash expires, if any does.
    pub(crate) fn first_field_deadline(&self) -> Option<Deadline> {
        match self {
            Self::Large(large) if self.kind() == Kind::Hash => hash::first_deadline(&large.trees),
            Self::Small(_) | Self::Large(_) => None,
        }
    }

    /// Whether all fields of a hash are due, so that it is there for nobody.
    pub(crate) fn is_over(&self, log: Clock) -> bool {
        match self {
            Self::Large(large) if self.kind() == Kind::Hash => hash::is_over(&large.trees, log),
            Self::Small(_) | Self::Large(_) => false,
        }
    }

    /// Whether it is there for nobody any more when the log shows this time.
    pub(crate) fn is_due(&self, log: Clock) -> bool {
        self.deadline().is_some_and(|deadline| log.is_due(deadline)) || self.is_over(log)
    }

    /// The item without its value if that is large.
    pub(crate) fn head(&self) -> &[u8] {
        match self {
            Self::Small(bytes) => bytes,
            Self::Large(large) => &large.head,
        }
    }

    /// Writes a small value of the same encoding and deadline over the old one if both need the
    /// same space, and says whether it did.
    pub(crate) fn overwrite(
        &mut self,
        encoding: Encoding,
        value: &Value<'_>,
        deadline: Option<Deadline>,
    ) -> bool {
        let is_volatile = self.is_volatile();
        let (Self::Small(bytes), Value::Packed(value)) = (self, value) else { return false };
        let fits = value_end(bytes) == value.len()
            && is_volatile == deadline.is_some()
            && encoding_number(trailer_of(bytes)) == encoding.number();
        if fits {
            bytes[..value.len()].copy_from_slice(value);
            write_deadline(bytes, deadline);
        }
        fits
    }

    /// The value of an item with this key that is to be made: the rest of it will have room.
    pub(crate) fn new_value(key: &[u8]) -> Value<'static> {
        Value::Packed(Cow::Owned(Vec::with_capacity(TRAILER + key.len())))
    }

    /// Takes the value out, to be changed and [put back](Self::set_value). Until then this is no
    /// item.
    pub(crate) fn take_value(&mut self) -> Value<'static> {
        match self {
            // Its memory goes with it, and comes back.
            Self::Small(bytes) => {
                let end = value_end(bytes);
                let mut value = std::mem::take(bytes).into_vec();
                value.truncate(end);
                Value::Packed(Cow::Owned(value))
            }
            Self::Large(large) => {
                Value::Trees(Cow::Owned(std::mem::take(&mut large.trees).into_vec()))
            }
        }
    }

    /// Puts a value back, with the key and the deadline that the item had.
    pub(crate) fn set_value(
        &mut self,
        key: &[u8],
        encoding: Encoding,
        value: Value<'static>,
        deadline: Option<Deadline>,
    ) {
        match (&mut *self, value) {
            (Self::Large(large), Value::Trees(trees))
                if encoding_number(trailer_of(&large.head)) == encoding.number() =>
            {
                large.trees = trees.into_owned().into_boxed_slice();
            }
            (_, value) => *self = Self::new(key, encoding, value, deadline),
        }
    }

    /// Changes the deadline; moves a small value only when a deadline comes or goes.
    pub(crate) fn set_deadline(&mut self, deadline: Option<Deadline>) {
        let was_volatile = self.is_volatile();
        let head = match self {
            Self::Small(bytes) => bytes,
            Self::Large(large) => &mut large.head,
        };
        if was_volatile != deadline.is_some() {
            let trailer = trailer_of(head) ^ VOLATILE;
            let mut bytes = std::mem::take(head).into_vec();
            bytes.truncate(bytes.len() - TRAILER - deadline_length(!trailer));
            bytes.reserve_exact(deadline_length(trailer) + TRAILER);
            bytes.resize(bytes.len() + deadline_length(trailer), 0);
            bytes.extend_from_slice(&trailer.to_le_bytes());
            *head = bytes.into_boxed_slice();
        }
        write_deadline(head, deadline);
    }

    /// The same value and deadline under another key.
    pub(crate) fn renamed(mut self, key: &[u8]) -> Self {
        let (encoding, deadline) = (self.encoding(), self.deadline());
        match &mut self {
            Self::Small(_) => return Self::new(key, encoding, self.value(), deadline),
            Self::Large(large) => large.head = packed(key, encoding, NOTHING, deadline),
        }
        self
    }

    /// What the item takes in memory, and its share of the tables: the same everywhere.
    pub(crate) fn footprint(&self) -> u64 {
        let large = match self {
            Self::Small(_) => 0,
            Self::Large(_) => LARGE + self.value().footprint(),
        };
        let block = (self.head().len() + BLOCK_HEADER).next_multiple_of(BLOCK_UNIT);
        large + (block + PLACE + if self.is_volatile() { DEADLINE_PLACE } else { 0 }) as u64
    }

    /// What the item adds to the digest of database `db`, computed from nothing but what it is.
    pub(crate) fn digest(&self, db: usize) -> u64 {
        let contents = match self {
            Self::Small(bytes) => xxh3_64(bytes),
            Self::Large(large) => xxh3_64(&large.head) ^ self.value().digest(),
        };
        let mixed = contents.wrapping_mul(ODD ^ ((db as u64) << 1));
        mixed ^ (mixed >> (u64::BITS / 2))
    }

    /// Gets it on its way from memory, one place further with each `depth`. Says whether there is
    /// more to get.
    pub(crate) fn prefetch(&self, depth: usize) -> bool {
        match (self, depth) {
            (Self::Small(bytes), _) => prefetch::all(bytes),
            (Self::Large(large), 0) => prefetch::one(&**large),
            (Self::Large(large), 1) => {
                prefetch::all(&large.head);
                large.trees.iter().for_each(prefetch::one);
            }
            (Self::Large(large), _) => large.trees.iter().for_each(|it| it.prefetch(depth > 2)),
        }
        matches!(self, Self::Large(_)) && depth < 3
    }

    fn is_volatile(&self) -> bool {
        trailer_of(self.head()) & VOLATILE != 0
    }
}

fn packed(
    key: &[u8],
    encoding: Encoding,
    value: Cow<'_, [u8]>,
    deadline: Option<Deadline>,
) -> Box<[u8]> {
    let flag = if deadline.is_some() { VOLATILE } else { 0 };
    let length = TRAILER + key.len() + value.len() + deadline_length(flag);
    let key_length = u32::try_from(key.len()).expect(SHORT_KEYS);
    assert!(key_length <= KEY_LENGTH, "{SHORT_KEYS}");
    let trailer = (key_length | encoding.number() << ENCODING_SHIFT | flag).to_le_bytes();
    let mut bytes = match value {
        Cow::Borrowed(value) => {
            let mut bytes = Vec::with_capacity(length);
            bytes.extend_from_slice(value);
            bytes
        }
        Cow::Owned(mut value) => {
            value.reserve_exact(length - value.len());
            value
        }
    };
    bytes.extend_from_slice(key);
    if let Some(deadline) = deadline {
        bytes.extend_from_slice(&deadline.to_bytes());
    }
    bytes.extend_from_slice(&trailer);
    bytes.into_boxed_slice()
}

fn write_deadline(bytes: &mut [u8], deadline: Option<Deadline>) {
    if let Some(deadline) = deadline {
        let end = bytes.len() - TRAILER;
        bytes[end - DEADLINE..end].copy_from_slice(&deadline.to_bytes());
    }
}

fn trailer_of(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(*bytes.last_chunk::<TRAILER>().expect("an item has a trailer"))
}

const fn key_length(trailer: u32) -> usize {
    (trailer & KEY_LENGTH) as usize
}

const fn encoding_number(trailer: u32) -> u32 {
    (trailer & !VOLATILE) >> ENCODING_SHIFT
}

const fn deadline_length(trailer: u32) -> usize {
    if trailer & VOLATILE != 0 { DEADLINE } else { 0 }
}

/// Where the value ends in the bytes of an item, and the key begins.
fn value_end(bytes: &[u8]) -> usize {
    let trailer = trailer_of(bytes);
    bytes.len() - TRAILER - deadline_length(trailer) - key_length(trailer)
}

/// The key of an item in a snapshot; `None` if its parts do not fit into the bytes.
pub(crate) fn key_of(bytes: &[u8]) -> Option<&[u8]> {
    let (rest, trailer) = bytes.split_last_chunk::<TRAILER>()?;
    let trailer = u32::from_le_bytes(*trailer);
    let key_end = rest.len().checked_sub(deadline_length(trailer))?;
    key_end.checked_sub(key_length(trailer)).map(|start| &rest[start..key_end])
}

const NOTHING: Cow<'_, [u8]> = Cow::Borrowed(&[]);
const TRAILER: usize = 4;
const DEADLINE: usize = 8;
const ENCODING_SHIFT: u32 = 27;
const KEY_LENGTH: u32 = (1 << ENCODING_SHIFT) - 1;
const VOLATILE: u32 = 1 << 31;
const SHORT_KEYS: &str = "limits keep keys below 128 MiB";
/// Allocators note something with each block, and round it.
const BLOCK_HEADER: usize = 8;
const BLOCK_UNIT: usize = 16;
/// Bytes of a place in the tables of keys, and of one in those of deadlines, as full as they are on
/// average.
const PLACE: usize = 28;
const DEADLINE_PLACE: usize = 24;
/// What belongs to a large value besides its trees.
const LARGE: u64 = 160;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::Hasher;
    use crate::value::View;
    use crate::value::string::{Text, value_of};

    const fn at(ms: u64) -> Deadline {
        Deadline::from_bytes(ms.to_le_bytes())
    }

    fn item(key: &[u8], value: &[u8], deadline: Option<Deadline>) -> Item {
        Item::new(key, Encoding::String, value_of(value), deadline)
    }

    fn text(value: Value<'_>) -> Text<'_> {
        Text::of(Encoding::String, value, Hasher { seed: 1, shard_bits: 0 })
    }

    fn check(item: &Item, key: &[u8], value: &[u8], deadline: Option<Deadline>) {
        assert_eq!((item.key(), item.deadline(), item.kind()), (key, deadline, Kind::String));
        assert!(text(item.value()).is(value), "{} bytes", value.len());
        let same = self::item(key, value, deadline);
        assert_eq!((item.digest(1), item.footprint()), (same.digest(1), same.footprint()));
        assert_ne!(item.digest(1), item.digest(2));
    }

    #[test]
    fn all_parts_change_by_themselves() {
        for length in [0, 5, 16 * 1024, 100_000] {
            let value = vec![b'v'; length];
            for deadline in [None, Some(at(1_700_000_000_123))] {
                let mut item = item(b"key", &value, deadline);
                check(&item, b"key", &value, deadline);
                for deadline in [Some(at(5)), Some(at(6)), None, None, Some(at(u64::MAX))] {
                    item.set_deadline(deadline);
                    check(&item, b"key", &value, deadline);
                }
                item = item.renamed(b"another");
                check(&item, b"another", &value, Some(at(u64::MAX)));
                let mut text = text(item.take_value());
                text.write(length, b"!");
                item.set_value(
                    b"another",
                    Encoding::String,
                    text.into_value().1,
                    Some(at(u64::MAX)),
                );
                check(&item, b"another", &[&value[..], b"!"].concat(), Some(at(u64::MAX)));
            }
        }
    }

    #[test]
    fn only_a_value_of_the_same_length_is_written_in_place() {
        let mut item = item(b"k", b"one", None);
        let mut overwrite = |value: &'static [u8], deadline| {
            item.overwrite(Encoding::String, &value_of(value), deadline)
        };
        assert!(overwrite(b"two", None));
        assert!(!overwrite(b"four", None));
        assert!(!overwrite(b"six", Some(at(6))));
        check(&item, b"k", b"two", None);
        item.set_deadline(Some(at(1)));
        assert!(item.overwrite(Encoding::String, &value_of(b"six"), Some(at(6))));
        check(&item, b"k", b"six", Some(at(6)));
    }

    #[test]
    fn bytes_that_do_not_fit_are_refused() {
        assert!(Item::from_bytes(b"").is_none());
        assert!(Item::from_bytes(&[b'k', 2, 0, 0, 0]).is_none());
        assert!(Item::from_bytes(&[1, 2, 3, 0, 0, 0, 0x80]).is_none());
        assert!(
            Item::from_bytes(&[b'k', 1, 0, 0, 0x78]).is_none(),
            "an encoding that nobody knows"
        );
        assert!(Item::from_bytes(&[b'k', 1, 0, 0, 0]).is_some());
    }
}
