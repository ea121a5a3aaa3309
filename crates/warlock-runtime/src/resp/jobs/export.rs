//! Converts a snapshot file into the reply to `SYNC`, as fast as the client reads.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use rustix::fs::{Advice, fadvise};
use tempfile::SpooledTempFile;
use warlock_node::api::jobs::{ExportJob, Report};
use warlock_node::client::limits::EXPORT_PART_LENGTH;
use warlock_node::limits::BACKUP_TIME_MAX;
use warlock_node::{Export, ExportError, Shared};
use warlock_paxos::Instant;
use warlock_rdb::write::Dialect;
use warlock_wal::{SnapshotSource, snapshot_name};

use super::Line;
use crate::process::{clock, priority};
use crate::resp::limits::EXPORT_STALL_MAX;

/// `directory` has the snapshot, and takes the temporary file.
pub(super) fn run(job: ExportJob, directory: &Path, shared: &Shared, line: &Line) -> Report {
    priority::lower();
    Report::Exported(match send(&job, directory, shared, line) {
        Ok(Export { meta, exported }) => {
            tracing::info!(slot = %meta.slot, keys = exported.keys, "sent an RDB file");
            for loss in exported.losses() {
                tracing::warn!("the RDB file lacks {}", loss.text);
            }
            Ok(())
        }
        Err(error) => {
            tracing::warn!(%error, "cannot send an RDB file");
            Err(format!("ERR cannot send an RDB file: {error}"))
        }
    })
}

fn send(
    job: &ExportJob,
    directory: &Path,
    shared: &Shared,
    line: &Line,
) -> Result<Export, ExportError> {
    let file = File::open(directory.join(snapshot_name(job.slot))).map_err(ExportError::Output)?;
    // Reading ahead would queue reads before the writes of the log.
    let _hint = fadvise(&file, 0, None, Advice::Random);
    let source = Source { file: &file, began: clock::now(), shared, line };
    let mut scratch = SpooledTempFile::new_in(0, directory);
    let mut convert =
        |options, out: &mut dyn Write| Export::write(source, options, &mut scratch, out);
    // Converting twice takes no space, unlike a copy of the file.
    let (mut options, mut length) = (job.options, Length(0));
    // Only data that needs a newer format gets it, because fewer servers load it. The others refuse
    // the file by its version, instead of aborting on a stream.
    let exported = convert(options, &mut length)?.exported;
    if exported.depends_on_format() {
        let dialect = if exported.padded_streams > 0 { Dialect::Redis88 } else { Dialect::Redis8 };
        (options.dialect, length) = (dialect, Length(0));
        convert(options, &mut length)?;
    }
    let (head, mark) = if job.takes_mark {
        let mut random = [0; 20];
        getrandom::fill(&mut random)
            .map_err(|error| ExportError::Output(io::Error::other(error.to_string())))?;
        let mark = hex::encode(random);
        (format!("$EOF:{mark}\r\n"), mark)
    } else {
        (format!("${}\r\n", length.0), String::new())
    };
    let mut parts = Parts { part: head.into_bytes(), line };
    let export = convert(options, &mut parts)?;
    parts.part.extend(mark.as_bytes());
    line.report(Report::Part(parts.part));
    Ok(export)
}

/// The snapshot, for as long as the export may keep it.
#[derive(Clone, Copy)]
struct Source<'a> {
    file: &'a File,
    began: Instant,
    shared: &'a Shared,
    line: &'a Line,
}

impl Source<'_> {
    fn check(&self) -> io::Result<()> {
        let status = std::sync::Arc::clone(&self.shared.status.lock());
        let is_full = status.nodes.iter().any(|it| it.id == status.local && it.disk_full);
        if is_full && self.file.metadata()?.nlink() == 0 {
            return Err(io::Error::other("the disk is full, and needs the space of the snapshot"));
        }
        if clock::now().since(self.began) > BACKUP_TIME_MAX {
            return Err(io::Error::other("the client has taken more than an hour"));
        }
        self.line.check()
    }
}

impl SnapshotSource for Source<'_> {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn fill(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.check()?;
        self.file.read_exact_at(buffer, offset).map(|()| buffer.len())
    }
}

/// Passes bytes to the connection.
struct Parts<'a> {
    part: Vec<u8>,
    line: &'a Line,
}

impl Write for Parts<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() >= EXPORT_PART_LENGTH {
            self.flush()?;
        }
        self.part.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.line.report(Report::Part(std::mem::take(&mut self.part)));
        self.line.await_room(EXPORT_STALL_MAX)
    }
}

/// Counts bytes.
struct Length(u64);

impl Write for Length {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
