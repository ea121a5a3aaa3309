//! Keeps the files of a data directory that `recover --before` replaces, in a subdirectory that is
//! a complete data directory itself.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use warlock_runtime::backend::{lsm, redis};
use warlock_wal::{AnchoredPath, FsFile, read_lossy};

/// The start of the subdirectory's name. A number follows.
const PREFIX: &str = "pre-recovery-";

/// The file in it that says what the recovery has dropped.
pub(super) const REPORT: &str = "report.txt";

/// Files that hold no data.
const LEFT_OUT: [&str; 3] = ["lock", "reserve", REPORT];

/// A file of this many bytes is linked instead of copied. Only logs, snapshots and the tables of an
/// engine are that long, and a new cluster writes to none of them.
const LINKED_BYTES_MIN: u64 = 256 * 1024;

/// Bytes that are copied at a time.
const COPY_BYTES: usize = 256 * 1024;

/// A copy of the data directory, which is removed again unless it is [kept](Self::keep).
#[derive(Debug)]
pub(super) struct OldFiles {
    data_dir: AnchoredPath,
    staged: AnchoredPath,
}

impl OldFiles {
    /// Makes the copy. The directory must be locked, and its engine must not be open: an open
    /// engine replaces files at any time.
    pub(super) fn stage(data_dir: &AnchoredPath) -> io::Result<Self> {
        let staged = data_dir.join(format!("{PREFIX}incomplete"));
        if staged.exists() {
            fs::remove_dir_all(&staged)?;
        }
        let files = Self { data_dir: data_dir.clone(), staged };
        copy_files(data_dir, &files.staged)?;
        if lsm::path(data_dir).exists() {
            copy_tree(&lsm::path(data_dir), &lsm::path(&files.staged))?;
        }
        if redis::path(data_dir).exists() {
            copy_files(&redis::path(data_dir), &redis::path(&files.staged))?;
        }
        sync(&files.staged)?;
        Ok(files)
    }

    /// Durably gives the copy a name that no earlier one has, and returns its path.
    pub(super) fn keep(self, report: &str) -> io::Result<AnchoredPath> {
        fs::write(self.staged.join(REPORT), report)?;
        let mut paths = (1..=u32::MAX).map(|it| self.data_dir.join(format!("{PREFIX}{it}")));
        let path = paths.find(|path| !path.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
        fs::rename(&self.staged, &path)?;
        sync(&self.data_dir)?;
        Ok(path)
    }
}

impl Drop for OldFiles {
    fn drop(&mut self) {
        // The next attempt removes what this leaves.
        let _ = fs::remove_dir_all(&self.staged);
    }
}

/// The files that the latest `recover --before` has kept in this directory.
pub(super) fn latest(data_dir: &AnchoredPath) -> Option<AnchoredPath> {
    let names = fs::read_dir(data_dir).ok()?.flatten().map(|entry| entry.file_name());
    let numbers = names.filter_map(|it| it.to_str()?.strip_prefix(PREFIX)?.parse::<u32>().ok());
    Some(data_dir.join(format!("{PREFIX}{}", numbers.max()?)))
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    copy_files(from, to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() && entry.file_name() != "lost+found" {
            copy_tree(&entry.path(), &to.join(entry.file_name()))?;
        }
    }
    sync(to)
}

/// Creates the directory `to` with the regular files of `from`.
fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    fs::set_permissions(to, fs::metadata(from)?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let source = entry.path();
        let is_temporary = source.extension().is_some_and(|it| it == "tmp");
        let is_left_out = LEFT_OUT.iter().any(|name| entry.file_name() == *name);
        if is_temporary || is_left_out || !entry.file_type()?.is_file() {
            continue;
        }
        let target = to.join(entry.file_name());
        if entry.metadata()?.len() < LINKED_BYTES_MIN || fs::hard_link(&source, &target).is_err() {
            copy(&source, &target)?;
        }
        sync(&target)?;
    }
    sync(to)
}

/// Copies a file. An unreadable sector becomes a damaged one.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let (source, mut target) = (FsFile::open(from)?, File::create(to)?);
    target.set_permissions(fs::metadata(from)?.permissions())?;
    let (mut part, mut offset) = (vec![0; COPY_BYTES], 0);
    while let count @ 1.. = read_lossy(&source, &mut part, offset)? {
        target.write_all(&part[..count])?;
        offset += count as u64;
    }
    Ok(())
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
