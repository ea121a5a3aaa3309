//! Expires the keys of a backing Redis by log time.
//!
//! The backing Redis never expires a key by its own clock: its deadlines are those of the log plus
//! [`FAR_MS`]. It therefore still decides which commands keep, move or clear a deadline. Each
//! volatile key has a *shadow* in this store: an empty string with the true deadline. When the
//! shadow is due, a batch removes the key.

use crate::base::deadline::Deadline;
use crate::base::limits::DATABASES;
use crate::keyspace::events::Notification;
use crate::keyspace::scope::Scope;
use crate::keyspace::stats::Deadlines;
use crate::storage::redis::exchange::Exchange;

/// Removes up to `most` keys that `next` finds and whose deadline `is_over`, and returns how many
/// it found. It asks the backing Redis first: a module may have replaced a key without naming it.
pub(crate) fn expire(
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
        match deadlines.integer(index).and_then(deadline_of) {
            Some(deadline) if is_over(deadline) => {
                removals.push_plain(*db, &[b"UNLINK", key]);
                scope.touch(scope.key(key), Notification::EXPIRED);
            }
            other => scope.shadow(scope.key(key), other),
        }
    }
    scope.select(own);
    change_redis(scope, removals);
    found.len()
}

/// Has commands executed whose answers say nothing.
pub(crate) fn change_redis(scope: &Scope<'_>, mut exchange: Exchange) {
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
    let key = scope.key_with_hash(hash, &|item| item.deadline() == Some(deadline));
    let Some(key) = key else { unreachable!("an item has each deadline of the index") };
    scope.shadow(scope.key(&key), None);
    Some((scope.db, key))
}

/// The deadline of the log for which a backing Redis has this answer to a [`PROBE`].
pub(crate) fn deadline_of(redis_ms: i64) -> Option<Deadline> {
    Some(Deadline::new(u64::try_from(redis_ms).ok()?.checked_sub(FAR_MS)?, false))
}

pub(crate) const PROBE: &[u8] = b"PEXPIRETIME";

/// By how much the deadlines of a backing Redis are later than those of the log: 35,000 years.
pub(crate) const FAR_MS: u64 = 1 << 50;
