//! The index of [registered watches](crate::features::watches).

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::base::limits::{WATCH_KEPT_LONG_MS, WATCH_KEPT_MS, WATCHES_FEW, WATCHES_MAX};
use warlock_data::log::transaction::Ticket;

use super::{Process, WATCH};

/// A database, and the hash of a key in it.
pub type Place = (u8, u64);

/// One key of one `WATCH` command. Those of a connection are adjacent, oldest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Watch {
    node: u16,
    start: u64,
    ticket: Ticket,
    place: Place,
}

impl Watch {
    pub const fn new(origin: Process, ticket: Ticket, place: Place) -> Self {
        Self { node: origin.node, start: origin.start, ticket, place }
    }

    /// The key of its record.
    pub fn record(self) -> Vec<u8> {
        let (node, start) = (self.node.to_le_bytes(), self.start.to_le_bytes());
        let (db, hash) = (self.place.0, self.place.1.to_le_bytes());
        [&[WATCH][..], &node, &start, &self.ticket.encode(), &[db], &hash].concat()
    }

    fn of_record(key: &[u8]) -> Option<Self> {
        let (node, rest) = key.get(1..)?.split_first_chunk()?;
        let (start, rest) = rest.split_first_chunk()?;
        let (ticket, rest) = Ticket::split(rest)?;
        let (db, hash) = rest.split_first()?;
        let place = (*db, u64::from_le_bytes(hash.try_into().ok()?));
        let (node, start) = (u16::from_le_bytes(*node), u64::from_le_bytes(*start));
        Some(Self { node, start, ticket, place })
    }
}

/// The watches whose keys have not changed.
#[derive(Debug, Default)]
pub struct Watches {
    /// With the log time at which each began, in milliseconds.
    all: BTreeMap<Watch, u64>,
    by_place: BTreeSet<(Place, Watch)>,
    by_age: BTreeSet<(u64, Watch)>,
    /// Watched keys that have changed, and whose watches are still to be removed. A step that is
    /// undone takes its part back. It is empty between batches.
    changed: Vec<Place>,
}

impl Watches {
    /// Enters a record; `None` if no replica writes that.
    pub(super) fn load(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        self.insert(Watch::of_record(key)?, u64::from_le_bytes(*value.first_chunk()?));
        Some(())
    }

    /// Adds a watch that it does not have.
    pub fn insert(&mut self, watch: Watch, since_ms: u64) {
        self.all.insert(watch, since_ms);
        self.by_place.insert((watch.place, watch));
        self.by_age.insert((since_ms, watch));
    }

    /// Removes a watch, and says whether it was there.
    pub fn remove(&mut self, watch: Watch) -> bool {
        let Some(since_ms) = self.all.remove(&watch) else { return false };
        self.by_place.remove(&(watch.place, watch));
        self.by_age.remove(&(since_ms, watch))
    }

    pub(crate) fn note_change(&mut self, place: Place) {
        self.changed.push(place);
    }

    /// Notes that any key may have changed.
    pub fn note_all(&mut self) {
        self.changed.extend(self.by_place.iter().map(|(place, _)| *place));
    }

    /// Forgets the changes after the first `count`.
    pub fn take_back_to(&mut self, count: usize) {
        self.changed.truncate(count);
    }

    pub(crate) fn take_change(&mut self) -> Option<Place> {
        self.changed.pop()
    }

    pub const fn changes(&self) -> usize {
        self.changed.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn has(&self, watch: Watch) -> bool {
        self.all.contains_key(&watch)
    }

    /// Any watch of this key.
    pub fn at(&self, place: Place) -> Option<Watch> {
        let first = self.by_place.range((place, Watch::default())..).next();
        first.filter(|(found, _)| *found == place).map(|(_, watch)| *watch)
    }

    /// One watch of each watched key of a database.
    pub(crate) fn of_database(&self, db: u8) -> Vec<Watch> {
        let all = self.by_place.range(((db, 0), Watch::default())..).map(|(_, watch)| *watch);
        let mut watches: Vec<Watch> = all.take_while(|watch| watch.place.0 == db).collect();
        watches.dedup_by_key(|watch| watch.place);
        watches
    }

    /// Any watch of the same connection from before `ticket`.
    pub fn before(&self, origin: Process, ticket: Ticket) -> Option<Watch> {
        let [first, end] = [Ticket { number: 0, ..ticket }, ticket];
        let range = Watch::new(origin, first, (0, 0))..Watch::new(origin, end, (0, 0));
        self.all.range(range).next().map(|(watch, _)| *watch)
    }

    /// The oldest watch, if it is to be given up at `now_ms`.
    pub(crate) fn overdue(&self, now_ms: u64) -> Option<Watch> {
        let (since_ms, watch) = self.by_age.first()?;
        let kept_ms = if self.len() > WATCHES_FEW { WATCH_KEPT_MS } else { WATCH_KEPT_LONG_MS };
        (self.len() > WATCHES_MAX || now_ms.saturating_sub(*since_ms) > kept_ms).then_some(*watch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watch(number: usize) -> Watch {
        let (origin, number) = (Process { node: 2, start: 3 }, number as u64);
        Watch::new(origin, Ticket { connection: 4, number }, (5, number))
    }

    #[test]
    fn a_watch_comes_back_from_its_record() {
        assert_eq!(Watch::of_record(&watch(6).record()), Some(watch(6)));
    }

    #[test]
    fn the_more_watches_there_are_the_sooner_the_oldest_is_given_up() {
        let mut watches = Watches::default();
        for (count, kept_ms) in
            [(WATCHES_FEW, WATCH_KEPT_LONG_MS), (WATCHES_FEW + 1, WATCH_KEPT_MS)]
        {
            (watches.len()..count).for_each(|number| watches.insert(watch(number), 0));
            assert_eq!(watches.overdue(kept_ms), None);
            assert_eq!(watches.overdue(kept_ms + 1), Some(watch(0)));
        }
        (watches.len()..WATCHES_MAX).for_each(|number| _ = watches.all.insert(watch(number), 0));
        assert_eq!(watches.overdue(0), None);
        watches.insert(watch(WATCHES_MAX), 0);
        assert_eq!(watches.overdue(0), Some(watch(0)));
    }
}
