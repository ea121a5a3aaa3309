//! One key with its value and deadline.
//!
//! A small one is a single piece of memory:
//!
//! ```text
//! | value | key | deadline (8 bytes, volatile only) | length of the key (1 or 4) | flags (1) |
//! flags: bits 0..4 encoding, 4 the nodes of its trees are counted, 5 the length has 4 bytes,
//!        6 pinned, 7 there is a deadline
//! deadline: milliseconds; bit 63 set for a date (`deadline.rs`); all little-endian
//! ```
//!
//! The value comes first, so that it is changed where it is.
//! These bytes also stand in snapshots, so their layout is part of that format.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::deadline::{Clock, Deadline};
use crate::base::limits::SHORT_VALUE;
use crate::base::placement::ODD;
use crate::base::prefetch::{self, Ends};
use crate::value::tree::Tree;
use crate::value::{Encoding, Kind, Value, hash};

/// A key, its value and perhaps its deadline.
#[derive(Clone, Debug)]
pub enum Item {
    Small(Box<[u8]>),
    Large(Box<Large>),
}

/// The roots of its trees have their own block, which a command edits without moving them.
#[derive(Clone, Debug)]
pub struct Large {
    /// As a small item would be with this key, encoding and deadline, and an empty value.
    head: SmallVec<[u8; HEAD_INLINE]>,
    pub trees: Box<[Tree]>,
    /// The last snapshot known to have the old version. Saves a lookup; not part of the state.
    kept_for: u64,
}

impl Large {
    /// A small item that has this value instead.
    pub fn with_value(&self, value: &[u8]) -> Box<[u8]> {
        [value, &self.head].concat().into_boxed_slice()
    }

    /// What it takes beyond its head.
    #[inline(never)]
    fn footprint(&self) -> u64 {
        let flags = flags(&self.head);
        if flags & COUNTS_NODES == 0 {
            return LARGE_WITH_ROOTS + self.trees.iter().map(Tree::footprint).sum::<u64>();
        }
        self.trees
            .iter()
            .fold(LARGE, |sum, tree| sum + ROOT + tree.footprint() + tree.nodes_footprint())
    }

    /// As [`Item::prefetch`], from the roots of its trees on.
    fn prefetch_trees(&self, kind: Kind, depth: usize, ends: Ends) -> bool {
        if let (Kind::List | Kind::Stream, [queue, others @ ..]) = (kind, &*self.trees) {
            others.iter().filter(|_| depth == 0).for_each(|tree| tree.prefetch(false));
            return queue.prefetch_ends(depth, ends);
        }
        self.trees.iter().for_each(|tree| tree.prefetch(depth > 0));
        depth == 0
    }
}

/// What must be known of a small item to replace it: a backend on disk need not read its value.
#[derive(Debug)]
pub struct Stub {
    /// The item with an empty value.
    pub item: Item,
    /// Of all bytes of the real item.
    pub checksum: u64,
    /// Bytes of the real value.
    pub length: u32,
}

impl Stub {
    /// As [`Item::digest`] of the real item.
    pub const fn digest(&self, db: usize) -> u64 {
        digest_in(db, self.checksum)
    }

    /// As [`Item::footprint`] of the real item.
    pub fn footprint(&self) -> u64 {
        self.item.head_footprint(self.length as usize)
    }
}

// Tables of keys have one place for each.
const _: () = assert!(size_of::<Item>() == 2 * size_of::<usize>());

impl Item {
    pub fn new(
        key: &[u8],
        encoding: Encoding,
        value: Value<'_>,
        deadline: Option<Deadline>,
    ) -> Self {
        match value {
            Value::Packed(value) => Self::Small(packed(key, encoding, value, deadline)),
            Value::Trees(trees) => Self::Large(Box::new(Large {
                head: packed(key, encoding, NOTHING, deadline)[..].into(),
                trees: trees.into_owned().into(),
                kept_for: 0,
            })),
        }
    }

    pub fn named(key: &[u8]) -> Self {
        Self::Small(packed(key, Encoding::String, NOTHING, None))
    }

