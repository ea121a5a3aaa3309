//! The value of `security.password`. Only its hash is kept.

use std::fmt;

use sha2::{Digest as _, Sha256};

use super::given::HIDDEN;

/// Precedes the hash in hexadecimal, where it is given in place of the password.
const HASH_PREFIX: &str = "sha256:";

/// The SHA-256 of a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Password([u8; 32]);

impl Password {
    /// Takes a password, or its [hashed](Self::hashed) form. `None` for the empty one.
    #[must_use]
    pub fn parse(given: &[u8]) -> Option<Self> {
        let hash = given.strip_prefix(HASH_PREFIX.as_bytes()).and_then(Self::from_hex);
        hash.or_else(|| (!given.is_empty()).then(|| Self(Sha256::digest(given).into())))
    }

    pub(crate) fn from_hex(digits: &[u8]) -> Option<Self> {
        hex::decode(digits).ok()?.try_into().ok().map(Self)
    }

    /// The hash as ACL rules have it.
    #[must_use]
    pub fn hex(self) -> String {
        hex::encode(self.0)
    }

    /// A value for `security.password` that does not show the password.
    #[must_use]
    pub fn hashed(self) -> String {
        format!("{HASH_PREFIX}{}", self.hex())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}
