//! The data directory of the machine's node.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;
use std::{fs, io};

use warlock_errors::ErrorCode;
use warlock_settings::files::Content;

use super::{Account, not_written};
use crate::output::failure::Failure;

/// What a data directory holds. It is not [`Content::Unreadable`].
pub(crate) fn content(path: &Path) -> Result<Content, Failure> {
    let content = Content::of(path);
    let Content::Unreadable(why) = content else { return Ok(content) };
    let message = format!("cannot use the data directory {}: {why}", path.display());
    Err(Failure::new(ErrorCode::DataDirUnusable, message))
}

/// Gives a directory that root has made, with all in it, to the user of the node.
pub(crate) fn hand_over(path: &Path, account: Account) -> Result<(), Failure> {
    fn give(path: &Path, account: Account) -> io::Result<()> {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            match entry.file_type()?.is_dir() {
                _ if entry.file_name() == "lost+found" => {}
                true => give(&entry.path(), account)?,
                false => lchown(entry.path(), Some(account.user), Some(account.group))?,
            }
        }
        // Last, so that the next run finishes the work of an interrupted one.
        std::os::unix::fs::chown(path, Some(account.user), Some(account.group))
    }
    let is_given = fs::metadata(path).is_ok_and(|it| it.uid() == account.user);
    if is_given { Ok(()) } else { give(path, account).map_err(|it| not_written(path, &it)) }
}