    /// Takes a small item out of a snapshot; `None` if its parts do not fit into the bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        key_of(bytes)?;
        Encoding::from_number(flags(bytes) & ENCODING)?;
        Some(Self::Small(bytes.into()))
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        key_of(self.head()).expect(WHOLE)
    }

    #[inline]
    pub fn encoding(&self) -> Encoding {
        Encoding::from_number(flags(self.head()) & ENCODING).expect("an item has an encoding")
    }

    /// Whether it may be a lock, and so is never evicted.
    #[inline]
    pub fn is_pinned(&self) -> bool {
        flags(self.head()) & PINNED != 0
    }

    /// Whether eviction must pass it by.
    pub fn is_protected(&self) -> bool {
        self.is_pinned() || self.is_feed()
    }

    pub fn set_pinned(&mut self, is_pinned: bool) {
        let flags = self.flags_mut();
        *flags = if is_pinned { *flags | PINNED } else { *flags & !PINNED };
    }

    /// Whether its [footprint](Self::footprint) includes the nodes of its trees. Items that were
    /// made before `Feature::CompactValues` count little more than elements.
    #[inline]
    pub fn counts_nodes(&self) -> bool {
        flags(self.head()) & COUNTS_NODES != 0
    }

    #[inline]
    pub fn count_nodes(&mut self) {
        *self.flags_mut() |= COUNTS_NODES;
    }

    /// Whether a string, or one element above a kilobyte, may exceed [`SHORT_VALUE`] bytes.
    pub fn is_long(&self) -> bool {
        self.value().long_bytes() > SHORT_VALUE as u64
    }

    /// Whether it is known that the image with this number has what its key was.
    pub fn is_kept_for(&self, image: u64) -> bool {
        matches!(self, Self::Large(large) if large.kept_for == image)
    }

    pub fn note_kept_for(&mut self, image: u64) {
        if let Self::Large(large) = self {
            large.kept_for = image;
        }
    }

    #[inline]
    pub fn kind(&self) -> Kind {
        self.encoding().kind()
    }

    #[inline]
    pub fn value(&self) -> Value<'_> {
        match self {
            Self::Small(bytes) => Value::Packed(Cow::Borrowed(&bytes[..value_end(bytes)])),
            Self::Large(large) => Value::Trees(Cow::Borrowed(&large.trees)),
        }
    }

    /// The bytes of a small value, to be overwritten.
    #[inline]
    pub fn packed_value_mut(&mut self) -> Option<&mut [u8]> {
        let Self::Small(bytes) = self else { return None };
        let end = value_end(bytes);
        Some(&mut bytes[..end])
    }

    #[inline]
    pub fn deadline(&self) -> Option<Deadline> {
        let head = self.head();
        if !self.is_volatile() {
            return None;
        }
        head[..trailer_start(head)].last_chunk().copied().map(Deadline::from_bytes)
    }

    /// When the first field of a hash expires by log time, and when the first does by date. Which
    /// of the two is earlier changes with the wall clocks.
    #[inline]
    pub fn first_field_deadlines(&self) -> [Option<Deadline>; 2] {
        if self.has_field_deadlines() { hash::first_deadlines(self.value()) } else { [None; 2] }
    }

    /// Whether it is a hash with a field that expires.
    #[inline]
    pub fn has_field_deadlines(&self) -> bool {
        const SMALL: u8 = Encoding::SmallHash.number();
        const OTHER: u8 = Encoding::Hash.number();
        let is_hash =
            |head: &[u8]| head.last().is_some_and(|it| matches!(it & ENCODING, SMALL | OTHER));
        match self {
            Self::Small(bytes) => is_hash(bytes) && has_times(bytes),
            Self::Large(large) => large.trees.len() == Kind::Hash.trees() && is_hash(&large.head),
        }
    }

    /// Whether all fields of a hash are due, so that the key is absent.
    #[inline]
    pub fn is_over(&self, log: Clock) -> bool {
        self.has_field_deadlines() && hash::is_over(self.value(), log)
    }

    /// Whether the key has expired at this time.
    #[inline(always)]
    pub fn is_due(&self, log: Clock) -> bool {
        self.deadline().is_some_and(|deadline| log.is_due(deadline)) || self.is_over(log)
    }

    /// The item without its value if that is large.
    #[inline]
    pub fn head(&self) -> &[u8] {
        match self {
            Self::Small(bytes) => bytes,
            Self::Large(large) => &large.head,
        }
    }

    /// Overwrites a small value in place if encoding and size are equal. Returns whether it did.
    #[inline]
    pub fn overwrite(
        &mut self,
        encoding: Encoding,
        value: &Value<'_>,
        deadline: Option<Deadline>,
    ) -> bool {
        let is_volatile = self.is_volatile();
        let (Self::Small(bytes), Value::Packed(value)) = (self, value) else { return false };
        let fits = value_end(bytes) == value.len()
            && is_volatile == deadline.is_some()
            && flags(bytes) & ENCODING == encoding.number();
        if fits {
            bytes[..value.len()].copy_from_slice(value);
            write_deadline(bytes, deadline);
        }
        fits
    }

    /// The value of an item with this key that is to be made: the rest of it will have room.
    pub fn new_value(key: &[u8]) -> Value<'static> {
        Value::Packed(Cow::Owned(Vec::with_capacity(trailer_length(0) + key.len())))
    }

    /// Takes the value out. The item is invalid until the value is [put back](Self::set_value).
    #[inline]
    pub fn take_value(&mut self) -> Value<'static> {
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
    pub fn set_value(
        &mut self,
        key: &[u8],
        encoding: Encoding,
        value: Value<'static>,
        deadline: Option<Deadline>,
    ) {
        match (&mut *self, value) {
            (Self::Large(large), Value::Trees(trees))
                if flags(&large.head) & ENCODING == encoding.number() =>
            {
                large.trees = trees.into_owned().into();
            }
            (_, value) => *self = Self::new(key, encoding, value, deadline),
        }
    }

    /// Changes the deadline; moves a small value only when a deadline comes or goes.
    pub fn set_deadline(&mut self, deadline: Option<Deadline>) {
        let (end, flags) = (trailer_start(self.head()), flags(self.head()));
        if self.is_volatile() != deadline.is_some() {
            let mut bytes = match self {
                Self::Small(bytes) => std::mem::take(bytes).into_vec(),
                Self::Large(large) => large.head.to_vec(),
            };
            let room = deadline_length(!flags);
            bytes.reserve_exact(room);
            bytes.splice(end - deadline_length(flags)..end, std::iter::repeat_n(0, room));
            *bytes.last_mut().expect(WHOLE) ^= VOLATILE;
            match self {
                Self::Small(old) => *old = bytes.into_boxed_slice(),
                Self::Large(large) => large.head = bytes[..].into(),
            }
        }
        write_deadline(self.head_mut(), deadline);
    }

    /// The same item with a value in these trees.
    pub fn with_trees(&self, trees: Vec<Tree>) -> Self {
        let value = Value::Trees(trees.into());
        let mut item = Self::new(self.key(), self.encoding(), value, self.deadline());
        *item.flags_mut() |= flags(self.head()) & CARRIED;
        item
    }

    pub fn trees(&self) -> &[Tree] {
        if let Self::Large(large) = self { &large.trees } else { &[] }
    }

    pub fn renamed(mut self, key: &[u8]) -> Self {
        let (encoding, deadline, old) = (self.encoding(), self.deadline(), flags(self.head()));
        match &mut self {
            Self::Small(_) => self = Self::new(key, encoding, self.value(), deadline),
            Self::Large(large) => large.head = packed(key, encoding, NOTHING, deadline)[..].into(),
        }
        *self.flags_mut() |= old & CARRIED;
        self
    }

    /// What the item takes in memory, and its share of the tables: the same everywhere.
    #[inline]
    pub fn footprint(&self) -> u64 {
        let outside = match self {
            Self::Small(_) if self.has_field_deadlines() => DEADLINE_PLACE as u64,
            Self::Small(_) => 0,
            Self::Large(large) => large.footprint(),
        };
        outside + self.head_footprint(0)
    }

    /// What its head would take with so many bytes more.
    #[inline(always)]
    pub fn head_footprint(&self, more: usize) -> u64 {
        let block = (self.head().len() + more + BLOCK_HEADER).next_multiple_of(BLOCK_UNIT);
        (block + PLACE + if self.is_volatile() { DEADLINE_PLACE } else { 0 }) as u64
    }

    /// What stands for it, if it is small.
    pub fn stub(&self) -> Option<Stub> {
        let Self::Small(bytes) = self else { return None };
        let (value, rest) = bytes.split_at(value_end(bytes));
        let length = u32::try_from(value.len()).ok()?;
        Some(Stub { item: Self::Small(rest.into()), checksum: xxh3_64(bytes), length })
    }

    /// What the item adds to the digest of database `db`, computed from nothing but what it is.
    pub fn digest(&self, db: usize) -> u64 {
        match self {
            Self::Small(bytes) => Self::small_digest(bytes, db),
            Self::Large(large) => digest_in(db, xxh3_64(&large.head) ^ self.value().digest()),
        }
    }

    /// The same for a small item with these bytes.
    #[inline]
    pub fn small_digest(bytes: &[u8], db: usize) -> u64 {
        digest_in(db, xxh3_64(bytes))
    }

    /// Prefetches one more pointer with each `depth`. Returns whether there is more to fetch.
    #[inline(always)]
    pub fn prefetch(&self, depth: usize, ends: Ends) -> bool {
        let Self::Large(large) = self else {
            prefetch::all(self.head());
            return false;
        };
        match depth {
            0 => {
                prefetch::one(&large.head);
                prefetch::one(&large.trees);
            }
            1 => {
                prefetch::all(&large.head);
                large.trees.iter().for_each(prefetch::one);
            }
            _ => return large.prefetch_trees(self.kind(), depth - 2, ends),
        }
        true
    }

    /// The same for no more than its key, as a rule.
    #[inline]
    pub(crate) fn prefetch_key(&self) {
        match self {
            Self::Small(bytes) => prefetch::all(&bytes[bytes.len().saturating_sub(HEAD_INLINE)..]),
            Self::Large(large) => prefetch::one(&large.head),
        }
    }

    #[inline]
    fn is_volatile(&self) -> bool {
        flags(self.head()) & VOLATILE != 0
    }

    #[inline]
    fn flags_mut(&mut self) -> &mut u8 {
        self.head_mut().last_mut().expect(WHOLE)
    }

    fn head_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Small(bytes) => bytes,
            Self::Large(large) => &mut large.head,
        }
    }
}

