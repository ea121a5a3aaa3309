//! The compact encodings, in which Redis keeps many small elements in one string.

use std::borrow::Cow;

use super::{Formats, Mode, parse};
use crate::Error;
use crate::format::{BackLengths, LISTPACK_HEADER, PACKED_END};

const MALFORMED: Error = Error::Damaged("packed elements are malformed");

/// A compact encoding.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Packing {
    /// Integers of one width.
    Intset,
    /// Each element is followed by its length.
    Listpack,
    /// Each element is preceded by the length of the previous one.
    Ziplist,
    /// Fields, and values with padding; before Redis 2.6.
    Zipmap,
}

/// A cursor over the elements of a string. Integers are returned in decimal.
#[derive(Clone)]
pub(super) struct Packed<'a> {
    packing: Packing,
    mode: Mode<'a>,
    rest: &'a [u8],
    /// Bytes of each integer of an intset.
    width: usize,
    /// The number of elements that an intset declares; checked in strict mode only.
    declared: Option<usize>,
    /// The number of elements read.
    position: usize,
}

impl<'a> Packed<'a> {
    /// In strict mode, validates and charges all elements before any is returned.
    pub(super) fn new(packing: Packing, bytes: &'a [u8], mode: Mode<'a>) -> Result<Self, Error> {
        let header = match packing {
            Packing::Intset => 8,
            Packing::Listpack => LISTPACK_HEADER,
            Packing::Ziplist => 10,
            Packing::Zipmap => 1,
        };
        let (header, rest) = bytes.split_at_checked(header).ok_or(MALFORMED)?;
        let width = header[0].into();
        let mut packed = Self { packing, mode, rest, width, declared: None, position: 0 };
        if mode.is_strict() {
            if packing == Packing::Intset {
                let mut header = Self { rest: header, ..packed };
                packed.width = header.length(u32::from_le_bytes).ok_or(MALFORMED)?;
                packed.declared = header.length(u32::from_le_bytes);
            }
            packed.clone().charge_all()?;
        }
        Ok(packed)
    }

    /// Reads an element, which must exist.
    pub(super) fn element(&mut self) -> Result<Cow<'a, [u8]>, Error> {
        let start = self.rest.len();
        let element = self.content().ok_or(MALFORMED)?;
        self.skip_back_length(start).map(|()| element)
    }

    /// Reads an element, which must be an integer.
    pub(super) fn number(&mut self) -> Result<i64, Error> {
        parse(&self.element()?).ok_or(MALFORMED)
    }

    /// Reads an integer that must not be negative. Lenient mode reads a negative one as zero.
    pub(super) fn count(&mut self) -> Result<u64, Error> {
        let count = u64::try_from(self.number()?);
        self.mode.require(count.is_ok(), "a count is negative").map(|()| count.unwrap_or(0))
    }

    pub(super) fn is_at_end(&self) -> bool {
        match self.packing {
            Packing::Intset => {
                self.rest.is_empty() && self.declared.is_none_or(|count| count == self.position)
            }
            Packing::Listpack | Packing::Ziplist | Packing::Zipmap => self.rest == [PACKED_END],
        }
    }

    fn charge_all(mut self) -> Result<(), Error> {
        while !self.is_at_end() {
            let start = self.rest.len();
            self.mode.charge(self.content().ok_or(MALFORMED)?.len())?;
            self.skip_back_length(start)?;
        }
        Ok(())
    }

    /// Reads an element up to its back-length.
    fn content(&mut self) -> Option<Cow<'a, [u8]>> {
        self.position += 1;
        match self.packing {
            Packing::Intset if self.declared.is_some_and(|count| self.position > count) => None,
            Packing::Intset => self.integer(self.width),
            Packing::Listpack => self.listpack_element(),
            Packing::Ziplist => self.ziplist_element(),
            Packing::Zipmap => self.zipmap_element(),
        }
    }

    /// Skips the length after a listpack element that began when `start` bytes were left.
    fn skip_back_length(&mut self, start: usize) -> Result<(), Error> {
        if self.packing != Packing::Listpack {
            return Ok(());
        }
        let length = start - self.rest.len();
        let bytes = match self.mode {
            Mode::Strict(_, Formats::Redis7 | Formats::Redis8) => BackLengths::Padded.bytes(length),
            Mode::Strict(_, Formats::AnyBackLength | Formats::Redis812) | Mode::Lenient => {
                BackLengths::Short.bytes(length) + usize::from(self.rest.first() == Some(&0))
            }
        };
        self.take(bytes).map(drop).ok_or(MALFORMED)
    }

    fn listpack_element(&mut self) -> Option<Cow<'a, [u8]>> {
        let first = self.byte()?;
        let low = usize::from(first);
        let length = match first {
            0x00..=0x7f => return Some(digits(first.into())),
            0x80..=0xbf => low & 0x3f,
            0xc0..=0xdf => {
                let number = u16::from_be_bytes([first & 0x1f, self.byte()?]);
                return Some(digits(i64::from((number << 3).cast_signed() >> 3)));
            }
            0xe0..=0xef => (low & 0xf) << 8 | usize::from(self.byte()?),
            0xf0 => self.length(u32::from_le_bytes)?,
            0xf1..=0xf4 => return self.integer([2, 3, 4, 8][low - 0xf1]),
            _ => return None,
        };
        self.take(length).map(Cow::from)
    }

    fn ziplist_element(&mut self) -> Option<Cow<'a, [u8]>> {
        match self.byte()? {
            PACKED_END if self.mode.is_strict() => return None,
            0xfe => _ = self.take(4)?,
            _ => {}
        }
        let first = self.byte()?;
        let low = usize::from(first & 0x3f);
        let length = match first {
            0x00..=0x3f => low,
            0x40..=0x7f => low << 8 | usize::from(self.byte()?),
            0x80..=0xbf => self.length(u32::from_be_bytes)?,
            0xc0 => return self.integer(2),
            0xd0 => return self.integer(4),
            0xe0 => return self.integer(8),
            0xf0 => return self.integer(3),
            0xfe => return self.integer(1),
            0xf1..=0xfd => return Some(digits(i64::from(first & 0xf) - 1)),
            _ => return None,
        };
        self.take(length).map(Cow::from)
    }

    fn zipmap_element(&mut self) -> Option<Cow<'a, [u8]>> {
        let length = match self.byte()? {
            0xfe => self.length(u32::from_le_bytes)?,
            short => short.into(),
        };
        let is_value = self.position.is_multiple_of(2);
        let padding = if is_value { self.byte()? } else { 0 };
        let element = self.take(length)?;
        self.take(padding.into())?;
        Some(element.into())
    }

    /// Reads a little-endian integer of 1 to 8 bytes.
    fn integer(&mut self, width: usize) -> Option<Cow<'a, [u8]>> {
        let bytes = self.take(width)?;
        let mut extended = [if bytes.last()? >> 7 == 1 { u8::MAX } else { 0 }; 8];
        extended.get_mut(..width)?.copy_from_slice(bytes);
        Some(digits(i64::from_le_bytes(extended)))
    }

    fn length(&mut self, order: fn([u8; 4]) -> u32) -> Option<usize> {
        order(self.take(4)?.try_into().ok()?).try_into().ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..length)
    }
}

fn digits(number: i64) -> Cow<'static, [u8]> {
    number.to_string().into_bytes().into()
}
