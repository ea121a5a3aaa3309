//! Members of several sets, each of them once.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::base::placement::Hasher;

/// Different members in the order in which they came, which is the same on all replicas.
#[derive(Debug)]
pub(super) struct Distinct<'m, T> {
    members: Vec<(&'m [u8], T)>,
    /// Their hashes and places.
    places: HashTable<(u64, usize)>,
    hasher: Hasher,
}

impl<'m, T> Distinct<'m, T> {
    pub(super) fn new(hasher: Hasher) -> Self {
        Self { members: Vec::new(), places: HashTable::new(), hasher }
    }

    /// Adds a member, or has `merge` change what belongs to the one that is there.
    pub(super) fn add(&mut self, member: &'m [u8], value: T, merge: impl FnOnce(&mut T, T)) {
        let hash = self.hasher.hash(member);
        let Self { members, places, .. } = self;
        let is_it = |(other, place): &(u64, usize)| *other == hash && members[*place].0 == member;
        match places.entry(hash, is_it, |(hash, _)| *hash) {
            Entry::Occupied(known) => merge(&mut members[known.get().1].1, value),
            Entry::Vacant(vacant) => {
                vacant.insert((hash, members.len()));
                members.push((member, value));
            }
        }
    }

    pub(super) fn into_members(self) -> Vec<(&'m [u8], T)> {
        self.members
    }
}
