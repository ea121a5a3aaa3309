//! The recent changes of a shared object, so that a reader need not fetch its whole state.
//!
//! A position is a digest of the state, and each entry leads from one position to the next. A
//! change without an entry, such as `DEL`, an expiry or a restore, thus breaks the chain by itself.

use std::fmt;

use warlock_data::base::deadline::Deadline;
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{OBJECT_HISTORY_BYTES, OBJECT_HISTORY_MS, PARTS};
use warlock_data::base::placement::Key;
use warlock_data::value::View as _;
use warlock_data::value::list::{End, List};
use warlock_data::value::set::Set;
use warlock_data::value::tags::{ClientId, Operation};
use wincode::{SchemaRead, SchemaWrite};

use super::record_name;
use crate::keyspace::app_usage::Resource;
use crate::keyspace::quotas::Quota;
use crate::keyspace::records::OBJECT_HISTORY_PREFIX;
use crate::keyspace::scope::Scope;

/// Names a state of an object.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Position {
    /// The digest of its clients.
    pub clients: u64,
    pub content: Content,
}

/// Names what its key holds. The order of the variants is part of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum Content {
    Absent,
    /// The digest of the members and their tags.
    Set(u64),
    Counter(i64),
}

/// Operations of one client, each with its serial number.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Event {
    pub client: ClientId,
    pub operations: Vec<(u64, Operation)>,
}

impl Position {
    pub fn parse(text: &[u8]) -> Option<Self> {
        let (clients, rest) = str::from_utf8(text).ok()?.split_once('.')?;
        let content = match rest.split_at_checked(1)? {
            ("a", "") => Content::Absent,
            ("s", digest) => Content::Set(u64::from_str_radix(digest, 16).ok()?),
            ("c", value) => Content::Counter(value.parse().ok()?),
            _ => return None,
        };
        Some(Self { clients: u64::from_str_radix(clients, 16).ok()?, content })
    }

    /// Whether a reader here needs no operation to get to `next`. Every event of a counter has its
    /// value, so `INCR` and `SET` need no entry.
    fn reaches(self, next: Self) -> bool {
        let is_counter = matches!(next.content, Content::Counter(_));
        let had_members = matches!(self.content, Content::Set(_));
        self == next || (self.clients == next.clients && is_counter && !had_members)
    }
}

impl Content {
    pub(super) fn of(set: &Set<'_>) -> Self {
        if set.is_empty() { Self::Absent } else { Self::Set(set.members().digest()) }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.content {
            Content::Absent => write!(f, "{:x}.a", self.clients),
            Content::Set(digest) => write!(f, "{:x}.s{digest:x}", self.clients),
            Content::Counter(value) => write!(f, "{:x}.c{value}", self.clients),
        }
    }
}

/// Records that `event` has taken the object from `before` to `after`.
pub(super) fn append(
    scope: &mut Scope<'_>,
    key: Key<'_>,
    before: Position,
    after: Position,
    event: &Event,
) {
    let entry = wincode::serialize(&(before, after, event)).unwrap_or_default();
    if !(1..=OBJECT_HISTORY_BYTES).contains(&(entry.len() as u64)) {
        return;
    }
    let name = record_name(scope, OBJECT_HISTORY_PREFIX, key);
    let added = (name.len() + entry.len()) as u64;
    let exceeds =
        |it: &Quota| it.is_of_app() && it.cache_excess(Resource::ObjectHistories, added) > 0;
    if scope.state().quotas.of(key.bytes).is_some_and(exceeds) {
        // Without this entry, no reader can use the earlier ones.
        return scope.within(PARTS, |scope| _ = scope.remove(scope.key(&name)));
    }
    scope.within(PARTS, |scope| {
        let (key, kept_ms) = (scope.key(&name), scope.moment.log_ms() + OBJECT_HISTORY_MS);
        let edit = |entries: &mut List<'_>| {
            entries.push(End::Right, &entry);
            while entries.bytes() > OBJECT_HISTORY_BYTES {
                entries.pop(End::Left, |_| ());
            }
            Ok(())
        };
        scope.edit(key, edit).expect(WHOLE);
        if scope.deadline(key).expect(WHOLE).is_none_or(|it| it.ms() < kept_ms) {
            scope.set_deadline(key, Some(Deadline::new(kept_ms + OBJECT_HISTORY_MS, false)));
        }
    });
}

/// The events that lead from `since` to `now`, each with the position after it. `None` if the
/// history does not have them all.
pub fn between(
    scope: &mut Scope<'_>,
    key: Key<'_>,
    since: Position,
    now: Position,
) -> Outcome<Option<Vec<(Position, Event)>>> {
    let name = record_name(scope, OBJECT_HISTORY_PREFIX, key);
    let entries = scope.within(PARTS, |scope| scope.copy::<List<'_>>(scope.key(&name)))?;
    let mut entries = entries.iter().flat_map(List::iter_back);
    let (mut events, mut start) = (Vec::new(), now);
    while !since.reaches(start) {
        let Some(entry) = entries.next() else { return Ok(None) };
        let (before, after, event) = decode(entry);
        if !after.reaches(start) {
            return Ok(None);
        }
        events.push((after, event));
        start = before;
    }
    events.reverse();
    if events.last().map_or(since, |(after, _)| *after) != now {
        events.push((now, Event { client: ClientId::STORE, operations: Vec::new() }));
    }
    Ok(Some(events))
}

fn decode(entry: &[u8]) -> (Position, Position, Event) {
    wincode::deserialize_exact(entry).expect(WHOLE)
}

const WHOLE: &str = "the history of an object is a list of whole entries";
