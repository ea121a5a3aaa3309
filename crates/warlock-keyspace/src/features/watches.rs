//! Decides whether a key has changed since `WATCH`.
//!
//! `WATCH` goes through the log and leaves a record for each key, which the first change of that
//! key removes. A record that `EXEC` finds therefore proves that its key is unchanged. Without one,
//! the [groups of keys](crate::keyspace::touched) decide, which never miss a change. Giving a
//! record up is thus always safe, and nothing depends on learning that a client is gone.
//!
//! Remembering all recent changes instead would slow every write and enlarge every snapshot.

use warlock_data::base::limits::{CLIENTS, EXPIRED_PER_BATCH};
use warlock_data::base::placement::Key;
use warlock_data::log::transaction::{Registration, Ticket, Watched};
use warlock_resp::{ReplyWriter, mutant};

use crate::features::parts::STRINGS;
use crate::features::shadows;
use crate::keyspace::clients::watches::Watch;
use crate::keyspace::scope::Scope;

/// Applies a [`Directive::Watch`](warlock_data::log::directive::Directive) with this content.
pub fn register(scope: &mut Scope<'_>, content: &[u8], reply: &mut ReplyWriter<'_>) {
    let Some(Registration { ticket, oldest, db, keys }) = Registration::decode(content) else {
        return reply.error("ERR the directive was damaged on its way into the log");
    };
    let origin = scope.state().clients.origin();
    // `UNWATCH` and `DISCARD` do not go through the log.
    let oldest = Ticket { number: oldest, ..ticket };
    while let Some(watch) = scope.state().clients.watches.before(origin, oldest) {
        forget(scope, watch);
    }
    scope.select(db.into());
    keys.iter().for_each(|key| remove_if_due(scope, scope.key(key)));
    settle(scope);
    for key in keys {
        let watch = Watch::new(origin, ticket, (db, scope.key(key).hash));
        if scope.is_overfull() || scope.state().clients.watches.has(watch) {
            continue;
        }
        let (now_ms, record) = (scope.moment.log_ms(), watch.record());
        let value = [&now_ms.to_le_bytes()[..], key].concat();
        scope.within(CLIENTS, |scope| scope.put_string(scope.key(&record), &value, None));
        scope.state_mut().clients.watches.insert(watch, now_ms);
        forget_overdue(scope, 1);
    }
    reply.simple("OK");
}

/// Ends the watches of a transaction, and says whether one of their keys has changed.
pub fn conclude<'w>(scope: &mut Scope<'_>, words: impl Iterator<Item = &'w [u8]>) -> bool {
    settle(scope);
    let (origin, mut has_changed, mut ended) = (scope.state().clients.origin(), false, Vec::new());
    for word in words {
        let Some(Watched { db, slot, ticket, key }) = Watched::decode(word) else {
            has_changed = true;
            break;
        };
        scope.select(db.into());
        let key = scope.key(key);
        let watch = ticket.map(|ticket| Watch::new(origin, ticket, (db, key.hash)));
        let watch = watch.filter(|watch| scope.state().clients.watches.has(*watch));
        let is_proven = watch.is_some() && !mutant!(WatchedInGroups);
        has_changed = has_changed
            || (!is_proven && scope.observers().touched_since(key, slot))
            || scope.editor().is_due(key);
        // A command may name a key twice.
        ended.extend(watch);
    }
    ended.into_iter().for_each(|watch| forget(scope, watch));
    has_changed
}

/// Notes the changes of watched keys in `db`, which is about to be emptied or to get the contents
/// of `other`. As in Redis, a key changes if it is in either.
pub fn note_replacement(scope: &mut Scope<'_>, db: usize, other: Option<usize>) {
    let number = u8::try_from(db).expect("there are few databases");
    let watches = scope.state().clients.watches.of_database(number);
    if watches.is_empty() {
        return;
    }
    scope.budget.charge(watches.len() as u64);
    let names: Vec<Vec<u8>> = watches.into_iter().map(|watch| key_of(scope, watch)).collect();
    for holder in [db].into_iter().chain(other) {
        let found = scope.within(holder, |scope| existing(scope, &names));
        for name in &found {
            let key = scope.key(name);
            scope.within(db, |scope| scope.observers().spoil_watches(key));
        }
    }
}

/// Leaves only the records that the next batch needs.
pub fn end_batch(scope: &mut Scope<'_>) {
    settle(scope);
    forget_overdue(scope, EXPIRED_PER_BATCH);
}

/// Removes the watches of the keys that have changed. No step that may be undone is under way.
fn settle(scope: &mut Scope<'_>) {
    while let Some(place) = scope.state_mut().clients.watches.take_change() {
        while let Some(watch) = scope.state().clients.watches.at(place) {
            forget(scope, watch);
        }
    }
}

fn forget_overdue(scope: &mut Scope<'_>, most: usize) {
    for _ in 0..most {
        let Some(watch) = scope.state().clients.watches.overdue(scope.moment.log_ms()) else {
            break;
        };
        forget(scope, watch);
    }
}

fn forget(scope: &mut Scope<'_>, watch: Watch) {
    if scope.state_mut().clients.watches.remove(watch) {
        let record = watch.record();
        scope.within(CLIENTS, |scope| scope.remove(scope.key(&record)));
    }
}

/// Removes a key that has expired, which would otherwise count as a change later.
fn remove_if_due(scope: &mut Scope<'_>, key: Key<'_>) {
    if scope.editor().is_due(key) {
        scope.remove(key);
    }
}

/// Those of these keys that the database has.
fn existing<'n>(scope: &mut Scope<'_>, names: &'n [Vec<u8>]) -> Vec<&'n [u8]> {
    if scope.shared.backend.is_remote() {
        return shadows::existing(scope, names);
    }
    let exists = |name: &&[u8]| {
        let key = scope.key(name);
        remove_if_due(scope, key);
        scope.editor().has_item(key)
    };
    names.iter().map(Vec::as_slice).filter(exists).collect()
}

fn key_of(scope: &mut Scope<'_>, watch: Watch) -> Vec<u8> {
    let record = watch.record();
    scope.within(CLIENTS, |scope| {
        let value = scope.string(scope.key(&record)).expect(STRINGS).expect("each has a record");
        value.bytes()[size_of::<u64>()..].to_vec()
    })
}
