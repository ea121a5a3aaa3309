//! The names and classes of keyspace notifications.

use std::fmt::{self, Write as _};

/// The class and name of a keyspace notification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Notification {
    pub class: Classes,
    pub name: &'static str,
    /// It is sent even if the value is what it was.
    pub is_certain: bool,
}

impl Notification {
    /// For a change that Redis keeps to itself.
    pub const NONE: Self = Self::new(Classes(0), "");
    /// For one of which only the backing Redis knows what it was.
    pub const UNNAMED: Self = Self::new(Classes(0), "changed");
    pub const DELETED: Self = Self::generic("del");
    pub const EXPIRE: Self = Self::generic("expire");
    pub const PERSIST: Self = Self::generic("persist");
    pub const EXPIRED: Self = Self::new(Classes::of(b'x'), "expired");
    pub(crate) const FIELDS_EXPIRED: Self = Self::new(Classes::of(b'h'), "hexpired");
    pub(crate) const EVICTED: Self = Self::new(Classes::of(b'e'), "evicted");
    pub const NEW: Self = Self::new(Classes::of(b'n'), "new");
    pub(crate) const OVERWRITTEN: Self = Self::new(Classes::of(b'o'), "overwritten");
    pub(crate) const TYPE_CHANGED: Self = Self::new(Classes::of(b'c'), "type_changed");

    /// Whether it names a change by itself.
    pub(crate) fn is_change(self) -> bool {
        self != Self::NONE && self != Self::NEW
    }

    pub const fn generic(name: &'static str) -> Self {
        Self::of_group("generic", name)
    }

    /// Of the class that belongs to this group of commands.
    pub const fn of_group(group: &str, name: &'static str) -> Self {
        let letter = match group.as_bytes() {
            b"string" | b"bitmap" | b"hyperloglog" => b'$',
            b"list" => b'l',
            b"set" => b's',
            b"hash" => b'h',
            b"sorted-set" | b"geo" => b'z',
            b"stream" => b't',
            _ => b'g',
        };
        Self::new(Classes::of(letter), name)
    }

    /// Whether a change with this name aborts a transaction that watches the key, which `is_new`
    /// or not. As in Redis, the consumer groups and the last id of a stream do not count.
    pub(crate) fn spoils_watches(self, is_new: bool) -> bool {
        let is_beside_entries = self.name.starts_with("xgroup-") || self.name == "xsetid";
        self != Self::NONE && (is_new || !is_beside_entries)
    }

    const fn new(class: Classes, name: &'static str) -> Self {
        Self { class, name, is_certain: false }
    }
}

/// Letters of `notify-keyspace-events`: which changes are published, and on which channels.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Classes(u16);

impl Classes {
    pub(crate) const KEYSPACE: Self = Self::of(b'K');
    pub(crate) const KEYEVENT: Self = Self::of(b'E');
    pub(crate) const OVERWRITES: Self = Self(Self::of(b'o').0 | Self::of(b'c').0);

    /// In the order in which Redis shows them; `A` stands for the first ten.
    const LETTERS: &[u8] = b"g$lshzxetdnocKEm";
    const ALL: Self = Self((1 << 10) - 1);

    const fn of(letter: u8) -> Self {
        let mut place = 0;
        while Self::LETTERS[place] != letter {
            place += 1;
        }
        Self(1 << place)
    }

    pub fn parse(letters: &[u8]) -> Result<Self, &'static str> {
        letters.iter().try_fold(Self(0), |classes, letter| match letter {
            b'A' => Ok(Self(classes.0 | Self::ALL.0)),
            _ if Self::LETTERS.contains(letter) => Ok(Self(classes.0 | Self::of(*letter).0)),
            _ => Err("Invalid event class character. Use 'Ag$lshzxeKEtmdnoc'."),
        })
    }

    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl fmt::Display for Classes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = *self;
        if self.0 & Self::ALL.0 == Self::ALL.0 {
            f.write_char('A')?;
            rest.0 &= !Self::ALL.0;
        }
        let mut letters = Self::LETTERS.iter().filter(|letter| rest.has(Self::of(**letter)));
        letters.try_for_each(|letter| f.write_char(char::from(*letter)))
    }
}
