//! Snapshots of the state machine: complete or absent. See `docs/internals/format-snapshot.md`.

mod format;
mod input;
mod output;
mod read;
mod verify;
mod write;

use std::io;

use warlock_paxos::{Ballot, FeatureVersion, LogTime, NodeId, Slot, mutant};

use crate::disk::Disk;
use crate::error::{Doing, SnapshotError};
use crate::identity::Owner;
use crate::identity::key::{ClusterId, ClusterKey};
use crate::identity::lineage::Lineage;
use crate::layout::{DAMAGED_SUFFIX, snapshot_name, snapshot_slot};
use crate::limits::SNAPSHOTS_KEPT;
use crate::undo::UndoFiles;

pub use input::{is_backup, open_backup};
pub use output::BackupWriter;
pub use read::{AnySnapshot, SnapshotReader, SnapshotSource};
pub use write::{SnapshotReceiver, SnapshotWriter};

/// The metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// Name of the cluster.
    pub cluster: String,
    /// The node that wrote it, of its own state.
    pub node: NodeId,
    /// Every slot below is in the snapshot.
    pub slot: Slot,
    /// The acceptor's ballot of the node that wrote it, when it was begun (P2).
    pub ballot: Ballot,
    /// Log time of the newest batch in it.
    pub log_time: LogTime,
    /// The rules in force after it.
    pub feature_version: FeatureVersion,
    /// The membership in force, encoded by the host; empty in a cluster's initial state. It has at
    /// most [`MEMBERSHIP_BYTES_MAX`](crate::limits::MEMBERSHIP_BYTES_MAX) bytes.
    pub membership: Vec<u8>,
}

impl SnapshotMeta {
    /// Its bytes, for a state that is kept elsewhere than in a snapshot.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        format::encode_header(self, &ClusterKey::NONE, &Lineage::NONE).0
    }

    /// What was [encoded](Self::encode), if that is what these bytes are.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let is_whole = format::header_length(bytes) == Some(bytes.len());
        match is_whole.then(|| format::decode_header(bytes))? {
            format::Header::Good(meta, ..) => Some(*meta),
            format::Header::Newer(..) | format::Header::Damaged => None,
        }
    }
}

/// What [`Snapshots::newest`] found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewestSnapshot {
    /// The newest undamaged snapshot.
    pub snapshot: Option<SnapshotMeta>,
    /// Files of newer ones that are damaged.
    pub damaged: Vec<String>,
}

/// The snapshots of a data directory. Clones serve other threads.
#[derive(Clone, Debug)]
pub struct Snapshots<D: Disk> {
    disk: D,
}

impl<D: Disk> Snapshots<D> {
    /// The snapshots on `disk`.
    #[must_use]
    pub const fn new(disk: D) -> Self {
        Self { disk }
    }

    /// The disk that they are on.
    #[must_use]
    pub const fn disk(&self) -> &D {
        &self.disk
    }

    /// Removes every snapshot and undo point, durably; the log must not count on any of them.
    pub fn remove_all(&self) -> Result<(), SnapshotError> {
        UndoFiles(&self.disk).remove_unused(&[])?;
        for slot in self.slots()? {
            let file = snapshot_name(slot);
            self.disk.remove(&file).doing("remove", &file)?;
        }
        self.disk.sync_directory().doing("sync", ".")?;
        Ok(())
    }

    /// Opens the snapshot of the slots below `slot`, even if only an undo point has it.
    pub fn open(&self, slot: Slot) -> Result<SnapshotReader<D::File>, SnapshotError> {
        let name = snapshot_name(slot);
        Self::reader(UndoFiles(&self.disk).open_state(slot), &name)
    }

    /// The same, to be read for a peer part by part, which hardly delays the log.
    pub fn open_for_peer(&self, slot: Slot) -> Result<SnapshotReader<D::File>, SnapshotError> {
        let name = snapshot_name(slot);
        Self::reader(self.disk.open_for_parts(&name), &name)
    }

    /// Finds the newest intact snapshot of this cluster. Damaged or unreadable files are no error.
    pub fn newest(&self) -> Result<NewestSnapshot, SnapshotError> {
        self.newest_without(&[], None)
    }

