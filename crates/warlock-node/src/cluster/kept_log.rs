//! Reads the parts of the log that only undo points have. Together they may not fit into memory,
//! so they are read again for each use.

use std::iter;
use std::ops::Range;

use warlock_paxos::{Batch, Slot};
use warlock_wal::{Disk, LogReader, UndoPoint};

/// Bytes of batches that are read at a time.
const READ_BYTES: usize = 64 * 1024;

/// The decided slots before the start of the log that can still be read.
#[derive(Debug)]
pub(super) struct KeptLog<D> {
    disk: D,
    /// Ascending and disjoint.
    ranges: Vec<Range<Slot>>,
}

impl<D: Disk> KeptLog<D> {
    /// Finds out how much of each point is intact. The points are in ascending order.
    pub(super) fn open(disk: &D, points: &[UndoPoint], log_start: Slot) -> Self {
        let mut ranges: Vec<Range<Slot>> = Vec::new();
        for point in points {
            let first = ranges.last().map_or(point.base, |range| range.end.max(point.base));
            let last = read(disk, first..point.flushes.last.next().min(log_start)).last();
            ranges.extend(last.map(|(last, _)| first..last.next()));
        }
        Self { disk: disk.clone(), ranges }
    }

    pub(super) fn has(&self, slot: Slot) -> bool {
        self.ranges.iter().any(|range| range.contains(&slot))
    }

    /// The batches from `first` on, in order.
    pub(super) fn batches(&self, first: Slot) -> impl Iterator<Item = (Slot, Batch)> {
        let ranges = self.ranges.iter().filter(move |range| first < range.end);
        ranges.flat_map(|range| read(&self.disk, range.clone())).filter(move |it| it.0 >= first)
    }
}

/// The batches of these slots, up to the first that cannot be read.
pub(super) fn read<D: Disk>(
    disk: &D,
    mut slots: Range<Slot>,
) -> impl Iterator<Item = (Slot, Batch)> {
    let (mut reader, mut ready) = (LogReader::for_undo(disk.clone()), Vec::new().into_iter());
    iter::from_fn(move || {
        let slot = Some(slots.start).filter(|slot| *slot < slots.end)?;
        if ready.as_slice().is_empty() {
            ready = reader.read(slot, READ_BYTES).ok()?.into_iter();
        }
        let batch = ready.next()?;
        slots.start = slot.next();
        Some((slot, batch))
    })
}
