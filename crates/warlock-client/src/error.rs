//! Errors, classified by whether the command was executed.

use std::fmt;

/// The code with which the reason of a [`ConnectFailure`] starts if the node lacks a majority.
pub(crate) const NO_MAJORITY: &str = "CLUSTERDOWN";

/// The same, if the node and the client cannot agree on TLS.
pub(crate) const NO_TLS: &str = "NOTLS";

/// The same, if one side refuses the certificate of the other.
pub(crate) const BAD_CERTIFICATE: &str = "BADCERT";

/// The reason of a [`ConnectFailure`] if the node is not of the client's cluster.
pub(crate) const OTHER_CLUSTER: &str =
    "it belongs to another cluster than the node that answered first";

/// The reason of the [`Error::Usage`] for a cluster without the lock protocol of this library.
pub(crate) const NEEDS_UPGRADE: &str = "sessions, locks and exactly-once calls need Warlock 0.7.0 \
    and feature version 7 on all nodes: finish the upgrade (see `warlock-admin upgrade status`)";

/// Why a call failed. See [`is_unknown`](Self::is_unknown) before repeating a command.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// No node could be used before the deadline: each is unreachable, belongs to another cluster,
    /// [lacks a majority](ConnectFailure::lacks_majority), or [fails at
    /// TLS](ConnectFailure::is_tls). The command was definitely not executed.
    #[error("{}{}", headline(.failures), list(.failures))]
    Connect {
        /// Each node that was tried in the last round, with its reason.
        failures: Vec<ConnectFailure>,
    },
    /// The cluster could not take the command before the deadline, or it was not sent at all.
    /// The command was definitely not executed.
    #[error("not executed: {0}")]
    Refused(String),
    /// The command was sent, and may have taken effect or may still.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// The server answered with this error, for example `WRONGTYPE ...`. The failed command had no
    /// effect, but a script or transaction that contains it keeps its other writes. This includes a
    /// login or a command that is [denied](Self::is_denied).
    #[error("{0}")]
    Server(String),
    /// The server answered with bytes that are not the protocol. Whether the command took
    /// effect is unknown.
    #[error("outcome unknown: {0}")]
    Protocol(String),
    /// The command cannot be sent through this client, for the reason given. Nothing was sent.
    #[error("{0}")]
    Usage(&'static str),
    /// The command was executed, and its reply is not of the type that was asked for.
    #[error("executed, but {0}")]
    Mismatch(String),
    /// The lock or the session that the call needs is gone.
    #[error("{0}")]
    Lost(Loss),
}

/// Why a lock or a session must not be relied on any more.
/// [`Guard::explain`](crate::Guard::explain) adds the details.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Loss {
    /// No renewal was confirmed in time. The cluster may end the session at any moment.
    Unconfirmed,
    /// The session has expired, or was closed.
    Ended,
    /// The token no longer holds the lock: it was force-released, or ended in another way.
    Revoked,
    /// The [longest hold](crate::Lock::max_hold) has passed.
    HeldTooLong,
}

/// A node that could not be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectFailure {
    /// The node as it is in the options, or as another node names it; of a URL, only `host:port`.
    pub address: String,
    /// Why it could not be used.
    pub reason: String,
}

impl ConnectFailure {
    /// Whether the node runs, but cannot serve a session because it reaches no majority.
    #[must_use]
    pub fn lacks_majority(&self) -> bool {
        self.reason.split(' ').next() == Some(NO_MAJORITY)
    }

    /// Whether the node runs, but does not offer TLS or a certificate was refused. If that holds
    /// for all nodes, a call fails without waiting for its deadline.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.is_certificate() || self.reason.split(' ').next() == Some(NO_TLS)
    }

    /// Whether the client refused the node's certificate, or the node the client's.
    #[must_use]
    pub fn is_certificate(&self) -> bool {
        self.reason.split(' ').next() == Some(BAD_CERTIFICATE)
    }
}

