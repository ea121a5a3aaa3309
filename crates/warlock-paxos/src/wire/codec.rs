//! The encoding of peer messages: one version byte, then the message in bincode's fixed format.
//!
//! The transport adds length and checksum. It also negotiates the version with each peer, so that a
//! cluster can be upgraded one node at a time.

use alloc::vec::Vec;
use core::fmt;

use bytes::{BufMut, Bytes};
use wincode::config::{self, Configuration};

use crate::base::limits::{
    HOLDERS_MAX, MESSAGE_LENGTH_MAX, NOTE_LENGTH_MAX, NUMBERS_END, VOTERS_MAX,
};
use crate::base::{Ballot, LogTime, Slot};
use crate::membership::{Membership, MembershipRecord};
use crate::wire::{
    Ack, Batch, Decision, Declined, HandOver, Heartbeat, Holding, InForce, Learn, Learned, Message,
    P1a, P1b, P2a, P2aView, P2b, P2bView, Polled, Propose, ReadIndexed, ReadLease, Reconfiguration,
    Release, Remind, Reminded, SnapshotChunk, SnapshotFetch, Standing,
};

/// Newest version of the message encoding that this build speaks.
pub const MESSAGE_VERSION: u8 = 2;

/// Oldest version of the message encoding that this build speaks.
pub const MESSAGE_VERSION_MIN: u8 = 2;

/// Version of the encoding of a [`MembershipRecord`].
const MEMBERSHIP_VERSION: u8 = 1;

/// Why bytes are not a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The version byte is missing.
    #[error("empty message")]
    Empty,
    /// The bytes are of a version that this node does not know.
    #[error(fmt = describe_version)]
    Version(u8),
    /// The bytes are inconsistent.
    #[error("malformed message")]
    Malformed,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "`thiserror` passes fields by reference")]
fn describe_version(version: &u8, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    write!(f, "message version {version} is ")?;
    match *version > MESSAGE_VERSION {
        true => {
            write!(f, "newer than {MESSAGE_VERSION}, the newest that this node speaks: upgrade it")
        }
        false => write!(f, "older than {MESSAGE_VERSION_MIN}, the oldest that this node speaks"),
    }
}

type WireConfiguration = Configuration<true, MESSAGE_LENGTH_MAX>;

const CONFIGURATION: WireConfiguration = Configuration::new();

/// Appends `message` to `out`, in the message `version` that was negotiated with its receiver.
///
/// # Panics
/// If this build does not speak `version`.
pub fn encode(message: &Message, version: u8, out: &mut Vec<u8>) {
    if let Message::P2a(p2a) = message {
        // Otherwise the field behind the batch would make the vector grow, and copy the batch.
        out.reserve(p2a.batch.as_bytes().len() + size_of::<Message>());
    }
    assert!(version == MESSAGE_VERSION, "message version {version} was not offered");
    out.put_u8(version);
    config::serialize_into(out, message, CONFIGURATION)
        .expect("every message value has an encoding");
}

/// Like [`encode`], but does not copy the batch of a `P2a` or the commands of a `Propose` if they
/// exceed `copied_max` bytes. Returns them instead, with the index in `out` where they belong.
///
/// # Panics
/// If this build does not speak `version`.
pub fn encode_around<'a>(
    message: &'a Message,
    version: u8,
    copied_max: usize,
    out: &mut Vec<u8>,
) -> Option<(usize, &'a Bytes)> {
    let (hollow, content, bytes_behind) = if let Message::P2a(p2a) = message
        && p2a.batch.as_bytes().len() > copied_max
    {
        let hollow = Message::P2a(P2a { batch: Batch::PLACEHOLDER, ..*p2a });
        (hollow, p2a.batch.as_bytes(), size_of_val(&p2a.decided))
    } else if let Message::Propose(propose) = message
        && propose.commands.len() > copied_max
    {
        (Message::Propose(Propose { commands: Bytes::new(), ..*propose }), &propose.commands, 0)
    } else {
        encode(message, version, out);
        return None;
    };
    encode(&hollow, version, out);
    let (at, length) = (out.len() - bytes_behind, (content.len() as u64).to_le_bytes());
    out[at - length.len()..at].copy_from_slice(&length);
    Some((at, content))
}

/// Decodes what [`encode`] wrote, and validates every number, batch and membership in it.
///
/// # Errors
/// [`DecodeError`] for anything else.
pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
    let message = match bytes.split_first().ok_or(DecodeError::Empty)? {
        (&MESSAGE_VERSION, body) => {
            config::deserialize_exact(body, CONFIGURATION).map_err(|_| DecodeError::Malformed)?
        }
        (&version, _) => return Err(DecodeError::Version(version)),
    };
    let sound = highest_number(&message) < NUMBERS_END && contents_are_well_formed(&message);
    if sound { Ok(message) } else { Err(DecodeError::Malformed) }
}

