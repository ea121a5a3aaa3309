//! Copies the state in an engine to a file, so that the engine can free what a flush has removed.

use warlock_paxos::Slot;
use warlock_store::{SnapshotStep, SnapshotStream};
use warlock_wal::{Disk, SnapshotWriter};

/// Steps of the stream in one step of the worker. Each reads a few items.
const STREAM_STEPS: usize = 16;

/// An unfinished copy. Dropping it removes its file.
#[derive(Debug)]
pub(super) struct EngineCopy<D: Disk> {
    /// The state has every slot below.
    pub(super) base: Slot,
    pub(super) written_bytes: u64,
    /// No write-back has replaced the state yet.
    pub(super) is_in_engine: bool,
    stream: SnapshotStream,
    writer: SnapshotWriter<D>,
}

impl<D: Disk> EngineCopy<D> {
    pub(super) fn new(stream: SnapshotStream, writer: SnapshotWriter<D>) -> Self {
        Self {
            base: Slot::new(stream.next_slot()),
            written_bytes: 0,
            is_in_engine: true,
            stream,
            writer,
        }
    }

    /// Copies a little. Returns itself unless the file is complete and durable.
    pub(super) fn step(mut self) -> Result<Option<Self>, String> {
        for _ in 0..STREAM_STEPS {
            match self.stream.step() {
                SnapshotStep::More => {}
                SnapshotStep::Chunk(chunk) => {
                    self.writer.write_chunk(&chunk).map_err(|error| error.to_string())?;
                    self.written_bytes += chunk.len() as u64;
                    break;
                }
                SnapshotStep::End => {
                    self.writer.finish().map_err(|error| error.to_string())?;
                    return Ok(None);
                }
                SnapshotStep::Inexact => return Err("it does not match its digest".to_owned()),
                SnapshotStep::Failed(error) => return Err(error),
            }
        }
        Ok(Some(self))
    }
}
