//! Limits on client sockets. The limits on clients are in [`warlock_node::client::limits`].

use warlock_paxos::Span;

/// Bytes that one read of a socket asks for. Long enough for a pipeline of a thousand small
/// commands, short enough that the buffer, which connections share, stays in the cache.
pub(super) const READ_LENGTH: usize = 64 * 1024;

/// Reads of one connection per turn. One that has more data waits for the next turn.
pub(super) const READS_PER_TURN: usize = 4;

/// Keys from the disk whose reads are answered in one turn: a few hundred microseconds of work.
pub(super) const FETCHED_PER_TURN: usize = 48;

/// How long a client may keep sending after it was told of a protocol error.
pub(super) const FAREWELL: Span = Span::from_millis(5000);

/// How often a worker looks for further commands before those that it has leave for the log. Each
/// look costs two system calls, and the next finds less.
pub(super) const GATHERINGS_MAX: usize = 16;
