//! Every bound of this crate, with the reason for its value.

use warlock_paxos::limits::{OBSERVERS_MAX, VOTERS_MAX};

/// Unit of writing, in bytes: frames start and end at multiples of it.
///
/// Page caches and disks write whole pages, so a page with acknowledged content is never written a
/// second time, and a power loss in the middle of a write cannot hurt it.
pub const PAGE_BYTES: u64 = PAGE as u64;

/// The largest unit, in bytes, of which every disk writes either all or nothing.
pub const SECTOR_BYTES: u64 = SECTOR as u64;

/// Preallocated length of a log segment in bytes, unless the options say otherwise.
///
/// Truncation frees whole segments: larger ones keep more behind, smaller ones cost a file more
/// often. At 64 MiB a node that syncs 2,000 times a second makes a new one every few seconds.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;

/// The shortest segment in bytes: its header, a frame, a seal and the header again, a page each.
pub const SEGMENT_BYTES_MIN: u64 = 4 * PAGE_BYTES;

/// Bytes of zeros written ahead of the frames at once. More would delay the next frame, and less
/// would make more syncs wait for the file system's own records.
pub const PREPARE_BYTES: u64 = 64 * 1024;

/// No zeros are written ahead of frames that average this many bytes.
pub const LONG_FRAME_BYTES: u64 = 32 * 1024;

/// The longest write to the log that bypasses the page cache, in bytes. It needs an aligned copy,
/// whose memory is kept. In parts, a longer write would wait for the disk once for each.
pub const DIRECT_BYTES_MAX: usize = 1024 * 1024;

/// How many frames are left out where the end of the log was lost: more than can have been there,
/// so that what comes back later is never taken for what was written since.
pub const LOST_FRAMES: u64 = 1 << 32;

/// Snapshots that are kept: the newest, and the one before it in case the newest is damaged.
pub const SNAPSHOTS_KEPT: usize = 2;

/// The longest chunk of a snapshot in bytes; a longer length in a file is damage.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = 257 * 1024 * 1024;

/// Bytes of a snapshot that are written at once with direct I/O, and so the most that a write of
/// the log waits for. The kernel's own write-behind would queue dozens of such parts ahead of it.
pub const SNAPSHOT_PART_BYTES: usize = 256 * 1024;

/// The longest encoded membership in a snapshot in bytes.
pub const MEMBERSHIP_BYTES_MAX: usize = 64 * 1024;

/// The longest name of a cluster in bytes.
pub const CLUSTER_NAME_BYTES_MAX: usize = 255;

/// The most members whose starts are on record: twice what a membership can have.
pub const MET_MAX: usize = 2 * (2 * VOTERS_MAX + OBSERVERS_MAX);

/// [`PAGE_BYTES`] as a length in memory.
pub(crate) const PAGE: usize = 4096;

/// [`SECTOR_BYTES`] as a length in memory.
pub(crate) const SECTOR: usize = 512;

/// Bytes read at once when a file is scanned.
pub(crate) const SCAN_BYTES: u64 = 1024 * 1024;

const _: () = assert!(PAGE_BYTES.is_multiple_of(SECTOR_BYTES));
const _: () = assert!(SCAN_BYTES.is_multiple_of(PAGE_BYTES));
const _: () = assert!(SEGMENT_BYTES.is_multiple_of(PAGE_BYTES));
