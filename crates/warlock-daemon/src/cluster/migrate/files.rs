//! What a migration leaves in a data directory: the old files, and the address to join.

use std::fs::{self, DirBuilder, File};
use std::io::{self};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use warlock_runtime::process::files::replace;
use warlock_wal::JOIN_FILE;
use warlock_wal::{AnchoredPath, FsDisk, IDENTITY_FILE};

use super::Unfit;
use crate::cluster::join_file::PLACEHOLDER;
use crate::first_release;

/// The subdirectory with the old files. If it exists already, the name gets a number.
const KEPT_DIRECTORY: &str = "pre-migration";
/// Links the files of the first release into a subdirectory, durably, and returns its path. The
/// subdirectory gets its name only when it is complete.
pub(super) fn keep_old_files(disk: &FsDisk) -> Result<AnchoredPath, Unfit> {
    let directory = disk.path();
    let names = first_release::file_names(directory).map_err(Unfit::Unreadable)?;
    let identity = |directory: &Path| fs::read(directory.join(IDENTITY_FILE)).ok();
    let mut kept = directory.join(KEPT_DIRECTORY);
    for number in 2.. {
        if fs::symlink_metadata(&kept).is_err() {
            break;
        }
        // An interrupted migration has kept these very files.
        if identity(&kept) == identity(directory) && names.iter().all(|it| kept.join(it).exists()) {
            return Ok(kept);
        }
        kept = directory.join(format!("{KEPT_DIRECTORY}-{number}"));
    }
    let partial = directory.join(format!("{KEPT_DIRECTORY}.partial"));
    let keep = || {
        if partial.exists() {
            fs::remove_dir_all(&partial)?;
        }
        DirBuilder::new().mode(0o700).create(&partial)?;
        for name in &names {
            let (from, to) = (directory.join(name), partial.join(name));
            // Not every file system has hard links.
            fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop))?;
            sync(&to)?;
        }
        sync(&partial)?;
        fs::rename(&partial, &kept).and_then(|()| sync(directory))
    };
    keep()
        .map_err(|error| Unfit::Io(format!("keep the old files in {}", kept.display()), error))?;
    Ok(kept)
}

/// Moves the old files aside and records `address` as the node to join. Returns where they are.
pub(super) fn leave_for(disk: &FsDisk, address: &str) -> Result<AnchoredPath, Unfit> {
    let directory = disk.path();
    let kept = keep_old_files(disk)?;
    let names = first_release::file_names(directory).map_err(Unfit::Unreadable)?;
    let leave = || {
        replace(&directory.join(JOIN_FILE), format!("{address}\n").as_bytes(), 0o644)?;
        for name in names.iter().filter(|name| *name != IDENTITY_FILE) {
            fs::remove_file(directory.join(name))?;
        }
        // The identity goes last: it marks the directory as old.
        sync(directory)
            .and_then(|()| replace(&directory.join(IDENTITY_FILE), PLACEHOLDER.as_bytes(), 0o644))
    };
    leave().map_err(|error| Unfit::Io("move the old files".to_owned(), error))?;
    Ok(kept)
}

/// Whether a migration has completed in `directory`, which is not one of the first release.
pub(super) fn was_migrated(directory: &Path) -> bool {
    directory.join(KEPT_DIRECTORY).is_dir()
        && [IDENTITY_FILE, JOIN_FILE].iter().any(|name| directory.join(name).exists())
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
