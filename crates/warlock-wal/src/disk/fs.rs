//! A [`Disk`] on a directory of the file system.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::{
    Advice, AtFlags, FallocateFlags, FlockOperation, IFlags, StatxFlags, ioctl_getflags,
    ioctl_setflags,
};
use rustix::io::{Errno, retry_on_intr};

use crate::disk::anchored::AnchoredPath;
use crate::disk::page_writer::PageWriter;
use crate::disk::reclaim::Reclaimer;
use crate::disk::{Disk, DiskFile, btrfs, removed};
use crate::layout::{IDENTITY_FILE, LOCK_FILE, RESERVE_FILE, SET_ASIDE_PREFIX};

/// The most slices that one system call takes on every system.
const SLICES_MAX: usize = 1024;

/// A directory of a file system, locked against other processes while any handle lives.
#[derive(Clone, Debug)]
pub struct FsDisk {
    directory: Arc<Directory>,
    bytes_read: Arc<AtomicU64>,
    freeing: Arc<Mutex<Reclaimer>>,
    syncs: bool,
    frees_slowly: bool,
}

#[derive(Debug)]
struct Directory {
    path: AnchoredPath,
    handle: File,
    _lock: File,
}

/// An open file of a [`FsDisk`].
#[derive(Debug)]
pub struct FsFile {
    file: File,
    pages: Mutex<PageWriter>,
    bytes_read: Arc<AtomicU64>,
    freeing: Arc<Mutex<Reclaimer>>,
    syncs: bool,
}

