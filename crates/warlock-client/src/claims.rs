//! Fencing tokens, session ids and claims, as replies name them.

use std::fmt;
use std::time::Duration;

use warlock_resp::Value;

use crate::error::Error;
use crate::reply::{Fields, FromValue};

/// The fencing token of a grant. A later grant has a greater one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token(pub u64);

/// The id of a session. It is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SessionId(pub u64);

/// A holder of a lock, or a waiter for it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Claim {
    /// The owner that its request named.
    pub owner: String,
    /// `None` while it waits.
    pub token: Option<Token>,
    /// How many may hold the lock together; `None` for a shared one.
    pub permits: Option<u32>,
    /// The session that it ends with.
    pub session: Option<SessionId>,
    /// How long it has held the lock, or waited.
    pub age: Duration,
    /// The time left without a renewal; `None` for a wait without a limit.
    pub ttl: Option<Duration>,
    /// All names that it asked for together.
    pub names: Vec<Vec<u8>>,
}

impl FromValue for Claim {
    fn from_value(value: Value) -> Result<Self, Error> {
        let mut fields = Fields(FromValue::from_value(value)?);
        Ok(Self {
            owner: fields.take("owner")?,
            token: fields.take("token")?,
            permits: fields.take("permits")?,
            session: fields.take("session")?,
            age: Duration::from_millis(fields.take("age")?),
            ttl: fields.take::<Option<u64>>("ttl")?.map(Duration::from_millis),
            names: fields.take("names")?,
        })
    }
}

impl FromValue for Token {
    fn from_value(value: Value) -> Result<Self, Error> {
        u64::from_value(value).map(Self)
    }
}

impl FromValue for SessionId {
    fn from_value(value: Value) -> Result<Self, Error> {
        u64::from_value(value).map(Self)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
