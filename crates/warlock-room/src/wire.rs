//! What peers send each other. A packet is a version byte, the sender's generation, and frames.

use alloc::vec::Vec;

use bytes::Bytes;
use warlock_paxos::limits::SEATS_MAX;
use warlock_paxos::{MESSAGE_VERSION, Membership, MembershipRecord, Message, NodeId, Slot, View};
use wincode::config::{self, Configuration};
use wincode::{SchemaRead, SchemaReadOwned, SchemaWrite};

use crate::event::{End, Event, PeerId};
use crate::limits::{
    HISTORY_BYTES_MAX, PACKET_BYTES, PACKET_BYTES_MAX, PROPOSAL_BYTES_MAX, STATE_BYTES_MAX,
    VOTERS_DEFAULT,
};

const VERSION: u8 = 1;

/// No length in the bytes of a peer makes the decoder reserve more than this.
pub(crate) type Format = Configuration<true, STATE_BYTES_MAX>;

/// What the founder of a room chooses for all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, SchemaRead, SchemaWrite)]
pub struct Settings {
    voters: u8,
    history_bytes: u32,
}

impl Settings {
    /// Seven voters, and the longest history.
    #[expect(clippy::cast_possible_truncation, reason = "it is 2 MiB")]
    pub const DEFAULT: Self =
        Self { voters: VOTERS_DEFAULT, history_bytes: HISTORY_BYTES_MAX as u32 };

    /// The same with another number of voters. `None` unless it is from 3 to 21.
    #[must_use]
    pub fn with_voters(self, voters: u8) -> Option<Self> {
        Some(Self { voters, ..self }).filter(Self::is_sound)
    }

    /// The same with a shorter history, for tests. It must be several entries long.
    #[must_use]
    pub fn with_history(self, bytes: u32) -> Self {
        Self { history_bytes: bytes.min(self.history_bytes), ..self }
    }

    pub(crate) fn voters(self) -> usize {
        self.voters.into()
    }

    pub(crate) const fn history_bytes(self) -> usize {
        self.history_bytes as usize
    }

    fn is_sound(&self) -> bool {
        (3..=SEATS_MAX).contains(&self.voters()) && self.history_bytes() <= HISTORY_BYTES_MAX
    }
}

/// Bytes of a peer that are no packet. The host must close the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The peer has another version of the protocol.
    #[error("the peer runs another version of Warlock")]
    Version,
    /// The bytes are inconsistent, or exceed a limit.
    #[error("a packet is malformed")]
    Content,
}

/// One message between two peers.
#[derive(Clone, Debug, SchemaRead, SchemaWrite)]
pub(crate) enum Frame {
    /// Asks to be admitted.
    Join(Applicant),
    /// A member that sees no master asks for the membership in force.
    Lost,
    /// The membership in force, in answer to either.
    Welcome {
        record: MembershipRecord,
        settings: Settings,
    },
    Refused(End),
    /// An observer has caught up, and has links to a majority of the voters.
    Ready,
    /// A message of the roles, as `warlock-paxos` encodes it.
    Roles {
        from: NodeId,
        to: NodeId,
        message: Bytes,
    },
    Farewell(Farewell),
    /// The younger of the last two electors decides nothing more in this view.
    Yield(View),
}

/// Who asks to be admitted.
#[derive(Clone, Copy, Debug, SchemaRead, SchemaWrite)]
pub(crate) enum Applicant {
    /// A tab, with its first id if it has been a member before.
    Tab(Option<NodeId>),
    Server,
}

/// The last frame of a peer: how far it has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, SchemaRead, SchemaWrite)]
pub(crate) struct Farewell {
    pub(crate) view: View,
    pub(crate) applied: Slot,
}

#[derive(SchemaRead, SchemaWrite)]
pub(crate) struct Packet {
    version: u8,
    pub(crate) generation: u32,
    pub(crate) frames: Vec<Frame>,
}

impl Packet {
    pub(crate) fn encode(generation: u32, frames: Vec<Frame>) -> Vec<u8> {
        encode(&Self { version: VERSION, generation, frames })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        match bytes.first() {
            Some(&VERSION) if bytes.len() <= PACKET_BYTES_MAX => decode(bytes),
            Some(&VERSION) | None => Err(Malformed::Content),
            Some(_) => Err(Malformed::Version),
        }
    }
}

impl Frame {
    pub(crate) fn of_roles(from: NodeId, to: NodeId, message: &Message) -> Self {
        let mut bytes = Vec::new();
        warlock_paxos::encode(message, MESSAGE_VERSION, &mut bytes);
        Self::Roles { from, to, message: bytes.into() }
    }
}

/// Decodes the message of a [`Frame::Roles`].
pub(crate) fn message(bytes: &[u8]) -> Result<Message, Malformed> {
    let message = warlock_paxos::decode(bytes).map_err(|_| Malformed::Content)?;
    let is_long = matches!(&message, Message::Propose(it) if it.commands.len() > PROPOSAL_BYTES_MAX)
        || matches!(&message, Message::SnapshotChunk(it) if it.total > STATE_BYTES_MAX as u64);
    if is_long { Err(Malformed::Content) } else { Ok(message) }
}

/// Validates the content of a [`Frame::Welcome`].
pub(crate) fn membership(
    record: MembershipRecord,
    settings: Settings,
) -> Result<Membership, Malformed> {
    let is_sound = settings.is_sound() && record.view.number() < warlock_paxos::limits::NUMBERS_END;
    Membership::from_record(record).ok().filter(|_| is_sound).ok_or(Malformed::Content)
}

pub(crate) fn encode<T: SchemaWrite<Format, Src = T>>(value: &T) -> Vec<u8> {
    config::serialize(value, Format::new()).expect("every value has an encoding")
}

pub(crate) fn decode<T: SchemaReadOwned<Format, Dst = T>>(bytes: &[u8]) -> Result<T, Malformed> {
    config::deserialize_exact(bytes, Format::new()).map_err(|_| Malformed::Content)
}

/// Collects the frames of one turn, so that each peer gets them in few packets.
#[derive(Debug, Default)]
pub(crate) struct Post(Vec<(PeerId, Vec<Frame>)>);

impl Post {
    pub(crate) fn send(&mut self, to: PeerId, frame: Frame) {
        match self.0.iter_mut().find(|(peer, _)| *peer == to) {
            Some((_, frames)) => frames.push(frame),
            None => self.0.push((to, Vec::from([frame]))),
        }
    }

    pub(crate) fn flush(&mut self, generation: u32, events: &mut Vec<Event>) {
        for (to, frames) in core::mem::take(&mut self.0) {
            let mut rest = frames.into_iter().peekable();
            while rest.peek().is_some() {
                let (mut frames, mut bytes) = (Vec::new(), 0);
                while let Some(frame) = rest.next_if(|_| bytes < PACKET_BYTES) {
                    bytes +=
                        if let Frame::Roles { message, .. } = &frame { message.len() } else { 1 };
                    frames.push(frame);
                }
                events.push(Event::Send { to, packet: Packet::encode(generation, frames) });
            }
        }
    }
}