    /// The same, but `distrusted` snapshots count as damaged, and the one `kept` elsewhere counts.
    pub(crate) fn newest_without(
        &self,
        distrusted: &[Slot],
        kept: Option<SnapshotMeta>,
    ) -> Result<NewestSnapshot, SnapshotError> {
        let owner = Owner::load(&self.disk)?;
        let covered = kept.as_ref().map(|meta| meta.slot);
        let mut newest = NewestSnapshot { snapshot: kept, damaged: Vec::new() };
        for slot in self.slots()?.into_iter().rev().filter(|slot| Some(*slot) > covered) {
            let file = snapshot_name(slot);
            match self.verify(&file, owner.ended.id) {
                Ok(meta) if meta.slot == slot && !distrusted.contains(&slot) => {
                    newest.snapshot = Some(meta);
                    break;
                }
                Err(error @ SnapshotError::NewerVersion { .. }) => return Err(error),
                Ok(_) | Err(_) => newest.damaged.push(file),
            }
        }
        Ok(newest)
    }

    /// Takes the name of a damaged snapshot away, so that it is neither kept in the place of a good
    /// one nor sent to a peer. Its bytes stay until there is a newer snapshot.
    pub fn set_aside(&self, slot: Slot) -> Result<(), SnapshotError> {
        let name = snapshot_name(slot);
        let aside = format!("{name}{DAMAGED_SUFFIX}");
        match self.disk.rename(&name, &aside) {
            // Another thread was faster.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other.doing("rename", &name)?,
        }
        Ok(self.disk.sync_directory().doing("sync", ".")?)
    }

    /// The slots of all snapshot files that are not [set aside](Self::set_aside), ascending.
    pub fn slots(&self) -> Result<Vec<Slot>, SnapshotError> {
        let names = self.disk.list().doing("list", ".")?;
        let mut slots: Vec<Slot> = names.iter().filter_map(|name| snapshot_slot(name)).collect();
        slots.sort_unstable();
        Ok(slots)
    }

    fn reader(
        opened: io::Result<D::File>,
        name: &str,
    ) -> Result<SnapshotReader<D::File>, SnapshotError> {
        match opened {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(SnapshotError::Absent { file: name.to_owned() })
            }
            other => SnapshotReader::open_own(other.doing("open", name)?, name),
        }
    }

    /// Reads a file to its end, if it is of the cluster with this id.
    fn verify(&self, name: &str, id: ClusterId) -> Result<SnapshotMeta, SnapshotError> {
        let mut reader = Self::reader(self.disk.open(name), name)?;
        if reader.ended().id != id && !mutant!(SnapshotOfAnyCluster) {
            return Err(SnapshotError::Damaged { file: name.to_owned(), offset: 0 });
        }
        while !mutant!(SnapshotWithoutRename) && reader.next_chunk()?.is_some() {}
        Ok(reader.meta().clone())
    }

    /// Gives a complete, synced file its name, and drops what is no longer worth its space.
    ///
    /// It takes the place even of an undamaged file of the same name: that one may have come there
    /// by a rename whose sync failed, and a second sync of the same rename proves nothing. A peer
    /// that is being sent the old one finds a wrong checksum at worst, and asks anew.
    fn install(&self, temporary: &str, slot: Slot) -> Result<(), SnapshotError> {
        let name = snapshot_name(slot);
        if mutant!(SnapshotWithoutRename) && temporary == name {
            return Ok(());
        }
        let is_new = !self.slots()?.contains(&slot);
        self.disk.rename(temporary, &name).doing("rename", temporary)?;
        if let Err(error) = self.disk.sync_directory().doing("sync", ".") {
            // The name can be seen and may never be written: no start must count on it.
            if is_new && !mutant!(UnsyncedSnapshotStays) {
                let _ = self.disk.rename(&name, temporary);
            }
            return Err(error.into());
        }
        let slots = self.slots()?;
        let oldest_kept = slots.len().saturating_sub(SNAPSHOTS_KEPT);
        self.drop_below(slots[oldest_kept])
    }

    /// Verifies this snapshot and removes the others. If it is damaged, it is set aside instead.
    pub fn keep_only(&self, slot: Slot) -> Result<(), SnapshotError> {
        let cluster = Owner::load(&self.disk)?.ended.id;
        match self.verify(&snapshot_name(slot), cluster) {
            Err(error) if error.is_damage() => {
                self.set_aside(slot)?;
                Err(error)
            }
            other => other.and_then(|_| self.drop_below(slot)),
        }
    }

    /// Removes the snapshots below `slot`, and those that were [set aside](Self::set_aside).
    pub fn drop_below(&self, slot: Slot) -> Result<(), SnapshotError> {
        let is_dropped = |name: &String| {
            name.ends_with(DAMAGED_SUFFIX) || snapshot_slot(name).is_some_and(|other| other < slot)
        };
        for name in self.disk.list().doing("list", ".")?.into_iter().filter(is_dropped) {
            match UndoFiles(&self.disk).retire(&name) {
                // Another thread was faster.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => other.doing("remove", &name)?,
            }
        }
        Ok(())
    }
}
