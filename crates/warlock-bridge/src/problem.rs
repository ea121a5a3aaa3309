//! Error responses, as `application/problem+json` (RFC 9457).
//!
//! The status tells what became of the request (G2): 4xx and 503 mean that it was not executed, and
//! 504 that the outcome is unknown.

use std::borrow::Cow;

use axum_core::response::{IntoResponse, Response};
use http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, StatusCode};
use serde::Serialize;
use serde_json::{Map, Value};
use warlock_errors::texts::DENIED_IN_SCRIPT;
use warlock_errors::{ErrorCode, HttpError, split_reply};

use crate::budget::{Purpose, Shortage};

/// The media type of a [`Problem`].
pub const MEDIA_TYPE: &str = "application/problem+json";

/// The statuses of the node's errors. Any other refusal conflicts with the state, and is 409.
const STATUSES: &[(StatusCode, &[ErrorCode])] = &[
    (StatusCode::UNAUTHORIZED, &[ErrorCode::NoAuth, ErrorCode::WrongPass]),
    (StatusCode::FORBIDDEN, &[ErrorCode::NoPerm, ErrorCode::Denied]),
    (StatusCode::NOT_FOUND, &[ErrorCode::NoSession]),
    (StatusCode::GATEWAY_TIMEOUT, &[ErrorCode::Unknown, ErrorCode::NoReply]),
    (
        StatusCode::SERVICE_UNAVAILABLE,
        &[
            ErrorCode::ClusterDown,
            ErrorCode::Loading,
            ErrorCode::OutOfMemory,
            ErrorCode::Unblocked,
            ErrorCode::TooManyClients,
            ErrorCode::ClusterBusy,
            ErrorCode::LinksTooSlow,
            ErrorCode::TryAgain,
        ],
    ),
];

/// The statuses of Redis' own prefixes. Any other is a mistake in the request, and is 400.
const REDIS_STATUSES: &[(StatusCode, &[&str])] = &[
    (StatusCode::NOT_FOUND, &["NOSCRIPT", "NOGROUP"]),
    (StatusCode::CONFLICT, &["WRONGTYPE", "BUSYKEY", "BUSYGROUP", "NOTBUSY"]),
    // The target of `MIGRATE` may have taken the keys.
    (StatusCode::GATEWAY_TIMEOUT, &["IOERR"]),
];

/// How the node ends a wait for a lock that its owner has given up. To repeat it would undo that.
const CANCELLED: &str = "UNBLOCKED the owner has cancelled";

