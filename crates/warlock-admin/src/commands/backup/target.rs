//! Decides how a backup is written. Only a regular file is ever replaced.

use std::fs::{self, File, Metadata};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, fcntl_getfl};
use warlock_errors::ErrorCode;
use warlock_terminal::secrets::keep_private;

use crate::output::failure::Failure;

/// The most symbolic links in a row that Linux follows.
const LINKS_MAX: usize = 40;

/// Where a backup goes.
pub enum Target {
    /// A regular file, which gets its name when it is complete.
    File,
    /// Standard output, a pipe, a device or an inherited descriptor.
    Stream {
        /// The stream, open for writing.
        file: File,
        /// Whether results must go to standard error instead.
        is_stdout: bool,
    },
}

impl Target {
    /// Blocks until a named pipe has a reader.
    pub fn open(path: &Path, overwrite: bool) -> Result<Self, Failure> {
        let fail = |error| unwritten(path, &error);
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned().map_err(fail)?);
        let is_stdout = path == Path::new("-")
            || (path != Path::new("/dev/null") && is_same(fs::metadata(path), stdout.metadata()));
        let file = match fs::metadata(path).map(|it| it.file_type()) {
            _ if is_stdout && is_closed(&stdout) => {
                return Err(fail(io::Error::other("standard output is closed")));
            }
            _ if is_stdout => keep_private(&stdout).map(|()| stdout).map_err(fail)?,
            Ok(kind) if kind.is_block_device() && !overwrite => return Err(exists(path)),
            Ok(kind) if !kind.is_file() && !kind.is_dir() => {
                File::options().write(true).open(path).map_err(fail)?
            }
            // As `/dev/fd/3`: the caller has opened the file, and reads it through that descriptor.
            Ok(_) if follow_links(path).map_err(fail)?.starts_with("/proc") => {
                File::options().append(true).open(path).map_err(fail)?
            }
            Ok(_) | Err(_) => return Ok(Self::File),
        };
        if file.is_terminal() {
            let failure =
                Failure::new(ErrorCode::InvalidUsage, "binary data is not written to a terminal");
            return Err(failure.advise("Name a file, or redirect the output."));
        }
        let stderr = File::from(io::stderr().as_fd().try_clone_to_owned().map_err(fail)?);
        if is_same(file.metadata(), stderr.metadata()) && !is_null(&file) {
            let message = "standard error goes to the same place, and would damage the data";
            let failure = Failure::new(ErrorCode::InvalidUsage, message);
            return Err(failure.advise("Redirect standard error elsewhere: leave out 2>&1."));
        }
        Ok(Self::Stream { file, is_stdout })
    }

    /// Whether the target is `/dev/null`, which keeps nothing.
    pub(super) fn discards(&self) -> bool {
        matches!(self, Self::Stream { file, .. } if is_null(file))
    }
}

/// The name that `path` leads to, which need not exist. Links in `/proc` are not followed: they
/// stand for open files, and not for names.
pub(super) fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..=LINKS_MAX {
        let Ok(next) = fs::read_link(&path) else { return Ok(path) };
        let directory = directory_of(&path).canonicalize()?;
        if directory.starts_with("/proc") {
            return Ok(directory.join(path.file_name().unwrap_or_default()));
        }
        path = directory.join(next);
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

/// The directory in which `path` is.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Whether both exist, and are the same file.
pub(super) fn is_same(one: io::Result<Metadata>, other: io::Result<Metadata>) -> bool {
    let inode = |metadata: io::Result<Metadata>| metadata.ok().map(|it| (it.dev(), it.ino()));
    inode(one).is_some_and(|one| Some(one) == inode(other))
}

/// Rust's runtime replaces a closed standard stream with `/dev/null`, which it opens for reading
/// too. A shell's `>/dev/null` does not.
fn is_closed(stream: &File) -> bool {
    is_null(stream) && fcntl_getfl(stream).is_ok_and(|flags| flags.contains(OFlags::RDWR))
}

fn is_null(stream: &File) -> bool {
    is_same(stream.metadata(), fs::metadata("/dev/null"))
}

pub(super) fn exists(file: &Path) -> Failure {
    Failure::new(ErrorCode::FileExists, format!("{} already exists", file.display()))
}

/// The failure to write `file`.
pub fn unwritten(file: &Path, error: &io::Error) -> Failure {
    Failure::new(ErrorCode::FileNotWritable, format!("cannot write {}: {error}", file.display()))
}
