//! Sorted sets: members in the order of their scores, and of their bytes where scores are equal.
//!
//! An element is the score, in a form whose bytes have the order of the numbers, and the member. A
//! few are packed; many are in a tree, beside another one that finds the score of a member.

use std::ops::Range;

use super::elements::Elements;
use super::fields::{self, Fields};
use super::packed::{self, with_zeros};
use super::tree::{Leaves, Sequence, Tree};
use super::{Encoding, Packing, Value, View};
use crate::base::placement::Hasher;

#[derive(Clone, Debug)]
pub struct SortedSet<'a> {
    /// In trees, it has one index: the members as fields, with their scores.
    by_score: Elements<'a>,
    encoding: Encoding,
    hasher: Hasher,
    packing: Packing,
}

impl<'a> View<'a> for SortedSet<'a> {
    const NEW: Encoding = Encoding::SmallSortedSet;

    #[inline]
    fn of(encoding: Encoding, value: Value<'a>, hasher: Hasher) -> Self {
        Self { by_score: Elements::of(value), encoding, hasher, packing: Packing::Few }
    }

    fn packed(self, packing: Packing) -> Self {
        Self { packing, ..self }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        (self.encoding, self.by_score.into_value())
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.by_score.is_empty()
    }
}

impl SortedSet<'_> {
    pub fn len(&self) -> u64 {
        self.by_score.len()
    }

    pub fn bytes(&self) -> u64 {
        self.by_score.bytes()
    }

    /// The score of every member, in the order of their hashes; none while there are few.
    pub fn by_member(&self) -> Option<Fields<'_>> {
        let index = self.by_score.trees().get(BY_MEMBER..)?;
        Some(Fields::of(Value::Trees(index.into()), self.hasher, true))
    }

    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.by_score {
            Elements::Packed(packed) => find_packed(packed, member).map(|(_, score)| score),
            Elements::Trees(trees) => {
                fields::find(&trees[BY_MEMBER], member, self.hasher).map(score_of)
            }
        }
    }

    /// The members that another set has too, in no order, if one walk through both finds them.
    /// It ends at the first of its own members that `admits` refuses.
    pub fn common<'s>(
        &'s self,
        other: &'s Self,
        admits: impl Fn(&[u8]) -> bool,
    ) -> Option<impl Iterator<Item = (&'s [u8], f64)>> {
        let (own, other) = (self.by_score.trees(), other.by_score.trees());
        let common = fields::common(own.get(BY_MEMBER)?, other.get(BY_MEMBER)?, admits)?;
        Some(common.map(|(member, score)| (member, score_of(score))))
    }

    /// How many members are before this one, and its score.
    pub fn rank(&self, member: &[u8]) -> Option<(u64, f64)> {
        let score = self.score(member)?;
        Some((with_element(member, score, |element| self.by_score.lower_bound(element)), score))
    }

    pub fn iter_from(&self, index: u64) -> impl Iterator<Item = (&[u8], f64)> {
        self.by_score.iter_from(index).map(parts)
    }

    /// The members before `index`, from the last to the first.
    pub fn iter_back(&self, index: u64) -> impl Iterator<Item = (&[u8], f64)> {
        self.by_score.iter_back(index).map(parts)
    }

    /// The number of leading members for whose score `is_before` holds.
    pub fn before_score(&self, is_before: impl Fn(f64) -> bool) -> u64 {
        self.by_score.partition_point(|element| is_before(parts(element).1))
    }

    /// The same for the scores below a number, and perhaps equal to it. It reads fewer nodes.
    pub fn below(&self, bound: f64, or_equal: bool) -> u64 {
        let end = u64::from_be_bytes(score_key(bound)) + u64::from(or_equal);
        let is_before =
            |it: &[u8]| it.first_chunk().is_some_and(|it| u64::from_be_bytes(*it) < end);
        match self.by_score.trees() {
            [] => self.by_score.partition_point(is_before),
            [by_score, ..] => by_score.lower_bound(&end.to_be_bytes()).0,
        }
    }

    /// The same by member, which makes sense only where all scores are equal.
    pub fn before_member(&self, is_before: impl Fn(&[u8]) -> bool) -> u64 {
        self.by_score.search(|element| is_before(parts(element).0))
    }

    /// Gives a member this score, which is a number; returns the one that it had, if any.
    pub fn put(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let old = match &mut self.by_score {
            Elements::Packed(packed) => put_packed(packed.to_mut(), member, score),
            Elements::Trees(trees) => put_in_trees(trees.to_mut(), member, score, self.hasher),
        };
        if old.is_none() {
            self.unpack_many();
        }
        let has_many = !self.by_score.trees().is_empty() && self.len() > SMALL_MEMBERS_MAX;
        if old != Some(score) && (member.len() > SMALL_LENGTH_MAX || has_many) {
            self.encoding = Encoding::SortedSet;
        }
        old
    }

    fn unpack_many(&mut self) {
        if let Elements::Packed(packed) = &self.by_score
            && !self.packing.holds(self.bytes(), || self.len())
        {
            self.by_score = in_trees(packed::elements(packed).map(parts), self.hasher);
        }
    }

    pub fn remove(&mut self, member: &[u8]) -> bool {
        let Some((rank, _)) = self.rank(member) else { return false };
        self.remove_range(rank..rank + 1);
        true
    }

    /// Removes the members at these positions, which are there.
    pub fn remove_range(&mut self, range: Range<u64>) {
        let is_much = || range.end - range.start > self.by_score.rebuilding() / REBUILT_SHARE;
        if !self.by_score.trees().is_empty() && is_much() {
            let left = self.iter_from(0).zip(0..range.start).map(|(member, _)| member);
            let left = left.chain(self.iter_from(range.end)).collect();
            *self = Self { encoding: self.encoding, ..collected(left, self.hasher, self.packing) };
            return;
        }
        if let Elements::Trees(trees) = &mut self.by_score
            && let [by_score, by_member] = &mut trees.to_mut()[..]
        {
            let count = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
            for element in by_score.iter_from(range.start).take(count) {
                fields::take(by_member, &element[SCORE..], self.hasher, |_| ());
            }
        }
        self.by_score.remove(range);
    }
}

