//! The tables in which a backend keeps keys.
//!
//! Commands, transactions, expiry, digests, memory accounting and snapshots are built on top, and
//! are the same for all backends. Nodes with different backends share one log, so every table lists
//! its keys in the order of their keyed hash. Callers hold the lock of the table's shard.

pub mod disk;
pub mod engine;
mod kind;
pub mod memory;
pub mod ordered;
pub mod redis;
pub mod saved;
pub mod uses;

use std::borrow::Cow;
use std::fmt::Debug;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use self::disk::{Disk, DiskTable};
pub use self::kind::StorageKind;
use self::memory::{Probe, Segments};
use self::uses::Uses;
use crate::base::limits::TABLES;
use crate::base::placement::{Hasher, Key};
use crate::value::item::{Item, Stub};
use crate::value::tree::Tree;

/// Creates the empty tables of a backend.
pub trait Storage: Debug + Send + Sync {
    /// As settings say it.
    fn name(&self) -> &'static str;

    /// One for each shard, for the database that has this place among the tables.
    fn database(&self, table: usize, shards: usize) -> Vec<Holder>;

    /// Where they write their changes back to, if they do.
    fn disk(&self) -> Option<Arc<Disk>> {
        None
    }
}

/// A table of any backend. A memory table is stored inline: a pointer would cost each command 4 %.
#[derive(Debug)]
pub enum Holder {
    Memory(Segments),
    Disk(Box<DiskTable>),
    Other(Box<dyn Table>),
}

impl Holder {
    /// Begins to prefetch a key, if this is a memory table.
    #[inline(always)]
    pub fn probe(&self, hasher: Hasher, hash: u64) -> Option<Probe<'_>> {
        match self {
            Self::Memory(table) => table.probe(hasher, hash),
            Self::Disk(_) | Self::Other(_) => None,
        }
    }
}

impl Deref for Holder {
    type Target = dyn Table;

    fn deref(&self) -> &(dyn Table + 'static) {
        match self {
            Self::Memory(table) => table,
            Self::Disk(table) => &**table,
            Self::Other(table) => &**table,
        }
    }
}

impl DerefMut for Holder {
    fn deref_mut(&mut self) -> &mut (dyn Table + 'static) {
        match self {
            Self::Memory(table) => table,
            Self::Disk(table) => &mut **table,
            Self::Other(table) => &mut **table,
        }
    }
}

/// The keys of one database in one shard, including expired ones that are not removed yet.
pub trait Table: Debug + Send + Sync {
    /// Whether it is known to have none.
    fn is_empty(&self) -> bool;

    fn find(&self, hasher: Hasher, key: Key<'_>) -> Option<Cow<'_, Item>>;

    /// The item, to be changed in place; not its key.
    fn find_mut(&mut self, hasher: Hasher, key: Key<'_>) -> Option<&mut Item>;

    /// Has a stub stand for the item of `key`, if that saves reading it, and gives that stub. The
    /// caller replaces the item before anybody else sees it.
    fn stub(&mut self, _key: Key<'_>) -> Option<Stub> {
        None
    }

    /// An item with this hash that `is_it` holds of. Several keys may share a hash.
    fn find_hash(&self, hasher: Hasher, hash: u64, is_it: Test<'_>) -> Option<Cow<'_, Item>>;

    /// Puts `item` in; returns the item of the same key that it replaces.
    fn put(&mut self, hasher: Hasher, hash: u64, item: Item) -> Option<Item>;

    fn remove(&mut self, hasher: Hasher, key: Key<'_>) -> Option<Item>;

    /// The first keys with a hash of at least `from`, up to some hundred, in ascending order of
    /// hash, then key. All keys of one hash come together. The table belongs to `shard`.
    fn page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_>;

    /// The same for a caller that may need only a few: it costs about what it returns.
    fn short_page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_> {
        self.page(hasher, shard, from)
    }

    /// A [page](Self::page) that may lack the items that are not wanted.
    fn sifted_page(&self, hasher: Hasher, shard: usize, from: u64, _wanted: Test<'_>) -> Page<'_> {
        self.page(hasher, shard, from)
    }

    /// Makes room for so many further keys at once.
    fn reserve(&mut self, _hasher: Hasher, _keys: usize) {}

    /// The keys of the database in all shards, if this table is the place for such an index.
    /// Whoever puts or removes a key keeps it true.
    fn index(&self) -> Option<&Tree> {
        None
    }

    fn index_mut(&mut self) -> Option<&mut Tree> {
        None
    }
}

impl dyn Table {
    /// All items with a hash of at least `from`, page by page. The table belongs to `shard`.
    pub fn walk(
        &self,
        hasher: Hasher,
        shard: usize,
        from: u64,
    ) -> impl Iterator<Item = (u64, Cow<'_, Item>)> {
        items_of(from, move |from| self.page(hasher, shard, from))
    }

    /// The same for a caller that may stop after a few.
    pub fn walk_some(
        &self,
        hasher: Hasher,
        shard: usize,
        from: u64,
    ) -> impl Iterator<Item = (u64, Cow<'_, Item>)> {
        items_of(from, move |from| self.short_page(hasher, shard, from))
    }
}

/// The items of consecutive pages, the first of which starts at `from`.
fn items_of<'t>(
    from: u64,
    page_at: impl Fn(u64) -> Page<'t>,
) -> impl Iterator<Item = (u64, Cow<'t, Item>)> {
    let mut next = Some(from);
    let pages = std::iter::from_fn(move || {
        let page = page_at(next?);
        next = page.next;
        Some(page.items)
    });
    pages.flatten()
}

/// A predicate that selects an item.
pub(crate) type Test<'a> = &'a dyn Fn(&Item) -> bool;

/// Consecutive keys of a table.
#[derive(Debug)]
pub struct Page<'a> {
    /// Each with its hash.
    pub items: Vec<(u64, Cow<'a, Item>)>,
    /// The hash from which on there may be more; none at the end of the table.
    pub next: Option<u64>,
}

/// Everything that one lock guards.
#[derive(Debug)]
#[repr(C)]
pub struct Shard {
    /// It comes first, to be in the cache line of the lock.
    pub uses: Uses,
    pub tables: [Holder; TABLES],
}

impl Shard {
    /// So many empty ones.
    pub fn all(storage: &dyn Storage, shards: usize) -> Vec<Self> {
        Self::all_of((0..TABLES).map(|table| storage.database(table, shards)).collect())
    }

    /// Those that have the tables of all these databases.
    pub fn all_of(databases: Vec<Vec<Holder>>) -> Vec<Self> {
        let shards = databases[0].len();
        let mut parts: Vec<_> = databases.into_iter().map(Vec::into_iter).collect();
        let mut next = |table: usize| parts[table].next().expect("each has one for each shard");
        let shard = |_| Self { uses: Uses::default(), tables: std::array::from_fn(&mut next) };
        (0..shards).map(shard).collect()
    }
}
