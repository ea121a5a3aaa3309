//! What lsm-tree does not check of its directory, and how that is removed.
//!
//! It starts empty where `current` is missing, and takes its list of files on trust, though a bit
//! in that decides which of two values is the newer.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use xxhash_rust::xxh3::xxh3_128;

/// Has the number of the list of files (8 bytes), its XXH3 (16), and a zero.
const CURRENT: &str = "current";

/// Says that all other files may go, in any order.
pub(super) const OBSOLETE: &str = "obsolete";

/// Whether there is any data at `path`; an error if what names it is damaged.
pub(super) fn check(path: &Path) -> io::Result<bool> {
    if path.join(OBSOLETE).exists() {
        remove(path)?;
    }
    let has_data = fs::read_dir(path.join("tables")).is_ok_and(|mut all| all.next().is_some());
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

/// Empties the directory, and removes it unless it is a mount point or a link. Whenever the process
/// ends, the engine is whole or [`check`] goes on with this.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    File::create(path.join(OBSOLETE))?;
    File::open(path)?.sync_all()?;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            _ if entry.file_name() == OBSOLETE || entry.file_name() == "lost+found" => {}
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

pub(super) fn damaged(how: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("it is damaged ({how})"))
}
