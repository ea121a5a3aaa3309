//! One database as it was at one moment, for a reader that takes many steps.
//!
//! The reader locks one shard at a time. Before the applier first changes a key that the reader has
//! not passed, it saves what the key was. If a whole database is replaced, the view is lost and the
//! reader starts again. None of this is part of the replicated state.
//!
//! The list of views has a lock, which is taken after that of a shard and held only briefly.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use smallvec::SmallVec;
use warlock_data::base::deadline::Clock;
use warlock_data::base::error::CommandError;
use warlock_data::base::limits::LISTINGS_MAX;
use warlock_data::base::placement::Key;
use warlock_data::storage::Page;
use warlock_data::value::Value;
use warlock_data::value::item::Item;
use warlock_data::value::tree::Tree;

use super::scope::Scope;
use super::shared::Shared;

/// The applier's side of all views.
#[derive(Debug, Default)]
pub(crate) struct ReadViews {
    /// Whether `all` has any, so that other writes need no lock.
    is_any: AtomicBool,
    next_id: AtomicU64,
    /// By id, in the order of arrival. Only the first [`LISTINGS_MAX`] may be open.
    all: Mutex<Vec<(u64, Option<Saved>)>>,
}

/// What the applier saves for one open view.
#[derive(Debug)]
struct Saved {
    table: usize,
    has_values: bool,
    /// The first hash that the reader has not passed.
    next: Option<u64>,
    before: Past,
    /// The memory that `before` takes.
    bytes: usize,
}

/// What changed keys were, by their hash.
type Past = BTreeMap<u64, SmallVec<[Before; 1]>>;

#[derive(Clone, Debug)]
struct Before {
    /// Only its key counts if the key was not there.
    item: Item,
    was_there: bool,
}

impl Before {
    fn item(&self) -> Option<&Item> {
        self.was_there.then_some(&self.item)
    }

    fn bytes(&self) -> usize {
        2 * size_of::<(u64, SmallVec<[Self; 1]>)>() + self.item.head().len()
    }
}

fn find<'p>(past: &'p Past, hash: u64, key: &[u8]) -> Option<&'p Before> {
    past.get(&hash)?.iter().find(|before| before.item.key() == key)
}

impl Saved {
    fn keep_first(&mut self, key: Key<'_>, item: Option<&Item>) {
        let is_passed = self.next.is_none_or(|next| key.hash < next);
        if is_passed || find(&self.before, key.hash, key.bytes).is_some() {
            return;
        }
        let copy = item.map_or_else(
            || Item::named(key.bytes),
            |item| if self.has_values { item.clone() } else { without_value(item) },
        );
        let before = Before { item: copy, was_there: item.is_some() };
        self.bytes += before.bytes();
        self.before.entry(key.hash).or_default().push(before);
    }

    /// Moves the reader on to `next`, and takes out what it has passed.
    fn pass(&mut self, next: Option<u64>) -> Past {
        self.next = next;
        let ahead = next.map(|next| self.before.split_off(&next)).unwrap_or_default();
        let passed = mem::replace(&mut self.before, ahead);
        self.bytes -= passed.values().flatten().map(Before::bytes).sum::<usize>();
        passed
    }
}

fn without_value(item: &Item) -> Item {
    Item::new(item.key(), item.encoding(), Value::Packed(Cow::Borrowed(&[])), item.deadline())
}

impl ReadViews {
    /// Saves an item that is about to change. Its shard is write-locked.
    #[inline]
    pub(crate) fn keep(&self, table: usize, key: Key<'_>, item: Option<&Item>) {
        if self.is_any.load(Ordering::Acquire) {
            self.each_of(table, |saved| saved.keep_first(key, item));
        }
    }

    /// Whether a view needs the values that keys of this table have before they change.
    pub(crate) fn need_values(&self, table: usize) -> bool {
        let mut is_needed = false;
        if self.is_any.load(Ordering::Acquire) {
            self.each_of(table, |saved| is_needed |= saved.has_values);
        }
        is_needed
    }

    /// Ends the views of a table that is replaced as a whole. Every shard is write-locked.
    pub(crate) fn lose(&self, table: usize) {
        for (_, saved) in self.all.lock().iter_mut().take(LISTINGS_MAX) {
            saved.take_if(|saved| saved.table == table);
        }
    }

    #[cold]
    fn each_of(&self, table: usize, act: impl FnMut(&mut Saved)) {
        let mut all = self.all.lock();
        let open = all.iter_mut().take(LISTINGS_MAX).filter_map(|(_, saved)| saved.as_mut());
        open.filter(|saved| saved.table == table).for_each(act);
    }
}

/// The reader's side of a view. It has a place in the queue of views until it is dropped.
#[derive(Debug)]
pub struct ReadView {
    pub shared: Arc<Shared>,
    id: u64,
    table: usize,
    /// The shard at which the last attempt to open it met the applier.
    contended: Option<usize>,
}

