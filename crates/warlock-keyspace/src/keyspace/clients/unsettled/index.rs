//! The keys that are listed for each offer, and the ways to look an offer up.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::ops::{Bound, Range, RangeInclusive};

use super::components::Components;
use super::search::Search;
use crate::keyspace::clients::offers::Subject;

/// The hash of a key or the name of a component, with the node and the rank of an offer.
type Dependency = (u64, u16, u64);

/// What is known of the keys that the offers of one subject involve.
#[derive(Debug)]
pub(super) struct Listing {
    pub(super) search: Search,
    /// The revision of the queues to which the search applies.
    pub(super) revision: u64,
    /// The node and the rank of each offer.
    pub(super) offers: BTreeSet<(u16, u64)>,
    pub(super) keys: BTreeSet<u64>,
    pub(super) is_complete: bool,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    by_subject: BTreeMap<Subject, Listing>,
    pub(super) by_key: Dependencies,
    pub(super) by_component: Dependencies,
    /// The subjects whose listings are not complete, by component.
    partial: BTreeMap<Dependency, BTreeSet<Subject>>,
}

impl Index {
    /// Adds the listing of a subject that has none.
    pub(super) fn insert(&mut self, subject: Subject, listing: Listing, components: &Components) {
        let component = components.of(listing.search.key);
        for &(node, rank) in &listing.offers {
            listing.keys.iter().for_each(|key| self.by_key.add((*key, node, rank), 1));
            self.by_component.add((component, node, rank), 1);
            if !listing.is_complete {
                self.partial.entry((component, node, rank)).or_default().insert(subject.clone());
            }
        }
        self.by_subject.insert(subject, listing);
    }

    pub(super) fn remove(&mut self, subject: &Subject, components: &Components) -> Option<Listing> {
        let listing = self.by_subject.remove(subject)?;
        let component = components.of(listing.search.key);
        for &(node, rank) in &listing.offers {
            listing.keys.iter().for_each(|key| self.by_key.remove((*key, node, rank)));
            self.by_component.remove((component, node, rank));
            if let Entry::Occupied(mut subjects) = self.partial.entry((component, node, rank))
                && subjects.get_mut().remove(subject)
                && subjects.get().is_empty()
            {
                subjects.remove();
            }
        }
        Some(listing)
    }

    /// Moves the offers of a component to the one that it has joined.
    pub(super) fn move_component(&mut self, old: u64, new: u64) {
        let counts = Vec::from_iter(self.by_component.0.extract_if(all_of(old), |_, _| true));
        for ((_, node, rank), count) in counts {
            self.by_component.add((new, node, rank), count);
            if let Some(subjects) = self.partial.remove(&(old, node, rank)) {
                self.partial.entry((new, node, rank)).or_default().extend(subjects);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_subject.is_empty()
    }

    pub(super) fn listing(&self, subject: &Subject) -> Option<&Listing> {
        self.by_subject.get(subject)
    }

    pub(super) fn has_partial(&self) -> bool {
        !self.partial.is_empty()
    }

    /// The partial offer of a node in a component that has the highest of these ranks.
    pub(super) fn last_partial(
        &self,
        component: u64,
        node: u16,
        ranks: Range<u64>,
    ) -> Option<(u64, Subject)> {
        let range = (component, node, ranks.start)..(component, node, ranks.end);
        let ((.., rank), subjects) = self.partial.range(range).next_back()?;
        Some((*rank, subjects.first()?.clone()))
    }

    /// The component and the node of each partial offer.
    pub(super) fn partial_components(&self) -> impl Iterator<Item = (u64, u16)> {
        self.partial.keys().map(|&(component, node, _)| (component, node))
    }
}

/// How many subjects have each dependency. A query takes one lookup for each node.
#[derive(Debug, Default)]
pub(super) struct Dependencies(BTreeMap<Dependency, usize>);

impl Dependencies {
    fn add(&mut self, dependency: Dependency, count: usize) {
        *self.0.entry(dependency).or_default() += count;
    }

    fn remove(&mut self, dependency: Dependency) {
        match self.0.entry(dependency) {
            Entry::Occupied(count) if *count.get() == 1 => _ = count.remove(),
            Entry::Occupied(count) => *count.into_mut() -= 1,
            Entry::Vacant(_) => unreachable!("each dependency is counted"),
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (u64, u16)> {
        self.0.keys().map(|&(key, node, _)| (key, node))
    }

    /// Whether `key` depends on an offer below `rank`, whose node `is_awaited`.
    pub(super) fn has(&self, key: u64, rank: u64, is_awaited: impl Fn(u16) -> bool) -> bool {
        self.lowest_ranks(key).any(|(node, lowest)| lowest < rank && is_awaited(node))
    }

    /// The nodes whose answers `key` depends on.
    pub(super) fn nodes(&self, key: u64) -> impl Iterator<Item = u16> {
        self.lowest_ranks(key).map(|(node, _)| node)
    }

    /// The rank after those of all offers that `key` depends on.
    pub(super) fn next_rank(&self, key: u64) -> u64 {
        let last = |node| self.0.range(..=(key, node, u64::MAX)).next_back();
        self.nodes(key).filter_map(last).map(|((.., rank), _)| rank + 1).fold(0, u64::max)
    }

    /// The nodes that `key` depends on, each with the lowest rank of its offers.
    fn lowest_ranks(&self, key: u64) -> impl Iterator<Item = (u16, u64)> {
        let first = move |from: Bound<Dependency>| {
            let (&(found, node, rank), _) = self.0.range((from, Bound::Unbounded)).next()?;
            (found == key).then_some((node, rank))
        };
        let next = move |&(node, _): &(u16, u64)| first(Bound::Excluded((key, node, u64::MAX)));
        successors(first(Bound::Included((key, 0, 0))), next)
    }
}

const fn all_of(key: u64) -> RangeInclusive<Dependency> {
    (key, 0, 0)..=(key, u16::MAX, u64::MAX)
}
