//! Sorted sets: members in the order of their scores, and of their bytes where scores are equal.
//!
//! An element is the score, in a form whose bytes have the order of the numbers, and the member. A
//! few are packed; many are in a tree, beside another one that finds the score of a member.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;

use super::elements::Elements;
use super::fields::Fields;
use super::packed::{SHORT, zeros};
use super::tree::{Leaves, Sequence};
use super::{Encoding, Packing, Value, View};
use crate::base::placement::Hasher;

#[derive(Clone, Debug)]
pub(crate) struct SortedSet<'a> {
    by_score: Elements<'a>,
    /// None while there are few.
    by_member: Option<Fields<'a>>,
    encoding: Encoding,
    hasher: Hasher,
    packing: Packing,
}

impl<'a> View<'a> for SortedSet<'a> {
    const NEW: Encoding = Encoding::SmallSortedSet;

    fn of(encoding: Encoding, value: Value<'a>, hasher: Hasher) -> Self {
        let (by_score, by_member) = match value {
            Value::Packed(_) => (Elements::of(value), None),
            Value::Trees(Cow::Borrowed(trees)) => {
                (Elements::Tree(Cow::Borrowed(&trees[0])), Some(Cow::Borrowed(&trees[1])))
            }
            Value::Trees(Cow::Owned(mut trees)) => {
                let by_member = trees.pop().map(Cow::Owned);
                (Elements::of(Value::Trees(Cow::Owned(trees))), by_member)
            }
        };
        let by_member = by_member.map(|tree| Fields::of_tree(tree, hasher));
        Self { by_score, by_member, encoding, hasher, packing: Packing::Few }
    }

    fn packed(self, packing: Packing) -> Self {
        Self { packing, ..self }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        let value = match (self.by_score, self.by_member.and_then(Fields::into_tree)) {
            (Elements::Tree(by_score), Some(by_member)) => {
                Value::Trees(Cow::Owned(vec![by_score.into_owned(), by_member]))
            }
            (by_score, _) => by_score.into_value(),
        };
        (self.encoding, value)
    }

    fn is_empty(&self) -> bool {
        self.by_score.is_empty()
    }
}

impl SortedSet<'_> {
    pub(crate) fn len(&self) -> u64 {
        self.by_score.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.by_score.bytes()
    }

    /// The score of every member, in the order of their hashes; none while there are few.
    pub(crate) const fn by_member(&self) -> Option<&Fields<'_>> {
        self.by_member.as_ref()
    }

    pub(crate) fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.by_member {
            Some(by_member) => by_member.get(member).map(score_of),
            None => self.iter_from(0).find(|(other, _)| *other == member).map(|(_, score)| score),
        }
    }

    /// How many members are before this one, and its score.
    pub(crate) fn rank(&self, member: &[u8]) -> Option<(u64, f64)> {
        let score = self.score(member)?;
        Some((self.by_score.lower_bound(&element(member, score)), score))
    }

    pub(crate) fn iter_from(&self, index: u64) -> impl Iterator<Item = (&[u8], f64)> {
        self.by_score.iter_from(index).map(parts)
    }

    /// The members before `index`, from the last to the first.
    pub(crate) fn iter_back(&self, index: u64) -> impl Iterator<Item = (&[u8], f64)> {
        self.by_score.iter_back(index).map(parts)
    }

    /// The number of leading members for whose score `is_before` holds.
    pub(crate) fn before_score(&self, is_before: impl Fn(f64) -> bool) -> u64 {
        self.by_score.partition_point(|element| is_before(parts(element).1))
    }

    /// The same by member, which makes sense only where all scores are equal.
    pub(crate) fn before_member(&self, is_before: impl Fn(&[u8]) -> bool) -> u64 {
        self.by_score.search(|element| is_before(parts(element).0))
    }

    /// Gives a member this score, which is a number; returns the one that it had, if any.
    pub(crate) fn put(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let old = match &mut self.by_member {
            Some(by_member) => by_member.swap(member, &score_key(score), score_of),
            None => self.score(member),
        };
        if old == Some(score) {
            return old;
        }
        if let Some(old) = old {
            self.by_score.delete(&element(member, old));
        }
        self.by_score.put(&element(member, score));
        if self.by_member.is_none() && !self.packing.holds(self.bytes(), || self.len()) {
            self.by_score.unpack_long(Sequence::Sorted);
            let members = self.by_score.iter_from(0).map(|it| (&it[SCORE..], &it[..SCORE]));
            self.by_member = Some(Fields::collected(members, self.hasher, true));
        }
        if member.len() > SMALL_LENGTH_MAX || self.len() > SMALL_MEMBERS_MAX {
            self.encoding = Encoding::SortedSet;
        }
        old
    }

    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        let Some((rank, _)) = self.rank(member) else { return false };
        self.remove_range(rank..rank + 1);
        true
    }

    /// Removes the members at these positions, which are there.
    pub(crate) fn remove_range(&mut self, range: Range<u64>) {
        let is_much = range.end - range.start > self.by_score.rebuilding() / REBUILT_SHARE;
        if self.by_member.is_some() && is_much {
            let left = self.iter_from(0).zip(0..range.start).map(|(member, _)| member);
            let left = left.chain(self.iter_from(range.end));
            let left = left.map(|(member, score)| (member.to_vec(), score)).collect();
            *self = Self { encoding: self.encoding, ..collected(left, self.hasher, self.packing) };
            return;
        }
        if let Some(by_member) = &mut self.by_member {
            let count = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
            for element in self.by_score.iter_from(range.start).take(count) {
                by_member.remove(&element[SCORE..]);
            }
        }
        self.by_score.remove(range);
    }
}

