//! The changes of feeds.
//!
//! An entry is appended where its change is made, under the locks of the same step. It is thus
//! undone with the step, and no reader sees the one without the other.

use std::borrow::Cow;
use std::mem;
use std::sync::Arc;

use warlock_data::base::limits::{DATABASES, FEED_ENTRY_WORK, FEED_VALUE_MAX, MOVED_BYTES};
use warlock_data::base::placement::Key;
use warlock_data::value::item::Item;
use warlock_data::value::stream::feed::History;
use warlock_data::value::stream::{Id, Stream};
use warlock_data::value::string::Text;
use warlock_data::value::{Kind, View};
use warlock_resp::mutant;

use super::editor::Change;
use crate::keyspace::feeds::{Feed, FeedIndex};
use crate::keyspace::notification::Notification;
use crate::keyspace::scope::Scope;
use crate::keyspace::stats::histories::history_bytes;

/// The items of feeds while their databases are emptied or exchanged.
#[derive(Debug)]
pub(super) struct Lifted(Vec<(usize, Item)>);

/// The applier's access to the feeds, in the step of a scope.
#[derive(Debug)]
pub struct FeedWriter<'s, 'a> {
    scope: &'s mut Scope<'a>,
}

impl<'a> Scope<'a> {
    pub const fn feeds(&mut self) -> FeedWriter<'_, 'a> {
        FeedWriter { scope: self }
    }
}

impl FeedWriter<'_, '_> {
    /// Appends an event of `key` to the feeds that cover it, and tells the watchers of this node.
    pub fn record(&mut self, key: Key<'_>, notification: Notification) {
        self.scope.observers().tell_watchers(key, notification);
        let (db, Some(index)) = (self.scope.db, &self.scope.state().feeds.index) else { return };
        if db < DATABASES && index.covering(db, key.bytes).next().is_some() {
            let index = Arc::clone(index);
            self.feed_all(&index, key, notification);
        }
    }

    /// Records a change, after the expiry of the item that it has replaced.
    pub(super) fn record_change(&mut self, key: Key<'_>, change: Change, told: Notification) {
        if change.differs {
            if change.is_new {
                change.expired().for_each(|notification| self.record(key, notification));
            }
            self.record(key, told);
        }
    }

    fn feed_all(&mut self, index: &FeedIndex, key: Key<'_>, notification: Notification) {
        if !notification.is_change() || index.named(self.scope.db, key.bytes).is_some() {
            return;
        }
        if notification == Notification::EXPIRED && mutant!(FeedMissesExpiry) {
            return;
        }
        // A key that has expired may already have its next value.
        let endings = [Notification::EXPIRED, Notification::FIELDS_EXPIRED, Notification::DELETED];
        let has_value = !endings.contains(&notification);
        for (feed, hash) in index.covering(self.scope.db, key.bytes) {
            let valued = (feed.has_values && has_value).then_some(key);
            self.append(index, (feed, hash), [key.bytes, notification.name.as_bytes()], valued);
        }
    }

    /// Appends an entry, with the value of the key `valued` if that is a short string.
    fn append(
        &mut self,
        index: &FeedIndex,
        (feed, hash): (&Feed, u64),
        [key, event]: [&[u8]; 2],
        valued: Option<Key<'_>>,
    ) {
        let (date_ms, state) = (self.scope.moment.date_ms(), self.scope.state_mut());
        let (mut entry, mut digits) = (mem::take(&mut state.feeds.entry), itoa::Buffer::new());
        let slot = digits.format(state.slot);
        let mut bounds = index.bounds(feed, state.memory_max);
        if let Some(most) = state.feeds.growth_bytes_max {
            bounds.bytes = bounds.bytes.min(most.max(state.feed_bytes(feed, hash)));
        }
        {
            let mut editor = self.scope.editor();
            let item = valued.and_then(|key| editor.find(key));
            let text = item.as_deref().filter(|it| it.kind() == Kind::String).map(Text::of_item);
            let value = text.as_ref().and_then(|text| text.bytes_within(FEED_VALUE_MAX));
            let words = [b"key", key, b"event", event, b"slot", slot.as_bytes()];
            let last = value.as_deref().into_iter().flat_map(|value| [b"value", value]);
            History::compose(words.into_iter().chain(last), &mut entry);
        }
        let mut id = Id::MAX;
        self.change_feed(Key { bytes: &feed.name, hash }, APPENDED, |mut history| {
            id = history.append(&mut entry, date_ms, bounds);
        });
        self.scope.budget.charge(FEED_ENTRY_WORK + entry.len() as u64 / MOVED_BYTES);
        let feeds = &mut self.scope.state_mut().feeds;
        feeds.due_ms = feeds.due_ms.min(feed.due_ms(id.ms));
        if entry.capacity() <= 2 * FEED_VALUE_MAX {
            feeds.entry = entry;
        }
    }