/// Whether a small hash has deadlines. Inlined, it would slow down all other items.
#[inline(never)]
fn has_times(bytes: &[u8]) -> bool {
    bytes.starts_with(hash::times::MARK) && value_end(bytes) > 0
}

const fn digest_in(db: usize, checksum: u64) -> u64 {
    let mixed = checksum.wrapping_mul(ODD ^ ((db as u64) << 1));
    mixed ^ (mixed >> (u64::BITS / 2))
}

fn packed(
    key: &[u8],
    encoding: Encoding,
    value: Cow<'_, [u8]>,
    deadline: Option<Deadline>,
) -> Box<[u8]> {
    let key_length = u32::try_from(key.len()).expect("limits keep keys below 4 GiB");
    let flags = encoding.number()
        | if deadline.is_some() { VOLATILE } else { 0 }
        | if key_length > u8::MAX.into() { LONG_KEY } else { 0 };
    let length = value.len() + key.len() + deadline_length(flags) + trailer_length(flags);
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
    match u8::try_from(key_length) {
        Ok(short) => bytes.push(short),
        Err(_) => bytes.extend_from_slice(&key_length.to_le_bytes()),
    }
    bytes.push(flags);
    bytes.into_boxed_slice()
}

#[inline]
fn write_deadline(bytes: &mut [u8], deadline: Option<Deadline>) {
    if let Some(deadline) = deadline {
        let end = trailer_start(bytes);
        bytes[end - DEADLINE..end].copy_from_slice(&deadline.to_bytes());
    }
}

