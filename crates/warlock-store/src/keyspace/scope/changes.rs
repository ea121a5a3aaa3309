//! Changes of keys, which only the applier makes.
//!
//! Every change passes through here, so commands need not update statistics, snapshots, `WATCH`,
//! blocked clients, tracked keys, keyspace notifications or feeds themselves.

mod feeding;
mod overwrites;

use warlock_resp::mutant;

use super::{Role, Scope, WRITER};
use crate::base::deadline::Deadline;
use crate::base::error::{CommandError, Outcome};
use crate::base::limits::{DATABASES, FIELDS_EXPIRED, MOVED_BYTES, TABLES};
use crate::base::placement::Key;
use crate::keyspace::clients::watches::Place;
use crate::keyspace::events::Event;
use crate::keyspace::events::live::Subject;
use crate::keyspace::notification::Notification;
use crate::keyspace::room::may_be_lock;
use crate::keyspace::state::{Flushed, State, Undo};
use crate::keyspace::stats::{Contribution, DatabaseStats};
use crate::storage::Table;
use crate::storage::uses::Use;
use crate::value::hash::Hash;
use crate::value::item::Item;
use crate::value::string::value_of;
use crate::value::tree::Tree;
use crate::value::{Encoding, Kind, Value, View};

impl Scope<'_> {
    /// Whether `key` may have been touched in `slot` or later.
    pub(crate) fn touched_since(&self, key: Key<'_>, slot: u64) -> bool {
        self.state().touched.since(self.table, key.hash, slot)
    }

    /// Whether `key` has expired and was not removed yet.
    pub(crate) fn is_due(&mut self, key: Key<'_>) -> bool {
        let (clock, hasher) = (self.moment.log, self.hasher);
        let deadline = self.parts(key.hash).0.find(hasher, key).and_then(|item| item.deadline());
        deadline.is_some_and(|it| clock.is_due(it))
    }

    /// Whether `key` has an item, due or not.
    pub(crate) fn has_item(&mut self, key: Key<'_>) -> bool {
        let hasher = self.hasher;
        self.parts(key.hash).0.find(hasher, key).is_some()
    }

    /// The place of `key` in database `db`, if a client watches it.
    pub(crate) fn watched_place(&self, db: usize, key: Key<'_>) -> Option<Place> {
        let place = (u8::try_from(db).ok()?, key.hash);
        self.state().clients.watches.at(place).map(|_| place)
    }

    /// Aborts the transactions that watch `key`.
    pub(crate) fn spoil_watches(&mut self, key: Key<'_>) {
        if let Some(place) = self.watched_place(self.db, key).filter(|_| !mutant!(WatchUnspoiled)) {
            let (table, state) = (self.table, self.state_mut());
            state.clients.watches.note_change(place);
            state.touched.note(table, key.hash, state.slot);
        }
    }

    /// Gives `key` this value, and this deadline or none, whatever it held.
    pub(crate) fn put(
        &mut self,
        key: Key<'_>,
        encoding: Encoding,
        value: Value<'_>,
        deadline: Option<Deadline>,
    ) {
        let stubbed = if self.shared.has_engine { self.stub(key) } else { None };
        let change = self.change_from(key, stubbed, |old| {
            if let Some(item) = old
                && item.overwrite(encoding, &value, deadline)
            {
                return None;
            }
            Some(Item::new(key.bytes, encoding, value, deadline))
        });
        self.announce(key, Change { differs: true, ..change }, self.notification);
    }

    /// Gives `key` this string, and this deadline or none, whatever it held.
    pub(crate) fn put_string(&mut self, key: Key<'_>, string: &[u8], deadline: Option<Deadline>) {
        self.put(key, Encoding::String, value_of(string), deadline);
    }

    /// The same as a new value, of which subscribers are told that it has overwritten the old one.
    #[inline]
    pub(crate) fn set_string(&mut self, key: Key<'_>, string: &[u8], deadline: Option<Deadline>) {
        self.note_overwrite(key, Kind::String);
        self.put_string(key, string, deadline);
    }

    /// Gives `key` what was made for it, whatever it held; removes it if that is nothing.
    pub(crate) fn store<'v>(&mut self, key: Key<'_>, view: impl View<'v>) {
        if view.is_empty() {
            self.remove(key);
            return;
        }
        let (encoding, value) = view.into_value();
        self.note_work(value.long_bytes() / MOVED_BYTES);
        self.note_overwrite(key, encoding.kind());
        self.put(key, encoding, value, None);
    }

    /// Gives `key` the value and the deadline of an item, whatever it held.
    pub(crate) fn put_item(&mut self, key: Key<'_>, item: Item) {
        let item = item.renamed(key.bytes).without_feed();
        let kinds = self.overwritten_kind(key).map(|old| [old, item.kind()]);
        let change = self.change(key, |_| Some(item));
        self.announce(key, Change { differs: true, is_new: true, ..change }, self.notification);
        self.tell_overwrite(key, kinds);
    }

    /// Changes what `key` holds, or something new of this type; the key goes if nothing is left.
    /// An edit that fails has changed nothing.
    pub(crate) fn edit<V: View<'static>, T>(
        &mut self,
        key: Key<'_>,
        edit: impl FnOnce(&mut V) -> Outcome<T>,
    ) -> Outcome<T> {
        let (hasher, clock) = (self.hasher, self.moment.log);
        let (mut result, mut is_empty, mut moved) = (None, false, 0);
        let change = self.change(key, |old| {
            let mut old = old.filter(|item| !item.is_due(clock));
            let deadline = old.as_ref().and_then(|item| item.deadline());
            let (encoding, value) = match &mut old {
                Some(item) if item.kind() != V::NEW.kind() => {
                    result = Some(Err(CommandError::WrongType));
                    return None;
                }
                Some(item) => (item.encoding(), item.take_value()),
                None => (V::NEW, Item::new_value(key.bytes)),
            };
            let before = value.long_bytes();
            let mut view = V::of(encoding, value, hasher).at(clock);
            result = Some(edit(&mut view));
            is_empty = view.is_empty();
            let (encoding, value) = view.into_value();
            moved = before.abs_diff(value.long_bytes());
            match old {
                Some(item) => item.set_value(key.bytes, encoding, value, deadline),
                None if is_empty => {}
                None => return Some(Item::new(key.bytes, encoding, value, None)),
            }
            None
        });
        // Commands count elements, of which one may have megabytes.
        self.note_work(moved / MOVED_BYTES);
        let result = result.expect("the edit was made");
        let is_certain = self.notification.is_certain && change.exists && result.is_ok();
        // A key that has expired and gets nothing new has only expired.
        let differs = (change.differs || is_certain) && !(is_empty && change.has_expired);
        self.announce(key, Change { differs, ..change }, self.notification);
        if is_empty && self.take(key).is_some() {
            let last =
                if change.has_expired { Notification::EXPIRED } else { Notification::DELETED };
            self.announce(key, Change::OTHER, last);
        }
        result
    }

    /// Gives `key`, which must be there, this deadline or none.
    pub(crate) fn set_deadline(&mut self, key: Key<'_>, deadline: Option<Deadline>) {
        let change = self.change(key, |old| {
            old.expect(SEEN).set_deadline(deadline);
            None
        });
        match deadline {
            Some(_) => self.announce(key, Change { differs: true, ..change }, Notification::EXPIRE),
            None => self.announce(key, change, Notification::PERSIST),
        }
    }

    /// Keeps `key`, which must be there, from being evicted while it [may be a lock](may_be_lock).
    pub(crate) fn pin(&mut self, key: Key<'_>) {
        let lock_bytes = self.state().settings.lock_bytes;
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

    /// Gives the item of `source`, which must be there, the key `target` in database `db`.
    /// Subscribers are told these names, of the one and of the other.
    pub(crate) fn rename(
        &mut self,
        source: Key<'_>,
        (db, target): (usize, Key<'_>),
        [from, to]: [&'static str; 2],
    ) {
        let known = self.recorded_use(source);
        let item = self.take(source).expect(SEEN).renamed(target.bytes);
        let kinds = self.within(db, |it| it.overwritten_kind(target)).map(|old| [old, item.kind()]);
        self.within(db, |scope| {
            if scope.change(target, |_| Some(item)).has_expired {
                scope.notify(target, Notification::EXPIRED);
            }
            scope.notify(target, Notification::NEW);
        });
        self.announce(source, Change::OTHER, Notification::generic(from));
        self.within(db, |scope| {
            scope.announce(target, Change::OTHER, Notification::generic(to));
            scope.tell_overwrite(target, kinds);
            scope.set_use(target, known.unwrap_or(Use::NEW));
        });
    }

    /// Removes `key`, and says whether it was there.
    pub(crate) fn remove(&mut self, key: Key<'_>) -> bool {
        self.remove_as(key, Notification::DELETED)
    }

    /// The same, of which subscribers are told this.
    pub(crate) fn remove_as(&mut self, key: Key<'_>, notification: Notification) -> bool {
        let Some(item) = self.take(key) else { return false };
        let is_due = item.is_due(self.moment.log);
        let notification = if is_due { Notification::EXPIRED } else { notification };
        if notification == Notification::EXPIRED {
            self.count_expired();
        }
        self.announce(key, Change::OTHER, notification);
        !is_due
    }

    /// Has subscribers told this name for the next changes, instead of what the row of the command
    /// says.
    pub(crate) const fn call_it(&mut self, name: &'static str) {
        self.notification.name = name;
    }

    /// Tells subscribers one more thing about a key that has changed.
    pub(crate) fn notify(&mut self, key: Key<'_>, notification: Notification) {
        let db = self.db;
        self.state_mut().notify(db, key.bytes, notification);
        self.feed(key, notification);
    }

    /// Sets the deadline of the [shadow](crate::features::shadows) of `key`, or removes it,
    /// silently.
    pub(crate) fn shadow(&mut self, key: Key<'_>, deadline: Option<Deadline>) {
        let hasher = self.hasher;
        let shown = self.parts(key.hash).0.find(hasher, key).and_then(|item| item.deadline());
        let item = || Item::new(key.bytes, Encoding::String, value_of(b""), deadline);
        match deadline {
            _ if shown == deadline => {}
            Some(_) => _ = self.change(key, |_| Some(item())),
            None => _ = self.take(key),
        }
    }

    /// Tells of a change that a backing Redis may have made. That spoils no registered watch.
    pub(crate) fn touch(&mut self, key: Key<'_>, notification: Notification) {
        let (table, state) = (self.table, self.state_mut());
        state.touched.note(table, key.hash, state.slot);
        self.tell(key, Change::OTHER, notification);
        self.tell_watchers(key, notification);
    }

    /// Removes every key of the databases from `first` to `last`.
    pub(crate) fn clear(&mut self, first: usize, last: usize) {
        self.lock_all().expect(WRITER);
        self.has_changed = true;
        let feeds = self.lift_feeds(|db| (first..=last).contains(&db));
        for db in first..=last {
            let table = self.order.table(db);
            if self.state_mut().stats.databases[table].keys > 0 {
                let parts = self.shared.storage.database(table, self.locks.len());
                let empty = Flushed { table, parts, db_stats: DatabaseStats::default() };
                let flushed = self.exchange(empty);
                self.state_mut().keep_flushed(flushed);
            }
        }
        self.announce_databases("flushdb", |db| (first..=last).contains(&db));
        self.reset_feeds(feeds);
    }

    /// Gives a database other contents, and returns what it held. Every shard is locked.
    fn exchange(&mut self, mut other: Flushed) -> Flushed {
        assert_eq!(self.locks.len(), self.shared.shards(), "every shard is locked");
        self.shared.read_views.lose(other.table);
        for ((_, shard), part) in self.locks.iter_mut().zip(&mut other.parts) {
            std::mem::swap(&mut shard.tables[other.table], part);
        }
        self.touched |= 1 << other.table;
        Flushed { db_stats: self.state_mut().stats.replace(other.table, other.db_stats), ..other }
    }

    /// Has each of two databases be the other one from now on.
    pub(crate) fn swap(&mut self, first: usize, second: usize) {
        let feeds = self.lift_feeds(|db| db == first || db == second);
        let Role::Writer(state) = &mut self.role else { unreachable!("{WRITER}") };
        state.order = state.order.swapped(first, second);
        self.order = state.order;
        self.select(self.db);
        self.announce_databases("swapdb", |db| db == first || db == second);
        self.reset_feeds(feeds);
    }

    /// Removes the keys of a table with this hash and deadline, which is due, and fields of one
    /// that are due. Returns how many.
    pub(crate) fn expire(&mut self, table: usize, hash: u64, deadline: Deadline) -> usize {
        self.select_table(table);
        let mut removed = 0;
        let (has_it, has_field) = (
            |item: &Item| item.deadline() == Some(deadline),
            |item: &Item| item.first_field_deadlines().contains(&Some(deadline)),
        );
        while let Some(bytes) = self.key_with_hash(hash, &has_it) {
            self.remove(Key { bytes: &bytes, hash });
            removed += 1;
        }
        let with_field = self.key_with_hash(hash, &has_field);
        assert!(removed > 0 || with_field.is_some(), "an item has each deadline of the index");
        if let Some(bytes) = with_field {
            self.notification = Notification::of_group("hash", "hexpired");
            let expired = self.edit(Key { bytes: &bytes, hash }, |fields: &mut Hash<'_>| {
                Ok(fields.expire(FIELDS_EXPIRED))
            });
            let fields = expired.expect("a hash has the fields");
            self.shared.removals.note_expired_fields(fields);
            removed += fields;
        }
        removed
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

    /// Keeps what changes from here on.
    pub(crate) fn begin_changes(&mut self) {
        let (order, events) = (self.order, self.state().events.len());
        let (keys, flushed) = (std::mem::take(&mut self.state_mut().spare), Vec::new());
        let watched_changes = self.state().clients.watches.changes();
        let newcomers = self.state().newcomers.len();
        let (subscriptions, feeds) = (Vec::new(), self.state().feeds.index.clone());
        let lock_tally = self.state().lock_tally.mark();
        let undo = Undo {
            order,
            events,
            watched_changes,
            newcomers,
            lock_tally,
            keys,
            flushed,
            subscriptions,
            feeds,
        };
        self.state_mut().undo = Some(undo);
    }

    /// What has changed since [`begin_changes`](Self::begin_changes) stays.
    pub(crate) fn end_changes(&mut self) {
        let state = self.state_mut();
        let undo = state.undo.take().expect(BEGUN);
        undo.flushed.into_iter().for_each(|flushed| state.keep_flushed(flushed));
        state.spare = undo.keys.emptied();
    }

    /// Takes back what has changed since [`begin_changes`](Self::begin_changes).
    pub(crate) fn undo_changes(&mut self) {
        let undo = self.state_mut().undo.take().expect(BEGUN);
        let Undo { order, events, watched_changes, newcomers, keys, flushed, .. } = undo;
        self.state_mut().feeds.index = undo.feeds;
        self.state_mut().newcomers.truncate(newcomers);
        self.state_mut().lock_tally.take_back_to(undo.lock_tally);
        self.state_mut().clients.watches.take_back_to(watched_changes);
        self.state_mut().restore_subscriptions(undo.subscriptions);
        if !mutant!(UndoneIsTold) {
            self.state_mut().events.take_back_to(events);
        }
        (self.state_mut().order, self.order) = (order, order);
        flushed.into_iter().for_each(|flushed| drop(self.exchange(flushed)));
        for before in keys.within((0, 0)..(TABLES, 0)) {
            let (table, hash) = before.place;
            self.table = table;
            self.touched |= 1 << table;
            let key = Key { bytes: before.key(), hash };
            // Nothing of the present item stays, not even its pin.
            self.take(key);
            if let Some(item) = before.item().cloned() {
                self.replace(key, None, Pin::Kept, |_| Some(item));
            }
        }
    }

    pub(crate) fn state_mut(&mut self) -> &mut State {
        let Role::Writer(state) = &mut self.role else { unreachable!("{WRITER}") };
        state
    }

    /// Counts a key that goes because it is due, unless it is a hidden record.
    pub(crate) fn count_expired(&self) {
        if self.table < DATABASES {
            self.shared.removals.note_expired_key();
        }
    }

    /// Tells of a change whoever it concerns.
    #[inline]
    fn announce(&mut self, key: Key<'_>, change: Change, notification: Notification) {
        self.announce_to_clients(key, change, notification);
        if change.differs {
            if change.is_new && change.has_expired {
                self.feed(key, Notification::EXPIRED);
            }
            self.feed(key, notification);
        }
    }

    /// The same without feeds.
    #[inline]
    fn announce_to_clients(&mut self, key: Key<'_>, change: Change, notification: Notification) {
        self.note_change(key, change.exists, change.is_new);
        if change.is_new {
            let table = self.table;
            self.state_mut().note_newcomer(table, key.hash);
        }
        self.spoil_if_watched(key, change, notification);
        self.tell(key, change, notification);
    }

    #[inline]
    fn spoil_if_watched(&mut self, key: Key<'_>, change: Change, notification: Notification) {
        let is_any_watched = !self.state().clients.watches.is_empty();
        if is_any_watched && change.differs && notification.spoils_watches(change.is_new) {
            self.spoil_watches(key);
        }
    }

    /// Tells of a change whoever waits for the key, tracks it, or has subscribed to it.
    #[inline]
    fn tell(&mut self, key: Key<'_>, change: Change, notification: Notification) {
        let (db, state) = (self.db, self.state_mut());
        let (are_concerned, has_new) =
            (state.clients.are_concerned(), state.events.has_new_tracker);
        if !(are_concerned || has_new) || !change.differs || db >= DATABASES {
            return;
        }
        let is_expiry = notification == Notification::EXPIRED;
        let is_tracked = has_new || state.clients.topics.has_own_trackers();
        if is_tracked && !(is_expiry && mutant!(ExpiryUntracked)) {
            let (by, db) = (state.author, u8::try_from(db).expect("a database of clients"));
            let changed = || Event::Changed { db, key: key.bytes.to_vec(), by };
            state.events.offer(key.bytes.len(), changed);
        }
        if !are_concerned {
            return;
        }
        if notification != Notification::NONE {
            state.clients.blocked.note_change(db, key);
        }
        if change.is_new && change.has_expired {
            state.notify(db, key.bytes, Notification::EXPIRED);
        }
        if change.is_new {
            state.notify(db, key.bytes, Notification::NEW);
        }
        state.notify(db, key.bytes, notification);
    }

    /// The same for all keys of the databases that are meant.
    fn announce_databases(&mut self, event: &'static str, is_meant: impl Fn(usize) -> bool) {
        let state = self.state_mut();
        if state.events.is_watched {
            for db in (0..=u8::MAX).take(DATABASES).filter(|db| is_meant(usize::from(*db))) {
                state.tell_watchers(Subject::Database(db), b"", event);
            }
        }
        state.touched.note_all(state.slot);
        state.clients.blocked.reconsider(|_, db| is_meant(db));
        if state.events.has_new_tracker || state.clients.topics.has_own_trackers() {
            state.events.offer(0, || Event::Flushed);
        }
    }

    /// Saves reading the item of `key`, which is about to be replaced, unless that may have to be
    /// taken back; returns its share then. A snapshot has the engine keep what it needs.
    fn stub(&mut self, key: Key<'_>) -> Option<Contribution> {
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
    fn change(
        &mut self,
        key: Key<'_>,
        edit: impl FnOnce(Option<&mut Item>) -> Option<Item>,
    ) -> Change {
        self.change_from(key, None, edit)
    }

    /// The same where the table may have a stub for the item, whose share is known.
    fn change_from(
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

    /// The same, whatever the size. Also returns whether the item is pinned and too large for that.
    fn replace(
        &mut self,
        key: Key<'_>,
        stubbed: Option<Contribution>,
        pin: Pin,
        edit: impl FnOnce(Option<&mut Item>) -> Option<Item>,
    ) -> (Change, bool) {
        let (db, hasher, clock) = (self.table, self.hasher, self.moment.log);
        // What a script makes may be a lock.
        let pins = self.is_scripted;
        let views = &self.shared.read_views;
        let (table, state) = self.parts(key.hash);
        if db < DATABASES {
            state.touched.note(db, key.hash, state.slot);
        }
        let mut present = table.find_mut(hasher, key);
        state.keep(hasher.shard(key.hash), db, key, present.as_deref());
        views.keep(db, key, present.as_deref());
        let before = stubbed.or_else(|| present.as_deref().map(|item| Contribution::of(item, db)));
        let has_expired = present.as_deref().is_some_and(|item| item.is_due(clock));
        if let Some(item) = present.as_deref_mut().filter(|_| has_expired) {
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
        if let Some(before) = before {
            state.stats.removed(db, key.hash, before, table, hasher);
        }
        if let Some(after) = after {
            state.stats.added(db, key.hash, after);
            state.saving.grown_bytes =
                state.saving.grown_bytes.wrapping_add(after.bytes.saturating_sub(kept_bytes));
            if before.is_none()
                && let Some(index) = self.index_mut()
            {
                index.add(key.bytes);
            }
        }
        if has_expired {
            self.count_expired();
        }
        let (exists, differs) =
            (after.is_some(), before.map(|it| it.digest) != after.map(|it| it.digest));
        let is_new = differs && (before.is_none() || has_expired);
        (Change { has_expired, is_new, exists, differs }, is_outgrown)
    }

    /// Removes the item of `key`, due or not.
    fn take(&mut self, key: Key<'_>) -> Option<Item> {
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
    fn parts(&mut self, hash: u64) -> (&mut dyn Table, &mut State) {
        self.has_changed = true;
        let lock = self.lock(self.hasher.shard(hash)).expect(WRITER);
        let Role::Writer(state) = &mut self.role else { unreachable!("{WRITER}") };
        (&mut *self.locks[lock].1.tables[self.table], state)
    }
}

/// What a change does to the pin of its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pin {
    Kept,
    Dropped,
}

/// The effect of a change on a key.
#[derive(Clone, Copy, Debug)]
struct Change {
    /// It had an item that was due.
    has_expired: bool,
    /// It has an item, and had none that anybody saw.
    is_new: bool,
    /// It has an item.
    exists: bool,
    differs: bool,
}

impl Change {
    /// One that makes no key.
    const OTHER: Self = Self { has_expired: false, is_new: false, exists: false, differs: true };
}

const BEGUN: &str = "changes have begun";
const SEEN: &str = "the command saw the key";
