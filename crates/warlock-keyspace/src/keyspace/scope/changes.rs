//! Changes of keys, which only the applier makes.
//!
//! Every change passes through here, so commands need not update statistics, snapshots, `WATCH`,
//! blocked clients, tracked keys, keyspace notifications or feeds themselves.

use warlock_data::base::deadline::Deadline;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{DATABASES, FIELDS_EXPIRED, MOVED_BYTES, PARTS, TABLES};
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_data::storage::uses::Use;
use warlock_data::value::hash::Hash;
use warlock_data::value::item::Item;
use warlock_data::value::string::value_of;
use warlock_data::value::{Encoding, Kind, Packing, Value, View};
use warlock_resp::mutant;

use super::editor::{Change, Pin};
use super::expiry::Expiry;
use super::uses::UseRecord;
use super::{Role, SEEN, Scope, WRITER};
use crate::keyspace::notification::Notification;
use crate::keyspace::state::{Flushed, State, Undo};
use crate::keyspace::stats::DatabaseStats;

impl Scope<'_> {
    /// Gives `key` this value, and this deadline or none, whatever it held.
    pub fn put(
        &mut self,
        key: Key<'_>,
        encoding: Encoding,
        value: Value<'_>,
        deadline: Option<Deadline>,
    ) {
        let stubbed = if self.shared.backend.has_engine() { self.editor().stub(key) } else { None };
        let change = self.editor().change_from(key, stubbed, |old| {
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
    #[inline(always)]
    pub fn put_string(&mut self, key: Key<'_>, string: &[u8], deadline: Option<Deadline>) {
        self.put(key, Encoding::String, value_of(string), deadline);
    }

    /// Like [`put_string`](Self::put_string), for a new value of which subscribers are told that it
    /// has overwritten the old one.
    #[inline(always)]
    pub fn set_string(&mut self, key: Key<'_>, string: &[u8], deadline: Option<Deadline>) {
        self.note_overwrite(key, Kind::String);
        self.put_string(key, string, deadline);
    }

    /// Overwrites bytes of a short hidden record that has no deadline, with one lookup. Returns
    /// `None` if there is no such record.
    #[inline]
    pub(crate) fn patch_record<T>(
        &mut self,
        key: Key<'_>,
        patch: impl FnOnce(&mut [u8]) -> Option<T>,
    ) -> Option<T> {
        debug_assert!(self.table >= DATABASES, "nobody is told of the change");
        let mut result = None;
        self.editor().change(key, |item| {
            result = item.and_then(Item::packed_value_mut).and_then(patch);
            None
        });
        result
    }

    /// The rule for the values that are made or changed now.
    pub fn packing(&self) -> Packing {
        Packing::at(self.shared.version())
    }

    /// Gives `key` what was made for it, whatever it held; removes it if that is nothing.
    pub fn store<'v>(&mut self, key: Key<'_>, view: impl View<'v>) {
        if view.is_empty() {
            self.remove(key);
            return;
        }
        let (encoding, value) = view.into_value();
        self.budget.charge(value.long_bytes() / MOVED_BYTES);
        self.note_overwrite(key, encoding.kind());
        self.put(key, encoding, value, None);
    }

    /// Gives `key` the value and the deadline of an item, whatever it held.
    pub fn put_item(&mut self, key: Key<'_>, item: Item) {
        let item = item.renamed(key.bytes).without_feed();
        let (old, new) = (self.editor().overwritten_kind(key), item.kind());
        let change = self.editor().change(key, |_| Some(item));
        self.announce(key, Change { differs: true, is_new: true, ..change }, self.notification);
        self.observers().tell_overwrite(key, old, new);
    }

    /// Changes what `key` holds, or something new of this type; the key goes if nothing is left.
    /// An edit that fails has changed nothing.
    pub fn edit<V: View<'static>, T>(
        &mut self,
        key: Key<'_>,
        edit: impl FnOnce(&mut V) -> Outcome<T>,
    ) -> Outcome<T> {
        let (hasher, clock, packing) = (self.hasher, self.moment.log, self.packing());
        let (mut result, mut is_empty, mut moved) = (None, false, 0);
        let change = self.editor().change(key, |old| {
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
            let mut view = V::of(encoding, value, hasher).at(clock).packed(packing);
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
        self.budget.charge(moved / MOVED_BYTES);
        let result = result.expect("the edit was made");
        let is_certain = self.notification.is_certain && change.exists && result.is_ok();
        // A key that has expired and gets nothing new has only expired.
        let differs = (change.differs || is_certain) && !(is_empty && change.expiry.is_some());
        self.announce(key, Change { differs, ..change }, self.notification);
        if is_empty && self.editor().take(key).is_some() {
            self.announce_removal(key, change.expiry, Notification::DELETED);
        }
        result
    }

    /// Gives `key`, which must be there, this deadline or none.
    pub fn set_deadline(&mut self, key: Key<'_>, deadline: Option<Deadline>) {
        let change = self.editor().change(key, |old| {
            old.expect(SEEN).set_deadline(deadline);
            None
        });
        match deadline {
            Some(_) => self.announce(key, Change { differs: true, ..change }, Notification::EXPIRE),
            None => self.announce(key, change, Notification::PERSIST),
        }
    }

    /// Gives the item of `source`, which must be there, the key `target` in database `db`.
    /// Subscribers are told these names, of the one and of the other.
    pub fn rename(
        &mut self,
        source: Key<'_>,
        (db, target): (usize, Key<'_>),
        [from, to]: [&'static str; 2],
    ) {
        let known = UseRecord::of(self, source).expect(WRITER).recorded();
        let item = self.editor().take(source).expect(SEEN).renamed(target.bytes);
        let (old, new) = (self.within(db, |it| it.editor().overwritten_kind(target)), item.kind());
        self.within(db, |scope| {
            let change = scope.editor().move_in(target, item);
            change.expired().for_each(|notification| scope.notify(target, notification));
            scope.notify(target, Notification::NEW);
        });
        self.announce(source, Change::OTHER, Notification::generic(from));
        self.within(db, |scope| {
            scope.announce(target, Change::OTHER, Notification::generic(to));
            scope.observers().tell_overwrite(target, old, new);
            UseRecord::of(scope, target).expect(WRITER).set(known.unwrap_or(Use::NEW));
        });
    }

    /// Removes `key`, and says whether it was there.
    pub fn remove(&mut self, key: Key<'_>) -> bool {
        self.remove_as(key, Notification::DELETED)
    }

    /// Like [`remove`](Self::remove), with this notification.
    pub(crate) fn remove_as(&mut self, key: Key<'_>, notification: Notification) -> bool {
        let Some(item) = self.editor().take(key) else { return false };
        let (clock, is_visible) = (self.moment.log, self.table < DATABASES);
        let is_due = item.is_due(clock);
        let expiry = is_due.then(|| Expiry::note(&item, clock, self.shared, is_visible));
        if !is_due && notification == Notification::EXPIRED {
            self.count_expired();
        }
        self.announce_removal(key, expiry, notification);
        !is_due
    }

    /// Announces that a key is gone, with this notification unless it was due.
    #[inline(always)]
    fn announce_removal(&mut self, key: Key<'_>, expiry: Option<Expiry>, told: Notification) {
        for told in expiry.map_or(&[told][..], |expiry| expiry.notifications()) {
            self.announce(key, Change::OTHER, *told);
        }
    }

    /// Tells subscribers one more thing about a key that has changed.
    pub fn notify(&mut self, key: Key<'_>, notification: Notification) {
        let db = self.db;
        self.state_mut().notify(db, key.bytes, notification);
        self.feeds().record(key, notification);
    }

    /// Tells of a change that a backing Redis may have made. That spoils no registered watch.
    pub fn touch(&mut self, key: Key<'_>, notification: Notification) {
        let (table, state) = (self.table, self.state_mut());
        state.touched.note(table, key.hash, state.slot);
        self.observers().tell_clients(key, Change::OTHER, notification);
        self.observers().tell_watchers(key, notification);
    }

    /// Removes every key of the databases from `first` to `last`.
    pub fn clear(&mut self, first: usize, last: usize) {
        self.lock_all().expect(WRITER);
        self.has_changed = true;
        let feeds = self.feeds().lift(|db| (first..=last).contains(&db));
        for db in first..=last {
            let table = self.order.table(db);
            if self.state_mut().stats.databases[table].keys > 0 {
                let parts = self.shared.storage.database(table, self.locks.len());
                let (db_stats, quota_bytes) = (DatabaseStats::default(), Vec::new());
                let empty = Flushed { table, parts, db_stats, quota_bytes };
                self.touched |= 1 << table;
                let flushed = self.editor().exchange(empty);
                self.state_mut().keep_flushed(flushed);
            }
        }
        self.observers().tell_databases("flushdb", |db| (first..=last).contains(&db));
        self.feeds().reset(feeds);
    }

    /// Has each of two databases be the other one from now on.
    pub fn swap(&mut self, first: usize, second: usize) {
        let feeds = self.feeds().lift(|db| db == first || db == second);
        let Role::Writer(state) = &mut self.role else { unreachable!("{WRITER}") };
        state.order = state.order.swapped(first, second);
        self.order = state.order;
        self.select(self.db);
        self.observers().tell_databases("swapdb", |db| db == first || db == second);
        self.feeds().reset(feeds);
    }

    /// Removes the keys of a table with this hash and deadline, which is due, and fields of one
    /// that are due. Returns how many.
    pub fn expire(&mut self, table: usize, hash: u64, deadline: Deadline) -> usize {
        self.select_table(table);
        let mut removed = 0;
        let (has_it, has_field) = (
            |item: &Item| item.deadline() == Some(deadline),
            |item: &Item| item.first_field_deadlines().contains(&Some(deadline)),
        );
        while let Some(bytes) = self.editor().key_with_hash(hash, &has_it) {
            let key = Key { bytes: &bytes, hash };
            match table {
                PARTS => self.change_part(key, |scope| _ = scope.remove(key)),
                _ => _ = self.remove(key),
            }
            removed += 1;
        }
        let with_field = self.editor().key_with_hash(hash, &has_field);
        assert!(removed > 0 || with_field.is_some(), "an item has each deadline of the index");
        if let Some(bytes) = with_field {
            self.notification = Notification::FIELDS_EXPIRED;
            let expired = self.edit(Key { bytes: &bytes, hash }, |fields: &mut Hash<'_>| {
                Ok(fields.expire(FIELDS_EXPIRED))
            });
            let fields = expired.expect("a hash has the fields");
            self.shared.removals.note_expired_fields(fields);
            // A hash whose fields are all due goes as a whole.
            removed += fields.max(self.shared.has(Feature::LastFieldEvents).into());
        }
        removed
    }

    /// Takes back what has changed since [`begin_changes`](State::begin_changes).
    pub fn undo_changes(&mut self) {
        let undo = self.state_mut().undo.take().expect("changes have begun");
        let Undo { order, events, watched_changes, newcomers, keys, flushed, .. } = undo;
        self.state_mut().feeds.index = undo.feeds;
        self.state_mut().newcomers.truncate(newcomers);
        self.state_mut().saving.emptied.truncate(undo.emptied);
        self.state_mut().lock_tally.take_back_to(undo.lock_tally);
        for change in undo.lock_holdings.into_iter().rev() {
            self.state_mut().lock_holdings.apply(change);
        }
        for charge in undo.app_charges.into_iter().rev() {
            self.state_mut().quotas.charge(charge);
        }
        for change in undo.lock_deadlines.into_iter().rev() {
            self.state_mut().lock_deadlines.apply(change);
        }
        self.state_mut().clients.watches.take_back_to(watched_changes);
        self.state_mut().restore_subscriptions(undo.subscriptions);
        if !mutant!(UndoneIsTold) {
            self.state_mut().events.take_back_to(events);
        }
        (self.state_mut().order, self.order) = (order, order);
        for flushed in flushed {
            self.touched |= 1 << flushed.table;
            drop(self.editor().exchange(flushed));
        }
        for before in keys.within((0, 0)..(TABLES, 0)) {
            let (table, hash) = before.place;
            self.table = table;
            self.touched |= 1 << table;
            let key = Key { bytes: before.key(), hash };
            // Nothing of the present item stays, not even its pin.
            self.editor().take(key);
            if let Some(item) = before.item().cloned() {
                self.editor().replace(key, None, Pin::Kept, |_| Some(item));
            }
        }
    }

    #[inline]
    pub fn state_mut(&mut self) -> &mut State {
        let Role::Writer(state) = &mut self.role else { unreachable!("{WRITER}") };
        state
    }

    /// Counts a key that goes because it is due, unless it is a hidden record.
    pub(crate) fn count_expired(&self) {
        if self.table < DATABASES {
            self.shared.removals.note_expired_key();
        }
    }

    /// Tells subscribers if a value of this `kind` is about to replace that of `key`.
    #[inline(always)]
    pub fn note_overwrite(&mut self, key: Key<'_>, kind: Kind) {
        let old = self.editor().overwritten_kind(key);
        self.observers().tell_overwrite(key, old, kind);
    }

    /// Records a change for eviction, and tells the clients and feeds that it concerns.
    #[inline(always)]
    fn announce(&mut self, key: Key<'_>, change: Change, notification: Notification) {
        self.note_for_eviction(key, change);
        if self.state().is_observed() {
            self.observers().tell(key, change, notification);
            self.feeds().record_change(key, change, notification);
        }
    }

    #[inline]
    pub(super) fn note_for_eviction(&mut self, key: Key<'_>, change: Change) {
        let table = self.table;
        if table < DATABASES {
            UseRecord::of(self, key).expect(WRITER).note_change(change);
        }
        if change.is_new {
            self.state_mut().note_newcomer(table, key.hash);
        }
    }
}
