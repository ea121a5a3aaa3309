//! Finds the elements of a list by a hash, so that a batch of many changes scans the list once.

use hashbrown::HashTable;

/// The positions of the elements of a list. The owner of the list compares the candidates, and so
/// also skips the elements that it has removed.
#[derive(Clone, Default, Debug)]
pub(super) struct HashIndex<Position = usize>(HashTable<(u64, Position)>);

impl<Position: Copy> HashIndex<Position> {
    /// The index of elements that have these hashes and positions.
    pub(super) fn of(elements: impl Iterator<Item = (u64, Position)>) -> Self {
        let mut index = Self(HashTable::with_capacity(elements.size_hint().0));
        elements.for_each(|(hash, position)| index.insert(hash, position));
        index
    }

    pub(super) fn insert(&mut self, hash: u64, position: Position) {
        self.0.insert_unique(hash, (hash, position), |it| it.0);
    }

    /// The positions of the elements with this hash, in any order.
    pub(super) fn candidates(&self, hash: u64) -> impl Iterator<Item = Position> {
        self.0.iter_hash(hash).filter(move |it| it.0 == hash).map(|it| it.1)
    }
}
