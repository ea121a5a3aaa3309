//! Why a node stops, with the error code and the exit status of each reason.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use rustix::io::Errno;
use warlock_errors::{DaemonExit, ErrorCode};
use warlock_paxos::Slot;
use warlock_runtime::backend::lsm::EngineError;
use warlock_runtime::process::files::TooFewFiles;
use warlock_runtime::resp::SocketFileError;
use warlock_runtime::tls::files::FileError;
use warlock_wal::WalError;

use crate::cluster::directory::DirectoryError;

/// Why a node cannot start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    #[error("cannot listen on {setting} = {address}: {error}; {}", listen_remedy(.error))]
    Listen { setting: &'static str, address: SocketAddr, error: io::Error },
    #[error("cannot listen on client.unix_socket = {0}: {1}")]
    Socket(String, SocketFileError),
    #[error("cannot use data_dir = {}: {}{}", .0.display(), .1, access_remedy(.1).unwrap_or(""))]
    Directory(PathBuf, DirectoryError),
    #[error(transparent)]
    Certificate(#[from] FileError),
    #[error("the operating system refused a resource: {0}")]
    System(#[from] io::Error),
    /// Writing or syncing the log failed (P8).
    #[error("the log cannot be written: {}; the node stops so that it confirms nothing that is not \
             durable. {} and start it again", .0, log_remedy(.0))]
    Log(WalError),
    #[error("cannot use data_dir = {}: its engine cannot be written: {}. Fix that, and start \
             again", .0.display(), .1)]
    Engine(PathBuf, String),
    #[error("cannot use data_dir = {}: {}", .0.display(), .1)]
    Contested(PathBuf, String),
    #[error("{server}: {reason}")]
    Redis { server: String, reason: String },
    #[error("{0}")]
    Outdated(String),
    #[error("{0}")]
    Removed(String),
    #[error("cannot join the cluster: {0}")]
    NotAdmitted(String),
    #[error("{0}")]
    Settings(String),
    /// Not a failure: the process executes itself again.
    #[error(transparent)]
    Restart(#[from] Restart),
}

/// Why a node restarts itself.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Restart {
    /// The new process discards the state below this slot.
    #[error("the node starts again without its state")]
    Reset(Slot),
    #[error("the node starts again and rebuilds its state")]
    Recompute,
    #[error("the node starts again with the id that its cluster assigned")]
    Renamed,
    #[error("the node starts again with its new address")]
    Moved,
    #[error("the node starts again as a founder, because cluster.founders_file lists it")]
    Listed,
    #[error("the node starts again with the directory that data_dir names now")]
    Directory,
    /// For this many times in a row.
    #[error("the node starts again and verifies its engine")]
    Engine(u32),
}

impl RunError {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Listen { .. } | Self::Socket(..) => ErrorCode::CannotListen,
            Self::Certificate(_) => ErrorCode::CertificateUnusable,
            Self::Directory(_, error) => directory_code(error),
            Self::System(error) if error.get_ref().is_some_and(|it| it.is::<TooFewFiles>()) => {
                ErrorCode::OpenFilesLimit
            }
            Self::System(_) | Self::Restart(_) => ErrorCode::SystemResources,
            Self::Log(error) if is_out_of_files(error) => ErrorCode::OpenFilesLimit,
            Self::Log(_) => ErrorCode::LogWriteFailed,
            Self::Engine(..) => ErrorCode::EngineWriteFailed,
            Self::Contested(..) => ErrorCode::RivalCluster,
            Self::Redis { .. } => ErrorCode::BackendUnusable,
            Self::Outdated(_) => ErrorCode::NodeTooOld,
            Self::Removed(_) => ErrorCode::NodeRemoved,
            Self::NotAdmitted(_) => ErrorCode::NotAdmitted,
            Self::Settings(_) => ErrorCode::SettingsConflict,
        }
    }

    pub(crate) const fn exit(&self) -> DaemonExit {
        if matches!(self, Self::Settings(_)) {
            return DaemonExit::Usage;
        }
        let is_permanent = matches!(self, Self::Outdated(_) | Self::Removed(_));
        if is_permanent { DaemonExit::Permanent } else { DaemonExit::Failed }
    }
}

fn directory_code(error: &DirectoryError) -> ErrorCode {
    match error {
        _ if access_remedy(error).is_some() => ErrorCode::DataDirNotWritable,
        DirectoryError::InUse(_) => ErrorCode::DataDirInUse,
        DirectoryError::FirstRelease => ErrorCode::NeedsMigration,
        DirectoryError::OwnCluster(_) => ErrorCode::OwnCluster,
        DirectoryError::Contested(_) => ErrorCode::RivalCluster,
        DirectoryError::Engine(EngineError::Read(..) | EngineError::Lost(_)) => {
            ErrorCode::EngineUnreadable
        }
        DirectoryError::Redis(_) => ErrorCode::BackendUnusable,
        DirectoryError::Random(_) | DirectoryError::Engine(EngineError::Thread(_)) => {
            ErrorCode::SystemResources
        }
        DirectoryError::SecurityFile(_) => ErrorCode::NotAdmitted,
        DirectoryError::IsFile
        | DirectoryError::Displaced(_)
        | DirectoryError::NoCluster
        | DirectoryError::NoMembers
        | DirectoryError::Io(_)
        | DirectoryError::Identity(_)
        | DirectoryError::Recovery(_)
        | DirectoryError::Engine(EngineError::Remove(..)) => ErrorCode::DataDirUnusable,
    }
}

fn listen_remedy(error: &io::Error) -> &'static str {
    match error.kind() == io::ErrorKind::AddrInUse {
        true => "does this node run already? Stop what uses it, or choose another",
        false => "choose an address of this host",
    }
}

/// The remedy if access to the data directory is denied. The error may come from any layer, some of
/// which keep only its text, so this looks for the operating system's own message.
fn access_remedy(error: &DirectoryError) -> Option<&'static str> {
    if matches!(error, DirectoryError::SecurityFile(_)) {
        return None;
    }
    let is = |errno: Errno| error.to_string().ends_with(&io::Error::from(errno).to_string());
    let owner = ". It and all files in it must belong to the node's user: chown -R warlock DIR";
    let mount = ". Mount it read-write; under systemd, also add it to ReadWritePaths= of the unit";
    is(Errno::ACCESS).then_some(owner).or(is(Errno::ROFS).then_some(mount))
}

fn log_remedy(error: &WalError) -> &'static str {
    match is_out_of_files(error) {
        true => "Let it open more files (ulimit -n, LimitNOFILE)",
        false => "Fix the disk",
    }
}

fn is_out_of_files(error: &WalError) -> bool {
    let WalError::Io(error) = error else { return false };
    matches!(Errno::from_io_error(&error.source), Some(Errno::MFILE | Errno::NFILE))
}
