//! Reads the keys of a span as they were at a revision (E3).

use std::collections::BinaryHeap;
use std::ops::ControlFlow;

use warlock_data::base::error::Outcome;
use warlock_data::value::tree::Tree;
use warlock_resp::mutant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::request::{Comparison, Field, Operand, Query};
use super::space::{COMPACTED, FUTURE, Space, WHOLE, positions};
use super::span::Span;
use super::version::{Version, sought, sought_at};

/// A sorted query reads its versions twice, if it replies less than one in so many of them.
const FEW_SHARE: u64 = 8;

/// The answer to a [`Query`].
#[derive(Debug)]
pub(super) struct Found<'a> {
    pub(super) versions: Vec<Version<'a>>,
    /// The keys of the span, whatever the filters and limits.
    pub(super) count: u64,
    pub(super) has_more: bool,
}

impl Space {
    /// Refuses a query for a revision that cannot be read. Returns about how many versions it
    /// visits.
    pub(super) fn check_query(&self, query: &Query<'_>) -> Outcome<u64> {
        let revision = query.revision.unwrap_or(self.head.revision);
        if revision > self.head.revision {
            return Err(FUTURE);
        } else if revision < self.head.floor {
            return Err(COMPACTED);
        } else if query.span.end.is_none() {
            return Ok(1);
        }
        let (keys, is_old) = (count(&self.current, query.span), revision < self.head.revision);
        let stops = query.is_in_key_order() && !query.has_filter();
        let most = if stops { query.limit.min(query.bytes / 64) as u64 } else { u64::MAX };
        let past = if is_old { count(&self.past, query.span) } else { 0 };
        let counted = if is_old { self.changes_from(revision + 1).1.min(keys + past) } else { 0 };
        Ok(counted + if query.only_counts { 0 } else { keys.min(most) + past })
    }

    pub(super) fn query<'a>(&'a self, query: &Query<'a>) -> Found<'a> {
        let (span, revision) = (query.span, query.revision.unwrap_or(self.head.revision));
        let is_reversed = query.order == Field::Key && query.is_descending;
        if query.only_counts && span.end.is_some() {
            return select(std::iter::empty(), self.count_at(span, revision), query);
        } else if is_reversed && revision == self.head.revision {
            let places = positions(&self.current, span);
            let (count, elements) = (places.end - places.start, self.current.iter_back(places.end));
            let versions = places.zip(elements).map(|(_, element)| Version::decode(element));
            return select(versions, count, &Query { is_descending: false, ..*query });
        } else if span.end.is_some() {
            let count = self.count_at(span, revision);
            let is_by_number = !matches!(query.order, Field::Key | Field::Value);
            let has_few = (query.limit as u64) < count / FEW_SHARE;
            if is_by_number && has_few && revision == self.head.revision {
                return select(self.leading(query), count, query);
            }
            return select(self.versions(span, revision), count, query);
        }
        let found = self.version_at(span.key, revision).filter(|it| !it.is_deletion());
        let count = found.is_some().into();
        select(found.into_iter(), count, query)
    }

    /// A hash of all keys at a revision or the newest one, with the newest revision and the floor.
    pub fn hash(&self, revision: Option<i64>) -> Outcome<(u32, [i64; 2])> {
        let all = Span { key: &[0], end: Some(&[0]) };
        self.check_query(&Query { revision, ..Query::of(all) })?;
        let versions = self.versions(all, revision.unwrap_or(self.head.revision));
        let hash = versions.fold(u64::MAX, |hash, it| xxh3_64_with_seed(&it.encode(), hash));
        Ok(((hash >> u32::BITS) as u32, [self.head.revision, self.head.floor]))
    }

    /// As in etcd, a span without keys has zeros for its numbers, and fails any test of a value.
    pub(super) fn holds(&self, comparison: &Comparison<'_>) -> bool {
        let Comparison { span, field, relation, operand } = *comparison;
        let holds = |it: Version<'_>| relation(operand_of(&it, field).cmp(&operand));
        let if_absent = || field != Field::Value && holds(Version::default());
        if span.end.is_none() {
            return self.get(span.key).map_or_else(if_absent, holds);
        }
        let mut versions = self.newest(span).peekable();
        if versions.peek().is_some() { versions.all(holds) } else { if_absent() }
    }

