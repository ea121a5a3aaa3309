//! Lists: elements in the order in which clients put them.

use std::ops::Range;

use super::elements::Elements;
use super::packed::{self, LENGTH_MAX};
use super::{Encoding, Value, View};
use crate::base::placement::Hasher;

#[derive(Clone, Debug)]
pub struct List<'a>(Elements<'a>);

impl<'a> View<'a> for List<'a> {
    const NEW: Encoding = Encoding::List;

    fn of(_: Encoding, value: Value<'a>, _: Hasher) -> Self {
        Self(Elements::of(value))
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        (Encoding::List, self.0.into_value())
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl List<'_> {
    pub fn collected<'e>(elements: impl Iterator<Item = &'e [u8]>) -> Self {
        let mut all = Vec::new();
        elements.for_each(|element| packed::append(element, &mut all));
        let mut all = Elements::Packed(all.into());
        all.unpack_long();
        Self(all)
    }

    pub fn len(&self) -> u64 {
        self.0.len()
    }

    pub fn bytes(&self) -> u64 {
        self.0.bytes()
    }

    /// Whether Redis would keep it in one piece.
    pub fn is_short(&self) -> bool {
        self.0.bytes() + self.len() * LENGTH_MAX as u64 <= ONE_PIECE
    }

    pub fn get(&self, index: u64) -> Option<&[u8]> {
        self.0.get(index)
    }

    pub fn iter_from(&self, index: u64) -> impl Iterator<Item = &[u8]> {
        self.0.iter_from(index)
    }

    pub fn iter_back(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter_back(self.len())
    }

    pub fn push(&mut self, end: End, element: &[u8]) {
        match (end, &mut self.0) {
            (End::Left, elements) => elements.insert(0, element),
            (End::Right, Elements::Packed(all)) => {
                let end = all.len();
                packed::splice(all.to_mut(), end..end, Some(element));
            }
            (End::Right, elements) => elements.insert(elements.len(), element),
        }
        self.0.unpack_long();
    }

    /// Removes the element at one end, after `read` has seen it; says whether there was one.
    pub fn pop(&mut self, end: End, read: impl FnMut(&[u8])) -> bool {
        self.ends(end, 1).next().map(|index| self.0.take(index, read)).is_some()
    }

    /// Puts an element before the one at `index`, or behind the last.
    pub fn insert(&mut self, index: u64, element: &[u8]) {
        self.0.insert(index, element);
        self.0.unpack_long();
    }

    /// Puts an element in the place of the one at `index`, which is there.
    pub fn replace(&mut self, index: u64, element: &[u8]) {
        self.0.replace(index, element);
        self.0.unpack_long();
    }

    /// Removes all elements of a range, which are there.
    pub fn remove(&mut self, range: Range<u64>) {
        self.0.remove(range);
    }

    /// Removes the elements at these positions, which ascend and are there.
    pub fn remove_all(&mut self, positions: &[u64]) {
        self.0.remove_all(positions);
    }

    /// The positions of the first `count` elements at one end.
    pub fn ends(&self, end: End, count: u64) -> Range<u64> {
        let length = self.len();
        let count = count.min(length);
        match end {
            End::Left => 0..count,
            End::Right => length - count..length,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    Left,
    Right,
}

/// Bytes of the longest list that Redis keeps in one piece.
const ONE_PIECE: u64 = 8 * 1024;
