//! Which watches of one stream have events due. Its size does not depend on their number.

use std::collections::BTreeMap;
use std::ops::Range;

use parking_lot::Mutex;
use tokio::sync::Notify;
use warlock_bridge::auth::Caller;

pub(super) struct Inbox {
    /// The client of the stream, for reads that do not ask the master.
    pub(super) caller: Caller,
    dues: Mutex<BTreeMap<i64, Due>>,
    bell: Notify,
}

/// The revisions in which a watch may have events.
#[derive(Clone, Debug)]
pub(super) struct Due {
    pub(super) first: i64,
    pub(super) last: i64,
    /// The numbers of the reader's events among which they all are, if it has read them.
    pub(super) events: Option<Range<usize>>,
}

impl Inbox {
    pub(super) fn new(caller: Caller) -> Self {
        Self { caller, dues: Mutex::default(), bell: Notify::new() }
    }

    pub(super) fn add(&self, watch: i64, new: Due) {
        let mut dues = self.dues.lock();
        if dues.is_empty() {
            self.bell.notify_one();
        }
        dues.entry(watch).and_modify(|due| due.include(&new)).or_insert(new);
    }

    /// Takes that of the next watch after `previous`, so that all get their turn.
    pub(super) fn take_after(&self, previous: i64) -> Option<(i64, Due)> {
        let mut dues = self.dues.lock();
        let next = dues.range(previous.wrapping_add(1)..).next().or(dues.first_key_value());
        let watch = *next?.0;
        dues.remove_entry(&watch)
    }

    pub(super) fn remove(&self, watch: i64) {
        self.dues.lock().remove(&watch);
    }

    /// The first revision that may be due for a watch.
    pub(super) fn first_due(&self, watch: i64) -> Option<i64> {
        self.dues.lock().get(&watch).map(|due| due.first)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.dues.lock().is_empty()
    }

    /// Waits until something is due. To cancel it loses nothing.
    pub(super) async fn filled(&self) {
        while self.is_empty() {
            self.bell.notified().await;
        }
    }
}

impl Due {
    /// Revisions that the watch has to read by itself.
    pub(super) const fn unread(first: i64, last: i64) -> Self {
        Self { first, last, events: None }
    }

    fn include(&mut self, other: &Self) {
        (self.first, self.last) = (self.first.min(other.first), self.last.max(other.last));
        let both = self.events.as_ref().zip(other.events.as_ref());
        self.events = both.map(|(one, other)| one.start.min(other.start)..one.end.max(other.end));
    }
}
