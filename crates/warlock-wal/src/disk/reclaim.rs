//! Frees the space of large files gradually, and keeps a reserve for a full disk.
//!
//! A file system that discards freed blocks keeps the disk busy: freeing 350 MiB at once delays the
//! syncs of the log by 250 ms. A file that is removed while open keeps its space, and is then
//! truncated step by step. If the process exits, the system frees the rest.
//!
//! Truncation would also affect other users of the file: a backup made of hard links, or a program
//! that is copying it. Open handles cannot be listed, so each file is watched from its creation for
//! any open, even by this process. A file that was opened, or has another link, is never truncated.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::disk::anchored::AnchoredPath;
use crate::disk::btrfs;
use crate::layout::TEMPORARY_SUFFIX;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::io::Errno;

/// Bytes given back in one step.
const STEP_BYTES: u64 = 1024 * 1024;

/// Up to which length a file is freed at once, in bytes.
const SMALL_BYTES: u64 = 8 * STEP_BYTES;

/// Files that are watched at a time, as each is kept open; the space of others is freed at once.
const PRESENT_MAX: usize = 32;

/// Tracks the files that are safe to truncate, and the directory's reserve of space.
#[derive(Debug, Default)]
pub(crate) struct Reclaimer {
    /// Where space is set aside; nowhere for a file outside a data directory.
    place: Option<AnchoredPath>,
    reserve: Option<File>,
    /// Bytes that temporary files must find room for.
    kept: u64,
    /// Says which files were opened.
    signs: Option<OwnedFd>,
    present: Vec<Untouched>,
    removed: Vec<Untouched>,
}

/// A file that was created by this process, and has not been opened since.
#[derive(Debug)]
struct Untouched {
    file: File,
    watch: i32,
}

impl Untouched {
    fn has_name(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() > 0)
    }

    /// Frees one step of the file's space. Returns whether there is more to free.
    fn shrink(&self) -> bool {
        let shorter = length(&self.file).saturating_sub(STEP_BYTES);
        // If this fails, the system frees the rest of it at once.
        !self.has_name() && self.file.set_len(shorter).is_ok() && shorter > 0
    }
}

impl Reclaimer {
    /// Adopts the reserve that an earlier process left in the file at `place`, if any.
    pub(crate) fn new(place: AnchoredPath) -> Self {
        let reserve = OpenOptions::new().write(true).open(&place).ok();
        Self { place: Some(place), reserve, ..Self::default() }
    }

    /// Watches a file that was just created at `path`. If that fails, it will be freed at once.
    pub(crate) fn watch(&mut self, file: &File, path: &Path) {
        self.heed_signs();
        // Others took the place of some.
        self.present.retain(Untouched::has_name);
        if self.present.len() >= PRESENT_MAX {
            return;
        }
        let untouched = self.untouched(file, path);
        self.present.extend(untouched.ok());
    }

    fn untouched(&mut self, file: &File, path: &Path) -> io::Result<Untouched> {
        let flags = WatchFlags::OPEN | WatchFlags::ONESHOT;
        let watch = inotify::add_watch(self.signs()?, path, flags)?;
        Ok(Untouched { file: file.try_clone()?, watch })
    }

    /// What says which files were opened.
    pub(crate) fn signs(&mut self) -> io::Result<&OwnedFd> {
        let signs = match self.signs.take() {
            Some(signs) => signs,
            None => inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?,
        };
        Ok(self.signs.insert(signs))
    }

    /// Takes over the file with this inode, which was just removed, if it is large. If it still has
    /// a name, it is closed: on NFS, an open file always has one.
    pub(crate) fn note_removed(&mut self, inode: u64) {
        self.heed_signs();
        let is_it = |it: &mut Untouched| it.file.metadata().is_ok_and(|it| it.ino() == inode);
        let removed = self.present.extract_if(.., is_it).filter(|it| !it.has_name());
        self.removed.extend(removed.filter(|it| length(&it.file) > SMALL_BYTES));
    }

    /// Makes one file a step shorter; says whether there was any.
    pub(crate) fn step(&mut self) -> bool {
        self.heed_signs();
        let Some(file) = self.removed.last() else { return false };
        if !file.shrink() {
            self.removed.pop();
        }
        true
    }

