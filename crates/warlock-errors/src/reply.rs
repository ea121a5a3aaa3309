//! Finds the code of an error reply.

use crate::{ErrorCode, texts};

/// The codes of replies that have the prefix `ERR`, which Redis clients expect, by their phrase.
const PHRASES: &[(&str, ErrorCode)] = &[
    ("max number of clients", ErrorCode::TooManyClients),
    ("too much is to be done before", ErrorCode::ClusterBusy),
    ("the links between the nodes are too slow", ErrorCode::LinksTooSlow),
    ("needs feature version", ErrorCode::FeatureNotEnabled),
    ("a newer feature version", ErrorCode::FeatureNotEnabled),
];

/// Splits an error reply into its prefix, its message and the code in brackets that ends the
/// refusal of an operator command: `REFUSED n9 is no member [not-a-member]`.
#[must_use]
pub fn split_reply(reply: &str) -> (&str, &str, Option<&str>) {
    let (prefix, rest) = reply.split_once(' ').unwrap_or((reply, ""));
    let is_code = |code: &str| code.bytes().all(|it| it.is_ascii_lowercase() || it == b'-');
    match (prefix, rest.strip_suffix(']').and_then(|rest| rest.rsplit_once(" ["))) {
        ("REFUSED" | "TRYAGAIN", Some((message, code))) if is_code(code) => {
            (prefix, message, Some(code))
        }
        _ => (prefix, rest, None),
    }
}

impl ErrorCode {
    /// The error with this code, if this version knows it.
    #[must_use]
    pub fn parse(code: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, entry)| entry.code == code).map(|(error, _)| *error)
    }

    /// Whether a node reports this state in a message, which may be part of a longer one.
    #[must_use]
    pub fn is_reported_in(self, message: &str) -> bool {
        let mut codes = message.split('[').skip(1).filter_map(|it| Some(it.split_once(']')?.0));
        codes.any(|code| code == self.code())
    }

    /// The most specific code of an error reply, given without its `-`. A code of a later version
    /// falls back to the prefix. Ordinary Redis errors have none.
    #[must_use]
    pub fn of_reply(reply: &str) -> Option<Self> {
        let (prefix, message, code) = split_reply(reply);
        let specific = match code {
            Some(code) => Self::parse(code),
            None => PHRASES
                .iter()
                .find(|(phrase, _)| prefix == "ERR" && message.contains(phrase))
                .map(|(_, error)| *error),
        };
        let is_prefix = prefix.bytes().all(|it| it.is_ascii_uppercase());
        specific.or(Self::parse(prefix).filter(|_| is_prefix))
    }
}

/// What a released node says without a code. Only [`Phrase::is_in`] may look for such a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum Phrase {
    DeniedInScript,
    GivesWay,
    NoCluster,
    ProtectedMode,
    RedisRefuses,
    SecretReplaced,
    SyntaxError,
    TlsRequired,
    TooManyClients,
    UnknownCommand,
    UnknownSubcommand,
    WrongCluster,
}

impl Phrase {
    /// The text. It never changes, because earlier releases send it and look for it.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::DeniedInScript => texts::DENIED_IN_SCRIPT,
            Self::GivesWay => "this node gives way",
            Self::NoCluster => "this node belongs to no cluster yet",
            Self::ProtectedMode => "protected mode",
            Self::RedisRefuses => texts::REDIS_REFUSES,
            Self::SecretReplaced => "the cluster's secret was replaced",
            Self::SyntaxError => "ERR syntax error",
            Self::TlsRequired => "TLS is required",
            Self::TooManyClients => "ERR max number of clients reached",
            Self::UnknownCommand => "unknown command",
            Self::UnknownSubcommand => "unknown subcommand",
            Self::WrongCluster => "wrong cluster: ",
        }
    }

    /// Whether a message has this meaning.
    #[must_use]
    pub fn is_in(self, message: &str) -> bool {
        match self {
            // A node that does not serve yet adds to this text, and is no rival.
            Self::GivesWay => message == self.text(),
            // What follows these may be a user's text.
            Self::DeniedInScript | Self::RedisRefuses | Self::TlsRequired => {
                message.starts_with(self.text())
            }
            Self::NoCluster
            | Self::ProtectedMode
            | Self::SecretReplaced
            | Self::SyntaxError
            | Self::TooManyClients
            | Self::UnknownCommand
            | Self::UnknownSubcommand
            | Self::WrongCluster => message.contains(self.text()),
        }
    }
}
