//! Holds one value until its key and its counts are known.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;

use warlock_data::base::limits::EXPORT_HELD_LENGTH;
use warlock_data::value::packed;

use super::malformed;

/// Bytes that a cursor reads at a time, unless an element is longer.
const READ_LENGTH: usize = 16 * 1024;

/// A temporary file. It is used only for values that exceed [`EXPORT_HELD_LENGTH`].
pub trait Scratch: Read + Write + Seek {}

impl<F: Read + Write + Seek> Scratch for F {}

/// A sequence of bytes whose end is in memory, and the rest in a file.
pub(super) struct Spool<'a> {
    file: &'a mut dyn Scratch,
    /// Bytes in the file.
    stored: u64,
    tail: Vec<u8>,
}

impl<'a> Spool<'a> {
    pub(super) fn new(file: &'a mut dyn Scratch) -> Self {
        Self { file, stored: 0, tail: Vec::new() }
    }

    pub(super) fn clear(&mut self) {
        self.stored = 0;
        self.tail.clear();
    }

    /// Appends bytes in memory, however many are there.
    pub(super) fn hold(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// Moves the bytes in memory to the file, if they are many.
    pub(super) fn spill(&mut self) -> io::Result<()> {
        if self.tail.len() >= EXPORT_HELD_LENGTH {
            let sought = self.file.seek(SeekFrom::Start(self.stored));
            sought.and_then(|_| self.file.write_all(&self.tail)).map_err(unusable)?;
            self.stored += self.tail.len() as u64;
            self.tail.clear();
        }
        Ok(())
    }

    /// Passes the bytes of `range` to `take`, piece by piece.
    pub(super) fn copy(
        &mut self,
        mut range: Range<u64>,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut piece = Vec::new();
        while !range.is_empty() {
            piece.clear();
            self.read(&mut range, READ_LENGTH, &mut piece)?;
            take(&piece)?;
        }
        Ok(())
    }

    pub(super) fn length(&self) -> u64 {
        self.stored + self.tail.len() as u64
    }

    /// Moves at least one and at most `most` bytes from the front of `range` to the end of `out`.
    fn read(&mut self, range: &mut Range<u64>, most: usize, out: &mut Vec<u8>) -> io::Result<()> {
        let small = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let (before, length) = (out.len(), most.min(small(range.end - range.start)));
        match range.start.checked_sub(self.stored) {
            Some(start) => out.extend_from_slice(&self.tail[small(start)..][..length]),
            None => {
                out.resize(before + length.min(small(self.stored - range.start)), 0);
                let sought = self.file.seek(SeekFrom::Start(range.start));
                sought.and_then(|_| self.file.read_exact(&mut out[before..])).map_err(unusable)?;
            }
        }
        range.start += (out.len() - before) as u64;
        Ok(())
    }
}

impl Write for Spool<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.spill()?;
        let taken = bytes.len().min(EXPORT_HELD_LENGTH);
        self.hold(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The [packed] elements of one tree in a spool.
#[derive(Clone, Default)]
pub(super) struct Run {
    pub(super) range: Range<u64>,
    pub(super) count: u64,
    /// Of the elements, without their lengths.
    pub(super) bytes: u64,
}

impl Run {
    pub(super) fn cursor(&self) -> Cursor {
        Cursor { unread: self.range.clone(), buffer: Vec::new(), start: 0 }
    }

    /// Passes each element to `take`.
    pub(super) fn each(
        &self,
        spool: &mut Spool<'_>,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut cursor = self.cursor();
        while let Some(element) = cursor.next_with(&[], spool)? {
            take(element)?;
        }
        Ok(())
    }
}

/// A position in a [`Run`].
#[derive(Clone)]
pub(super) struct Cursor {
    unread: Range<u64>,
    buffer: Vec<u8>,
    /// Where the next element begins in the buffer.
    start: usize,
}

impl Cursor {
    /// Takes the next element if it begins with `prefix`, and returns the rest of it.
    pub(super) fn next_with(
        &mut self,
        prefix: &[u8],
        spool: &mut Spool<'_>,
    ) -> io::Result<Option<&[u8]>> {
        while packed::element(&self.buffer[self.start..]).is_none() && !self.unread.is_empty() {
            self.buffer.drain(..std::mem::take(&mut self.start));
            spool.read(&mut self.unread, READ_LENGTH.max(self.buffer.len()), &mut self.buffer)?;
        }
        let Some((element, behind)) = packed::element(&self.buffer[self.start..]) else {
            return Ok(None);
        };
        let rest = element.strip_prefix(prefix);
        if rest.is_some() {
            self.start = self.buffer.len() - behind.len();
        }
        Ok(rest)
    }

    /// How many of the next elements begin with `prefix`.
    pub(super) fn count_with(&self, prefix: &[u8], spool: &mut Spool<'_>) -> io::Result<u64> {
        let (mut ahead, mut count) = (self.clone(), 0);
        while ahead.next_with(prefix, spool)?.is_some() {
            count += 1;
        }
        Ok(count)
    }

    /// Fails unless all elements have been taken.
    pub(super) fn end(&self) -> io::Result<()> {
        let is_over = self.unread.is_empty() && self.start == self.buffer.len();
        if is_over { Ok(()) } else { Err(malformed("elements that belong to nothing")) }
    }
}

fn unusable(error: io::Error) -> io::Error {
    io::Error::other(format!("the temporary file for a large value fails: {error}"))
}
