//! What a watch reports, and where in a feed it is.

use std::fmt;
use std::str::FromStr;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use warlock_resp::Value;

use crate::error::Error;
use crate::reply::{FromValue, mismatch};

/// The bytes of a feed's name that a position does not show as they are.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// What [`Watcher::next`](crate::Watcher::next) returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// One key has changed.
    Change(Change),
    /// Any key may have changed. Discard what you know, and call
    /// [`Watcher::state`](crate::Watcher::state).
    Reset(Reset),
}

/// A change of one key. A command may make several: `SET` with a TTL gives `set` and `expire`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The key, with its prefix.
    pub key: Vec<u8>,
    /// What has become of it.
    pub kind: ChangeKind,
    /// The name of the change in keyspace notifications, such as `set` or `rename_from`.
    pub event: String,
    /// The new value of a string, if the feed has values. A string above 64 KiB needs
    /// [`with_values`](crate::Watch::with_values), and may be that of a later change, whose event
    /// follows.
    pub value: Option<Vec<u8>>,
    /// The slot of the log that made the change. A transaction or a script has one slot.
    pub slot: u64,
}

/// What has become of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ChangeKind {
    /// It was created, or its content has changed.
    Written,
    /// Its TTL was set or removed.
    Ttl,
    /// It was deleted, renamed or moved to another database.
    Deleted,
    /// It has expired.
    Expired,
    /// It was evicted to free memory.
    Evicted,
}

/// Why a watch cannot tell which keys have changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reset {
    /// The database was flushed, or swapped with another.
    Flushed,
    /// The changes after the position are gone: the feed was trimmed or dropped, or the cluster was
    /// restored from an older backup. The watch goes on from the present.
    PositionGone,
}

/// A place in a feed. It is the same on every node.
///
/// To save it, use its text, `ID@FEED`, and [`str::parse`]. The id of an entry alone will do where
/// only one feed covers the prefix. The id `0` is the place before the oldest change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Position {
    pub(super) feed: Option<Vec<u8>>,
    pub(super) id: Id,
}

/// The id of an entry. The numbers of a feed's entries are consecutive, and a later feed with the
/// same name leaves one out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Id {
    ms: u64,
    pub(super) number: u64,
}

impl Event {
    /// Reads the fields of an entry.
    pub(super) fn read(words: Vec<Vec<u8>>) -> Result<Self, Error> {
        let mut words = words.into_iter();
        let mut fields = Vec::from_iter(std::iter::from_fn(|| words.next().zip(words.next())));
        let mut take = |name: &str| {
            let place = fields.iter().position(|(field, _)| field == name.as_bytes())?;
            Some(fields.swap_remove(place).1)
        };
        let (Some(key), Some(event), Some(slot)) = (take("key"), take("event"), take("slot"))
        else {
            return Err(mismatch("an entry of a feed"));
        };
        let event = String::from_value(Value::Bulk(event))?;
        let kind = match event.as_str() {
            "reset" => return Ok(Self::Reset(Reset::Flushed)),
            "expire" | "persist" => ChangeKind::Ttl,
            "del" | "rename_from" | "move_from" => ChangeKind::Deleted,
            "expired" => ChangeKind::Expired,
            "evicted" => ChangeKind::Evicted,
            _ => ChangeKind::Written,
        };
        let slot = u64::from_value(Value::Bulk(slot))?;
        Ok(Self::Change(Change { key, kind, event, value: take("value"), slot }))
    }
}

impl ChangeKind {
    /// Whether the key is gone.
    #[must_use]
    pub const fn is_removal(self) -> bool {
        matches!(self, Self::Deleted | Self::Expired | Self::Evicted)
    }
}

impl Position {
    /// The place before the oldest change that the feed has kept.
    pub const OLDEST: Self = Self { feed: None, id: Id::OLDEST };

    /// The id of the entry before this place, as `XREAD` takes it.
    #[must_use]
    pub fn id(&self) -> String {
        self.id.to_string()
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)?;
        self.feed.iter().try_for_each(|feed| write!(f, "@{}", percent_encode(feed, ESCAPED)))
    }
}

impl FromStr for Position {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        let (id, feed) = text.split_once('@').map_or((text, None), |(id, feed)| (id, Some(feed)));
        let id = Id::parse(id).ok_or(Error::Usage(
            "a position is 0, or an id such as 1798250000000-7, perhaps with @FEED behind it",
        ))?;
        Ok(Self { feed: feed.map(|feed| percent_decode_str(feed).collect()), id })
    }
}

impl Id {
    pub(super) const OLDEST: Self = Self { ms: 0, number: 0 };

    fn parse(text: &str) -> Option<Self> {
        let (ms, number) = if text == "0" { ("0", "0") } else { text.split_once('-')? };
        Some(Self { ms: ms.parse().ok()?, number: number.parse().ok()? })
    }

    /// Whether no entry is missing between `before` and this one.
    pub(super) fn follows(self, before: Self) -> bool {
        before == Self::OLDEST || before.number.checked_add(1) == Some(self.number)
    }

    /// The id after which `XREAD` finds this one first. No entry has the number 0.
    pub(super) const fn just_before(self) -> Self {
        Self { ms: self.ms, number: self.number.saturating_sub(1) }
    }

    pub(super) const fn is_at_most(self, other: Self) -> bool {
        self.ms <= other.ms && self.number <= other.number
    }
}

impl FromValue for Id {
    fn from_value(value: Value) -> Result<Self, Error> {
        Self::parse(&String::from_value(value)?).ok_or_else(|| mismatch("the id of an entry"))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::{Id, Position};

    #[test]
    fn a_position_survives_its_text() {
        let id = Id { ms: 17, number: 4 };
        let position = Position { feed: Some(b"a@b %41\n\xff".to_vec()), id };
        assert_eq!(position.to_string(), "17-4@a@b%20%2541%0A%FF");
        assert_eq!(position.to_string().parse(), Ok(position));
        assert_eq!("17-4\n".parse(), Ok(Position { feed: None, id }));
        assert_eq!("0".parse(), Ok(Position::OLDEST));
        for wrong in ["", "17", "$", "17-", "-4", "@feed", "17-4-1"] {
            assert!(wrong.parse::<Position>().is_err(), "{wrong}");
        }
    }
}
