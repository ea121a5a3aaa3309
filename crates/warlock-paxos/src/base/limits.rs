//! The limits of this crate, with the reason for each value.

use core::ops::Range;

use crate::base::Span;

/// A master proposes fewer than this many slots beyond what its ballot has decided (W1).
///
/// A new master fills this many slots after the last recovered one before it proposes commands. The
/// proof that an old proposal is never executed late depends on it (`docs/internals/proofs.md`,
/// "Fate").
pub const WINDOW_MAX: u64 = 8;

/// Slots in flight where a round trip costs no more than a sync: one syncing and one in transit.
pub const WINDOW_MIN: u64 = 2;

/// The longest encoded message in bytes; the transport refuses longer frames.
pub const MESSAGE_LENGTH_MAX: usize = 8 * 1024 * 1024;

/// The longest note between hosts in bytes. It delays a proposal behind it by 50 ms at 10 Mbit/s.
pub const NOTE_LENGTH_MAX: usize = 64 * 1024;

/// Bytes of commands in one batch. Longer commands are split into parts.
///
/// Larger batches save few syncs but delay everything behind them. This size takes 200 ms on a link
/// of 10 Mbit/s.
pub const BATCH_BYTES: usize = 240 * 1024;

/// From this round trip on, a peer is at another site. Windows then follow the distance.
pub const FAR: Span = Span::from_millis(10);

/// Bytes of commands in one batch at most, if a round takes long and much is to be proposed.
/// [`WINDOW_MAX`] such batches carry 780 Mbit/s at 80 ms.
pub const FAR_BATCH_BYTES: usize = 960 * 1024;

/// The same at least: smaller batches would cost more syncs than they save waiting.
pub const FAR_BATCH_BYTES_MIN: usize = 32 * 1024;

/// Bytes of commands in a leader's queue. Further proposals are dropped, and later resent.
pub const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of decided batches that a replica keeps in memory while no connected peer is missing them.
pub const LOG_BYTES_KEPT: usize = 4 * 1024 * 1024;

/// Bytes of decided batches that a replica keeps in memory for lagging peers. A peer that lags
/// further is served from the log on disk, or gets a snapshot.
pub const LOG_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of batches that an acceptor accepts while it is missing earlier decided slots.
///
/// A gap can last as long as a disk hangs. Beyond this limit the node does not vote until it has
/// caught up, and learns the skipped slots from a peer. The value covers 20 MB/s of writes during
/// the transfer of a 1 GiB snapshot.
pub const ACCEPTED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Bytes that acceptor and replica need for a pvalue in addition to its batch.
pub const PVALUE_OVERHEAD_BYTES: usize = 256;

/// Bytes of pvalues in a promise that is sent as one message. The remainder of the message is
/// for the other fields. A larger promise is sent in parts.
pub const PROMISE_BYTES_MAX: usize = MESSAGE_LENGTH_MAX - 64 * 1024;

/// Bytes of pvalues in one part of a promise. A single larger pvalue is sent alone. A part must
/// cross a slow link before the candidate gives up.
pub const PROMISE_PART_BYTES: usize = 256 * 1024;

/// Bytes of batches in one `Learned`. A single larger batch is sent alone.
pub const LEARNED_BYTES: usize = 256 * 1024;

/// The most that this grows to for a distant peer, while the link is fast enough.
pub const FAR_LEARNED_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of a snapshot in one message.
pub const SNAPSHOT_CHUNK_BYTES: u64 = 256 * 1024;

/// Bytes of a snapshot that are requested but not yet written. This keeps both disk and network
/// busy, and bounds the memory that a slow disk ties up.
pub const SNAPSHOT_WINDOW_BYTES: u64 = 8 * SNAPSHOT_CHUNK_BYTES;

/// The most that this grows to for a distant peer: 800 Mbit/s at 80 ms.
pub const FAR_SNAPSHOT_WINDOW_BYTES: u64 = 4 * SNAPSHOT_WINDOW_BYTES;

/// Bytes of submissions that wait for their outcome on one node. Further ones are refused.
pub const SUBMISSIONS_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Read index requests that a new master defers until it serves. Further ones must be retried.
pub const READS_ASKED_MAX: usize = 4096;

/// The exclusive bound on slots, views, rounds and lengths in a message. No cluster counts this
/// far, and counting on from here does not overflow.
pub const NUMBERS_END: u64 = 1 << 62;

/// The longest round trip that is measured. A later reply to a heartbeat is ignored.
pub const ROUND_TRIP_MAX: Span = Span::from_millis(5000);

/// The longest lease. A peer that asks for more gets this, so that it cannot block elections.
pub const LEASE_MAX: Span = Span::from_millis(60_000);

