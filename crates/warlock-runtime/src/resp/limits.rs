//! Limits on client sockets. The limits on clients are in [`warlock_node::client::limits`].

use std::time::Duration;

use warlock_paxos::Span;

/// Bytes that one read of a socket asks for. Long enough for a pipeline of a thousand small
/// commands, short enough that the buffer, which connections share, stays in the cache.
pub(super) const READ_LENGTH: usize = 64 * 1024;

/// Reads of one connection per turn. One that has more data waits for the next turn.
pub(super) const READS_PER_TURN: usize = 4;

/// Bytes by which the memory of a worker's clients changes before the other threads are told.
pub(super) const MEMORY_STEP: usize = 256 * 1024;

/// How long a client may keep sending after it was told of a protocol error.
pub(super) const FAREWELL: Span = Span::from_millis(5000);

/// How often a worker looks for further commands before those that it has leave for the log. Each
/// look costs two system calls, and the next finds less.
pub(super) const GATHERINGS_MAX: usize = 16;

/// Finished connections that a worker closes in one turn. Each takes the kernel some microseconds.
pub(super) const CLOSES_PER_TURN: usize = 128;

/// How long a worker spends on TLS handshakes in one turn. It completes the step that it has begun.
pub(super) const HANDSHAKES_PER_TURN: Span = Span::from_millis(1);

/// Limit (TLS): Bytes of a client's handshake, with its certificates. The connection is closed.
pub(super) const HANDSHAKE_LENGTH_MAX: usize = 64 * 1024;

/// Bytes of the longest TLS record, with its header (RFC 5246, section 6.2.3).
pub(super) const RECORD_LENGTH_MAX: usize = 16 * 1024 + 2048 + 5;

/// Bytes of replies that are encrypted for one write. No more than this waits as ciphertext.
pub(super) const SEALED_MAX: usize = 64 * 1024;

/// Such writes of one connection per turn: a few hundred microseconds of work.
pub(super) const SEALINGS_PER_TURN: usize = 8;

/// Bytes that an idle TLS session takes: its state, its keys and its smallest buffer.
pub(super) const SESSION_MEMORY: usize = 7 * 1024;

/// Clients that may wait to be accepted; the kernel lowers it to its own limit.
pub(crate) const BACKLOG: i32 = 4096;

/// Clients beyond the limit that are being refused at the same time.
pub(super) const REFUSALS_MAX: usize = 8;

/// Such a client that sends nothing for this long is refused in plain text.
pub(super) const REFUSAL_SILENCE_MAX: Span = Span::from_millis(200);

/// How long such a client has for its handshake and its first request.
pub(super) const REFUSAL_MAX: Span = Span::from_millis(1000);

/// Limit (backups): Time in which a client of `SYNC` reads nothing. The connection is closed.
pub(super) const EXPORT_STALL_MAX: Duration = Duration::from_secs(60);

/// Bytes of one reply of the target of `MIGRATE`.
pub(super) const TARGET_LINE_MAX: u64 = 4096;

const _: () = assert!(READ_LENGTH >= 2 * RECORD_LENGTH_MAX);