impl Error {
    /// Whether the command may have taken effect, or may still. All other errors mean that it
    /// had no effect and will have none, except that a script or transaction that [fails
    /// midway](Self::Server) keeps its other writes.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Protocol(_) | Self::Mismatch(_))
    }

    /// Whether the cluster refused the login, or the user lacks a right: the reply is `NOAUTH`,
    /// `WRONGPASS`, `NOPERM` or `DENIED`. The denied command was not executed, and is not retried.
    /// A script that called it keeps its earlier writes.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Server(text) if is_denial(text))
    }

    /// Whether no node could be used, and one belongs to another cluster than the client's, as
    /// after a restore. Only a new client can use that cluster.
    #[must_use]
    pub fn is_other_cluster(&self) -> bool {
        matches!(self, Self::Connect { .. } | Self::Unknown(_))
            && self.to_string().contains(OTHER_CLUSTER)
    }

    /// Whether the call needs feature version 7, which is not in force in the cluster.
    #[must_use]
    pub fn needs_upgrade(&self) -> bool {
        *self == Self::Usage(NEEDS_UPGRADE)
    }

    /// Whether it comes of a failure of nodes or of the network, and not of the command.
    pub(crate) const fn is_passing(&self) -> bool {
        matches!(self, Self::Connect { .. } | Self::Refused(_) | Self::Unknown(_))
    }

    /// The code of an error reply, such as `FENCED`.
    pub(crate) fn code(&self) -> Option<&str> {
        let Self::Server(text) = self else { return None };
        text.split(' ').next()
    }

    /// Whether the user is logged in, and may not send the command.
    pub(crate) fn lacks_right(&self) -> bool {
        self.code() == Some("NOPERM")
    }

    /// The error of a call that was never sent, because a step before it has failed with this one.
    pub(crate) fn before_sending(self) -> Self {
        if let Self::Unknown(reason) = self { Self::Refused(reason) } else { self }
    }

    /// The loss that the refusal of a command about a lock or a session stands for, if any.
    pub(crate) fn or_loss(self) -> Self {
        match self.code() {
            Some("NOSESSION") => Self::Lost(Loss::Ended),
            Some("FENCED") => Self::Lost(Loss::Revoked),
            _ => self,
        }
    }

    /// Whether sending the command again is safe, and may get another answer.
    pub(crate) fn is_worth_repeating(&self) -> bool {
        matches!(self, Self::Connect { .. } | Self::Refused(_)) && !self.is_tls()
    }

    /// Whether every node has failed at TLS.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::Connect { failures } if failures.iter().all(ConnectFailure::is_tls))
    }

    /// Sorts an error reply by its code.
    pub(crate) fn from_reply(text: String) -> Self {
        match text.split(' ').next() {
            Some("CLUSTERDOWN" | "LOADING") => Self::Refused(text),
            Some("UNKNOWN") => Self::Unknown(text),
            _ => Self::Server(text),
        }
    }
}

/// Whether an error reply refuses a login, or a command for want of a right.
pub(crate) fn is_denial(reply: &str) -> bool {
    matches!(reply.split(' ').next(), Some("NOAUTH" | "WRONGPASS" | "NOPERM" | "DENIED"))
}

fn headline(failures: &[ConnectFailure]) -> &'static str {
    match failures.iter().any(ConnectFailure::lacks_majority) {
        true => "no majority can be reached",
        false => "cannot connect",
    }
}

fn list(failures: &[ConnectFailure]) -> String {
    let separators = std::iter::once(": ").chain(std::iter::repeat("; "));
    let items = separators.zip(failures);
    items.map(|(separator, it)| format!("{separator}{}: {}", it.address, it.reason)).collect()
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unconfirmed => "the session could not be renewed in time",
            Self::Ended => "the session is over",
            Self::Revoked => "the lock was taken away",
            Self::HeldTooLong => "the longest hold has passed",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Error;

    #[test]
    fn replies_are_sorted_by_their_code() {
        let sorted = |text: &str| Error::from_reply(text.to_owned());
        assert!(matches!(sorted("CLUSTERDOWN no master"), Error::Refused(_)));
        assert!(matches!(sorted("LOADING recovering"), Error::Refused(_)));
        assert!(matches!(sorted("UNKNOWN lost the master"), Error::Unknown(_)));
        assert!(matches!(sorted("ERR unknown command"), Error::Server(_)));
        assert!(matches!(sorted("CLUSTERDOWNED"), Error::Server(_)));
    }

    #[test]
    fn only_unknown_outcomes_are_unknown() {
        assert!(Error::Unknown(String::new()).is_unknown());
        assert!(Error::Protocol(String::new()).is_unknown());
        for error in [
            Error::Connect { failures: Vec::new() },
            Error::Refused(String::new()),
            Error::Server(String::new()),
            Error::Usage(""),
        ] {
            assert!(!error.is_unknown(), "{error:?}");
        }
    }
}
