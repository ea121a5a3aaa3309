//! Errors, with the codes and texts that clients of etcd compare (E9).

use std::borrow::Cow;

use hyper::StatusCode;
use warlock_bridge::problem::Problem;
use warlock_errors::{ErrorCode, HttpError};

pub(crate) type Result<T, E = Status> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) code: Code,
    pub(crate) text: Cow<'static, str>,
}

/// The status codes of gRPC that occur. Their names are part of some texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Code {
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

/// The request was not executed.
pub(crate) const NO_LEADER: Status = Code::Unavailable.saying("etcdserver: no leader");
/// The request may or may not have been executed.
pub(crate) const TIMED_OUT: Status = Code::Unavailable.saying("etcdserver: request timed out");
pub(crate) const STOPPED: Status = Code::Unavailable.saying("etcdserver: server stopped");
pub(crate) const BUSY: Status = Code::ResourceExhausted.saying("etcdserver: too many requests");
pub(crate) const TOO_LARGE: Status =
    Code::InvalidArgument.saying("etcdserver: request is too large");
pub(crate) const TOO_MANY_OPERATIONS: Status =
    Code::InvalidArgument.saying("etcdserver: too many operations in txn request");
pub(crate) const REPLY_TOO_LARGE: Status = Code::ResourceExhausted
    .saying("the reply exceeds 256 MiB, or what client.memory_max allows: ask for fewer keys");
pub(crate) const COMPACTED: Status =
    Code::OutOfRange.saying("etcdserver: mvcc: required revision has been compacted");
pub(crate) const DENIED: Status = Code::PermissionDenied.saying("etcdserver: permission denied");
pub(crate) const UNEXPECTED: Status = Code::Internal.saying("the node's reply is not as expected");
const NO_USER: Status = Code::InvalidArgument.saying("etcdserver: user name is empty");
pub(crate) const INVALID_TOKEN: Status =
    Code::Unauthenticated.saying("etcdserver: invalid auth token");
pub(crate) const WRONG_PASSWORD: Status =
    Code::InvalidArgument.saying("etcdserver: authentication failed, invalid user ID or password");
pub(crate) const LEASE_EXISTS: Status =
    Code::FailedPrecondition.saying("etcdserver: lease already exists");
pub(crate) const NO_SPACE: Status =
    Code::ResourceExhausted.saying("etcdserver: mvcc: database space exceeded");

/// The store refuses in the words of etcd. All texts but these are about an invalid argument.
const OF_STORE: &[Status] = &[
    COMPACTED,
    Code::OutOfRange.saying("etcdserver: mvcc: required revision is a future revision"),
    Code::OutOfRange.saying("etcdserver: too large lease TTL"),
    Code::NotFound.saying("etcdserver: requested lease not found"),
    LEASE_EXISTS,
];

impl Code {
    pub(crate) const fn saying(self, text: &'static str) -> Status {
        Status { code: self, text: Cow::Borrowed(text) }
    }

    pub(crate) fn because(self, text: impl Into<String>) -> Status {
        Status { code: self, text: Cow::Owned(text.into()) }
    }

    /// Its form in a reply to JSON.
    pub(crate) const fn http(self) -> StatusCode {
        match self {
            Self::InvalidArgument | Self::FailedPrecondition | Self::OutOfRange => {
                StatusCode::BAD_REQUEST
            }
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
            Self::PermissionDenied => StatusCode::FORBIDDEN,
            Self::Canceled => StatusCode::REQUEST_TIMEOUT,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Self::Unknown | Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl Status {
    /// Whether the client lacks a login or a right.
    pub(crate) fn is_about_user(&self) -> bool {
        self.lacks_login() || *self == DENIED
    }

    pub(crate) fn lacks_login(&self) -> bool {
        [NO_USER, INVALID_TOKEN].contains(self)
    }

    /// Whether the same request may succeed in a moment.
    pub(crate) fn is_temporary(&self) -> bool {
        self.code == Code::Unavailable || *self == BUSY
    }

    /// Its form as the reason for which a watch is cancelled.
    pub(crate) fn reason(&self) -> String {
        format!("rpc error: code = {:?} desc = {}", self.code, self.text)
    }
}

impl From<Problem> for Status {
    fn from(problem: Problem) -> Self {
        let (is, detail) = (|code: ErrorCode| problem.is(code), problem.detail());
        match problem.status() {
            _ if is(ErrorCode::Unknown) => TIMED_OUT,
            _ if is(ErrorCode::ClusterDown) || is(ErrorCode::Loading) => NO_LEADER,
            _ if problem.is(HttpError::NodeUnavailable) => NO_LEADER,
            _ if is(ErrorCode::OutOfMemory) => NO_SPACE,
            _ if is(ErrorCode::NoAuth) => NO_USER,
            _ if is(ErrorCode::WrongPass) => WRONG_PASSWORD,
            _ if is(ErrorCode::NoPerm) => DENIED,
            _ if problem.is(HttpError::InvalidToken) => INVALID_TOKEN,
            _ if problem.is(HttpError::ReplyTooLarge) => REPLY_TOO_LARGE,
            _ if is(ErrorCode::TryAgain) => Code::Unavailable.because(detail),
            _ if is(ErrorCode::FeatureNotEnabled) => Code::FailedPrecondition.because(detail),
            _ if is(ErrorCode::Denied) || problem.is(HttpError::TlsRequired) => {
                Code::PermissionDenied.because(detail)
            }
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => BUSY,
            StatusCode::BAD_REQUEST => {
                let known = OF_STORE.iter().find(|it| it.text == detail).cloned();
                known.unwrap_or_else(|| Code::InvalidArgument.because(detail))
            }
            _ => Code::Internal.because(detail),
        }
    }
}
