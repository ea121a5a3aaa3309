//! The limits of the peer transport, with their reasons.

use std::time::Duration;

use warlock_paxos::{MESSAGE_LENGTH_MAX, MESSAGE_VERSION, MESSAGE_VERSION_MIN};

/// Oldest protocol version that this build speaks.
pub(super) const VERSION_MIN: u16 = MESSAGE_VERSION_MIN as u16;

/// Newest protocol version that this build speaks; it is that of the encoding of messages.
pub(super) const VERSION_MAX: u16 = MESSAGE_VERSION as u16;

const _: () = assert!(VERSION_MIN <= VERSION_MAX);

/// Longest string of a handshake in bytes: host names have at most 253.
pub(super) const STRING_LENGTH_MAX: usize = 300;

/// Longest body of a handshake in bytes: a membership of the most nodes with the longest addresses
/// fits, and the longest list of starts. An unauthenticated host cannot make this node hold more.
pub(super) const HANDSHAKE_LENGTH_MAX: usize = 24 * 1024;

/// A handshake that takes longer is broken off; so is an attempt to connect.
pub(super) const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(2);

/// A node that wants to join waits for the answer no longer: the member asked has to ask others.
pub(super) const JOIN_TIME_MAX: Duration = Duration::from_secs(5);

/// A node that wants to join answers sooner when it is called back: the handshake waits for that.
pub(super) const CALL_TIME_MAX: Duration = Duration::from_secs(1);

const _: () = assert!(CALL_TIME_MAX.as_millis() < HANDSHAKE_TIME_MAX.as_millis());

/// A node that is no member any more has so long to learn it on the connections that it has.
pub(super) const REMOVAL_GRACE: Duration = Duration::from_secs(2);

/// Most frames that wait for one peer on one lane.
pub(super) const QUEUE_FRAMES_MAX: usize = 8192;

/// Most bytes that wait for one peer on one lane: any one message fits an empty lane.
pub(super) const QUEUE_BYTES_MAX: usize = 2 * MESSAGE_LENGTH_MAX;

/// Content that the system holds for one peer at first, in bytes: 25 ms at 10 Mbit/s.
pub(super) const BUFFER_LENGTH: usize = 32 * 1024;

/// The least that it holds: with less a stream would wait for each of its packets.
pub(super) const BUFFER_LENGTH_MIN: usize = 16 * 1024;

/// After so much content the receiver acknowledges at once: before the sender has to wait.
pub(super) const ACKNOWLEDGED_MIN: usize = BUFFER_LENGTH_MIN / 2;

/// The most that it holds; Linux permits no more without privileges.
pub(super) const BUFFER_LENGTH_MAX: usize = 208 * 1024;

/// Bytes and frames of one vectored write.
pub(super) const WRITE_BYTES_MAX: usize = 1024 * 1024;
/// See [`WRITE_BYTES_MAX`].
pub(super) const WRITE_FRAMES_MAX: usize = 64;

/// A peer that takes no byte for so long although some wait is given up.
pub(super) const WRITE_STALL_MAX: Duration = Duration::from_secs(10);

/// Bytes that the peer's system does not acknowledge for so long end the connection: after a
/// partition a new one is made sooner than the old one would send again.
pub(super) const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(2);

/// The receive buffer of an idle connection in bytes; it grows with the frames that arrive.
pub(super) const READ_BUFFER_LENGTH: usize = 64 * 1024;

/// A receive buffer larger than this is given back once it is empty.
pub(super) const READ_BUFFER_KEPT_MAX: usize = 1024 * 1024;

/// First wait before dialling again.
pub(super) const RETRY_MIN: Duration = Duration::from_millis(10);

/// Longest wait before dialling again.
pub(super) const RETRY_MAX: Duration = Duration::from_millis(250);

/// A node that has listened for so long was called by every member that looks for it and can reach
/// it: each dials again this long after it began to dial in vain.
pub(crate) const SEEK_TIME_MAX: Duration = HANDSHAKE_TIME_MAX.saturating_add(RETRY_MAX);

/// The same where the machine was there before, and refused to be dialled at once. One of several
/// initial members waits no longer: a member would have to miss them all.
pub(crate) const SEEK_TIME: Duration = RETRY_MAX.saturating_add(Duration::from_millis(100));

/// An unreachable peer is noticed after this time even if nothing is sent to it.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(5);

/// For how long proposals are held for a peer that no quorum needs, and how many bytes of them.
pub(super) const HELD_TIME_MAX: Duration = Duration::from_millis(8);
pub(super) const HELD_BYTES_MAX: usize = 32 * 1024;
