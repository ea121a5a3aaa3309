//! Hashes: fields with values, some of which may expire before the key does.
//!
//! What is due is removed little by little. Until then nobody sees it.

pub mod times;

use std::ops::Range;

use warlock_resp::mutant;

use self::times::Times;
use super::fields::{self, Fields};
use super::tree::Tree;
use super::{Encoding, Packing, Value, View, packed};
use crate::base::deadline::{Clock, Deadline, MICROSECONDS};
use crate::base::placement::Hasher;

/// What a hash holds.
///
/// While any field expires, two indexes follow the tree of the fields. One has the time, the
/// highest byte first, and then the field. The other has each field with its time.
///
/// A *time* is milliseconds of log time, or [`DATES`] plus those of a date. So the fields of each
/// clock are together, in the order in which they expire.
#[derive(Clone, Debug)]
pub struct Hash<'a> {
    fields: Fields<'a>,
    /// What packed fields have instead of the indexes.
    times: Times<'a>,
    /// What is due by this is there for nobody.
    clock: Clock,
    encoding: Encoding,
}

const BY_TIME: usize = 1;
const BY_FIELD: usize = 2;

impl<'a> View<'a> for Hash<'a> {
    const NEW: Encoding = Encoding::SmallHash;

    #[inline]
    fn of(encoding: Encoding, mut value: Value<'a>, hasher: Hasher) -> Self {
        let times = Times::take(&mut value);
        Self { fields: Fields::of(value, hasher, true), times, clock: Clock::default(), encoding }
    }

    fn at(self, log: Clock) -> Self {
        Self { clock: log, ..self }
    }

    fn packed(self, packing: Packing) -> Self {
        Self { fields: self.fields.packed(packing), ..self }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        (self.encoding, self.times.join(self.fields.into_value()))
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }
}

impl<'a> Hash<'a> {
    /// All fields, those included that are due: see [`shows`](Self::shows).
    pub const fn fields(&self) -> &Fields<'a> {
        &self.fields
    }

    /// Whether `field`, which is among them, is there for others.
    pub fn shows(&self, field: &[u8]) -> bool {
        self.deadline(field).is_none_or(|it| !self.clock.is_due(it)) || mutant!(DueFieldsStay)
    }

    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        self.fields.get(field).filter(|_| self.shows(field))
    }

    pub fn len(&self) -> u64 {
        self.fields.len() - self.due()
    }

    /// How many fields are due and not removed yet.
    pub fn due(&self) -> u64 {
        match self.fields.trees().get(BY_TIME) {
            Some(by_time) => due(by_time, self.clock),
            None => due_fields(&self.times, self.clock).count() as u64,
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let shows_all = self.due() == 0;
        self.fields.iter_from(0).filter(move |(field, _)| shows_all || self.shows(field))
    }

    /// Gives `field` this value for as long as there is the key; returns whether it is new.
    pub fn put(&mut self, field: &[u8], value: &[u8]) -> bool {
        let was_due = self.persist(field);
        self.write(field, value) || was_due
    }

    /// Gives `field` this value, and leaves it its deadline; returns whether it is new.
    pub fn update(&mut self, field: &[u8], value: &[u8]) -> bool {
        if !self.shows(field) {
            self.remove(field);
        }
        self.write(field, value)
    }

    fn write(&mut self, field: &[u8], value: &[u8]) -> bool {
        let is_new = self.fields.put(field, value);
        if !self.times.is_empty() && !self.fields.is_packed() {
            self.index_times();
        }
        let has_many = !self.fields.is_packed() && self.fields.len() > SMALL_FIELDS_MAX;
        if field.len().max(value.len()) > SMALL_LENGTH_MAX || has_many {
            self.encoding = Encoding::Hash;
        }
        is_new
    }

    /// Removes `field`; returns whether it was there.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        let was_due = self.persist(field);
        self.fields.remove(field) && !was_due
    }

    /// Removes the deadline of `field`; returns whether that hid it.
    #[inline]
    fn persist(&mut self, field: &[u8]) -> bool {
        if !self.has_deadlines() {
            return false;
        }
        let was_due = !self.shows(field);
        self.set_time(field, None);
        was_due
    }

    /// Whether any field expires before the key.
    pub fn has_deadlines(&self) -> bool {
        self.fields.trees().len() > BY_TIME || !self.times.is_empty()
    }

    /// When `field` expires, if it does.
    pub fn deadline(&self, field: &[u8]) -> Option<Deadline> {
        let (time, _) = match self.fields.trees().get(BY_FIELD) {
            Some(by_field) => parts(fields::find(by_field, field, self.fields.hasher())?),
            None => self.times.iter().find(|(_, other)| *other == field)?,
        };
        Some(deadline_of(time))
    }

    /// Has `field`, which is there, expire then, or never.
    pub fn set_deadline(&mut self, field: &[u8], deadline: Option<Deadline>) {
        self.set_time(field, deadline.map(time_of));
    }

    /// The same for a time as the indexes have it.
    pub(crate) fn set_time(&mut self, field: &[u8], ms: Option<u64>) {
        if !self.has_deadlines() && ms.is_none() {
            return;
        }
        let may_pack = self.fields.is_packed() && self.fields.packing() == Packing::Many;
        if self.times.is_empty() && !may_pack {
            return self.index_time(field, ms);
        }
        self.times.set(field, ms);
        if self.times.is_long() {
            self.index_times();
        }
    }

    #[cold]
    fn index_times(&mut self) {
        let times = std::mem::take(&mut self.times);
        times.iter().for_each(|(ms, field)| self.index_time(field, Some(ms)));
    }

    fn index_time(&mut self, field: &[u8], ms: Option<u64>) {
        let (hasher, trees) = (self.fields.hasher(), self.fields.unpack());
        trees.resize_with(BY_FIELD + 1, Tree::default);
        let (by_field, read) = (&mut trees[BY_FIELD], |time: &[u8]| parts(time).0);
        let old = match ms {
            Some(ms) => fields::swap(by_field, field, &ms.to_be_bytes(), hasher, read),
            None => fields::take(by_field, field, hasher, read),
        };
        if let Some(old) = old {
            trees[BY_TIME].delete(&element(old, field), true);
        }
        if let Some(ms) = ms {
            trees[BY_TIME].add(&element(ms, field));
        }
        if trees[BY_TIME].summary().count == 0 {
            trees.truncate(BY_TIME);
        }
    }

    /// Removes at most so many due fields, of each clock the first ones first. Says how many.
    pub fn expire(&mut self, most: usize) -> usize {
        let indexed = self.fields.trees().get(BY_TIME).into_iter().flat_map(|by_time| {
            due_places(by_time, self.clock).into_iter().flat_map(|places| {
                by_time.iter_from(places.start).zip(places).map(|(element, _)| parts(element).1)
            })
        });
        let due = indexed.chain(due_fields(&self.times, self.clock));
        let due: Vec<Vec<u8>> = due.take(most).map(<[u8]>::to_vec).collect();
        for field in &due {
            self.remove(field);
        }
        due.len()
    }
}

