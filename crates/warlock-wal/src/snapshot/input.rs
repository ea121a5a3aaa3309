//! Opens the backup that an operator names, which may be a pipe.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;

use super::format::MAGIC;

/// Whether a file that begins with `head` claims to be a backup.
#[must_use]
pub fn is_backup(head: &[u8]) -> bool {
    head.starts_with(MAGIC)
}

/// Opens the backup at `path`, or standard input for `-`, as a file that can be read repeatedly.
/// Anything but a regular file is first copied into the file that `temporary` creates.
pub fn open_backup(path: &Path, temporary: impl FnOnce() -> io::Result<File>) -> io::Result<File> {
    let mut input = match path == Path::new("-") {
        true => File::from(io::stdin().as_fd().try_clone_to_owned()?),
        false => File::open(path)?,
    };
    if input.metadata()?.is_file() {
        return Ok(input);
    }
    if input.is_terminal() {
        return Err(io::Error::other("it is a terminal: name a file, or pipe the backup in"));
    }
    let mut head = Vec::new();
    (&input).take(MAGIC.len() as u64).read_to_end(&mut head)?;
    let copied = temporary().and_then(|mut copy| {
        copy.write_all(&head)?;
        // Other input may be endless, and its first bytes suffice to refuse it.
        if is_backup(&head) {
            io::copy(&mut input, &mut copy)?;
        }
        Ok(copy)
    });
    copied.map_err(|error| io::Error::other(format!("cannot copy it into TMPDIR: {error}")))
}
