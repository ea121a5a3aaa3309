//! Finds the lock requests, marks and sessions of some users, to count or to end them.
//!
//! No index leads from a user to its records, so this reads all records if the users have any.

use std::collections::BTreeSet;

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;
use warlock_data::log::entry::User;

use super::deadlines::lease_in;
use super::{Locks, Session, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::app_usage::Resource;
use crate::keyspace::locks::deadlines::Lease;

/// Reports the accounted bytes of the lock requests, marks, sessions and kept replies of `users`.
pub(crate) fn count_held(
    keyspace: &Keyspace,
    users: &BTreeSet<User>,
    mut add: impl FnMut(User, Resource, u64),
) {
    let leases = leases_of(keyspace, users);
    let done = Locks::with(&mut keyspace.view(LOCKS), |locks| -> Outcome {
        for (name, mark) in locks.marks().of_users(users)? {
            add(mark.user, Resource::Locks, mark.accounted_bytes(&name));
        }
        for lease in leases {
            match lease {
                Lease::Claim(number) => {
                    let claim = locks.claims().get(number)?.expect(WHOLE);
                    add(claim.user, Resource::Locks, claim.accounted_bytes());
                }
                Lease::Session(id) => {
                    let Session { name, user, .. } = locks.sessions().record(id)?.expect(WHOLE);
                    add(user, Resource::Sessions, Session::accounted_bytes(&name));
                    let kept = keyspace.state.lock_holdings.kept(id);
                    add(user, Resource::Replies, kept.map_or(0, |it| it.bytes));
                }
            }
        }
        Ok(())
    });
    done.expect(WHOLE);
}

/// Ends the lock requests, closes the sessions and removes the marks of `users`. The requests and
/// sessions are over at once, and the next batches remove them.
pub(crate) fn end_held(keyspace: &mut Keyspace, users: &BTreeSet<User>) {
    let leases = leases_of(keyspace, users);
    let done = Locks::with(&mut keyspace.scope(LOCKS), |locks| -> Outcome {
        for (name, _) in locks.marks().of_users(users)? {
            locks.marks().remove(&name)?;
        }
        for lease in &leases {
            match *lease {
                Lease::Claim(number) => {
                    let claim = locks.claims().get(number)?.expect(WHOLE);
                    // A session frees its locks itself, after it has deleted its keys.
                    if !claim.session.is_some_and(|id| leases.contains(&Lease::Session(id))) {
                        locks.grants().mark_over(number, claim)?;
                    }
                }
                Lease::Session(id) => {
                    let session = locks.sessions().record(id)?.expect(WHOLE);
                    locks.sessions().mark_over(id, &mut Session { ttl_ms: 0, ..session });
                }
            }
        }
        Ok(())
    });
    done.expect(WHOLE);
}

fn leases_of(keyspace: &Keyspace, users: &BTreeSet<User>) -> BTreeSet<Lease> {
    let mut leases = BTreeSet::new();
    if users.iter().any(|user| keyspace.state.lock_holdings.has_any(*user)) {
        let done = Locks::with(&mut keyspace.view(LOCKS), |locks| {
            locks.records().visit(|item| {
                let record = lease_in(item).filter(|record| users.contains(&record.user));
                leases.extend(record.map(|record| record.lease));
            })
        });
        done.expect(WHOLE);
    }
    leases
}
