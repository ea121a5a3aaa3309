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
//! double in memory that loses power, tears and reorders writes, and fails on demand.
//!
//! `docs/internals/format.md` describes the files.

mod block;
mod disk;
mod end;
mod error;
mod faulty_disk;
mod foundation;
mod frame;
mod freeing;
mod fs_disk;
mod identity;
mod key;
pub mod limits;
mod lineage;
mod log_reader;
mod mark;
mod opening;
mod past_cache;
mod recovered;
mod recovery;
mod segment;
mod snapshot;
mod views;
mod wal;
mod zeros;

pub use disk::{Disk, DiskFile};
pub use error::{IoError, WalError};
pub use faulty_disk::{DiskImage, Failure, FaultyDisk, FaultyFile, Outcome};
pub use foundation::Foundation;
pub use fs_disk::{FsDisk, FsFile};
pub use identity::{Encounters, FILE as IDENTITY_FILE, Identity, IdentityError, Notes};
pub use key::{ClusterId, ClusterKey, Secret};
pub use lineage::{Claim, Lineage, Rivals};
pub use log_reader::LogReader;
pub use opening::FoundLog;
pub use recovered::{Note, Recovered, Tail};
pub use snapshot::{
    NewestSnapshot, SnapshotError, SnapshotMeta, SnapshotReader, SnapshotReceiver, SnapshotWriter,
    Snapshots,
};
pub use views::holds_membership;
pub use wal::{Wal, WalOptions, WalStats};
