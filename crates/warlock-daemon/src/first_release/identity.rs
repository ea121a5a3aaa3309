//! The files `identity` and `membership`. Each holds two copies of one block.

use std::io;
use std::path::Path;

use bytes::Buf;
use warlock_paxos::NodeId;
use warlock_wal::{FsFile, read_lossy};

use super::{ReadError, is_intact, take};

pub(super) const IDENTITY_FILE: &str = "identity";
pub(super) const MEMBERSHIP_FILE: &str = "membership";

/// Blocks start at multiples of this.
const PAGE: usize = 4096;
/// More than either file ever held.
const FILE_BYTES_MAX: usize = 1 << 20;
/// Magic, checksum, version and length.
const HEAD_LENGTH: usize = 20;

/// The owner of a data directory.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) cluster: String,
    pub(crate) node: NodeId,
}

impl Identity {
    /// The identity in `directory`, if the first release wrote it.
    ///
    /// The second layout has the same magic and version, so the content decides: here the cluster
    /// name is the last field, and there it is followed by random bytes.
    pub(crate) fn read(directory: &Path) -> Option<Self> {
        let bytes = read_file(&directory.join(IDENTITY_FILE)).ok()?;
        let from = &mut body(&bytes, b"WLKident")?;
        let node = NodeId::new(from.try_get_u16_le().ok()?);
        let _incarnation_and_starts = take(from, 16 + 8)?;
        let (peers, name_length) = (from.try_get_u16_le().ok()?, from.try_get_u16_le().ok()?);
        take(from, usize::from(peers) * (2 + 16))?;
        let name = take(from, name_length)?;
        let is_name = !name.is_empty()
            && name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte));
        (is_name && from.iter().all(|byte| *byte == 0))
            .then(|| Self { cluster: String::from_utf8_lossy(name).into_owned(), node })
    }
}

/// The members of a cluster whose membership has changed since it was founded.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(super) view: u64,
    /// Each member and its peer address, which is empty if only the settings have it.
    pub(crate) members: Vec<(NodeId, String)>,
}

impl Membership {
    /// The membership in force in `directory`. The log says that its file was written `edition`
    /// times.
    pub(super) fn read(directory: &Path, edition: u32) -> Result<Option<Self>, ReadError> {
        let bytes = match read_file(&directory.join(MEMBERSHIP_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && edition == 0 => {
                return Ok(None);
            }
            other => other.map_err(|error| ReadError::Io(MEMBERSHIP_FILE.into(), error))?,
        };
        let in_force = body(&bytes, b"WLKviews").and_then(|mut from| {
            let _edition_and_ballot = take(&mut from, 4 + 20)?;
            let length = from.try_get_u32_le().ok()?;
            let _accepted_length = take(&mut from, 4)?;
            take(&mut from, length)
        });
        let damaged = || ReadError::Damaged(MEMBERSHIP_FILE.into());
        match in_force.ok_or_else(damaged)? {
            [] => Ok(None),
            encoded => Self::decode(encoded).map(Some).ok_or_else(damaged),
        }
    }

    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        let from = &mut encoded.strip_prefix(&[1])?;
        let view = from.try_get_u64_le().ok()?;
        let _transitional_and_highest = take(from, 1 + 2)?;
        let mut members = Vec::new();
        for _ in 0..from.try_get_u64_le().ok()? {
            let node = NodeId::new(from.try_get_u16_le().ok()?);
            let _seat_and_voted = take(from, 4 + 1)?;
            let length = from.try_get_u64_le().ok()?;
            members.push((node, String::from_utf8(take(from, length)?.to_vec()).ok()?));
            if from.try_get_u8().ok()? != 0 {
                let _incarnation = take(from, 16)?;
            }
        }
        from.is_empty().then_some(Self { view, members })
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; FILE_BYTES_MAX];
    let filled = read_lossy(&FsFile::open(path)?, &mut bytes, 0)?;
    bytes.truncate(filled);
    Ok(bytes)
}

/// What follows the head in the first intact block of version 1.
fn body<'a>(file: &'a [u8], magic: &[u8; 8]) -> Option<&'a [u8]> {
    (0..file.len()).step_by(PAGE).find_map(|start| {
        let mut head = file.get(start + 12..start + HEAD_LENGTH)?;
        let (version, length) = (head.get_u32_le(), head.get_u32_le());
        let block = take(&mut &file[start..], length)?;
        block.get(HEAD_LENGTH..).filter(|_| version == 1 && is_intact(block, magic))
    })
}
