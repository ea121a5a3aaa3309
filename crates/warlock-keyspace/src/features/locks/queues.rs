//! The claims at each name, in their order.
//!
//! Most locks have one claim, so a name that was free stores only the token and the owner of its
//! *sole holder*. A second claim turns that into a queue, which stays until the name is free again.

use std::borrow::Cow;

use smallvec::SmallVec;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::CLAIMS_PER_NAME;
use warlock_data::base::placement::{Hasher, Key};
use warlock_data::base::version::Feature;
use warlock_data::value::item::Item;
use warlock_data::value::sorted::SortedSet;
use warlock_data::value::string::Text;
use warlock_data::value::{Kind, Value, View};
use warlock_resp::mutant;

use super::records::number_of;
use super::{Claim, Locks, SHARED, WHOLE};
use crate::keyspace::pending::Name;

/// A part of the queue of one name.
#[derive(Debug, Default)]
pub struct LinePart {
    /// How many claims the queue has of this kind.
    pub total: u64,
    /// The numbers of some of them, the oldest first.
    pub numbers: Vec<u64>,
}

/// A name without claims, and the hash of the key that its item will have.
#[derive(Clone, Copy, Debug)]
pub(super) struct FreeName<'n> {
    name: &'n [u8],
    hash: u64,
}

/// Where a claim stands in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Admitted(u64),
    Waiting(u64),
}

impl Place {
    const fn score(self) -> f64 {
        match self {
            Self::Admitted(number) => -(number as f64),
            Self::Waiting(number) => number as f64,
        }
    }

    const fn of(score: f64) -> Self {
        if score < 0.0 { Self::Admitted(number_of(score)) } else { Self::Waiting(number_of(score)) }
    }
}

pub struct Queues<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn queues(&mut self) -> Queues<'_, 'a> {
        Queues { locks: self.lend() }
    }
}

impl Queues<'_, '_> {
    /// The names that have claims.
    pub fn names(&mut self) -> Outcome<Vec<Vec<u8>>> {
        self.locks.deadlines().require_settled()?;
        self.locks.records().keys_of(LINE)
    }

    /// The claim that an owner has at a name, with its number.
    pub fn claim_of(&mut self, name: &[u8], owner: &[u8]) -> Outcome<Option<(u64, Claim)>> {
        let Some(number) = self.view(name, |line| line.score(owner).map(number_of))? else {
            return Ok(None);
        };
        Ok(self.locks.claims().get(number)?.map(|claim| (number, claim)))
    }

