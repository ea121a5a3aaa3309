//! A table whose places all users share, and which no single user can fill (T4).
//!
//! It has an eighth of *headroom* beyond its limit. That is closed to a user who holds more than
//! half of the limit, so a user who is alone gets exactly the limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use crate::limits::{REFUSAL_SHOWN, REFUSED_USERS_MAX};

/// A limited number of places, and who holds them.
#[derive(Debug)]
pub struct Places {
    name: &'static str,
    limit: usize,
    /// Idle holders give way, so that the table may be at its limit and still refuse nobody.
    is_yielding: bool,
    counts: Mutex<Counts>,
}

/// Some places, until it is dropped.
#[derive(Debug)]
pub struct Place {
    table: Arc<Places>,
    user: Option<Arc<str>>,
    count: usize,
}

/// The use of a table.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// The places that are taken.
    pub used: usize,
    /// Those of each user.
    pub held: BTreeMap<Arc<str>, usize>,
    /// How often each user was refused.
    pub refused: BTreeMap<Arc<str>, usize>,
    refused_at: Option<Instant>,
}

impl Places {
    /// An empty table.
    #[must_use]
    pub fn new(name: &'static str, limit: usize) -> Arc<Self> {
        Arc::new(Self { name, limit, is_yielding: false, counts: Mutex::default() })
    }

    /// One that only counts the connections of a port, whose owner makes room among them.
    #[must_use]
    pub fn of_connections(limit: usize) -> Arc<Self> {
        Arc::new(Self { name: "connections", limit, is_yielding: true, counts: Mutex::default() })
    }

    /// So many places for a user, if there is room for it.
    pub fn take(self: &Arc<Self>, user: &Arc<str>, count: usize) -> Option<Place> {
        let mut counts = self.counts.lock();
        let own = counts.held.get(user).copied().unwrap_or(0);
        let headroom = if own > self.limit / 2 { 0 } else { self.limit / 8 };
        if counts.used + count > self.limit + headroom {
            counts.note_refusal(user);
            return None;
        }
        Some(self.add(&mut counts, Some(user), count))
    }

    /// A place within the limit, for a client whose user is not known yet.
    pub(crate) fn take_for_stranger(self: &Arc<Self>) -> Option<Place> {
        let mut counts = self.counts.lock();
        (counts.used < self.limit).then(|| self.add(&mut counts, None, 1))
    }

    /// A place for which the caller has made room.
    pub(crate) fn take_anyway(self: &Arc<Self>, user: &Arc<str>) -> Place {
        self.add(&mut self.counts.lock(), Some(user), 1)
    }

    /// Records that the caller has found no room for a user.
    pub fn note_refusal(&self, user: &Arc<str>) {
        self.counts.lock().note_refusal(user);
    }

    /// The same for a client whose user is not known.
    pub fn note_refused_stranger(&self) {
        self.counts.lock().refused_at = Some(Instant::now());
    }

    fn add(self: &Arc<Self>, counts: &mut Counts, user: Option<&Arc<str>>, count: usize) -> Place {
        counts.used += count;
        if let Some(user) = user {
            *counts.held.entry(Arc::clone(user)).or_default() += count;
        }
        Place { table: Arc::clone(self), user: user.cloned(), count }
    }

    /// What it limits, as reports name it.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Its places, without the headroom.
    pub const fn limit(&self) -> usize {
        self.limit
    }

    /// The user who holds more than half of the limit.
    pub fn majority(&self) -> Option<Arc<str>> {
        let counts = self.counts.lock();
        counts.held.iter().find(|(_, held)| **held > self.limit / 2).map(|(it, _)| Arc::clone(it))
    }

    /// Whether it shuts clients out.
    pub fn is_full(&self) -> bool {
        let Counts { used, refused_at, .. } = *self.counts.lock();
        match self.is_yielding {
            true => {
                used > self.limit / 2 && refused_at.is_some_and(|it| it.elapsed() < REFUSAL_SHOWN)
            }
            false => used >= self.limit,
        }
    }

    /// A copy of its counts.
    pub fn counts(&self) -> Counts {
        self.counts.lock().clone()
    }
}

impl Counts {
    fn note_refusal(&mut self, user: &Arc<str>) {
        self.refused_at = Some(Instant::now());
        if self.refused.len() < REFUSED_USERS_MAX || self.refused.contains_key(user) {
            *self.refused.entry(Arc::clone(user)).or_default() += 1;
        }
    }
}

impl Place {
    pub(crate) fn is_of(&self, user: &str) -> bool {
        self.user.as_deref() == Some(user)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut counts = self.table.counts.lock();
        counts.used -= self.count;
        let Some(user) = &self.user else { return };
        match counts.held.get_mut(user) {
            Some(held) if *held > self.count => *held -= self.count,
            Some(_) | None => _ = counts.held.remove(user),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(table: &Arc<Places>, user: &str) -> Vec<Place> {
        std::iter::from_fn(|| table.take(&user.into(), 1)).collect()
    }

    #[test]
    fn one_user_gets_the_limit_and_the_others_an_eighth_more() {
        let table = Places::new("waits", 80);
        let all = ["reports", "billing", "search"].map(|user| fill(&table, user));
        assert_eq!(all.each_ref().map(Vec::len), [80, 10, 0]);
        assert!(table.is_full() && table.take_for_stranger().is_none());
        drop(all);
        let Counts { used, held, refused, .. } = table.counts();
        assert_eq!((used, held.len(), refused.len(), table.is_full()), (0, 0, 3, false));
    }

    #[test]
    fn the_headroom_closes_beyond_half_of_the_limit() {
        let table = Places::new("watches", 80);
        let _halves = ["reports", "billing"].map(|user| table.take(&user.into(), 40).unwrap());
        assert_eq!(table.majority(), None);
        assert_eq!(fill(&table, "billing").len(), 1);
    }
}