#[inline]
fn flags(bytes: &[u8]) -> u8 {
    *bytes.last().expect(WHOLE)
}

/// Bytes of the length of the key and of the flags.
#[inline]
const fn trailer_length(flags: u8) -> usize {
    1 + if flags & LONG_KEY != 0 { size_of::<u32>() } else { 1 }
}

#[inline]
fn trailer_start(bytes: &[u8]) -> usize {
    bytes.len() - trailer_length(flags(bytes))
}

#[inline]
const fn deadline_length(flags: u8) -> usize {
    if flags & VOLATILE != 0 { DEADLINE } else { 0 }
}

/// Where the value ends in the bytes of an item, and the key begins.
#[inline]
fn value_end(bytes: &[u8]) -> usize {
    key_range(bytes).expect(WHOLE).start
}

/// The key of an item in a snapshot; `None` if its parts do not fit into the bytes.
#[inline]
pub fn key_of(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(key_range(bytes)?)
}

#[inline]
fn key_range(bytes: &[u8]) -> Option<Range<usize>> {
    let (&flags, rest) = bytes.split_last()?;
    let (rest, length) = match flags & LONG_KEY {
        0 => rest.split_last().map(|(length, rest)| (rest, usize::from(*length)))?,
        _ => rest.split_last_chunk().map(|(rest, it)| (rest, u32::from_le_bytes(*it) as usize))?,
    };
    let end = rest.len().checked_sub(deadline_length(flags))?;
    Some(end.checked_sub(length)?..end)
}

