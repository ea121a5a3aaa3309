//! Writing a snapshot: chunks of this node's state, or the file of a peer.

use std::io::IoSlice;

use bytes::{Bytes, BytesMut};
use warlock_paxos::{Slot, mutant};

use super::format::{self, Tally};
use super::verify::{Flaw, Verifier};
use super::{SnapshotError, SnapshotMeta, Snapshots};
use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError};
use crate::identity::Owner;
use crate::identity::key::ClusterKey;
use crate::identity::lineage::Lineage;
use crate::layout::{INITIAL_STATE_FILE, TEMPORARY_SUFFIX, snapshot_name, undo_state_name};
use crate::limits::{SNAPSHOT_CHUNK_BYTES_MAX, SNAPSHOT_PART_BYTES};

impl<D: Disk> Snapshots<D> {
    /// Begins a snapshot of this node's state.
    ///
    /// # Panics
    /// If the membership is too long.
    pub fn begin(&self, meta: &SnapshotMeta) -> Result<SnapshotWriter<D>, SnapshotError> {
        let Owner { ended, lineage, .. } = Owner::load(self.disk())?;
        self.begin_as(Origin::Own, meta, &ended, &lineage)
    }

    /// Like [`begin`](Self::begin), for the initial state of the new cluster with this `key`. It
    /// becomes a snapshot only through [`Identity::bootstrap`](crate::Identity::bootstrap).
    pub fn begin_initial(
        &self,
        meta: &SnapshotMeta,
        key: &ClusterKey,
        lineage: &Lineage,
    ) -> Result<SnapshotWriter<D>, SnapshotError> {
        self.begin_as(Origin::InitialState, meta, &key.ended(), lineage)
    }

    /// Like [`begin`](Self::begin), for an undo point. No start and no peer will use the state.
    pub fn begin_for_undo(&self, meta: &SnapshotMeta) -> Result<SnapshotWriter<D>, SnapshotError> {
        let Owner { ended, lineage, .. } = Owner::load(self.disk())?;
        self.begin_as(Origin::Undo, meta, &ended, &lineage)
    }

    fn begin_as(
        &self,
        origin: Origin,
        meta: &SnapshotMeta,
        ended: &ClusterKey,
        lineage: &Lineage,
    ) -> Result<SnapshotWriter<D>, SnapshotError> {
        let mut temporary = Temporary::create(self.clone(), origin, meta.slot)?;
        let (header, tally) = format::encode_header(meta, ended, lineage);
        temporary.append(&header)?;
        Ok(SnapshotWriter { temporary, tally })
    }

    /// Begins to receive a peer's snapshot of `length` bytes. Fails if there is no space for it.
    pub fn receive(&self, slot: Slot, length: u64) -> Result<SnapshotReceiver<D>, SnapshotError> {
        let temporary = Temporary::create(self.clone(), Origin::Peer, slot)?;
        // The complete snapshot frees much of the log.
        temporary.file.allocate(length, true).doing("allocate", &temporary.name)?;
        let (verifier, bytes) = (Verifier::new(length), BytesMut::new());
        Ok(SnapshotReceiver { temporary, length, verifier, bytes })
    }
}

/// A snapshot being written. It exists only after [`finish`](Self::finish); a drop discards it.
#[derive(Debug)]
pub struct SnapshotWriter<D: Disk> {
    temporary: Temporary<D>,
    tally: Tally,
}

impl<D: Disk> SnapshotWriter<D> {
    /// Adds a part of the state, unless it is empty. After an error, drop the writer.
    ///
    /// # Panics
    /// If the chunk is longer than [`SNAPSHOT_CHUNK_BYTES_MAX`].
    pub fn write_chunk(&mut self, chunk: &[u8]) -> Result<(), SnapshotError> {
        assert!(
            chunk.len() <= SNAPSHOT_CHUNK_BYTES_MAX,
            "a chunk has at most {SNAPSHOT_CHUNK_BYTES_MAX} bytes"
        );
        if chunk.is_empty() {
            return Ok(());
        }
        Ok(self.write_with_head(chunk)?)
    }

    /// Makes the snapshot durable, and names it. After an error it is either absent or complete.
    pub fn finish(mut self) -> Result<(), SnapshotError> {
        self.write_with_head(&[])?;
        self.temporary.append(&self.tally.footer())?;
        self.temporary.finish()
    }

    fn write_with_head(&mut self, chunk: &[u8]) -> Result<(), IoError> {
        let head;
        (head, self.tally) = self.tally.chunk(chunk);
        self.temporary.append(&head)?;
        self.temporary.append(chunk)
    }
}

/// A peer's snapshot in transfer. It exists only after [`Self::finish`]; a drop discards it.
#[derive(Debug)]
pub struct SnapshotReceiver<D: Disk> {
    temporary: Temporary<D>,
    length: u64,
    verifier: Verifier,
    /// What is written and not verified.
    bytes: BytesMut,
}