/// Encodes a membership for a file: one version byte, then the content.
///
/// # Panics
/// Never in practice, because every record has an encoding.
#[must_use]
pub fn encode_membership(record: &MembershipRecord) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u8(MEMBERSHIP_VERSION);
    config::serialize_into(&mut out, record, CONFIGURATION)
        .expect("every membership has an encoding");
    out
}

/// Decodes what [`encode_membership`] wrote, and validates it.
///
/// # Errors
/// [`DecodeError`] for anything else.
pub fn decode_membership(bytes: &[u8]) -> Result<MembershipRecord, DecodeError> {
    let (&version, body) = bytes.split_first().ok_or(DecodeError::Empty)?;
    if version != MEMBERSHIP_VERSION {
        return Err(DecodeError::Version(version));
    }
    let record =
        config::deserialize_exact(body, CONFIGURATION).map_err(|_| DecodeError::Malformed)?;
    if is_membership(&record) { Ok(record) } else { Err(DecodeError::Malformed) }
}

fn is_membership(record: &MembershipRecord) -> bool {
    Membership::from_record(record.clone()).is_ok()
}

/// The highest slot, view, round, length or time in a message. Numbers that could overflow are
/// refused during decoding, so that no role has to check them.
pub(crate) fn highest_number(message: &Message) -> u64 {
    let of = highest_of;
    let of_index = |ReadIndexed { index, applied, .. }: &ReadIndexed| {
        let index = index.as_ref();
        let index = index.map_or(0, |index| of(&index.ballot).max(index.decided.position()));
        index.max(applied.position())
    };
    match message {
        Message::P1a(P1a { ballot, decided, rest }) => {
            of(ballot).max(decided.position()).max(rest.map_or(0, Slot::position))
        }
        Message::Decision(Decision { ballot, decided: slot })
        | Message::Holding(Holding { ballot, held: slot, .. })
        | Message::ReadLease(ReadLease { ballot, floor: slot, .. }) => {
            of(ballot).max(slot.position())
        }
        Message::P1b(p1b) => highest_of_promise(p1b),
        Message::P2a(P2a { ballot, slot, decided, .. }) => {
            of(ballot).max(slot.position()).max(decided.position())
        }
        Message::P2b(P2b { asked, promised, slot, held }) => {
            of(asked).max(of(promised)).max(slot.position()).max(held.position())
        }
        Message::P2aView(P2aView { ballot, record }) => of(ballot).max(record.view.number()),
        Message::P2bView(P2bView { asked, promised, view }) => {
            of(asked).max(of(promised)).max(view.number())
        }
        Message::InForce(InForce { record }) => record.view.number(),
        Message::Propose(Propose { ballot, .. }) | Message::Declined(Declined { ballot, .. }) => {
            of(ballot)
        }
        Message::Heartbeat(heartbeat) => highest_of_heartbeat(heartbeat),
        Message::Ack(Ack { view, promised, held, recorded, .. }) => {
            view.number().max(of(promised)).max(held.max(recorded).position())
        }
        Message::Learn(Learn { from, .. }) => from.position(),
        Message::Learned(Learned { from, decided, snapshot, .. }) => {
            from.max(decided).max(snapshot.as_ref().unwrap_or(from)).position()
        }
        Message::ReadIndexed(answer) => of_index(answer),
        Message::Confirmed(confirmed) => of_index(&confirmed.answer),
        Message::Polled(Polled { promised, .. }) => of(promised),
        // These numbers are only compared, never added to.
        Message::ReadIndex(_)
        | Message::Confirm(_)
        | Message::Poll(_)
        | Message::Met(_)
        | Message::Note(_) => 0,
        Message::Release(Release { ballot }) | Message::HandOver(HandOver { ballot }) => of(ballot),
        Message::Remind(Remind { view, .. }) => view.number(),
        Message::Reminded(reminded) => {
            let Reminded { view, memory, .. } = &**reminded;
            let inherited = memory.reconfiguration.as_ref().map_or(0, highest_of_accepted);
            view.number().max(of(&memory.ballot)).max(memory.end.position()).max(inherited)
        }
        Message::SnapshotFetch(SnapshotFetch { slot, offset }) => {
            slot.map_or(0, Slot::position).max(*offset)
        }
        Message::SnapshotChunk(SnapshotChunk { slot, offset, total, .. }) => {
            slot.position().max(*offset).max(*total)
        }
    }
}

