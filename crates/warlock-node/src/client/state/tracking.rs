//! The `CLIENT TRACKING` options of one connection.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use warlock_store::entry::User;

use crate::client::front::registry::Client;

/// How a connection tracks keys for client-side caching.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    pub(crate) mode: Mode,
    /// The client that gets the invalidations instead (`REDIRECT`).
    pub(crate) redirect: Option<Arc<Client>>,
    /// The connection's own writes invalidate nothing (`NOLOOP`).
    pub(crate) skips_own: bool,
    /// Every key with one of these prefixes is tracked, read or not (`BCAST`).
    pub(crate) prefixes: Vec<Vec<u8>>,
    /// `CLIENT CACHING` inverts the mode for the next command or transaction.
    pub(crate) is_exception: bool,
    /// The last command that the log has answered is not tracked, nor is what its scripts read.
    pub(crate) ignores_script: bool,
    /// Hashes of the keys that the open transaction reads.
    pub(crate) queued: Vec<u64>,
    /// Hashes of the keys that commands in the log read, each with its command's sequence number.
    pub(crate) in_log: VecDeque<(u64, Vec<u64>)>,
    /// The version of the users, and the user, under which all keys in its cache were read.
    pub(crate) rights: (u64, User),
}

/// What a tracking client is told of a changed key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disclosure {
    Name,
    /// It has to empty its cache, which may hold the key from before a change of its rights.
    Flush,
    Nothing,
}

impl Tracking {
    /// Takes a change of a key that the client may not read with its present `rights`.
    pub(crate) fn hide(&mut self, rights: (u64, User)) -> Disclosure {
        let before = mem::replace(&mut self.rights, rights);
        if before == rights { Disclosure::Nothing } else { Disclosure::Flush }
    }

    /// Whether the client that it redirects to has closed.
    pub(crate) fn is_broken(&self) -> bool {
        self.redirect.as_ref().is_some_and(|client| client.is_closed())
    }

    /// Whether the keys of the next read are tracked.
    pub(crate) const fn tracks_next(&self) -> bool {
        match self.mode {
            Mode::Read => true,
            Mode::OptIn => self.is_exception,
            Mode::OptOut => !self.is_exception,
            Mode::Broadcast => false,
        }
    }
}

/// Which keys a connection tracks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Those that it reads.
    #[default]
    Read,
    /// Those that it reads after `CLIENT CACHING YES`.
    OptIn,
    /// Those that it reads, except after `CLIENT CACHING NO`.
    OptOut,
    /// Those with one of its prefixes.
    Broadcast,
}
