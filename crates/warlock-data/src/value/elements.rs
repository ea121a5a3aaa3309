//! A sequence of byte strings: packed while it is short, then a tree.

use std::borrow::Cow;
use std::ops::Range;

use super::tree::{Iter, Leaves, Sequence, Tree, backwards};
use super::{Value, packed};
use crate::base::limits::ELEMENT_BYTES;

#[derive(Clone, Debug)]
pub enum Elements<'a> {
    Packed(Cow<'a, [u8]>),
    /// The first tree has the elements. Any others are indexes, which the owner keeps.
    Trees(Cow<'a, [Tree]>),
}

impl Default for Elements<'_> {
    fn default() -> Self {
        Self::Packed(Cow::Borrowed(&[]))
    }
}

impl<'a> Elements<'a> {
    /// What an item holds in one sequence.
    pub fn of(value: Value<'a>) -> Self {
        match value {
            Value::Packed(packed) => Self::Packed(packed),
            Value::Trees(trees) if trees.is_empty() => Self::default(),
            Value::Trees(trees) => Self::Trees(trees),
        }
    }

    pub fn into_value(self) -> Value<'a> {
        match self {
            Self::Packed(packed) => Value::Packed(packed),
            Self::Trees(trees) => Value::Trees(trees),
        }
    }

    /// All trees; none while the elements are packed.
    pub fn trees(&self) -> &[Tree] {
        if let Self::Trees(trees) = self { trees } else { &[] }
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Self::Packed(packed) => packed.is_empty(),
            Self::Trees(trees) => trees[0].summary().count == 0,
        }
    }

    pub fn len(&self) -> u64 {
        match self {
            Self::Packed(packed) => packed::elements(packed).count() as u64,
            Self::Trees(trees) => trees[0].summary().count,
        }
    }

    /// Bytes of all elements, with their lengths while they are packed.
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Packed(packed) => packed.len() as u64,
            Self::Trees(trees) => trees[0].summary().bytes,
        }
    }

    /// Depends on the elements, and never on the shape of their tree.
    pub fn digest(&self) -> u64 {
        match self {
            Self::Packed(packed) => Value::Packed(Cow::Borrowed(packed)).digest(),
            Self::Trees(trees) => Value::Trees(Cow::Borrowed(&trees[..1])).digest(),
        }
    }

    /// The cost of rebuilding all elements, in short elements.
    pub(crate) fn rebuilding(&self) -> u64 {
        self.len() + self.bytes() / ELEMENT_BYTES
    }

    pub fn get(&self, index: u64) -> Option<&[u8]> {
        self.iter_from(index).next()
    }

    pub fn iter_from(&self, index: u64) -> ElementsIter<'_> {
        match self {
            Self::Packed(packed) => ElementsIter::Packed(&packed[packed::offset(packed, index)..]),
            Self::Trees(trees) => ElementsIter::Tree(trees[0].iter_from(index)),
        }
    }

    /// The elements before `index`, from the last to the first.
    pub fn iter_back(&self, index: u64) -> impl Iterator<Item = &[u8]> {
        backwards(index, |start| self.iter_from(start))
    }

    /// The number of leading elements for which `is_before` holds, as in a slice.
    pub fn partition_point(&self, is_before: impl Fn(&[u8]) -> bool) -> u64 {
        match self {
            Self::Packed(packed) => {
                packed::elements(packed).take_while(|element| is_before(element)).count() as u64
            }
            Self::Trees(trees) => trees[0].partition_point(is_before),
        }
    }

    /// How many elements are smaller than `key`, if they are in the order of their bytes.
    pub fn lower_bound(&self, key: &[u8]) -> u64 {
        match self {
            Self::Packed(_) => self.partition_point(|element| element < key),
            Self::Trees(trees) => trees[0].lower_bound(key).0,
        }
    }

    /// A binary search whose result does not depend on the tree's shape, even if unsorted.
    pub fn search(&self, is_before: impl Fn(&[u8]) -> bool) -> u64 {
        let (mut start, mut end) = (0, self.len());
        // Packed elements are skipped from `start` on.
        let mut rest = if let Self::Packed(packed) = self { Some(&packed[..]) } else { None };
        while start < end {
            let middle = start.midpoint(end);
            let next =
                rest.and_then(|it| packed::element(&it[packed::offset(it, middle - start)..]));
            let (element, behind) = next.unzip();
            match element.or_else(|| self.get(middle)).is_some_and(&is_before) {
                true => (start, rest) = (middle + 1, behind),
                false => end = middle,
            }
        }
        start
    }

    /// Puts an element before the one at `index`, or behind the last.
    pub fn insert(&mut self, index: u64, element: &[u8]) {
        match self {
            Self::Packed(packed) => {
                let at = packed::offset(packed, index);
                packed::splice(packed.to_mut(), at..at, Some(element));
            }
            Self::Trees(trees) => trees.to_mut()[0].insert(index, element),
        }
    }

    /// Puts an element in the place of the one at `index`, which is there.
    pub fn replace(&mut self, index: u64, element: &[u8]) {
        match self {
            Self::Packed(packed) => {
                let range = packed::offset(packed, index)..packed::offset(packed, index + 1);
                packed::splice(packed.to_mut(), range, Some(element));
            }
            Self::Trees(trees) => trees.to_mut()[0].replace(index, element),
        }
    }

    /// Removes the element at `index`, which is there, after `read` has seen it.
    pub fn take(&mut self, index: u64, mut read: impl FnMut(&[u8])) {
        match self {
            Self::Packed(packed) => {
                let start = packed::offset(packed, index);
                let (element, _) = packed::element(&packed[start..]).expect("it is there");
                read(element);
                let range = start..start + packed::length(element);
                packed::splice(packed.to_mut(), range, None);
            }
            Self::Trees(trees) => trees.to_mut()[0].remove(index, read),
        }
    }

    /// Removes all elements of a range, which are there.
    pub fn remove(&mut self, range: Range<u64>) {
        match self {
            Self::Packed(packed) => {
                let range = packed::offset(packed, range.start)..packed::offset(packed, range.end);
                packed::splice(packed.to_mut(), range, None);
            }
            Self::Trees(trees) => match range.end - range.start {
                0 => {}
                1 => trees.to_mut()[0].remove(range.start, |_| ()),
                _ => trees.to_mut()[0].remove_range(range),
            },
        }
    }

    /// Removes the elements at these positions, which ascend and are there.
    pub fn remove_all(&mut self, positions: &[u64]) {
        if positions.len() as u64 <= self.rebuilding() / REBUILT_SHARE {
            positions.iter().rev().for_each(|&index| self.remove(index..index + 1));
            return;
        }
        let mut gone = positions.iter().peekable();
        let mut left = Leaves::new(Sequence::Given);
        for (index, element) in (0..).zip(self.iter_from(0)) {
            if gone.next_if(|next| **next == index).is_none() {
                left.push(element);
            }
        }
        *self = Self::Trees(vec![left.into_tree()].into());
    }

    /// Makes a tree of packed elements once they have become too many.
    pub(crate) fn unpack_long(&mut self) {
        if matches!(self, Self::Packed(packed) if packed.len() > PACKED_MAX) {
            let mut leaves = Leaves::new(Sequence::Given);
            self.iter_from(0).for_each(|element| leaves.push(element));
            *self = Self::Trees(vec![leaves.into_tree()].into());
        }
    }
}

/// Bytes of elements that are packed: a change copies them all.
pub(crate) const PACKED_MAX: usize = 1024;
/// Removing more than this fraction (1/n) of the elements costs more than rebuilding.
const REBUILT_SHARE: u64 = 32;

#[derive(Clone, Debug)]
pub enum ElementsIter<'a> {
    Packed(&'a [u8]),
    Tree(Iter<'a>),
}

impl<'a> Iterator for ElementsIter<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        match self {
            Self::Packed(rest) => {
                let (element, behind) = packed::element(rest)?;
                *rest = behind;
                Some(element)
            }
            Self::Tree(iter) => iter.next(),
        }
    }
}
