//! Reads the events of whole revisions, for watches (E4).

use warlock_data::base::limits::{ETCD_PAGE_BYTES, ETCD_SHARED_REVISION_BYTES};
use warlock_resp::{ReplyWriter, mutant};

use super::space::{Space, WHOLE};
use super::span::Span;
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

fn page<'a>(
    space: &'a Space,
    query: &ChangesQuery<'_>,
    visibility: &KeyVisibility,
) -> (Option<Vec<Event<'a>>>, i64) {
    let (mut events, mut bytes) = (Vec::new(), 0);
    for (seen, change) in space.changes_from(query.start).0.enumerate() {
        let (key, revision) = (change.key, change.revision);
        if change.position == 0 && (seen >= query.changes_max || bytes >= ETCD_PAGE_BYTES) {
            return (Some(events), revision - i64::from(!mutant!(ProgressOvertakesEvents)));
        }
        if !query.span.map_or_else(|| visibility.shows(key), |span| span.contains(key)) {
            continue;
        }
        let has_previous =
            query.has_previous && change.growth < 1 && revision > space.head.stripped;
        let previous = if has_previous { space.past_at(key, revision - 1) } else { None };
        let version = space.version_at(key, revision).expect(WHOLE);
        bytes += version.length() + previous.as_ref().map_or(0, Version::length);
        if query.span.is_none() && bytes > ETCD_SHARED_REVISION_BYTES {
            return (None, revision);
        }
        events.push((version, previous));
    }
    (Some(events), space.head.revision)
}
