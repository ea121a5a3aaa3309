//! The errors of the disk, the log and snapshots.

use std::io;

use rustix::io::Errno;

use crate::layout::SNAPSHOT_VERSION;

/// An operation of the disk failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {doing} {file}: {source}")]
pub struct IoError {
    /// What was to be done, as a verb: "write", "sync".
    pub doing: &'static str,
    /// The file, or "." for the directory.
    pub file: String,
    /// What the disk said.
    pub source: io::Error,
}

impl IoError {
    /// Whether the process lacked something, which says nothing of the file.
    #[must_use]
    pub fn is_passing(&self) -> bool {
        let errno = Errno::from_io_error(&self.source);
        matches!(errno, Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
    }

    /// Whether the disk has no room.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

/// Whether a read failed because of what is stored, and not because of the process.
#[must_use]
pub fn is_unreadable(error: &io::Error) -> bool {
    // File systems with checksums also use the last two.
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG | Errno::UCLEAN))
}

/// Adds to a disk error what was to be done with which file.
pub(crate) trait Doing<T> {
    fn doing(self, doing: &'static str, file: &str) -> Result<T, IoError>;
}

impl<T> Doing<T> for io::Result<T> {
    fn doing(self, doing: &'static str, file: &str) -> Result<T, IoError> {
        self.map_err(|source| IoError { doing, file: file.to_owned(), source })
    }
}

/// Why the log cannot be opened or written. All but [`Full`](Self::Full) stop the node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WalError {
    /// The disk failed. The log takes nothing any more (P8).
    #[error(transparent)]
    Io(#[from] IoError),
    /// The disk has no room for the next file. Nothing that counts was written: the same call can
    /// be made again when there is some.
    #[error(transparent)]
    Full(IoError),
    /// An earlier call failed; only a restart, which reads everything again, can go on (P8).
    #[error("the log stopped after an earlier disk error: restart")]
    Poisoned,
    /// A later version of the program wrote this file.
    #[error("{file} has format version {version}, this program knows up to {known}: upgrade it")]
    NewerVersion {
        /// The file.
        file: String,
        /// Its format version.
        version: u32,
        /// The newest version that this program knows.
        known: u32,
    },
    /// The snapshots cannot be looked through.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The membership is gone, or older than the log says: what was accepted or decided of it is
    /// lost (P6, P7).
    #[error(
        "the membership of this data directory is gone or damaged: remove the member with \
         `warlock-admin remove`, and start with an empty directory and --join. If no majority is \
         left that could do that, keep it, and see `warlockd recover`"
    )]
    MembershipLost,
}

impl WalError {
    /// Why a new file could not be made.
    pub(crate) fn of_new_file(error: IoError) -> Self {
        if error.is_full() { Self::Full(error) } else { Self::Io(error) }
    }
}

/// Why a snapshot cannot be written, read or received.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The disk failed. The snapshot is absent; the log is not affected.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The file is not what was written.
    #[error("{file} is damaged at byte {offset}")]
    Damaged {
        /// The file.
        file: String,
        /// Where it stops making sense, in bytes from its start.
        offset: u64,
    },
    /// A later version of the program wrote the file.
    #[error(
        "{file} has format version {version}, this program knows up to {SNAPSHOT_VERSION}: \
         upgrade it"
    )]
    NewerVersion {
        /// The file.
        file: String,
        /// Its format version.
        version: u32,
    },
    /// There is no such snapshot, any more or yet.
    #[error("there is no {file}")]
    Absent {
        /// The file that it would be in.
        file: String,
    },
    /// A received part does not follow the one before.
    #[error("snapshot part at byte {came} came, {due} is due")]
    OutOfOrder {
        /// The position of the part that is due.
        due: u64,
        /// The position of the part that came.
        came: u64,
    },
}

impl SnapshotError {
    /// Whether the file has wrong content, or a sector that cannot be read.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
            || matches!(self, Self::Io(error) if is_unreadable(&error.source))
    }
}
