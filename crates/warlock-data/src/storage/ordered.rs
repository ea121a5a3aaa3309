//! Tables in memory, and for each database a tree of all its keys in the order of their bytes.
//!
//! The tree is part of the table of the first shard. So the lock of that shard guards it, and it
//! goes wherever the database goes: `FLUSHDB`, `SWAPDB`, undo and snapshots know nothing of it.

use std::borrow::Cow;

use super::memory::Segments;
use super::{Holder, Page, Storage, Table, Test};
use crate::base::limits::DATABASES;
use crate::base::placement::{Hasher, Key};
use crate::value::item::Item;
use crate::value::tree::Tree;

/// Keeps everything in memory, and the keys of clients in their order too.
#[derive(Debug)]
pub struct Ordered;

impl Storage for Ordered {
    fn name(&self) -> &'static str {
        "ordered"
    }

    fn database(&self, table: usize, shards: usize) -> Vec<Holder> {
        let part = |shard| match shard == 0 && table < DATABASES {
            true => Holder::Other(Box::<Indexed>::default()),
            false => Holder::Memory(Segments::default()),
        };
        (0..shards).map(part).collect()
    }
}

#[derive(Debug, Default)]
struct Indexed {
    items: Segments,
    index: Tree,
}

impl Table for Indexed {
    fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    fn find(&self, hasher: Hasher, key: Key<'_>) -> Option<Cow<'_, Item>> {
        self.items.find(hasher, key)
    }

    fn find_mut(&mut self, hasher: Hasher, key: Key<'_>) -> Option<&mut Item> {
        self.items.find_mut(hasher, key)
    }

    fn find_hash(&self, hasher: Hasher, hash: u64, is_it: Test<'_>) -> Option<Cow<'_, Item>> {
        self.items.find_hash(hasher, hash, is_it)
    }

    fn put(&mut self, hasher: Hasher, hash: u64, item: Item) -> Option<Item> {
        self.items.put(hasher, hash, item)
    }

    fn remove(&mut self, hasher: Hasher, key: Key<'_>) -> Option<Item> {
        self.items.remove(hasher, key)
    }

    fn page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_> {
        self.items.page(hasher, shard, from)
    }

    fn short_page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_> {
        self.items.short_page(hasher, shard, from)
    }

    fn index(&self) -> Option<&Tree> {
        Some(&self.index)
    }

    fn index_mut(&mut self) -> Option<&mut Tree> {
        Some(&mut self.index)
    }
}
