//! Protects secrets that a shell redirects into a file.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{FileType, Mode, fchmod, fstat};

/// Lets only its owner read `stream`, if that is a regular file. Call it before the secret is
/// written.
///
/// # Errors
/// If others can read the file, and its mode cannot be changed.
pub fn keep_private(stream: &impl AsFd) -> io::Result<()> {
    let Ok(file) = fstat(stream) else { return Ok(()) };
    if FileType::from_raw_mode(file.st_mode) == FileType::RegularFile && file.st_mode & 0o077 != 0 {
        fchmod(stream, Mode::RUSR | Mode::WUSR)?;
    }
    Ok(())
}
