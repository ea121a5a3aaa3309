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
use crate::limits::{SNAPSHOT_CHUNK_BYTES_MAX, SNAPSHOT_SYNC_BYTES};

impl<D: Disk> Snapshots<D> {
    /// Begins a snapshot of this node's state.
    ///
    /// # Panics
    /// If the membership is too long.
    pub fn begin(&self, meta: &SnapshotMeta) -> Result<SnapshotWriter<D>, SnapshotError> {
        let Owner { ended, lineage, .. } = Owner::load(self.disk())?;
        let temporary = Temporary::create(self.clone(), Origin::Own, meta.slot)?;
        SnapshotWriter::write_header(temporary, meta, &ended, &lineage)
    }

    /// Like [`begin`](Self::begin), for the initial state of the new cluster with this `key`. It
    /// becomes a snapshot only through [`Identity::bootstrap`](crate::Identity::bootstrap).
    pub fn begin_initial(
        &self,
        meta: &SnapshotMeta,
        key: &ClusterKey,
        lineage: &Lineage,
    ) -> Result<SnapshotWriter<D>, SnapshotError> {
        let temporary = Temporary::create(self.clone(), Origin::InitialState, meta.slot)?;
        SnapshotWriter::write_header(temporary, meta, &key.ended(), lineage)
    }

    /// Like [`begin`](Self::begin), for a state that only an undo point needs. It ends with
    /// [`SnapshotWriter::finish_for_undo`].
    pub fn begin_for_undo(&self, meta: &SnapshotMeta) -> Result<SnapshotWriter<D>, SnapshotError> {
        let Owner { ended, lineage, .. } = Owner::load(self.disk())?;
        let temporary = Temporary::create(self.clone(), Origin::Undo, meta.slot)?;
        SnapshotWriter::write_header(temporary, meta, &ended, &lineage)
    }

    /// Begins to receive a peer's snapshot of `length` bytes. Fails if there is no space for it.
    pub fn receive(&self, slot: Slot, length: u64) -> Result<SnapshotReceiver<D>, SnapshotError> {
        let temporary = Temporary::create(self.clone(), Origin::Peer, slot)?;
        // The complete snapshot frees much of the log.
        temporary.file.allocate(length, true).doing("allocate", &temporary.name)?;
        let (verifier, bytes) = (Verifier::new(length), BytesMut::new());
        Ok(SnapshotReceiver { temporary, slot, length, received: 0, verifier, bytes })
    }
}

/// A snapshot being written. It exists only after [`finish`](Self::finish); a drop discards it.
#[derive(Debug)]
pub struct SnapshotWriter<D: Disk> {
    temporary: Temporary<D>,
    slot: Slot,
    tally: Tally,
    /// How far it is synced, in bytes.
    synced: u64,
}

impl<D: Disk> SnapshotWriter<D> {
    fn write_header(
        temporary: Temporary<D>,
        meta: &SnapshotMeta,
        ended: &ClusterKey,
        lineage: &Lineage,
    ) -> Result<Self, SnapshotError> {
        let (header, tally) = format::encode_header(meta, ended, lineage);
        temporary.write(&mut [IoSlice::new(&header)], 0)?;
        Ok(Self { temporary, slot: meta.slot, tally, synced: 0 })
    }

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
        self.write_with_head(chunk)
    }

    /// Makes the snapshot durable and visible. After an error it is either absent or complete.
    pub fn finish(mut self) -> Result<(), SnapshotError> {
        self.write_end()?;
        self.temporary.install(self.slot)
    }

    /// Like [`finish`](Self::finish), but no start and no peer will use the state.
    pub fn finish_for_undo(mut self) -> Result<(), SnapshotError> {
        self.write_end()?;
        self.temporary.sync()?;
        let (disk, name) = (self.temporary.snapshots.disk(), &self.temporary.name);
        disk.rename(name, &undo_state_name(self.slot)).doing("rename", name)?;
        self.temporary.is_installed = true;
        Ok(disk.sync_directory().doing("sync", ".")?)
    }

    /// Makes a state that was [laid](Snapshots::begin_initial) durable, and leaves it where it is.
    pub fn leave(mut self) -> Result<(), SnapshotError> {
        self.write_end()?;
        self.temporary.sync()?;
        self.temporary.is_installed = true;
        Ok(())
    }

    fn write_end(&mut self) -> Result<(), SnapshotError> {
        self.write_with_head(&[])?;
        let start = self.tally.length;
        let footer = self.tally.footer();
        Ok(self.temporary.write(&mut [IoSlice::new(&footer)], start)?)
    }

    fn write_with_head(&mut self, chunk: &[u8]) -> Result<(), SnapshotError> {
        let (head, next) = self.tally.chunk(chunk);
        let parts = &mut [IoSlice::new(&head), IoSlice::new(chunk)];
        self.temporary.write(parts, self.tally.length)?;
        self.tally = next;
        if next.length - self.synced >= SNAPSHOT_SYNC_BYTES {
            self.temporary.sync()?;
            self.synced = next.length;
        }
        Ok(())
    }
}