/// How the node refuses a plain connection, before its advice for RESP.
const NEEDS_TLS: &str = "DENIED this cluster accepts clients only over TLS";

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Problem {
    /// Always `about:blank`.
    r#type: &'static str,
    /// The name of the status.
    title: &'static str,
    /// The HTTP status. 4xx and 503: the request was not executed. 504: the outcome is unknown.
    status: u16,
    /// The stable error code.
    code: Cow<'static, str>,
    /// What is at fault. The text may change.
    detail: String,
    #[serde(skip)]
    extras: Option<Box<Extras>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Extras {
    members: Map<String, Value>,
    headers: Vec<(HeaderName, HeaderValue)>,
}

/// An error of the catalogue: an [`HttpError`] or an [`ErrorCode`].
pub trait Code: Copy {
    /// Its stable code, and the status of a response with it.
    fn describe(self) -> (&'static str, StatusCode);
}

impl Code for HttpError {
    fn describe(self) -> (&'static str, StatusCode) {
        (self.code(), StatusCode::from_u16(self.status()).expect("the catalogue has statuses"))
    }
}

impl Code for ErrorCode {
    fn describe(self) -> (&'static str, StatusCode) {
        let row = STATUSES.iter().find(|(_, errors)| errors.contains(&self));
        (self.code(), row.map_or(StatusCode::CONFLICT, |(status, _)| *status))
    }
}

impl Problem {
    /// An error of the catalogue. `detail` says what is at fault.
    pub fn new(code: impl Code, detail: impl Into<String>) -> Self {
        let (code, status) = code.describe();
        Self::of(code.into(), status, detail.into())
    }

    /// An error reply of the node, given without its `-`. A script that fails midway keeps its
    /// earlier effects, so whoever runs a client's script must not report it with this.
    #[must_use]
    pub fn from_reply(reply: &str) -> Self {
        let (prefix, message, _) = split_reply(reply);
        let detail = if message.is_empty() { reply } else { message };
        if reply.starts_with(CANCELLED) {
            return Self::new(ErrorCode::Unblocked, detail).with_status(StatusCode::CONFLICT);
        }
        if reply.starts_with(NEEDS_TLS) {
            let detail = "tls-clients is required in this cluster: use https:// on the same port";
            return Self::new(HttpError::TlsRequired, detail);
        }
        if let Some(error) = ErrorCode::of_reply(reply) {
            let problem = Self::new(error, detail);
            let is_temporary = prefix == ErrorCode::TryAgain.code();
            return if is_temporary { problem.unavailable() } else { problem };
        }
        if let Some(error) = HttpError::of_reply(reply) {
            return Self::new(error, detail);
        }
        if prefix.is_empty() || !prefix.bytes().all(|it| it.is_ascii_uppercase()) {
            return Self::of("ERR".into(), StatusCode::BAD_REQUEST, reply.to_owned());
        }
        let row = REDIS_STATUSES.iter().find(|(_, prefixes)| prefixes.contains(&prefix));
        let status = row.map_or(StatusCode::BAD_REQUEST, |(status, _)| *status);
        Self::of(prefix.to_owned().into(), status, detail.to_owned())
    }

    /// The reply to `command` does not have the form that its documentation gives.
    #[must_use]
    pub fn unexpected(command: &str) -> Self {
        Self::new(HttpError::Internal, format!("the node's reply to {command} is not as expected"))
    }

    /// The gateway has `limit` of `what`, and takes no more.
    pub fn busy(limit: usize, what: &str) -> Self {
        Self::new(HttpError::GatewayBusy, format!("the gateway is at its limit of {limit} {what}"))
    }

    /// The request was not executed, for lack of memory.
    pub fn no_memory(shortage: Shortage) -> Self {
        let (Shortage::Temporary(limit) | Shortage::Permanent(limit)) = shortage;
        Self::busy(limit, "bytes for large transfers, which follows client.memory_max")
    }

    /// The reply to a request was dropped, for lack of memory.
    pub fn no_memory_for_reply(shortage: Shortage, purpose: Purpose) -> Self {
        match (purpose, shortage) {
            (Purpose::Read, Shortage::Temporary(_)) => Self::no_memory(shortage),
            (Purpose::Read, Shortage::Permanent(limit)) => Self::new(
                HttpError::ReplyTooLarge,
                format!("the reply takes more than {limit} bytes, which follows client.memory_max"),
            ),
            (Purpose::Other, _) => Self::new(
                ErrorCode::Unknown,
                "the request was executed, but client.memory_max leaves no room for its reply",
            ),
        }
    }

    fn of(code: Cow<'static, str>, status: StatusCode, detail: String) -> Self {
        Self { r#type: "about:blank", title: "", status: 0, code, detail, extras: None }
            .with_status(status)
    }

    /// The same error under another status, which must keep to G2.
    #[must_use]
    pub fn with_status(self, status: StatusCode) -> Self {
        let title = status.canonical_reason().unwrap_or_default();
        Self { title, status: status.as_u16(), ..self }
    }

    /// Adds a member to the body.
    #[must_use]
    pub fn with_member(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.extras.get_or_insert_default().members.insert(name.to_owned(), value.into());
        self
    }

    fn unavailable(self) -> Self {
        self.with_status(StatusCode::SERVICE_UNAVAILABLE)
    }

    /// The same for a request that changes nothing, and so has no outcome to be in doubt about.
    #[must_use]
    pub fn of_read(self) -> Self {
        if self.status() == StatusCode::GATEWAY_TIMEOUT { self.unavailable() } else { self }
    }

    /// The same for a script that has changed nothing: a right that it lacked is the caller's.
    pub fn of_script(self) -> Self {
        let (_, start, _) = split_reply(DENIED_IN_SCRIPT);
        let Some(denial) = self.detail.strip_prefix(start) else { return self };
        Self::new(ErrorCode::NoPerm, denial.rsplit_once(" script: ").map_or(denial, |it| it.0))
    }

    /// Whether it has this code.
    pub fn is(&self, code: impl Code) -> bool {
        self.code == code.describe().0
    }

    /// The status of the response.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).expect("it was made from a status")
    }

    /// The stable code.
    #[must_use]
    pub fn code(&self) -> &str {
        &self.code
    }

    /// What is at fault.
    #[must_use]
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// The body of the response.
    #[must_use]
    pub fn to_json(&self) -> String {
        #[derive(Serialize)]
        struct Body<'a> {
            #[serde(flatten)]
            problem: &'a Problem,
            #[serde(flatten)]
            members: Option<&'a Map<String, Value>>,
        }
        let members = self.extras.as_ref().map(|it| &it.members);
        serde_json::to_string(&Body { problem: self, members }).expect("all names are strings")
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, text) = (self.status(), HeaderValue::from_static);
        let mut response =
            (status, [(CONTENT_TYPE, text(MEDIA_TYPE))], self.to_json() + "\n").into_response();
        let headers = response.headers_mut();
        if [StatusCode::SERVICE_UNAVAILABLE, StatusCode::TOO_MANY_REQUESTS].contains(&status) {
            headers.insert(RETRY_AFTER, text("1"));
        }
        if status == StatusCode::UNAUTHORIZED {
            // A browser answers `Basic` with a dialog, which a page that uses tokens does not want.
            let challenge = if self.is(HttpError::InvalidToken) {
                r#"Bearer realm="warlock", error="invalid_token""#
            } else {
                r#"Basic realm="warlock", charset="UTF-8", Bearer realm="warlock""#
            };
            headers.insert(WWW_AUTHENTICATE, text(challenge));
        }
        for (name, value) in self.extras.iter().flat_map(|it| &it.headers) {
            headers.insert(name, value.clone());
        }
        // For an application that has its own format for errors.
        response.extensions_mut().insert(self);
        response
    }
}

