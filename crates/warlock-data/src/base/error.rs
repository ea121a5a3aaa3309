//! The error of a command.

use std::borrow::Cow;

/// The result of a command, or of a part of one.
pub type Outcome<T = ()> = Result<T, CommandError>;

/// Why a command did nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// Only the log can decide the answer.
    Undecided,
    /// A reader that held another lock found this shard locked by the applier.
    Contended(usize),
    /// A reader must first announce that it takes long.
    Long,
    /// The key holds another type.
    WrongType,
    /// A wrong number of arguments.
    Arity,
    /// An expiry time out of range.
    ExpireTime,
    /// Any other error, with the text that Redis uses.
    Refused(Cow<'static, str>),
}

impl CommandError {
    /// An error with this text.
    #[must_use]
    pub const fn refused(text: &'static str) -> Self {
        Self::Refused(Cow::Borrowed(text))
    }

    /// The error reply for the command called `name`, without the leading `-`.
    #[must_use]
    pub fn text(&self, name: &str) -> String {
        match self {
            Self::Undecided | Self::Contended(_) | Self::Long => {
                "TRYAGAIN the log has to answer this".to_owned()
            }
            Self::Arity => format!("ERR wrong number of arguments for '{name}' command"),
            Self::ExpireTime => format!("ERR invalid expire time in '{name}' command"),
            Self::WrongType => {
                "WRONGTYPE Operation against a key holding the wrong kind of value".to_owned()
            }
            Self::Refused(text) => text.clone().into_owned(),
        }
    }
}

impl From<&'static str> for CommandError {
    fn from(text: &'static str) -> Self {
        Self::refused(text)
    }
}

impl From<String> for CommandError {
    fn from(text: String) -> Self {
        Self::Refused(text.into())
    }
}

pub const OVERFULL: &str = "OOM memory (backend.memory_max) full: the command was not executed";
pub const FEED_DENIED: &str =
    "NOPERM a feed needs read permission for every key under its prefix, such as %R~prefix*";
pub const TOO_MUCH: CommandError = CommandError::refused(
    "ERR the command would work on too many elements, and hold up everybody: ask for less at once",
);

/// The state knows that there is no room, but not whose disk or memory is full.
pub const NO_ROOM: &str = "OOM disk or memory (backend.memory_max) full, as `warlock-admin \
                           status` shows: the command was not executed";
