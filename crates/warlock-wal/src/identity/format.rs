//! Encodes and decodes the identity file. See `docs/internals/format-identity.md`.

use bytes::{Buf, BufMut};
use warlock_paxos::{
    Ballot, Boot, Boots, Durable, Incarnation, LogTime, MembershipRecord, NodeId, Slot, Span, View,
    decode_membership, encode_membership,
};

use super::key::{ClusterKey, Secret};
use super::lineage::Lineage;
use super::{Identity, IdentityError, Notes};
use crate::disk::Disk;
use crate::disk::block::{self, HEAD_LENGTH};
use crate::limits::MET_MAX;

const MAGIC: &[u8; 8] = b"WLKident";
pub(super) const VERSION: u32 = 1;
const FIXED_LENGTH: usize = HEAD_LENGTH + 2 + 16 + 8 + 2;
const MET_LENGTH: usize = 2 + 16 + 26;

impl<D: Disk> Identity<D> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut block = block::begin(MAGIC, VERSION);
        block.put_u16_le(self.node.number());
        block.put_u128_le(self.incarnation.bits());
        block.put_u64_le(self.starts.dropped());
        block.put_u16_le(u16::try_from(self.cluster.len()).expect("the name is limited"));
        block.put_slice(self.cluster.as_bytes());
        self.encode_affiliation(&mut block);
        let Notes { met, is_barred, clocks } = &self.notes;
        block.put_u8((*is_barred).into());
        block.put_u8(clocks.is_some().into());
        clocks.unwrap_or(LogTime::ZERO).encode(&mut block);
        block.put_u64_le(self.longest_grant.nanos());
        block.put_u16_le(u16::try_from(self.starts.numbers().len()).expect("starts are limited"));
        self.starts.numbers().iter().for_each(|number| block.put_u64_le(*number));
        block.put_u16_le(u16::try_from(met.len()).expect("members are limited"));
        met.iter().for_each(|(node, met)| put_met(&mut block, *node, met));
        block::seal(block)
    }

    fn encode_affiliation(&self, block: &mut Vec<u8>) {
        let founding = self.founding.as_ref().map(encode_membership).unwrap_or_default();
        block.put_slice(self.seed.expose());
        block.put_u16_le(self.requested_id.map_or(0, NodeId::number));
        block.put_u8(self.key.is_some().into());
        self.key.iter().for_each(|key| key.encode(block));
        self.lineage.encode(block);
        block.put_u8(self.is_seated.into());
        block.put_u16_le(u16::try_from(founding.len()).expect("a membership is limited"));
        block.put_slice(&founding);
        block.put_u64_le(self.initial_state.map_or(0, Slot::position));
    }
}

fn put_met(block: &mut Vec<u8>, node: NodeId, (start, memory): &(Boot, Durable)) {
    block.put_u16_le(node.number());
    block.put_u64_le(start.count);
    block.put_u64_le(start.number);
    block.put_u64_le(memory.ballot.view.number());
    block.put_u64_le(memory.ballot.round);
    block.put_u16_le(memory.ballot.node.number());
    block.put_u64_le(memory.slot.position());
}

fn take_met(from: &mut &[u8]) -> (NodeId, (Boot, Durable)) {
    let node = NodeId::new(from.get_u16_le());
    let start = Boot { count: from.get_u64_le(), number: from.get_u64_le() };
    let (view, round) = (View::new(from.get_u64_le()), from.get_u64_le());
    let ballot = Ballot { view, round, node: NodeId::new(from.get_u16_le()) };
    (node, (start, Durable { ballot, slot: Slot::new(from.get_u64_le()) }))
}

