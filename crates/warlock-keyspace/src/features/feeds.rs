//! Creates, drops and trims feeds: streams to which the state machine appends the changes of keys.
//!
//! The entries of a feed are an item of its database. The definitions of all feeds are one hidden
//! record, from which the applier derives its [index](crate::keyspace::feeds).
//!
//! That record, `FEEDS`, is followed by the creators of the feeds, unless all of them are user 0.

use warlock_data::base::deadline::Deadline;
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{FEED_TRIM_MS, FEEDS_MAX, FEEDS_PER_KEY, PARTS};
use warlock_data::log::entry::User;
use warlock_data::value::stream::{Id, Stream};
use wincode::{SchemaRead, SchemaWrite};

use crate::keyspace::Keyspace;
use crate::keyspace::feeds::{Feed, FeedIndex};
use crate::keyspace::scope::Scope;
use crate::keyspace::state::State;

/// The key of the hidden record.
const FEEDS: &[u8] = b"FEEDS";

#[derive(Debug, Default, SchemaRead, SchemaWrite)]
struct Record {
    /// The highest first and second number in the ids of all feeds that were dropped.
    dropped: Option<[u64; 2]>,
    feeds: Vec<Feed>,
}

impl Record {
    fn read(scope: &mut Scope<'_>) -> Outcome<Self> {
        scope.within(PARTS, |scope| {
            let text = scope.string(scope.key(FEEDS))?;
            Ok(text.map(|text| Self::decode(&text.bytes())).unwrap_or_default())
        })
    }

    fn decode(mut bytes: &[u8]) -> Self {
        let mut record: Self = wincode::deserialize_from(&mut bytes).expect(WHOLE);
        if !bytes.is_empty() {
            let creators: Vec<User> = wincode::deserialize_exact(bytes).expect(WHOLE);
            record.feeds.iter_mut().zip(creators).for_each(|(feed, user)| feed.creator = user);
        }
        record
    }

    /// The creators follow the released layout, unless all of them are user 0.
    fn encode(&self) -> Vec<u8> {
        const SMALL: &str = "limits keep the record small";
        let mut bytes = wincode::serialize(self).expect(SMALL);
        let creators = Vec::from_iter(self.feeds.iter().map(|feed| feed.creator));
        if creators.iter().any(|user| *user != User::ANONYMOUS) {
            bytes.extend(wincode::serialize(&creators).expect(SMALL));
        }
        bytes
    }

    fn index(&self, scope: &Scope<'_>) -> Option<FeedIndex> {
        FeedIndex::new(self.feeds.clone(), |name| scope.hasher.hash(name))
    }

    /// Stores it, and puts it into force.
    fn write(&self, scope: &mut Scope<'_>) {
        let bytes = self.encode();
        scope.budget.charge((self.feeds.len() * self.feeds.len() + bytes.len()) as u64 / 16);
        scope.within(PARTS, |scope| scope.put_string(scope.key(FEEDS), &bytes, None));
        let index = self.index(scope);
        scope.feeds().set(index);
    }

    /// The first position of a new feed. Both numbers are beyond those of any dropped feed, so
    /// that a reader of an earlier feed with the same name sees a gap.
    fn first_id(&self, date_ms: u64) -> Id {
        let above = |[ms, sequence]: [u64; 2]| Id { ms: ms.max(date_ms), sequence: sequence + 1 };
        self.dropped.map_or(Id { ms: date_ms, sequence: 0 }, above)
    }
}

/// The feeds of the selected database, in the order of their names.
pub fn listed(scope: &mut Scope<'_>) -> Outcome<Vec<Feed>> {
    let mut feeds = Record::read(scope)?.feeds;
    feeds.retain(|feed| usize::from(feed.db) == scope.db);
    feeds.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(feeds)
}

