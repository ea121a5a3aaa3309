//! The file `charter` of a data directory.
//!
//! ```text
//! "WLCKCHTR" | version u32 | incarnation u128 | kind u8 | fields | crc32c u32 of all before
//! found    0: id u128 | protected u8 | token u8 | digests u8 | each SHA-256 | act
//! inherit  1, or 2 with protected mode: id u128                           (little endian)
//! ```

use std::path::Path;
use std::{fs, io};

use bytes::{Buf as _, BufMut as _};
use warlock_node::Terms;
use warlock_paxos::Incarnation;
use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_store::access::Act;
use warlock_wal::{CHARTER_FILE, is_unreadable};

use super::{BootstrapPolicy, Founding};

const MAGIC: &[u8] = b"WLCKCHTR";
const VERSION: u32 = 1;

/// The bootstrap policy of the directory with this incarnation. One that an interrupted `restore`
/// or `recover` has left for another incarnation does not count.
pub(in crate::cluster) fn load(
    directory: &Path,
    incarnation: Incarnation,
) -> io::Result<Option<BootstrapPolicy>> {
    let flaw = |what: &str| io::Error::other(format!("its file {CHARTER_FILE} {what}"));
    let damaged = || flaw("is damaged: if this node has served clients before, delete that file");
    let bytes = match fs::read(directory.join(CHARTER_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if is_unreadable(&error) => return Err(damaged()),
        read => read?,
    };
    let (checked, checksum) = bytes.split_last_chunk().ok_or_else(damaged)?;
    let is_whole = crc32c::crc32c(checked) == u32::from_le_bytes(*checksum);
    let mut rest = checked.strip_prefix(MAGIC).filter(|_| is_whole).ok_or_else(damaged)?;
    match rest.try_get_u32_le().map_err(|_| damaged())? {
        VERSION => {}
        newer => return Err(flaw(&format!("has format version {newer}: upgrade this program"))),
    }
    let (owner, policy) = take(rest).ok_or_else(damaged)?;
    Ok((owner == incarnation.bits()).then_some(policy))
}

/// Durably replaces or removes the bootstrap policy.
pub(in crate::cluster) fn store(
    directory: &Path,
    incarnation: Incarnation,
    policy: Option<&BootstrapPolicy>,
) -> io::Result<()> {
    let Some(policy) = policy else {
        return match fs::remove_file(directory.join(CHARTER_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(directory)?.sync_all()),
        };
    };
    let mut bytes = MAGIC.to_vec();
    bytes.put_u32_le(VERSION);
    bytes.put_u128_le(incarnation.bits());
    match policy {
        BootstrapPolicy::Found(id, Founding { terms, changes }) => {
            bytes.put_u8(0);
            bytes.put_u128_le(*id);
            terms.encode(&mut bytes);
            bytes.put_slice(&Act::of_node("", changes.clone()).encode());
        }
        BootstrapPolicy::Inherit(id, protects) => {
            bytes.put_u8(1 + u8::from(*protects));
            bytes.put_u128_le(*id);
        }
    }
    bytes.put_u32_le(crc32c::crc32c(&bytes));
    replace(&directory.join(CHARTER_FILE), &bytes, PRIVATE)
}

fn take(mut from: &[u8]) -> Option<(u128, BootstrapPolicy)> {
    let owner = from.try_get_u128_le().ok()?;
    let policy = match from.try_get_u8().ok()? {
        0 => {
            let (id, terms) = (from.try_get_u128_le().ok()?, Terms::decode(&mut from)?);
            BootstrapPolicy::Found(id, Founding { terms, changes: Act::decode(from)?.changes })
        }
        kind @ (1 | 2) => BootstrapPolicy::Inherit(from.try_get_u128_le().ok()?, kind == 2),
        _ => return None,
    };
    Some((owner, policy))
}
