//! Hashes: fields with values, some of which may expire before the key does.
//!
//! What is due is removed little by little. Until then nobody sees it.

use std::borrow::Cow;

use warlock_resp::mutant;

use super::fields::Fields;
use super::tree::Tree;
use super::{Encoding, Value, View};
use crate::base::deadline::{Clock, Deadline, MICROSECONDS};
use crate::base::placement::Hasher;

/// What a hash holds.
#[derive(Clone, Debug)]
pub(crate) struct Hash<'a> {
    fields: Fields<'a>,
    /// None while every field stays for as long as the key.
    timetable: Option<Timetable<'a>>,
    /// What is due by then is there for nobody, in milliseconds of log time.
    now_ms: u64,
    encoding: Encoding,
}

/// When fields expire, in milliseconds of log time. It stands in trees behind that of the fields.
#[derive(Clone, Debug)]
struct Timetable<'a> {
    /// Of each the time, the highest byte first, and the field.
    by_time: Cow<'a, Tree>,
    by_field: Fields<'a>,
}

impl<'a> View<'a> for Hash<'a> {
    const NEW: Encoding = Encoding::SmallHash;

    fn of(encoding: Encoding, value: Value<'a>, hasher: Hasher) -> Self {
        let table = |by_time: Cow<'a, Tree>, by_field: Cow<'a, Tree>| Timetable {
            by_time,
            by_field: Fields::of_tree(by_field, hasher),
        };
        let (value, timetable) = match value {
            Value::Trees(Cow::Borrowed([fields, by_time, by_field])) => (
                Value::Trees(Cow::Borrowed(std::slice::from_ref(fields))),
                Some(table(Cow::Borrowed(by_time), Cow::Borrowed(by_field))),
            ),
            Value::Trees(Cow::Owned(mut trees)) if trees.len() > 1 => {
                let mut rest = trees.split_off(1).into_iter().map(Cow::Owned);
                let timetable = rest.next().zip(rest.next());
                let timetable = timetable.map(|(by_time, by_field)| table(by_time, by_field));
                (Value::Trees(Cow::Owned(trees)), timetable)
            }
            value @ (Value::Packed(_) | Value::Trees(_)) => (value, None),
        };
        Self { fields: Fields::of(value, hasher, true), timetable, now_ms: 0, encoding }
    }

    fn at(self, log: Clock) -> Self {
        Self { now_ms: log.log_time_us / MICROSECONDS, ..self }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        let timetable = self.timetable.and_then(Timetable::into_trees);
        let value = match (self.fields.into_value(), timetable) {
            (Value::Trees(fields), Some(timetable)) => {
                let trees = fields.into_owned().into_iter().chain(timetable);
                Value::Trees(Cow::Owned(trees.collect()))
            }
            (value, _) => value,
        };
        (self.encoding, value)
    }

    fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }
}

impl<'a> Hash<'a> {
    /// All fields, those included that are due: see [`shows`](Self::shows).
    pub(crate) const fn fields(&self) -> &Fields<'a> {
        &self.fields
    }

    /// Whether `field`, which is among them, is there for others.
    pub(crate) fn shows(&self, field: &[u8]) -> bool {
        self.deadline(field).is_none_or(|ms| ms > self.now_ms) || mutant!(DueFieldsStay)
    }

    pub(crate) fn get(&self, field: &[u8]) -> Option<&[u8]> {
        self.fields.get(field).filter(|_| self.shows(field))
    }

    pub(crate) fn len(&self) -> u64 {
        self.fields.len() - self.due()
    }

    /// How many fields are due and not removed yet.
    pub(crate) fn due(&self) -> u64 {
        self.timetable.as_ref().map_or(0, |timetable| due(&timetable.by_time, self.now_ms))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.fields.iter_from(0).filter(|(field, _)| self.shows(field))
    }

    /// Gives `field` this value for as long as there is the key; returns whether it is new.
    pub(crate) fn put(&mut self, field: &[u8], value: &[u8]) -> bool {
        let was_there = self.shows(field);
        self.set_deadline(field, None);
        self.update(field, value) || !was_there
    }

    /// Gives `field` this value, and leaves it its deadline; returns whether it is new.
    pub(crate) fn update(&mut self, field: &[u8], value: &[u8]) -> bool {
        if !self.shows(field) {
            self.remove(field);
        }
        let is_new = self.fields.put(field, value);
        if field.len().max(value.len()) > SMALL_LENGTH_MAX || self.fields.len() > SMALL_FIELDS_MAX {
            self.encoding = Encoding::Hash;
        }
        is_new
    }

    /// Removes `field`; returns whether it was there.
    pub(crate) fn remove(&mut self, field: &[u8]) -> bool {
        let was_there = self.shows(field);
        self.set_deadline(field, None);
        self.fields.remove(field) && was_there
    }

    /// Whether any field expires before the key.
    pub(crate) const fn has_deadlines(&self) -> bool {
        self.timetable.is_some()
    }

    /// When `field` expires, in milliseconds of log time, if it does.
    pub(crate) fn deadline(&self, field: &[u8]) -> Option<u64> {
        self.timetable.as_ref()?.get(field)
    }

    /// Has `field`, which is there, expire then, or never.
    pub(crate) fn set_deadline(&mut self, field: &[u8], ms: Option<u64>) {
        if self.timetable.is_none() && ms.is_none() {
            return;
        }
        self.fields.unpack();
        let hasher = self.fields.hasher();
        let timetable = self.timetable.get_or_insert_with(|| Timetable::new(hasher));
        timetable.set(field, ms);
        if timetable.by_field.is_empty() {
            self.timetable = None;
        }
    }

    /// Removes the fields that are due, the first ones first, and at most so many. Says how many.
    pub(crate) fn expire(&mut self, most: usize) -> usize {
        let Some(timetable) = &self.timetable else { return 0 };
        let due = timetable.by_time.iter_from(0).map(parts);
        let due = due.take_while(|(at, _)| *at <= self.now_ms);
        let due: Vec<Vec<u8>> = due.take(most).map(|(_, field)| field.to_vec()).collect();
        for field in &due {
            self.remove(field);
        }
        due.len()
    }
}

