//! The faults that a node can have while it still answers heartbeats.

use thiserror::Error;
use wincode::{SchemaRead, SchemaWrite};

/// What is wrong with a node that answers heartbeats.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite, Error,
)]
pub enum Fault {
    /// Its disk takes longer than a lease period to confirm writes.
    #[error("its disk does not confirm writes in time")]
    Disk,
    /// Disk reads hang. The node keeps working, but cannot restart or help a peer catch up.
    #[error("its disk does not answer reads")]
    Reads,
    /// It is missing many decided slots.
    #[error("it lags far behind and is not catching up")]
    Behind,
    /// Its memory or its snapshot is damaged.
    #[error("its state differs from the majority's")]
    Contradicted,
    /// Its state cannot be confirmed.
    #[error("its state differs from other nodes, and no state has a majority")]
    InDoubt,
}

impl Fault {
    /// Whether the node counts as absent from quorums. A wrong state does not affect its votes.
    #[must_use]
    pub const fn is_absence(self) -> bool {
        matches!(self, Self::Disk | Self::Behind)
    }
}
