//! The limits of a room, with the reason for each value.

use warlock_paxos::Span;

const KIB: usize = 1024;

/// Bytes of an entry: 64 KiB, and room for what its encryption adds.
pub const ENTRY_BYTES_MAX: usize = 64 * KIB + 64;

/// The same for a snapshot of the application. It goes through the log in one piece.
pub const SNAPSHOT_BYTES_MAX: usize = 512 * KIB + 64;

/// What an entry counts for in addition to its bytes.
pub const ENTRY_OVERHEAD: usize = 32;

/// Bytes of the entries behind the snapshot. A new snapshot is due at half of it.
pub const HISTORY_BYTES_MAX: usize = 2048 * KIB;

/// Bytes of the entries of one peer that wait to be applied.
pub const OUTBOX_BYTES_MAX: usize = 16 * 1024 * KIB;

/// Bytes of entries from which a proposal takes no further one.
pub(crate) const PROPOSAL_BYTES: usize = 128 * KIB;

/// Bytes of a proposal: a snapshot, and entries.
pub(crate) const PROPOSAL_BYTES_MAX: usize = 768 * KIB;

/// Bytes of frames from which a packet takes no further one.
pub(crate) const PACKET_BYTES: usize = 64 * KIB;

/// Bytes of a packet. The longest frames are a part of a promise, and decided batches.
pub const PACKET_BYTES_MAX: usize = 4096 * KIB;

/// Bytes of the replicated state: the history, a snapshot, and a serial number for every id.
pub(crate) const STATE_BYTES_MAX: usize = 4096 * KIB;

/// Bytes of batches that are kept for a peer that catches up, or accepted beyond a gap.
pub(crate) const LOG_BYTES_MAX: usize = 8192 * KIB;

/// Voters of a room, unless its founder asks for another number.
pub const VOTERS_DEFAULT: u8 = 7;

/// Links of one peer: to every other member, and to some that want to join.
pub const LINKS_MAX: usize = 64;

/// The lease of a small room. A failover takes about this long.
pub(crate) const LEASE_MIN: Span = Span::from_millis(500);

/// The lease of the largest room. There are four heartbeats in a lease.
pub(crate) const LEASE_MAX: Span = Span::from_millis(1600);

/// The least lease for each member, and for each pair of voters. So the rate of heartbeats stays
/// about the same as a room grows.
pub(crate) const LEASE_PER_MEMBER: Span = Span::from_millis(45);
pub(crate) const LEASE_PER_PAIR: Span = Span::from_millis(15);

/// For how many thousandths of a lease a member may be silent before it is removed. One that is
/// removed by mistake joins again by itself.
pub(crate) const SILENCE_PER_MILLE: u64 = 1400;

/// The time between two requests to join or to vote, and before a refused entry is sent again.
pub(crate) const RETRY: Span = Span::from_millis(200);

/// How often a master considers the members, unless something happens earlier.
pub(crate) const REVIEW: Span = Span::from_millis(50);

const _: () = assert!(SNAPSHOT_BYTES_MAX + PROPOSAL_BYTES + ENTRY_BYTES_MAX < PROPOSAL_BYTES_MAX);
const _: () = assert!(HISTORY_BYTES_MAX + SNAPSHOT_BYTES_MAX + (16 << 16) < STATE_BYTES_MAX);
