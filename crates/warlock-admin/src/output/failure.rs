//! Why a command failed: a code for scripts, and a message with advice for people.

use warlock_client::{ConnectFailure, Error, Loss};
use warlock_errors::{AdminExit, ErrorCode, Phrase, split_reply};

/// A failed command.
#[derive(Debug)]
pub struct Failure {
    /// Identifies the failure for scripts.
    pub code: ErrorCode,
    /// What happened.
    pub message: String,
    /// What to do about it.
    pub next: &'static str,
}

impl Failure {
    /// A failure whose advice is the remedy of its code.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), next: code.remedy() }
    }

    /// Replaces the advice with one that fits the situation better.
    pub fn advise(self, next: &'static str) -> Self {
        Self { next, ..self }
    }

    /// The node's reply to `command` does not have the expected form.
    pub fn unexpected(command: &str) -> Self {
        Self::new(ErrorCode::UnexpectedReply, format!("unexpected reply to {command}"))
    }

    /// Whether the login was refused, or the user lacks a right. Waiting does not help.
    pub fn is_denied(&self) -> bool {
        self.class().1 == AdminExit::Denied
    }

    /// The class that the JSON key `kind` names, and the exit status.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all other failures are refusals")]
    pub(super) const fn class(&self) -> (&'static str, AdminExit) {
        match self.code {
            ErrorCode::InvalidUsage | ErrorCode::InvalidCredentials => ("usage", AdminExit::Usage),
            ErrorCode::CannotConnect
            | ErrorCode::StoreUnavailable
            | ErrorCode::NoMajority
            | ErrorCode::NotWarlock
            | ErrorCode::TlsUnavailable
            | ErrorCode::CertificateRefused => ("cannot_connect", AdminExit::CannotConnect),
            ErrorCode::NoAuth | ErrorCode::WrongPass | ErrorCode::NoPerm | ErrorCode::Denied => {
                ("denied", AdminExit::Denied)
            }
            ErrorCode::Unknown | ErrorCode::BackupSourceLost => ("unknown", AdminExit::Unknown),
            ErrorCode::TimedOut => ("timed_out", AdminExit::Unknown),
            ErrorCode::LockBusy => ("busy", AdminExit::LockBusy),
            ErrorCode::LockLost => ("lost", AdminExit::LockLost),
            ErrorCode::ProgramNotStarted => ("not_started", AdminExit::ProgramNotStarted),
            _ => ("refused", AdminExit::Refused),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let with = |code| Self::new(code, error.to_string());
        match &error {
            Error::Connect { failures } if failures.iter().any(ConnectFailure::lacks_majority) => {
                with(ErrorCode::NoMajority)
            }
            Error::Connect { failures } if failures.iter().any(ConnectFailure::is_certificate) => {
                with(ErrorCode::CertificateRefused)
            }
            Error::Connect { failures } if failures.iter().any(ConnectFailure::is_tls) => {
                with(ErrorCode::TlsUnavailable)
            }
            Error::Connect { .. } if Phrase::TooManyClients.is_in(&error.to_string()) => {
                with(ErrorCode::CannotConnect).advise(ErrorCode::TooManyClients.remedy())
            }
            Error::Connect { .. } => with(ErrorCode::CannotConnect),
            Error::Refused(reply) => {
                with(ErrorCode::of_reply(reply).unwrap_or(ErrorCode::ClusterDown))
            }
            Error::Unknown(_) | Error::Protocol(_) | Error::Mismatch(_) => with(ErrorCode::Unknown)
                .advise("Check whether it took effect before you retry. --timeout waits longer."),
            Error::Server(reply) => {
                let code = ErrorCode::of_reply(reply).unwrap_or(ErrorCode::CommandRejected);
                let (prefix, message, _) = split_reply(reply);
                Self::new(code, format!("{prefix} {message}").trim_end())
            }
            Error::Lost(Loss::Revoked) => with(ErrorCode::Fenced),
            Error::Lost(_) => with(ErrorCode::NoSession)
                .advise("Run `warlock-admin status` to see which nodes are up."),
            Error::Usage(_) => with(ErrorCode::InvalidUsage)
                .advise("Use redis-cli, which does not share its connection."),
        }
    }
}
