//! What went wrong, for people and for scripts.

use std::process::ExitCode;

use serde::Serialize;
use warlock_client::Error;

/// Why the program did not do what it was asked.
#[derive(Debug, Serialize)]
pub(crate) struct Failure {
    pub(crate) kind: Kind,
    /// What happened.
    pub(crate) message: String,
    /// What to do about it.
    pub(crate) next: &'static str,
}

/// The classes that scripts tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// Nothing was changed.
    Refused,
    /// The command line is wrong.
    Usage,
    /// No node was reached, so nothing was changed.
    CannotConnect,
    /// It may have taken effect, or still will.
    Unknown,
    /// What was waited for did not happen in time.
    TimedOut,
    /// A lock was not granted in time.
    Busy,
    /// A lock was lost while its program ran.
    Lost,
    /// The program that was to run under a lock cannot be started.
    NotStarted,
}

impl Kind {
    pub(crate) fn exit_code(self) -> ExitCode {
        ExitCode::from(match self {
            Self::Refused => 1,
            Self::Usage => 2,
            Self::CannotConnect => 3,
            Self::Unknown | Self::TimedOut => 4,
            Self::Busy => 11,
            Self::Lost => 12,
            Self::NotStarted => 127,
        })
    }
}

impl Failure {
    /// A node answered something that no Warlock of this version says.
    pub(crate) fn not_understood(what: &str) -> Self {
        Self {
            kind: Kind::Refused,
            message: format!("the node's answer to {what} is not understood"),
            next: "use the warlock-admin that belongs to the version of the node",
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        let (kind, next) = match error {
            Error::Connect { .. } => (
                Kind::CannotConnect,
                "check that warlockd runs and listens for clients there, or name another node with \
                 --addr or WARLOCK_ADDR; `warlock-admin status` on any node shows which are up",
            ),
            Error::Refused(_) => (
                Kind::Refused,
                "nothing was changed; see which nodes are up with `warlock-admin status`",
            ),
            Error::Unknown(_) | Error::Protocol(_) | Error::Mismatch(_) => (
                Kind::Unknown,
                "look whether it took effect before you repeat it; --timeout gives it more time",
            ),
            Error::Server(text) if text.contains("max number of clients") => {
                (Kind::Refused, "nothing was changed; see who is connected with CLIENT LIST")
            }
            Error::Server(text) if text.starts_with("OOM") => {
                (Kind::Refused, "nothing was changed; make room on the nodes that are full")
            }
            Error::Server(_) => (Kind::Refused, "nothing was changed; correct the command"),
            Error::Lost(_) => (Kind::Refused, "see which nodes are up with `warlock-admin status`"),
            Error::Usage(_) => (Kind::Usage, "use redis-cli, which has its connection to itself"),
        };
        Self { kind, message, next }
    }
}
