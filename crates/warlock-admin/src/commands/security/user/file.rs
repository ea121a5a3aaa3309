//! The credentials file of a new user. It is written before the user exists, so that a repeated
//! command finds the password in it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use warlock_client::Credentials;
use warlock_errors::ErrorCode;

use crate::cluster::login::unusable;
use crate::commands::security::cert::certificates;
use crate::output::failure::Failure;

/// The credentials of `user` that an earlier run may have left. Any other file is an error.
pub(super) fn read(path: &Path, user: &str) -> Result<Option<Credentials>, Failure> {
    if path.symlink_metadata().is_err() {
        return Ok(None);
    }
    // Reading a pipe or a terminal would block.
    let found = path.is_file().then(|| Credentials::read(path).ok()).flatten();
    let found = found.filter(|it| it.user.as_deref() == Some(user) && it.password.is_some());
    found.map(Some).ok_or_else(|| exists(path, &format!("has no password of the user {user}")))
}

/// Checks that the password in a file may be given to a new user of the cluster with this CA.
pub(super) fn require_unfinished(
    path: &Path,
    found: &Credentials,
    ca: Option<&str>,
) -> Result<(), Failure> {
    let [theirs, ours] = [found.ca.as_deref(), ca].map(|it| certificates(it.unwrap_or_default()));
    if theirs != ours && !theirs.iter().any(|it| ours.contains(it)) {
        return Err(exists(path, "is for another certificate authority"));
    }
    let owners = [Some(rustix::process::geteuid().as_raw()), sudoer().map(|(user, _)| user)];
    let is_private = |it: fs::Metadata| {
        it.is_file() && it.mode().trailing_zeros() >= 6 && owners.contains(&Some(it.uid()))
    };
    match path.symlink_metadata().is_ok_and(is_private) {
        true => Ok(()),
        false => Err(exists(path, "others may know the password in it")),
    }
}

pub(super) fn create(path: &Path, credentials: &Credentials) -> Result<(), Failure> {
    create_private(path, &credentials.to_text().map_err(unusable)?)
}

/// Creates a file whole or not at all, for the user who has run the command.
pub fn create_private(path: &Path, text: &str) -> Result<(), Failure> {
    let directory = path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
    let write = || -> io::Result<()> {
        let mut draft = tempfile::Builder::new().prefix(".credentials").tempfile_in(directory)?;
        if let Some((user, group)) = sudoer() {
            // Some file systems do not let root give a file away. It then stays private to root.
            let _stays = fchown(draft.as_file(), Some(user), group);
        }
        draft.write_all(text.as_bytes())?;
        draft.as_file().sync_all()?;
        draft.persist_noclobber(path)?;
        File::open(directory).map_or(Ok(()), |it| it.sync_all())
    };
    write().map_err(|error| {
        if error.kind() == io::ErrorKind::AlreadyExists {
            return exists(path, "is not replaced");
        }
        let message = format!("cannot create {}: {}", path.display(), error.kind());
        Failure::new(ErrorCode::FileNotWritable, message)
    })
}

/// The user and the group of whoever has become root through sudo.
fn sudoer() -> Option<(u32, Option<u32>)> {
    let number = |name| std::env::var(name).ok()?.parse().ok();
    let user = number("SUDO_UID").filter(|_| rustix::process::geteuid().is_root())?;
    Some((user, number("SUDO_GID")))
}

pub(super) fn exists(path: &Path, reason: &str) -> Failure {
    Failure::new(ErrorCode::FileExists, format!("{} exists, and {reason}", path.display()))
        .advise("Nothing was changed. Name another file, or move this one away.")
}