/// The moment at which a view was opened.
#[derive(Debug)]
pub struct Opened {
    pub clock: Clock,
    /// Whether a key may have expired and not be removed yet.
    pub is_any_due: bool,
    /// All keys in the order of their bytes, if the backend has an index.
    pub index: Option<Tree>,
}

/// The database was replaced, so the view must be opened again.
#[derive(Clone, Copy, Debug)]
pub struct Lost;

impl ReadView {
    /// Joins the queue of views.
    pub fn new(shared: Arc<Shared>) -> Self {
        let views = &shared.read_views;
        let mut all = views.all.lock();
        let id = views.next_id.fetch_add(1, Ordering::Relaxed);
        all.push((id, None));
        views.is_any.store(true, Ordering::Release);
        drop(all);
        Self { shared, id, table: 0, contended: None }
    }

    /// Fixes the present state of database `db`, for the keys with a hash of at least `from`.
    /// Returns `None` if the view has to wait for its turn, or has met the applier.
    pub fn open(&mut self, db: usize, from: u64, has_values: bool) -> Option<Opened> {
        let shared = &*self.shared;
        if self.place(&shared.read_views.all.lock()) >= LISTINGS_MAX {
            return None;
        }
        // With every shard locked, no step of the log is half done. That takes microseconds.
        let mut scope = Scope::of_reader(shared, db, 0, self.contended.take());
        scope.may_take_long = true;
        if let Err(CommandError::Contended(shard)) = scope.lock_all() {
            self.contended = Some(shard);
            return None;
        }
        let index = scope.index().ok()?;
        let (table, clock) = (shared.order().table(db), shared.clock());
        if !scope.is_consistent() {
            return None;
        }
        self.table = table;
        let saved = Saved { table, has_values, next: Some(from), before: Past::new(), bytes: 0 };
        let mut all = shared.read_views.all.lock();
        let place = self.place(&all);
        all[place].1 = Some(saved);
        Some(Opened { clock, is_any_due: shared.first_due_us(table) <= clock.log_time_us, index })
    }

    /// Gives `take` the next items with their hashes, due ones included, in the order of hash and
    /// key. `from` is the hash that the view was opened with, or that the last call returned.
    /// It may leave out those that are not `wanted`.
    pub fn advance(
        &self,
        from: u64,
        wanted: &dyn Fn(&Item) -> bool,
        mut take: impl FnMut(u64, &Item),
    ) -> Result<Option<u64>, Lost> {
        let hasher = self.shared.hasher();
        let number = hasher.shard(from);
        let shard = self.shared.read(number);
        let Page { mut items, next } =
            shard.tables[self.table].sifted_page(hasher, number, from, wanted);
        let next = next.or_else(|| hasher.hashes(number).end().checked_add(1));
        let changed = self.with_saved(|saved| saved.pass(next))?;
        if !changed.is_empty() {
            items.retain(|(hash, item)| find(&changed, *hash, item.key()).is_none());
            for (hash, all) in &changed {
                let old = all.iter().filter_map(Before::item);
                items.extend(old.map(|item| (*hash, Cow::Borrowed(item))));
            }
            items.sort_unstable_by(|(a, one), (b, two)| (a, one.key()).cmp(&(b, two.key())));
        }
        items.iter().for_each(|(hash, item)| take(*hash, item));
        Ok(next)
    }

    /// Gives `take` the item of a key that the view has not passed, due or not, if it has one.
    pub fn look_up(&self, key: Key<'_>, take: impl FnOnce(&Item)) -> Result<(), Lost> {
        let hasher = self.shared.hasher();
        let shard = self.shared.read(hasher.shard(key.hash));
        let before = self.with_saved(|saved| find(&saved.before, key.hash, key.bytes).cloned())?;
        let item = match &before {
            Some(before) => before.item().map(Cow::Borrowed),
            None => shard.tables[self.table].find(hasher, key),
        };
        if let Some(item) = item {
            take(&item);
        }
        Ok(())
    }

    /// Bytes that the applier has saved for it.
    pub fn memory(&self) -> usize {
        self.with_saved(|saved| saved.bytes).unwrap_or(0)
    }

    fn with_saved<T>(&self, act: impl FnOnce(&mut Saved) -> T) -> Result<T, Lost> {
        let mut all = self.shared.read_views.all.lock();
        let place = self.place(&all);
        all[place].1.as_mut().map(act).ok_or(Lost)
    }

    fn place(&self, all: &[(u64, Option<Saved>)]) -> usize {
        all.binary_search_by_key(&self.id, |(id, _)| *id).expect("a view is listed while it lives")
    }
}

impl Drop for ReadView {
    fn drop(&mut self) {
        let views = &self.shared.read_views;
        let mut all = views.all.lock();
        let place = self.place(&all);
        let saved = all.remove(place);
        views.is_any.store(!all.is_empty(), Ordering::Release);
        drop(all);
        // Freed outside the lock.
        drop(saved);
    }
}
