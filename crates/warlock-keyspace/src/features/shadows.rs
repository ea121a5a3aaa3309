//! Asks a backing Redis about its keys, and expires them by log time.
//!
//! The backing Redis never expires a key by its own clock: it is given a log time plus [`FAR_MS`],
//! or a date plus [`DATES_MS`]. It therefore still decides which commands keep, move or clear a
//! deadline. Each volatile key has a *shadow* in this store: an empty string with the true
//! deadline. When the shadow is due, a batch removes the key.

use warlock_data::base::deadline::Deadline;
use warlock_data::base::limits::DATABASES;
use warlock_data::base::placement::Key;
use warlock_data::storage::redis::BackingRedis;
use warlock_data::storage::redis::exchange::Exchange;

use crate::keyspace::notification::Notification;
use crate::keyspace::scope::Scope;
use crate::keyspace::stats::Deadlines;

impl<'a> Scope<'a> {
    pub fn redis(&self) -> &'a BackingRedis {
        self.shared.redis.as_ref().expect("only the backend redis proxies commands")
    }
}

/// Those of these keys that the database has.
pub fn existing<'n>(scope: &Scope<'_>, names: &'n [Vec<u8>]) -> Vec<&'n [u8]> {
    let mut exchange = Exchange::default();
    names.iter().for_each(|name| _ = exchange.push_plain(scope.db, &[b"EXISTS", name]));
    let answers = scope.redis().execute(exchange);
    let existing = names.iter().enumerate().filter(|(index, _)| answers.integer(*index) != Some(0));
    existing.map(|(_, name)| name.as_slice()).collect()
}

/// The number of keys in each database.
pub fn sizes(scope: &Scope<'_>) -> [Option<u64>; DATABASES] {
    let mut exchange = Exchange::default();
    (0..DATABASES).for_each(|db| _ = exchange.push_plain(db, &[b"DBSIZE"]));
    let answers = scope.redis().execute(exchange);
    std::array::from_fn(|db| answers.integer(db).map(i64::unsigned_abs))
}

/// Removes up to `most` keys that `next` finds and whose deadline `is_over`, and returns how many
/// it found. It asks the backing Redis first: a module may have replaced a key without naming it.
pub fn expire(
    scope: &mut Scope<'_>,
    most: usize,
    next: impl Fn(&Deadlines) -> Option<(Deadline, u64)>,
    is_over: impl Fn(Deadline) -> bool,
) -> usize {
    let own = scope.db;
    let found = std::iter::from_fn(|| take_shadow(scope, &next, &is_over));
    let found: Vec<_> = found.take(most).collect();
    if found.is_empty() {
        return 0;
    }
    let (mut probes, mut removals) = (Exchange::default(), Exchange::default());
    found.iter().for_each(|(db, key)| _ = probes.push_plain(*db, &[PROBE, key]));
    let deadlines = scope.redis().execute(probes);
    for (index, (db, key)) in found.iter().enumerate() {
        scope.select(*db);
        let key = scope.key(key);
        match deadlines.integer(index).and_then(deadline_of) {
            Some(deadline) if is_over(deadline) => {
                removals.push_plain(*db, &[b"UNLINK", key.bytes]);
                scope.count_expired();
                scope.touch(key, Notification::EXPIRED);
                scope.observers().spoil_watches(key);
            }
            other => scope.editor().shadow(key, other),
        }
    }
    scope.select(own);
    change_redis(scope, removals);
    found.len()
}

/// Has commands executed whose answers say nothing.
pub fn change_redis(scope: &Scope<'_>, mut exchange: Exchange) {
    if !exchange.is_empty() {
        exchange.slot = Some(scope.state().slot);
        scope.redis().execute(exchange);
    }
}

/// Removes a shadow that `next` finds and that `is_over`. Returns its database and key.
fn take_shadow(
    scope: &mut Scope<'_>,
    next: impl Fn(&Deadlines) -> Option<(Deadline, u64)>,
    is_over: impl Fn(Deadline) -> bool,
) -> Option<(usize, Vec<u8>)> {
    let mut stats = scope.state().stats.databases[..DATABASES].iter().enumerate();
    let (table, (deadline, hash)) = stats.find_map(|(table, db_stats)| {
        let found = next(&Some(db_stats).filter(|it| it.keys > 0)?.deadlines)?;
        is_over(found.0).then_some((table, found))
    })?;
    scope.select_table(table);
    let key = scope.editor().key_with_hash(hash, &|item| item.deadline() == Some(deadline));
    let Some(key) = key else { unreachable!("an item has each deadline of the index") };
    scope.editor().shadow(Key { bytes: &key, hash }, None);
    Some((scope.db, key))
}

/// The deadline of the log for which a backing Redis has this answer to a [`PROBE`].
pub fn deadline_of(redis_ms: i64) -> Option<Deadline> {
    let ms = u64::try_from(redis_ms).ok()?;
    let is_date = ms < FAR_MS;
    Some(Deadline::new(ms.checked_sub(if is_date { DATES_MS } else { FAR_MS })?, is_date))
}

/// The deadline that a backing Redis is given.
pub fn redis_ms(deadline: Deadline) -> u64 {
    let is_date = deadline.is_date() && deadline.ms() < DATE_MAX_MS;
    (deadline.ms() + if is_date { DATES_MS } else { FAR_MS }).min(Deadline::MAX_MS)
}

/// The deadline that clients are told. A date beyond [`DATE_MAX_MS`] is kept as the log time with
/// the same number, which never comes either, and the very last ones are kept as one.
pub fn shown(deadline: Deadline) -> Deadline {
    match deadline.ms() {
        ms if ms == Deadline::MAX_MS - FAR_MS => Deadline::new(Deadline::MAX_MS, true),
        ms if ms >= DATE_MAX_MS => Deadline::new(ms, true),
        _ => deadline,
    }
}

pub const PROBE: &[u8] = b"PEXPIRETIME";

/// By how much the deadlines of a backing Redis are later than those of the log: 35,000 years.
const FAR_MS: u64 = 1 << 50;
/// The same for dates: 4,000 years.
const DATES_MS: u64 = 1 << 47;
/// Dates from here on, the year 33,000, would look like log times.
const DATE_MAX_MS: u64 = FAR_MS - DATES_MS;
