//! The faults that a node can have while it still answers heartbeats.

use core::fmt;

use wincode::{SchemaRead, SchemaWrite};

/// What is wrong with a node that answers heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite)]
pub enum Fault {
    /// Its disk takes longer than a lease period to confirm writes.
    Disk,
    /// Reads from its disk hang. The node keeps working, but cannot restart or help a peer catch
    /// up.
    Reads,
    /// It is missing many decided slots and is not catching up.
    Behind,
    /// Its state differs from that of the majority, so its memory or its snapshot is damaged.
    Contradicted,
    /// Its state differs from that of another node, and no state has a majority.
    InDoubt,
}

impl Fault {
    /// Whether the node counts as absent from quorums. A wrong state does not affect its votes.
    #[must_use]
    pub const fn is_absence(self) -> bool {
        matches!(self, Self::Disk | Self::Behind)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disk => "its disk does not confirm writes in time",
            Self::Reads => "its disk does not answer reads",
            Self::Behind => "it lags far behind and is not catching up",
            Self::Contradicted => "its state differs from the majority's",
            Self::InDoubt => "its state differs from other nodes, and no state has a majority",
        })
    }
}
