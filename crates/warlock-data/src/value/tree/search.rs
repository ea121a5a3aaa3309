//! How an element is found among sorted ones, with few looks at their bytes.

use std::array::from_fn;
use std::cmp::Ordering;
use std::ops::Range;

use super::node::{Child, Node};
use crate::base::prefetch;
use crate::value::packed::element;

/// What is sought among sorted elements: the one that begins with a key, or is it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sought<'k> {
    key: &'k [u8],
    is_whole: bool,
    /// The lowest and the highest first word that the element can have.
    pub(super) words: (u64, u64),
}

impl<'k> Sought<'k> {
    #[inline]
    pub(super) fn new(key: &'k [u8], is_whole: bool) -> Self {
        let (sought, lowest) = (Self { key, is_whole, words: (0, 0) }, word(key));
        Self { words: (lowest, lowest | !sought.mask(0)), ..sought }
    }

    /// How many of these children begin with it, or with a smaller element.
    pub(super) fn count_reached(&self, children: &[Child]) -> usize {
        children.iter().for_each(|child| prefetch::one(&child.mark.0[1]));
        let (own, masks) = (Mark::of(self.key), Mark(from_fn(|index| self.mask(index))));
        children.partition_point(|child| {
            match from_fn(|index| child.mark.0[index] & masks.0[index]).cmp(&own.0) {
                Ordering::Less => true,
                Ordering::Equal => self.reaches(child),
                Ordering::Greater => false,
            }
        })
    }

    /// Whether a child begins with it, or with a smaller element.
    fn reaches(&self, mut child: &Child) -> bool {
        let is_reached = |first: &[u8]| first < self.key || self.is(first);
        loop {
            match &child.node {
                Node::Leaf(leaf) => return is_reached(element(leaf).map_or(&[], |it| it.0)),
                Node::Inner(inner) => child = &inner.children[0],
                Node::Stored(stored) => return is_reached(&stored.separator(self.key)),
            }
        }
    }

    /// How many elements of a leaf are smaller, and the bytes behind these.
    #[inline]
    pub(super) fn skip<'p>(&self, packed: &'p [u8]) -> (u64, &'p [u8]) {
        prefetch::node(packed);
        let (mut smaller, mut rest) = (0_u64, packed);
        // Most elements have a length of one byte, and a first word that decides.
        while let Some(&[length @ 8..128, ref word @ ..]) = rest.first_chunk::<{ 1 + WORD }>()
            && u64::from_be_bytes(*word) < self.words.0
        {
            (smaller, rest) = (smaller.wrapping_add(1), &rest[1 + usize::from(length)..]);
        }
        while let Some((first, behind)) = element(rest)
            && word(first).cmp(&self.words.0).then_with(|| first.cmp(self.key)).is_lt()
        {
            (smaller, rest) = (smaller.wrapping_add(1), behind);
        }
        (smaller, rest)
    }

    /// The element in a leaf with the bytes that it takes, or the place for it.
    #[inline]
    pub(super) fn find<'p>(&self, packed: &'p [u8]) -> (Range<usize>, Option<&'p [u8]>) {
        let (_, rest) = self.skip(packed);
        let (found, behind) = element(rest).filter(|(first, _)| self.is(first)).unzip();
        (packed.len() - rest.len()..packed.len() - behind.unwrap_or(rest).len(), found)
    }

    #[inline]
    fn is(&self, element: &[u8]) -> bool {
        if self.is_whole { element == self.key } else { element.starts_with(self.key) }
    }

    /// Covers what the key tells of the word at `index` of the element.
    fn mask(&self, index: usize) -> u64 {
        let known = self.key.len().saturating_sub(index * WORD);
        if self.is_whole || known >= WORD { u64::MAX } else { !(u64::MAX >> (8 * known)) }
    }
}

/// The first words of a node's first element. Most comparisons need no other memory access.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark(pub(super) [u64; 3]);

impl Mark {
    pub(super) fn of(element: &[u8]) -> Self {
        Self(from_fn(|index| word(element.get(index * WORD..).unwrap_or_default())))
    }

    pub(super) fn of_leaf(packed: &[u8]) -> Self {
        element(packed).map_or(Self::default(), |(first, _)| Self::of(first))
    }
}

/// The first eight bytes, filled up with zeros. Words that differ are in the order of their bytes.
#[inline]
fn word(bytes: &[u8]) -> u64 {
    match bytes.first_chunk() {
        Some(word) => u64::from_be_bytes(*word),
        None => bytes.iter().rfold(0, |word, byte| word >> 8 | u64::from(*byte) << 56),
    }
}

const WORD: usize = size_of::<u64>();
