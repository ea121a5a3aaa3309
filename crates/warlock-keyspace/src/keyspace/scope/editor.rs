//! Changes of items in their tables. They keep the statistics, snapshots, listings and the undo log
//! in step, and tell no client.

use std::borrow::Cow;

use warlock_data::base::deadline::{Clock, Deadline};
use warlock_data::base::limits::DATABASES;
use warlock_data::base::placement::{Hasher, Key};
use warlock_data::base::version::Feature;
use warlock_data::storage::Table;
use warlock_data::value::item::Item;
use warlock_data::value::string::{Text, value_of};
use warlock_data::value::tree::Tree;
use warlock_data::value::{Encoding, Kind};
use warlock_resp::mutant;

use super::expiry::Expiry;
use super::shard_locks::{Locker, ShardLocks};
use super::{Role, SEEN, Scope, WRITER};
use crate::keyspace::notification::{Classes, Notification};
use crate::keyspace::pinning::may_be_lock;
use crate::keyspace::records::is_etcd;
use crate::keyspace::shared::Shared;
use crate::keyspace::state::{Flushed, State};
use crate::keyspace::stats::Contribution;

/// The applier's access to the items of one database, including those that are due.
#[derive(Debug)]
pub struct ItemEditor<'s, 'a> {
    shared: &'a Shared,
    locks: &'s mut ShardLocks<'a>,
    state: &'s mut State,
    hasher: Hasher,
    table: usize,
    clock: Clock,
    /// New items are pinned, because what a script makes may be a lock.
    pins: bool,
}

impl<'a> Scope<'a> {
    #[inline]
    pub fn editor(&mut self) -> ItemEditor<'_, 'a> {
        self.has_changed = true;
        let Role::Writer(state) = &mut self.role else { unreachable!("{WRITER}") };
        ItemEditor {
            shared: self.shared,
            locks: &mut self.locks,
            state,
            hasher: self.hasher,
            table: self.table,
            clock: self.moment.log,
            pins: self.is_scripted,
        }
    }
}

