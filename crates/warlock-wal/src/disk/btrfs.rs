//! Decides whether the files of a directory on Btrfs do without copy-on-write.
//!
//! With it, overwriting needs new space, which a full disk lacks. Without it, Btrfs keeps no
//! checksums, and cannot tell the good copy in a mirror from a stale one. So it is turned off only
//! where data has one copy: there the checksums of Warlock's own files find the same damage.

use std::fs::{self, File};
use std::path::Path;

/// What Btrfs calls the ways to store data with redundancy.
const REDUNDANT: [&str; 7] = ["dup", "raid1", "raid1c3", "raid1c4", "raid10", "raid5", "raid6"];

pub(crate) fn is_btrfs(file: &File) -> bool {
    const MAGIC: i128 = 0x9123_683e;
    rustix::fs::fstatfs(file).is_ok_and(|it| i128::from(it.f_type) == MAGIC)
}

/// Whether `directory` is known to be on a Btrfs that has one copy of its data.
pub(crate) fn has_one_copy(directory: &File) -> bool {
    let facts = is_btrfs(directory).then(|| rustix::fs::fstatvfs(directory));
    let Some(Ok(facts)) = facts else { return false };
    let mut all = fs::read_dir("/sys/fs/btrfs").into_iter().flatten().flatten();
    let own = all.find(|it| low_id(&it.path()) == Some(facts.f_fsid & u64::from(u32::MAX)));
    own.is_some_and(|it| {
        let data = it.path().join("allocation/data");
        data.exists() && !REDUNDANT.iter().any(|profile| data.join(profile).exists())
    })
}

/// The low half of the id that `statfs` reports: the first and third word of the UUID, folded.
fn low_id(entry: &Path) -> Option<u64> {
    let uuid = u128::from_str_radix(&entry.file_name()?.to_str()?.replace('-', ""), 16).ok()?;
    u64::try_from(((uuid >> 96) ^ (uuid >> 32)) & u128::from(u32::MAX)).ok()
}
