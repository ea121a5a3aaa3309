//! Reports the denials of the log to the node of their client, for its `ACL LOG` (A16).

use warlock_data::access::Denial;
use warlock_data::log::entry::ConnectionId;

/// A command of a client of this node that the log has refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// Who gets the reply.
    pub addressee: Addressee,
    /// The name of the user.
    pub user: String,
    /// The right that the user lacks. A long name is cut.
    pub denial: Denial,
    /// Where the command stood.
    pub context: Context,
}

/// The client of this node that gets the reply to an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Addressee {
    /// The index of its I/O worker.
    pub worker: usize,
    /// Its connection, which may have closed since.
    pub connection: ConnectionId,
}

/// Where a refused command stood.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Context {
    /// The client sent it by itself.
    TopLevel,
    /// In a transaction.
    Transaction,
    /// A script or a function called it.
    Script,
}
