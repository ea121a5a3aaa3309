//! Determines from the object names in a cluster's folder what can be restored. This module does no
//! I/O.

mod expiry;

use std::collections::BTreeMap;
use std::iter;

use serde::Serialize;

use crate::format::name::{BaseName, Name, Segment};
use crate::store::folder::Listed;
use crate::time::Time;

/// The objects of one cluster, with their lengths.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// The parts of each base, by their numbers.
    bases: BTreeMap<BaseName, BTreeMap<u64, u64>>,
    /// The log segments with their lengths, in ascending order.
    segments: Vec<(Segment, u64)>,
    keyrings: BTreeMap<(u64, Time), u64>,
    /// The furthest state that was ever stored, even if it cannot be restored.
    furthest: Option<Position>,
    /// The earliest time of any object.
    earliest: Option<Time>,
}

/// A state of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// The first slot that the state lacks.
    pub(crate) next_slot: u64,
    /// The time of the state's last slot.
    pub(crate) time: Time,
    /// The state was current at least until this time.
    pub(crate) until: Time,
}

/// A range of times that can all be restored. Its JSON form is a public interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Period {
    pub(crate) from: Time,
    pub(crate) to: Time,
    /// The last slots of the oldest and of the newest state.
    pub(crate) first_slot: u64,
    pub(crate) last_slot: u64,
}

/// The objects that make one state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) base: BaseName,
    /// The parts of the base, and then the segments.
    pub(crate) objects: Vec<Listed>,
    /// The position at which the last object ends, which may be beyond the requested state.
    pub(crate) end: Position,
}

impl From<Segment> for Position {
    fn from(Segment { end, time, until, .. }: Segment) -> Self {
        Self { next_slot: end, time, until }
    }
}

impl From<BaseName> for Position {
    fn from(BaseName { slot, time, .. }: BaseName) -> Self {
        Self { next_slot: slot, time, until: time }
    }
}

impl Catalog {
    pub(crate) fn new(objects: impl IntoIterator<Item = Listed>) -> Self {
        let mut catalog = Self::default();
        for Listed { name, bytes } in objects {
            match name {
                Name::Base(base, number) => {
                    catalog.bases.entry(base).or_default().insert(number, bytes);
                    // Parts are written in order, so the last one shows that all were stored.
                    if number == base.parts {
                        catalog.note(base.into());
                    }
                }
                Name::Log(segment) => {
                    catalog.segments.push((segment, bytes));
                    catalog.note(segment.into());
                }
                Name::Keyring(slot, read) => drop(catalog.keyrings.insert((slot, read), bytes)),
            }
        }
        catalog.segments.sort_unstable();
        catalog
    }

    /// Excludes an object from all plans. The object still proves that the cluster has reached its
    /// slot.
    pub(crate) fn distrust(&mut self, name: Name) {
        match name {
            Name::Base(base, _) => drop(self.bases.remove(&base)),
            Name::Log(segment) => self.segments.retain(|(other, _)| *other != segment),
            Name::Keyring(slot, read) => drop(self.keyrings.remove(&(slot, read))),
        }
    }

    /// The objects for the state at a time, or for the newest one. `None` unless they give exactly
    /// that state (V6).
    pub(crate) fn plan(&self, at: Option<Time>) -> Option<Plan> {
        let base = self.whole_bases().rfind(|base| at.is_none_or(|at| base.time <= at))?;
        let (mut objects, mut end) = (Vec::from_iter(self.parts(base)), Position::from(base));
        for (segment, bytes) in self.log_after(base) {
            if at.is_some_and(|at| end.time > at) {
                break;
            }
            objects.push(Listed { name: Name::Log(segment), bytes });
            end = segment.into();
        }
        let is_exact = at.map_or_else(|| !self.has_more_than(end.next_slot), |at| at <= end.until);
        is_exact.then_some(Plan { base, objects, end })
    }

    /// The periods, oldest first.
    pub(crate) fn periods(&self) -> Vec<Period> {
        let mut periods: Vec<Period> = Vec::new();
        for base in self.whole_bases() {
            let first_slot = base.slot.saturating_sub(1);
            if let Some(last) = periods.last_mut().filter(|last| first_slot <= last.last_slot) {
                last.to = last.to.max(base.time);
                continue;
            }
            let end = self.log_after(base).last().map_or(base.into(), |it| Position::from(it.0));
            let (to, last_slot) = (end.until.max(base.time), end.next_slot.saturating_sub(1));
            periods.push(Period { from: base.time, to, first_slot, last_slot });
        }
        periods
    }

    /// The time nearest to `at` that can be restored, or the last one.
    pub(crate) fn nearest(&self, at: Option<Time>) -> Option<Time> {
        let at = at.unwrap_or(Time(u64::MAX));
        let times = self.periods().into_iter().map(|period| at.clamp(period.from, period.to));
        times.min_by_key(|time| time.distance(at))
    }

    /// Whether a slot from `slot` on was ever stored.
    pub(crate) fn has_more_than(&self, slot: u64) -> bool {
        self.furthest.is_some_and(|furthest| furthest.next_slot > slot)
    }

    pub(crate) const fn furthest(&self) -> Option<Position> {
        self.furthest
    }

    /// The time range from the oldest to the furthest state, including all gaps.
    pub(crate) fn span(&self) -> Option<(Time, Time)> {
        self.earliest.zip(self.furthest.map(|furthest| furthest.until))
    }

    /// The bases that have all their parts, oldest first.
    pub(crate) fn whole_bases(&self) -> impl DoubleEndedIterator<Item = BaseName> {
        self.bases.iter().filter(|(base, parts)| parts.len() as u64 == base.parts).map(|it| *it.0)
    }

    /// The keyrings, newest first.
    pub(crate) fn keyrings(&self) -> impl Iterator<Item = Listed> {
        let all = self.keyrings.iter().rev();
        all.map(|(&(slot, read), &bytes)| Listed { name: Name::Keyring(slot, read), bytes })
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = Listed> {
        let log = self.segments.iter().map(|&(it, bytes)| Listed { name: Name::Log(it), bytes });
        self.bases.keys().flat_map(|base| self.parts(*base)).chain(log).chain(self.keyrings())
    }

    fn note(&mut self, position: Position) {
        self.furthest = self.furthest.max(Some(position));
        // The first object of an idle cluster has no slot, and so no time of one.
        let time = if position.time == Time(0) { position.until } else { position.time };
        self.earliest = Some(self.earliest.map_or(time, |it| it.min(time)));
    }

    fn parts(&self, base: BaseName) -> impl Iterator<Item = Listed> {
        let parts = self.bases[&base].iter();
        parts.map(move |(&number, &bytes)| Listed { name: Name::Base(base, number), bytes })
    }

    /// The segments that continue a base without a gap. They may overlap (V3). The last one says
    /// best how long its state was current.
    fn log_after(&self, base: BaseName) -> impl Iterator<Item = (Segment, u64)> {
        let mut reached = Position::from(base);
        iter::from_fn(move || {
            let later = self.segments.partition_point(|(it, _)| it.end <= reached.next_slot);
            let (before, after) = self.segments.split_at(later);
            let next = after.iter().find(|(it, _)| it.first <= reached.next_slot);
            let extension = || {
                let level = before.iter().rev().take_while(|(it, _)| it.end == reached.next_slot);
                level.max_by_key(|(it, _)| it.until).filter(|(it, _)| it.until > reached.until)
            };
            let found = *next.or_else(extension)?;
            reached = found.0.into();
            Some(found)
        })
    }
}

#[cfg(test)]
mod tests;
