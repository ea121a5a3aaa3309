//! Work that a connection needs a thread for, because it waits for a file or for another server.
//!
//! The owner of the sockets takes each [`BackgroundJob`] from its connection, and answers with
//! [`Answer::Reported`](super::worker::Answer::Reported). It abandons a job when the connection
//! closes.

use std::fmt;
use std::sync::Arc;

use warlock_paxos::{Slot, Span};
use warlock_store::ExportOptions;

/// What a connection asks its owner to do.
#[derive(Debug)]
pub enum BackgroundJob {
    /// Convert a snapshot into the reply to `SYNC`. Wait for [`Self::More`] after each part.
    Export(ExportJob),
    /// The client has room for the next part.
    More,
    /// Send commands to the target of `MIGRATE`.
    Send(Box<SendJob>),
}

/// The reply to one `SYNC`.
#[derive(Debug)]
pub struct ExportJob {
    /// Names the snapshot.
    pub slot: Slot,
    /// What the file contains.
    pub options: ExportOptions,
    /// The client takes a mark behind the file in place of a length before it.
    pub takes_mark: bool,
    /// To be held until the work is done.
    pub permit: Permit,
}

/// Commands for another server, each of which has a reply of one line.
pub struct SendJob {
    /// A name or an IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The cluster requires TLS, so data may go only to a loopback address.
    pub is_local_only: bool,
    /// The user may not write the keys in their new database. A node on this machine may be one of
    /// this cluster, which would take them from user 0.
    pub is_remote_only: bool,
    /// How long the server may make no progress.
    pub timeout: Span,
    /// Encoded commands and their number. The second round is sent only if all replies to the
    /// first are `+OK`. They may contain a password.
    pub rounds: [(Vec<u8>, usize); 2],
    /// To be held until the work is done.
    pub permit: Permit,
}

impl fmt::Debug for SendJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("SendJob");
        shown.field("host", &self.host).field("port", &self.port).finish_non_exhaustive()
    }
}

/// What has come of a job.
#[derive(Debug)]
pub enum Report {
    /// The next bytes of the reply to `SYNC`.
    Part(Vec<u8>),
    /// That reply is complete, or has failed with this error reply.
    Exported(Result<(), String>),
    /// The commands were sent, as far as that was possible.
    Sent {
        /// For the first commands of the second round, whether the reply was `+OK`.
        confirmed: Vec<bool>,
        /// The error reply for the first thing that went wrong.
        error: Option<String>,
    },
}

/// Counts the jobs of one kind that a node has at a time.
#[derive(Debug, Default)]
pub(crate) struct Permits(Arc<()>);

/// One of those jobs, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    _counted: Arc<()>,
}

impl Permits {
    /// A permit, unless there are `most` already.
    pub(crate) fn take(&self, most: usize) -> Option<Permit> {
        let permit = Permit { _counted: Arc::clone(&self.0) };
        (Arc::strong_count(&self.0) <= most + 1).then_some(permit)
    }
}