pub(super) fn decode<D: Disk>(disk: D, bytes: &[u8]) -> Result<Identity<D>, IdentityError> {
    let block = block::find(bytes, MAGIC, FIXED_LENGTH).ok_or(IdentityError::Damaged)?;
    let mut from = &block[12..];
    let version = from.get_u32_le();
    if version > VERSION {
        return Err(IdentityError::NewerVersion(version));
    }
    from.advance(4);
    let node = NodeId::new(from.get_u16_le());
    let incarnation = Incarnation::new(from.get_u128_le());
    let dropped = from.get_u64_le();
    let name_length = usize::from(from.get_u16_le());
    let (name, mut from) = from.split_at_checked(name_length).ok_or(IdentityError::Damaged)?;
    let cluster = String::from_utf8(name.to_vec()).map_err(|_| IdentityError::Damaged)?;
    let Affiliation { seed, requested_id, key, lineage, is_seated, founding, initial_state } =
        take_affiliation(&mut from).ok_or(IdentityError::Damaged)?;
    let History { notes, longest_grant, starts } =
        take_history(&mut from, dropped).ok_or(IdentityError::Damaged)?;
    Ok(Identity {
        disk,
        cluster,
        node,
        incarnation,
        starts,
        seed,
        requested_id,
        key,
        founding,
        initial_state,
        lineage,
        is_seated,
        longest_grant,
        notes,
        file: None,
    })
}

/// The fields that tie a directory to its cluster.
struct Affiliation {
    seed: Secret,
    requested_id: Option<NodeId>,
    key: Option<ClusterKey>,
    lineage: Lineage,
    is_seated: bool,
    founding: Option<MembershipRecord>,
    initial_state: Option<Slot>,
}

/// What `encode_affiliation` wrote; `None` if it is damaged.
fn take_affiliation(from: &mut &[u8]) -> Option<Affiliation> {
    let mut seed = [0; Secret::LENGTH];
    from.try_copy_to_slice(&mut seed).ok()?;
    let requested_id = Some(from.try_get_u16_le().ok()?).filter(|id| *id > 0).map(NodeId::new);
    let key = take_key(from)?;
    let lineage = Lineage::decode(from)?;
    let is_seated = from.try_get_u8().ok()? != 0;
    let length = usize::from(from.try_get_u16_le().ok()?);
    let (founding, rest) = from.split_at_checked(length)?;
    *from = rest;
    let founding = match founding {
        [] => None,
        bytes => Some(decode_membership(bytes).ok()?),
    };
    let initial_state = Some(from.try_get_u64_le().ok()?).filter(|it| *it > 0).map(Slot::new);
    let seed = Secret::new(seed);
    Some(Affiliation { seed, requested_id, key, lineage, is_seated, founding, initial_state })
}

/// `None` if it is malformed.
#[expect(clippy::option_option, reason = "there may be none, and it may be malformed")]
fn take_key(from: &mut &[u8]) -> Option<Option<ClusterKey>> {
    match from.try_get_u8().ok()? {
        0 => Some(None),
        _ => ClusterKey::decode(from).map(Some),
    }
}

/// The fields that change from boot to boot.
struct History {
    notes: Notes,
    longest_grant: Span,
    starts: Boots,
}

/// What changes with the starts of this directory and of others; `None` if it is damaged.
fn take_history(from: &mut &[u8], dropped: u64) -> Option<History> {
    let is_barred = from.try_get_u8().ok()? != 0;
    let has_clocks = from.try_get_u8().ok()? != 0;
    if from.len() < LogTime::LENGTH {
        return None;
    }
    let clocks = Some(LogTime::decode(from)).filter(|_| has_clocks);
    let longest_grant = Span::from_nanos(from.try_get_u64_le().ok()?);
    let count = usize::from(from.try_get_u16_le().ok()?);
    let numbers = (0..count).map(|_| from.try_get_u64_le().ok()).collect::<Option<_>>()?;
    let starts = Boots::new(dropped, numbers)?;
    let met = usize::from(from.try_get_u16_le().ok()?);
    if met > MET_MAX || from.len() < met * MET_LENGTH {
        return None;
    }
    let met = (0..met).map(|_| take_met(from)).collect();
    Some(History { notes: Notes { met, is_barred, clocks }, longest_grant, starts })
}
