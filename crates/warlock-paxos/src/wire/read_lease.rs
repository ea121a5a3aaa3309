//! The messages of read leases. See `docs/internals/read-leases.md`.

use core::fmt;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::{Ballot, NodeId, Slot, Span};

/// One process of a node, which may hold a read lease. A lease ends with its process (R6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite)]
pub struct Holder {
    /// The node.
    pub node: NodeId,
    /// Differs for each process of the node.
    pub boot: u64,
}

/// A holder to which the master may grant a read lease on the strength of a heartbeat round (R3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Named {
    /// The holder.
    pub holder: Holder,
    /// It has a lease already. This only informs operators.
    pub is_leased: bool,
}

/// Tells the master how much of the log a holder has. It also says that the holder has given up the
/// leases of all lower ballots (R5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Holding {
    /// The master's ballot.
    pub ballot: Ballot,
    /// The sender's [boot](Holder::boot).
    pub boot: u64,
    /// Every slot below is applied on the sender, or pending there with this ballot's content (R1).
    pub held: Slot,
    /// What the sender wants, if anything.
    pub claim: Option<Claim>,
}

/// What a holder wants of the master. The numbers are readings of the holder's clock in
/// nanoseconds, which the master only compares and repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub enum Claim {
    /// A lease, which the holder will count from this instant.
    Ask(u64),
    /// The holder uses no lease that it asked for up to this instant.
    Return(u64),
}

/// Grants a read lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct ReadLease {
    /// The master's ballot.
    pub ballot: Ballot,
    /// The [boot](Holder::boot) that asked.
    pub boot: u64,
    /// The number in its [`Claim::Ask`].
    pub asked: u64,
    /// How long the lease lasts from then, on the holder's clock (R2).
    pub span: Span,
    /// The master waits for the holder from this slot on. The lease is of no use until the holder
    /// has every lower slot (R4).
    pub floor: Slot,
}

impl fmt::Display for Holding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let claim = match self.claim {
            Some(Claim::Ask(_)) => ", asks",
            Some(Claim::Return(_)) => ", returns",
            None => "",
        };
        write!(f, "Holding {} #{} held {}{claim}", self.ballot, self.boot, self.held)
    }
}

impl fmt::Display for ReadLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ballot, boot, span, floor, .. } = self;
        write!(f, "ReadLease {ballot} #{boot} for {}ms floor {floor}", span.millis())
    }
}