const NOTHING: Cow<'_, [u8]> = Cow::Borrowed(&[]);
const DEADLINE: usize = 8;

/// A large item has room for so many bytes of its head.
const HEAD_INLINE: usize = 32;

const ENCODING: u8 = 0x0f;
const COUNTS_NODES: u8 = 1 << 4;
const LONG_KEY: u8 = 1 << 5;
const PINNED: u8 = 1 << 6;
const VOLATILE: u8 = 1 << 7;
/// The flags that follow from none of the other parts.
const CARRIED: u8 = COUNTS_NODES | PINNED;

const WHOLE: &str = "an item has all its parts";

/// Allocators note something with each block, and round it.
const BLOCK_HEADER: usize = 8;
const BLOCK_UNIT: usize = 16;
/// Bytes of an entry in the table of keys and in that of deadlines, at their average load.
const PLACE: usize = 28;
const DEADLINE_PLACE: usize = 24;
/// What belongs to a large value besides its trees.
const LARGE: u64 = 72;
/// The same for an item that does not count its nodes.
const LARGE_WITH_ROOTS: u64 = 256;
/// The root of a tree. All replicas must count the same, whatever their `size_of`.
const ROOT: u64 = 96;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::placement::Hasher;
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
        assert!(Item::from_bytes(&[b'k', 2, 0]).is_none());
        assert!(Item::from_bytes(&[b'k', 1, VOLATILE]).is_none());
        assert!(Item::from_bytes(&[b'k', 1, LONG_KEY]).is_none());
        assert!(Item::from_bytes(&[b'k', 1, ENCODING]).is_none(), "an encoding that nobody knows");
        assert!(Item::from_bytes(&[b'k', 1, 0]).is_some());
    }

    #[test]
    fn a_pin_stays_with_keys_of_any_length() {
        let mut item = item(b"k", b"v", None);
        let plain = item.digest(0);
        item.set_pinned(true);
        assert_ne!(item.digest(0), plain);
        for length in [255, 256, 0, 70_000] {
            let key = vec![b'k'; length];
            item = item.renamed(&key);
            for deadline in [Some(at(5)), None] {
                item.set_deadline(deadline);
                assert_eq!((item.key(), item.deadline()), (&key[..], deadline));
                assert!(item.is_pinned() && text(item.value()).is(b"v"));
            }
        }
    }
}
