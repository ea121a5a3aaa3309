//! The key patterns or the channel patterns of a selector.

use wincode::{SchemaRead, SchemaWrite};

use crate::access::memo::Memo;
use crate::base::pattern::Pattern;

/// What a pattern grants, or what a command needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Rights(u8);

impl Rights {
    /// Every pattern grants this: to learn whether a key exists, or its type or size.
    pub const ANY: Self = Self(0);
    pub const READ: Self = Self(1);
    pub const WRITE: Self = Self(2);
    pub const BOTH: Self = Self(3);

    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub const fn include(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

/// A list of patterns, or all names.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub(super) struct Globs {
    is_all: bool,
    list: Vec<Glob>,
}

#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
struct Glob {
    text: Vec<u8>,
    rights: Rights,
    #[wincode(skip)]
    matcher: Memo<Matcher>,
}

#[derive(Debug)]
enum Matcher {
    /// The text has no special character.
    Exact,
    /// Its only special character is a `*` at its end.
    Prefix,
    Other(Box<Pattern>),
}

impl Globs {
    pub(super) const fn of(is_all: bool) -> Self {
        Self { is_all, list: Vec::new() }
    }

    /// Adds a pattern that [`Pattern::parse`] accepts, or more rights for one that is listed.
    pub(super) fn add(&mut self, text: &[u8], rights: Rights) {
        match self.list.iter_mut().find(|it| it.text == text) {
            Some(glob) => glob.rights = glob.rights.with(rights),
            None => self.list.push(Glob { text: text.to_vec(), rights, matcher: Memo::default() }),
        }
    }

    #[inline]
    pub(super) const fn is_all(&self) -> bool {
        self.is_all
    }

    /// Whether one pattern grants all of these rights to `name`.
    #[inline]
    pub(super) fn grant(&self, name: &[u8], rights: Rights) -> bool {
        self.is_all || self.list.iter().any(|it| it.rights.include(rights) && it.matches(name))
    }

    /// Whether one pattern grants all of these rights to every name that begins with `prefix`.
    pub(super) fn cover(&self, prefix: &[u8], rights: Rights) -> bool {
        self.is_all || self.list.iter().any(|it| it.rights.include(rights) && it.covers(prefix))
    }

    /// Whether this very pattern is listed with these rights.
    pub(super) fn contain(&self, text: &[u8], rights: Rights) -> bool {
        self.is_all || self.list.iter().any(|it| it.rights.include(rights) && it.text == text)
    }

    /// How often a byte of a name may be looked at, by all patterns together.
    pub(super) fn tries(&self) -> u64 {
        let tries = |glob: &Glob| match glob.matcher() {
            Matcher::Exact | Matcher::Prefix => 1,
            Matcher::Other(pattern) => pattern.tries(),
        };
        self.list.iter().map(tries).sum()
    }

    /// The rules that make this list, for the `sign` of keys or that of channels.
    pub(super) fn rules(&self, sign: &str) -> Vec<u8> {
        if self.is_all {
            return format!("{sign}*").into_bytes();
        }
        let rule = |glob: &Glob| {
            let letters = match glob.rights {
                Rights::READ => "%R",
                Rights::WRITE => "%W",
                // `~*` drops the patterns before it, and none may follow it.
                _ if glob.text == b"*" && self.list.len() > 1 => "%RW",
                _ => "",
            };
            [letters.as_bytes(), sign.as_bytes(), &glob.text].concat()
        };
        self.list.iter().map(rule).collect::<Vec<_>>().join(&b' ')
    }
}

impl Glob {
    #[inline]
    fn matches(&self, name: &[u8]) -> bool {
        match self.matcher() {
            Matcher::Exact => name == self.text,
            Matcher::Prefix => name.starts_with(&self.text[..self.text.len() - 1]),
            Matcher::Other(pattern) => pattern.matches(name),
        }
    }

    fn covers(&self, prefix: &[u8]) -> bool {
        match self.matcher() {
            Matcher::Exact => false,
            Matcher::Prefix => self.matches(prefix),
            Matcher::Other(pattern) => pattern.covers(prefix),
        }
    }

    #[inline]
    fn matcher(&self) -> &Matcher {
        self.matcher.or_derive(|| {
            let special = self.text.iter().position(|byte| b"*?[\\".contains(byte));
            match special.map(|place| &self.text[place..]) {
                None => Matcher::Exact,
                Some(b"*") => Matcher::Prefix,
                Some(_) => {
                    let pattern = Pattern::parse(&self.text).expect("its rule was checked");
                    Matcher::Other(Box::new(pattern))
                }
            }
        })
    }
}
