//! Commands and scripts on their way to the node.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use sha1::{Digest, Sha1};
use warlock_resp::decimal;

use crate::budget::Purpose;

/// A command with its arguments, encoded as they are added.
#[derive(Clone)]
pub struct Command {
    words: u64,
    encoded: Vec<u8>,
}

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

impl Command {
    /// A command without arguments.
    pub fn new(name: impl AsRef<[u8]>) -> Self {
        Self { words: 0, encoded: Vec::with_capacity(128) }.arg(name)
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, word: impl AsRef<[u8]>) -> Self {
        let word = word.as_ref();
        self.encoded.reserve(word.len() + 32);
        header(b'$', word.len() as u64, &mut self.encoded);
        self.encoded.extend_from_slice(word);
        self.encoded.extend_from_slice(b"\r\n");
        self.words += 1;
        self
    }

    /// Adds several arguments.
    #[must_use]
    pub fn args(self, words: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        words.into_iter().fold(self, Self::arg)
    }

    /// Adds a number in decimal.
    #[must_use]
    pub fn number(self, number: impl fmt::Display) -> Self {
        self.arg(number.to_string())
    }

    /// Whether the last word is `EXEC`, which ends a transaction also inside a call of a session.
    fn is_exec(&self) -> bool {
        const EXEC: &[u8] = b"$4\r\nEXEC\r\n";
        self.encoded[self.encoded.len().saturating_sub(EXEC.len())..].eq_ignore_ascii_case(EXEC)
    }

    /// Whether it consists of this one word.
    fn is(&self, encoded_name: &[u8]) -> bool {
        self.encoded.eq_ignore_ascii_case(encoded_name)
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
        commands.iter().map(|it| it.encoded.len() + 12).sum()
    }

    pub(super) fn new(access: Access, commands: &[Command]) -> Self {
        let mut bytes = Vec::with_capacity(Self::length(commands));
        for command in commands {
            header(b'*', command.words, &mut bytes);
            bytes.extend_from_slice(&command.encoded);
        }
        let is_atomic = match commands {
            [] | [_] => true,
            [first, between @ .., _] => {
                first.is(b"$5\r\nMULTI\r\n") && !between.iter().any(Command::is_exec)
            }
        };
        Self { bytes: bytes.into(), commands: commands.len(), is_atomic, access }
    }
}

/// Arguments may be secrets.
impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Command of {} words", self.words)
    }
}

fn header(kind: u8, length: u64, out: &mut Vec<u8>) {
    out.push(kind);
    decimal::append_unsigned(length, out);
    out.extend_from_slice(b"\r\n");
}