/// A mistake in the path or the parameters of a request.
pub fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(HttpError::InvalidRequest, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_keep_their_class_and_code() {
        for (reply, status, code) in [
            ("CLUSTERDOWN no master with a quorum can be reached", 503, "CLUSTERDOWN"),
            ("UNKNOWN the command was proposed", 504, "UNKNOWN"),
            ("UNBLOCKED", 503, "UNBLOCKED"),
            ("UNBLOCKED the owner has cancelled this request", 409, "UNBLOCKED"),
            ("DENIED this cluster accepts clients only over TLS", 403, "tls-required"),
            ("NOAUTH Authentication required.", 401, "NOAUTH"),
            ("NOPERM No permissions to access a key", 403, "NOPERM"),
            ("FENCED the token does not hold the lock", 409, "FENCED"),
            ("SERIAL expected 2 and got 4", 409, "SERIAL"),
            ("TRYAGAIN wait [change-in-progress]", 503, "change-in-progress"),
            ("REFUSED n9 is no member [not-a-member]", 409, "not-a-member"),
            ("ERR max number of clients reached", 503, "too-many-clients"),
            ("ERR the replies before this one are too long: ask again", 503, "gateway-busy"),
            ("ERR Protocol error: too big request: at most 9 bytes", 413, "command-too-large"),
            ("ERR syntax error", 400, "ERR"),
            ("WRONGTYPE Operation against a key", 409, "WRONGTYPE"),
            ("NOSCRIPT No matching script.", 404, "NOSCRIPT"),
            ("invalid-token is what a script says", 400, "ERR"),
            ("", 400, "ERR"),
        ] {
            let problem = Problem::from_reply(reply);
            assert_eq!((problem.status().as_u16(), problem.code()), (status, code), "{reply}");
        }
    }

    #[test]
    fn only_an_unknown_outcome_is_504_and_never_that_of_a_read() {
        for (error, _) in ErrorCode::ALL {
            let problem = Problem::new(*error, "");
            let is_refusal = |it: StatusCode| it.is_client_error() || it.as_u16() == 503;
            let is_unknown = [ErrorCode::Unknown, ErrorCode::NoReply].contains(error);
            assert_eq!(is_refusal(problem.status()), !is_unknown, "{error}");
            assert!(is_refusal(problem.of_read().status()), "{error}");
        }
    }

    #[test]
    fn a_response_says_how_to_go_on() {
        let problem = Problem::from_reply("LOADING soon").with_member("extra", 1);
        let expected = serde_json::json!({
            "type": "about:blank", "title": "Service Unavailable", "status": 503,
            "code": "LOADING", "detail": "soon", "extra": 1,
        });
        assert_eq!(serde_json::from_str::<Value>(&problem.to_json()).unwrap(), expected);
        let response = problem.into_response();
        assert_eq!(response.headers()[CONTENT_TYPE], MEDIA_TYPE);
        assert_eq!(response.headers()[RETRY_AFTER], "1");
        let response = Problem::from_reply("WRONGPASS no").into_response();
        assert!(response.headers()[WWW_AUTHENTICATE].as_bytes().starts_with(b"Basic "));
    }
}