/// When the first of the fields expires that are in these trees, if any does.
pub(crate) fn first_deadline(trees: &[Tree]) -> Option<Deadline> {
    let (ms, _) = parts(trees.get(1)?.iter_from(0).next()?);
    Some(Deadline::new(ms.min(Deadline::MAX_MS), false))
}

/// Whether all of the fields in these trees are due.
pub(crate) fn is_over(trees: &[Tree], log: Clock) -> bool {
    let [fields, by_time, _] = trees else { return false };
    due(by_time, log.log_time_us / MICROSECONDS) == fields.summary().count
}

/// How many elements are due by then.
fn due(by_time: &Tree, ms: u64) -> u64 {
    by_time.lower_bound(&ms.saturating_add(1).to_be_bytes()).0
}

impl Timetable<'_> {
    fn new(hasher: Hasher) -> Self {
        let empty = || Cow::Owned(Tree::default());
        Self { by_time: empty(), by_field: Fields::of_tree(empty(), hasher) }
    }

    fn into_trees(self) -> Option<[Tree; 2]> {
        Some([self.by_time.into_owned(), self.by_field.into_tree()?])
    }

    fn get(&self, field: &[u8]) -> Option<u64> {
        self.by_field.get(field).and_then(<[u8]>::first_chunk).map(|ms| u64::from_be_bytes(*ms))
    }

    fn set(&mut self, field: &[u8], ms: Option<u64>) {
        if let Some(old) = self.get(field) {
            self.by_time.to_mut().delete(&element(old, field), true);
            self.by_field.remove(field);
        }
        if let Some(ms) = ms {
            self.by_time.to_mut().add(&element(ms, field));
            self.by_field.put(field, &ms.to_be_bytes());
        }
    }
}

fn element(ms: u64, field: &[u8]) -> Vec<u8> {
    [&ms.to_be_bytes()[..], field].concat()
}

/// Time and field of an element.
fn parts(element: &[u8]) -> (u64, &[u8]) {
    let (ms, field) = element.split_first_chunk().expect("a time is in front of the field");
    (u64::from_be_bytes(*ms), field)
}

/// The most fields of a small hash, and the longest field or value, as in Redis.
const SMALL_FIELDS_MAX: u64 = 512;
const SMALL_LENGTH_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const HASHER: Hasher = Hasher { seed: 7, shard_bits: 2 };

    /// Value and deadline of each field.
    type Model = BTreeMap<Vec<u8>, (u8, Option<u64>)>;

    fn log(ms: u64) -> Clock {
        Clock { log_time_us: ms * MICROSECONDS, date_ahead_us: 0 }
    }

    fn check(hash: &Hash<'_>, model: &Model) {
        assert_eq!(hash.len(), model.len() as u64);
        assert_eq!(hash.iter().count(), model.len());
        for (field, (value, deadline)) in model {
            assert_eq!(hash.get(field), Some(&[*value][..]));
            assert_eq!(hash.deadline(field), *deadline);
        }
        assert!(hash.has_deadlines() || model.values().all(|(_, ms)| ms.is_none()));
    }

    proptest! {
        #[test]
        fn fields_have_deadlines_of_their_own(
            steps in prop::collection::vec((0..9_u8, 0..40_u8, 1..50_u64), 0..200),
        ) {
            let mut hash = Hash::of(Hash::NEW, Value::EMPTY, HASHER);
            let mut model = Model::new();
            let mut now_ms = 0;
            for (kind, name, ms) in steps {
                let field = vec![name];
                let known = model.get_mut(&field);
                match (kind, known) {
                    (0 | 1, _) => {
                        hash.put(&field, &[kind]);
                        model.insert(field, (kind, None));
                    }
                    (2, Some(known)) => {
                        hash.update(&field, &[kind]);
                        known.0 = kind;
                    }
                    (3, _) => prop_assert_eq!(hash.remove(&field), model.remove(&field).is_some()),
                    (4, Some(known)) => {
                        hash.set_deadline(&field, None);
                        known.1 = None;
                    }
                    (5, _) => {
                        now_ms += ms / 8;
                        hash = hash.at(log(now_ms));
                        hash.expire(usize::from(name % 4));
                        model.retain(|_, (_, at)| at.is_none_or(|at| at > now_ms));
                    }
                    (_, Some(known)) => {
                        hash.set_deadline(&field, Some(now_ms + ms));
                        known.1 = Some(now_ms + ms);
                    }
                    _ => {}
                }
                let (encoding, value) = hash.into_value();
                let (first, over) = match &value {
                    Value::Trees(trees) => (first_deadline(trees), is_over(trees, log(now_ms))),
                    Value::Packed(_) => (None, false),
                };
                let expected = model.values().filter_map(|(_, ms)| *ms).min();
                let expected = expected.map(|ms| Deadline::new(ms, false));
                prop_assert!(first == expected || first.is_some_and(|it| log(now_ms).is_due(it)));
                prop_assert!(!over || model.is_empty());
                check(&Hash::of(encoding, Value::clone(&value), HASHER).at(log(now_ms)), &model);
                hash = Hash::of(encoding, value, HASHER).at(log(now_ms));
            }
        }
    }
}
