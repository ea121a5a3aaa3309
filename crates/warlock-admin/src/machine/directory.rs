//! Tells what a data directory holds, without locking or changing it.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;
use std::{fs, io};

use warlock_errors::ErrorCode;
use warlock_wal::{Disk, Identity, ReadOnlyDisk, is_set_aside, recorded_addresses};

use super::{Account, not_written};
use crate::output::failure::Failure;

/// What a directory may have before a node has stored its identity there.
const NO_DATA: [&str; 4] = ["lost+found", "lock", "reserve", "identity.tmp"];

/// The content of a data directory.
#[derive(Debug)]
pub(crate) enum Content {
    /// It is empty, or does not exist.
    Nothing,
    /// A node with this id has run in it, and no cluster has admitted that node.
    Unjoined(u16),
    Member(Member),
    /// Files that are not those of a node of this release. This is the name of one.
    Other(String),
}

/// The identity of a directory that belongs, or has belonged, to a cluster.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) node: u16,
    pub(crate) cluster_id: String,
    /// The peer addresses of the members, as far as the directory has recorded them.
    pub(crate) addresses: BTreeMap<u16, String>,
    /// The ids of the clusters from which this one was restored or recovered.
    former_ids: Vec<String>,
}

impl Content {
    pub(crate) fn of(path: &Path) -> Result<Self, Failure> {
        let unusable = |error: &dyn std::fmt::Display| {
            let message = format!("cannot use the data directory {}: {error}", path.display());
            Failure::new(ErrorCode::DataDirUnusable, message)
        };
        let disk = ReadOnlyDisk(path.to_owned());
        let names = match disk.list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::Nothing),
            names => names.map_err(|it| unusable(&it))?,
        };
        let Some(identity) = Identity::read(disk).map_err(|it| unusable(&it))? else {
            let other =
                names.into_iter().find(|it| !NO_DATA.contains(&it.as_str()) && !is_set_aside(it));
            return Ok(other.map_or(Self::Nothing, Self::Other));
        };
        let node = identity.node().number();
        let former_ids = identity.lineage().ends().iter().map(|it| it.id.to_string()).collect();
        let Some(cluster_id) = identity.key().map(|key| key.id.to_string()) else {
            return Ok(Self::Unjoined(node));
        };
        let addresses = recorded_addresses(path).into_iter().map(|(id, it)| (id.number(), it));
        Ok(Self::Member(Member { node, cluster_id, addresses: addresses.collect(), former_ids }))
    }

    pub(crate) fn member(self) -> Option<Member> {
        if let Self::Member(member) = self { Some(member) } else { None }
    }
}

impl Member {
    /// The peer addresses of the other members.
    pub(crate) fn others(&self) -> Vec<String> {
        let others = self.addresses.iter().filter(|(node, _)| **node != self.node);
        others.map(|(_, address)| address.clone()).collect()
    }

    /// Whether its cluster is the one with this id, or has taken over its state and users.
    pub(crate) fn continues(&self, cluster_id: &str) -> bool {
        self.cluster_id == cluster_id || self.former_ids.iter().any(|it| it == cluster_id)
    }
}

/// Gives a directory that root has made, with all in it, to the user of the node.
pub(crate) fn hand_over(path: &Path, account: Account) -> Result<(), Failure> {
    fn give(path: &Path, account: Account) -> io::Result<()> {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            match entry.file_type()?.is_dir() {
                _ if entry.file_name() == "lost+found" => {}
                true => give(&entry.path(), account)?,
                false => lchown(entry.path(), Some(account.user), Some(account.group))?,
            }
        }
        // Last, so that the next run finishes the work of an interrupted one.
        std::os::unix::fs::chown(path, Some(account.user), Some(account.group))
    }
    let is_given = fs::metadata(path).is_ok_and(|it| it.uid() == account.user);
    if is_given { Ok(()) } else { give(path, account).map_err(|it| not_written(path, &it)) }
}
