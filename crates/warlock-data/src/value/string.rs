//! Strings: the bytes themselves up to [`PACKED_MAX`], then blocks of [`BLOCK`] in a tree.
//!
//! Blocks are all full but the last. So a byte is found by its position, the digest does not depend
//! on how the string came to be, and a change costs a block whatever the length.

use std::borrow::Cow;
use std::ops::Range;

use super::item::Item;
use super::tree::{Leaves, Sequence, Tree};
use super::{Encoding, Value, View};
use crate::base::placement::Hasher;

/// Bytes of the longest string that is kept in one piece.
const PACKED_MAX: usize = 16 * 1024;
/// Bytes of a block.
const BLOCK: usize = 4 * 1024;

/// The bytes of a string value.
#[derive(Clone, Debug)]
pub struct Text<'a>(Value<'a>);

#[inline]
pub fn value_of(bytes: &[u8]) -> Value<'_> {
    if bytes.len() <= PACKED_MAX { Value::Packed(Cow::Borrowed(bytes)) } else { in_blocks(bytes) }
}

fn in_blocks(bytes: &[u8]) -> Value<'static> {
    let mut blocks = Leaves::new(Sequence::Given);
    bytes.chunks(BLOCK).for_each(|block| blocks.push(block));
    Value::Trees(Cow::Owned(vec![blocks.into_tree()]))
}

impl<'a> View<'a> for Text<'a> {
    const NEW: Encoding = Encoding::String;

    fn of(_: Encoding, value: Value<'a>, _: Hasher) -> Self {
        Self(value)
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        (Encoding::EditedString, self.0)
    }

    /// A string without bytes is there all the same.
    fn is_empty(&self) -> bool {
        false
    }
}

impl Text<'_> {
    /// The value of an item that is a string.
    pub fn of_item(item: &Item) -> Text<'_> {
        Text(item.value())
    }

    pub fn len(&self) -> usize {
        match &self.0 {
            Value::Packed(bytes) => bytes.len(),
            Value::Trees(trees) => length(trees),
        }
    }

    /// The bytes, if they are in one piece.
    pub fn whole(&self) -> Option<&[u8]> {
        match &self.0 {
            Value::Packed(bytes) => Some(bytes),
            Value::Trees(_) => None,
        }
    }

    pub fn bytes(&self) -> Cow<'_, [u8]> {
        match self.whole() {
            Some(bytes) => Cow::Borrowed(bytes),
            None => {
                let mut whole = Vec::with_capacity(self.len());
                self.parts(0..self.len()).for_each(|part| whole.extend_from_slice(part));
                Cow::Owned(whole)
            }
        }
    }

    /// The same, unless it is longer than so many bytes: then nothing is copied.
    pub fn bytes_within(&self, most: usize) -> Option<Cow<'_, [u8]>> {
        (self.len() <= most).then(|| self.bytes())
    }

    /// Whether it is this one.
    pub fn is(&self, other: &[u8]) -> bool {
        let mut rest = other;
        self.len() == other.len()
            && self.parts(0..other.len()).all(|part| {
                let (start, behind) = rest.split_at(part.len());
                rest = behind;
                start == part
            })
    }

    /// The bytes of a range, piece by piece.
    pub fn parts(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        let (packed, tree) = match &self.0 {
            Value::Packed(bytes) => (Some(&bytes[range.clone()]), None),
            Value::Trees(trees) => (None, trees.first()),
        };
        let first = range.start / BLOCK;
        let blocks = tree.into_iter().flat_map(move |tree| tree.iter_from(first as u64));
        let starts = (first * BLOCK..range.end).step_by(BLOCK);
        let within = starts.zip(blocks).map(move |(start, block)| {
            let end = range.end.min(start + block.len());
            &block[range.start.max(start) - start..end - start]
        });
        packed.into_iter().chain(within)
    }

    /// Puts `bytes` at `offset`; what is between the end and there becomes zero.
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        let length = self.len().max(offset + bytes.len());
        if let Value::Packed(own) = &mut self.0 {
            let own = own.to_mut();
            if length <= PACKED_MAX {
                own.resize(length, 0);
                own[offset..offset + bytes.len()].copy_from_slice(bytes);
                return;
            }
            self.0 = in_blocks(own);
        }
        if let Value::Trees(trees) = &mut self.0
            && let Some(tree) = trees.to_mut().first_mut()
        {
            grow(tree, offset);
            write_blocks(tree, offset, bytes);
        }
    }
}

fn length(trees: &[Tree]) -> usize {
    let bytes = trees.first().map_or(0, |tree| tree.summary().bytes);
    usize::try_from(bytes).expect("a string fits into memory")
}

/// Adds zeros until there are as many bytes as `length`, if there are fewer.
fn grow(tree: &mut Tree, length: usize) {
    let mut end = self::length(std::slice::from_ref(tree));
    while end < length {
        let zeros = (BLOCK - end % BLOCK).min(length - end);
        write_blocks(tree, end, &[0; BLOCK][..zeros]);
        end += zeros;
    }
}

/// Puts `bytes` at `offset`, which is not behind the end.
fn write_blocks(tree: &mut Tree, mut offset: usize, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        let (index, start) = ((offset / BLOCK) as u64, offset % BLOCK);
        let (new, rest) = bytes.split_at(bytes.len().min(BLOCK - start));
        match tree.get(index) {
            None => tree.insert(index, new),
            Some(_) if new.len() == BLOCK => tree.replace(index, new),
            Some(old) => {
                let mut block = old.to_vec();
                block.resize(old.len().max(start + new.len()), 0);
                block[start..start + new.len()].copy_from_slice(new);
                tree.replace(index, &block);
            }
        }
        offset += new.len();
        bytes = rest;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(text: &Text<'_>, model: &[u8]) {
        assert_eq!(text.len(), model.len());
        assert!(text.bytes() == model && text.is(model));
        assert!(!text.is(&[model, b"!"].concat()));
        assert_eq!(text.0.digest(), value_of(model).digest(), "however it came to be");
        for range in [0..0, 0..model.len(), model.len() / 3..model.len() / 2] {
            let parts: Vec<u8> = text.parts(range.clone()).flatten().copied().collect();
            assert!(parts == model[range]);
        }
    }

    proptest! {
        #[test]
        fn it_is_a_string(
            writes in prop::collection::vec((0..40_000_usize, 0..20_000_usize), 1..12),
        ) {
            let mut text = Text(value_of(b""));
            let mut model = Vec::new();
            for (number, (offset, length)) in writes.into_iter().enumerate() {
                let bytes = vec![number.to_le_bytes()[0] + 1; length];
                let offset = if number % 3 == 0 { model.len() } else { offset };
                text.write(offset, &bytes);
                model.resize(model.len().max(offset + length), 0);
                model[offset..offset + length].copy_from_slice(&bytes);
                if model.len() <= PACKED_MAX || matches!(text.0, Value::Trees(_)) {
                    check(&text, &model);
                }
            }
        }
    }
}
