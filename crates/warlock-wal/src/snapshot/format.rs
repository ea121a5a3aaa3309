//! Encodes and decodes the header, chunks and footer of a snapshot file.

use bytes::{Buf, BufMut};
use warlock_paxos::{Ballot, FeatureVersion, LogTime, NodeId, Slot};

use super::SnapshotMeta;
use crate::disk::block;
use crate::identity::key::ClusterKey;
use crate::identity::lineage::Lineage;
use crate::layout::SNAPSHOT_VERSION;
use crate::limits::{CLUSTER_NAME_BYTES_MAX, MEMBERSHIP_BYTES_MAX};

/// Length of the header without membership, name and lineage in bytes.
pub(super) const HEADER_LENGTH: usize =
    8 + 4 + 4 + 8 + 24 + LogTime::LENGTH + ClusterKey::LENGTH + 4 + 4 + 4;
/// Length and checksum before each chunk, in bytes.
pub(super) const CHUNK_HEAD_LENGTH: usize = 4 + 4;
/// Length of the footer in bytes.
pub(super) const FOOTER_LENGTH: usize = 8 + 8 + 8 + 4 + 4;

pub(super) const MAGIC: &[u8; 8] = b"WLKsnaps";
const FOOTER_MAGIC: &[u8; 8] = b"WLKsnend";

/// Checks that a file holds the chunks that were written, in their order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tally {
    /// Bytes from the start of the file.
    pub(super) length: u64,
    chunks: u64,
    /// Checksum over the checksums of header and chunks.
    checksum: u32,
}

impl Tally {
    /// After the header, which has this checksum.
    pub(super) fn new(header_length: u64, header_checksum: u32) -> Self {
        Self {
            length: header_length,
            chunks: 0,
            checksum: crc32c::crc32c(&header_checksum.to_le_bytes()),
        }
    }

    /// The head of the next chunk, and the tally after that chunk.
    pub(super) fn chunk(self, bytes: &[u8]) -> ([u8; CHUNK_HEAD_LENGTH], Self) {
        let length = u32::try_from(bytes.len()).expect("a chunk is limited");
        let mut numbered = [0; 12];
        numbered[..8].copy_from_slice(&self.chunks.to_le_bytes());
        numbered[8..].copy_from_slice(&length.to_le_bytes());
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&numbered), bytes).to_le_bytes();
        let mut head = [0; CHUNK_HEAD_LENGTH];
        head[..4].copy_from_slice(&length.to_le_bytes());
        head[4..].copy_from_slice(&checksum);
        let next = Self {
            length: self.length + (CHUNK_HEAD_LENGTH + bytes.len()) as u64,
            chunks: self.chunks + 1,
            checksum: crc32c::crc32c_append(self.checksum, &checksum),
        };
        (head, next)
    }

    /// The footer after the last chunk, which is an empty one.
    pub(super) fn footer(self) -> [u8; FOOTER_LENGTH] {
        let mut footer = [0; FOOTER_LENGTH];
        let mut out = &mut footer[..];
        out.put_slice(FOOTER_MAGIC);
        out.put_u64_le(self.length + FOOTER_LENGTH as u64);
        out.put_u64_le(self.chunks);
        out.put_u32_le(self.checksum);
        let checksum = crc32c::crc32c(&footer[..FOOTER_LENGTH - 4]);
        footer[FOOTER_LENGTH - 4..].copy_from_slice(&checksum.to_le_bytes());
        footer
    }
}

/// The header of a snapshot, and the tally after it. End and lineage are those of its cluster.
pub(super) fn encode_header(
    meta: &SnapshotMeta,
    ended: &ClusterKey,
    lineage: &Lineage,
) -> (Vec<u8>, Tally) {
    let SnapshotMeta { cluster, node, slot, ballot, log_time, feature_version, membership } = meta;
    assert!(
        membership.len() <= MEMBERSHIP_BYTES_MAX,
        "an encoded membership has at most {MEMBERSHIP_BYTES_MAX} bytes"
    );
    assert!(
        cluster.len() <= CLUSTER_NAME_BYTES_MAX,
        "settings limit the length of the cluster's name"
    );
    let mut header = Vec::with_capacity(HEADER_LENGTH + membership.len() + cluster.len());
    header.put_slice(MAGIC);
    header.put_u32_le(0);
    header.put_u32_le(SNAPSHOT_VERSION);
    header.put_u64_le(slot.position());
    ballot.encode(&mut header);
    header.put_u16_le(node.number());
    header.put_u32_le(feature_version.number());
    log_time.encode(&mut header);
    ended.encode(&mut header);
    header.put_u32_le(u32::try_from(membership.len()).expect("a membership is limited"));
    header.put_u32_le(u32::try_from(cluster.len()).expect("the name is limited"));
    let mut past = Vec::new();
    lineage.encode(&mut past);
    header.put_u32_le(u32::try_from(past.len()).expect("a lineage is limited"));
    header.put_slice(membership);
    header.put_slice(cluster.as_bytes());
    header.put_slice(&past);
    let checksum = block::checksum(&header);
    header[8..12].copy_from_slice(&checksum.to_le_bytes());
    let tally = Tally::new(header.len() as u64, checksum);
    (header, tally)
}

/// What the first bytes of a file are.
pub(super) enum Header {
    /// With the [end](ClusterKey::ended) and the lineage of the cluster.
    Good(Box<SnapshotMeta>, (ClusterKey, Lineage), Tally),
    /// Of this later format version. Only its length and its checksum are understood.
    Newer(u32, Tally),
    Damaged,
}

/// How long the header is, judged by its fixed part.
pub(super) fn header_length(fixed: &[u8]) -> Option<usize> {
    if fixed.len() < HEADER_LENGTH || fixed[..8] != MAGIC[..] {
        return None;
    }
    let mut lengths = &fixed[HEADER_LENGTH - 12..];
    let limits = [MEMBERSHIP_BYTES_MAX, CLUSTER_NAME_BYTES_MAX, Lineage::LENGTH_MAX];
    limits.into_iter().try_fold(HEADER_LENGTH, |sum, most| {
        let length = usize::try_from(lengths.get_u32_le()).ok()?;
        (length <= most).then_some(sum + length)
    })
}

/// Decodes a header of the right length.
pub(super) fn decode_header(header: &[u8]) -> Header {
    let mut from = &header[8..];
    let checksum = from.get_u32_le();
    if checksum != block::checksum(header) {
        return Header::Damaged;
    }
    let tally = Tally::new(header.len() as u64, checksum);
    let version = from.get_u32_le();
    if version > SNAPSHOT_VERSION {
        return Header::Newer(version, tally);
    }
    let slot = Slot::new(from.get_u64_le());
    let ballot = Ballot::decode(&mut from);
    let node = NodeId::new(from.get_u16_le());
    let feature_version = FeatureVersion::new(from.get_u32_le());
    let log_time = LogTime::decode(&mut from);
    let Some(ended) = ClusterKey::decode(&mut from) else { return Header::Damaged };
    let lengths = [(); 3].map(|()| from.get_u32_le() as usize);
    let [Some(membership), Some(cluster), Some(mut past)] = lengths.map(|it| from.split_off(..it))
    else {
        return Header::Damaged;
    };
    let Ok(cluster) = String::from_utf8(cluster.to_vec()) else { return Header::Damaged };
    let Some(lineage) = Lineage::decode(&mut past) else { return Header::Damaged };
    let membership = membership.to_vec();
    let meta = SnapshotMeta { cluster, node, slot, ballot, log_time, feature_version, membership };
    Header::Good(Box::new(meta), (ended, lineage), tally)
}
