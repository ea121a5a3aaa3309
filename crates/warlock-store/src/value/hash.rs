//! Hashes: fields with values, some of which may expire before the key does.
//!
//! What is due is removed little by little. Until then nobody sees it.

use std::borrow::Cow;
use std::ops::Range;

use warlock_resp::mutant;

use super::fields::Fields;
use super::tree::Tree;
use super::{Encoding, Packing, Value, View};
use crate::base::deadline::{Clock, Deadline, MICROSECONDS};
use crate::base::placement::Hasher;

/// What a hash holds.
#[derive(Clone, Debug)]
pub(crate) struct Hash<'a> {
    fields: Fields<'a>,
    /// None while every field stays for as long as the key.
    timetable: Option<Timetable<'a>>,
    /// What is due by this is there for nobody.
    clock: Clock,
    encoding: Encoding,
}

/// When fields expire. It stands in trees behind that of the fields.
///
/// A *time* is milliseconds of log time, or [`DATES`] plus those of a date. So the fields of each
/// clock are together, in the order in which they expire.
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
        let (fields, clock) = (Fields::of(value, hasher, true), Clock::default());
        Self { fields, timetable, clock, encoding }
    }

    fn at(self, log: Clock) -> Self {
        Self { clock: log, ..self }
    }

    fn packed(self, packing: Packing) -> Self {
        Self { fields: self.fields.packed(packing), ..self }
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
        self.deadline(field).is_none_or(|it| !self.clock.is_due(it)) || mutant!(DueFieldsStay)
    }

    pub(crate) fn get(&self, field: &[u8]) -> Option<&[u8]> {
        self.fields.get(field).filter(|_| self.shows(field))
    }

    pub(crate) fn len(&self) -> u64 {
        self.fields.len() - self.due()
    }

    /// How many fields are due and not removed yet.
    pub(crate) fn due(&self) -> u64 {
        self.timetable.as_ref().map_or(0, |timetable| due(&timetable.by_time, self.clock))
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

    /// When `field` expires, if it does.
    pub(crate) fn deadline(&self, field: &[u8]) -> Option<Deadline> {
        self.timetable.as_ref()?.get(field).map(deadline_of)
    }

    /// Has `field`, which is there, expire then, or never.
    pub(crate) fn set_deadline(&mut self, field: &[u8], deadline: Option<Deadline>) {
        self.set_time(field, deadline.map(time_of));
    }

    /// The same for a time as the [`Timetable`] has it.
    pub(crate) fn set_time(&mut self, field: &[u8], ms: Option<u64>) {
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

    /// Removes at most so many due fields, of each clock the first ones first. Says how many.
    pub(crate) fn expire(&mut self, most: usize) -> usize {
        let Some(timetable) = &self.timetable else { return 0 };
        let by_time = &timetable.by_time;
        let due = due_places(by_time, self.clock).into_iter().flat_map(|places| {
            by_time.iter_from(places.start).zip(places).map(|(element, _)| parts(element))
        });
        let due: Vec<Vec<u8>> = due.take(most).map(|(_, field)| field.to_vec()).collect();
        for field in &due {
            self.remove(field);
        }
        due.len()
    }
}

/// When the first of the fields in these trees expires by log time, and when the first by date.
pub(crate) fn first_deadlines(trees: &[Tree]) -> [Option<Deadline>; 2] {
    let Some(by_time) = trees.get(1) else { return [None; 2] };
    let deadline = |element: &[u8]| Some(deadline_of(u64::from_be_bytes(*element.first_chunk()?)));
    let first = by_time.iter_from(0).next().and_then(deadline);
    let first_date = by_time.lower_bound(&DATES.to_be_bytes()).1.and_then(deadline);
    [first.filter(|it| !it.is_date()), first_date]
}

/// Whether all of the fields in these trees are due.
pub(crate) fn is_over(trees: &[Tree], log: Clock) -> bool {
    let [fields, by_time, _] = trees else { return false };
    let count = fields.summary().count;
    by_time.summary().count == count && due(by_time, log) == count
}

/// How many elements are due.
fn due(by_time: &Tree, clock: Clock) -> u64 {
    due_places(by_time, clock).into_iter().map(|places| places.end - places.start).sum()
}

/// The positions of the elements that are due by log time, and of those that are by date.
fn due_places(by_time: &Tree, clock: Clock) -> [Range<u64>; 2] {
    let place = |time: u64| by_time.lower_bound(&time.to_be_bytes()).0;
    let [log_end, date_end] = [clock.log_time_us, clock.date_us()].map(|us| us / MICROSECONDS + 1);
    let (dates, count) = (place(DATES), by_time.summary().count);
    [0..place(log_end), dates..if dates == count { count } else { place(DATES + date_end) }]
}

fn time_of(deadline: Deadline) -> u64 {
    if deadline.is_date() { DATES.saturating_add(deadline.ms()) } else { deadline.ms() }
}

/// The deadline for a time as a timetable has it.
pub(crate) fn deadline_of(time: u64) -> Deadline {
    match time.checked_sub(DATES) {
        Some(ms) => Deadline::new(ms, true),
        None => Deadline::new(time.min(Deadline::MAX_MS), false),
    }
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

/// The time of the date 0. Feature version 1 may have stored log times a little above 2^63.
const DATES: u64 = 3 << 62;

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
    type Model = BTreeMap<Vec<u8>, (u8, Option<Deadline>)>;

    fn log(ms: u64) -> Clock {
        Clock { log_time_us: ms * MICROSECONDS, date_ahead_us: 7000 }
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
                        model.retain(|_, (_, at)| at.is_none_or(|at| !log(now_ms).is_due(at)));
                    }
                    (_, Some(known)) => {
                        let ahead = if kind == 8 { 7 } else { 0 };
                        known.1 = Some(Deadline::new(now_ms + ms + ahead, kind == 8));
                        hash.set_deadline(&field, known.1);
                    }
                    _ => {}
                }
                let (encoding, value) = hash.into_value();
                let (first, over) = match &value {
                    Value::Trees(trees) => (first_deadlines(trees), is_over(trees, log(now_ms))),
                    Value::Packed(_) => ([None; 2], false),
                };
                for (first, is_date) in first.into_iter().zip([false, true]) {
                    let all = model.values().filter_map(|(_, it)| *it);
                    let is_first = first == all.filter(|it| it.is_date() == is_date).min();
                    prop_assert!(is_first || first.is_some_and(|it| log(now_ms).is_due(it)));
                }
                prop_assert!(!over || model.is_empty());
                check(&Hash::of(encoding, Value::clone(&value), HASHER).at(log(now_ms)), &model);
                hash = Hash::of(encoding, value, HASHER).at(log(now_ms));
            }
        }
    }
}
