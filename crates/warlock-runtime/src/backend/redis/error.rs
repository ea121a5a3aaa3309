//! The errors of opening and using a backing Redis.

use std::io;
use std::net::SocketAddr;

/// Why a node cannot open its backend.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(
        "it belongs to a cluster with {}. All nodes use redis or none: set backend.kind to what it \
         was, or move this directory aside to join or begin a cluster with an empty one",
        if *.used_redis { "the backend redis" } else { "another backend" }
    )]
    OtherBackend { used_redis: bool },
    #[error("{server}: {source}")]
    Server { server: String, source: LinkError },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why a backing Redis cannot be used. A message follows the name of the server.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it rejects {command}: {reply}")]
    Rejected { command: String, reply: String },
    #[error("it requires a password: set backend.password_file")]
    PasswordRequired,
    #[error("backend.password_file: {0}")]
    PasswordFile(io::Error),
    #[error(
        "it does not start; its log ends with: {log}. It has to be Redis or Valkey, 7.0 or later \
         (on Debian: apt install redis-server), and paths in its arguments must be absolute"
    )]
    NotStarted { log: String },
    #[error("it has to be Redis or Valkey, 7.0 or later")]
    UnsupportedVersion,
    #[error("start it with `databases 17`, and not as a cluster")]
    TooFewDatabases,
    #[error("the node {node} uses it: each needs one of its own")]
    InUse { node: String },
    #[error("it has keys, which the node would remove. If they are not needed, send it FLUSHALL")]
    NotEmpty,
    #[error("it lacks the command SYNC, which snapshots need")]
    NoSync,
    #[error("it does not connect to {0} to fetch a snapshot")]
    NoReplica(SocketAddr),
}

/// The store's interface to a backing Redis reports I/O errors.
impl From<LinkError> for io::Error {
    fn from(error: LinkError) -> Self {
        if let LinkError::Io(error) = error { error } else { Self::other(error) }
    }
}
