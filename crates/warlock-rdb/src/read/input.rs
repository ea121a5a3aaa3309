//! Lengths and strings, the primitives of the format.

use std::io::{self, BufRead};

use crc::{Digest, Table};

use super::{Mode, lzf};
use crate::Error;
use crate::format::{CHECKSUM, LENGTH_32, LENGTH_64};
use crate::limits::{LZF_EXPANSION_MAX, STRING_LENGTH_MAX};

pub(super) struct Input<'a> {
    bytes: &'a mut dyn BufRead,
    mode: Mode<'a>,
    /// The checksum of the bytes read so far, in a file.
    digest: Option<Digest<'static, u64, Table<16>>>,
    has_skipped: bool,
    /// While it is present, it gets every byte that is read.
    pub(super) copy: Option<Vec<u8>>,
}

/// The prefix of a string.
enum Length {
    Plain(u64),
    /// The string is stored as an integer, or compressed.
    Special(u8),
}

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a mut dyn BufRead, mode: Mode<'a>) -> Self {
        Self { bytes, mode, digest: None, has_skipped: false, copy: None }
    }

    pub(super) fn with_checksum(self) -> Self {
        Self { digest: Some(CHECKSUM.digest()), ..self }
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut array = [0; N];
        self.bytes.read_exact(&mut array)?;
        self.digest.iter_mut().for_each(|digest| digest.update(&array));
        self.copy.iter_mut().for_each(|copy| copy.extend_from_slice(&array));
        Ok(array)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(|[byte]| byte)
    }

    pub(super) fn time_ms(&mut self) -> Result<u64, Error> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads a number that is encoded like a length.
    pub(super) fn number(&mut self) -> Result<u64, Error> {
        match self.length()? {
            Length::Plain(number) => Ok(number),
            Length::Special(_) => Err(Error::Damaged("a string is in the place of a number")),
        }
    }

    /// Reads a string and charges it. One that is [skipped](Self::has_skipped) is returned empty.
    pub(super) fn string(&mut self) -> Result<Vec<u8>, Error> {
        let digits = |number: i32| number.to_string().into_bytes();
        let string = match self.length()? {
            Length::Plain(length) => self.take(length)?,
            Length::Special(0) => digits(i8::from_le_bytes(self.array()?).into()),
            Length::Special(1) => digits(i16::from_le_bytes(self.array()?).into()),
            Length::Special(2) => digits(i32::from_le_bytes(self.array()?)),
            Length::Special(3) => return self.compressed_string(),
            Length::Special(_) => return Err(Error::Damaged("a string has an unknown form")),
        };
        self.mode.charge(string.len()).map(|()| string)
    }

    /// Reads a count, and that many strings.
    pub(super) fn strings(&mut self) -> Result<Vec<Vec<u8>>, Error> {
        (0..self.number()?).map(|_| self.string()).collect()
    }

    /// Reads the key that starts a record.
    pub(super) fn key(&mut self) -> Result<Vec<u8>, Error> {
        self.has_skipped = false;
        self.string()
    }

    /// Charges a string of `length` bytes that the caller will build. `None` if it is skipped.
    pub(super) fn admit_expansion(&mut self, length: u64) -> Result<Option<usize>, Error> {
        self.mode.require(length <= STRING_LENGTH_MAX, "a string is too long")?;
        let length = usize::try_from(length).ok().filter(|_| !self.skips(length));
        length.map(|length| self.mode.charge(length).map(|()| length)).transpose()
    }

    pub(super) fn skip(&mut self, length: u64) -> Result<(), Error> {
        self.consume(length, |_| {})
    }

    pub(super) fn skip_numbers(&mut self, count: u8) -> Result<(), Error> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    /// Reads the checksum that ends a file. It is zero with `rdbchecksum no`.
    pub(super) fn verify_checksum(mut self) -> Result<(), Error> {
        let computed = self.digest.take().map(|digest| digest.finalize());
        let stored = u64::from_le_bytes(self.array()?);
        match stored == 0 || Some(stored) == computed {
            true => Ok(()),
            false => Err(Error::Damaged("its checksum is wrong")),
        }
    }

    pub(super) fn is_at_end(&mut self) -> Result<bool, Error> {
        Ok(self.bytes.fill_buf()?.is_empty())
    }

    /// Whether lenient mode has skipped an oversized string since the start of the last key.
    pub(super) const fn has_skipped(&self) -> bool {
        self.has_skipped
    }

    pub(super) const fn mode(&self) -> Mode<'a> {
        self.mode
    }

    fn length(&mut self) -> Result<Length, Error> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(match first {
            0x00..=0x3f => Length::Plain(low.into()),
            0x40..=0x7f => Length::Plain(u16::from_be_bytes([low, self.byte()?]).into()),
            LENGTH_32 => Length::Plain(u32::from_be_bytes(self.array()?).into()),
            LENGTH_64 => Length::Plain(u64::from_be_bytes(self.array()?)),
            0xc0.. => Length::Special(low),
            _ => return Err(Error::Damaged("a length has an unknown form")),
        })
    }

    /// Reads an LZF string, which is charged before it is expanded.
    fn compressed_string(&mut self) -> Result<Vec<u8>, Error> {
        const INVALID: Error = Error::Damaged("a string cannot be decompressed");
        let (compressed_length, length) = (self.number()?, self.number()?);
        let compressed = self.take(compressed_length)?;
        self.mode.require(length <= STRING_LENGTH_MAX, "a string is too long")?;
        if self.skips(length.max(compressed_length)) {
            return Ok(Vec::new());
        }
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length > compressed.len().saturating_mul(LZF_EXPANSION_MAX) {
            return Err(INVALID);
        }
        self.mode.charge(length)?;
        lzf::decompress(&compressed, length).ok_or(INVALID)
    }

    fn take(&mut self, length: u64) -> Result<Vec<u8>, Error> {
        let mut taken = Vec::new();
        match self.skips(length) {
            true => self.skip(length)?,
            false => self.consume(length, |bytes| taken.extend_from_slice(bytes))?,
        }
        Ok(taken)
    }

    /// Decides whether a string of `length` bytes is skipped, and records that.
    fn skips(&mut self, length: u64) -> bool {
        let skips = length > STRING_LENGTH_MAX && !self.mode.is_strict();
        self.has_skipped |= skips;
        skips
    }

    /// Passes the next `length` bytes to `each`, in the chunks in which they arrive.
    fn consume(&mut self, mut length: u64, mut each: impl FnMut(&[u8])) -> Result<(), Error> {
        while length > 0 {
            let buffered = self.bytes.fill_buf()?;
            let count = buffered.len().min(usize::try_from(length).unwrap_or(usize::MAX));
            if count == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            self.digest.iter_mut().for_each(|digest| digest.update(&buffered[..count]));
            self.copy.iter_mut().for_each(|copy| copy.extend_from_slice(&buffered[..count]));
            each(&buffered[..count]);
            self.bytes.consume(count);
            length -= count as u64;
        }
        Ok(())
    }
}
