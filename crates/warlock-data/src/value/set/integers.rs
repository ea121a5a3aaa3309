//! A small set of integers, as numbers in ascending order.
//!
//! ```text
//! | 0 | width: 2, 4 or 8 | numbers, little-endian |
//! ```
//!
//! Before feature version 3 such a set had its members as text. That never begins with 0, which
//! would be the length of an empty member.

use std::borrow::Cow;

use crate::value::{Encoding, Value, packed};

#[derive(Clone, Debug)]
pub struct Integers<'a>(Cow<'a, [u8]>);

const HEADER: usize = 2;

impl<'a> Integers<'a> {
    /// Gives the value back if it has another form.
    #[inline]
    pub fn of(encoding: Encoding, value: Value<'a>) -> Result<Self, Value<'a>> {
        match (encoding, value) {
            (Encoding::IntegerSet, Value::Packed(bytes))
                if matches!(*bytes, [0, 2 | 4 | 8, ..]) =>
            {
                Ok(Self(bytes))
            }
            (_, value) => Err(value),
        }
    }

    /// The set of numbers that are all different.
    pub(super) fn collected(mut numbers: Vec<i64>) -> Self {
        numbers.sort_unstable();
        let width = numbers.iter().copied().map(width_of).max().unwrap_or(2);
        let mut bytes = vec![0, width];
        numbers.iter().for_each(|it| bytes.extend_from_slice(&it.to_le_bytes()[..width.into()]));
        Self(bytes.into())
    }

    pub(super) fn into_value(self) -> Value<'a> {
        Value::Packed(self.0)
    }

    /// Adds a number; returns whether it is new.
    pub(super) fn add(&mut self, number: i64) -> bool {
        let (Err(index), width) = (self.search(number), self.width()) else { return false };
        if usize::from(width_of(number)) > width {
            *self = Self::collected(self.iter().chain([number]).collect());
        } else {
            let at = HEADER + index * width;
            packed::resize(self.0.to_mut(), at..at, width)
                .copy_from_slice(&number.to_le_bytes()[..width]);
        }
        true
    }

    /// Removes a number; returns whether it was there.
    pub(super) fn remove(&mut self, number: i64) -> bool {
        let (Ok(index), width) = (self.search(number), self.width()) else { return false };
        let at = HEADER + index * width;
        packed::resize(self.0.to_mut(), at..at + width, 0);
        true
    }

    pub fn len(&self) -> u64 {
        self.bytes() / self.width() as u64
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.0.len() - HEADER) as u64
    }

    pub(super) fn contains(&self, number: i64) -> bool {
        self.search(number).is_ok()
    }

    pub(super) fn get(&self, index: u64) -> Option<i64> {
        self.0[HEADER..].chunks_exact(self.width()).nth(index.try_into().ok()?).map(read)
    }

    /// The members as text, [packed].
    pub fn to_text(&self) -> Vec<u8> {
        let (mut text, mut digits) = (Vec::with_capacity(3 * self.0.len()), itoa::Buffer::new());
        self.iter().for_each(|it| packed::append(digits.format(it).as_bytes(), &mut text));
        text
    }

    fn iter(&self) -> impl Iterator<Item = i64> {
        self.0[HEADER..].chunks_exact(self.width()).map(read)
    }

    fn search(&self, number: i64) -> Result<usize, usize> {
        let all = &self.0[HEADER..];
        match self.width() {
            2 => all.as_chunks::<2>().0.binary_search_by_key(&number, |it| read(it)),
            4 => all.as_chunks::<4>().0.binary_search_by_key(&number, |it| read(it)),
            _ => all.as_chunks::<8>().0.binary_search_by_key(&number, |it| read(it)),
        }
    }

    fn width(&self) -> usize {
        self.0[1].into()
    }
}

fn width_of(number: i64) -> u8 {
    match () {
        () if i16::try_from(number).is_ok() => 2,
        () if i32::try_from(number).is_ok() => 4,
        () => 8,
    }
}

#[inline]
fn read(bytes: &[u8]) -> i64 {
    match *bytes {
        [a, b] => i16::from_le_bytes([a, b]).into(),
        [a, b, c, d] => i32::from_le_bytes([a, b, c, d]).into(),
        _ => i64::from_le_bytes(bytes.try_into().expect("a number has 2, 4 or 8 bytes")),
    }
}