    /// Frees all removed files or, if there are none, only about `bytes` of the reserve, so that
    /// other writers get none of it. Returns whether there was anything to free.
    pub(crate) fn make_room(&mut self, bytes: u64) -> bool {
        if !core::mem::take(&mut self.removed).is_empty() {
            return true;
        }
        let Some(reserve) = &self.reserve else { return false };
        let length = length(reserve);
        let is_freed =
            length > 0 && reserve.set_len(length.saturating_sub(bytes.max(STEP_BYTES))).is_ok();
        if is_freed && btrfs::is_btrfs(reserve) {
            // Until its next commit, Btrfs would refuse each retry, and the whole reserve would go.
            let _ = rustix::fs::syncfs(reserve);
        }
        is_freed
    }

    /// Whether a file may take so many bytes beside temporary ones.
    pub(crate) fn leaves_room(&mut self, bytes: u64) -> io::Result<bool> {
        let Some(reserve) = self.reserve.as_ref().filter(|_| self.kept > 0) else {
            return Ok(true);
        };
        let removed: u64 = self.removed.iter().map(|file| length(&file.file)).sum();
        let there_is = free_bytes(reserve)? + length(reserve) + removed + self.temporary_bytes()?;
        let is_left = there_is >= bytes.saturating_add(self.kept);
        // What is written to it may be in the next temporary file too.
        self.kept += if is_left { bytes } else { 0 };
        Ok(is_left)
    }

    /// What temporary files have already.
    fn temporary_bytes(&self) -> io::Result<u64> {
        let mut bytes = 0;
        let Some(directory) = self.place.as_deref().and_then(Path::parent) else { return Ok(0) };
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().as_bytes().ends_with(TEMPORARY_SUFFIX.as_bytes()) {
                // Another thread may give it its name or remove it.
                bytes += entry.metadata().map_or(0, |metadata| metadata.len());
            }
        }
        Ok(bytes)
    }

    /// Sets space aside, as [`Disk::reserve`](crate::Disk::reserve) says.
    pub(crate) fn reserve(&mut self, length: u64, kept: u64) -> io::Result<u64> {
        let Some(place) = &self.place else { return Ok(0) };
        self.kept = kept;
        let file = match self.reserve.take() {
            Some(file) => file,
            None => OpenOptions::new().create(true).truncate(false).write(true).open(place)?,
        };
        let file = self.reserve.insert(file);
        let present = file.metadata()?.len();
        if length <= present {
            file.set_len(length)?;
            return Ok(length);
        }
        match fallocate(&*file, FallocateFlags::empty(), present, length - present) {
            Ok(()) => Ok(length),
            Err(Errno::NOSPC | Errno::DQUOT) => {
                // A part of it may have been found.
                file.set_len(present)?;
                let some = free_bytes(file)?.min(length - present);
                let is_found =
                    some > 0 && fallocate(&*file, FallocateFlags::empty(), present, some).is_ok();
                let found = if is_found { present + some } else { present };
                file.set_len(found)?;
                Ok(found)
            }
            // Such a file system keeps nothing back, but it says what is there.
            Err(Errno::OPNOTSUPP) => Ok(length.min(free_bytes(file)?)),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Lets go of files that were opened.
    fn heed_signs(&mut self) {
        let Some(signs) = &self.signs else { return };
        let mut buffer = [MaybeUninit::uninit(); 1024];
        let mut signs = inotify::Reader::new(signs, &mut buffer);
        while let Ok(sign) = signs.next() {
            let (opened, is_any) = (sign.wd(), sign.events().contains(ReadFlags::QUEUE_OVERFLOW));
            let is_untouched = |file: &Untouched| file.watch != opened && !is_any;
            self.present.retain(is_untouched);
            self.removed.retain(is_untouched);
        }
    }
}

/// The length of `file`, or 0 if it cannot be found.
fn length(file: &File) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

/// The free bytes of the file system that holds `file`.
pub(crate) fn free_bytes(file: &File) -> io::Result<u64> {
    let space = fstatvfs(file)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_takes_no_more_open_files() {
        let directory = tempfile::tempdir().unwrap();
        let mut freeing = Reclaimer::default();
        for number in 0..2 * PRESENT_MAX {
            let path = directory.path().join(number.to_string());
            freeing.watch(&File::create(&path).unwrap(), &path);
        }
        assert_eq!(freeing.present.len(), PRESENT_MAX);
    }
}
