//! What lsm-tree does not check of its directory, and how that is removed or set aside.
//!
//! It starts empty where `current` is missing, and takes its list of files on trust, though a bit
//! in that decides which of two values is the newer.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// Has the number of the list of files (8 bytes), its XXH3 (16), and a zero.
const CURRENT: &str = "current";

/// Says that all other files may go, in any order.
pub(super) const OBSOLETE: &str = "obsolete";

/// The directory for the files of the last damaged engine. It is inside the engine's, which may be
/// a mount point.
const DAMAGED: &str = "damaged";

/// In that: why they are there. It is written when all of them are.
const REASON: &str = "reason";

/// Bytes that this process has verified.
pub(super) static VERIFIED_BYTES: AtomicU64 = AtomicU64::new(0);

/// Whether there is any data at `path`; an error if what names it is damaged.
pub(super) fn check(path: &Path) -> io::Result<bool> {
    if path.join(OBSOLETE).exists() {
        remove(path)?;
    }
    let has_files = |name| fs::read_dir(path.join(name)).is_ok_and(|mut all| all.next().is_some());
    let has_data = has_files("tables") || has_files("blobs");
    if has_data && !path.join("blobs").try_exists()? {
        return Err(damaged("the directory blobs is gone"));
    }
    let current = match fs::read(path.join(CURRENT)) {
        Err(error) if error.kind() == ErrorKind::NotFound && !has_data => return Ok(false),
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let (number, rest) =
        current.split_first_chunk().ok_or_else(|| damaged("the file current is gone or cut"))?;
    let name = format!("v{}", u64::from_le_bytes(*number));
    let expected = [&xxh3_128(&fs::read(path.join(&name))?).to_le_bytes()[..], &[0]].concat();
    if rest == expected { Ok(true) } else { Err(damaged(&format!("{name} has another checksum"))) }
}

/// Compares a whole file with the XXH3 that the list of files has for it.
pub(super) fn verify(path: &Path, checksum: u128) -> io::Result<()> {
    let (mut file, mut hasher, mut buffer) = (File::open(path)?, Xxh3::new(), vec![0; 1 << 18]);
    while let length @ 1.. = file.read(&mut buffer)? {
        hasher.update(&buffer[..length]);
        VERIFIED_BYTES.fetch_add(length as u64, Ordering::Relaxed);
    }
    match hasher.digest128() == checksum {
        true => Ok(()),
        false => Err(damaged(&format!("{} has another checksum", path.display()))),
    }
}

/// Moves the files into a directory, which it returns, in the place of those that were set aside
/// before. Whenever the process ends, the engine is whole, empty or found to be damaged.
pub(super) fn set_aside(path: &Path, reason: &io::Error) -> io::Result<PathBuf> {
    let (aside, entries) = (path.join(DAMAGED), own_entries(path)?);
    if aside.join(REASON).exists() && !entries.is_empty() {
        fs::remove_dir_all(&aside)?;
    }
    fs::create_dir_all(&aside)?;
    for entry in entries {
        let target = aside.join(entry.file_name());
        // An attempt that was interrupted may have left it.
        let _ = fs::remove_dir_all(&target);
        fs::rename(entry.path(), target)?;
    }
    // A full disk must not keep the node from starting.
    let _ = fs::write(aside.join(REASON), format!("{reason}\n"));
    File::open(&aside)?.sync_all()?;
    File::open(path)?.sync_all()?;
    Ok(aside)
}

/// Empties the directory but for what was set aside, and removes it unless it is a mount point or a
/// link. Whenever the process ends, the engine is whole or [`check`] goes on with this.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    File::create(path.join(OBSOLETE))?;
    File::open(path)?.sync_all()?;
    for entry in own_entries(path)? {
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    File::open(path)?.sync_all()?;
    fs::remove_file(path.join(OBSOLETE))?;
    File::open(path)?.sync_all()?;
    let _ = fs::remove_dir(path);
    Ok(())
}

/// The files and directories of lsm-tree.
fn own_entries(path: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| {
        [OBSOLETE, DAMAGED, "lost+found"].iter().all(|it| entry.file_name() != *it)
    });
    Ok(entries)
}

pub(super) fn damaged(how: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("it is damaged ({how})"))
}