    /// The keys of a span that exist now, in order.
    pub(super) fn newest<'a>(
        &'a self,
        span: Span<'_>,
    ) -> impl Iterator<Item = Version<'a>> + use<'a> {
        let places = positions(&self.current, span);
        let elements = self.current.iter_from(places.start);
        places.zip(elements).map(|(_, element)| Version::decode(element))
    }

    /// The current versions that a query sorts first by a number, and one beyond its limit, in the
    /// order of their keys. No other value stays in memory.
    fn leading<'a>(&'a self, query: &Query<'_>) -> impl Iterator<Item = Version<'a>> + use<'a> {
        let (mut places, mut best) = (positions(&self.current, query.span), BinaryHeap::new());
        self.current.visit(places.start, |element| {
            let Some(place) = places.next() else { return ControlFlow::Break(()) };
            let version = Version::decode(element);
            if let Operand::Number(number) = operand_of(&version, query.order)
                && is_wanted(&version, query)
            {
                best.push((if query.is_descending { !number } else { number }, place));
            }
            if best.len() > query.limit + 1 {
                best.pop();
            }
            ControlFlow::Continue(())
        });
        let mut places = Vec::from_iter(best.into_iter().map(|(_, place)| place));
        places.sort_unstable();
        places.into_iter().map(|place| Version::decode(self.current.get(place).expect(WHOLE)))
    }

    /// Merges the current keys with the past ones. A key with many versions costs two searches.
    fn versions<'a>(&'a self, span: Span<'a>, revision: i64) -> impl Iterator<Item = Version<'a>> {
        let past_key = move |start: &[u8]| {
            self.past.find(start).map(|it| Version::decode(it).key).filter(|it| span.contains(it))
        };
        let mut current = self.newest(span).peekable();
        let mut past =
            if revision < self.head.revision { past_key(&sought(span.key)) } else { None };
        let each_key = std::iter::from_fn(move || {
            let newest = current.next_if(|it| past.as_ref().is_none_or(|key| it.key <= *key));
            let older = past.take_if(|key| newest.as_ref().is_none_or(|it| it.key == *key));
            if let Some(key) = &older {
                past = past_key(&sought_at(key, 0));
            } else if newest.is_none() {
                return None;
            }
            let newest = newest.filter(|it| it.revision <= revision || mutant!(OldReadSeesNewest));
            Some(newest.or_else(|| self.past_at(&older?, revision)))
        });
        each_key.flatten().filter(|it| !it.is_deletion())
    }

    /// Takes the later changes back from the present count, or walks the span if that is shorter.
    fn count_at(&self, span: Span<'_>, revision: i64) -> u64 {
        let now = count(&self.current, span);
        if revision == self.head.revision {
            return now;
        }
        let (later, changes) = self.changes_from(revision + 1);
        if changes > now && changes > now + count(&self.past, span) {
            return self.versions(span, revision).count() as u64;
        }
        let later = later.filter(|it| it.growth != 0 && span.contains(it.key));
        now.saturating_add_signed(-later.map(|it| i64::from(it.growth)).sum::<i64>())
    }
}

/// How many versions of a span a tree has.
pub(super) fn count(tree: &Tree, span: Span<'_>) -> u64 {
    let places = positions(tree, span);
    places.end - places.start
}

/// Filters, sorts and limits the `count` keys of a span.
fn select<'a>(all: impl Iterator<Item = Version<'a>>, count: u64, query: &Query<'_>) -> Found<'a> {
    let wanted = all.filter(|it| is_wanted(it, query));
    let (versions, has_more) = if query.only_counts {
        (Vec::new(), false)
    } else if query.is_in_key_order() {
        limit(wanted, query)
    } else {
        let mut sorted = Vec::from_iter(wanted);
        sorted.sort_by(|one, other| {
            let order = operand_of(one, query.order).cmp(&operand_of(other, query.order));
            if query.is_descending { order.reverse() } else { order }
        });
        limit(sorted.into_iter(), query)
    };
    Found { versions, count, has_more }
}

fn is_wanted(version: &Version<'_>, query: &Query<'_>) -> bool {
    let is_within = |[least, most]: [i64; 2], revision| (least..=most).contains(&revision);
    is_within(query.created, version.created) && is_within(query.changed, version.revision)
}

/// The first versions, and whether there are more.
fn limit<'a>(
    all: impl Iterator<Item = Version<'a>>,
    query: &Query<'_>,
) -> (Vec<Version<'a>>, bool) {
    let (mut versions, mut bytes) = (Vec::new(), 0);
    for mut version in all {
        if versions.len() >= query.limit || bytes >= query.bytes {
            return (versions, true);
        }
        if query.omits_values {
            version.value = &[];
        }
        bytes += version.length();
        versions.push(version);
    }
    (versions, false)
}

fn operand_of<'a>(version: &'a Version<'_>, field: Field) -> Operand<'a> {
    match field {
        Field::Key => Operand::Bytes(&version.key),
        Field::Value => Operand::Bytes(version.value),
        Field::Created => Operand::Number(version.created),
        Field::Revision => Operand::Number(version.revision),
        Field::Number => Operand::Number(version.number),
        Field::Lease => Operand::Number(version.lease),
    }
}