/// A peer's snapshot in transfer. It exists only after [`Self::finish`]; a drop discards it.
#[derive(Debug)]
pub struct SnapshotReceiver<D: Disk> {
    temporary: Temporary<D>,
    slot: Slot,
    length: u64,
    received: u64,
    verifier: Verifier,
    /// What is written and not verified.
    bytes: BytesMut,
}

impl<D: Disk> SnapshotReceiver<D> {
    /// Takes the bytes of the peer's file that are due at `offset`. They stay in memory until
    /// [`next_chunk`](Self::next_chunk) has returned them, so call that before writing more.
    pub fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), SnapshotError> {
        let end = offset.saturating_add(bytes.len() as u64);
        if offset != self.received || end > self.length {
            return Err(SnapshotError::OutOfOrder { due: self.received, came: offset });
        }
        self.temporary.write(&mut [IoSlice::new(bytes)], offset)?;
        self.bytes.extend_from_slice(bytes);
        self.received = end;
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
            if self.verifier.meta().is_some_and(|meta| meta.slot != self.slot) {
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
        self.slot
    }

    /// What the snapshot says of itself, once that came.
    #[must_use]
    pub const fn meta(&self) -> Option<&SnapshotMeta> {
        self.verifier.meta()
    }

    /// Position of the bytes that are due; the length of the file once all came.
    #[must_use]
    pub const fn received(&self) -> u64 {
        self.received
    }

    /// Makes a complete, intact snapshot durable and visible. After an error it is absent, or, if
    /// the disk failed, possibly complete.
    pub fn finish(mut self) -> Result<SnapshotMeta, SnapshotError> {
        while self.next_chunk()?.is_some() {}
        let meta = self.verifier.meta().filter(|_| self.verifier.is_finished()).cloned();
        let meta = meta.ok_or_else(|| self.damaged(self.verifier.verified()))?;
        self.temporary.install(self.slot)?;
        Ok(meta)
    }

    fn damaged(&self, offset: u64) -> SnapshotError {
        Flaw::Damaged(offset).of(&self.temporary.name)
    }
}

/// Whose state a snapshot is written from.
#[derive(Clone, Copy)]
enum Origin {
    /// This node's, which serves meanwhile: its file is cached for those who are sent it.
    Own,
    /// What a cluster shall be founded with.
    InitialState,
    /// This node's from before a flush.
    Undo,
    /// A peer's: nobody will read the file soon, and it comes as fast as it can.
    Peer,
}

/// A file without its final name; removed when dropped without being installed.
#[derive(Debug)]
struct Temporary<D: Disk> {
    snapshots: Snapshots<D>,
    file: D::File,
    name: String,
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
        let created = match origin {
            Origin::Own | Origin::InitialState | Origin::Undo => snapshots.disk.create(&name),
            Origin::Peer => snapshots.disk.create_past_cache(&name),
        };
        let file = created.doing("create", &name)?;
        Ok(Self { snapshots, file, name, is_installed: false })
    }

    fn write(&self, parts: &mut [IoSlice<'_>], start: u64) -> Result<(), IoError> {
        self.file.write_at(parts, start).doing("write", &self.name)
    }

    fn sync(&self) -> Result<(), IoError> {
        self.file.sync_data().doing("sync", &self.name)
    }

    fn install(&mut self, slot: Slot) -> Result<(), SnapshotError> {
        self.sync()?;
        self.snapshots.install(&self.name, slot)?;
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
