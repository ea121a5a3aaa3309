//! What the node answers.

use bytes::Bytes;

use crate::problem::Problem;

/// A RESP3 reply, nested at most [`REPLY_DEPTH_MAX`](crate::limits::REPLY_DEPTH_MAX) deep.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// No value.
    Null,
    /// A short text such as `OK`.
    Status(String),
    /// An error, without its `-`.
    Error(String),
    /// A whole number.
    Integer(i64),
    /// A floating point number.
    Double(f64),
    /// True or false.
    Boolean(bool),
    /// A string of any bytes. A verbatim text and a big number are one too.
    Bulk(Bytes),
    /// A list or a set.
    Array(Vec<Self>),
    /// Pairs in the order in which they were sent.
    Map(Vec<(Self, Self)>),
}

impl Reply {
    /// The reply, unless it is an error.
    ///
    /// # Errors
    /// The error as a response.
    pub fn into_result(self) -> Result<Self, Problem> {
        if let Self::Error(text) = &self { Err(Problem::from_reply(text)) } else { Ok(self) }
    }

    /// The elements of a list.
    #[must_use]
    pub fn into_array(self) -> Option<Vec<Self>> {
        if let Self::Array(elements) = self { Some(elements) } else { None }
    }

    /// The bytes of a string.
    #[must_use]
    pub fn into_bytes(self) -> Option<Bytes> {
        if let Self::Bulk(bytes) = self { Some(bytes) } else { None }
    }

    /// Whether there is no value.
    #[must_use]
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The bytes of a string or a status.
    #[must_use]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        if let Self::Status(text) = self {
            return Some(text.as_bytes());
        }
        if let Self::Bulk(bytes) = self { Some(bytes) } else { None }
    }

    /// The same, if they are UTF-8.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        str::from_utf8(self.as_bytes()?).ok()
    }

    /// A whole number.
    #[must_use]
    pub const fn as_integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    /// The elements of a list.
    #[must_use]
    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(elements) = self { Some(elements) } else { None }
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
