//! Writes whole pages with direct I/O, to a file that is otherwise used through the page cache.
//!
//! `O_DIRECT` is switched on the one descriptor of the file. A second descriptor could be refused
//! at the limit of open files, and opening it would keep the file from being freed gradually.
//!
//! A direct write takes less processor time than one through the cache. `O_DSYNC` would save little
//! more, and a second way to sync would need its own tests. The kernel drops the pages that a
//! direct write replaces, so reading the log for a lagging peer reads the disk.

use std::fs::File;
use std::io::{self, IoSlice};

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{Errno, pwrite, retry_on_intr};

use crate::limits::{DIRECT_BYTES_MAX, PAGE};

/// The direct writes of one file.
#[derive(Debug, Default)]
pub(crate) struct PageWriter {
    /// Has room for an aligned copy of the longest write so far.
    memory: Vec<u8>,
    mode: Mode,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Cached,
    /// The descriptor has `O_DIRECT`.
    Direct,
    /// Direct writes are not tried again for this file.
    Refused,
}

impl PageWriter {
    /// Writes `parts` at `offset` in one call; they still need a sync. After `false`, any of them
    /// may be written, and the caller must write all of them through the cache.
    pub(crate) fn write(
        &mut self,
        file: &File,
        parts: &[IoSlice<'_>],
        offset: u64,
    ) -> io::Result<bool> {
        self.write_with(file, parts, |bytes| retry_on_intr(|| pwrite(file, bytes, offset)))
    }

    /// Prepares the descriptor for reads and writes of any alignment.
    pub(crate) fn pause(&mut self, file: &File) -> io::Result<()> {
        if self.mode == Mode::Direct {
            fcntl_setfl(file, OFlags::empty())?;
            self.mode = Mode::Cached;
        }
        Ok(())
    }

    fn write_with(
        &mut self,
        file: &File,
        parts: &[IoSlice<'_>],
        write: impl FnOnce(&[u8]) -> Result<usize, Errno>,
    ) -> io::Result<bool> {
        let length = parts.iter().map(|part| part.len()).sum();
        if length > DIRECT_BYTES_MAX || !self.resume(file) {
            return Ok(false);
        }
        match write(self.aligned(parts, length)) {
            Ok(written) if written == length => return Ok(true),
            // None of these reports a failure of the medium. A full disk is left to the write
            // through the cache, which uses the reserve.
            Ok(_)
            | Err(Errno::INVAL | Errno::OPNOTSUPP | Errno::NOMEM | Errno::NOSPC | Errno::DQUOT) => {
            }
            Err(errno) => return Err(errno.into()),
        }
        self.pause(file)?;
        *self = Self { memory: Vec::new(), mode: Mode::Refused };
        Ok(false)
    }

    /// Prepares the descriptor for direct writes. Returns whether the file has them.
    fn resume(&mut self, file: &File) -> bool {
        if self.mode == Mode::Cached {
            self.mode = fcntl_setfl(file, OFlags::DIRECT).map_or(Mode::Refused, |()| Mode::Direct);
        }
        self.mode == Mode::Direct
    }

    /// Copies `parts`, which have `length` bytes, to memory that starts at a page.
    fn aligned(&mut self, parts: &[IoSlice<'_>], length: usize) -> &[u8] {
        if self.memory.len() < length + PAGE {
            self.memory = vec![0; length.next_power_of_two() + PAGE];
        }
        let first = self.memory.as_ptr().align_offset(PAGE);
        let mut end = first;
        for part in parts {
            self.memory[end..][..part.len()].copy_from_slice(part);
            end += part.len();
        }
        &self.memory[first..end]
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    const CONTENT: [u8; 2 * PAGE] = [7; 2 * PAGE];

    /// A writer that takes `file` for direct, whatever the file system of the tests has.
    fn direct(file: &File) -> PageWriter {
        let _ = fcntl_setfl(file, OFlags::DIRECT);
        PageWriter { mode: Mode::Direct, ..PageWriter::default() }
    }

    fn assert_is_refused(writer: &mut PageWriter, file: &File) {
        assert!(!rustix::fs::fcntl_getfl(file).unwrap().contains(OFlags::DIRECT));
        let again = writer.write_with(file, &[IoSlice::new(&CONTENT)], |_| panic!("tried again"));
        assert!(!again.unwrap());
    }

    #[test]
    fn parts_are_joined_in_aligned_memory_as_it_grows() {
        let file = tempfile::tempfile().unwrap();
        let mut writer = direct(&file);
        for length in [PAGE, 65 * PAGE, 2 * PAGE, DIRECT_BYTES_MAX] {
            let content: Vec<u8> = (0..=250).cycle().skip(length % 251).take(length).collect();
            let parts = [&content[..99], &[], &content[99..]].map(IoSlice::new);
            let written = writer.write_with(&file, &parts, |bytes| {
                assert!(bytes == content && bytes.as_ptr().addr().is_multiple_of(PAGE));
                Ok(bytes.len())
            });
            assert!(written.unwrap(), "{length}");
        }
    }

    #[test]
    fn a_long_write_is_left_to_the_cache_and_the_next_is_direct() {
        let file = tempfile::tempfile().unwrap();
        let (mut writer, long) = (direct(&file), vec![7; DIRECT_BYTES_MAX + PAGE]);
        assert!(!writer.write_with(&file, &[IoSlice::new(&long)], |_| panic!("long")).unwrap());
        assert!(writer.write(&file, &[IoSlice::new(&CONTENT)], 0).unwrap());
        writer.pause(&file).unwrap();
        let mut read = [0; 3];
        file.read_exact_at(&mut read, 1).unwrap();
        assert_eq!(read, [7; 3]);
    }

    #[test]
    fn a_file_without_direct_writes_is_left_to_the_cache() {
        let file = File::options().write(true).open("/dev/null").unwrap();
        let mut writer = PageWriter::default();
        assert!(!writer.write(&file, &[IoSlice::new(&CONTENT)], 0).unwrap());
        assert_is_refused(&mut writer, &file);
    }

    #[test]
    fn a_refused_or_partial_write_ends_direct_writes() {
        let refusals = [Errno::INVAL, Errno::OPNOTSUPP, Errno::NOMEM, Errno::NOSPC, Errno::DQUOT];
        for result in refusals.map(Err).into_iter().chain([Ok(0), Ok(100), Ok(PAGE)]) {
            let file = tempfile::tempfile().unwrap();
            let mut writer = direct(&file);
            let written = writer.write_with(&file, &[IoSlice::new(&CONTENT)], |_| result);
            assert!(!written.unwrap(), "{result:?}");
            assert_is_refused(&mut writer, &file);
        }
    }

    #[test]
    fn a_failure_of_the_disk_is_reported() {
        for errno in [Errno::IO, Errno::ROFS, Errno::NODATA] {
            let file = tempfile::tempfile().unwrap();
            let written =
                direct(&file).write_with(&file, &[IoSlice::new(&CONTENT)], |_| Err(errno));
            assert_eq!(written.unwrap_err().raw_os_error(), Some(errno.raw_os_error()));
        }
    }
}
