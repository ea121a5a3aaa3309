//! The [`Disk`] trait: one flat directory of files, with explicit durability.

pub(crate) mod anchored;
pub(crate) mod block;
mod btrfs;
#[cfg(feature = "faulty-disk")]
pub(crate) mod faulty;
pub(crate) mod fs;
mod page_writer;
pub(crate) mod read_only;
mod reclaim;
pub(crate) mod unreadable;
pub(crate) mod zeros;

use std::fmt::Debug;
use std::io::{self, IoSlice};

/// A directory on a disk. Clones are handles of the same directory for other threads.
///
/// Nothing that is done to a file or to the directory is durable before
/// [`sync_data`](DiskFile::sync_data) or [`sync_directory`](Self::sync_directory) returned success.
pub trait Disk: Clone + Debug + Send + Sync + 'static {
    /// An open file of this disk.
    type File: DiskFile;

    /// Creates an empty file, in the place of an old one of that name.
    fn create(&self, name: &str) -> io::Result<Self::File>;

    /// Opens a file for reading and writing. Fails with `NotFound` if there is none.
    fn open(&self, name: &str) -> io::Result<Self::File>;

    /// Like [`open`](Self::open), for reading without read-ahead, which would delay other writes.
    fn open_for_parts(&self, name: &str) -> io::Result<Self::File>;

    /// Gives a file another name, in the place of an old file of that name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Fails with `NotFound` if there is none.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// The names of all files, in ascending order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Sets the reserve to `length` bytes, or to what is free, and returns its size: a full disk is
    /// no error. Writes to this directory use it up once the disk is full. From now on
    /// [`DiskFile::allocate`] leaves room for a temporary file of `kept` bytes.
    fn reserve(&self, length: u64, kept: u64) -> io::Result<u64>;

    /// Bytes that are free beside the reserve.
    fn spare_bytes(&self) -> io::Result<u64>;

    /// Makes all creations, renames and removals durable. After an error, their state is unknown.
    fn sync_directory(&self) -> io::Result<()>;

    /// Makes all writes durable, even on a handle without syncs. After an error that is unknown.
    fn sync_all(&self) -> io::Result<()>;
}

/// An open file.
pub trait DiskFile: Debug + Send + 'static {
    /// Length in bytes.
    fn length(&self) -> io::Result<u64>;

    /// Extends the file to `length` bytes with zeros, or fails with `StorageFull`. If it
    /// `makes_room`, other files will go because of it, so it may use the [`Disk::reserve`].
    fn allocate(&self, length: u64, makes_room: bool) -> io::Result<()>;

    /// Writes all `parts` from `offset` on, and consumes them. After an error, any may be written.
    fn write_at(&self, parts: &mut [IoSlice<'_>], offset: u64) -> io::Result<()>;

    /// Like [`write_at`](Self::write_at), for whole [pages](crate::limits::PAGE_BYTES) that are
    /// seldom read. They may bypass the cache, which saves processor time and shortens the sync.
    fn write_pages_at(&self, parts: &mut [IoSlice<'_>], offset: u64) -> io::Result<()>;

    /// Reads from `offset` on until `buffer` is full or the file ends; returns how many bytes.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Makes content and length durable.
    ///
    /// # Errors
    /// Content is then unknown, and a retry proves nothing: the kernel marks failed pages clean.
    /// `NotFound` if the file was removed, because no restart would find its content.
    fn sync_data(&self) -> io::Result<()>;

    /// Forgets cached content, as far as it is written, so that reads show what the disk holds.
    fn drop_cache(&self) -> io::Result<()>;
}

/// What syncing a file without a name reports.
pub(crate) fn removed() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "somebody has removed the file")
}
