//! A [`Disk`] for programs that look into the data directory of a node.

use std::path::PathBuf;
use std::{fs, io};

use crate::disk::Disk;
use crate::disk::fs::FsFile;

/// A directory in which a node may be running. It is not locked, and every change fails.
#[derive(Clone, Debug)]
pub struct ReadOnlyDisk(pub PathBuf);

fn refused<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for ReadOnlyDisk {
    type File = FsFile;

    fn open(&self, name: &str) -> io::Result<FsFile> {
        FsFile::open(&self.0.join(name))
    }

    fn open_for_parts(&self, name: &str) -> io::Result<FsFile> {
        self.open(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
        fs::read_dir(&self.0)?.map(|entry| entry.map(name)).collect()
    }

    fn create(&self, _: &str) -> io::Result<FsFile> {
        refused()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        refused()
    }

    fn reserve(&self, _: u64, _: u64) -> io::Result<u64> {
        refused()
    }

    fn spare_bytes(&self) -> io::Result<u64> {
        refused()
    }

    fn sync_directory(&self) -> io::Result<()> {
        refused()
    }

    fn sync_all(&self) -> io::Result<()> {
        refused()
    }
}