/// How many fields a hash has, including those that are due.
pub fn count(mut value: Value<'_>) -> u64 {
    Times::take(&mut value);
    match value {
        Value::Packed(fields) => packed::elements(&fields).count() as u64 / 2,
        Value::Trees(trees) => trees.first().map_or(0, |fields| fields.summary().count),
    }
}

/// When the first field of a hash expires by log time, and when the first by date.
pub(crate) fn first_deadlines(mut value: Value<'_>) -> [Option<Deadline>; 2] {
    let times = Times::take(&mut value);
    let Value::Trees(trees) = value else {
        let all = || times.iter().map(|(ms, _)| deadline_of(ms));
        return [false, true].map(|is_date| all().find(|it| it.is_date() == is_date));
    };
    let Some(by_time) = trees.get(BY_TIME) else { return [None; 2] };
    let deadline = |element: &[u8]| Some(deadline_of(u64::from_be_bytes(*element.first_chunk()?)));
    let first = by_time.get(0).and_then(deadline);
    let first_date = by_time.find(&DATES.to_be_bytes()).and_then(deadline);
    [first.filter(|it| !it.is_date()), first_date]
}

/// Whether all fields of a hash are due.
pub fn is_over(mut value: Value<'_>, log: Clock) -> bool {
    let times = Times::take(&mut value);
    let Value::Trees(trees) = value else {
        let due = due_fields(&times, log).count() as u64;
        return due > 0 && due == count(value);
    };
    let [fields, by_time, _] = &*trees else { return false };
    let count = fields.summary().count;
    let is_due = |element| log.is_due(deadline_of(parts(element).0));
    by_time.summary().count == count
        && by_time.get(0).is_none_or(is_due)
        && due(by_time, log) == count
}

fn due_fields<'t>(times: &'t Times<'_>, clock: Clock) -> impl Iterator<Item = &'t [u8]> {
    times.iter().filter(move |(ms, _)| clock.is_due(deadline_of(*ms))).map(|(_, field)| field)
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

/// The deadline for a time as the indexes have it.
pub fn deadline_of(time: u64) -> Deadline {
    match time.checked_sub(DATES) {
        Some(ms) => Deadline::new(ms, true),
        None => Deadline::new(time.min(Deadline::MAX_MS), false),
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
    use crate::base::version::Version;
    use crate::value::item::Item;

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
            version in 2..=3_u32,
            name_length in prop_oneof![Just(1), 1..250_usize],
        ) {
            let mut hash = Hash::of(Hash::NEW, Value::EMPTY, HASHER);
            let mut model = Model::new();
            let mut now_ms = 0;
            for (kind, name, ms) in steps {
                hash = hash.packed(Packing::at(Version::new(version)));
                let field = vec![name; name_length];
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
                        // A reader removes due fields from its copy, which has no rule.
                        hash = hash.at(log(now_ms)).packed(Packing::Few);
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
                let first = first_deadlines(value.clone());
                let over = is_over(value.clone(), log(now_ms));
                for (first, is_date) in first.into_iter().zip([false, true]) {
                    let all = model.values().filter_map(|(_, it)| *it);
                    let is_first = first == all.filter(|it| it.is_date() == is_date).min();
                    prop_assert!(is_first || first.is_some_and(|it| log(now_ms).is_due(it)));
                }
                prop_assert_eq!(over, model.is_empty() && count(value.clone()) > 0);
                let item = Item::new(b"key", encoding, value.clone(), None);
                check(&Hash::of(encoding, item.value(), HASHER).at(log(now_ms)), &model);
                hash = Hash::of(encoding, value, HASHER).at(log(now_ms));
            }
        }
    }
}
