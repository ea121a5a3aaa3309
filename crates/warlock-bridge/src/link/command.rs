//! Commands and scripts on their way to the node.

use std::borrow::Cow;

use bytes::Bytes;
use sha1::{Digest, Sha1};
use warlock_resp::Command;

use crate::budget::Purpose;

/// What commands may do, which decides what a lost connection means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// They change nothing, so they can be repeated.
    Read,
    /// They may change something.
    Write,
}

/// A Lua script that is sent by its digest. Its errors are reported as "not executed" (G2), so it
/// must check everything before its first write.
#[derive(Clone, Debug)]
pub struct Script {
    source: Cow<'static, str>,
    digest: String,
    access: Access,
}

/// Commands that are sent in one piece.
#[derive(Clone)]
pub(super) struct Request {
    pub(super) bytes: Bytes,
    pub(super) commands: usize,
    /// Nothing is executed without its last command.
    pub(super) is_atomic: bool,
    pub(super) access: Access,
}

impl Access {
    /// What the memory for their replies is for.
    pub const fn purpose(self) -> Purpose {
        match self {
            Self::Read => Purpose::Read,
            Self::Write => Purpose::Other,
        }
    }
}

impl Script {
    /// A script that may write.
    pub fn new(source: impl Into<Cow<'static, str>>) -> Self {
        let source = source.into();
        Self { digest: hex::encode(Sha1::digest(source.as_bytes())), source, access: Access::Write }
    }

    /// A script that only reads, and so runs beside the log.
    pub fn read_only(source: impl Into<Cow<'static, str>>) -> Self {
        Self { access: Access::Read, ..Self::new(source) }
    }

    /// A call that carries the source, for use in a transaction or under another command.
    #[must_use]
    pub fn command(&self, keys: &[&[u8]], arguments: &[&[u8]]) -> Command {
        let name = if self.access == Access::Read { "EVAL_RO" } else { "EVAL" };
        Command::new(name).arg(&*self.source).number(keys.len()).args(keys).args(arguments)
    }

    pub(crate) fn by_digest(&self, keys: &[&[u8]], arguments: &[&[u8]]) -> Command {
        let name = if self.access == Access::Read { "EVALSHA_RO" } else { "EVALSHA" };
        Command::new(name).arg(&self.digest).number(keys.len()).args(keys).args(arguments)
    }

    pub(crate) const fn access(&self) -> Access {
        self.access
    }
}

impl Request {
    /// About the bytes of a request with these commands.
    pub(super) fn length(commands: &[Command]) -> usize {
        commands.iter().map(Command::encoded_length_max).sum()
    }

    pub(super) fn new(access: Access, commands: &[Command]) -> Self {
        let mut bytes = Vec::with_capacity(Self::length(commands));
        for command in commands {
            command.encode(&mut bytes);
        }
        let is_atomic = match commands {
            [] | [_] => true,
            [first, between @ .., _] => {
                first.words().len() == 1
                    && is(first.name(), "multi")
                    && !between.iter().any(is_exec)
            }
        };
        Self { bytes: bytes.into(), commands: commands.len(), is_atomic, access }
    }
}

/// Whether an argument equals this name, ignoring case.
fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// Whether a command ends a transaction, by itself or inside a call of a session.
fn is_exec(command: &Command) -> bool {
    ["exec", "session.once", "session.call"].iter().any(|name| is(command.name(), name))
        && command.words().last().is_some_and(|last| is(last, "exec"))
}
