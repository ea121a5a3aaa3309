//! The membership file. See `docs/internals/format-identity.md`.
//!
//! The membership changes rarely and must outlive every truncation of the log, so it has its own
//! file, which is replaced as a whole. It is made durable before the frame that depends on it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::{Buf, BufMut};
use warlock_paxos::{
    Ballot, MembershipRecord, NodeId, Reconfiguration, decode_membership, encode_membership,
};

use crate::disk::block::{self, HEAD_LENGTH};
use crate::disk::read_only::ReadOnlyDisk;
use crate::disk::unreadable::read_lossy;
use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError, WalError};
use crate::layout::MEMBERSHIP_FILE;
use crate::limits::{MEMBERSHIP_BYTES_MAX, PAGE};

const MAGIC: &[u8; 8] = b"WLKviews";
const VERSION: u32 = 1;
const FIXED_LENGTH: usize = HEAD_LENGTH + 4 + 8 + 8 + 2 + 2 + 4 + 4;
/// More than any file of this version: two blocks with two memberships each.
const FILE_BYTES_MAX: u64 = 4 * (MEMBERSHIP_BYTES_MAX as u64 + PAGE as u64);

/// Whether the data directory at `path` has a membership file. It is not checked for damage.
#[must_use]
pub fn holds_membership(path: &Path) -> bool {
    path.join(MEMBERSHIP_FILE).is_file()
}

/// The peer addresses in the membership file at `path`; none if that cannot be read.
#[must_use]
pub fn recorded_addresses(path: &Path) -> BTreeMap<NodeId, String> {
    let stored = StoredMembership::load(&ReadOnlyDisk(path.to_owned())).unwrap_or_default();
    stored.in_force.into_iter().flat_map(|it| it.members).map(|it| (it.node, it.address)).collect()
}

/// The content of the membership file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredMembership {
    /// How often the file was written. The log repeats it, so that a lost file is noticed.
    pub(crate) edition: u32,
    /// The newest membership known to be in force; `None` before there is one.
    pub(crate) in_force: Option<MembershipRecord>,
    /// What was accepted for the reconfiguration slot after it.
    pub(crate) accepted: Option<Reconfiguration>,
}

impl StoredMembership {
    /// Reads the file, if there is one. The membership is lost if both copies are damaged.
    pub(crate) fn load<D: Disk>(disk: &D) -> Result<Self, WalError> {
        let file = match disk.open(MEMBERSHIP_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            other => other.doing("open", MEMBERSHIP_FILE)?,
        };
        let length = file.length().doing("look at", MEMBERSHIP_FILE)?.min(FILE_BYTES_MAX);
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        let filled = read_lossy(&file, &mut bytes, 0).doing("read", MEMBERSHIP_FILE)?;
        decode(block::find(&bytes[..filled], MAGIC, FIXED_LENGTH).ok_or(WalError::MembershipLost)?)
    }

    /// Replaces the file.
    pub(crate) fn store<D: Disk>(&self, disk: &D) -> Result<(), IoError> {
        block::replace_file(disk, MEMBERSHIP_FILE, &self.encode(), 2).map(drop)
    }

    fn encode(&self) -> Vec<u8> {
        let ballot = self.accepted.as_ref().map_or(Ballot::ZERO, |accepted| accepted.ballot);
        let in_force = self.in_force.as_ref().map(encode_membership).unwrap_or_default();
        let accepted = self.accepted.as_ref().map(|accepted| encode_membership(&accepted.record));
        let accepted = accepted.unwrap_or_default();
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("memberships are limited");
        let mut block = block::begin(MAGIC, VERSION);
        block.put_u32_le(self.edition);
        ballot.encode(&mut block);
        block.put_u16_le(0);
        block.put_u32_le(length(&in_force));
        block.put_u32_le(length(&accepted));
        block.put_slice(&in_force);
        block.put_slice(&accepted);
        block::seal(block)
    }
}

fn decode(block: &[u8]) -> Result<StoredMembership, WalError> {
    let mut from = &block[12..];
    let version = from.get_u32_le();
    if version > VERSION {
        let file = MEMBERSHIP_FILE.to_owned();
        return Err(WalError::NewerVersion { file, version, known: VERSION });
    }
    from.advance(4);
    let edition = from.get_u32_le();
    let ballot = Ballot::decode(&mut from);
    from.advance(2);
    let in_force_length = from.get_u32_le() as usize;
    let accepted_length = from.get_u32_le() as usize;
    let mut membership_record = |length: usize| -> Result<Option<MembershipRecord>, WalError> {
        match from.split_off(..length).ok_or(WalError::MembershipLost)? {
            [] => Ok(None),
            bytes => decode_membership(bytes).map(Some).map_err(|_| WalError::MembershipLost),
        }
    };
    let in_force = membership_record(in_force_length)?;
    let accepted = membership_record(accepted_length)?;
    let accepted = accepted.map(|record| Reconfiguration { ballot, record });
    Ok(StoredMembership { edition, in_force, accepted })
}
