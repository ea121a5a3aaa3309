//! The jobs that the host gives to the snapshot worker, and the events that come back.

use std::sync::Arc;

use bytes::Bytes;
use warlock_paxos::{Batch, FeatureVersion, NodeId, Slot, SnapshotChunk};
use warlock_store::{Replaced, Restore, Restored, SnapshotStream, Sweep, WriteBack};
use warlock_wal::{SnapshotMeta, StoredBatch};

use crate::api::worker::ConnectionId;
use crate::snapshot::pace::SnapshotPace;
use crate::snapshot::undo::order::{UndoOrder, UndoReport, UndoTerms};

/// A peer or client that copies a snapshot or the log of this node, part by part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Downloader {
    /// A node that is far behind.
    Peer(NodeId),
    /// A client that makes a backup or an archive: a connection of a worker.
    Client(usize, ConnectionId),
}

/// A job for the [`SnapshotWorker`](crate::SnapshotWorker).
#[derive(Debug)]
pub enum SnapshotJob {
    /// Write what the stream gives.
    Take {
        /// What the snapshot covers.
        meta: SnapshotMeta,
        /// Its content.
        stream: Box<SnapshotStream>,
        /// How it keeps up with the log.
        pace: Arc<SnapshotPace>,
    },
    /// Have the engine hold the state, and then remove the snapshots that this makes superfluous.
    WriteBack {
        /// It covers every slot below.
        slot: Slot,
        /// Its changes.
        job: WriteBack,
        /// The log does not lead on from a snapshot of fewer slots.
        log_start: Slot,
    },
    /// Remove what is unused from the engine, whenever there is nothing else to do.
    Sweep(Sweep),
    /// Read a part.
    Read {
        /// The requester.
        to: Downloader,
        /// Which snapshot; the newest with `None`.
        slot: Option<Slot>,
        /// First byte wanted.
        offset: u64,
    },
    /// Read decided batches out of the log.
    ReadLog {
        /// The requester.
        to: Downloader,
        /// The first slot wanted.
        from: Slot,
        /// The most to read, unless the first batch is larger.
        bytes: usize,
    },
    /// Read decided batches that follow a damaged part of the log, for this node.
    ReadOwnLog {
        /// The slot of the first.
        from: Slot,
        /// Their positions.
        batches: Vec<StoredBatch>,
    },
    /// Close the files of a downloader that has stopped.
    Close(Downloader),
    /// A snapshot of a peer will come.
    Begin {
        /// It covers every slot below.
        slot: Slot,
        /// Length of the whole, in bytes.
        total: u64,
        /// Where its state is built, beside the one that is served.
        restore: Box<Restore>,
        /// The newest that this program knows.
        feature_version: FeatureVersion,
    },
    /// Write a part of it, verify and restore what is whole.
    Receive {
        /// The snapshot covers every slot below.
        slot: Slot,
        /// Position of the part, in bytes.
        offset: u64,
        /// The part.
        bytes: Bytes,
    },
    /// Abandon the snapshot being received, and free its space.
    GiveUp,
    /// Make the snapshot durable, now that all of it has arrived.
    Install,
    /// Free a state that was replaced.
    Drop(Box<Replaced>),
    /// Read a little of what is on the disk, past the cache: whether it answers.
    Probe,
    /// Remove all snapshots but this one, if it is in order: the disk is nearly full.
    KeepOnly(Slot),
    /// Keep the state and the log from before these flushes.
    KeepForUndo(Box<UndoOrder>, UndoTerms),
    /// Set space aside for a full disk, and drop the undo points that are too old or in the way.
    Reserve {
        /// Bytes in all.
        wanted: u64,
        /// Bytes of that for the next snapshot.
        kept: u64,
        /// What bounds the undo points.
        undo: UndoTerms,
    },
}

/// The result of a [`SnapshotJob`].
#[derive(Debug)]
pub enum SnapshotEvent {
    /// A snapshot of this node of everything below the slot is complete.
    Taken(Slot),
    /// A snapshot of this node could not be written; the log goes on growing.
    Failed(String),
    /// What has come of a write-back.
    WrittenBack {
        /// It covers every slot below.
        slot: Slot,
        /// It is still to be done, for this reason.
        failure: Option<(WriteBack, String)>,
    },
    /// The state to be written does not match its digest: memory is damaged.
    Inexact,
    /// A part of a snapshot. It is empty if there is no such snapshot, so that a peer asks again.
    Read(Downloader, SnapshotChunk),
    /// The requested snapshot is damaged. It is no longer offered, and must be replaced.
    Damaged {
        /// The requester.
        to: Downloader,
        /// It covered every slot below.
        slot: Slot,
        /// What is wrong.
        error: String,
    },
    /// What the log has for a downloader; nothing if it does not reach back.
    LogRead {
        /// The requester.
        to: Downloader,
        /// The first slot wanted.
        from: Slot,
        /// Decided batches from there on.
        batches: Vec<Batch>,
    },
    /// The result of [`SnapshotJob::ReadOwnLog`]: the first slot, and the readable batches.
    OwnLogRead(Slot, Vec<Batch>),
    /// A peer's snapshot is written up to a position.
    Written {
        /// Which snapshot.
        slot: Slot,
        /// The position, in bytes.
        end: u64,
    },
    /// A snapshot of a peer is durable and restored, beside the state that is served.
    Received {
        /// What it covers.
        meta: SnapshotMeta,
        /// The state.
        restored: Box<Restored>,
    },
    /// A snapshot of a peer was damaged or incomplete.
    Refused(String),
    /// The result of [`SnapshotJob::KeepOnly`]. If the snapshot is damaged, the others were kept.
    Alone {
        /// It covers every slot below.
        slot: Slot,
        /// It was read to its end, and is in order.
        is_good: bool,
    },
    /// The disk answered a read, as it should or not.
    Probed {
        /// What was to be read is there.
        is_good: bool,
    },
    /// So many bytes of those wanted are set aside for a full disk.
    Reserved {
        /// Bytes wanted.
        wanted: u64,
        /// Bytes there are.
        held: u64,
        /// The undo points that are left.
        undo: UndoReport,
    },
    /// The result of [`SnapshotJob::KeepForUndo`].
    KeptForUndo(UndoReport),
}

impl SnapshotEvent {
    /// Whether this ends a job that a probe would wait behind. Another thread does the jobs that
    /// write this node's own state, so those say nothing about reads.
    pub(crate) const fn shows_read_progress(&self) -> bool {
        use SnapshotEvent::{Damaged, LogRead, Read, Received, Refused, Written};
        let is_sending = matches!(self, Read(..) | Damaged { .. } | LogRead { .. });
        is_sending || matches!(self, Written { .. } | Received { .. } | Refused(_))
    }
}

/// The empty part which tells a downloader that this node has no snapshot at `slot`.
pub(crate) const fn no_snapshot(slot: Slot) -> SnapshotChunk {
    SnapshotChunk { slot, offset: 0, total: 0, bytes: Bytes::new() }
}
