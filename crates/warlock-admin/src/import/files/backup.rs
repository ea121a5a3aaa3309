//! A Warlock backup as the source of an import. The backup is converted into an RDB file first.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, Read, Seek as _, Write as _};
use std::path::Path;

use tempfile::SpooledTempFile;
use warlock_errors::ErrorCode;
use warlock_node::{BackupError, Export, ExportError, ExportOptions};
use warlock_wal::{FsFile, is_backup};

use super::packing::Content;
use crate::import::unfit;
use crate::output::failure::Failure;

/// The keys and function libraries of a verified backup.
pub(crate) struct Converted {
    /// A temporary file in the RDB format.
    pub(crate) file: File,
    pub(crate) export: Export,
}

impl Converted {
    /// Converts the backup in a file or a pipe; `-` is the standard input.
    pub(crate) fn open(source: &str, options: ExportOptions) -> Result<Self, Failure> {
        let path = Path::new(source);
        let input: Box<dyn Read> = match source {
            "-" if !io::stdin().is_terminal() => Box::new(io::stdin()),
            _ => Box::new(
                File::open(path)
                    .map_err(|it| BackupError::Unreadable(it.to_string()))
                    .map_err(|it| invalid(path, &it))?,
            ),
        };
        let content = Content::open(path, input)?;
        if !is_backup(&content.head) {
            return Err(invalid(path, &BackupError::Foreign).advise(
                "--match takes a file from `warlock-admin backup` or `warlock-archive get`.",
            ));
        }
        Self::of(content, path, options)
    }

    /// Converts `content`, which [is a backup](is_backup).
    pub(super) fn of(
        content: Content<'_>,
        name: &Path,
        options: ExportOptions,
    ) -> Result<Self, Failure> {
        let no_room = |error: io::Error| {
            let next = "Name a directory in TMPDIR that has space for twice the backup.";
            unfit(format!("cannot convert the backup in a temporary file: {error}"), next)
        };
        let backup = match name.is_file() && !content.is_gzip() {
            true => File::open(name).map_err(no_room)?,
            false => content.keep()?,
        };
        let mut file = tempfile::tempfile().map_err(no_room)?;
        let (mut out, mut scratch) = (BufWriter::new(&mut file), SpooledTempFile::new(0));
        let export = Export::write(FsFile::from(backup), options, &mut scratch, &mut out);
        let export = export.map_err(|error| match error {
            ExportError::Snapshot(error) => invalid(name, &error),
            ExportError::Output(error) => no_room(error),
        })?;
        out.flush().map_err(no_room)?;
        drop(out);
        file.rewind().map(|()| Self { file, export }).map_err(no_room)
    }
}

/// The failure for a file that is not a usable backup.
pub(crate) fn invalid(name: &Path, error: &BackupError) -> Failure {
    let code = match error {
        BackupError::Newer(_) => ErrorCode::BackupTooNew,
        BackupError::Foreign | BackupError::Unreadable(_) => ErrorCode::NotABackup,
        BackupError::Damaged(_) | BackupError::Malformed(_) => ErrorCode::BackupDamaged,
    };
    Failure::new(code, format!("{}: {error}", name.display()))
}