    /// The numbers of the first claims at a name: those that are admitted, the newest first, and
    /// then those that wait, in their order.
    pub fn numbers(&mut self, name: &[u8], most: usize) -> Outcome<Vec<u64>> {
        let numbers = |line: &SortedSet<'_>| {
            Some(line.iter_from(0).take(most).map(|(_, score)| number_of(score)).collect())
        };
        Ok(self.view(name, numbers)?.unwrap_or_default())
    }

    /// So many of the admitted claims at a name, and of the others, each after the first `offset`.
    pub fn parts(&mut self, name: &[u8], offset: u64, most: usize) -> Outcome<[LinePart; 2]> {
        let parts = |line: &SortedSet<'_>| {
            let admitted = admitted_in(line);
            let waiting = line.len() - admitted;
            let number = |(_, score)| number_of(score);
            // The scores of admitted claims are negative, so the oldest of them is the last.
            let left = admitted.saturating_sub(offset);
            let taken = left.min(most as u64);
            let oldest = line.iter_from(left - taken).zip(0..taken).map(|(it, _)| number(it));
            let mut oldest: Vec<u64> = oldest.collect();
            oldest.reverse();
            let next = line.iter_from(admitted + offset.min(waiting)).take(most).map(number);
            Some([
                LinePart { total: admitted, numbers: oldest },
                LinePart { total: waiting, numbers: next.collect() },
            ])
        };
        Ok(self.view(name, parts)?.unwrap_or_default())
    }

    /// The names at which the claim with this number is the first that is not admitted.
    pub fn names_led_by(&mut self, number: u64) -> Outcome<Vec<Vec<u8>>> {
        let mut led = Vec::new();
        for name in self.locks.claims().get(number)?.into_iter().flat_map(|claim| claim.names) {
            if self.first_waiting(&name)? == Some(number) {
                led.push(name.to_vec());
            }
        }
        Ok(led)
    }

    /// The name, if nobody holds it or waits for it.
    #[inline]
    pub(super) fn free<'n>(&mut self, name: &'n [u8]) -> Outcome<Option<FreeName<'n>>> {
        let key = key_of(name);
        self.locks.records().charge(key.len());
        let key = self.locks.scope.key(&key);
        Ok(self.locks.scope.get(key)?.is_none().then_some(FreeName { name, hash: key.hash }))
    }

    /// Refuses a claim for a name that has as many as it may.
    pub(super) fn require_room(&mut self, name: &[u8]) -> Outcome {
        if self.view(name, |line| Some(line.len()))? >= Some(CLAIMS_PER_NAME) {
            let text = format!("ERR a lock has at most {CLAIMS_PER_NAME} holders and waiters");
            return Err(text.into());
        }
        Ok(())
    }

    /// The number of the oldest claim that is not admitted at a name.
    pub fn first_waiting(&mut self, name: &[u8]) -> Outcome<Option<u64>> {
        self.view(name, |line| line.iter_from(admitted_in(line)).next().map(|it| number_of(it.1)))
    }

    /// The newest of the admitted claims whose number is below `bound`.
    pub(super) fn admitted_below(&mut self, name: &[u8], bound: u64) -> Outcome<Option<u64>> {
        self.view(name, |line| {
            let place = line.before_score(|score| score <= Place::Admitted(bound).score());
            let score = line.iter_from(place).next()?.1;
            (score < 0.0).then(|| number_of(score))
        })
    }

    /// Whether there is room at a name, beside those that are admitted.
    pub(super) fn is_compatible(&mut self, name: &[u8], permits: u32) -> Outcome<bool> {
        let admitted = |line: &SortedSet<'_>| {
            let count = admitted_in(line);
            line.iter_from(0).next().filter(|_| count > 0).map(|(_, it)| (count, number_of(it)))
        };
        let Some((count, first)) = self.view(name, admitted)? else { return Ok(true) };
        let has_room = count < u64::from(permits) + u64::from(mutant!(OnePermitTooMany));
        let other = if has_room { self.locks.claims().get(first)? } else { None };
        let Some(other) = other else { return Ok(false) };
        if !self.locks.has(Feature::MixedPermits) || !other.is_for_permit() {
            return Ok(other.permits == permits);
        }
        Ok(permits != SHARED && (mutant!(OnePermitTooMany) || !self.is_full(name, count)?))
    }

    /// Whether a claim that is admitted at a semaphore allows no more than the `admitted` ones.
    /// None allows fewer.
    fn is_full(&mut self, name: &[u8], admitted: u64) -> Outcome<bool> {
        let (scope, permits) = (&*self.locks.scope, u32::try_from(admitted).unwrap_or(SHARED));
        let strictest = scope.state().lock_holdings.first_with(scope.hasher.hash(name), permits);
        Ok(match strictest.map(|it| it.waiting) {
            None => false,
            Some(None) => true,
            // Claims are admitted in the order of their numbers.
            Some(Some(number)) => self.first_waiting(name)?.is_none_or(|first| number < first),
        })
    }

    /// Every owner at a name, with its place.
    pub(super) fn places(&mut self, name: &[u8]) -> Outcome<Vec<(Vec<u8>, Place)>> {
        let places = |line: &SortedSet<'_>| {
            Some(line.iter_from(0).map(|(owner, it)| (owner.to_vec(), Place::of(it))).collect())
        };
        Ok(self.view(name, places)?.unwrap_or_default())
    }

    /// Gives a free name to a claim that has no other name.
    pub(super) fn occupy(&mut self, free: FreeName<'_>, owner: &[u8], token: u64) -> Outcome {
        let FreeName { name, hash } = free;
        if !self.locks.has(Feature::CompactLocks) {
            return self.stand(name, owner, Place::Admitted(token));
        }
        let (key, record) = (key_of(name), joined(token.to_le_bytes(), owner));
        self.locks.records().charge(key.len() + owner.len());
        self.locks.scope.put_string(Key { bytes: &key, hash }, &record, None);
        self.locks.scope.state_mut().lock_tally.lines += 1;
        Ok(())
    }

    /// Gives an owner a place in the queue of a name.
    pub(super) fn stand(&mut self, name: &[u8], owner: &[u8], place: Place) -> Outcome {
        let key = key_of(name);
        let [before, _] = match self.locks.records().rank(&key, owner, Some(place.score())) {
            Err(CommandError::WrongType) => {
                self.build_queue(&key)?;
                self.locks.records().rank(&key, owner, Some(place.score()))?
            }
            counts => counts?,
        };
        self.locks.scope.state_mut().lock_tally.lines += u64::from(before == 0);
        Ok(())
    }

    /// Takes an owner that stands at a name away from it. Returns whether others are left.
    pub(super) fn leave(&mut self, name: &[u8], owner: &[u8]) -> Outcome<bool> {
        let (key, scope) = (key_of(name), &mut *self.locks.scope);
        let hashed = scope.key(&key);
        let [before, after] = if scope.get(hashed)?.is_some_and(|it| it.kind() == Kind::String) {
            scope.remove(hashed);
            self.locks.records().charge(key.len() + owner.len());
            [1, 0]
        } else {
            self.locks.records().rank(&key, owner, None)?
        };
        self.locks.records().charge(key.len());
        self.locks.scope.state_mut().lock_tally.lines -= u64::from(before > 0 && after == 0);
        Ok(after > 0)
    }

    /// Replaces a sole holder by a queue that has it.
    fn build_queue(&mut self, key: &[u8]) -> Outcome {
        let scope = &mut *self.locks.scope;
        let record = scope.string(scope.key(key))?.expect(WHOLE).bytes().into_owned();
        let (owner, place) = sole_holder(&record);
        self.locks.records().remove(key);
        self.locks.records().rank(key, owner, Some(place.score())).map(drop)
    }

    fn view<T>(
        &mut self,
        name: &[u8],
        look: impl FnOnce(&SortedSet<'_>) -> Option<T>,
    ) -> Outcome<Option<T>> {
        let key = key_of(name);
        self.locks.records().charge(key.len());
        let scope = &mut *self.locks.scope;
        let (hasher, outlook) = (scope.hasher, scope.outlook);
        outlook.inspect(|outlook| outlook.depend_on(Name::Lock(hasher.hash(name))));
        let Some(line) = scope.get(hasher.key(&key))?.map(|item| queue_in(item, hasher)) else {
            return Ok(None);
        };
        // The reader may not look at each of these claims.
        outlook.filter(|_| line.len() > 1).inspect(|outlook| outlook.depend_on_all());
        Ok(look(&line))
    }
}

