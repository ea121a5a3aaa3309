//! What hashes and sets are made of: fields, each with a value or with none.
//!
//! A few short fields are packed in insertion order. Beyond that they move permanently into a tree,
//! ordered by a keyed hash: a hash then suffices as a cursor, and clients cannot force collisions.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;

use super::elements::Elements;
use super::packed::{self, SHORT, zeros};
use super::tree::{Leaves, Sequence, Tree};
use super::{Packing, Value};
use crate::base::placement::Hasher;

/// Bytes of the hash in front of a field.
pub(crate) const HASH: usize = 4;

#[derive(Clone, Debug)]
pub(crate) struct Fields<'a> {
    elements: Elements<'a>,
    hasher: Hasher,
    has_values: bool,
    packing: Packing,
}

impl<'a> Fields<'a> {
    /// What an item holds; `has_values` tells a hash from a set.
    pub(crate) fn of(value: Value<'a>, hasher: Hasher, has_values: bool) -> Self {
        Self { elements: Elements::of(value), hasher, has_values, packing: Packing::Few }
    }

    pub(crate) fn packed(self, packing: Packing) -> Self {
        Self { packing, ..self }
    }

    /// The fields with values of a tree.
    pub(crate) const fn of_tree(tree: Cow<'a, Tree>, hasher: Hasher) -> Self {
        Self { elements: Elements::Tree(tree), hasher, has_values: true, packing: Packing::Few }
    }

    /// Fields that are all different, each with its value, in a tree.
    pub(crate) fn collected<'f, V: AsRef<[u8]>>(
        fields: impl Iterator<Item = (&'f [u8], V)>,
        hasher: Hasher,
        has_values: bool,
    ) -> Self {
        Self { elements: in_tree(fields, hasher), hasher, has_values, packing: Packing::Few }
    }

    pub(crate) fn into_value(self) -> Value<'a> {
        self.elements.into_value()
    }

    /// The tree in which they are, if it is not too soon for one.
    pub(crate) fn into_tree(self) -> Option<Tree> {
        match self.elements {
            Elements::Packed(_) => None,
            Elements::Tree(tree) => Some(tree.into_owned()),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    pub(crate) fn len(&self) -> u64 {
        match &self.elements {
            Elements::Packed(_) => self.elements.len() / self.width(),
            Elements::Tree(tree) => tree.summary().count,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.elements.bytes()
    }

    pub(crate) fn digest(&self) -> u64 {
        self.elements.digest()
    }

    /// Whether they are packed, and so come as a whole.
    pub(crate) const fn is_packed(&self) -> bool {
        matches!(self.elements, Elements::Packed(_))
    }

    /// The value of `field`, which is empty in a set; `None` if there is no such field.
    pub(crate) fn get(&self, field: &[u8]) -> Option<&[u8]> {
        match &self.elements {
            Elements::Packed(packed) => Some(find_packed(packed, field, self.has_values)?.1),
            Elements::Tree(tree) => {
                let place = element(field, &[], self.hasher);
                tree.find(&place)?.strip_prefix(&place[..])
            }
        }
    }

    /// All fields with their values, from the one at `index` on.
    pub(crate) fn iter_from(&self, index: u64) -> impl Iterator<Item = (&[u8], &[u8])> {
        let is_packed = self.is_packed();
        let takes_value = is_packed && self.has_values;
        let first = if is_packed { index * self.width() } else { index };
        let mut elements = self.elements.iter_from(first);
        std::iter::from_fn(move || {
            let element = elements.next()?;
            Some(match is_packed {
                true if takes_value => (element, elements.next().unwrap_or_default()),
                true => (element, &[][..]),
                false => parts(element),
            })
        })
    }

    /// The position of the first field whose hash is at least `hash`; 0 while they are packed.
    pub(crate) fn position_of(&self, hash: u32) -> u64 {
        match &self.elements {
            Elements::Packed(_) => 0,
            Elements::Tree(tree) => tree.lower_bound(&hash.to_be_bytes()).0,
        }
    }

    pub(crate) const fn hasher(&self) -> Hasher {
        self.hasher
    }

    pub(crate) fn hash(&self, field: &[u8]) -> u32 {
        hash(field, self.hasher)
    }

    /// Gives `field` this value; says whether it is new.
    pub(crate) fn put(&mut self, field: &[u8], value: &[u8]) -> bool {
        self.swap(field, value, |_| ()).is_none()
    }

    /// The same; gives what `read` makes of the value that the field had.
    pub(crate) fn swap<T>(
        &mut self,
        field: &[u8],
        value: &[u8],
        mut read: impl FnMut(&[u8]) -> T,
    ) -> Option<T> {
        let bytes = self.bytes() + (field.len() + value.len()) as u64;
        if self.is_packed() && !self.packing.holds(bytes, || self.len() + 1) {
            self.unpack();
        }
        let packed = match &mut self.elements {
            Elements::Packed(packed) => packed.to_mut(),
            Elements::Tree(tree) => {
                let element = element(field, value, self.hasher);
                let place = &element[..element.len() - value.len()];
                return tree.to_mut().swap(place, &element, |old| read(&old[place.len()..]));
            }
        };
        let found = find_packed(packed, field, self.has_values);
        let old = found.as_ref().map(|(_, value)| read(value));
        let range = match found {
            Some((range, _)) => range.start + packed::length(field)..range.end,
            None => {
                packed::splice(packed, packed.len()..packed.len(), Some(field));
                packed.len()..packed.len()
            }
        };
        if self.has_values {
            packed::splice(packed, range, Some(value));
        }
        old
    }

    /// Removes `field`; says whether it was there.
    pub(crate) fn remove(&mut self, field: &[u8]) -> bool {
        match &mut self.elements {
            Elements::Packed(packed) => {
                let found = find_packed(packed, field, self.has_values).map(|(range, _)| range);
                found.map(|range| packed::splice(packed.to_mut(), range, None)).is_some()
            }
            Elements::Tree(tree) => tree.to_mut().delete(&element(field, &[], self.hasher), false),
        }
    }

    pub(crate) fn unpack(&mut self) {
        if self.is_packed() {
            self.elements = in_tree(self.iter_from(0), self.hasher);
        }
    }

    const fn width(&self) -> u64 {
        if self.has_values { 2 } else { 1 }
    }
}

/// What the element of a field begins with in a tree.
pub(crate) fn hash(field: &[u8], hasher: Hasher) -> u32 {
    let [a, b, c, d, ..] = hasher.hash(field).to_be_bytes();
    u32::from_be_bytes([a, b, c, d])
}

/// The bytes that a packed field takes together with its value, and that value.
fn find_packed<'p>(
    packed: &'p [u8],
    field: &[u8],
    has_values: bool,
) -> Option<(Range<usize>, &'p [u8])> {
    let mut rest = packed;
    loop {
        let (other, behind) = packed::element(rest)?;
        let (value, behind) = if has_values { packed::element(behind)? } else { (&[][..], behind) };
        // The last byte tells most of them apart, without a call.
        if other.last() == field.last() && other == field {
            return Some((packed.len() - rest.len()..packed.len() - behind.len(), value));
        }
        rest = behind;
    }
}

/// The element of a field in a tree. What stands before the value is the beginning of no other.
#[inline]
fn element(field: &[u8], value: &[u8], hasher: Hasher) -> SmallVec<[u8; SHORT]> {
    let place = HASH + packed::length(field);
    let mut element = zeros(place + value.len());
    element[..HASH].copy_from_slice(&hash(field, hasher).to_be_bytes());
    packed::write(Some(field), &mut element[HASH..place]);
    element[place..].copy_from_slice(value);
    element
}

/// Puts fields that are all different, each with its value, into a tree.
fn in_tree<'f, V: AsRef<[u8]>>(
    fields: impl Iterator<Item = (&'f [u8], V)>,
    hasher: Hasher,
) -> Elements<'static> {
    let mut fields: Vec<_> =
        fields.map(|(name, value)| (hash(name, hasher), name, value)).collect();
    let place = |field| element(field, &[], hasher);
    fields.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| place(a.1).cmp(&place(b.1))));
    let mut leaves = Leaves::new(Sequence::Sorted);
    for (_, field, value) in fields {
        leaves.push(&element(field, value.as_ref(), hasher));
    }
    Elements::Tree(Cow::Owned(leaves.into_tree()))
}

