//! What keys hold.
//!
//! A small value is one piece of memory beside its key. A large one is in trees, whatever its type:
//! so a change costs the same in all of them, a copy costs nothing, and digest, size and position
//! are known without a look at the elements. Each type says in its own file what its elements are.

pub mod dump;
pub mod elements;
pub mod fields;
pub mod hash;
pub mod hyperloglog;
pub mod item;
pub mod list;
pub mod packed;
pub mod set;
pub mod sorted;
pub mod stream;
pub mod string;
pub mod tags;
pub mod tree;

use std::borrow::Cow;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use self::tree::{Sequence, Tree};
use crate::base::deadline::Clock;
use crate::base::placement::Hasher;
use crate::base::version::{Feature, Version};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    String,
    List,
    Set,
    SortedSet,
    Hash,
    Stream,
}

impl Kind {
    /// Where the order of the elements comes from, in this tree of a large value.
    pub const fn sequence(self, tree: usize) -> Sequence {
        match (self, tree) {
            (Self::String | Self::List, _) | (Self::Stream, stream::ENTRIES) => Sequence::Given,
            (Self::Set | Self::SortedSet | Self::Hash | Self::Stream, _) => Sequence::Sorted,
        }
    }

    /// The most trees that a large value has.
    pub const fn trees(self) -> usize {
        match self {
            Self::String | Self::List | Self::Set => 1,
            Self::SortedSet => 2,
            Self::Hash => 3,
            Self::Stream => 6,
        }
    }

    /// As `TYPE` says it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
        }
    }
}

/// How Redis would store a value. It affects only replies, but depends on history, so it is state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    String,
    /// A string that was changed in one place.
    EditedString,
    List,
    /// A set that has only ever had integers, and few.
    IntegerSet,
    SmallSet,
    Set,
    SmallSortedSet,
    SortedSet,
    SmallHash,
    Hash,
    Stream,
    /// A set whose members have [tags]. It exists from feature version 2 on.
    SharedSet,
}

impl Encoding {
    pub const ALL: [Self; 12] = [
        Self::String,
        Self::EditedString,
        Self::List,
        Self::IntegerSet,
        Self::SmallSet,
        Self::Set,
        Self::SmallSortedSet,
        Self::SortedSet,
        Self::SmallHash,
        Self::Hash,
        Self::Stream,
        Self::SharedSet,
    ];

    pub const fn kind(self) -> Kind {
        match self {
            Self::String | Self::EditedString => Kind::String,
            Self::List => Kind::List,
            Self::IntegerSet | Self::SmallSet | Self::Set | Self::SharedSet => Kind::Set,
            Self::SmallSortedSet | Self::SortedSet => Kind::SortedSet,
            Self::SmallHash | Self::Hash => Kind::Hash,
            Self::Stream => Kind::Stream,
        }
    }

    /// The number that stands for it in items.
    pub const fn number(self) -> u8 {
        self as u8
    }

    pub(crate) fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

/// How small values are stored. The digest depends on that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// A hash, set or sorted set stays packed up to 1 KiB.
    Few,
    /// Also 4 KiB of at most 128 members, which would take several times as much in trees. New
    /// sets of integers keep them as numbers, new streams have compact entries, and a hash stays
    /// packed while few fields expire.
    Many,
}

impl Packing {
    pub const fn at(version: Version) -> Self {
        if version.has(Feature::CompactValues) { Self::Many } else { Self::Few }
    }

    /// Whether so many bytes and members are packed.
    pub fn holds(self, bytes: u64, members: impl FnOnce() -> u64) -> bool {
        bytes <= elements::PACKED_MAX as u64
            || (self == Self::Many && bytes <= 4096 && members() <= 128)
    }
}

/// What commands of one type see of a value.
pub trait View<'a>: Sized {
    /// What a new value begins as.
    const NEW: Encoding;

    fn of(encoding: Encoding, value: Value<'a>, hasher: Hasher) -> Self;

    fn into_value(self) -> (Encoding, Value<'a>);

    /// The same as it is when the log shows this time.
    #[must_use]
    fn at(self, _log: Clock) -> Self {
        self
    }

    /// The same with this rule for its changes.
    #[must_use]
    fn packed(self, _packing: Packing) -> Self {
        self
    }

    /// Whether nothing is left, so that the key goes.
    fn is_empty(&self) -> bool;
}

/// A value, borrowed from where it is or owned.
#[derive(Clone, Debug)]
pub enum Value<'a> {
    /// A small one: the bytes of a string, or elements that are [packed].
    Packed(Cow<'a, [u8]>),
    /// A large one.
    Trees(Cow<'a, [Tree]>),
}

impl Value<'_> {
    pub const EMPTY: Value<'static> = Value::Packed(Cow::Borrowed(&[]));

    /// Depends on what the value is, and never on the shape of its trees.
    pub fn digest(&self) -> u64 {
        match self {
            Self::Packed(bytes) => xxh3_64(bytes),
            Self::Trees(trees) => trees.iter().fold(LARGE, |above, tree| {
                let summary = tree.summary();
                xxh3_64_with_seed(&summary.digest.to_le_bytes(), above ^ summary.count)
            }),
        }
    }

    /// The bytes of its elements.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Packed(bytes) => bytes.len(),
            Self::Trees(trees) => {
                let bytes: u64 = trees.iter().map(|tree| tree.summary().bytes).sum();
                usize::try_from(bytes).expect("a value fits into memory")
            }
        }
    }

    /// The bytes of those elements that are long; all of them if it is small.
    #[inline]
    pub fn long_bytes(&self) -> u64 {
        match self {
            Self::Packed(bytes) => bytes.len() as u64,
            Self::Trees(trees) => trees.iter().map(|tree| tree.summary().long_bytes).sum(),
        }
    }

    pub fn into_owned(self) -> Value<'static> {
        match self {
            Self::Packed(bytes) => Value::Packed(Cow::Owned(bytes.into_owned())),
            Self::Trees(trees) => Value::Trees(Cow::Owned(trees.into_owned())),
        }
    }
}

/// Tells the digest of a large value from that of a small one.
const LARGE: u64 = 0x6c61_7267_6576_616c;