    /// Brings a feed within its bounds. Returns the date at which its oldest entry is too old.
    pub fn trim(&mut self, index: &FeedIndex, feed: &Feed) -> u64 {
        let (hasher, key) = (self.scope.hasher, self.scope.key(&feed.name));
        let kept_ms = feed.kept_ms(self.scope.moment.date_ms());
        let bounds = index.bounds(feed, self.scope.state().memory_max);
        // To look must leave no trace, because replicas do so at different times.
        let needs_trimming = |item: Cow<'_, Item>| History::needs_trimming(&item, bounds, kept_ms);
        if self.scope.editor().find(key).is_some_and(needs_trimming) {
            self.change_feed(key, TRIMMED, |mut history| history.trim(bounds, kept_ms));
        }
        let mut editor = self.scope.editor();
        let first =
            editor.find(key).and_then(|it| Stream::of(it.encoding(), it.value(), hasher).first());
        first.map_or(u64::MAX, |id| feed.due_ms(id.ms))
    }

    /// Removes the oldest entries of the feed `key` until the rest takes at most `bytes`.
    pub(crate) fn shrink(&mut self, key: Key<'_>, bytes: u64) {
        self.change_feed(key, TRIMMED, |mut history| history.shrink(bytes));
    }

    /// Makes `key`, which is absent, a feed without entries. Other feeds are not told.
    pub fn put(&mut self, key: Key<'_>, prefix: &[u8], id: Id) {
        let change = self.scope.editor().change(key, |_| Some(Item::feed(key.bytes, prefix, id)));
        self.scope.note_for_eviction(key, change);
        self.scope.observers().tell(key, change, CREATED);
    }

    /// Removes the item of a feed. Other feeds are not told.
    pub fn remove(&mut self, key: Key<'_>) {
        self.scope.editor().take(key);
        self.scope.note_for_eviction(key, Change::OTHER);
        self.scope.observers().tell(key, Change::OTHER, Notification::DELETED);
    }

    /// Adds the histories with this key hash, due or not, to the statistics of a restored table.
    pub(crate) fn count_histories(&mut self, hash: u64) {
        let hasher = self.scope.hasher;
        let db = self.scope.table;
        let mut editor = self.scope.editor();
        let (table, state) = editor.parts(hash);
        let mut counted: Vec<Vec<u8>> = Vec::new();
        loop {
            let is_new = |item: &Item| counted.iter().all(|key| key != item.key());
            let Some(item) = table.find_hash(hasher, hash, &is_new) else { return };
            let bytes = history_bytes(&item, db);
            if bytes > 0 {
                state.stats.databases[db].histories.add((item.deadline(), hash), bytes);
            }
            counted.push(item.key().to_vec());
        }
    }

    /// Puts these feeds into force.
    pub fn set(&mut self, index: Option<FeedIndex>) {
        let feeds = &mut self.scope.state_mut().feeds;
        feeds.index = index.map(Arc::new);
        feeds.recheck();
    }

    /// Takes the feeds out of the databases that are about to get other contents.
    pub(super) fn lift(&mut self, is_meant: impl Fn(usize) -> bool) -> Lifted {
        let index = self.scope.state().feeds.index.clone();
        let feeds = index.iter().flat_map(|index| index.all());
        let lifted =
            feeds.filter(|(feed, _)| is_meant(feed.db.into())).filter_map(|(feed, hash)| {
                let (db, key) = (usize::from(feed.db), Key { bytes: &feed.name, hash });
                Some((db, self.scope.within(db, |scope| scope.editor().take(key))?))
            });
        Lifted(lifted.collect())
    }

    /// Puts the feeds back, and tells their readers that any key may be another one.
    pub(super) fn reset(&mut self, Lifted(items): Lifted) {
        let Some(index) = self.scope.state().feeds.index.clone() else { return };
        for (db, item) in items {
            let Some(feed) = index.named(db, item.key()) else { continue };
            self.scope.within(db, |scope| {
                let key = scope.key(&feed.name);
                scope.editor().take(key);
                scope.editor().change(key, |_| Some(item));
                if !mutant!(FeedMissesFlush) {
                    scope.feeds().append(&index, (feed, key.hash), [b"", b"reset"], None);
                }
            });
        }
    }

    fn change_feed(&mut self, key: Key<'_>, told: Notification, edit: impl FnOnce(History<'_>)) {
        let change = self.scope.editor().change(key, |item| {
            let history = item.and_then(History::of);
            debug_assert!(history.is_some(), "C3: a command has replaced a feed");
            if let Some(history) = history {
                edit(history);
            }
            None
        });
        self.scope.observers().tell(key, change, told);
    }
}

const CREATED: Notification = Notification::of_group("stream", "feed-create");
const APPENDED: Notification = Notification::of_group("stream", "xadd");
const TRIMMED: Notification = Notification::of_group("stream", "xtrim");
