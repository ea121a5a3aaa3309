//! Every bound of this crate, with the reason for its value.

use core::ops::Range;

use crate::base::time::Span;

/// Slots of its own that a master may have proposed beyond what is decided, exclusive.
///
/// A new master decides this many slots beyond the last one that it recovered before it leads on
/// its own; the proof that an old proposal can never be executed later rests on it
/// (`docs/internals/proofs.md`, "Fate").
pub const WINDOW_MAX: u64 = 8;

/// Slots in flight where a round trip costs no more than a sync: one syncing, one on its way.
pub const WINDOW_MIN: u64 = 2;

/// The longest encoded message in bytes; the transport refuses longer frames.
pub const MESSAGE_LENGTH_MAX: usize = 8 * 1024 * 1024;

/// Commands in one batch, in bytes; longer commands come in parts.
///
/// Larger batches save hardly any syncs, but hold up what comes behind them: this one takes 200 ms
/// on a link of 10 Mbit/s.
pub const BATCH_BYTES: usize = 240 * 1024;

/// Commands that wait in a leader's queue, in bytes; beyond it proposals are not taken and come
/// again.
pub const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Decided batches that a replica keeps in memory when no node that it hears from lacks them, in
/// bytes.
pub const LOG_BYTES_KEPT: usize = 4 * 1024 * 1024;

/// Decided batches that a replica keeps in memory for nodes that lag, in bytes; a node that lags
/// further is told from the log on disk, or gets a snapshot.
pub const LOG_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Batches that an acceptor accepts while it lacks earlier ones that are decided, in bytes. Beyond
/// it the node does not vote until it has caught up, and learns from a peer's log what it left out:
/// a gap may last for as long as a disk hangs. It is what 20 MB/s of writes come to while a
/// snapshot of 1 GiB is sent.
pub const ACCEPTED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// What acceptor and replica need to keep a pvalue, beside its batch, in bytes.
pub const PVALUE_OVERHEAD_BYTES: usize = 256;

/// Decided batches in one `Learned`, in bytes; a single larger batch is sent alone.
pub const LEARNED_BYTES: usize = 256 * 1024;

/// Part of a snapshot in one message, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: u64 = 256 * 1024;

/// Parts of a snapshot that were asked for and are not written yet, in bytes: enough that neither
/// disk nor network waits for the other, and all that a slow disk makes a node hold.
pub const SNAPSHOT_WINDOW_BYTES: u64 = 8 * SNAPSHOT_CHUNK_BYTES;

/// Submissions that wait for their fate on one node, in bytes; beyond it new ones are refused.
pub const SUBMISSIONS_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Questions for a read index that a new master keeps until it serves reads; those beyond it are
/// refused, and asked again.
pub const READS_ASKED_MAX: usize = 4096;

/// Slots, views, rounds and lengths that a peer names are below this number: no cluster counts so
/// far, and what is counted on from there does not overflow.
pub const NUMBERS_END: u64 = 1 << 62;

/// Heartbeats from one probe of an idle disk to the next: with the usual ten in a second, a disk
/// that hangs is noticed within ten seconds, and one that sleeps is woken no more often.
pub const PROBE_ROUNDS: u64 = 100;

/// Digests of each node that are remembered for comparison, one a second: a node that lags by more
/// is compared once it has caught up.
pub const DIGESTS_KEPT: usize = 16;

/// Starts of a data directory that are remembered: hundreds may pass while another member is down,
/// and all of them fit into a handshake.
pub const STARTS_MAX: usize = 1000;

/// Voters of one membership; more make every quorum slower and none safer.
pub const VOTERS_MAX: usize = 7;

/// Observers of one membership: the master sends every batch to each.
pub const OBSERVERS_MAX: usize = 16;

/// Ranges of node ids that a membership remembers as used, while wishes for ids are granted.
pub const ID_RANGES_MAX: usize = 16;

/// Address of a member, in bytes: the longest host name with a port.
pub const ADDRESS_BYTES_MAX: usize = 255 + 6;

/// Slots that an observer may lack of what is decided when it gets a vote (M6): what is in flight
/// under load, and no more than a commander sends again soon.
pub const PROMOTION_LAG_MAX: u64 = 2 * WINDOW_MAX;

const _: () = assert!(ID_RANGES_MAX > VOTERS_MAX + 1);
const _: () = assert!(WINDOW_MIN <= WINDOW_MAX && WINDOW_MIN > 0);
// What an acceptor has not heard to be decided goes into one `P1b`: the slots that a master
// recovered and proposed again, its barrier, and as many behind that.
const _: () = {
    assert!(4 * WINDOW_MAX < (MESSAGE_LENGTH_MAX / BATCH_BYTES) as u64);
    assert!(LEARNED_BYTES + BATCH_BYTES < MESSAGE_LENGTH_MAX);
};
const _: () = assert!(LOG_BYTES_KEPT <= LOG_BYTES_MAX);

/// What a wall clock can show that was ever set, in microseconds since the Unix epoch: from the
/// beginning of 2025, before there was any release of this program, to the year 3111. Machines
/// whose clock has lost its battery start in 1970, or when their firmware was made.
pub const WALL_CLOCK_MICROS: Range<u64> = 1_735_689_600_000_000..1 << 55;

/// How long a quorum of wall clocks must disagree with the date by a second or more until it steps
/// to them. A clock is often wrong for a moment, until its own service has set it right; keys that
/// expired meanwhile would not come back.
pub const DATE_PATIENCE: Span = Span::from_millis(5000);

/// An idle log moves on when the date was corrected by so many microseconds since its last batch:
/// by no more a key that expires at a date is late. An election costs less.
pub const DATE_DRIFT_MICROS: u64 = 500_000;

/// How long an idle log does not move while keys are to expire, in microseconds: they may live
/// longer by that if all nodes restart. One sync a minute costs nothing.
pub const IDLE_MICROS_MAX: u64 = 60_000_000;

/// By how much a wall clock may be further from log time than its node wrote down, in microseconds:
/// what is less is not written.
pub const WALL_AHEAD_ERROR_MICROS: u64 = 100_000;
