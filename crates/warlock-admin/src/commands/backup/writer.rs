//! Verifies the parts of a backup as they arrive, and writes them or their RDB file.
//!
//! This runs on a thread of its own, so that an output that blocks delays neither signals nor the
//! time limit.

use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::path::PathBuf;
use std::thread;

use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::event::{PollFd, PollFlags, poll};
use tempfile::SpooledTempFile;
use tokio::sync::{mpsc, oneshot};
use warlock_node::{BackupError, Export, ExportError, ExportOptions, VerifiedBackup};
use warlock_rdb::write::Dialect;
use warlock_wal::SnapshotSource;

/// Parts that wait for the thread.
const PARTS_QUEUED_MAX: usize = 4;

/// How a snapshot becomes an RDB file.
#[derive(Clone, Debug)]
pub(super) struct Conversion {
    pub(super) dialect: Dialect,
    /// Where a large value waits.
    pub(super) directory: PathBuf,
    pub(super) is_gzip: bool,
}

/// What has been written completely.
#[derive(Debug)]
pub(super) enum Written {
    Backup(VerifiedBackup),
    Rdb { export: Export, dialect: Dialect, bytes: u64 },
}

impl Written {
    /// Whether the file shows that an import had not finished.
    pub(super) const fn has_import_marker(&self) -> bool {
        match self {
            Self::Backup(VerifiedBackup::Records(backup)) => backup.contents.has_import_marker,
            Self::Backup(VerifiedBackup::Checksums(_)) => false,
            Self::Rdb { export, .. } => export.exported.has_import_marker,
        }
    }
}

/// Why a file was not written completely.
#[derive(Debug)]
pub(super) enum WriteError {
    Output(io::Error),
    Invalid(BackupError),
}

/// The parts as the verifier reads them.
struct Parts {
    queue: mpsc::Receiver<Vec<u8>>,
    length: u64,
    current: Cursor<Vec<u8>>,
    /// Gets each part when the next one is needed. The last one is written only when all are
    /// verified, so the reader of a pipe never gets the whole of a bad backup.
    copy: Option<Sink>,
    failure: Option<io::Error>,
}

/// A file, a pipe or a device.
struct Sink {
    file: File,
    bytes: u64,
}

/// Starts to write a backup of `length` bytes, or its conversion. The result follows its last part,
/// or a failure.
pub(super) fn start(
    output: File,
    length: u64,
    conversion: Option<Conversion>,
) -> (mpsc::Sender<Vec<u8>>, impl Future<Output = Result<Written, WriteError>>) {
    let (parts_tx, queue) = mpsc::channel(PARTS_QUEUED_MAX);
    let mut parts = Parts { queue, length, current: Cursor::default(), copy: None, failure: None };
    let written = on_thread(move || match conversion {
        Some(conversion) => conversion.write(&mut parts, output),
        None => parts.copy_to(output),
    });
    (parts_tx, written)
}

/// Starts `work` on a thread that the process does not wait for when it exits.
pub fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let (done_tx, done_rx) = oneshot::channel();
    thread::spawn(move || drop(done_tx.send(work())));
    async { done_rx.await.expect("the thread ends with a result") }
}

impl Conversion {
    /// Writes the RDB file of `snapshot`.
    pub(super) fn write(
        self,
        snapshot: impl SnapshotSource,
        file: File,
    ) -> Result<Written, WriteError> {
        let (Self { dialect, directory, is_gzip }, mut sink) = (self, Sink { file, bytes: 0 });
        let options = ExportOptions { dialect, ..ExportOptions::default() };
        let mut scratch = SpooledTempFile::new_in(0, directory);
        let export = if is_gzip {
            let mut packer = GzEncoder::new(&mut sink, Compression::default());
            Export::write(snapshot, options, &mut scratch, &mut packer)
                .and_then(|export| packer.finish().map(|_| export).map_err(ExportError::Output))
        } else {
            Export::write(snapshot, options, &mut scratch, &mut sink)
        };
        let export = export.map_err(|error| match error {
            ExportError::Snapshot(error) => WriteError::Invalid(error),
            ExportError::Output(error) => WriteError::Output(error),
        })?;
        sink.flush().map_err(WriteError::Output)?;
        Ok(Written::Rdb { export, dialect, bytes: sink.bytes })
    }
}

impl Parts {
    fn copy_to(&mut self, file: File) -> Result<Written, WriteError> {
        self.copy = Some(Sink { file, bytes: 0 });
        let backup = VerifiedBackup::read(&mut *self).map_err(|error| {
            self.failure.take().map_or(WriteError::Invalid(error), WriteError::Output)
        })?;
        let flushed =
            self.write_current().and_then(|()| self.copy.iter_mut().try_for_each(Sink::flush));
        flushed.map(|()| Written::Backup(backup)).map_err(WriteError::Output)
    }

    fn write_current(&mut self) -> io::Result<()> {
        self.copy.iter_mut().try_for_each(|sink| sink.write_all(self.current.get_ref()))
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

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match self.file.write(bytes) {
                // Another process that shares the pipe can make it non-blocking.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let _interrupted = poll(&mut [PollFd::new(&self.file, PollFlags::OUT)], None);
                }
                result => return result.inspect(|written| self.bytes += *written as u64),
            }
        }
    }

    /// Makes the bytes durable.
    fn flush(&mut self) -> io::Result<()> {
        match self.file.sync_all() {
            // Pipes and most devices have nothing to sync.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            result => result,
        }
    }
}