/// Removing more than this fraction (1/n) of the members costs more than rebuilding.
const REBUILT_SHARE: u64 = 4;

/// Makes a sorted set of members that are all different.
pub(crate) fn collected(
    mut members: Vec<(Vec<u8>, f64)>,
    hasher: Hasher,
    packing: Packing,
) -> SortedSet<'static> {
    let is_small = |(member, _): &(Vec<u8>, f64)| member.len() <= SMALL_LENGTH_MAX;
    if members.len() as u64 <= SMALL_MEMBERS_MAX && members.iter().all(is_small) {
        let mut set = SortedSet::of(SortedSet::NEW, Value::EMPTY, hasher).packed(packing);
        members.iter().for_each(|(member, score)| _ = set.put(member, *score));
        return set;
    }
    members.sort_unstable_by(|a, b| (score_key(a.1), &a.0).cmp(&(score_key(b.1), &b.0)));
    let mut by_score = Leaves::new(Sequence::Sorted);
    members.iter().for_each(|(member, score)| by_score.push(&element(member, *score)));
    let fields = members.iter().map(|(member, score)| (&member[..], score_key(*score)));
    let by_member = Fields::collected(fields, hasher, true);
    SortedSet {
        by_score: Elements::Tree(Cow::Owned(by_score.into_tree())),
        by_member: Some(by_member),
        encoding: Encoding::SortedSet,
        hasher,
        packing,
    }
}

#[inline]
fn element(member: &[u8], score: f64) -> SmallVec<[u8; SHORT]> {
    let mut element = zeros(SCORE + member.len());
    element[..SCORE].copy_from_slice(&score_key(score));
    element[SCORE..].copy_from_slice(member);
    element
}

/// Member and score of an element.
fn parts(element: &[u8]) -> (&[u8], f64) {
    let (score, member) = element.split_at(SCORE);
    (member, score_of(score))
}

/// The score in a form whose bytes have the order of the numbers; [`score_of`] reads it.
pub(crate) fn score_key(score: f64) -> [u8; SCORE] {
    // There is one zero: the other one would stand somewhere else.
    let bits = (score + 0.0).to_bits();
    let ordered = if bits & SIGN == 0 { bits | SIGN } else { !bits };
    ordered.to_be_bytes()
}

pub(crate) fn score_of(key: &[u8]) -> f64 {
    let ordered = u64::from_be_bytes(key.try_into().expect("a score has 8 bytes"));
    f64::from_bits(if ordered & SIGN == 0 { !ordered } else { ordered & !SIGN })
}

const SCORE: usize = 8;
const SIGN: u64 = 1 << 63;
/// The most members of a small sorted set, and the longest one, as in Redis.
const SMALL_MEMBERS_MAX: u64 = 128;
const SMALL_LENGTH_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const HASHER: Hasher = Hasher { seed: 7, shard_bits: 2 };

    #[test]
    fn scores_have_the_order_of_their_keys() {
        let scores =
            [f64::NEG_INFINITY, f64::MIN, -1.5, -5e-324, 0.0, 5e-324, 1.0, 1e300, f64::INFINITY];
        for pair in scores.windows(2) {
            assert!(score_key(pair[0]) < score_key(pair[1]), "{pair:?}");
        }
        for score in scores {
            assert_eq!(score_of(&score_key(score)).to_bits(), score.to_bits());
        }
        assert_eq!(score_key(-0.0), score_key(0.0));
    }

    fn check(set: &SortedSet<'_>, model: &BTreeMap<Vec<u8>, i32>) {
        let mut sorted: Vec<_> = model.iter().map(|(name, score)| (*score, &name[..])).collect();
        sorted.sort_unstable();
        let all = set.iter_from(0).map(|(name, score)| (score, name));
        assert!(all.eq(sorted.iter().map(|(score, name)| (f64::from(*score), *name))));
        let back: Vec<_> = set.iter_back(set.len()).map(|(name, _)| name).collect();
        assert!(back.into_iter().eq(sorted.iter().rev().map(|(_, name)| *name)));
        for (rank, (score, name)) in (0..).zip(sorted) {
            assert_eq!(set.rank(name), Some((rank, f64::from(score))));
        }
        assert_eq!((set.len(), set.rank(b"nobody")), (model.len() as u64, None));
    }

    proptest! {
        #[test]
        fn members_are_in_order(
            steps in prop::collection::vec((0..200_u32, -20..20_i32, 0..5_u8), 0..500),
            version in 2..=3_u32,
        ) {
            let packing = Packing::at(version);
            let mut set = SortedSet::of(SortedSet::NEW, Value::EMPTY, HASHER).packed(packing);
            let mut model = BTreeMap::new();
            for (name, score, kind) in steps {
                let name = name.to_string().into_bytes();
                if kind == 0 {
                    prop_assert_eq!(set.remove(&name), model.remove(&name).is_some());
                } else {
                    let old = set.put(&name, score.into());
                    prop_assert_eq!(old, model.insert(name, score).map(f64::from));
                }
            }
            check(&set, &model);
            let members = model.iter().map(|(name, score)| (name.clone(), f64::from(*score)));
            check(&collected(members.collect(), HASHER, packing), &model);
            let (encoding, value) = set.into_value();
            check(&SortedSet::of(encoding, value, HASHER), &model);
        }
    }
}