/// The queue that an item has, or stands for.
fn queue_in(item: &Item, hasher: Hasher) -> SortedSet<'_> {
    if item.kind() != Kind::String {
        return SortedSet::of(item.encoding(), item.value(), hasher);
    }
    let (text, nothing) = (Text::of_item(item), Value::Packed(Cow::Owned(Vec::new())));
    let (owner, place) = sole_holder(text.whole().expect(WHOLE));
    let mut line = SortedSet::of(SortedSet::NEW, nothing, hasher);
    line.put(owner, place.score());
    line
}

fn sole_holder(record: &[u8]) -> (&[u8], Place) {
    let (token, owner) = record.split_first_chunk().expect(WHOLE);
    (owner, Place::Admitted(u64::from_le_bytes(*token)))
}

fn admitted_in(line: &SortedSet<'_>) -> u64 {
    line.before_score(|score| score < 0.0)
}

#[inline(always)]
fn key_of(name: &[u8]) -> SmallVec<[u8; INLINE]> {
    joined([LINE], name)
}

#[inline(always)]
fn joined<const N: usize>(first: [u8; N], second: &[u8]) -> SmallVec<[u8; INLINE]> {
    let (mut both, length) = ([0; INLINE], N + second.len());
    let Some(rest) = both.get_mut(N..length) else { return [&first, second].concat().into() };
    rest.copy_from_slice(second);
    both[..N].copy_from_slice(&first);
    SmallVec::from_buf_and_len(both, length)
}

/// Bytes of a key or a record that need no allocation.
const INLINE: usize = 64;

/// The kind of its items.
pub const LINE: u8 = b'L';