fn highest_of_heartbeat(heartbeat: &Heartbeat) -> u64 {
    let of = highest_of;
    let standing = match &heartbeat.standing {
        Standing::Master { ballot, barrier } => of(ballot).max(barrier.position()),
        Standing::Follower { ballot, barrier } => of(ballot).max(barrier.map_or(0, Slot::position)),
        Standing::NoMaster => 0,
    };
    let slots = [heartbeat.applied.position(), heartbeat.decided.position()];
    let time = heartbeat.log_time.map_or(0, LogTime::highest_number);
    let numbers = [heartbeat.view.number(), of(&heartbeat.ballot), standing, time];
    let held = heartbeat.held.iter().map(|(_, slot)| slot.position());
    numbers.into_iter().chain(slots).chain(held).fold(0, u64::max)
}

/// The highest slot that a message claims to be in the log.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others say nothing of its length")]
pub(crate) fn highest_slot(message: &Message) -> Slot {
    match message {
        Message::P1a(P1a { decided, .. }) | Message::Decision(Decision { decided, .. }) => *decided,
        Message::P1b(p1b) => {
            let accepted = p1b.pvalues.iter().map(|pvalue| pvalue.slot);
            accepted.fold(p1b.decided.max(p1b.known), Slot::max)
        }
        Message::P2a(P2a { slot, decided, .. }) => *slot.max(decided),
        Message::P2b(P2b { slot, held, .. }) => *slot.max(held),
        Message::Heartbeat(heartbeat) => {
            let held = heartbeat.held.iter().map(|(_, slot)| *slot);
            held.fold(heartbeat.applied.max(heartbeat.decided), Slot::max)
        }
        Message::Ack(Ack { held, recorded, .. }) => *held.max(recorded),
        Message::Learned(Learned { from, decided, .. }) => *from.max(decided),
        _ => Slot::FIRST,
    }
}

/// The highest number in a promise.
fn highest_of_promise(p1b: &P1b) -> u64 {
    let ends = p1b.unknown.iter().map(|range| range.first.max(range.last).position());
    let slots =
        p1b.pvalues.iter().map(|pvalue| highest_of(&pvalue.ballot).max(pvalue.slot.position()));
    let watermarks = [p1b.decided.position(), p1b.known.position(), p1b.view.number()];
    let numbers = [
        highest_of(&p1b.asked),
        highest_of(&p1b.promised),
        p1b.log_time.map_or(0, LogTime::highest_number),
        p1b.first.max(p1b.rest.unwrap_or(p1b.first)).position(),
    ]
    .into_iter()
    .chain(watermarks);
    let accepted = p1b.reconfiguration.as_ref();
    let inherited = accepted.map(highest_of_accepted);
    numbers.chain(ends).chain(slots).chain(inherited).fold(0, u64::max)
}

fn highest_of_accepted(accepted: &Reconfiguration) -> u64 {
    highest_of(&accepted.ballot).max(accepted.record.view.number())
}

fn highest_of(ballot: &Ballot) -> u64 {
    ballot.view.number().max(ballot.round)
}

fn contents_are_well_formed(message: &Message) -> bool {
    let well_formed = |batch: &Batch| {
        batch.check().is_ok() && batch.stamp().log_time.highest_number() < NUMBERS_END
    };
    match message {
        Message::P1b(p1b) => {
            let P1b { pvalues, reconfiguration, holders, .. } = &**p1b;
            let accepted = reconfiguration.as_ref().map(|accepted| &accepted.record);
            accepted.is_none_or(is_membership)
                && holders.len() <= HOLDERS_MAX
                && pvalues.iter().all(|pvalue| well_formed(&pvalue.batch))
        }
        Message::P2aView(P2aView { record, .. }) | Message::InForce(InForce { record }) => {
            is_membership(record)
        }
        Message::P2a(p2a) => well_formed(&p2a.batch),
        Message::Learned(Learned { batches, .. }) => batches.iter().all(well_formed),
        Message::Reminded(reminded) => {
            let accepted = reminded.memory.reconfiguration.as_ref();
            accepted.is_none_or(|accepted| is_membership(&accepted.record))
        }
        Message::Heartbeat(heartbeat) => heartbeat.holders.len() <= HOLDERS_MAX,
        Message::Confirmed(confirmed) => confirmed.witnesses.len() <= VOTERS_MAX,
        Message::Met(met) => met.is_well_formed(),
        Message::Note(bytes) => bytes.len() <= NOTE_LENGTH_MAX,
        Message::P1a(_)
        | Message::Remind(_)
        | Message::P2b(_)
        | Message::P2bView(_)
        | Message::Decision(_)
        | Message::Propose(_)
        | Message::Declined(_)
        | Message::Holding(_)
        | Message::ReadLease(_)
        | Message::Ack(_)
        | Message::Learn(_)
        | Message::ReadIndex(_)
        | Message::ReadIndexed(_)
        | Message::Confirm(_)
        | Message::Poll(_)
        | Message::Polled(_)
        | Message::Release(_)
        | Message::HandOver(_)
        | Message::SnapshotFetch(_)
        | Message::SnapshotChunk(_) => true,
    }
}
