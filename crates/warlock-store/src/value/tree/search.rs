//! How an element is found among sorted ones, with few looks at their bytes.

use std::cmp::Ordering;
use std::ops::Range;

use super::node::Child;
use crate::base::prefetch;
use crate::value::packed::element;

/// What is sought among sorted elements: the one that begins with a key, or is it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sought<'k> {
    key: &'k [u8],
    is_whole: bool,
    /// The first word of the key.
    word: u64,
}

impl<'k> Sought<'k> {
    pub(super) fn new(key: &'k [u8], is_whole: bool) -> Self {
        Self { key, is_whole, word: word(key) }
    }

    /// The lowest and the highest first word that the element can have.
    pub(super) fn words(&self) -> (u64, u64) {
        (self.word, self.word | !self.mask(0))
    }

    /// Whether it can be below `child`, or behind that.
    pub(super) fn is_from(&self, child: &Child) -> bool {
        let known = (0..).zip(child.mark.0).map(|(index, word)| word & self.mask(index));
        match known.cmp(Mark::of(self.key).0) {
            Ordering::Less => true,
            Ordering::Equal => {
                let first = child.first();
                first < self.key || self.is(first)
            }
            Ordering::Greater => false,
        }
    }

    /// How many elements of a leaf are smaller, and the bytes behind these.
    pub(super) fn skip<'p>(&self, packed: &'p [u8]) -> (u64, &'p [u8]) {
        prefetch::all(packed);
        let (mut smaller, mut rest) = (0, packed);
        while let Some((first, behind)) = element(rest)
            && word(first).cmp(&self.word).then_with(|| first.cmp(self.key)).is_lt()
        {
            (smaller, rest) = (smaller + 1, behind);
        }
        (smaller, rest)
    }

    /// The bytes of the element in a leaf, or the place for it.
    pub(super) fn range(&self, packed: &[u8]) -> Range<usize> {
        let (_, rest) = self.skip(packed);
        let found = element(rest).filter(|(first, _)| self.is(first));
        let behind = found.map_or(rest, |(_, behind)| behind);
        packed.len() - rest.len()..packed.len() - behind.len()
    }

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
    fn of(element: &[u8]) -> Self {
        Self(std::array::from_fn(|index| word(element.get(index * WORD..).unwrap_or_default())))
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