/// Removing more than this fraction (1/n) of the members costs more than rebuilding.
const REBUILT_SHARE: u64 = 4;

/// Makes a sorted set of members that are all different.
pub fn collected<M: AsRef<[u8]>>(
    mut members: Vec<(M, f64)>,
    hasher: Hasher,
    packing: Packing,
) -> SortedSet<'static> {
    sort(&mut members);
    let members = members.iter().map(|(member, score)| (member.as_ref(), *score));
    let is_long = |(member, _): (&[u8], f64)| member.len() > SMALL_LENGTH_MAX;
    if members.len() as u64 > SMALL_MEMBERS_MAX || members.clone().any(is_long) {
        let by_score = in_trees(members, hasher);
        return SortedSet { by_score, encoding: Encoding::SortedSet, hasher, packing };
    }
    let mut all = Vec::new();
    for (member, score) in members {
        with_element(member, score, |element| packed::append(element, &mut all));
    }
    let mut set = SortedSet::of(SortedSet::NEW, Value::Packed(all.into()), hasher).packed(packing);
    set.unpack_many();
    set
}

/// Gives members the order and the scores that they would have in a sorted set.
pub fn sort<M: AsRef<[u8]>>(members: &mut [(M, f64)]) {
    members.iter_mut().for_each(|(_, score)| *score += 0.0);
    members
        .sort_unstable_by(|a, b| a.1.total_cmp(&b.1).then_with(|| a.0.as_ref().cmp(b.0.as_ref())));
}

