//! Whether the engine's directory has data, and how that is removed or set aside.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use warlock_wal::AnchoredPath;

use super::list::{CURRENT, List};

/// Says that all other files may go, in any order.
pub(super) const OBSOLETE: &str = "obsolete";

/// The directory for the files of the last damaged engine. It is inside the engine's, which may be
/// a mount point.
const DAMAGED: &str = "damaged";

/// In that: why they are there. It is written when all of them are.
const REASON: &str = "reason";

/// The list of the files at `path`, if there is an engine; an error if that list is damaged.
pub(super) fn list(path: &Path) -> io::Result<Option<List>> {
    if path.join(OBSOLETE).exists() {
        remove(path)?;
    }
    // lsm-tree starts empty where `current` is missing.
    let has_files = |name| fs::read_dir(path.join(name)).is_ok_and(|mut all| all.next().is_some());
    let exists = has_files("tables") || has_files("blobs") || path.join(CURRENT).try_exists()?;
    exists.then(|| List::read(path)).transpose()
}

/// Moves the files into a directory, which it returns, in the place of those that were set aside
/// before. Whenever the process ends, the engine is whole, empty or found to be damaged.
pub(super) fn set_aside(path: &AnchoredPath, reason: &io::Error) -> io::Result<AnchoredPath> {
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
/// link. Whenever the process ends, the engine is whole or [`list`] goes on with this.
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
