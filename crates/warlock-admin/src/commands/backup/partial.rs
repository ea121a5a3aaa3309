//! A backup file that gets its name only when it is complete.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::target::{directory_of, exists, follow_links, is_same, unwritten};
use crate::output::failure::Failure;

/// The file `TARGET.partial`. If a killed process leaves one behind, the next backup overwrites it.
pub struct PartialFile {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl PartialFile {
    /// If `name` is a symbolic link, the target is the file that it points to.
    pub fn create(name: &Path, overwrite: bool) -> Result<Self, Failure> {
        let target = &follow_links(name).map_err(|error| unwritten(name, &error))?;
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

    /// A handle through which to write and sync the contents.
    pub fn handle(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Gives the file its name, durably.
    pub fn finish(self, overwrite: bool) -> Result<(), Failure> {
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
        .and_then(|()| File::open(directory_of(&self.target))?.sync_all())
        .map_err(|error| unwritten(&self.target, &error))
    }
}

/// Opens an empty file that no other process writes.
fn claim(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    // The backup contains client data, so only its owner may read it.
    options.create(true).truncate(false).write(true).mode(0o600);
    loop {
        if fs::symlink_metadata(path).is_ok_and(|it| !it.is_file()) {
            return Err(io::Error::other(format!("{} is in the way: remove it", path.display())));
        }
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
    is_same(fs::symlink_metadata(path), file.metadata())
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // The file either has its final name too, or is incomplete.
        if is_named(&self.file, &self.path) {
            let _ = fs::remove_file(&self.path);
        }
    }
}
