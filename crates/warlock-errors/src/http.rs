//! The errors that only the gateway gives, each with its HTTP status.

/// Declares [`HttpError`] from rows that also have a status.
macro_rules! with_statuses {
    ($(
        $(#[doc = $cause:literal])+
        $variant:ident = $status:literal $code:literal => $remedy:literal,
    )+) => {
        catalogue! {
            /// An error of the gateway itself. Its code is the member `code` of the response.
            HttpError: &'static str,
            "Errors of the HTTP gateway" {
                $($(#[doc = $cause])+ $variant = $code => $remedy,)+
            }
        }

        impl HttpError {
            /// The status of the response.
            #[must_use]
            pub const fn status(self) -> u16 {
                [$($status),+][self as usize]
            }
        }
    };
}

with_statuses! {
    /// A parameter, a header or the body is malformed, or out of range.
    InvalidRequest = 400 "invalid-request" => "Correct what the message names.",
    /// The body is not JSON, is nested too deeply, or does not have the expected members.
    InvalidJson = 400 "invalid-json" => "Correct the body.",
    /// A message on a WebSocket does not follow the protocol of its route.
    InvalidMessage = 400 "invalid-message" => "Correct the client. Nothing of the message was \
        stored.",
    /// The command would change the state of its connection, or take it over.
    CommandRefused = 400 "command-refused" => "Send a list in place of `MULTI`, or use a Redis \
        client.",
    /// The bearer token or ticket is unknown, has expired, or has ended with a logout or with its
    /// user's password.
    InvalidToken = 401 "invalid-token" => "Log in again.",
    /// The cluster requires TLS, or a password, token or ticket came from another machine without
    /// it.
    TlsRequired = 403 "tls-required" => "Use https://, and replace any secret that was sent.",
    /// The request comes from a web page whose origin is not allowed.
    ForeignOrigin = 403 "foreign-origin" => "Add the origin to `gateway.origins`.",
    /// The gateway has no route with this path.
    NoRoute = 404 "no-route" => "Check the path against `/openapi.json`.",
    /// The key, lock, feed or other resource does not exist.
    NotFound = 404 "not-found" => "Check its name.",
    /// The route does not have this method.
    MethodNotAllowed = 405 "method-not-allowed" => "Use a method from the header `Allow`.",
    /// The headers or the body of the request did not come in time.
    RequestTooSlow = 408 "request-too-slow" => "Send the request again, without pauses.",
    /// The lock was not granted in time.
    LockHeld = 409 "lock-held" => "Retry later, or wait longer with `wait`.",
    /// The key is not as `If-Match` or `If-None-Match` asks.
    PreconditionFailed = 412 "precondition-failed" => "Read the key, and decide again.",
    /// The body is longer than the gateway accepts.
    BodyTooLarge = 413 "body-too-large" => "Send less, or use a Redis client.",
    /// The command is longer than the node accepts.
    CommandTooLarge = 413 "command-too-large" => "Send less, or raise `client.request_bytes_max`.",
    /// A message on a WebSocket is longer than its route accepts.
    MessageTooLarge = 413 "message-too-large" => "Send smaller changes.",
    /// The name in the header `Host` is not one of the gateway's.
    UnknownHost = 421 "unknown-host" => "Add the name to `gateway.hosts`.",
    /// The header `Warlock-Cluster` names another cluster than that of the node.
    OtherCluster = 421 "other-cluster" =>
        "List only nodes of one cluster. After a restore, create a new client.",
    /// The reply to a read is too long or too deeply nested for the gateway.
    ReplyTooLarge = 422 "reply-too-large" => "Read less at a time, or use a Redis client.",
    /// The client's address has failed to log in too often, so its attempts wait too long.
    TooManyLogins = 429 "too-many-logins" => "Retry later. Stop the client that has a wrong \
        password: `ACL LOG` shows it.",
    /// The client's address has too many connections with a request or stream running.
    TooManyConnections = 429 "too-many-connections" => "Close some, or use another node.",
    /// The request line and the headers are too long, or there are too many headers.
    HeadTooLarge = 431 "head-too-large" => "Shorten them. Send a long key in a command.",
    /// The node's reply does not have the form that the gateway expects.
    Internal = 500 "internal-error" => "Check whether the request took effect, and report the \
        message as a bug.",
    /// The gateway has reached the limit that the message names.
    GatewayBusy = 503 "gateway-busy" => "Retry, or use another node.",
    /// The node is stopping, or has closed the gateway's connection.
    NodeUnavailable = 503 "node-unavailable" => "Retry, or use another node.",
}

/// Replies with the prefix `ERR` that are no mistake in the command, as (phrase, error).
const PHRASES: &[(&str, HttpError)] = &[
    ("the replies before this one are too long", HttpError::GatewayBusy),
    ("the reply is longer than client.output_bytes_max", HttpError::GatewayBusy),
    ("Protocol error: too big request", HttpError::CommandTooLarge),
    ("Protocol error: invalid bulk length", HttpError::CommandTooLarge),
];

impl HttpError {
    /// What an error reply without a code of its own means to a client of the gateway.
    #[must_use]
    pub fn of_reply(reply: &str) -> Option<Self> {
        let message = reply.strip_prefix("ERR ")?;
        PHRASES.iter().find(|(phrase, _)| message.starts_with(phrase)).map(|(_, error)| *error)
    }
}
