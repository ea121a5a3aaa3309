//! Lua values and strings.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

/// The index of an object among those of its type, stored as an `f64`: see [`Value`].
#[derive(Clone, Copy, Default, Debug)]
pub struct Id(f64);

impl Id {
    pub(crate) const fn at(place: usize) -> Self {
        Self(f64::from_bits(place as u64))
    }

    #[expect(clippy::cast_possible_truncation, reason = "it was one before")]
    pub(crate) const fn place(self) -> usize {
        self.0.to_bits() as usize
    }
}

impl PartialEq for Id {
    fn eq(&self, other: &Self) -> bool {
        self.place() == other.place()
    }
}

/// A value of Lua. Two strings may be equal though their ids are not.
///
/// Whatever a variant holds is an `f64`, so that the compiler keeps a value in two registers. If
/// not, it writes the parts and reads the whole, and the processor stalls for each copy.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
#[expect(missing_docs, reason = "the other variants are the values and types of their names")]
pub enum Value {
    #[default]
    Nil,
    False,
    True,
    Number(f64),
    String(Id),
    Table(Id),
    Function(Id),
    Thread(Id),
    /// `cjson.null`
    Null,
    /// Where a local variable is once a closure has captured it. Scripts never see that.
    Cell(Id),
}

impl Value {
    /// `true` or `false`.
    pub const fn boolean(truth: bool) -> Self {
        if truth { Self::True } else { Self::False }
    }

    /// A length or an index as a number.
    pub const fn count(count: usize) -> Self {
        Self::Number(count as f64)
    }

    /// Whether it is `nil`.
    pub const fn is_nil(self) -> bool {
        matches!(self, Self::Nil)
    }

    /// Whether it is neither `nil` nor `false`.
    pub const fn is_true(self) -> bool {
        !matches!(self, Self::Nil | Self::False)
    }

    /// As `type` says it.
    pub(crate) const fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::False | Self::True => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Function(_) => "function",
            Self::Thread(_) => "thread",
            Self::Null | Self::Cell(_) => "userdata",
        }
    }

    /// The result of `tostring` for a value that is neither a number nor a string.
    pub fn describe(self) -> String {
        match self {
            Self::False | Self::True => self.is_true().to_string(),
            Self::Table(id) | Self::Function(id) | Self::Thread(id) => {
                format!("{}: {:#010x}", self.type_name(), id.place())
            }
            Self::Null => "userdata: (nil)".to_owned(),
            Self::Nil | Self::Number(_) | Self::String(_) | Self::Cell(_) => {
                self.type_name().to_owned()
            }
        }
    }
}

/// The bytes of a string, with their hash.
#[derive(Clone, Default, Debug)]
pub(crate) struct Text {
    pub(crate) bytes: Bytes,
    pub(crate) hash: u64,
}

impl Text {
    pub(crate) fn new(bytes: &[u8]) -> Self {
        Self { bytes: bytes.into(), hash: xxh3_64(bytes) }
    }

    /// The same in the place of an empty one, which saves a copy.
    #[inline]
    pub(crate) fn fill(&mut self, bytes: &[u8]) {
        self.bytes.fill(bytes);
        self.hash = xxh3_64(bytes);
    }
}

/// The bytes of a string. Cheap to clone: short ones are inline, long ones are shared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Bytes {
    /// A short string.
    Few {
        /// The string, padded with zeros.
        bytes: [u8; FEW],
        /// Its length.
        length: u32,
    },
    /// A long string.
    Shared(Arc<[u8]>),
}

impl Default for Bytes {
    fn default() -> Self {
        Self::Few { bytes: [0; FEW], length: 0 }
    }
}

impl Bytes {
    /// Sets the content of an empty string.
    #[inline]
    fn fill(&mut self, given: &[u8]) {
        match (&mut *self, u32::try_from(given.len())) {
            (Self::Few { bytes, length }, Ok(count)) if given.len() <= FEW => {
                bytes[..given.len()].copy_from_slice(given);
                *length = count;
            }
            _ => *self = Self::Shared(given.into()),
        }
    }
}

impl From<&[u8]> for Bytes {
    fn from(given: &[u8]) -> Self {
        let mut bytes = Self::default();
        bytes.fill(given);
        bytes
    }
}

impl Deref for Bytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Few { bytes, length } => &bytes[..*length as usize],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Bytes {
    fn borrow(&self) -> &[u8] {
        self
    }
}

/// Enough for most keys, and for the random values by which libraries know their locks.
const FEW: usize = 40;
