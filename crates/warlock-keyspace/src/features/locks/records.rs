//! Reads and writes the items of the database of locks, and counts the work.

use smallvec::{SmallVec, smallvec};
use warlock_data::base::error::Outcome;
use warlock_data::value::sorted::SortedSet;
use wincode::config::DefaultConfig;
use wincode::{SchemaRead, SchemaWrite};

use super::{DEADLINES, LINE, Locks};
use crate::keyspace::pending::Name;

impl Locks<'_, '_> {
    /// The member of a sorted set that has the earliest time, with that.
    pub(super) fn first_of(&mut self, set: u8) -> Outcome<Option<(Vec<u8>, u64)>> {
        self.ranking(&[set], |all| {
            all.iter_from(0).next().map(|it| (it.0.to_vec(), number_of(it.1)))
        })
    }

    /// Says when the claim or session with this key ends.
    pub(super) fn schedule(&mut self, key: &[u8], deadline_ms: Option<u64>) -> Outcome {
        self.rank(&[DEADLINES], key, deadline_ms.map(|ms| ms as f64))
    }

    /// Gives a member of a sorted set a score, or removes it.
    pub(super) fn rank(&mut self, key: &[u8], member: &[u8], score: Option<f64>) -> Outcome {
        self.rank_and_count(key, member, score).map(drop)
    }

    /// The same. Returns how many members the set has had, and how many it has now.
    pub(super) fn rank_and_count(
        &mut self,
        key: &[u8],
        member: &[u8],
        score: Option<f64>,
    ) -> Outcome<[u64; 2]> {
        self.note_item(key.len() + member.len());
        self.scope.edit(self.scope.key(key), |set: &mut SortedSet<'_>| {
            let before = set.len();
            match score {
                Some(score) => _ = set.put(member, score),
                None => _ = set.remove(member),
            }
            Ok([before, set.len()])
        })
    }

    pub(super) fn line<T>(
        &mut self,
        name: &[u8],
        look: impl FnOnce(&SortedSet<'_>) -> Option<T>,
    ) -> Outcome<Option<T>> {
        let Some(outlook) = self.scope.outlook else { return self.ranking(&line_of(name), look) };
        outlook.depend_on(Name::Lock(self.scope.hasher.hash(name)));
        self.ranking(&line_of(name), |line| {
            // The reader may not look at each of these claims.
            if line.len() > 1 {
                outlook.depend_on_all();
            }
            look(line)
        })
    }

    pub(super) fn ranking<T>(
        &mut self,
        key: &[u8],
        look: impl FnOnce(&SortedSet<'_>) -> Option<T>,
    ) -> Outcome<Option<T>> {
        self.note_item(key.len());
        Ok(self.scope.view::<SortedSet<'_>>(self.scope.key(key))?.as_ref().and_then(look))
    }

    /// What follows the first byte in the keys of one kind, in ascending order.
    pub(super) fn keys_of(&mut self, kind: u8) -> Outcome<Vec<Vec<u8>>> {
        self.scope.lock_all()?;
        let items = self.scope.locked().all();
        let keys = items.filter_map(|item| item.key().strip_prefix(&[kind]).map(<[u8]>::to_vec));
        let mut keys: Vec<Vec<u8>> = keys.collect();
        self.scope.budget.charge(self.scope.keys()?);
        keys.iter().for_each(|key| self.note_item(key.len()));
        self.scope.release()?;
        keys.sort_unstable();
        Ok(keys)
    }

    pub(super) fn get<T>(&mut self, key: &[u8]) -> Outcome<Option<T>>
    where
        T: for<'de> SchemaRead<'de, DefaultConfig, Dst = T>,
    {
        self.decode(key, |bytes| wincode::deserialize_exact(bytes).ok())
    }

    pub(super) fn decode<T>(
        &mut self,
        key: &[u8],
        read: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Outcome<Option<T>> {
        let text = self.scope.string(self.scope.key(key))?;
        let decode = |bytes: &[u8]| (bytes.len(), read(bytes));
        let (length, record) = text.map_or((0, None), |text| decode(&text.bytes()));
        self.note_item(length);
        Ok(record)
    }

    pub(super) fn put<T: SchemaWrite<DefaultConfig, Src = T>>(&mut self, key: &[u8], record: &T) {
        self.put_bytes(key, &encoded(record));
    }

    pub(super) fn put_bytes(&mut self, key: &[u8], bytes: &[u8]) {
        self.note_item(bytes.len());
        self.scope.put_string(self.scope.key(key), bytes, None);
    }

    /// Counts the work on an item of so many bytes.
    pub(super) fn note_item(&mut self, bytes: usize) {
        let work = 3 + bytes as u64 / 16;
        self.work += work;
        self.scope.budget.charge(work);
    }
}

pub(super) fn encoded<T: SchemaWrite<DefaultConfig, Src = T>>(record: &T) -> SmallVec<[u8; 256]> {
    const SMALL: &str = "limits keep records small";
    let length = wincode::serialized_size(record).ok().and_then(|it| it.try_into().ok());
    let mut bytes = smallvec![0; length.expect(SMALL)];
    wincode::serialize_into(&mut bytes[..], record).expect(SMALL);
    bytes
}

pub(super) fn line_of(name: &[u8]) -> SmallVec<[u8; 64]> {
    let mut key = smallvec![LINE];
    key.extend_from_slice(name);
    key
}

pub(super) fn numbered(kind: u8, number: u64) -> [u8; 9] {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

#[expect(clippy::cast_possible_truncation, reason = "scores here are integers of 53 bits")]
pub(super) const fn number_of(score: f64) -> u64 {
    score.abs() as u64
}
