//! Batches that a start has verified and left in the log files, because the log may not fit into
//! memory.

use std::vec;

use warlock_paxos::Batch;
use warlock_paxos::limits::LEARNED_BYTES;

use crate::disk::Disk;
use crate::disk::unreadable::read_lossy;
use crate::error::{Doing, IoError};
use crate::layout::segment_name;

const CHANGED: &str = "a record has changed since it was verified: check the disk, and try again";

/// The position of a batch in the log files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredBatch {
    /// The first frame of its segment.
    pub(super) segment: u64,
    pub(super) offset: u64,
    /// In bytes.
    pub length: usize,
    pub(super) checksum: u32,
}

/// Reads stored batches, and verifies each again. It keeps one segment open.
#[derive(Debug)]
pub struct BatchReader<D: Disk> {
    disk: D,
    open: Option<(u64, String, D::File)>,
}

impl<D: Disk> BatchReader<D> {
    /// A reader of the log on `disk`.
    #[must_use]
    pub const fn new(disk: D) -> Self {
        Self { disk, open: None }
    }

    /// Reads one batch.
    pub fn read(&mut self, stored: StoredBatch) -> Result<Batch, IoError> {
        self.open.take_if(|(segment, ..)| *segment != stored.segment);
        let (_, name, file) = match &mut self.open {
            Some(open) => open,
            closed => {
                let name = segment_name(stored.segment);
                let file = self.disk.open(&name).doing("open", &name)?;
                closed.insert((stored.segment, name, file))
            }
        };
        let mut bytes = vec![0; stored.length];
        read_lossy(file, &mut bytes, stored.offset).doing("read", name)?;
        let is_intact = crc32c::crc32c(&bytes) == stored.checksum;
        let batch = Batch::from_bytes(bytes.into()).ok().filter(|_| is_intact);
        batch.ok_or_else(|| std::io::Error::other(CHANGED)).doing("read", name)
    }

    /// Reads these batches in parts of the size that a lagging peer gets.
    #[must_use]
    pub fn replay(self, batches: Vec<StoredBatch>) -> Replay<D> {
        Replay { reader: self, batches: batches.into_iter() }
    }
}

/// The consecutive decided batches after the snapshot, in parts.
#[derive(Debug)]
pub struct Replay<D: Disk> {
    reader: BatchReader<D>,
    batches: vec::IntoIter<StoredBatch>,
}

impl<D: Disk> Iterator for Replay<D> {
    type Item = Result<Vec<Batch>, IoError>;

    fn next(&mut self) -> Option<Self::Item> {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while bytes < LEARNED_BYTES
            && let Some(stored) = self.batches.next()
        {
            bytes += stored.length;
            part.push(self.reader.read(stored));
        }
        (!part.is_empty()).then(|| part.into_iter().collect())
    }
}
