//! What a migration leaves in a data directory: the old files, and the address to join.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use warlock_wal::{FsDisk, IDENTITY_FILE};

use super::Unfit;
use crate::first_release;
use crate::settings::{ClusterStart, Settings};

/// The subdirectory with the old files. If it exists already, the name gets a number.
const KEPT_DIRECTORY: &str = "pre-migration";
/// Holds the peer address of the migrated node until this node has joined its cluster.
const JOIN_FILE: &str = "join";
/// Stands in for the identity until the node starts. Without one, the first release would take the
/// directory for new and bootstrap an empty cluster.
const PLACEHOLDER: &str = "This directory was migrated. Start it with warlockd 0.2.0 or later.\n";

/// Links the files of the first release into a subdirectory, durably, and returns its path. The
/// subdirectory gets its name only when it is complete.
pub(super) fn keep_old_files(disk: &FsDisk) -> Result<PathBuf, Unfit> {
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
pub(super) fn leave_for(disk: &FsDisk, address: &str) -> Result<PathBuf, Unfit> {
    let directory = disk.path();
    let kept = keep_old_files(disk)?;
    let names = first_release::file_names(directory).map_err(Unfit::Unreadable)?;
    let leave = || {
        replace(directory, JOIN_FILE, &format!("{address}\n"))?;
        for name in names.iter().filter(|name| *name != IDENTITY_FILE) {
            fs::remove_file(directory.join(name))?;
        }
        // The identity goes last: it marks the directory as old.
        sync(directory).and_then(|()| replace(directory, IDENTITY_FILE, PLACEHOLDER))
    };
    leave().map_err(|error| Unfit::Io("move the old files".to_owned(), error))?;
    Ok(kept)
}

/// Gives a file this content, atomically and durably.
fn replace(directory: &Path, name: &str, content: &str) -> io::Result<()> {
    let temporary = directory.join(format!("{JOIN_FILE}.tmp"));
    let mut file = File::create(&temporary)?;
    file.write_all(content.as_bytes()).and_then(|()| file.sync_all())?;
    fs::rename(temporary, directory.join(name)).and_then(|()| sync(directory))
}

/// Makes way for the identity of a node that starts for the first time after `migrate --join`.
pub(crate) fn remove_placeholder(directory: &Path) -> io::Result<()> {
    let path = directory.join(IDENTITY_FILE);
    let is_placeholder = fs::read(&path).is_ok_and(|content| content == PLACEHOLDER.as_bytes());
    if is_placeholder { fs::remove_file(path) } else { Ok(()) }
}

/// Whether a migration has completed in `directory`, which is not one of the first release.
pub(super) fn was_migrated(directory: &Path) -> bool {
    directory.join(KEPT_DIRECTORY).is_dir()
        && [IDENTITY_FILE, JOIN_FILE].iter().any(|name| directory.join(name).exists())
}

/// The address that `warlockd migrate --join` recorded in `directory`.
pub(super) fn join_address(directory: &Path) -> Option<String> {
    Some(fs::read_to_string(directory.join(JOIN_FILE)).ok()?.trim().to_owned())
}

/// Whether the directory at `path` awaits `warlockd migrate`, or the join that follows it. The
/// settings of its node then describe the old cluster, and bootstrap no new one.
pub(crate) fn is_migrating(path: &Path) -> bool {
    first_release::is_first_release(path) || join_address(path).is_some()
}

/// Makes a node join the cluster that `warlockd migrate --join` named. Its settings file still
/// describes how the old cluster began, and following that could bootstrap a second cluster.
pub(crate) fn follow_join_file(settings: &mut Settings) {
    if let Some(address) = join_address(&settings.data_dir) {
        let observer = matches!(settings.cluster.start, ClusterStart::Join { observer: true, .. });
        settings.cluster.start = ClusterStart::Join { address: Some(address), observer };
    }
}

/// Forgets the address, once the node has joined.
pub(crate) fn remove_join_file(directory: &Path) {
    // A node that has joined ignores the file, so it does no harm if it stays.
    let _ = fs::remove_file(directory.join(JOIN_FILE));
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
