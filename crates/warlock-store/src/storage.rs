//! What a back end has to offer: somewhere to keep keys.
//!
//! Everything else is above this seam and alike for all of them: commands, transactions, expiry,
//! digests, the memory account, snapshots. Nodes with different back ends share one log, so a table
//! lists its keys in the order of their keyed hash, however it keeps them.
//!
//! Whoever calls a table has locked its shard, and gives references back before the lock. So one
//! that holds its data elsewhere can keep what it has read until it is next called to change
//! something.

use std::fmt::Debug;
use std::ops::{Deref, DerefMut};

use crate::item::Item;
use crate::limits::TABLES;
use crate::memory::Segments;
use crate::placement::{Hasher, Key};

/// Makes empty tables.
pub(crate) trait Storage: Debug + Send + Sync {
    fn table(&self) -> Holder;
}

/// A table where it is needed. One in memory stands there itself: to look for it elsewhere would
/// cost each command 4 %.
#[derive(Debug)]
pub(crate) enum Holder {
    Memory(Segments),
    #[cfg_attr(not(test), expect(dead_code, reason = "tests have tables of another kind"))]
    Other(Box<dyn Table>),
}

impl Deref for Holder {
    type Target = dyn Table;

    fn deref(&self) -> &(dyn Table + 'static) {
        match self {
            Self::Memory(table) => table,
            Self::Other(table) => &**table,
        }
    }
}

impl DerefMut for Holder {
    fn deref_mut(&mut self) -> &mut (dyn Table + 'static) {
        match self {
            Self::Memory(table) => table,
            Self::Other(table) => &mut **table,
        }
    }
}

/// The keys of one database in one shard, due or not.
pub(crate) trait Table: Debug + Send + Sync {
    fn is_empty(&self) -> bool;

    fn find(&self, hasher: Hasher, key: Key<'_>) -> Option<&Item>;

    /// The item, to be changed in place; not its key.
    fn find_mut(&mut self, hasher: Hasher, key: Key<'_>) -> Option<&mut Item>;

    /// An item with this hash that `is_it` holds of. Several keys may share a hash.
    fn find_hash(&self, hasher: Hasher, hash: u64, is_it: &dyn Fn(&Item) -> bool) -> Option<&Item>;

    /// Puts `item` in; returns the item of the same key that it replaces.
    fn put(&mut self, hasher: Hasher, hash: u64, item: Item) -> Option<Item>;

    fn remove(&mut self, hasher: Hasher, key: Key<'_>) -> Option<Item>;

    /// The first keys with a hash of at least `from`, some hundred of them, in ascending order of
    /// hash, then key. All keys of one hash come together. The table belongs to `shard`.
    fn page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_>;

    /// Makes room for so many further keys at once.
    fn reserve(&mut self, _hasher: Hasher, _keys: usize) {}

    /// Gets what leads to a key on its way from memory, a step for each call. The last one gives
    /// what is probably its item.
    fn prefetch(&self, _hasher: Hasher, _hash: u64, _step: usize) -> Option<&Item> {
        None
    }
}

/// Keys that follow each other in a table.
#[derive(Debug)]
pub(crate) struct Page<'a> {
    /// Each with its hash.
    pub(crate) items: Vec<(u64, &'a Item)>,
    /// The hash from which on there may be more; none at the end of the table.
    pub(crate) next: Option<u64>,
}

/// Everything that one lock guards.
#[derive(Debug)]
pub(crate) struct Shard {
    pub(crate) tables: [Holder; TABLES],
}

impl Shard {
    pub(crate) fn new(storage: &dyn Storage) -> Self {
        Self { tables: std::array::from_fn(|_| storage.table()) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::applier::with_storage;
    use crate::conformance::{agree, check_all};

    /// Keeps keys in the order that all tables list them in.
    #[derive(Debug)]
    struct Sorted;

    #[derive(Debug, Default)]
    struct SortedTable(BTreeMap<(u64, Vec<u8>), Item>);

    impl Storage for Sorted {
        fn table(&self) -> Holder {
            Holder::Other(Box::new(SortedTable::default()))
        }
    }

    fn entry(key: Key<'_>) -> (u64, Vec<u8>) {
        (key.hash, key.bytes.to_vec())
    }

    impl Table for SortedTable {
        fn is_empty(&self) -> bool {
            self.0.is_empty()
        }

        fn find(&self, _: Hasher, key: Key<'_>) -> Option<&Item> {
            self.0.get(&entry(key))
        }

        fn find_mut(&mut self, _: Hasher, key: Key<'_>) -> Option<&mut Item> {
            self.0.get_mut(&entry(key))
        }

        fn find_hash(&self, _: Hasher, hash: u64, is_it: &dyn Fn(&Item) -> bool) -> Option<&Item> {
            let found = self.0.range((hash, Vec::new())..).take_while(|((it, _), _)| *it == hash);
            found.map(|(_, item)| item).find(|item| is_it(item))
        }

        fn put(&mut self, _: Hasher, hash: u64, item: Item) -> Option<Item> {
            self.0.insert((hash, item.key().to_vec()), item)
        }

        fn remove(&mut self, _: Hasher, key: Key<'_>) -> Option<Item> {
            self.0.remove(&entry(key))
        }

        fn page(&self, _: Hasher, _: usize, from: u64) -> Page<'_> {
            let items = self.0.range((from, Vec::new())..).map(|((hash, _), item)| (*hash, item));
            Page { items: items.collect(), next: None }
        }
    }

    #[test]
    fn a_table_of_another_kind_makes_the_same_state() {
        check_all(|| with_storage(8, Box::new(Sorted)));
    }

    #[test]
    fn nodes_with_different_tables_agree() {
        agree(|| crate::new(8), || with_storage(8, Box::new(Sorted)));
    }
}
