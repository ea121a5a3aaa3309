//! The file of the Unix socket for clients: takes it over after a crash, and removes it at the end.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};

use mio::net::{UnixListener, UnixStream};
use rustix::fs::Mode;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use warlock_node::client::UnixSocket;

use super::limits::BACKLOG;

/// A listening socket. Dropping it removes its file.
#[derive(Debug)]
pub struct SocketFile {
    pub(super) listener: UnixListener,
    pub(super) socket: UnixSocket,
    /// Device and inode of the file, which somebody may have replaced by the end.
    file: (u64, u64),
}

/// Why a path cannot be the socket.
#[derive(Debug, thiserror::Error)]
pub enum SocketFileError {
    #[error("another process listens there; stop it, or give each node its own path")]
    InUse,
    #[error("it exists and is no socket, so it stays as it is; remove it, or choose another path")]
    NoSocket,
    #[error("its directory does not exist; create it, or choose another path")]
    NoDirectory,
    #[error(
        "{0}; choose a directory in which the node's user may write, under systemd /run/warlock"
    )]
    System(#[from] io::Error),
}

impl SocketFile {
    /// Listens at `path`. The file never has more permissions than `mode`.
    pub fn open(path: &str, mode: u32) -> Result<Self, SocketFileError> {
        remove_if_stale(path)?;
        Self::bind(path, mode).map_err(|error| {
            if error.kind() == ErrorKind::AddrInUse {
                SocketFileError::InUse
            } else if error.kind() == ErrorKind::NotFound {
                SocketFileError::NoDirectory
            } else {
                error.into()
            }
        })
    }

    fn bind(path: &str, mode: u32) -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket =
            rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        // Linux gives the file the mode of the socket, less the umask.
        rustix::fs::fchmod(&socket, Mode::from_raw_mode(mode))?;
        rustix::net::bind(&socket, &SocketAddrUnix::new(path)?)?;
        let opened = Self {
            listener: socket.into(),
            file: identity(path)?,
            // A process opens one socket, and the record of every client refers to its path.
            socket: UnixSocket { path: path.to_owned().leak(), mode },
        };
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        rustix::net::listen(&opened.listener, BACKLOG)?;
        Ok(opened)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let path = self.socket.path;
        if identity(path).is_ok_and(|file| file == self.file)
            && let Err(error) = fs::remove_file(path)
        {
            tracing::warn!(%error, path, "cannot remove client.unix_socket");
        }
    }
}

/// Removes a socket on which nobody listens, and nothing else.
fn remove_if_stale(path: &str) -> Result<(), SocketFileError> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => {}
        Ok(_) => return Err(SocketFileError::NoSocket),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    match UnixStream::connect(path) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(fs::remove_file(path)?),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(error.into()),
        // A listener whose queue is full is alive too.
        Ok(_) | Err(_) => Err(SocketFileError::InUse),
    }
}

fn identity(path: &str) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}
