//! The limits of the client. Replies are bounded by [`ReplyLimits`](warlock_resp::ReplyLimits).

use std::time::Duration;

/// Calls that wait for their turn to be written to one connection; more wait in their callers.
pub const QUEUED_CALLS_MAX: usize = 1024;

/// Bytes of encoded commands that wait for the socket before no further call is taken. One call
/// alone may be longer.
pub const OUTPUT_BYTES_SOFT_MAX: usize = 256 * 1024;

/// Bytes by which the buffer of replies grows when it is full.
pub const INPUT_BYTES_STEP: usize = 16 * 1024;

/// Bytes of a credentials file, and of a file with certificates or a key.
pub const CREDENTIALS_BYTES_MAX: usize = 1024 * 1024;

/// Shortest TTL of a session. Surviving a change of master takes a TTL of several seconds.
pub const SESSION_TTL_MIN: Duration = Duration::from_millis(100);

/// Longest TTL of a session.
pub const SESSION_TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Longest limit of a wait or of a hold. A longer one counts as no limit.
pub const TIME_LIMIT_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Bytes of a candidate, or of the name of a client, in the owner of a lock.
pub const LABEL_BYTES_MAX: usize = 200;

/// Locks or sessions that a listing asks about in one call.
pub const QUESTIONS_AT_ONCE_MAX: usize = 256;

/// Members whose addresses a client learns.
pub const MEMBERS_MAX: usize = 32;

/// Exactly-once calls of a session that may begin after its oldest unanswered one, including that
/// one. Further calls wait for their turn.
pub const ONCE_CALLS_MAX: usize = 4096;

/// Changes that a watch reads in one call.
pub const CHANGES_AT_ONCE_MAX: usize = 256;
