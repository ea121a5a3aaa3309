//! The clients that learn of a change: those that watch its key, wait for it, track it, or have
//! subscribed to it. While there are none, a change pays only for [`State::is_observed`].

use warlock_data::base::limits::DATABASES;
use warlock_data::base::placement::Key;
use warlock_data::value::Kind;
use warlock_resp::mutant;

use super::Scope;
use super::editor::Change;
use crate::keyspace::clients::watches::Place;
use crate::keyspace::events::Event;
use crate::keyspace::events::live::Subject;
use crate::keyspace::notification::Notification;
use crate::keyspace::state::State;

/// The observers of the keys in one database.
#[derive(Debug)]
pub struct Observers<'s> {
    state: &'s mut State,
    db: usize,
    table: usize,
}

impl Scope<'_> {
    #[inline]
    pub fn observers(&mut self) -> Observers<'_> {
        Observers { db: self.db, table: self.table, state: self.state_mut() }
    }
}

impl State {
    /// Whether any client or feed may have to learn of a change.
    #[inline]
    pub(super) fn is_observed(&self) -> bool {
        self.clients.are_concerned()
            || !self.clients.watches.is_empty()
            || self.events.has_new_tracker
            || self.events.is_watched
            || self.feeds.index.is_some()
    }

    /// The place of `key` in database `db`, if a client watches it.
    pub fn watched_place(&self, db: usize, key: Key<'_>) -> Option<Place> {
        let place = (u8::try_from(db).ok()?, key.hash);
        self.clients.watches.at(place).map(|_| place)
    }
}

impl Observers<'_> {
    /// Whether `key` may have been touched in `slot` or later.
    pub(crate) fn touched_since(&self, key: Key<'_>, slot: u64) -> bool {
        self.state.touched.since(self.table, key.hash, slot)
    }

    /// Aborts the transactions that watch `key`.
    pub fn spoil_watches(&mut self, key: Key<'_>) {
        let place = self.state.watched_place(self.db, key);
        if let Some(place) = place.filter(|_| !mutant!(WatchUnspoiled)) {
            self.state.clients.watches.note_change(place);
            self.state.touched.note(self.table, key.hash, self.state.slot);
        }
    }

    /// Spoils the watches of a changed key, and tells its other clients.
    pub(super) fn tell(&mut self, key: Key<'_>, change: Change, notification: Notification) {
        if change.differs && notification.spoils_watches(change.is_new) {
            self.spoil_watches(key);
        }
        self.tell_clients(key, change, notification);
    }

    /// Tells subscribers that a value of the kind `new` has replaced one of the kind `old`, if
    /// there was one. Feeds do not have these notifications.
    #[inline]
    pub(super) fn tell_overwrite(&mut self, key: Key<'_>, old: Option<Kind>, new: Kind) {
        let Some(old) = old else { return };
        self.state.notify(self.db, key.bytes, Notification::OVERWRITTEN);
        if old != new {
            self.state.notify(self.db, key.bytes, Notification::TYPE_CHANGED);
        }
    }

    /// Describes a change to the clients of `WARLOCK WATCH` on this node.
    pub(super) fn tell_watchers(&mut self, key: Key<'_>, notification: Notification) {
        if self.state.events.is_watched && self.db < DATABASES && notification.is_change() {
            let db = u8::try_from(self.db).expect("a database of clients");
            self.state.tell_watchers(Subject::Key(db), key.bytes, notification.name);
        }
    }

    /// Tells of a change whoever waits for the key, tracks it, or has subscribed to it.
    pub(super) fn tell_clients(
        &mut self,
        key: Key<'_>,
        change: Change,
        notification: Notification,
    ) {
        let (db, state) = (self.db, &mut *self.state);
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
        if change.is_new {
            change.expired().for_each(|notification| state.notify(db, key.bytes, notification));
            state.notify(db, key.bytes, Notification::NEW);
        }
        state.notify(db, key.bytes, notification);
    }

    /// Tells all observers that any key of the databases that are meant may have changed.
    pub(super) fn tell_databases(&mut self, event: &'static str, is_meant: impl Fn(usize) -> bool) {
        let state = &mut *self.state;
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
}
