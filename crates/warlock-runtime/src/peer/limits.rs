//! The limits of the peer transport, with their reasons.

use std::time::Duration;

use warlock_paxos::{MESSAGE_LENGTH_MAX, MESSAGE_VERSION};

/// The oldest version of the handshake. It carries no messages, but a restored or recovered node
/// must be able to tell a node of any release that its cluster has ended.
pub(super) const VERSION_MIN: u16 = 1;

/// The newest protocol version, which is that of the message encoding.
pub(super) const VERSION_MAX: u16 = MESSAGE_VERSION as u16;

const _: () = assert!(VERSION_MIN <= VERSION_MAX);

/// Longest string of a handshake in bytes: host names have at most 253.
pub(super) const STRING_LENGTH_MAX: usize = 300;

/// Fits the largest membership and boot list. Bounds the memory for an unauthenticated host.
pub(super) const HANDSHAKE_LENGTH_MAX: usize = 24 * 1024;

/// How long connecting may take, and how long the other end of a handshake may be silent at first.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Later it may be silent for longer, by this multiple of what the handshake has taken so far. That
/// covers a slow host, and a distant member that calls a joining node back and has to ask others.
pub(super) const SILENCE_GROWTH: u32 = 8;

/// The timeout of a whole handshake or request, however it proceeds.
pub(super) const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(30);

/// How long a connection that has to be renewed may last. It works meanwhile, and to close it
/// before the new one stands may cost the master its lease. The new one waits no longer for the end
/// of the old one.
pub(super) const RENEWAL_TIME_MAX: Duration = HANDSHAKE_TIME_MAX;

/// Most secrets that a dialer offers, and most warrants of a successor: one in force, and the next.
pub(super) const SECRETS_MAX: usize = 2;

/// How long a removed node stays connected, so that it learns of its removal.
pub(super) const REMOVAL_GRACE: Duration = Duration::from_secs(2);

/// Most frames that wait for one peer on one lane.
pub(super) const QUEUE_FRAMES_MAX: usize = 8192;

/// Most bytes that wait for one peer on one lane: any one message fits an empty lane.
pub(super) const QUEUE_BYTES_MAX: usize = 2 * MESSAGE_LENGTH_MAX;

/// A note is dropped if more than this waits before it, so that notes never fill a lane.
pub(super) const QUEUE_SHORT_BYTES: usize = 512 * 1024;
pub(super) const QUEUE_SHORT_FRAMES: usize = QUEUE_FRAMES_MAX / 8;

/// Content that the system holds for one peer at first, in bytes: 25 ms at 10 Mbit/s.
pub(super) const BUFFER_LENGTH: usize = 32 * 1024;

/// The least that it holds: with less a stream would wait for each of its packets.
pub(super) const BUFFER_LENGTH_MIN: usize = 16 * 1024;

/// After so much content the receiver acknowledges at once: before the sender has to wait.
pub(super) const ACKNOWLEDGED_MIN: usize = BUFFER_LENGTH_MIN / 2;

/// The most that it holds: the kernel doubles this, for 1 Gbit/s at 130 ms. It also reduces it to
/// `net.core.wmem_max`.
pub(super) const BUFFER_LENGTH_MAX: usize = 8 * 1024 * 1024;

/// The size of one vectored write.
pub(super) const WRITE_BYTES_MAX: usize = 1024 * 1024;
pub(super) const WRITE_FRAMES_MAX: usize = 64;

/// A connection ends if the peer reads nothing for this long while data waits.
pub(super) const WRITE_STALL_MAX: Duration = Duration::from_secs(10);

/// Bytes that the peer's system does not acknowledge for so long end the connection: after a
/// partition a new one is made sooner than the old one would send again. The time that the
/// handshake took is added, which covers a retransmission at any distance.
pub(super) const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(2);

/// The most that is added: a handshake that takes longer has waited for a host, not for a link.
pub(super) const RETRANSMISSION_TIME_MAX: Duration = Duration::from_secs(8);

/// The receive buffer of an idle connection in bytes; it grows with the frames that arrive.
pub(super) const READ_BUFFER_LENGTH: usize = 64 * 1024;

/// A receive buffer larger than this is given back once it is empty.
pub(super) const READ_BUFFER_KEPT_MAX: usize = 1024 * 1024;

pub(super) const RETRY_MIN: Duration = Duration::from_millis(10);

pub(super) const RETRY_MAX: Duration = Duration::from_millis(250);

/// The longest time between two dials, so a listening node has heard every member that reaches it.
pub const SEEK_TIME_MAX: Duration = SILENCE_MAX.saturating_add(RETRY_MAX);

/// The same if earlier dials were refused at once. It suffices for one of several initial members:
/// a member would have to miss them all.
pub const SEEK_TIME: Duration = RETRY_MAX.saturating_add(Duration::from_millis(100));

/// An unreachable peer is noticed after this time even if nothing is sent to it.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(5);

/// For how long proposals are held for a peer that no quorum needs, and how many bytes of them.
pub(super) const HELD_TIME_MAX: Duration = Duration::from_millis(8);
pub(super) const HELD_BYTES_MAX: usize = 256 * 1024;
