//! Records which keys a command uses. Nothing here may influence the state.

use std::cell::Cell;

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::DATABASES;
use warlock_data::base::placement::Key;
use warlock_data::storage::uses::{Meter, Ranking, Tag, Use, Uses};

use super::Scope;
use super::editor::Change;

/// Whether the keys that a scope accesses count as used.
#[derive(Debug, Default)]
pub struct UseCounting {
    /// Only those of a command do.
    is_on: bool,
    /// The command is executed by this replica alone, so the others need to be told.
    is_news: bool,
    /// The client has asked that its reads do not count.
    is_declined: bool,
    /// The key that was counted last. A command often looks at its key and then changes it.
    last: Cell<Option<Tag>>,
}

/// What this replica knows of the use of one key, whose shard is locked.
#[derive(Clone, Copy, Debug)]
pub struct UseRecord<'s, 'a> {
    scope: &'s Scope<'a>,
    uses: &'s Uses,
    tag: Tag,
}

impl UseCounting {
    /// Has commands not count, except one that [insists](Self::count).
    pub const fn decline(&mut self) {
        self.is_declined = true;
    }

    /// Sets whether the rest of this command counts. One that only asks about a key does not.
    pub const fn count(&mut self, counts: bool) {
        self.is_on = counts;
    }
}

impl Scope<'_> {
    /// Has the keys that are accessed from here on count as used by another command.
    #[inline]
    pub fn begin_uses(&mut self, is_read: bool) {
        self.uses.is_news = is_read && (!self.is_reply_shared() || self.is_outside_log());
        self.uses.is_on = !self.uses.is_declined;
        self.uses.last.set(None);
    }

    #[inline]
    pub fn meter(&self) -> Meter {
        self.shared.usage.meter(self.moment.known_time_us())
    }
}

impl<'s, 'a> UseRecord<'s, 'a> {
    #[inline(always)]
    pub fn of(scope: &'s mut Scope<'a>, key: Key<'_>) -> Outcome<Self> {
        let lock = scope.lock(scope.hasher.shard(key.hash))?;
        Ok(Self::at(scope, lock, key))
    }

    /// The record of a key whose shard has this lock.
    #[inline]
    pub(super) fn at(scope: &'s Scope<'a>, lock: usize, key: Key<'_>) -> Self {
        Self { scope, uses: &scope.locks[lock].uses, tag: Tag::of(scope.table, key.hash) }
    }

    /// The use of the key, which exists. A script runs on all replicas and may store the answer, so
    /// to a script every key seems new.
    pub fn known(self) -> Use {
        let Self { scope, uses, tag } = self;
        let time_us = scope.moment.known_time_us();
        if scope.is_reply_shared() { Use::NEW } else { scope.shared.usage.of(uses, tag, time_us) }
    }

    pub(super) fn recorded(self) -> Option<Use> {
        self.uses.of(self.tag, self.scope.meter())
    }

    pub fn set(self, known: Use) {
        self.uses.set(self.tag, known, self.scope.meter());
    }

    /// Counts a read of the key, which exists.
    #[inline]
    pub(super) fn note_read(self) {
        let meter = self.scope.meter();
        if meter.ranking != Ranking::Change {
            self.count(meter);
        }
    }

    #[inline]
    pub(super) fn note_change(self, change: Change) {
        if !change.exists {
            self.uses.forget(self.tag);
        } else if change.is_new {
            self.set(Use::NEW);
            self.scope.uses.last.set(Some(self.tag));
        } else {
            self.count(self.scope.meter());
        }
    }

    #[inline(always)]
    fn count(self, meter: Meter) {
        let Self { scope, uses, tag } = self;
        if scope.uses.is_on
            && scope.table < DATABASES
            && scope.uses.last.replace(Some(tag)) != Some(tag)
            && uses.note(tag, meter, scope.uses.is_news)
        {
            scope.shared.usage.note_news();
        }
    }
}