/// Field and value of an element in a tree.
fn parts(element: &[u8]) -> (&[u8], &[u8]) {
    packed::element(&element[HASH..]).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const HASHER: Hasher = Hasher { seed: 7, shard_bits: 2 };

    fn check(fields: &Fields<'_>, model: &BTreeMap<Vec<u8>, Vec<u8>>) {
        assert_eq!(fields.len(), model.len() as u64);
        let all: BTreeMap<Vec<u8>, Vec<u8>> =
            fields.iter_from(0).map(|(field, value)| (field.to_vec(), value.to_vec())).collect();
        assert_eq!(&all, model);
        for (index, (field, value)) in (0..).zip(fields.iter_from(0)) {
            assert_eq!(fields.get(field), Some(value));
            assert_eq!(fields.iter_from(index).next(), Some((field, value)));
            assert!(fields.position_of(fields.hash(field)) <= index);
        }
        assert_eq!(fields.get(b"nobody has this"), None);
    }

    proptest! {
        #[test]
        fn fields_are_a_map(
            steps in prop::collection::vec((0..300_u32, 0..90_usize, 0..4_u8), 0..600),
            has_values: bool,
            version in 2..=3_u32,
        ) {
            let packing = Packing::at(version);
            let mut fields = Fields::of(Value::EMPTY, HASHER, has_values).packed(packing);
            let mut model = BTreeMap::new();
            for (number, (name, length, kind)) in (0..).zip(steps) {
                let field = name.to_string().into_bytes();
                if kind == 0 {
                    prop_assert_eq!(fields.remove(&field), model.remove(&field).is_some());
                } else {
                    let value = if has_values { vec![b'v'; length] } else { Vec::new() };
                    let is_new = fields.put(&field, &value);
                    prop_assert_eq!(is_new, model.insert(field, value).is_none());
                }
                if number % 50 == 0 {
                    check(&fields, &model);
                }
            }
            check(&Fields::of(fields.into_value(), HASHER, has_values), &model);
        }
    }
}
