//! Verifies and writes the parts of a backup as they arrive.
//!
//! This runs on a thread of its own, so that an output that blocks delays neither signals nor the
//! time limit.

use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};
use tokio::sync::{mpsc, oneshot};
use warlock_node::{Backup, BackupError};
use warlock_wal::SnapshotSource;

/// Parts that wait for the thread.
const PARTS_QUEUED_MAX: usize = 4;

/// Why a backup was not written completely.
#[derive(Debug)]
pub(super) enum WriteError {
    Output(io::Error),
    Invalid(BackupError),
}

/// The parts as the verifier reads them. The last one is written only when all are verified, so
/// the reader of a pipe never gets the whole of a bad backup.
struct Parts {
    queue: mpsc::Receiver<Vec<u8>>,
    length: u64,
    current: Cursor<Vec<u8>>,
    output: File,
    failure: Option<io::Error>,
}

/// Starts to write a backup of `length` bytes. The result follows its last part, or a failure.
pub(super) fn start(
    output: File,
    length: u64,
) -> (mpsc::Sender<Vec<u8>>, impl Future<Output = Result<Backup, WriteError>>) {
    let (parts_tx, queue) = mpsc::channel(PARTS_QUEUED_MAX);
    let mut parts = Parts { queue, length, current: Cursor::default(), output, failure: None };
    let written = on_thread(move || {
        let backup = Backup::read(&mut parts).map_err(|error| {
            parts.failure.take().map_or(WriteError::Invalid(error), WriteError::Output)
        })?;
        parts.finish().map(|()| backup).map_err(WriteError::Output)
    });
    (parts_tx, written)
}

/// Starts `work` on a thread that the process does not wait for when it exits.
pub(super) fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let (done_tx, done_rx) = oneshot::channel();
    thread::spawn(move || drop(done_tx.send(work())));
    async { done_rx.await.expect("the thread ends with a result") }
}

impl Parts {
    fn write_current(&self) -> io::Result<()> {
        let mut rest = &self.current.get_ref()[..];
        while !rest.is_empty() {
            match (&self.output).write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => rest = &rest[written..],
                // Another process that shares the pipe can make it non-blocking.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let _interrupted = poll(&mut [PollFd::new(&self.output, PollFlags::OUT)], None);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn finish(&self) -> io::Result<()> {
        self.write_current()?;
        match self.output.sync_all() {
            // Pipes and most devices have nothing to sync.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            result => result,
        }
    }
}

impl SnapshotSource for &mut Parts {
    fn size(&self) -> io::Result<u64> {
        Ok(self.length)
    }

    fn fill(&mut self, buffer: &mut [u8], _: u64) -> io::Result<usize> {
        let mut filled = self.current.read(buffer)?;
        while filled < buffer.len()
            && let Some(part) = self.queue.blocking_recv()
        {
            if let Err(error) = self.write_current() {
                return Err(self.failure.insert(error).kind().into());
            }
            self.current = Cursor::new(part);
            filled += self.current.read(&mut buffer[filled..])?;
        }
        Ok(filled)
    }
}
