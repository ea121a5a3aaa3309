//! The content of one slot: commands of several proposals under one stamp.
//!
//! A batch is encoded once, by the leader that proposes it. The same bytes are the WAL record, the
//! payload to every peer and the in-memory log. Commands stay opaque to this crate.
//!
//! ```text
//! log_time u64 | date u64 | seed u64 | rules u32 | proposals u32
//!   | { node u16 | incarnation u128 | sequence u64 | length u32 | commands }*
//! ```
//!
//! All numbers are little endian.

use alloc::vec::Vec;
use core::fmt;

use bytes::{Buf, BufMut, Bytes};
use wincode::{SchemaRead, SchemaWrite};

use crate::base::{Incarnation, LogTime, NodeId, Origin};

/// The version of command behaviour under which the state machine executes a batch.
///
/// A new release may add commands or change their results. So a version takes effect only when
/// every member supports it, and a batch is always executed under the version of its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite)]
pub struct FeatureVersion(u32);

impl FeatureVersion {
    /// The version that every release supports.
    pub const FIRST: Self = Self(1);

    /// The version with this number, starting at 1.
    #[must_use]
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The plain number.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }
}

impl Default for FeatureVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for FeatureVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "feature version {}", self.0)
    }
}

/// The header that the master writes into every batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stamp {
    /// The log clock when the batch was proposed.
    pub log_time: LogTime,
    /// The only source of randomness that applying the batch may use.
    pub seed: u64,
    /// The feature version that the master asked for. The highest so far in the log is in force.
    pub feature_version: FeatureVersion,
}

/// Commands of one node that go into the same slot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proposal {
    /// The proposing node and its sequence number.
    pub origin: Origin,
    /// Encoded commands, opaque to consensus.
    pub commands: Bytes,
}

/// The decided or proposed content of one slot.
#[derive(Clone, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Batch(Bytes);

/// Bytes that are not a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("malformed batch: a length field exceeds the data")]
pub struct MalformedBatch;

const STAMP_LENGTH: usize = LogTime::LENGTH + 8 + 4;
const HEAD_LENGTH: usize = STAMP_LENGTH + 4;
const PROPOSAL_HEAD_LENGTH: usize = 2 + 16 + 8 + 4;

impl Batch {
    /// No valid batch: it marks the place of one in an encoded message.
    pub(super) const PLACEHOLDER: Self = Self(Bytes::new());

    /// Encodes `proposals` under `stamp`.
    ///
    /// # Panics
    /// If there are 2^32 proposals, or one proposal of 4 GiB: limits refuse both long before.
    #[must_use]
    pub fn new(stamp: Stamp, proposals: &[Proposal]) -> Self {
        let payload: usize =
            proposals.iter().map(|proposal| PROPOSAL_HEAD_LENGTH + proposal.commands.len()).sum();
        let mut bytes = Vec::with_capacity(HEAD_LENGTH + payload);
        stamp.log_time.encode(&mut bytes);
        bytes.put_u64_le(stamp.seed);
        bytes.put_u32_le(stamp.feature_version.0);
        bytes.put_u32_le(u32::try_from(proposals.len()).expect("fewer than 2^32 proposals"));
        for Proposal { origin, commands } in proposals {
            bytes.put_u16_le(origin.node.number());
            bytes.put_u128_le(origin.incarnation.bits());
            bytes.put_u64_le(origin.sequence);
            bytes.put_u32_le(u32::try_from(commands.len()).expect("a proposal is below 4 GiB"));
            bytes.put_slice(commands);
        }
        Self(bytes.into())
    }

    /// A batch without commands: fills a gap in the log (P3), or moves the log time on.
    #[must_use]
    pub fn no_op(stamp: Stamp) -> Self {
        Self::new(stamp, &[])
    }

    /// Validates `bytes` as a batch.
    ///
    /// # Errors
    /// [`MalformedBatch`] if a length in them is inconsistent.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, MalformedBatch> {
        let batch = Self(bytes);
        batch.check()?;
        Ok(batch)
    }

    /// Validates a batch that came from a peer.
    ///
    /// # Errors
    /// [`MalformedBatch`] if a length in it is inconsistent.
    pub fn check(&self) -> Result<(), MalformedBatch> {
        let mut rest: &[u8] = &self.0;
        if rest.len() < HEAD_LENGTH {
            return Err(MalformedBatch);
        }
        rest.advance(STAMP_LENGTH);
        for _ in 0..rest.get_u32_le() {
            if rest.len() < PROPOSAL_HEAD_LENGTH {
                return Err(MalformedBatch);
            }
            rest.advance(2 + 16 + 8);
            let length = rest.get_u32_le() as usize;
            if rest.len() < length {
                return Err(MalformedBatch);
            }
            rest.advance(length);
        }
        if rest.is_empty() { Ok(()) } else { Err(MalformedBatch) }
    }

    /// The stamp in the header.
    ///
    /// # Panics
    /// If the batch came from a peer and was not [checked](Self::check).
    #[inline]
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        let mut head: &[u8] = &self.0;
        Stamp {
            log_time: LogTime::decode(&mut head),
            seed: head.get_u64_le(),
            feature_version: FeatureVersion(head.get_u32_le()),
        }
    }

    /// The proposals in order; their commands share the memory of the batch.
    ///
    /// # Panics
    /// If the batch came from a peer and was not [checked](Self::check).
    #[must_use]
    pub fn proposals(&self) -> Vec<Proposal> {
        let share = |(origin, commands)| Proposal { origin, commands: self.0.slice_ref(commands) };
        self.entries().map(share).collect()
    }

    /// The origin and the commands of each proposal, without an allocation.
    ///
    /// # Panics
    /// If the batch came from a peer and was not [checked](Self::check).
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (Origin, &[u8])> + Clone {
        let mut rest = &self.0[STAMP_LENGTH..];
        (0..rest.get_u32_le()).map(move |_| {
            let origin = Origin {
                node: NodeId::new(rest.get_u16_le()),
                incarnation: Incarnation::new(rest.get_u128_le()),
                sequence: rest.get_u64_le(),
            };
            let length = rest.get_u32_le() as usize;
            (origin, rest.split_off(..length).expect("the batch was checked"))
        })
    }

    /// Whether the contents are equal; quick when they share their memory.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        let shared = self.0.as_ptr() == other.0.as_ptr() && self.0.len() == other.0.len();
        shared || self == other
    }

    /// The encoded form.
    #[must_use]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Batch({} bytes)", self.0.len())
    }
}

/// Origins and sizes in brackets, `[]` for a no-op.
impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (index, proposal) in self.proposals().iter().enumerate() {
            let space = if index == 0 { "" } else { " " };
            write!(f, "{space}{}", proposal.origin)?;
        }
        f.write_str("]")
    }
}
