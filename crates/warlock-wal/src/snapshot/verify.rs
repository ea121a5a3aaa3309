//! Verifying the bytes of a snapshot as they come, from a disk or from a peer.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::format::{self, CHUNK_HEAD_LENGTH, FOOTER_LENGTH, HEADER_LENGTH, Header, Tally};
use super::{SnapshotError, SnapshotMeta};
use crate::identity::key::ClusterKey;
use crate::identity::lineage::Lineage;
use crate::limits::SNAPSHOT_CHUNK_BYTES_MAX;

/// A backup from `etcdctl snapshot save` is padded to whole blocks, which their SHA-256 follows.
const BLOCK_LENGTH: u64 = 512;
const HASH_LENGTH: usize = 32;

/// An incremental parser that verifies a snapshot and returns its chunks.
#[derive(Debug)]
pub(super) struct Verifier {
    /// Length of the whole, in bytes.
    length: u64,
    meta: Option<SnapshotMeta>,
    owner: Option<(ClusterKey, Lineage)>,
    tally: Tally,
    next: Next,
    /// Of all bytes so far, if the length is that of a backup with such a trailer.
    hash: Option<Box<Sha256>>,
}

/// What comes next.
#[derive(Debug)]
enum Next {
    /// The rest of the header, of which this came.
    Header(Vec<u8>),
    Head,
    /// The chunk with this head.
    Chunk([u8; CHUNK_HEAD_LENGTH]),
    Footer,
    Padding(u16),
    Hash,
    Nothing,
}

/// What is wrong with the bytes.
#[derive(Debug)]
pub(super) enum Flaw {
    /// They are not what was written, from here on.
    Damaged(u64),
    /// They are of a later version of the format.
    Newer(u32),
}

impl Flaw {
    pub(super) fn of(self, file: &str) -> SnapshotError {
        let file = file.to_owned();
        match self {
            Self::Damaged(offset) => SnapshotError::Damaged { file, offset },
            Self::Newer(version) => SnapshotError::NewerVersion { file, version },
        }
    }
}

impl Verifier {
    /// For a snapshot of `length` bytes.
    pub(super) fn new(length: u64) -> Self {
        let next = Next::Header(Vec::with_capacity(HEADER_LENGTH));
        Self { length, meta: None, owner: None, tally: Tally::new(0, 0), next, hash: None }
    }

    /// The same for a backup, which may have a trailer.
    pub(super) fn of_backup(length: u64) -> Self {
        let hash = (length % BLOCK_LENGTH == HASH_LENGTH as u64).then(Box::default);
        Self { hash, ..Self::new(length) }
    }

    /// What the snapshot says about itself, once its header is verified.
    pub(super) const fn meta(&self) -> Option<&SnapshotMeta> {
        self.meta.as_ref()
    }

    /// The [end](ClusterKey::ended) and the lineage of its cluster, once the header is verified.
    pub(super) const fn owner(&self) -> Option<&(ClusterKey, Lineage)> {
        self.owner.as_ref()
    }

    /// How far it is verified, in bytes.
    pub(super) const fn verified(&self) -> u64 {
        self.tally.length
    }

    /// Whether all of it is verified.
    pub(super) const fn is_finished(&self) -> bool {
        matches!(self.next, Next::Nothing)
    }

    /// How many bytes have to come next; none once all of it is verified.
    pub(super) fn needs(&self) -> usize {
        match &self.next {
            Next::Header(part) => {
                format::header_length(part).unwrap_or(HEADER_LENGTH).saturating_sub(part.len())
            }
            Next::Head => CHUNK_HEAD_LENGTH,
            Next::Chunk(head) => length(*head),
            Next::Footer => FOOTER_LENGTH,
            Next::Padding(length) => usize::from(*length),
            Next::Hash => HASH_LENGTH,
            Next::Nothing => 0,
        }
    }

