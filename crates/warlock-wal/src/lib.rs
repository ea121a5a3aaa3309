//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Everything of a node that must survive power loss: the write-ahead log of acceptor and replica,
//! snapshots of the state machine, and the identity of the data directory.
//!
//! The crate never decides what to write, only when it is durable. It has no threads, no clocks and
//! no network; every call blocks, so the host calls it from threads of its own: one for the
//! [`Wal`], others for [`SnapshotWriter`] and [`SnapshotReceiver`].
//!
//! All access goes through the [`Disk`] trait: [`FsDisk`] is a real directory, [`FaultyDisk`] the
//! double in memory that loses power, tears and reorders writes, and fails on demand. That one
//! needs the feature `faulty-disk`.
//!
//! The modules are layers, highest first: `log`, `snapshot`, `undo`, `identity`, `disk`, `error`,
//! `layout` and `limits`. `docs/internals/format.md` describes the files.

mod disk;
mod error;
mod identity;
mod layout;
pub mod limits;
mod log;
mod snapshot;
mod undo;

pub use disk::anchored::{AnchoredPath, Displaced};
#[cfg(feature = "faulty-disk")]
pub use disk::faulty::{DiskImage, Failure, FaultyDisk, FaultyFile, Outcome};
pub use disk::fs::{FsDisk, FsFile};
pub use disk::read_only::ReadOnlyDisk;
pub use disk::unreadable::read_lossy;
pub use disk::{Disk, DiskFile};
pub use error::{IoError, SnapshotError, WalError, is_unreadable};
pub use identity::bootstrap::InitialState;
pub use identity::key::{ClusterId, ClusterKey, Secret};
pub use identity::lineage::{Claim, Lineage, Rivals};
pub use identity::membership::{holds_membership, recorded_addresses};
pub use identity::{Identity, IdentityError, Notes, PeerBoots};
pub use layout::{
    ADDRESS_FILE, APPLIED_FILE, CA_FILE, CHARTER_FILE, ENROL_ADMIN_FILE, IDENTITY_FILE, JOIN_FILE,
    KEYRING_FILE, MEMBERSHIP_FILE, MOVES_FILE, RESET_ADMIN_FILE, is_set_aside, precedes_identity,
    snapshot_name,
};
pub use log::{
    BatchReader, FoundLog, LogReader, Note, Recovered, Replay, StoredBatch, StoredPValue, Tail,
    Wal, WalOptions, WalStats,
};
pub use snapshot::{
    AnySnapshot, BackupWriter, NewestSnapshot, SnapshotMeta, SnapshotReader, SnapshotReceiver,
    SnapshotSource, SnapshotWriter, Snapshots, is_backup, open_backup,
};
pub use undo::{Flush, Flushes, UndoFiles, UndoPoint};
