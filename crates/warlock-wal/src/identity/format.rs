//! Encodes and decodes the identity file. See `docs/internals/format-identity.md`.

use bytes::{Buf, BufMut};
use warlock_paxos::{
    Ballot, Boot, Boots, Durable, Incarnation, LogTime, NodeId, Slot, Span, decode_membership,
    encode_membership,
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
        let founding = self.founding.as_ref().map(encode_membership).unwrap_or_default();
        block.put_slice(self.seed.expose());
        block.put_u16_le(self.requested_id.map_or(0, NodeId::number));
        block.put_u8(self.key.is_some().into());
        self.key.iter().for_each(|key| key.encode(&mut block));
        self.lineage.encode(&mut block);
        block.put_u8(self.is_seated.into());
        block.put_u16_le(u16::try_from(founding.len()).expect("a membership is limited"));
        block.put_slice(&founding);
        block.put_u64_le(self.initial_state.map_or(0, Slot::position));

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
}

fn put_met(block: &mut Vec<u8>, node: NodeId, (start, memory): &(Boot, Durable)) {
    block.put_u16_le(node.number());
    block.put_u64_le(start.count);
    block.put_u64_le(start.number);
    memory.ballot.encode(block);
    block.put_u64_le(memory.slot.position());
}

fn take_met(from: &mut &[u8]) -> (NodeId, (Boot, Durable)) {
    let node = NodeId::new(from.get_u16_le());
    let start = Boot { count: from.get_u64_le(), number: from.get_u64_le() };
    (node, (start, Durable { ballot: Ballot::decode(from), slot: Slot::new(from.get_u64_le()) }))
}

pub(super) fn decode<D: Disk>(disk: D, bytes: &[u8]) -> Result<Identity<D>, IdentityError> {
    let block = block::find(bytes, MAGIC, FIXED_LENGTH).ok_or(IdentityError::Damaged)?;
    let version = (&block[12..]).get_u32_le();
    if version > VERSION {
        return Err(IdentityError::NewerVersion(version));
    }
    take_identity(disk, &mut &block[HEAD_LENGTH..]).ok_or(IdentityError::Damaged)
}

/// Reads the fields in the order of `encode`; `None` if they are damaged.
fn take_identity<D: Disk>(disk: D, from: &mut &[u8]) -> Option<Identity<D>> {
    let node = NodeId::new(from.get_u16_le());
    let incarnation = Incarnation::new(from.get_u128_le());
    let dropped = from.get_u64_le();
    let cluster = String::from_utf8(take_counted(from)?.to_vec()).ok()?;
    let seed = Secret::new(from.split_off(..Secret::LENGTH)?.try_into().ok()?);
    let requested_id = Some(from.try_get_u16_le().ok()?).filter(|id| *id > 0).map(NodeId::new);
    let key = if take_flag(from)? { Some(ClusterKey::decode(from)?) } else { None };
    let lineage = Lineage::decode(from)?;
    let is_seated = take_flag(from)?;
    let founding = match take_counted(from)? {
        [] => None,
        bytes => Some(decode_membership(bytes).ok()?),
    };
    let initial_state = Some(from.try_get_u64_le().ok()?).filter(|it| *it > 0).map(Slot::new);

    let (is_barred, has_clocks) = (take_flag(from)?, take_flag(from)?);
    let clocks = LogTime::decode(&mut from.split_off(..LogTime::LENGTH)?);
    let longest_grant = Span::from_nanos(from.try_get_u64_le().ok()?);
    let count = usize::from(from.try_get_u16_le().ok()?);
    let numbers = (0..count).map(|_| from.try_get_u64_le().ok()).collect::<Option<_>>()?;
    let met = usize::from(from.try_get_u16_le().ok()?);
    if met > MET_MAX || from.len() < met * MET_LENGTH {
        return None;
    }
    let met = (0..met).map(|_| take_met(from)).collect();
    Some(Identity {
        disk,
        cluster,
        node,
        incarnation,
        starts: Boots::new(dropped, numbers)?,
        seed,
        requested_id,
        key,
        founding,
        initial_state,
        lineage,
        is_seated,
        longest_grant,
        notes: Notes { met, is_barred, clocks: has_clocks.then_some(clocks) },
        file: None,
    })
}

fn take_flag(from: &mut &[u8]) -> Option<bool> {
    Some(from.try_get_u8().ok()? != 0)
}

/// Takes bytes that follow their 16-bit length.
fn take_counted<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::from(from.try_get_u16_le().ok()?);
    from.split_off(..length)
}
