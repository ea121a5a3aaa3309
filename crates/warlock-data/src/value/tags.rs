//! The tags of a shared set, and the operations that name them.
//!
//! Every add gives its member a tag. An operation removes only the tags that its client has seen,
//! so a concurrent add survives it. A member stays while it has a tag.

use std::fmt;

use warlock_resp::decimal;
use wincode::{SchemaRead, SchemaWrite};

use crate::base::limits::MEMBER_TAGS_MAX;

/// Who makes operations. The id contains the date at which it expires, so the store can refuse a
/// client that it has forgotten.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, SchemaRead, SchemaWrite)]
pub struct ClientId {
    /// Milliseconds since the Unix epoch.
    pub expires_ms: u64,
    random: u64,
}

/// The add with this serial number of this client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Tag {
    pub client: ClientId,
    pub serial: u64,
}

/// Tags in the order of their clients, at most one of each.
#[derive(Clone, Default, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Tags(Vec<Tag>);

/// A change of a shared object. The order of the variants is part of the stored format.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum Operation {
    /// Replaces the tags that were seen by a new one.
    Add {
        member: Vec<u8>,
        seen: Tags,
    },
    Remove {
        member: Vec<u8>,
        seen: Tags,
    },
    Increment(i64),
}

impl ClientId {
    /// Stands for `SADD` and the other ordinary commands. Its serial numbers are log times.
    pub const STORE: Self = Self { expires_ms: 0, random: 0 };

    const STORE_NAME: &str = "store";

    /// Reads `store`, or 13 decimal digits, a hyphen and 16 hexadecimal digits in lower case. Ids
    /// thus have one spelling, and the same order as their texts.
    pub fn parse(text: &[u8]) -> Option<Self> {
        if text == Self::STORE_NAME.as_bytes() {
            return Some(Self::STORE);
        }
        let (date, random) = str::from_utf8(text).ok()?.split_once('-')?;
        let id =
            Self { expires_ms: date.parse().ok()?, random: u64::from_str_radix(random, 16).ok()? };
        (date.len() == 13 && id.to_string().as_bytes() == text).then_some(id)
    }

    pub const fn to_bytes(self) -> [u8; 16] {
        ((self.expires_ms as u128) << u64::BITS | self.random as u128).to_be_bytes()
    }

    /// The id at the start of `bytes`, and the rest.
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (expires_ms, rest) = split_number(bytes)?;
        let (random, rest) = split_number(rest)?;
        Some((Self { expires_ms, random }, rest))
    }
}

impl Tags {
    /// Reads `client:serial` with commas between them. `-` stands for no tag.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let parse = |word: &[u8]| {
            let (client, serial) = word.split_at(memchr::memchr(b':', word)?);
            let serial = u64::try_from(decimal::parse(&serial[1..])?).ok()?;
            Some(Tag { client: ClientId::parse(client)?, serial })
        };
        let words = text.split(|byte| *byte == b',').filter(|_| !matches!(text, b"" | b"-"));
        let mut tags: Vec<Tag> = words.map(parse).collect::<Option<_>>()?;
        tags.sort_by_key(|tag| tag.client);
        tags.is_sorted_by(|a, b| a.client < b.client).then_some(Self(tags))
    }

    /// Reads what [`Self::to_bytes`] has written.
    pub fn from_bytes(mut bytes: &[u8]) -> Self {
        let next = || {
            let (client, rest) = ClientId::split(bytes)?;
            let (serial, rest) = split_number(rest)?;
            bytes = rest;
            Some(Tag { client, serial })
        };
        Self(std::iter::from_fn(next).collect())
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let bytes = |tag: &Tag| tag.client.to_bytes().into_iter().chain(tag.serial.to_be_bytes());
        self.0.iter().flat_map(bytes).collect()
    }

    /// Adds a tag in place of the earlier one of its client. Beyond the limit, the oldest other
    /// client loses its tag.
    pub fn insert(&mut self, tag: Tag) {
        self.0.retain(|it| it.client != tag.client);
        if self.0.len() == MEMBER_TAGS_MAX {
            self.0.remove(0);
        }
        self.0.insert(self.0.partition_point(|it| it.client < tag.client), tag);
    }

    /// Removes the tags that were seen, and the earlier ones of the same clients.
    pub fn remove(&mut self, seen: &Self) {
        self.0.retain(|tag| seen.serial_of(tag.client).is_none_or(|serial| serial < tag.serial));
    }

    pub(crate) fn serial_of(&self, client: ClientId) -> Option<u64> {
        let place = self.0.binary_search_by_key(&client, |tag| tag.client).ok()?;
        Some(self.0[place].serial)
    }

    pub fn as_slice(&self) -> &[Tag] {
        &self.0
    }
}

impl Operation {
    /// The member and the tags that were seen, unless it is an increment.
    pub fn target(&self) -> Option<(&[u8], &Tags)> {
        match self {
            Self::Add { member, seen } | Self::Remove { member, seen } => Some((member, seen)),
            Self::Increment(_) => None,
        }
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self == Self::STORE {
            true => f.write_str(Self::STORE_NAME),
            false => write!(f, "{}-{:016x}", self.expires_ms, self.random),
        }
    }
}

impl fmt::Display for Tags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, rest)) = self.0.split_first() else { return f.write_str("-") };
        write!(f, "{}:{}", first.client, first.serial)?;
        rest.iter().try_for_each(|tag| write!(f, ",{}:{}", tag.client, tag.serial))
    }
}

/// The big-endian number at the start of `bytes`, and the rest.
pub fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (u64::from_be_bytes(*number), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: &str = "1800000000000-00000000000000ab";

    #[test]
    fn tags_have_one_spelling() {
        let text = format!("store:7,{CLIENT}:12");
        let tags = Tags::parse(format!("{CLIENT}:12,store:7").as_bytes()).unwrap();
        assert_eq!(tags.to_string(), text);
        assert_eq!(Tags::from_bytes(&tags.to_bytes()), tags);
        assert_eq!(Tags::parse(b""), Tags::parse(b"-"));
        let upper = CLIENT.to_uppercase() + ":1";
        for wrong in ["store", "store:-1", "store:1,store:2", "store:1,", "1-ab:1", &upper] {
            assert_eq!(Tags::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }

    #[test]
    fn the_newest_tag_always_has_room() {
        let tag = |random| Tag { client: ClientId { expires_ms: 1, random }, serial: 1 };
        let mut tags = Tags::default();
        (1..=MEMBER_TAGS_MAX as u64).chain([0]).for_each(|random| tags.insert(tag(random)));
        assert_eq!(tags.as_slice().len(), MEMBER_TAGS_MAX);
        assert_eq!(tags.as_slice()[..2], [tag(0), tag(2)]);
    }
}
