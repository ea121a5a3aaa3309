//! What a room asks of its host.

use alloc::vec::Vec;

use bytes::Bytes;
use warlock_paxos::{Incarnation, NodeId};

/// Names one page load, or one voter of a `warlockd`. The host draws it at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId(pub u64);

impl PeerId {
    /// A peer that was removed joins again in its next generation, as a new member.
    pub(crate) fn incarnation(self, generation: u32) -> Incarnation {
        Incarnation::new(u128::from(self.0) << 64 | u128::from(generation))
    }

    pub(crate) const fn of(incarnation: Incarnation) -> Self {
        Self((incarnation.bits() >> 64) as u64)
    }
}

/// One thing that the host must do. It must keep their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Send a packet over the link to a peer. It may be lost together with the link.
    Send {
        /// The receiver.
        to: PeerId,
        /// The packet.
        packet: Vec<u8>,
    },
    /// Keep this packet in place of the last one. To leave the room, send it over every link, and
    /// never carry out another event. A page that closes has no time to ask for it.
    Farewell(Vec<u8>),
    /// Give the next entry to the application.
    Entry {
        /// Its place in the log, from 0.
        index: u64,
        /// The first id that its peer had in the room.
        author: NodeId,
        /// What was appended.
        bytes: Bytes,
    },
    /// Replace the state of the application. The entries before `through` are no longer kept.
    Snapshot {
        /// The index of the next entry.
        through: u64,
        /// What a peer has given to [`Room::snapshot`](crate::Room::snapshot).
        bytes: Bytes,
    },
    /// The entries of this peer are applied, up to the one with this serial number.
    Appended(u64),
    /// Call [`Room::snapshot`](crate::Room::snapshot) soon. A full history takes no entries.
    SnapshotDue {
        /// An application without snapshots gives an empty one with this index.
        trim_to: u64,
    },
}

/// Why a peer cannot be in a room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, wincode::SchemaRead, wincode::SchemaWrite)]
pub enum End {
    /// The room has as many members as it can have.
    Full,
    /// The room has used all of its 65,535 ids.
    NoIdLeft,
}
