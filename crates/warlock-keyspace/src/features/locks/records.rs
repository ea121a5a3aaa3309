//! Reads and writes the items of the database of locks, and counts the work.

use smallvec::{SmallVec, smallvec};
use warlock_data::base::error::Outcome;
use warlock_data::log::entry::User;
use warlock_data::value::item::Item;
use warlock_data::value::sorted::SortedSet;
use wincode::config::DefaultConfig;
use wincode::{SchemaRead, SchemaWrite};

use super::Locks;

pub(super) struct Records<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub(super) const fn records(&mut self) -> Records<'_, 'a> {
        Records { locks: self.lend() }
    }
}

impl Records<'_, '_> {
    /// The member of a sorted set that has the earliest time, with that.
    pub(super) fn first_of(&mut self, set: u8) -> Outcome<Option<(Vec<u8>, u64)>> {
        self.ranking(&[set], |all| {
            all.iter_from(0).next().map(|it| (it.0.to_vec(), number_of(it.1)))
        })
    }

    /// Gives a member of a sorted set a score, or removes it. Returns how many members the set has
    /// had, and how many it has now.
    pub(super) fn rank(
        &mut self,
        key: &[u8],
        member: &[u8],
        score: Option<f64>,
    ) -> Outcome<[u64; 2]> {
        self.charge(key.len() + member.len());
        let scope = &mut *self.locks.scope;
        scope.edit(scope.key(key), |set: &mut SortedSet<'_>| {
            let before = set.len();
            match score {
                Some(score) => _ = set.put(member, score),
                None => _ = set.remove(member),
            }
            Ok([before, set.len()])
        })
    }

    pub(super) fn ranking<T>(
        &mut self,
        key: &[u8],
        look: impl FnOnce(&SortedSet<'_>) -> Option<T>,
    ) -> Outcome<Option<T>> {
        self.charge(key.len());
        let scope = &mut *self.locks.scope;
        Ok(scope.view::<SortedSet<'_>>(scope.key(key))?.as_ref().and_then(look))
    }

    /// Enters a number into a sorted set of numbers, or removes it.
    pub(super) fn list(&mut self, key: &[u8], number: u64, is_listed: bool) -> Outcome {
        self.rank(key, &number.to_be_bytes(), is_listed.then_some(number as f64)).map(drop)
    }

    /// The first numbers of such a set that are not below `from`.
    pub(super) fn listed(&mut self, key: &[u8], from: u64, most: usize) -> Outcome<Vec<u64>> {
        let numbers = self.ranking(key, |all| {
            let first = if from == 0 { 0 } else { all.before_score(|it| number_of(it) < from) };
            Some(all.iter_from(first).take(most).map(|(_, score)| number_of(score)).collect())
        });
        Ok(numbers?.unwrap_or_default())
    }

    /// How many members a sorted set has.
    pub(super) fn count(&mut self, key: &[u8]) -> Outcome<u64> {
        Ok(self.ranking(key, |all| Some(all.len()))?.unwrap_or(0))
    }

    /// Shows every item. All shards stay locked.
    pub(super) fn visit(&mut self, mut look: impl FnMut(&Item)) -> Outcome {
        self.locks.scope.lock_all()?;
        self.locks.scope.locked().all().for_each(|item| look(&item));
        Ok(())
    }

    /// What follows the first byte in the keys of one kind, in ascending order.
    pub(super) fn keys_of(&mut self, kind: u8) -> Outcome<Vec<Vec<u8>>> {
        let mut keys = Vec::new();
        self.visit(|item| keys.extend(item.key().strip_prefix(&[kind]).map(<[u8]>::to_vec)))?;
        self.locks.scope.budget.charge(self.locks.scope.keys()?);
        keys.iter().for_each(|key| self.charge(key.len()));
        self.locks.scope.release()?;
        keys.sort_unstable();
        Ok(keys)
    }

    /// The same for a kind whose keys are [`numbered`].
    pub(super) fn numbers_of(&mut self, kind: u8) -> Outcome<Vec<u64>> {
        Ok(self.keys_of(kind)?.iter().map(|key| number_in(key)).collect())
    }

    pub(super) fn get<T>(&mut self, key: &[u8]) -> Outcome<Option<T>>
    where
        T: for<'de> SchemaRead<'de, DefaultConfig, Dst = T>,
    {
        self.decode(key, |bytes| wincode::deserialize_exact(bytes).ok())
    }

    #[inline]
    pub(super) fn decode<T>(
        &mut self,
        key: &[u8],
        read: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Outcome<Option<T>> {
        let scope = &mut *self.locks.scope;
        let Some(text) = scope.string(scope.key(key))? else {
            self.charge(0);
            return Ok(None);
        };
        let (length, record) = (text.len(), read(&text.bytes()));
        self.charge(length);
        Ok(record)
    }

    pub(super) fn put(&mut self, key: &[u8], bytes: &[u8]) {
        self.charge(bytes.len());
        self.put_uncharged(key, bytes);
    }

    pub(super) fn put_uncharged(&mut self, key: &[u8], bytes: &[u8]) {
        self.locks.scope.put_string(self.locks.scope.key(key), bytes, None);
    }

    /// Returns whether there was such an item.
    pub(super) fn remove(&mut self, key: &[u8]) -> bool {
        self.locks.scope.remove(self.locks.scope.key(key))
    }

    /// Counts the work on an item of so many bytes.
    pub(super) const fn charge(&mut self, bytes: usize) {
        let work = 3 + bytes as u64 / 16;
        self.locks.add_work(work);
        self.locks.scope.budget.charge(work);
    }
}

pub(super) type Encoded = SmallVec<[u8; INLINE]>;

/// Bytes of a record that need no allocation.
const INLINE: usize = 256;

#[inline(always)]
pub(super) fn encoded<T: SchemaWrite<DefaultConfig, Src = T>>(record: &T) -> Encoded {
    const SMALL: &str = "limits keep records small";
    let length = wincode::serialized_size(record).ok().and_then(|it| it.try_into().ok());
    let mut bytes = match length.expect(SMALL) {
        length @ ..=INLINE => SmallVec::from_buf_and_len([0; INLINE], length),
        length => smallvec![0; length],
    };
    wincode::serialize_into(&mut bytes[..], record).expect(SMALL);
    bytes
}

/// The record of a claim or session is followed by the number of its user, unless that is user 0.
/// Feature version 1 has no other users.
#[inline(always)]
pub(super) fn encoded_with_user<T>(record: &T, user: User) -> Encoded
where
    T: SchemaWrite<DefaultConfig, Src = T>,
{
    let mut bytes = encoded(record);
    if user != User::ANONYMOUS {
        bytes.extend_from_slice(&(user.0 as u64).to_le_bytes());
    }
    bytes
}

/// The user in the bytes behind a record.
pub(super) fn user_in(rest: &[u8]) -> Option<User> {
    match rest {
        [] => Some(User::ANONYMOUS),
        number => u64::from_le_bytes(number.try_into().ok()?).try_into().ok().map(User),
    }
}

pub(super) fn numbered(kind: u8, number: u64) -> [u8; 9] {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// The number with which a key or a member ends.
pub(super) fn number_in(key: &[u8]) -> u64 {
    key.last_chunk().copied().map_or(0, u64::from_be_bytes)
}

#[expect(clippy::cast_possible_truncation, reason = "scores here are integers of 53 bits")]
pub(super) const fn number_of(score: f64) -> u64 {
    score.abs() as u64
}
