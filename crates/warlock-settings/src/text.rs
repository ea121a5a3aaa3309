//! Reads a file of settings.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use warlock_client::text_file;

/// The longest file, in bytes. The redis.conf that Redis ships has 120,000.
pub const FILE_LENGTH_MAX: usize = 4 << 20;

/// The content of a file, with Unix line ends.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = BufReader::new(File::open(path)?);
    let head = file.fill_buf()?;
    if head.starts_with(b"REDIS0") || head.starts_with(b"VALKEY0") {
        return Err(io::Error::other("it holds data of Redis, for `warlock-admin import`"));
    }
    text_file::read_from(file, FILE_LENGTH_MAX)
}
