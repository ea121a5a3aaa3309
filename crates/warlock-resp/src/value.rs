//! Replies as a client sees them.

use alloc::string::String;
use alloc::vec::Vec;

/// A decoded reply of either protocol version.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// A short text such as `OK`. Bytes that are no UTF-8 are replaced.
    Simple(String),
    /// A refusal, starting with its code in capitals. Bytes that are no UTF-8 are replaced.
    Error(String),
    /// A signed integer.
    Integer(i64),
    /// A string of any bytes.
    Bulk(Vec<u8>),
    /// No value. RESP2 knows a null string and a null array; both read as this.
    Null,
    /// A list.
    Array(Vec<Self>),
    /// Pairs of key and value, in the order sent.
    Map(Vec<(Self, Self)>),
    /// Distinct values, in the order sent; duplicates are not removed.
    Set(Vec<Self>),
    /// A message that answers no request.
    Push(Vec<Self>),
    /// A floating point number.
    Double(f64),
    /// True or false.
    Boolean(bool),
    /// A text with its format.
    Verbatim {
        /// Three letters, such as `txt` or `mkd`.
        format: [u8; 3],
        /// The text itself.
        text: Vec<u8>,
    },
    /// An integer of any size in decimal. A script can send any text as one.
    BigNumber(String),
}

impl Value {
    /// Whether there is no value.
    #[must_use]
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The number in an integer.
    #[must_use]
    pub const fn as_integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    /// The bytes of a bulk string, a simple string, a verbatim text or a big number.
    #[must_use]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        if let Self::Bulk(bytes) | Self::Verbatim { text: bytes, .. } = self {
            return Some(bytes);
        }
        let (Self::Simple(text) | Self::BigNumber(text)) = self else { return None };
        Some(text.as_bytes())
    }

    /// The bytes of [`Self::as_bytes`], if they are UTF-8.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        str::from_utf8(self.as_bytes()?).ok()
    }

    /// Takes the bytes of a bulk string or a verbatim text.
    #[must_use]
    pub fn into_bytes<B: From<Vec<u8>>>(self) -> Option<B> {
        let (Self::Bulk(bytes) | Self::Verbatim { text: bytes, .. }) = self else { return None };
        Some(bytes.into())
    }

    /// The elements of a list, a set or a push.
    #[must_use]
    pub fn as_array(&self) -> Option<&[Self]> {
        let (Self::Array(all) | Self::Set(all) | Self::Push(all)) = self else { return None };
        Some(all)
    }

    /// Takes the elements of a list, a set or a push.
    #[must_use]
    pub fn into_array(self) -> Option<Vec<Self>> {
        let (Self::Array(all) | Self::Set(all) | Self::Push(all)) = self else { return None };
        Some(all)
    }

    /// The value under `name` in a map, or in a list of alternating names and values.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Self> {
        let is_named = |key: &Self| key.as_bytes() == Some(name.as_bytes());
        if let Self::Map(pairs) = self {
            return pairs.iter().find(|(key, _)| is_named(key)).map(|(_, value)| value);
        }
        self.as_array()?.chunks(2).find(|pair| is_named(&pair[0]))?.get(1)
    }
}
