//! Why a node stops, and how it starts again.

use std::io;
use std::path::PathBuf;

use rustix::io::Errno;
use warlock_paxos::Slot;
use warlock_wal::WalError;

/// Why a node cannot run, or had to end.
#[derive(Debug)]
pub(crate) enum RunError {
    /// A port cannot be opened.
    Listen {
        /// Which setting names it.
        setting: &'static str,
        /// The address.
        address: String,
        /// What the system said.
        error: io::Error,
    },
    /// The data directory cannot be used, or its content contradicts the settings.
    Data {
        /// The directory.
        path: PathBuf,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// The system refuses threads or other means.
    System(io::Error),
    /// Writing or syncing the log failed (P8).
    Disk(WalError),
    /// The program is too old for what its cluster does.
    Outdated(String),
    /// The node was removed from its cluster.
    Removed(String),
    /// No cluster takes the node.
    Join(String),
    /// Not a failure: the node is to be started again without its state below this slot.
    Reset(Slot),
    /// Not a failure: the node is to be started again, and computes its state anew.
    Recompute,
    /// Not a failure: the node is to be started again, under the name that its cluster gave it.
    Renamed,
}

impl std::fmt::Display for RunError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Listen { setting, address, error } => write!(
                f,
                "cannot listen on {setting} = {address}: {error}; {}",
                match error.kind() == io::ErrorKind::AddrInUse {
                    true => "does this node run already? Stop what uses it, or choose another",
                    false => "choose an address of this host",
                }
            ),
            Self::Data { path, reason } => {
                write!(f, "cannot use data_dir = {}: {reason}{}", path.display(), remedy(reason))
            }
            Self::System(error) => write!(f, "the system refused what the node needs: {error}"),
            Self::Disk(error) => write!(
                f,
                "the log cannot be written: {error}; the node stops so that it confirms nothing \
                 that is not durable. {} and start it again",
                match is_out_of_files(error) {
                    true => "Let it open more files (ulimit -n, LimitNOFILE)",
                    false => "Make the disk work",
                }
            ),
            Self::Removed(reason) | Self::Outdated(reason) => f.write_str(reason),
            Self::Reset(_) => f.write_str("the node starts again without its state"),
            Self::Recompute => f.write_str("the node starts again and computes its state anew"),
            Self::Renamed => f.write_str("the node starts again under another name"),
            Self::Join(reason) => write!(f, "cannot join the cluster: {reason}"),
        }
    }
}

impl std::error::Error for RunError {}

impl RunError {
    /// Whether the process executes itself again instead of exiting.
    pub(crate) const fn is_restart(&self) -> bool {
        matches!(self, Self::Reset(_) | Self::Recompute | Self::Renamed)
    }
}

/// How a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// With what its data directory holds.
    Kept,
    /// Without its state below this slot, which its peers tell it; what it promised stays.
    Forgotten(Slot),
}

/// What to do if the system refuses access to the data directory for this `reason`.
fn remedy(reason: &str) -> &'static str {
    let is = |error: Errno| reason.ends_with(&io::Error::from(error).to_string());
    match () {
        () if is(Errno::ACCESS) => {
            ". It and all files in it must belong to the node's user: chown -R warlock DIR"
        }
        () if is(Errno::ROFS) => {
            ". Mount it read-write; under systemd, also add it to ReadWritePaths= of the unit"
        }
        () => "",
    }
}

/// Whether the log failed because no more files can be opened.
fn is_out_of_files(error: &WalError) -> bool {
    let WalError::Io(error) = error else { return false };
    matches!(Errno::from_io_error(&error.source), Some(Errno::MFILE | Errno::NFILE))
}
