//! The commands that take several steps. Each is a state machine, and a connection has at most one
//! of them at a time. Its later requests are deferred meanwhile.

pub(super) mod execution;
pub(super) mod export;
pub(super) mod listing;
pub(super) mod migration;

use self::execution::Execution;
use self::export::Export;
use self::listing::SlicedListing;
use self::migration::Migration;
use crate::api::jobs::BackgroundJob;

/// The command that is under way. Unless it is a transaction, its request stays first among the
/// deferred ones.
#[derive(Debug, Default)]
pub(super) enum Ongoing {
    #[default]
    Nothing,
    Listing(Box<SlicedListing>),
    /// `SYNC`.
    Export(Box<Export>),
    /// `MIGRATE`. Every reply from the log belongs to it.
    Migration(Box<Migration>),
    /// `EXEC` with connection commands.
    Transaction(Box<Execution>),
}

impl Ongoing {
    pub(super) fn begin(&mut self, command: Self) {
        assert!(matches!(self, Self::Nothing), "a command began while another was under way");
        *self = command;
    }

    #[inline]
    pub(super) fn end_listing(&mut self) {
        if matches!(self, Self::Listing(_)) {
            *self = Self::Nothing;
        }
    }

    pub(super) const fn is_transaction(&self) -> bool {
        matches!(self, Self::Transaction(_))
    }

    pub(super) fn execution(&mut self) -> Option<&mut Execution> {
        if let Self::Transaction(execution) = self { Some(execution) } else { None }
    }

    /// The job that is due, if any. `has_room` tells that the client can take more of a file.
    #[inline]
    pub(super) fn take_job(&mut self, has_room: bool) -> Option<BackgroundJob> {
        match self {
            Self::Export(export) => export.take_job(has_room),
            Self::Migration(migration) => migration.take_job(),
            Self::Nothing | Self::Listing(_) | Self::Transaction(_) => None,
        }
    }

    /// Bytes that count as input of the connection, and bytes of a listing.
    pub(super) fn memory(&self) -> (usize, usize) {
        match self {
            Self::Nothing | Self::Export(_) => (0, 0),
            Self::Listing(listing) => (0, listing.memory()),
            Self::Migration(migration) => (migration.bytes(), 0),
            Self::Transaction(execution) => (execution.memory(), 0),
        }
    }
}
