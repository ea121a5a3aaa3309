//! A backup file that gets its name only when it is complete.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use warlock_errors::ErrorCode;

use crate::output::failure::Failure;

/// The file `TARGET.partial`. If a killed process leaves one behind, the next backup overwrites it.
pub(super) struct PartialFile {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl PartialFile {
    pub(super) fn create(target: &Path, overwrite: bool) -> Result<Self, Failure> {
        let Some(name) = target.file_name().filter(|_| !target.is_dir()) else {
            let error = io::Error::other("it is a directory: name a file");
            return Err(unwritten(target, &error));
        };
        if target.exists() && !overwrite {
            return Err(exists(target));
        }
        let mut name = name.to_owned();
        name.push(".partial");
        let path = target.with_file_name(name);
        let file = claim(&path).map_err(|error| unwritten(target, &error))?;
        Ok(Self { file, path, target: target.to_owned() })
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<(), Failure> {
        (&self.file).write_all(bytes).map_err(|error| unwritten(&self.target, &error))
    }

    /// Makes the contents durable, and returns the temporary path.
    pub(super) fn sync(&self) -> Result<&Path, Failure> {
        self.file.sync_all().map(|()| &*self.path).map_err(|error| unwritten(&self.target, &error))
    }

    /// Gives the file its name, durably.
    pub(super) fn finish(self, overwrite: bool) -> Result<(), Failure> {
        let named = match overwrite {
            true => fs::rename(&self.path, &self.target),
            // Unlike a rename, a link does not replace a file that was created meanwhile.
            false => fs::hard_link(&self.path, &self.target),
        };
        match named {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                return Err(exists(&self.target));
            }
            // Not every file system has links.
            Err(_) if !self.target.exists() => fs::rename(&self.path, &self.target),
            other => other,
        }
        .and_then(|()| {
            let directory = self.target.parent().filter(|path| !path.as_os_str().is_empty());
            File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
        })
        .map_err(|error| unwritten(&self.target, &error))
    }
}

/// Opens an empty file that no other process writes.
fn claim(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    // The backup contains client data, so only its owner may read it.
    options.create(true).truncate(false).write(true).mode(0o600);
    loop {
        let file = options.open(path)?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                return Err(io::Error::other("another backup is being written there"));
            }
            // Not every file system has locks.
            Err(TryLockError::Error(_)) | Ok(()) => {}
        }
        // The previous holder of the lock may just have renamed the file.
        if is_named(&file, path) {
            file.set_len(0)?;
            return Ok(file);
        }
    }
}

/// Whether `path` is the name of an open file.
fn is_named(file: &File, path: &Path) -> bool {
    let inode = |metadata: io::Result<fs::Metadata>| metadata.ok().map(|it| (it.dev(), it.ino()));
    inode(fs::metadata(path)).is_some_and(|named| Some(named) == inode(file.metadata()))
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // The file either has its final name too, or is incomplete.
        if is_named(&self.file, &self.path) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn exists(file: &Path) -> Failure {
    Failure::new(ErrorCode::FileExists, format!("{} already exists", file.display()))
}

fn unwritten(file: &Path, error: &io::Error) -> Failure {
    Failure::new(ErrorCode::FileNotWritable, format!("cannot write {}: {error}", file.display()))
}