impl ItemEditor<'_, '_> {
    pub(super) fn find(&mut self, key: Key<'_>) -> Option<Cow<'_, Item>> {
        let hasher = self.hasher;
        self.parts(key.hash).0.find(hasher, key)
    }

    /// The kind of what `key` holds, if the cluster tells of overwrites. It costs no work.
    #[inline(always)]
    pub(super) fn overwritten_kind(self, key: Key<'_>) -> Option<Kind> {
        if !self.state.settings.notified.has(Classes::OVERWRITES) || self.table >= DATABASES {
            return None;
        }
        self.kind(key)
    }

    fn kind(mut self, key: Key<'_>) -> Option<Kind> {
        let clock = self.clock;
        self.find(key).filter(|item| !item.is_due(clock)).map(|item| item.kind())
    }

    /// Whether `key` has expired and was not removed yet.
    pub fn is_due(&mut self, key: Key<'_>) -> bool {
        let deadline = self.find(key).and_then(|item| item.deadline());
        deadline.is_some_and(|it| self.clock.is_due(it))
    }

    /// The length of the value of `key`, if that may be a lock: a pinned string with a TTL.
    pub fn lock_length(&mut self, key: Key<'_>) -> Option<usize> {
        let clock = self.clock;
        let item = self.find(key).filter(|it| it.is_pinned() && it.kind() == Kind::String)?;
        item.deadline().filter(|it| !clock.is_due(*it)).map(|_| Text::of_item(&item).len())
    }

    /// Whether `key` has an item, due or not.
    pub(crate) fn has_item(&mut self, key: Key<'_>) -> bool {
        self.find(key).is_some()
    }

    /// The key of an item with this hash, there or due, that `is_it` holds of.
    pub(crate) fn key_with_hash(
        &mut self,
        hash: u64,
        is_it: &dyn Fn(&Item) -> bool,
    ) -> Option<Vec<u8>> {
        let hasher = self.hasher;
        self.parts(hash).0.find_hash(hasher, hash, is_it).map(|item| item.key().to_vec())
    }

    /// Keeps `key`, which must be there, from being evicted while it [may be a lock](may_be_lock).
    pub fn pin(&mut self, key: Key<'_>) {
        let lock_bytes = self.state.settings.lock_bytes;
        self.change(key, |old| {
            let item = old.expect(SEEN);
            item.set_pinned(may_be_lock(item, lock_bytes) && !mutant!(LockEvicted));
            None
        });
    }

    /// Lets `key`, which must have an item, be evicted.
    pub(crate) fn unpin(&mut self, key: Key<'_>) {
        self.replace(key, None, Pin::Dropped, |_| None);
    }

    /// Sets the deadline of the [shadow](crate::features::shadows) of `key`, or removes it,
    /// silently.
    pub fn shadow(&mut self, key: Key<'_>, deadline: Option<Deadline>) {
        let shown = self.find(key).and_then(|item| item.deadline());
        let item = || Item::new(key.bytes, Encoding::String, value_of(b""), deadline);
        match deadline {
            _ if shown == deadline => {}
            Some(_) => _ = self.change(key, |_| Some(item())),
            None => _ = self.take(key),
        }
    }

    /// Gives a database other contents, and returns what it held. Every shard is locked.
    pub(super) fn exchange(&mut self, mut other: Flushed) -> Flushed {
        assert_eq!(self.locks.len(), self.shared.shards(), "every shard is locked");
        self.shared.read_views.lose(other.table);
        for (lock, part) in other.parts.iter_mut().enumerate() {
            std::mem::swap(&mut self.locks[lock].tables[other.table], part);
        }
        let quota_bytes = self.state.quotas.exchange(other.table, other.quota_bytes);
        let db_stats = self.state.stats.replace(other.table, other.db_stats);
        Flushed { db_stats, quota_bytes, ..other }
    }

    /// Saves reading the item of `key`, which is about to be replaced, unless that may have to be
    /// taken back; returns its share then. A snapshot has the engine keep what it needs.
    pub(super) fn stub(&mut self, key: Key<'_>) -> Option<Contribution> {
        let (db, views) = (self.table, &self.shared.read_views);
        let (table, state) = self.parts(key.hash);
        if views.need_values(db) {
            return None;
        }
        let stub = if state.undo.is_none() || mutant!(StubUndone) { table.stub(key) } else { None };
        stub.map(|stub| Contribution::of_stub(&stub, db))
    }

    /// Changes the item of `key` in place, or puts what `edit` returns instead. A pin stays,
    /// unless the change leaves a value that is too large for a lock.
    pub(super) fn change(
        &mut self,
        key: Key<'_>,
        edit: impl FnOnce(Option<&mut Item>) -> Option<Item>,
    ) -> Change {
        self.change_from(key, None, edit)
    }

    /// Like [`change`](Self::change), where the table may have a stub for the item, whose share is
    /// known.
    pub(super) fn change_from(
        &mut self,
        key: Key<'_>,
        stubbed: Option<Contribution>,
        edit: impl FnOnce(Option<&mut Item>) -> Option<Item>,
    ) -> Change {
        let (shared, table) = (self.shared, self.table);
        self.change_as_counted(key, stubbed, |mut old| {
            // A value from before the upgrade keeps its count, so that the upgrade evicts nothing.
            let keeps_count = matches!(&old, Some(it @ Item::Large(_)) if !it.counts_nodes());
            let mut new = edit(old.as_deref_mut());
            if let Some(item @ Item::Large(_)) = new.as_mut().or(old.filter(|_| !keeps_count))
                && (table < DATABASES || is_etcd(table, item))
                && shared.has(Feature::CompactValues)
            {
                item.count_nodes();
            }
            new
        })
    }

    /// Like [`change`](Self::change), for an item from another key. It keeps its count.
    pub(super) fn move_in(&mut self, key: Key<'_>, item: Item) -> Change {
        self.change_as_counted(key, None, |_| Some(item))
    }

    fn change_as_counted(
        &mut self,
        key: Key<'_>,
        stubbed: Option<Contribution>,
        edit: impl FnOnce(Option<&mut Item>) -> Option<Item>,
    ) -> Change {
        let (change, is_outgrown) = self.replace(key, stubbed, Pin::Kept, edit);
        if is_outgrown && change.differs {
            self.unpin(key);
        }
        change
    }

    /// Changes an item whatever its size. Also returns whether the item is pinned and too large for
    /// that.
    pub(super) fn replace(
        &mut self,
        key: Key<'_>,
        stubbed: Option<Contribution>,
        pin: Pin,
        edit: impl FnOnce(Option<&mut Item>) -> Option<Item>,
    ) -> (Change, bool) {
        let (db, hasher, clock) = (self.table, self.hasher, self.clock);
        let pins = self.pins;
        let (shared, views) = (self.shared, &self.shared.read_views);
        let (table, state) = self.parts(key.hash);
        if db < DATABASES {
            state.touched.note(db, key.hash, state.slot);
        }
        let mut present = table.find_mut(hasher, key);
        if state.keeps() {
            state.keep(hasher.shard(key.hash), db, key, present.as_deref());
        }
        views.keep(db, key, present.as_deref());
        let before = stubbed.or_else(|| present.as_deref().map(|item| Contribution::of(item, db)));
        let has_expired = present.as_deref().is_some_and(|item| item.is_due(clock));
        let mut expiry = None;
        if let Some(item) = present.as_deref_mut().filter(|_| has_expired) {
            expiry = Some(Expiry::note(item, clock, shared, db < DATABASES));
            item.set_pinned(false);
        }
        let is_pinned = present.as_deref().filter(|_| !has_expired).map_or(pins, Item::is_pinned);
        let (mut is_outgrown, lock_bytes) = (false, state.settings.lock_bytes);
        let mut share = |item: &mut Item| {
            if is_pinned || pin == Pin::Dropped {
                item.set_pinned(pin == Pin::Kept);
            }
            is_outgrown = item.is_pinned() && !may_be_lock(item, lock_bytes);
            item.note_kept_for(state.saving.images);
            Contribution::of(item, db)
        };
        let new = edit(present.as_deref_mut());
        let kept_bytes = before.filter(|_| new.is_none()).map_or(0, |before| before.bytes);
        let after = match (new, present) {
            (None, present) => present.map(share),
            (Some(new), Some(item)) => {
                *item = new;
                Some(share(item))
            }
            (Some(mut new), None) => {
                let share = share(&mut new);
                table.put(hasher, key.hash, new);
                Some(share)
            }
        };
        state.stats.changed(db, key.hash, (before.as_ref(), after.as_ref()), table, hasher);
        let bytes = |share: &Option<Contribution>| share.as_ref().map_or(0, |it| it.bytes);
        state.quotas.note(db, key, hasher, || [bytes(&before), bytes(&after)]);
        if let Some(after) = &after {
            state.saving.grown_bytes =
                state.saving.grown_bytes.wrapping_add(after.bytes.saturating_sub(kept_bytes));
            if before.is_none()
                && let Some(index) = self.index_mut()
            {
                index.add(key.bytes);
            }
        }
        let (exists, differs) =
            (after.is_some(), before.map(|it| it.digest) != after.map(|it| it.digest));
        let is_new = differs && (before.is_none() || has_expired);
        (Change { expiry, is_new, exists, differs }, is_outgrown)
    }

    /// Removes the item of `key`, due or not.
    pub(super) fn take(&mut self, key: Key<'_>) -> Option<Item> {
        let (db, hasher) = (self.table, self.hasher);
        let (table, state) = self.parts(key.hash);
        if state.keeps() {
            state.keep(hasher.shard(key.hash), db, key, table.find(hasher, key).as_deref());
        }
        let item = table.remove(hasher, key)?;
        if db < DATABASES {
            state.touched.note(db, key.hash, state.slot);
        }
        state.stats.removed(db, key.hash, Contribution::of(&item, db), table, hasher);
        state.quotas.note(db, key, hasher, || [item.footprint(), 0]);
        self.shared.read_views.keep(db, key, Some(&item));
        if let Some(index) = self.index_mut().filter(|_| !mutant!(RemovedKeyStaysListed)) {
            index.delete(key.bytes, true);
        }
        Some(item)
    }

    /// The index of the keys of the database, if it has one.
    #[inline]
    fn index_mut(&mut self) -> Option<&mut Tree> {
        let has_one = self.shared.has_index && self.table < DATABASES;
        if has_one { self.parts(0).0.index_mut() } else { None }
    }

    /// The table in which keys of this hash are, and the applier's own part of the state.
    #[inline(always)]
    pub(super) fn parts(&mut self, hash: u64) -> (&mut dyn Table, &mut State) {
        let lock = self.locks.lock(self.shared, self.hasher.shard(hash), Locker::Writer);
        (&mut *self.locks[lock.expect(WRITER)].tables[self.table], self.state)
    }
}

/// What a change does to the pin of its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pin {
    Kept,
    Dropped,
}

/// The effect of a change on a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    /// What was due of the item that it had.
    pub(super) expiry: Option<Expiry>,
    /// It has an item, and had none that anybody saw.
    pub(super) is_new: bool,
    /// It has an item.
    pub(super) exists: bool,
    pub(super) differs: bool,
}

impl Change {
    /// One that makes no key.
    pub(super) const OTHER: Self =
        Self { expiry: None, is_new: false, exists: false, differs: true };

    /// The notifications for the end of the item that was due.
    pub(super) fn expired(self) -> impl Iterator<Item = Notification> {
        self.expiry.into_iter().flat_map(Expiry::notifications).copied()
    }
}