impl FsDisk {
    /// Opens the directory at `path`, creating it and whatever is missing above it, and locks it.
    ///
    /// # Errors
    /// `WouldBlock` if another process has it open; otherwise what the file system reports.
    pub fn open(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        let path = &AnchoredPath::open(path)?;
        if fs::read_dir(path)?.next().is_none() {
            sync_above(path)?;
        }
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path.join(LOCK_FILE))?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK) => {
                let text = format!("{} is in use by another process", path.display());
                return Err(io::Error::new(io::ErrorKind::WouldBlock, text));
            }
            other => other?,
        }
        let directory = Directory { path: path.clone(), handle: File::open(path)?, _lock: lock };
        Ok(Self {
            directory: Arc::new(directory),
            bytes_read: Arc::default(),
            freeing: Arc::new(Mutex::new(Reclaimer::new(path.join(RESERVE_FILE)))),
            syncs: true,
            frees_slowly: false,
        })
    }

    /// The same directory, but only [`Self::free_some`] or the exit frees large removed files.
    #[must_use]
    pub fn freeing_slowly(mut self) -> Self {
        self.frees_slowly = true;
        self
    }

    /// Frees a little of the removed files, if any. Call it with pauses, for the log's sake.
    #[must_use]
    pub fn free_some(&self) -> bool {
        locked(&self.freeing).step()
    }

    /// A copy of the descriptor that watches files. Closing the last copy can block for 20 ms.
    #[must_use]
    pub fn slow_to_close(&self) -> Option<OwnedFd> {
        locked(&self.freeing).signs().and_then(OwnedFd::try_clone).ok()
    }

    /// The same directory without syncs: writes survive the process, but not the machine.
    #[must_use]
    pub fn without_sync(mut self) -> Self {
        self.syncs = false;
        self
    }

    /// The way to the directory that is locked, for all other files in it.
    #[must_use]
    pub fn path(&self) -> &AnchoredPath {
        &self.directory.path
    }

    /// Moves all files into a new subdirectory, and returns its path unless there were none. The
    /// directory itself stays, because it may be a mount point. A second call finishes an
    /// interrupted one.
    pub fn set_aside(&self) -> io::Result<Option<AnchoredPath>> {
        let named = |end: &str| format!("{SET_ASIDE_PREFIX}{end}");
        let (staged, mut names) = (self.file_path(&named("incomplete")), self.list()?);
        names.retain(|it| !it.starts_with(SET_ASIDE_PREFIX) && it != "lost+found");
        if names.is_empty() && !staged.exists() {
            return Ok(None);
        }
        // Without its identity, no node starts with the files that are left.
        names.sort_by_key(|it| it != IDENTITY_FILE);
        fs::create_dir_all(&staged)?;
        for name in names {
            fs::rename(self.file_path(&name), staged.join(&name))?;
            File::open(&staged)?.sync_all()?;
        }
        let mut paths = (1..=u32::MAX).map(|it| self.file_path(&named(&it.to_string())));
        let path = paths.find(|path| !path.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
        fs::rename(&staged, &path)?;
        self.directory.handle.sync_all().map(|()| Some(path))
    }

    /// Reverts [`Self::set_aside`], which has returned `aside`.
    pub fn take_back(&self, aside: &Path) -> io::Result<()> {
        let names = fs::read_dir(aside)?.map(|entry| entry.map(|it| it.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort_by_key(|it| it == IDENTITY_FILE);
        for name in names {
            fs::rename(aside.join(&name), self.file_path(&name.to_string_lossy()))?;
            self.directory.handle.sync_all()?;
        }
        fs::remove_dir(aside)
    }

    /// Size of the file system that the directory is on, in bytes.
    pub fn size(&self) -> io::Result<u64> {
        let space = rustix::fs::fstatvfs(&self.directory.handle)?;
        Ok(space.f_blocks.saturating_mul(space.f_frsize))
    }

    /// Bytes read from all files so far, by every handle: the progress of a recovery.
    #[must_use]
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read.load(Ordering::Relaxed)
    }

    fn opened(&self, file: File) -> FsFile {
        FsFile {
            file,
            pages: Mutex::default(),
            bytes_read: Arc::clone(&self.bytes_read),
            freeing: Arc::clone(&self.freeing),
            syncs: self.syncs,
        }
    }

    fn file_path(&self, name: &str) -> AnchoredPath {
        self.directory.path.join(name)
    }
}

impl Disk for FsDisk {
    type File = FsFile;

    fn create(&self, name: &str) -> io::Result<FsFile> {
        let mut options = OpenOptions::new();
        // What clients store and what proves membership is for nobody else.
        options.create(true).truncate(true).read(true).write(true).mode(0o600);
        let file = loop {
            match options.open(self.file_path(name)) {
                Err(error) if is_full(&error) && locked(&self.freeing).make_room(0) => {}
                other => break other?,
            }
        };
        if btrfs::has_one_copy(&self.directory.handle) {
            // A directory that is compressed refuses the flag.
            let _ = ioctl_getflags(&file).and_then(|it| ioctl_setflags(&file, it | IFlags::NOCOW));
        }
        if self.frees_slowly {
            locked(&self.freeing).watch(&file, &self.file_path(name));
        }
        Ok(self.opened(file))
    }

    fn open(&self, name: &str) -> io::Result<FsFile> {
        let file = OpenOptions::new().read(true).write(true).open(self.file_path(name))?;
        Ok(self.opened(file))
    }

    fn open_for_parts(&self, name: &str) -> io::Result<FsFile> {
        let file = OpenOptions::new().read(true).open(self.file_path(name))?;
        // A hint: without it, reading is only less kind to others.
        let _ = rustix::fs::fadvise(&file, 0, None, Advice::Random);
        Ok(self.opened(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.file_path(from), self.file_path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.file_path(name);
        let inode = fs::symlink_metadata(&path)?.ino();
        fs::remove_file(path)?;
        locked(&self.freeing).note_removed(inode);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory.path)? {
            // What is not UTF-8 is not ours.
            if let Ok(name) = entry?.file_name().into_string()
                && name != LOCK_FILE
                && name != RESERVE_FILE
            {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn reserve(&self, length: u64, kept: u64) -> io::Result<u64> {
        locked(&self.freeing).reserve(length, kept)
    }

    fn spare_bytes(&self) -> io::Result<u64> {
        crate::disk::reclaim::free_bytes(&self.directory.handle)
    }

    fn sync_directory(&self) -> io::Result<()> {
        if self.syncs { self.directory.handle.sync_all() } else { Ok(()) }
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.directory.handle)?)
    }
}

impl DiskFile for FsFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn allocate(&self, length: u64, makes_room: bool) -> io::Result<()> {
        let allocate = || rustix::fs::fallocate(&self.file, FallocateFlags::empty(), 0, length);
        if !makes_room && !locked(&self.freeing).leaves_room(length)? {
            return Err(io::ErrorKind::StorageFull.into());
        }
        match self.with_space(length, allocate) {
            // Without support by the file system the space is not reserved, but the rest holds.
            Err(Errno::OPNOTSUPP) if self.length()? < length => self.file.set_len(length),
            Err(Errno::OPNOTSUPP) => Ok(()),
            other => Ok(other?),
        }
    }

    fn write_at(&self, mut parts: &mut [IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        locked(&self.pages).pause(&self.file)?;
        // Drops leading empty slices: a call that writes nothing means a full disk.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let some = &parts[..parts.len().min(SLICES_MAX)];
            let written = self.with_space(0, || rustix::io::pwritev(&self.file, some, offset))?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            offset += written as u64;
            IoSlice::advance_slices(&mut parts, written);
        }
        Ok(())
    }

    fn write_pages_at(&self, parts: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
        // Without syncs, a direct write would be the only wait for the disk.
        if self.syncs && locked(&self.pages).write(&self.file, parts, offset)? {
            return Ok(());
        }
        self.write_at(parts, offset)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        locked(&self.pages).pause(&self.file)?;
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.bytes_read.fetch_add(filled as u64, Ordering::Relaxed);
        Ok(filled)
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.syncs {
            self.file.sync_data()?;
        }
        // Somebody may have removed it, or the whole directory, while this node runs.
        if self.names()? == 0 { Err(removed()) } else { Ok(()) }
    }

    fn drop_cache(&self) -> io::Result<()> {
        Ok(rustix::fs::fadvise(&self.file, 0, None, Advice::DontNeed)?)
    }
}

impl From<File> for FsFile {
    fn from(file: File) -> Self {
        let (pages, bytes_read, freeing) = Default::default();
        Self { file, pages, bytes_read, freeing, syncs: true }
    }
}

impl FsFile {
    /// Opens a file to be read that belongs to no data directory.
    pub fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(Self::from)
    }

    /// Runs `step`. On a full disk it retries with the space of removed files, then the reserve,
    /// and holds the lock so that no other thread takes that space.
    fn with_space<T>(&self, bytes: u64, step: impl Fn() -> Result<T, Errno>) -> Result<T, Errno> {
        let mut freeing = None;
        loop {
            match retry_on_intr(&step) {
                Err(Errno::NOSPC | Errno::DQUOT)
                    if freeing.get_or_insert_with(|| locked(&self.freeing)).make_room(bytes) => {}
                other => return other,
            }
        }
    }

    /// How many names the file has. It asks for nothing else: once somebody has seen the times of a
    /// file, Linux gives it new ones with the next write, which costs an entry in the journal.
    fn names(&self) -> io::Result<u64> {
        match rustix::fs::statx(&self.file, c"", AtFlags::EMPTY_PATH, StatxFlags::NLINK) {
            Ok(facts) => Ok(facts.stx_nlink.into()),
            Err(_) => Ok(self.file.metadata()?.nlink()),
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Nothing that holds one of these locks can panic and leave it half done.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Syncs all ancestors of a new directory, which this process or a killed one may have created.
fn sync_above(path: &Path) -> io::Result<()> {
    for above in fs::canonicalize(path)?.ancestors().skip(1) {
        match File::open(above).and_then(|above| above.sync_all()) {
            // Who may not read it has not made it, nor has anybody where directories have no sync.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            other => other?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_that_the_file_system_refuses_are_written_through_the_cache() {
        let directory = tempfile::tempdir().unwrap();
        let file = FsDisk::open(directory.path()).unwrap().create("file").unwrap();
        let content: Vec<u8> = (0..=250).cycle().take(3 * 4096).collect();
        // The second and third are misaligned, as pages are on a disk with larger blocks.
        for range in [0..4096, 4096..4196, 4196..8192, 8192..content.len()] {
            let offset = range.start as u64;
            file.write_pages_at(&mut [IoSlice::new(&content[range])], offset).unwrap();
            file.sync_data().unwrap();
        }
        assert!(fs::read(directory.path().join("file")).unwrap() == content);
    }
}
