//! Counts the state other than keys that the visitors of apps hold, and removes it together with
//! its app (T10).
//!
//! Anybody can log in as the user of an app, so its quota must bound all that this user can create.
//! Each feature charges its own changes. This module counts everything anew when a quota gains or
//! loses an app, which includes an upgrade and the installation of a snapshot.

pub mod scripts;

use std::collections::BTreeSet;

use warlock_data::access::Access;
use warlock_data::base::limits::PARTS;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;

use super::clients::{blocked, subscriptions};
use super::locks;
use super::objects::clients::Clients;
use crate::keyspace::Keyspace;
use crate::keyspace::app_usage::{AppUsage, Resource};
use crate::keyspace::quotas::Quotas;

/// The users of the apps whose prefixes each quota covers.
pub(super) fn users_by_quota(keyspace: &Keyspace, quotas: &Quotas) -> Vec<Vec<User>> {
    let mut users = vec![Vec::new(); quotas.all().len()];
    if keyspace.shared.has(Feature::AppQuotas) {
        for account in keyspace.state.access.users.iter() {
            if let Some(index) = account.app_prefix().and_then(|it| quotas.place_of(it.as_bytes()))
            {
                users[index].push(account.number());
            }
        }
    }
    users
}

/// Counts what the apps of each quota hold, by reading the hidden records.
pub(super) fn count(keyspace: &Keyspace, quotas: &Quotas) -> Vec<AppUsage> {
    let mut usages = vec![AppUsage::default(); quotas.all().len()];
    if !quotas.has_apps() {
        return usages;
    }
    let mut add = |user, resource, bytes| {
        if let Some(index) = quotas.index_of_user(user) {
            usages[index][resource] += bytes;
        }
    };
    let users = quotas.all().iter().flat_map(|quota| quota.app_users.iter().copied()).collect();
    locks::count_held(keyspace, &users, &mut add);
    for (_, owner) in scripts::owned(&mut keyspace.view(PARTS)).expect(WHOLE) {
        add(owner.user, Resource::Scripts, owner.bytes);
    }
    for (_, _, name, user) in keyspace.state.clients.topics.all() {
        add(user, Resource::Subscriptions, subscriptions::accounted_bytes(name));
    }
    for (_, waiter) in keyspace.state.clients.blocked.all() {
        let (user, bytes) = blocked::charge_of(&waiter);
        add(user, Resource::Waits, bytes);
    }
    visit_object_records(keyspace, |name, bytes| {
        if let Some((resource, _, key)) = Resource::of_object_record(name)
            && let Some(index) = quotas.place_of(key).filter(|it| quotas.all()[*it].is_of_app())
        {
            usages[index][resource] += bytes;
        }
    });
    usages
}

/// Removes the state of the apps whose users existed `before` and are now deleted. Their waits and
/// subscriptions have ended with their rights.
pub fn end_removed(keyspace: &mut Keyspace, before: &Access) {
    let users = &keyspace.state.access.users;
    let deleted = before.users.iter().filter(|it| users.numbered(it.number()).is_none());
    let (removed, prefixes): (BTreeSet<User>, Vec<String>) =
        deleted.filter_map(|it| Some((it.number(), it.app_prefix()?))).unzip();
    if removed.is_empty() || !keyspace.shared.has(Feature::AppQuotas) {
        return;
    }
    locks::end_held(keyspace, &removed);
    scripts::forget_all(&mut keyspace.scope(PARTS), &removed).expect(WHOLE);
    remove_object_records(keyspace, &prefixes);
}

/// Removes the records of the deleted objects with these prefixes, unless a user who still exists
/// may repeat an operation on them.
fn remove_object_records(keyspace: &mut Keyspace, prefixes: &[String]) {
    let mut names = BTreeSet::new();
    visit_object_records(keyspace, |name, _| _ = names.insert(name.to_vec()));
    for name in names {
        let Some((_, db, key)) = Resource::of_object_record(&name) else { continue };
        if !prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes())) {
            continue;
        }
        let mut scope = keyspace.scope(db.into());
        let key = scope.key(key);
        let clients = Clients::read(&mut scope, key).expect(WHOLE);
        let is_unused = clients.are_all_of(|it| scope.state().access.users.numbered(it).is_none());
        if is_unused && scope.get(key).expect(WHOLE).is_none() {
            scope.within(PARTS, |scope| scope.remove(scope.key(&name)));
        }
    }
}

/// Calls `visit` with the name and the size of each hidden record of a shared object, expired or
/// not.
fn visit_object_records(keyspace: &Keyspace, mut visit: impl FnMut(&[u8], u64)) {
    let mut scope = keyspace.view(PARTS);
    scope.lock_all().expect("the applier waits for any lock");
    let records = scope.locked().all().filter(|it| Resource::of_object_record(it.key()).is_some());
    records.for_each(|item| visit(item.key(), item.footprint()));
}

const WHOLE: &str = "T10: the applier can read what apps hold";
