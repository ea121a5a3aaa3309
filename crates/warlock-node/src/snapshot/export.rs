//! Converts a snapshot file or a backup into an RDB file, for `SYNC` and `warlock-admin export`.

use std::io::{self, Write};

use warlock_store::{ExportOptions, Exported, RestoreError, Scratch};
use warlock_wal::{SnapshotMeta, SnapshotSource};

use super::backup::{BackupError, open};
use crate::util::date::Date;

/// A complete export.
#[derive(Clone, Debug)]
pub struct Export {
    /// What its snapshot says of itself.
    pub meta: SnapshotMeta,
    /// What the file has and lacks.
    pub exported: Exported,
}

/// Why an export is incomplete. No server loads what it has written.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The snapshot cannot be used.
    #[error("the snapshot: {0}")]
    Snapshot(BackupError),
    /// The output or the temporary file has failed, or RDB cannot hold a value.
    #[error(transparent)]
    Output(io::Error),
}

impl Export {
    /// Reads `file` once, in order, and verifies it before `out` gets the end of the RDB file.
    pub fn write<F: SnapshotSource>(
        file: F,
        options: ExportOptions,
        scratch: &mut dyn Scratch,
        out: &mut dyn Write,
    ) -> Result<Self, ExportError> {
        let mut reader = open(file).map_err(ExportError::Snapshot)?;
        let meta = reader.meta().clone();
        let mut chunks = std::iter::from_fn(|| {
            let chunk = reader.next_chunk().transpose()?;
            Some(chunk.map(Vec::from).map_err(|it| io::Error::other(BackupError::from(it))))
        });
        let exported =
            warlock_store::export(&mut chunks, options, scratch, out).map_err(|error| {
                let error = error.downcast::<BackupError>();
                let error =
                    error.or_else(|it| it.downcast::<RestoreError>().map(BackupError::from));
                error.map_or_else(ExportError::Output, ExportError::Snapshot)
            })?;
        Ok(Self { meta, exported })
    }

    /// The date up to which it has everything, in UTC.
    #[must_use]
    pub fn date(&self) -> String {
        Date(self.meta.log_time.date_micros()).to_string()
    }
}