    /// Takes exactly the bytes that it [needs](Self::needs). Returns them if they are a good chunk.
    pub(super) fn take(&mut self, bytes: Bytes) -> Result<Option<Bytes>, Flaw> {
        assert_eq!(bytes.len(), self.needs(), "bytes of a snapshot are taken as they are needed");
        if let Some(hash) = self.hash.as_mut().filter(|_| !matches!(self.next, Next::Hash)) {
            hash.update(&bytes);
        }
        match &mut self.next {
            Next::Header(part) => {
                part.extend_from_slice(&bytes);
                self.take_header()?;
            }
            Next::Head => {
                let head = *bytes.first_chunk().ok_or(Flaw::Damaged(self.tally.length))?;
                self.take_head(head)?;
            }
            Next::Chunk(head) => {
                let (expected, after) = self.tally.chunk(&bytes);
                if *head != expected {
                    return Err(Flaw::Damaged(self.tally.length));
                }
                (self.tally, self.next) = (after, Next::Head);
                return Ok(Some(bytes));
            }
            Next::Footer => {
                let end = self.tally.length + FOOTER_LENGTH as u64;
                let padding = self.length.checked_sub(end + HASH_LENGTH as u64);
                let padding = padding.filter(|it| *it < BLOCK_LENGTH && self.hash.is_some());
                if *bytes != self.tally.footer() || (end != self.length && padding.is_none()) {
                    return Err(Flaw::Damaged(self.tally.length));
                }
                self.next =
                    padding.and_then(|it| it.try_into().ok()).map_or(Next::Nothing, Next::Padding);
            }
            Next::Padding(_) => self.next = Next::Hash,
            Next::Hash => {
                if self.hash.take().is_none_or(|hash| hash.finalize()[..] != *bytes) {
                    return Err(Flaw::Damaged(self.tally.length));
                }
                self.next = Next::Nothing;
            }
            Next::Nothing => {}
        }
        Ok(None)
    }

    /// Continues after a header that was refused as [`Flaw::Newer`], and returns its version. All
    /// format versions frame their chunks alike, so the remaining checksums can be verified.
    pub(super) fn skip_newer_header(&mut self) -> Option<u32> {
        let Next::Header(part) = &self.next else { return None };
        format::header_length(part).filter(|length| *length == part.len())?;
        let Header::Newer(version, tally) = format::decode_header(part) else { return None };
        self.tally = tally;
        self.next = Next::Head;
        Some(version)
    }

    fn take_header(&mut self) -> Result<(), Flaw> {
        let Next::Header(part) = &self.next else { return Ok(()) };
        let length = format::header_length(part).ok_or(Flaw::Damaged(0))?;
        if part.len() == length {
            (self.meta, self.owner, self.tally) = match format::decode_header(part) {
                Header::Good(meta, owner, tally) => (Some(*meta), Some(owner), tally),
                Header::Newer(version, _) => return Err(Flaw::Newer(version)),
                Header::Damaged => return Err(Flaw::Damaged(0)),
            };
            self.next = Next::Head;
        }
        Ok(())
    }

    /// The head of an empty chunk comes last, before the footer.
    fn take_head(&mut self, head: [u8; CHUNK_HEAD_LENGTH]) -> Result<(), Flaw> {
        let (start, length) = (self.tally.length, length(head));
        let end = start + (CHUNK_HEAD_LENGTH + length) as u64;
        if length > SNAPSHOT_CHUNK_BYTES_MAX || end > self.length {
            return Err(Flaw::Damaged(start));
        }
        if length > 0 {
            self.next = Next::Chunk(head);
            return Ok(());
        }
        let (expected, after) = self.tally.chunk(&[]);
        if head != expected {
            return Err(Flaw::Damaged(start));
        }
        (self.tally, self.next) = (after, Next::Footer);
        Ok(())
    }
}

/// The length of the chunk with this head.
const fn length(head: [u8; CHUNK_HEAD_LENGTH]) -> usize {
    let [a, b, c, d, ..] = head;
    u32::from_le_bytes([a, b, c, d]) as usize
}