/// Heartbeats between two probes of an idle disk. At the usual ten per second, a hung disk is
/// detected within ten seconds, and a sleeping disk is woken no more often.
pub const PROBE_ROUNDS: u64 = 100;

/// Digests kept per node for comparison, at one per second. A node that lags further is compared
/// once it has caught up.
pub const DIGESTS_KEPT: usize = 16;

/// Boots remembered per data directory. Hundreds can happen while another member is down, and the
/// whole list must fit into a handshake.
pub const STARTS_MAX: usize = 1000;

/// Limit (cluster): Voters. A further one is refused. It would make quorums slower, not safer.
pub const VOTERS_MAX: usize = 7;

/// Voters in any membership. Only [`Change::Seat`](crate::Change::Seat) exceeds [`VOTERS_MAX`], for
/// hosts whose nodes fail in numbers, as the tabs of a browser do.
pub const SEATS_MAX: usize = 21;

/// Limit (cluster): Observers. A further one is refused. The master sends every batch to each.
pub const OBSERVERS_MAX: usize = 16;

/// Holders of read leases in one message, and in an acceptor's memory. This is enough for every
/// member with two processes.
pub const HOLDERS_MAX: usize = 64;

/// A holder that has kept writes waiting must keep up for two lease periods before it gets another
/// read lease. The pause doubles with each further delay, up to 2 to this power.
pub const HOLDER_PAUSE_DOUBLINGS_MAX: u32 = 6;

/// Lease periods for which a holder must keep up before its earlier delays are forgotten.
pub const HOLDER_PAUSE_FORGOTTEN: u64 = 2 << HOLDER_PAUSE_DOUBLINGS_MAX;

/// Ranges of used node ids in a membership. At this limit, requests for a specific id are ignored.
pub const ID_RANGES_MAX: usize = 16;

/// Bytes in a member's address: the longest host name with a port.
pub const ADDRESS_BYTES_MAX: usize = 255 + 6;

/// Decided slots that an observer may be missing when it is promoted (M6). This covers the slots in
/// flight under load, and no more than a commander soon sends again.
pub const PROMOTION_LAG_MAX: u64 = 2 * WINDOW_MAX;

/// How long a voter with a higher priority must be fit before the master hands over to it. A node
/// that fails soon after each start thus never leads.
pub const PRIORITY_PATIENCE: Span = Span::from_millis(10_000);

/// How often that time doubles for a node that keeps losing the leadership: to 320 s.
pub const PRIORITY_DOUBLINGS_MAX: u32 = 5;

/// The doublings of a node are forgotten when it has not become the master for this long. It
/// exceeds the longest wait.
pub const PRIORITY_MEMORY: Span = Span::from_millis(900_000);

const _: () = assert!(ID_RANGES_MAX > VOTERS_MAX + 1);
const _: () = assert!(HOLDERS_MAX >= 2 * (2 * VOTERS_MAX + OBSERVERS_MAX));
const _: () = assert!(WINDOW_MIN <= WINDOW_MAX && WINDOW_MIN > 0);
// The promise of an acceptor without a gap fits into one `P1b`: the slots that a master recovered
// and proposed again, its barrier, and as many again after that. Batches are larger only while no
// member is known to be unable to receive a promise in parts.
const _: () = {
    assert!(4 * WINDOW_MAX < (PROMISE_BYTES_MAX / BATCH_BYTES) as u64);
    assert!(FAR_LEARNED_BYTES + FAR_BATCH_BYTES < MESSAGE_LENGTH_MAX);
};
const _: () = assert!(LOG_BYTES_KEPT <= LOG_BYTES_MAX);

/// The readings of a wall clock that has been set, in microseconds since the Unix epoch: from the
/// start of 2025, before any release of this program, to the year 3111. A machine with a dead clock
/// battery starts in 1970, or at the date of its firmware.
pub const WALL_CLOCK_MICROS: Range<u64> = 1_735_689_600_000_000..1 << 55;

/// How long a quorum of wall clocks must differ from the date by a second or more before the date
/// steps. A clock is often wrong briefly, until its time service corrects it, and keys that expired
/// meanwhile would not come back.
pub const DATE_PATIENCE: Span = Span::from_millis(5000);

/// An idle log advances once the date has been corrected by this many microseconds since its last
/// batch. This bounds how late a key with an absolute expiry time expires. The correction after an
/// election is smaller.
pub const DATE_DRIFT_MICROS: u64 = 500_000;

/// Microseconds for which a log may stay idle while keys have a TTL. They can live this much longer
/// if all nodes restart. One sync per minute is cheap.
pub const IDLE_MICROS_MAX: u64 = 60_000_000;

/// Microseconds by which a wall clock's offset from log time may differ from the recorded offset.
/// Smaller changes are not written.
pub const WALL_AHEAD_ERROR_MICROS: u64 = 100_000;
