//! Decides which undo points stay when not all can.
//!
//! A mistake is a flush that is unusual for its database. A client that flushes its own database
//! all day therefore displaces only its own points, however many keys it removes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use warlock_paxos::Slot;
use warlock_wal::{Flushes, UndoPoint};

use super::order::UndoTerms;
use crate::limits::UNDO_POINTS_MAX;

/// How many keys flushes have lately removed from each database.
#[derive(Debug, Default)]
pub(super) struct Ranking {
    removed: BTreeMap<u8, u64>,
    /// The log time in microseconds at which the numbers were last halved.
    halved_micros: Option<u64>,
}

impl Ranking {
    pub(super) fn note_removed(&mut self, db: u8, keys: u64) {
        *self.removed.entry(db).or_default() += keys;
    }

    /// Halves the numbers whenever the time to keep has passed.
    pub(super) fn age(&mut self, terms: &UndoTerms) {
        if terms.has_passed_since(*self.halved_micros.get_or_insert(terms.now_micros)) {
            self.halved_micros = Some(terms.now_micros);
            self.removed.values_mut().for_each(|keys| *keys /= 2);
        }
    }

    /// Whether one of the flushes removed more from its database than all other flushes together.
    pub(super) fn is_unusual(&self, flushes: &Flushes) -> bool {
        self.rank(flushes).0 == 0
    }

    /// The bases of the points that stay within `budget`, and the bytes that they take. `sizes`
    /// has the kept files, and `copied` the bytes of unfinished states by their slots.
    pub(super) fn select(
        &self,
        points: &[UndoPoint],
        sizes: &BTreeMap<String, u64>,
        copied: &BTreeMap<Slot, u64>,
        budget: u64,
    ) -> (BTreeSet<Slot>, u64) {
        let newest = points.iter().map(|point| point.base).max();
        let mut ranked = Vec::from_iter(points);
        ranked.sort_by_key(|point| (self.rank(&point.flushes), point.base));
        let (mut chosen, mut bytes) = (Vec::<&UndoPoint>::new(), 0);
        for point in ranked {
            let is_added = |name| point.needs(name) && !chosen.iter().any(|it| it.needs(name));
            let added = sizes.iter().filter(|(name, _)| is_added(name.as_str()));
            let added: u64 = added.map(|(_, size)| size).chain(copied.get(&point.base)).sum();
            let older = chosen.iter().filter(|it| Some(it.base) != newest).count();
            if bytes + added <= budget && (older < UNDO_POINTS_MAX || Some(point.base) == newest) {
                bytes += added;
                chosen.push(point);
            }
        }
        (chosen.into_iter().map(|point| point.base).collect(), bytes)
    }

    /// Lower is better: how many such flushes the database has had, then the size of the flush.
    /// Both count in powers of two, so that a slightly larger flush displaces no earlier one.
    fn rank(&self, flushes: &Flushes) -> (u32, Reverse<u32>) {
        let ranks = flushes.largest.iter().map(|(db, flush)| {
            let keys = flush.keys.max(1);
            let repeats = self.removed.get(db).map_or(1, |all| (all / keys).max(1));
            (repeats.ilog2(), Reverse(keys.ilog2()))
        });
        ranks.min().unwrap_or((u32::MAX, Reverse(0)))
    }
}
