//! The decided batches that follow a damaged part of the log.
//!
//! They cannot be applied until a peer has filled the gap, and may not fit into memory. So they
//! stay in the log files, and the acceptor abstains for their slots (P6). Peers usually send them
//! again. The host also reads them as they become due, because every peer's copy may be damaged.

use std::collections::BTreeMap;

use warlock_paxos::limits::{FAR_LEARNED_BYTES, WINDOW_MAX};
use warlock_paxos::{Slot, SlotRange};
use warlock_wal::{Recovered, StoredBatch};

use crate::snapshot::job::SnapshotJob;

/// The last decided slots stay in memory. Peers may not know that they are decided, and then an
/// election needs this node's copies.
const SLOTS_IN_MEMORY: u64 = 4 * WINDOW_MAX;

/// The positions of the batches that are not applied yet.
#[derive(Debug, Default)]
pub struct AfterGap {
    batches: BTreeMap<Slot, StoredBatch>,
    is_reading: bool,
}

impl AfterGap {
    pub(crate) const fn new(batches: BTreeMap<Slot, StoredBatch>) -> Self {
        Self { batches, is_reading: false }
    }

    /// The first slot from which the roles start with the batches in memory.
    pub(crate) fn end(recovered: &Recovered) -> Slot {
        Slot::new(recovered.decided.position().saturating_sub(SLOTS_IN_MEMORY)).max(recovered.held)
    }

    /// The slots for which the acceptor abstains: the unreadable ones, and those left on disk.
    pub(crate) fn unknown(recovered: &Recovered) -> Vec<SlotRange> {
        let (first, end) = (recovered.held, Self::end(recovered));
        let on_disk =
            (first < end).then(|| SlotRange { first, last: Slot::new(end.position() - 1) });
        let later = recovered.unknown.iter().filter(|range| range.last >= end);
        let later = later.map(|range| SlotRange { first: range.first.max(end), ..*range });
        on_disk.into_iter().chain(later).collect()
    }

    /// The job that reads the next batches from `applied` on, if the log files have that slot.
    pub(crate) fn next_read(&mut self, applied: Slot) -> Option<SnapshotJob> {
        self.batches = self.batches.split_off(&applied);
        if self.is_reading {
            return None;
        }
        let (mut batches, mut slot, mut bytes) = (Vec::new(), applied, 0);
        while bytes < FAR_LEARNED_BYTES
            && let Some(stored) = self.batches.remove(&slot)
        {
            batches.push(stored);
            (slot, bytes) = (slot.next(), bytes + stored.length);
        }
        self.is_reading = !batches.is_empty();
        self.is_reading.then_some(SnapshotJob::ReadOwnLog { from: applied, batches })
    }

    /// Records that the job has ended.
    pub(crate) const fn note_read(&mut self) {
        self.is_reading = false;
    }
}
