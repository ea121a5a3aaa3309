//! What hashes and sets are made of: fields, each with a value or with none.
//!
//! A few short fields are packed in insertion order. Beyond that they move permanently into a tree,
//! ordered by a keyed hash: a hash then suffices as a cursor, and clients cannot force collisions.

use std::ops::Range;

use super::elements::Elements;
use super::packed::{self, with_zeros};
use super::tree::{Leaves, Sequence, Tree};
use super::{Packing, Value};
use crate::base::placement::Hasher;

/// Bytes of the hash in front of a field.
pub const HASH: usize = 4;

#[derive(Clone, Debug)]
pub struct Fields<'a> {
    elements: Elements<'a>,
    hasher: Hasher,
    has_values: bool,
    packing: Packing,
}

impl<'a> Fields<'a> {
    /// What an item holds; `has_values` tells a hash from a set.
    pub fn of(value: Value<'a>, hasher: Hasher, has_values: bool) -> Self {
        Self { elements: Elements::of(value), hasher, has_values, packing: Packing::Few }
    }

    pub fn packed(self, packing: Packing) -> Self {
        Self { packing, ..self }
    }

    /// Fields that are all different, each with its value, in a tree.
    pub fn collected<'f, V: AsRef<[u8]>>(
        fields: impl Iterator<Item = (&'f [u8], V)>,
        hasher: Hasher,
        has_values: bool,
    ) -> Self {
        Self::of(Value::Trees(vec![in_tree(fields, hasher)].into()), hasher, has_values)
    }

    /// Different members of a set, as if they were put one by one.
    pub(crate) fn of_members(members: &[&[u8]], hasher: Hasher, packing: Packing) -> Self {
        let mut all = Vec::new();
        for (count, member) in (1..).zip(members) {
            if !packing.holds((all.len() + member.len()) as u64, || count) {
                return Self::collected(members.iter().map(|member| (*member, [])), hasher, false);
            }
            packed::append(member, &mut all);
        }
        Self::of(Value::Packed(all.into()), hasher, false).packed(packing)
    }

    pub const fn packing(&self) -> Packing {
        self.packing
    }

    pub fn into_value(self) -> Value<'a> {
        self.elements.into_value()
    }

    /// The tree of the fields, and the indexes behind it; none while they are packed.
    pub fn trees(&self) -> &[Tree] {
        self.elements.trees()
    }

    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    pub fn len(&self) -> u64 {
        match &self.elements {
            Elements::Packed(_) => self.elements.len() / self.width(),
            Elements::Trees(trees) => trees[0].summary().count,
        }
    }

    pub fn bytes(&self) -> u64 {
        self.elements.bytes()
    }

    pub fn digest(&self) -> u64 {
        self.elements.digest()
    }

    /// Whether they are packed, and so come as a whole.
    pub const fn is_packed(&self) -> bool {
        matches!(self.elements, Elements::Packed(_))
    }

    /// The value of `field`, which is empty in a set; `None` if there is no such field.
    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        match &self.elements {
            Elements::Packed(packed) => Some(find_packed(packed, field, self.has_values)?.1),
            Elements::Trees(trees) => find(&trees[0], field, self.hasher),
        }
    }

    /// All fields with their values, from the one at `index` on.
    pub fn iter_from(&self, index: u64) -> impl Iterator<Item = (&[u8], &[u8])> {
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
    pub fn position_of(&self, hash: u32) -> u64 {
        match &self.elements {
            Elements::Packed(_) => 0,
            Elements::Trees(trees) => trees[0].lower_bound(&hash.to_be_bytes()).0,
        }
    }

    pub const fn hasher(&self) -> Hasher {
        self.hasher
    }

    #[inline]
    pub fn hash(&self, field: &[u8]) -> u32 {
        hash(field, self.hasher)
    }

    /// Gives `field` this value; says whether it is new.
    pub fn put(&mut self, field: &[u8], value: &[u8]) -> bool {
        let hasher = self.hasher;
        self.put_packed(field, value)
            .unwrap_or_else(|| swap(&mut self.unpack()[0], field, value, hasher, |_| ()).is_none())
    }

    /// The same, unless the fields are in a tree or have to move into one.
    fn put_packed(&mut self, field: &[u8], value: &[u8]) -> Option<bool> {
        let width = self.width();
        let Elements::Packed(packed) = &mut self.elements else { return None };
        let found = find_packed(packed, field, self.has_values).map(|(range, _)| range);
        let (is_new, bytes) = (found.is_none(), packed.len() + field.len() + value.len());
        // Only a new field can be one too many.
        let count = || if is_new { packed::elements(packed).count() as u64 / width + 1 } else { 0 };
        if !self.packing.holds(bytes as u64, count) {
            return None;
        }
        let packed = packed.to_mut();
        let range = match found {
            Some(range) => range.start + packed::length(field)..range.end,
            None => {
                packed::splice(packed, packed.len()..packed.len(), Some(field));
                packed.len()..packed.len()
            }
        };
        if self.has_values {
            packed::splice(packed, range, Some(value));
        }
        Some(is_new)
    }

    /// Removes `field`; says whether it was there.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        match &mut self.elements {
            Elements::Packed(packed) => {
                let found = find_packed(packed, field, self.has_values).map(|(range, _)| range);
                found.map(|range| packed::splice(packed.to_mut(), range, None)).is_some()
            }
            Elements::Trees(trees) => {
                take(&mut trees.to_mut()[0], field, self.hasher, |_| ()).is_some()
            }
        }
    }

    /// Moves packed fields into a tree. Returns the [trees](Self::trees).
    #[inline]
    pub fn unpack(&mut self) -> &mut Vec<Tree> {
        if self.is_packed() {
            self.elements = Elements::Trees(vec![in_tree(self.iter_from(0), self.hasher)].into());
        }
        let Elements::Trees(trees) = &mut self.elements else { unreachable!("it is unpacked") };
        trees.to_mut()
    }

    const fn width(&self) -> u64 {
        if self.has_values { 2 } else { 1 }
    }
}

