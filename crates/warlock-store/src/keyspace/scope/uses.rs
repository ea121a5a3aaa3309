//! Records which keys a command uses. Nothing here may influence the state.

use std::cell::Cell;

use super::{Scope, WRITER};
use crate::base::error::Outcome;
use crate::base::limits::DATABASES;
use crate::base::placement::Key;
use crate::storage::uses::{Meter, Ranking, Tag, Use, Uses};

/// Whether the keys that a scope accesses count as used.
#[derive(Debug, Default)]
pub(super) struct Noting {
    /// Only those of a command do.
    is_on: bool,
    /// The command is executed by this replica alone, so the others need to be told.
    is_news: bool,
    /// The client has asked that its reads do not count.
    is_declined: bool,
    /// The key that was counted last. A command often looks at its key and then changes it.
    last: Cell<Option<Tag>>,
}

impl Scope<'_> {
    /// Has the keys that are accessed from here on count as used by another command.
    #[inline]
    pub(crate) fn begin_uses(&mut self, is_read: bool) {
        let is_news = is_read && (!self.is_reply_shared() || self.is_outside_log());
        let noting = &mut self.noting;
        (noting.is_on, noting.is_news) = (!noting.is_declined, is_news);
        noting.last.set(None);
    }

    /// Has commands not count, except one that [insists](Self::count_uses).
    pub(crate) const fn decline_uses(&mut self) {
        self.noting.is_declined = true;
    }

    /// Sets whether the rest of this command counts. One that only asks about a key does not.
    pub(crate) const fn count_uses(&mut self, counts: bool) {
        self.noting.is_on = counts;
    }

    /// What this replica knows of the use of `key`, which exists.
    ///
    /// A script runs on all replicas, and may store the answer. To it every key seems new.
    pub(crate) fn use_of(&mut self, key: Key<'_>) -> Outcome<Use> {
        if self.is_reply_shared() {
            return Ok(Use::NEW);
        }
        let lock = self.lock(self.hasher.shard(key.hash))?;
        Ok(self.shared.usage.of(self.uses(lock), self.tag(key), self.use_time_us()))
    }

    /// The record of `key`, if it has one, to be [given](Self::set_use) to another key.
    pub(super) fn recorded_use(&mut self, key: Key<'_>) -> Option<Use> {
        let lock = self.lock(self.hasher.shard(key.hash)).ok()?;
        self.uses(lock).of(self.tag(key), self.meter())
    }

    /// Replaces what is known of the use of `key`.
    pub(crate) fn set_use(&mut self, key: Key<'_>, known: Use) {
        if let Ok(lock) = self.lock(self.hasher.shard(key.hash)) {
            self.uses(lock).set(self.tag(key), known, self.meter());
        }
    }

    /// Counts a read of `key`, which exists in the shard that has this lock.
    #[inline]
    pub(super) fn note_use(&self, lock: usize, key: Key<'_>) {
        let meter = self.meter();
        if meter.ranking != Ranking::Change {
            self.count_use(lock, key, meter);
        }
    }

    #[inline]
    fn count_use(&self, lock: usize, key: Key<'_>, meter: Meter) {
        let (noting, tag) = (&self.noting, self.tag(key));
        if noting.is_on
            && self.table < DATABASES
            && noting.last.replace(Some(tag)) != Some(tag)
            && self.uses(lock).note(tag, meter, noting.is_news)
        {
            self.shared.usage.note_news();
        }
    }

    /// Counts a change of `key`, after which it `exists` or not.
    #[inline]
    pub(super) fn note_change(&mut self, key: Key<'_>, exists: bool, is_new: bool) {
        if self.table >= DATABASES {
            return;
        }
        let lock = self.lock(self.hasher.shard(key.hash)).expect(WRITER);
        if !exists {
            self.uses(lock).forget(self.tag(key));
        } else if is_new {
            self.uses(lock).set(self.tag(key), Use::NEW, self.meter());
            self.noting.last.set(Some(self.tag(key)));
        } else {
            self.count_use(lock, key, self.meter());
        }
    }

    #[inline]
    pub(crate) fn meter(&self) -> Meter {
        self.shared.usage.meter(self.use_time_us())
    }

    /// A reader without an estimate of log time passes the end of time.
    #[inline]
    const fn use_time_us(&self) -> u64 {
        let now_us = self.moment.now.log_time_us;
        if now_us == u64::MAX { self.moment.log.log_time_us } else { now_us }
    }

    #[inline]
    fn uses(&self, lock: usize) -> &Uses {
        &self.locks[lock].1.uses
    }

    #[inline]
    fn tag(&self, key: Key<'_>) -> Tag {
        Tag::of(self.table, key.hash)
    }
}
