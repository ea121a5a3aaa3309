//! The records that an acceptor asks its host to make durable.

use wincode::{SchemaRead, SchemaWrite};

use crate::base::{Ballot, Slot};
use crate::membership::MembershipRecord;
use crate::wire::{Batch, Memory, Reconfiguration};

/// A batch accepted for a slot under a ballot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct PValue {
    /// The ballot that it was accepted under.
    pub ballot: Ballot,
    /// The slot that it was accepted for.
    pub slot: Slot,
    /// The content.
    pub batch: Batch,
}

/// One durable fact. The WAL keeps them in the order of writing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// The acceptor will never again promise or accept under a lower ballot (P2).
    Promise {
        /// The ballot promised.
        ballot: Ballot,
    },
    /// The acceptor accepted a pvalue; implies the promise of its ballot.
    Accept(PValue),
    /// The decided content of a slot that the acceptor has not accepted under the deciding ballot.
    /// It implies no promise and no accept: a slot whose accepted pvalue is unreadable stays
    /// unknown (P6) until it is below a recorded watermark.
    Learn {
        /// The decided slot.
        slot: Slot,
        /// Its content.
        batch: Batch,
    },
    /// Every slot below `slot` is decided, and for each the newest record written is the decided
    /// one.
    Decided {
        /// The watermark, exclusive.
        slot: Slot,
    },
    /// The acceptor accepted a membership for the reconfiguration slot after the one in force;
    /// implies the promise of its ballot, and replaces what was accepted before.
    AcceptView(Reconfiguration),
    /// This membership is decided and in force. It supersedes what was accepted for its slot.
    InForce(MembershipRecord),
    /// A write without content, which only tests whether the disk still confirms writes.
    Probe,
    /// The state that this node has recovered from its peers. Every slot below its `end` that is
    /// not recorded as decided is unknown.
    Reminded(Memory),
}

impl Record {
    /// Bytes of the content that the record holds.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Accept(PValue { batch, .. }) | Self::Learn { batch, .. } => {
                batch.as_bytes().len()
            }
            Self::Promise { .. }
            | Self::Decided { .. }
            | Self::AcceptView(_)
            | Self::InForce(_)
            | Self::Probe
            | Self::Reminded(_) => 0,
        }
    }
}
