//! Writes a snapshot into any stream, as a backup.

use std::io::{self, Write};

use super::SnapshotMeta;
use super::format::{self, Tally};
use crate::identity::key::ClusterKey;
use crate::identity::lineage::Lineage;

/// A backup being written. No reader accepts it before [`finish`](Self::finish).
#[derive(Debug)]
pub struct BackupWriter<W> {
    out: W,
    tally: Tally,
}

impl<W: Write> BackupWriter<W> {
    /// Writes the header. `ended` and `lineage` are those of the cluster whose state it is.
    ///
    /// # Panics
    /// If the membership is too long.
    pub fn begin(
        mut out: W,
        meta: &SnapshotMeta,
        ended: &ClusterKey,
        lineage: &Lineage,
    ) -> io::Result<Self> {
        let (header, tally) = format::encode_header(meta, ended, lineage);
        out.write_all(&header)?;
        Ok(Self { out, tally })
    }

    /// Adds a part of the state, unless it is empty.
    pub fn write_chunk(&mut self, chunk: &[u8]) -> io::Result<()> {
        if chunk.is_empty() { Ok(()) } else { self.write_with_head(chunk) }
    }

    /// Writes the end, and flushes the stream.
    pub fn finish(mut self) -> io::Result<()> {
        self.write_with_head(&[])?;
        self.out.write_all(&self.tally.footer())?;
        self.out.flush()
    }

    fn write_with_head(&mut self, chunk: &[u8]) -> io::Result<()> {
        let head;
        (head, self.tally) = self.tally.chunk(chunk);
        self.out.write_all(&head)?;
        self.out.write_all(chunk)
    }
}
