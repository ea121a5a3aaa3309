//! The reasons for which a boot of a data directory is excluded from its cluster (P7).

/// Why a boot of a data directory is excluded from its cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartRejection {
    /// The cluster has met a later boot, or knows of writes that the directory lacks.
    #[error(
        "this data directory is an older copy (its machine was set back?), so this node takes \
         part in nothing: if the others work, remove it with warlock-admin remove or replace, move \
         the directory away, and start it with --join"
    )]
    OlderCopy,
    /// An earlier boot was found to be an older copy, or its cluster had [ended](Self::Ended).
    #[error(
        "this data directory is an older copy (its machine was set back?), or its cluster has \
         ended and another one goes on with what it had, so this node takes part in nothing, as \
         its log said when that was found: if the others work, move the directory away, and start \
         it with --join"
    )]
    Barred,
    /// Another boot of the same directory is running at this address.
    #[error(
        "another copy of this data directory is running at {0}, or was a moment ago, so this node \
         takes part in nothing: stop one of the two. If both are to run, start one as a new node \
         with an empty directory and --join"
    )]
    SecondCopy(String),
    /// The cluster has ended: a new one was started from its data at this address.
    #[error(
        "the cluster of this data directory has ended: another one has begun at {0} with what it \
         had, so this node takes part in nothing. Move the directory away, and start it with \
         --join {0}. If nobody meant to begin another one, stop that node and all that have joined \
         it for good, and run `warlockd recover --force` here"
    )]
    Ended(String),
}

impl StartRejection {
    /// The reason as the nodes that refuse the boot report it.
    #[must_use]
    pub fn told_by_others(&self) -> String {
        match self {
            Self::OlderCopy => {
                "its data directory is an older copy (was its machine set back?)".to_owned()
            }
            Self::SecondCopy(address) => {
                format!("another copy of its data directory is running at {address}")
            }
            Self::Barred => "its data directory is good for nothing any more".to_owned(),
            Self::Ended(_) => "its cluster has ended".to_owned(),
        }
    }
}

/// The verdict on a boot that contradicts the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The reason.
    pub misfit: StartRejection,
    /// The directory must never take part again, whatever happens to other nodes.
    pub is_final: bool,
}
