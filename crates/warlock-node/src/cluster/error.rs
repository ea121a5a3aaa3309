//! The errors of opening, restoring and recovering a data directory.

use std::ops::RangeInclusive;
use std::{fmt, io};

use warlock_paxos::{FeatureVersion, MalformedMembership, Slot};
use warlock_store::RestoreError;
use warlock_wal::{IdentityError, SnapshotError, WalError};

use crate::apply::runner::outdated;

/// Why a data directory cannot be used. The messages follow its path, and say what to do.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The identity file cannot be used, or is that of another node or cluster.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be read or written.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// A snapshot file cannot be read or written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A snapshot does not hold a state that this node can use.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The stored membership is invalid.
    #[error(transparent)]
    Membership(#[from] MalformedMembership),
    /// The directory cannot be listed or synced.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The data has the first feature version, and this program supports only the second.
    #[error("{}", outdated(*.0, *.1))]
    Outdated(FeatureVersion, FeatureVersion),
    /// The engine cannot be read or cleared.
    #[error("its engine: {0}")]
    Engine(String),
    /// The state in the engine cannot be written as a snapshot.
    #[error("cannot move the data out of its engine: {0}")]
    MoveOut(SnapshotError),
    /// The state cannot be read back intact.
    #[error("{0}")]
    State(String),
    /// The state does not match its digest.
    #[error("its engine has lost some of the data, or the memory of this machine is damaged")]
    Inexact,
    /// The log of the only voter has lost its end. Holds the findings.
    #[error(
        "what was written last is lost, and no other node has it: {0}. Put the missing files back; \
         or go on without, with `warlockd recover`; or with a backup, in an empty directory, with \
         `warlockd restore`"
    )]
    LogEndLost(String),
    /// A backup is to be restored into a directory that contains this file.
    #[error(
        "it is not empty, but has {0:?}: name an empty directory, or move away what is in this \
         one. A backup must not replace the data of a node"
    )]
    NotEmpty(String),
    /// There is nothing to recover from.
    #[error(
        "there is no data: run this on a node that has some, or restore a backup with warlockd \
         restore"
    )]
    NoData,
    /// The node never joined a cluster.
    #[error("this node belongs to no cluster yet, so there is none to recover: start it")]
    NoCluster,
    /// The state before this slot cannot be computed.
    #[error(
        "it does not have the state before {0}, so nothing was changed: {1}. Another node may \
         reach further; otherwise restore a backup with `warlockd restore`"
    )]
    OutOfReach(Slot, Reach),
}

/// The slots before which a node can compute the state, in ascending ranges.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reach(pub Vec<RangeInclusive<Slot>>);

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("this node has no state from which its log continues");
        }
        f.write_str("with this node's snapshots and log, `recover --before` reaches")?;
        for (index, range) in self.0.iter().enumerate() {
            let and = if index == 0 { "" } else { " and" };
            write!(
                f,
                "{and} from slot {} to {}",
                range.start().position(),
                range.end().position()
            )?;
        }
        Ok(())
    }
}
