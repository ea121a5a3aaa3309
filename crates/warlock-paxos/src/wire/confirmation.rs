//! The messages that confirm a read without a clock (L7). A host uses them only once every member
//! supports them.

use alloc::vec::Vec;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::{Ballot, NodeId};
use crate::wire::{ReadIndex, ReadIndexed};

/// Asks the master for a read index, and for acceptors that know no higher ballot than its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Confirm {
    /// The read. A relay may forward the request.
    pub ask: ReadIndex,
    /// The master must collect a quorum. Otherwise its own acceptor is enough.
    pub needs_quorum: bool,
}

/// Answers a [`Confirm`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Confirmed {
    /// The read index.
    pub answer: ReadIndexed,
    /// The acceptors that had no higher ballot than that of the index after the request arrived.
    pub witnesses: Vec<NodeId>,
}

/// Asks an acceptor for its highest ballot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Poll {
    /// Identifies the sender's read.
    pub id: u64,
}

/// Answers a [`Poll`], from memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Polled {
    /// That of the request.
    pub id: u64,
    /// The highest ballot that the acceptor has promised or accepted.
    pub promised: Ballot,
}