/// What the element of a field begins with in a tree.
#[inline]
pub fn hash(field: &[u8], hasher: Hasher) -> u32 {
    let [a, b, c, d, ..] = hasher.hash(field).to_be_bytes();
    u32::from_be_bytes([a, b, c, d])
}

/// The value of a field in a tree.
pub(super) fn find<'t>(tree: &'t Tree, field: &[u8], hasher: Hasher) -> Option<&'t [u8]> {
    with_element(hash(field, hasher), field, &[], |place| tree.find(place)?.strip_prefix(place))
}

/// Gives a field in a tree this value. Returns what `read` makes of the one that it had.
pub(super) fn swap<T>(
    tree: &mut Tree,
    field: &[u8],
    value: &[u8],
    hasher: Hasher,
    mut read: impl FnMut(&[u8]) -> T,
) -> Option<T> {
    with_element(hash(field, hasher), field, value, |element| {
        let place = &element[..element.len() - value.len()];
        tree.swap(place, Some(element), |old| read(&old[place.len()..]))
    })
}

/// Removes a field from a tree. Returns what `read` makes of its value.
pub(super) fn take<T>(
    tree: &mut Tree,
    field: &[u8],
    hasher: Hasher,
    mut read: impl FnMut(&[u8]) -> T,
) -> Option<T> {
    with_element(hash(field, hasher), field, &[], |place| {
        tree.swap(place, None, |old| read(&old[place.len()..]))
    })
}

/// The fields of a tree, with their values, that another has too. Both have the same order, so one
/// walk finds them. `None` if the other is so large that it is cheaper to look each field up.
/// It ends at the first field of `own` that `admits` refuses.
pub(super) fn common<'t>(
    own: &'t Tree,
    other: &'t Tree,
    admits: impl Fn(&[u8]) -> bool,
) -> Option<impl Iterator<Item = (&'t [u8], &'t [u8])>> {
    const WALKED_PER_LOOKUP: u64 = 4;
    let (few, many) = (own.summary(), other.summary());
    if many.count > WALKED_PER_LOOKUP * few.count || many.bytes > WALKED_PER_LOOKUP * few.bytes {
        return None;
    }
    let hash_of = |element: &[u8]| element.first_chunk().copied().map(u32::from_be_bytes);
    let mut others = other.iter_from(0).peekable();
    let own = own.iter_from(0).map(|element| (element, parts(element)));
    let own = own.take_while(move |(_, (field, _))| admits(field));
    Some(own.filter_map(move |(element, (field, value))| {
        let hash = hash_of(element);
        let place = &element[..element.len() - value.len()];
        let is_before = |it: &[u8]| hash_of(it) < hash || (hash_of(it) == hash && it < place);
        while others.next_if(|it| is_before(it)).is_some() {}
        others.next_if(|it| hash_of(it) == hash && it.starts_with(place)).map(|_| (field, value))
    }))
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
fn with_element<T>(hash: u32, field: &[u8], value: &[u8], then: impl FnOnce(&[u8]) -> T) -> T {
    let place = HASH + packed::length(field);
    with_zeros(place + value.len(), |element| {
        element[..HASH].copy_from_slice(&hash.to_be_bytes());
        packed::write(Some(field), &mut element[HASH..place]);
        element[place..].copy_from_slice(value);
        then(element)
    })
}

/// Puts fields that are all different, each with its value, into a tree.
pub(super) fn in_tree<'f, V: AsRef<[u8]>>(
    fields: impl Iterator<Item = (&'f [u8], V)>,
    hasher: Hasher,
) -> Tree {
    let mut fields: Vec<_> =
        fields.map(|(name, value)| (hash(name, hasher), name, value)).collect();
    let place = |field| with_element(0, field, &[], <[u8]>::to_vec);
    fields.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| place(a.1).cmp(&place(b.1))));
    let mut leaves = Leaves::new(Sequence::Sorted);
    for (hash, field, value) in fields {
        with_element(hash, field, value.as_ref(), |element| leaves.push(element));
    }
    leaves.into_tree()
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
    use crate::base::version::Version;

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

    #[test]
    fn a_walk_finds_the_common_fields() {
        let tree = |step: usize, value: &[u8]| {
            let names = Vec::from_iter((0..3000).step_by(step).map(|it: u32| it.to_string()));
            in_tree(names.iter().map(|name| (name.as_bytes(), value)), HASHER)
        };
        let (own, other, both) = (tree(3, b"own"), tree(2, b""), tree(6, b"own"));
        assert!(common(&own, &other, |_| true).unwrap().eq(both.iter_from(0).map(parts)));
    }

    proptest! {
        #[test]
        fn fields_are_a_map(
            steps in prop::collection::vec((0..300_u32, 0..90_usize, 0..4_u8), 0..600),
            has_values: bool,
            version in 2..=3_u32,
        ) {
            let packing = Packing::at(Version::new(version));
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
