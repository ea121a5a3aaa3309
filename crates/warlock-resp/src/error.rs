//! Protocol errors.

/// Input that violates the protocol or exceeds a limit.
///
/// `Display` gives the text that Redis sends, without the `ERR ` in front. The stream cannot be
/// resynchronised after such an error: send it to the peer, then close the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProtocolError {
    /// An inline request does not end within its limit.
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    /// The line with the number of arguments does not end within its limit.
    #[error("Protocol error: too big mbulk count string")]
    CountTooLong,
    /// The number of arguments is no number, or past the limit.
    #[error("Protocol error: invalid multibulk length")]
    InvalidCount,
    /// The number of arguments is past the limit that holds before authentication.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedCount,
    /// An argument does not start with `$`.
    #[error("Protocol error: expected '$', got '{}'", printable(*.got))]
    ExpectedBulk {
        /// The byte found there.
        got: u8,
    },
    /// The line with the length of an argument does not end within its limit.
    #[error("Protocol error: too big bulk count string")]
    LengthTooLong,
    /// The length of an argument is no number, negative, or not the distance to the next line end.
    #[error("Protocol error: invalid bulk length")]
    InvalidLength,
    /// The length of an argument is past the limit.
    #[error("Protocol error: invalid bulk length")]
    ArgumentTooLong,
    /// The length of an argument is past the limit that holds before authentication.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedLength,
    /// The arguments of a request are longer in sum than a request may be.
    #[error("Protocol error: too big request")]
    RequestTooLong,
    /// Quotes of an inline request are not closed, or something follows the closing quote.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// A reply starts with a byte that announces no type.
    #[error("Protocol error: unknown reply type '{}'", printable(*.got))]
    UnknownReplyType {
        /// The byte found there.
        got: u8,
    },
    /// A reply is of a type whose length is not known in advance, which is not supported.
    #[error("Protocol error: streamed replies are not supported")]
    StreamedReply,
    /// A reply's bytes do not fit its type.
    #[error("Protocol error: malformed reply")]
    InvalidReply,
    /// A reply is longer than its limit.
    #[error("Protocol error: too big reply")]
    ReplyTooLong,
    /// A reply holds more values than its limit.
    #[error("Protocol error: too many values in reply")]
    ReplyTooManyValues,
    /// A reply is nested deeper than its limit.
    #[error("Protocol error: reply nested too deep")]
    ReplyTooDeep,
}

/// The byte as Redis would show it: line ends become spaces. Bytes that are no printable ASCII
/// become `?`, because they are no text by themselves.
fn printable(byte: u8) -> char {
    match byte {
        b'\r' | b'\n' => ' ',
        b' '..=b'~' => char::from(byte),
        _ => '?',
    }
}
