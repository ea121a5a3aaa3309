//! The position at which a page of the history begins.

use std::fmt;

/// The end date, token and name of a hold. A cursor stays valid while holds are added and dropped.
#[derive(Debug)]
pub(crate) struct Cursor(u64, u64, Vec<u8>);

impl Cursor {
    pub(super) fn at((date_ms, token, name): (u64, u64, &[u8])) -> Self {
        Self(date_ms, token, name.into())
    }

    pub(super) fn key(&self) -> (u64, u64, &[u8]) {
        (self.0, self.1, &self.2)
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let (date_ms, rest) = str::from_utf8(text).ok()?.split_once('-')?;
        let (token, name) = rest.split_once('-')?;
        Some(Self(date_ms.parse().ok()?, token.parse().ok()?, hex::decode(name).ok()?))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.0, self.1, hex::encode(&self.2))
    }
}