/// Creates a feed of the selected database, or changes its bounds.
pub fn create(scope: &mut Scope<'_>, feed: &Feed) -> Outcome {
    let key = scope.key(&feed.name);
    let exists = scope.get(key)?.is_some();
    let old = scope.state().feeds.named(scope.db, &feed.name);
    let feed = &Feed { creator: old.unwrap_or(feed).creator, ..feed.clone() };
    match old {
        Some(old) if old == feed => return Ok(()),
        Some(old) if (&old.prefix, old.has_values) == (&feed.prefix, feed.has_values) => {}
        Some(_) => return Err(OTHER_DEFINITION.into()),
        None if exists => return Err(OTHER_KEY.into()),
        None => {}
    }
    let mut record = Record::read(scope)?;
    record.feeds.retain(|it| (it.db, &it.name) != (feed.db, &feed.name));
    record.feeds.push(feed.clone());
    let index = record.index(scope).expect("there is a feed");
    let limit = index.creators().limit_for(scope.tenant(), 0, FEEDS_MAX as u64);
    if !exists && record.feeds.len() as u64 > limit {
        return Err(format!("ERR a cluster has at most {FEEDS_MAX} feeds: drop one first").into());
    }
    if index.overlap() > FEEDS_PER_KEY {
        return Err(format!(
            "ERR a key is under at most {FEEDS_PER_KEY} feeds: share one, which any number of \
             clients can read"
        )
        .into());
    }
    if !exists {
        // A key of this name may have expired and not be removed yet.
        scope.remove(key);
        let first = record.first_id(scope.moment.date_ms());
        scope.feeds().put(key, &feed.prefix, first);
    }
    record.write(scope);
    scope.feeds().trim(&index, feed);
    Ok(())
}

/// Drops a feed of the selected database. Returns whether there was one.
pub fn remove(scope: &mut Scope<'_>, name: &[u8]) -> Outcome<bool> {
    let key = scope.key(name);
    match scope.get(key)?.map(|item| item.is_feed()) {
        None => return Ok(false),
        Some(false) => return Err("ERR the key is not a feed: remove it with DEL".into()),
        Some(true) => {}
    }
    let last = scope.view::<Stream<'_>>(key)?.map(|it| it.head().last).unwrap_or_default();
    let mut record = Record::read(scope)?;
    record.feeds.retain(|it| (it.db.into(), &it.name[..]) != (scope.db, name));
    let [ms, sequence] = record.dropped.unwrap_or_default();
    record.dropped = Some([ms.max(last.ms), sequence.max(last.sequence)]);
    scope.feeds().remove(key);
    record.write(scope);
    Ok(true)
}

/// Puts the stored feeds into force.
pub fn load(keyspace: &mut Keyspace) {
    let mut scope = keyspace.scope(PARTS);
    let index = Record::read(&mut scope).expect(WHOLE).index(&scope);
    scope.feeds().set(index);
}

/// Removes the entries that have become too old, or too many for a lower memory limit.
pub fn trim(keyspace: &mut Keyspace) {
    let State { feeds, clock, .. } = &keyspace.state;
    let is_due = clock.is_due(Deadline::new(feeds.due_ms.min(Deadline::MAX_MS), true));
    let Some(index) = feeds.index.as_ref().filter(|_| is_due).cloned() else { return };
    let dates =
        index.all().map(|(feed, _)| keyspace.scope(feed.db.into()).feeds().trim(&index, feed));
    keyspace.state.feeds.due_ms = dates.min().unwrap_or(u64::MAX);
}

/// The log time from which a batch should [`trim`]. It is rounded up, or each entry that ages would
/// cost an idle cluster a slot.
pub fn next_deadline_us(State { feeds, clock, .. }: &State) -> Option<u64> {
    let ms = feeds.index.as_ref().and(feeds.due_ms.checked_next_multiple_of(FEED_TRIM_MS))?;
    (ms <= Deadline::MAX_MS).then(|| clock.due_us(Deadline::new(ms, true)).max(clock.log_time_us))
}

const OTHER_DEFINITION: &str = "ERR the feed exists with another PREFIX or VALUES: choose another \
                                name, or FEED.DROP it first";
const OTHER_KEY: &str = "ERR the key exists and is not a feed: choose another name, or delete it";
const WHOLE: &str = "the record of the feeds is whole";