/// Both trees, for members that are in order.
fn in_trees<'m>(
    members: impl Iterator<Item = (&'m [u8], f64)>,
    hasher: Hasher,
) -> Elements<'static> {
    let mut by_score = Leaves::new(Sequence::Sorted);
    let scored = members.map(|(member, score)| {
        with_element(member, score, |element| by_score.push(element));
        (member, score_key(score))
    });
    let by_member = fields::in_tree(scored, hasher);
    Elements::Trees(vec![by_score.into_tree(), by_member].into())
}

fn put_in_trees(trees: &mut [Tree], member: &[u8], score: f64, hasher: Hasher) -> Option<f64> {
    let [by_score, by_member] = trees else { unreachable!("a sorted set has two trees") };
    let old = fields::swap(by_member, member, &score_key(score), hasher, score_of);
    if old != Some(score) {
        with_element(member, old.unwrap_or(score), |element| {
            if old.is_some() {
                by_score.delete(element, true);
                element[..SCORE].copy_from_slice(&score_key(score));
            }
            by_score.add(element);
        });
    }
    old
}

fn put_packed(packed: &mut Vec<u8>, member: &[u8], score: f64) -> Option<f64> {
    let (range, old) = find_packed(packed, member).unzip();
    if old != Some(score) {
        if let Some(range) = range {
            packed::splice(packed, range, None);
        }
        let before = packed::elements(packed).take_while(|element| {
            let (other, other_score) = parts(element);
            (other_score, other) < (score, member)
        });
        let at = before.map(packed::length).sum();
        with_element(member, score, |element| packed::splice(packed, at..at, Some(element)));
    }
    old
}

/// The bytes that a packed member takes, and its score.
fn find_packed(packed: &[u8], member: &[u8]) -> Option<(Range<usize>, f64)> {
    let mut rest = packed;
    loop {
        let (element, behind) = packed::element(rest)?;
        let (score, other) = element.split_at(SCORE);
        // The last byte tells most of them apart, without a call.
        if other.last() == member.last() && other == member {
            return Some((packed.len() - rest.len()..packed.len() - behind.len(), score_of(score)));
        }
        rest = behind;
    }
}

#[inline]
fn with_element<T>(member: &[u8], score: f64, then: impl FnOnce(&mut [u8]) -> T) -> T {
    with_zeros(SCORE + member.len(), |element| {
        element[..SCORE].copy_from_slice(&score_key(score));
        element[SCORE..].copy_from_slice(member);
        then(element)
    })
}

/// Member and score of an element.
fn parts(element: &[u8]) -> (&[u8], f64) {
    let (score, member) = element.split_at(SCORE);
    (member, score_of(score))
}

/// The score in a form whose bytes have the order of the numbers; [`score_of`] reads it.
pub fn score_key(score: f64) -> [u8; SCORE] {
    // There is one zero: the other one would stand somewhere else.
    let bits = (score + 0.0).to_bits();
    let ordered = if bits & SIGN == 0 { bits | SIGN } else { !bits };
    ordered.to_be_bytes()
}

pub fn score_of(key: &[u8]) -> f64 {
    let ordered = u64::from_be_bytes(key.try_into().expect("a score has 8 bytes"));
    f64::from_bits(if ordered & SIGN == 0 { !ordered } else { ordered & !SIGN })
}

const BY_MEMBER: usize = 1;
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
    use crate::base::version::Version;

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
        for bound in [f64::NEG_INFINITY, -3.0, -0.0, 7.0, f64::INFINITY] {
            assert_eq!(set.below(bound, false), set.before_score(|score| score < bound));
            assert_eq!(set.below(bound, true), set.before_score(|score| score <= bound));
        }
        assert_eq!((set.len(), set.rank(b"nobody")), (model.len() as u64, None));
    }

    proptest! {
        #[test]
        fn members_are_in_order(
            steps in prop::collection::vec((0..200_u32, -20..20_i32, 0..5_u8), 0..500),
            version in 2..=3_u32,
        ) {
            let packing = Packing::at(Version::new(version));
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