impl<D: Disk> SnapshotReceiver<D> {
    /// Takes the bytes of the peer's file that are due at `offset`. They stay in memory until
    /// [`next_chunk`](Self::next_chunk) has returned them, so call that before writing more.
    pub fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), SnapshotError> {
        let end = offset.saturating_add(bytes.len() as u64);
        if offset != self.received() || end > self.length {
            return Err(SnapshotError::OutOfOrder { due: self.received(), came: offset });
        }
        self.temporary.append(bytes)?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// The next chunk, verified; `None` if it is incomplete, and after the last one. Fails if it is
    /// damaged, of another slot or of a newer format; then drop the receiver.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        loop {
            let needed = self.verifier.needs();
            if needed == 0 || needed > self.bytes.len() {
                return Ok(None);
            }
            let taken = self.verifier.take(self.bytes.split_to(needed).freeze());
            let chunk = taken.map_err(|flaw| flaw.of(&self.temporary.name))?;
            if self.verifier.meta().is_some_and(|meta| meta.slot != self.slot()) {
                return Err(self.damaged(0));
            }
            if chunk.is_some() {
                return Ok(chunk);
            }
        }
    }

    /// Which slots the snapshot covers: those below.
    #[must_use]
    pub const fn slot(&self) -> Slot {
        self.temporary.slot
    }

    /// What the snapshot says of itself, once that came.
    #[must_use]
    pub const fn meta(&self) -> Option<&SnapshotMeta> {
        self.verifier.meta()
    }

    /// Position of the bytes that are due; the length of the file once all came.
    #[must_use]
    pub const fn received(&self) -> u64 {
        self.temporary.written + self.temporary.part.len() as u64
    }

    /// Makes a complete, intact snapshot durable and visible. After an error it is absent, or, if
    /// the disk failed, possibly complete.
    pub fn finish(mut self) -> Result<SnapshotMeta, SnapshotError> {
        while self.next_chunk()?.is_some() {}
        let meta = self.verifier.meta().filter(|_| self.verifier.is_finished()).cloned();
        let meta = meta.ok_or_else(|| self.damaged(self.verifier.verified()))?;
        self.temporary.finish()?;
        Ok(meta)
    }

    fn damaged(&self, offset: u64) -> SnapshotError {
        Flaw::Damaged(offset).of(&self.temporary.name)
    }
}

/// Whose state a snapshot is written from.
#[derive(Clone, Copy, Debug)]
enum Origin {
    /// This node's.
    Own,
    /// What a cluster shall be founded with.
    InitialState,
    /// This node's from before a flush.
    Undo,
    /// A peer's.
    Peer,
}

/// A file without its final name; removed when dropped without being installed.
#[derive(Debug)]
struct Temporary<D: Disk> {
    snapshots: Snapshots<D>,
    file: D::File,
    name: String,
    origin: Origin,
    slot: Slot,
    /// Bytes in the file, and those that follow.
    written: u64,
    part: Vec<u8>,
    is_installed: bool,
}

impl<D: Disk> Temporary<D> {
    fn create(snapshots: Snapshots<D>, origin: Origin, slot: Slot) -> Result<Self, IoError> {
        let name = snapshot_name(slot);
        let name = match origin {
            _ if mutant!(SnapshotWithoutRename) => name,
            Origin::Own => format!("{name}.own{TEMPORARY_SUFFIX}"),
            Origin::Undo => format!("{}{TEMPORARY_SUFFIX}", undo_state_name(slot)),
            Origin::InitialState => INITIAL_STATE_FILE.to_owned(),
            Origin::Peer => format!("{name}.peer{TEMPORARY_SUFFIX}"),
        };
        let file = snapshots.disk.create(&name).doing("create", &name)?;
        let (written, part) = (0, Vec::new());
        Ok(Self { snapshots, file, name, origin, slot, written, part, is_installed: false })
    }

    fn append(&mut self, mut bytes: &[u8]) -> Result<(), IoError> {
        while let Some(some) = bytes.split_off(..SNAPSHOT_PART_BYTES - self.part.len()) {
            let pages = &mut [IoSlice::new(&self.part), IoSlice::new(some)];
            self.file.write_pages_at(pages, self.written).doing("write", &self.name)?;
            self.written += SNAPSHOT_PART_BYTES as u64;
            self.part.clear();
        }
        self.part.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(&mut self) -> Result<(), SnapshotError> {
        let (disk, name) = (self.snapshots.disk(), &self.name);
        self.file.write_at(&mut [IoSlice::new(&self.part)], self.written).doing("write", name)?;
        self.file.sync_data().doing("sync", name)?;
        match self.origin {
            Origin::Own | Origin::Peer => self.snapshots.install(name, self.slot)?,
            Origin::InitialState => {}
            Origin::Undo => {
                disk.rename(name, &undo_state_name(self.slot)).doing("rename", name)?;
                disk.sync_directory().doing("sync", ".")?;
            }
        }
        self.is_installed = true;
        Ok(())
    }
}

impl<D: Disk> Drop for Temporary<D> {
    fn drop(&mut self) {
        if !self.is_installed {
            // If this fails, the file is removed when the log is opened the next time.
            let _ = self.snapshots.disk.remove(&self.name);
            if self.name == INITIAL_STATE_FILE {
                // Whoever starts the node now must not take the directory for a new one.
                let _ = self.snapshots.disk.create(&self.name);
            }
        }
    }
}
