//! Reads the events of whole revisions, for watches (E4).

use warlock_data::base::limits::{ETCD_PAGE_BYTES, ETCD_SHARED_REVISION_BYTES};
use warlock_resp::{ReplyWriter, mutant};

use super::space::{Change, Space, WHOLE};
use super::span::Span;
use super::span_search::{Located, SpanSearch};
use super::version::Version;
use crate::keyspace::visibility::KeyVisibility;

#[derive(Debug)]
pub struct ChangesQuery<'a> {
    /// The first revision. With 0, the reply has only its numbers.
    pub start: i64,
    /// Without it, all visible keys.
    pub span: Option<Span<'a>>,
    pub has_previous: bool,
    /// The page ends with the revision in which so many changes have been looked at.
    pub changes_max: usize,
}

/// A version or a deletion, and what it has replaced.
type Event<'a> = (Version<'a>, Option<Version<'a>>);

/// Replies a page of events, the last revision that it covers, the newest revision, the first one
/// at which a watch may start, and the version of the `users` by which it was judged.
///
/// Events that are compacted are replied as nil. So is a very long revision in a query without a
/// span: its watches then read only the keys and values that they need.
pub fn reply_changes(
    space: &Space,
    query: &ChangesQuery<'_>,
    (visibility, users): (&KeyVisibility, u64),
    reply: &mut ReplyWriter<'_>,
) {
    let head = &space.head;
    let (events, covered) = match query.start {
        0 => (Some(Vec::new()), head.revision),
        start if start < head.kept && !mutant!(CompactedEventsSkipped) => (None, head.kept - 1),
        _ => page(space, query, visibility),
    };
    reply.array(5);
    match &events {
        Some(events) => reply.array(2 * events.len()),
        None => reply.null(),
    }
    for (version, previous) in events.iter().flatten() {
        version.reply(reply);
        match previous {
            Some(previous) => previous.reply(reply),
            None => reply.null(),
        }
    }
    for number in [covered, head.revision, head.floor.max(head.kept), users.cast_signed()] {
        reply.integer(number);
    }
}

/// Scans the changes, until a search among the versions of the span has found the rest.
fn page<'a>(
    space: &'a Space,
    query: &ChangesQuery<'_>,
    visibility: &KeyVisibility,
) -> (Option<Vec<Event<'a>>>, i64) {
    let mut page = Page { space, query, events: Vec::new(), bytes: 0, seen: 0 };
    let (changes, count) = space.changes_from(query.start);
    let mut search = SpanSearch::new(space, query, count);
    for change in changes {
        let (key, revision) = (change.key, change.revision);
        if change.position == 0 && page.is_full() {
            return page.end_before(revision);
        }
        if let Some(found) = search.as_mut().and_then(|it| it.go_on(page.seen, page.events.len())) {
            return page.complete(&found, revision);
        }
        page.seen += 1;
        if query.span.map_or_else(|| visibility.shows(key), |span| span.contains(key)) {
            page.add_change(change);
            if query.span.is_none() && page.bytes > ETCD_SHARED_REVISION_BYTES {
                return (None, revision);
            }
        }
    }
    (Some(page.events), space.head.revision)
}

/// The events of a query so far.
struct Page<'a, 'q> {
    space: &'a Space,
    query: &'q ChangesQuery<'q>,
    events: Vec<Event<'a>>,
    bytes: usize,
    /// How many changes have been looked at.
    seen: usize,
}

impl<'a> Page<'a, '_> {
    const fn is_full(&self) -> bool {
        self.seen >= self.query.changes_max || self.bytes >= ETCD_PAGE_BYTES
    }

    fn end_before(self, revision: i64) -> (Option<Vec<Event<'a>>>, i64) {
        (Some(self.events), revision - i64::from(!mutant!(ProgressOvertakesEvents)))
    }

    /// Goes on with the versions that were `found`, from within the revision that is `begun`.
    fn complete(mut self, found: &[Located], begun: i64) -> (Option<Vec<Event<'a>>>, i64) {
        let found = &found[found.partition_point(|it| it.revision < begun)..];
        for versions in found.chunk_by(|one, other| one.revision == other.revision) {
            let revision = versions[0].revision;
            if revision > begun && self.is_full() {
                return self.end_before(revision);
            }
            self.add_revision(versions);
        }
        (Some(self.events), self.space.head.revision)
    }

    /// Adds what the page lacks of the span's versions of one revision.
    fn add_revision(&mut self, versions: &[Located]) {
        let (space, span, revision) = (self.space, self.query.span, versions[0].revision);
        let added = self.events.iter().rev().take_while(|it| it.0.revision == revision).count();
        if added == versions.len() {
            return;
        } else if let [only] = versions {
            let version = only.read(space);
            let is_creation = version.number == 1;
            self.seen += 1;
            return self.add(version, is_creation);
        }
        // Only the changes have the order within a revision.
        let changes = space.changes_from(revision).0.take_while(|it| it.revision == revision);
        let own = changes.enumerate().filter(|(_, it)| span.is_some_and(|s| s.contains(it.key)));
        let before = self.seen;
        for (passed, change) in own.take(versions.len()).skip(added) {
            self.seen = before + passed + 1;
            self.add_change(change);
        }
    }

    fn add_change(&mut self, change: Change<'_>) {
        let version = self.space.version_at(change.key, change.revision).expect(WHOLE);
        self.add(version, change.growth == 1);
    }

    fn add(&mut self, version: Version<'a>, is_creation: bool) {
        let (space, revision) = (self.space, version.revision);
        let has_previous =
            self.query.has_previous && !is_creation && revision > space.head.stripped;
        let previous = if has_previous { space.past_at(&version.key, revision - 1) } else { None };
        self.bytes += version.length() + previous.as_ref().map_or(0, Version::length);
        self.events.push((version, previous));
    }
}
