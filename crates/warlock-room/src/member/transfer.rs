//! The images of the ledger that a member sends to peers that lag, and the one that it receives.

use alloc::vec::Vec;

use bytes::Bytes;
use warlock_paxos::limits::SNAPSHOT_CHUNK_BYTES;
use warlock_paxos::{Slot, SnapshotChunk};

#[derive(Debug)]
pub(super) struct Transfer {
    /// The first slot that the ledger does not have. The replica may be ahead of it.
    applied: Slot,
    /// The image that peers can fetch, and the first slot that it does not have.
    kept: (Slot, Bytes),
    incoming: Vec<u8>,
}

impl Default for Transfer {
    fn default() -> Self {
        Self { applied: Slot::FIRST, kept: (Slot::FIRST, Bytes::new()), incoming: Vec::new() }
    }
}

impl Transfer {
    pub(super) const fn note_applied(&mut self, slot: Slot) {
        self.applied = slot;
    }

    /// Keeps an image of the ledger as it is now, and returns its slot.
    pub(super) fn take(&mut self, image: impl FnOnce() -> Bytes) -> Slot {
        if self.kept.0 != self.applied {
            self.kept = (self.applied, image());
        }
        self.applied
    }

    /// A chunk without bytes says that the image is gone.
    pub(super) fn read(&self, wanted: Option<Slot>, offset: u64) -> SnapshotChunk {
        let (slot, total) = (self.kept.0, self.kept.1.len() as u64);
        let place = |it: u64| usize::try_from(it.min(total)).expect("an image is in memory");
        let bytes = match wanted.is_none_or(|wanted| wanted == slot) {
            true => self.kept.1.slice(place(offset)..place(offset + SNAPSHOT_CHUNK_BYTES)),
            false => Bytes::new(),
        };
        SnapshotChunk { slot, offset, total, bytes }
    }

    /// Returns how many bytes have arrived.
    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) -> u64 {
        self.incoming.truncate(usize::try_from(offset).unwrap_or(usize::MAX));
        self.incoming.extend_from_slice(bytes);
        self.incoming.len() as u64
    }

    pub(super) fn received(&mut self) -> Bytes {
        core::mem::take(&mut self.incoming).into()
    }
}
