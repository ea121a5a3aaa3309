//! The limits of a node, each with the reason for its value. The limits for clients are in
//! [`client::limits`](crate::client::limits).

use warlock_paxos::Span;

/// Length of a batch from which on it is applied on a thread of its own, in bytes: small ones are
/// done sooner than that thread would wake.
pub const LONG_BATCH: usize = 256 * 1024;

/// Length of a command, in bytes, from which on it goes into the log in parts: 50 ms of a link of
/// 10 Mbit/s, which others behind it would wait for.
pub const LONG_COMMAND: usize = 64 * 1024;

/// The total [weight](crate::api::worker::Chunk::weight) of the commands that one node may have in
/// the log at a time, unless it is a single command: about half a second of work.
pub const WEIGHT_MAX: usize = 8 * 1024 * 1024;

/// If a long command delays others for more than this, they get as much time before the next.
pub const HELD_UP: Span = Span::from_millis(100);

/// Longest part of a command, in bytes.
pub const PART_BYTES_MAX: usize = 128 * 1024;

/// Parts of this node's long commands that are on their way at a time, in bytes: as much as a fast
/// network and fast disks take in a round.
pub const PARTS_IN_FLIGHT_MAX: usize = 1024 * 1024;

/// Parts that a voter may lack which keeps up, in bytes: a second or two of a slow link, for which
/// its clients wait.
pub const PARTS_BEHIND_MAX: usize = 2 * 1024 * 1024;

/// A voter that gets no further for so long is not waited for.
pub const BEHIND_PATIENCE: Span = Span::from_millis(1_000);

/// Slots that a voter may lack before the first part and still count as keeping up.
pub const BEHIND_SLOTS_MAX: u64 = 64;

/// What long commands have taken for so long tells how long the rest will take.
pub const RATE_KNOWN_AFTER: Span = Span::from_millis(1_000);

/// A start repeats the long batches behind the newest snapshot, so there is a new one when they
/// have taken so long.
pub const WORK_REPEATED_MAX: Span = Span::from_millis(20_000);

/// The same for short ones, of which millions may be in a log that is not long; and so many
/// nanoseconds more for each byte of the state, as a snapshot of that costs everybody.
pub const SHORT_REPEATED_MAX: Span = Span::from_millis(3_000);
/// See [`SHORT_REPEATED_MAX`].
pub const REPEATED_NANOS_PER_BYTE: u64 = 200;

/// How long to wait after a snapshot that could not be written.
pub const SNAPSHOT_REST: Span = Span::from_millis(5_000);

/// Peers that are sent a snapshot at a time. More would only share the same disk, and each holds
/// an open file; who comes too many asks another node, or later.
pub const SNAPSHOT_STREAMS_MAX: usize = 2;

/// A transfer that is idle for this long is dropped. A broken connection is back sooner, and a node
/// that restarts begins again.
pub const SNAPSHOT_STREAM_IDLE: Span = Span::from_millis(10_000);

/// A peer that is being sent a snapshot and has asked for nothing for so long takes no room any
/// more: it is gone, or has all of it.
pub const SNAPSHOT_STREAM_PAUSE: Span = Span::from_millis(1_000);

/// Clients that copy a backup at a time. Each holds an open file, and the space of a snapshot that
/// may have had successors since.
pub const BACKUPS_MAX: usize = 2;

/// How long a client may take for a backup: after that its file is closed, however busy it is.
pub const BACKUP_TIME_MAX: Span = Span::from_millis(3_600_000);

/// What came of a snapshot is thrown away if nothing more comes of it for so long: somebody else
/// had what was missing.
pub const SNAPSHOT_RECEIVING_IDLE: Span = Span::from_millis(60_000);

/// How much more log may be kept than would make a snapshot due, while a node that answers needs
/// it: beyond this the log is dropped, and the node gets a newer snapshot.
pub const LOG_KEPT_FACTOR: u64 = 4;

/// One part in so many of the memory for data is left to the log behind the newest snapshot,
/// however full the memory is.
pub const LOG_IN_MEMORY_SHARE: u64 = 8;

/// Bytes of content that may wait for the disk or the state machine. A node that is slower than the
/// others would otherwise gather in memory what they write, for as long as that lasts.
pub const UNWRITTEN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A reply of up to this many bytes is started however much memory other connections hold.
pub const REPLY_ALWAYS: usize = 1024 * 1024;

/// Bits of a proposal's sequence number that count within one boot: far more than a process uses.
pub(crate) const SEQUENCE_BITS: u32 = 40;
