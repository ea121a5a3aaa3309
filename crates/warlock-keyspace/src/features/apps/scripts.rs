//! Records which cached scripts the visitors of apps have added.
//!
//! The hidden hash `OWNERS` has the user and the accounted bytes of each such script, by its SHA-1.
//! An app that exceeds its share loses its oldest scripts. All functions take a scope in the
//! database of the scripts.

use std::collections::BTreeSet;

use warlock_data::base::error::Outcome;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::value::hash::Hash;
use warlock_data::value::sorted::SortedSet;
use wincode::{SchemaRead, SchemaWrite};

use crate::keyspace::app_usage::Resource;
use crate::keyspace::scope::Scope;

/// The hash of the sources of all scripts.
pub const SCRIPTS: &[u8] = b"SCRIPTS";
/// The sorted set of the scripts that only `EVAL` has cached, by age.
pub const EVALUATED: &[u8] = b"EVALUATED";
const OWNERS: &[u8] = b"OWNERS";

/// The bytes that a script takes in these three records, besides its source.
const SCRIPT_BYTES: u64 = 384;

#[derive(Clone, Copy, Debug, SchemaRead, SchemaWrite)]
pub(super) struct Owner {
    pub user: User,
    pub bytes: u64,
}

/// Whether `EVAL` may cache a new script with a source of this `length`. The script of an app is
/// charged to the app, and replaces the app's oldest scripts if necessary.
pub fn admit(scope: &mut Scope<'_>, sha: &[u8], length: usize) -> Outcome<bool> {
    let (user, bytes) = (scope.state().user, SCRIPT_BYTES + length as u64);
    let account = scope.state().access.users.numbered(user);
    if !scope.shared.has(Feature::AppQuotas) || account.is_none_or(|it| it.app_prefix().is_none()) {
        return Ok(true);
    }
    let quota = scope.state().quotas.of_user(user);
    let excess = quota.map_or(0, |quota| quota.cache_excess(Resource::Scripts, bytes));
    let Some(victims) = oldest(scope, user, excess)? else { return Ok(false) };
    victims.iter().try_for_each(|victim| forget(scope, victim))?;
    let record = encode(Owner { user, bytes });
    scope.edit(scope.key(OWNERS), |owners: &mut Hash<'_>| Ok(owners.put(sha, &record)))?;
    scope.state_mut().charge_app(user, Resource::Scripts, || bytes.cast_signed());
    Ok(true)
}

/// Stops charging a script to its app, if it has one, because the script was evicted or loaded
/// permanently.
pub fn disown(scope: &mut Scope<'_>, sha: &[u8]) -> Outcome {
    let owners = scope.view::<Hash<'_>>(scope.key(OWNERS))?;
    let Some(Owner { user, bytes }) = owners.as_ref().and_then(|it| it.get(sha)).map(decode) else {
        return Ok(());
    };
    drop(owners);
    scope.edit(scope.key(OWNERS), |owners: &mut Hash<'_>| Ok(owners.remove(sha)))?;
    scope.state_mut().charge_app(user, Resource::Scripts, || -bytes.cast_signed());
    Ok(())
}

/// Stops charging any script to an app.
pub fn disown_all(scope: &mut Scope<'_>) -> Outcome {
    owned(scope)?.iter().try_for_each(|(sha, _)| disown(scope, sha))
}

/// Forgets the scripts of these users.
pub(super) fn forget_all(scope: &mut Scope<'_>, users: &BTreeSet<User>) -> Outcome {
    let mut all = owned(scope)?;
    all.retain(|(_, owner)| users.contains(&owner.user));
    all.iter().try_for_each(|(sha, _)| forget(scope, sha))
}

/// The SHA-1 and the owner of each script of an app.
pub(super) fn owned(scope: &mut Scope<'_>) -> Outcome<Vec<(Vec<u8>, Owner)>> {
    let owners = scope.view::<Hash<'_>>(scope.key(OWNERS))?;
    Ok(owners.iter().flat_map(Hash::iter).map(|(sha, it)| (sha.to_vec(), decode(it))).collect())
}

/// The oldest scripts of `user` that together take `bytes`, or `None` if all of them take less.
fn oldest(scope: &mut Scope<'_>, user: User, mut bytes: u64) -> Outcome<Option<Vec<Vec<u8>>>> {
    let owners = scope.copy::<Hash<'_>>(scope.key(OWNERS))?;
    let ages = scope.view::<SortedSet<'_>>(scope.key(EVALUATED))?;
    let (mut by_age, mut found) = (ages.iter().flat_map(|ages| ages.iter_from(0)), Vec::new());
    while bytes > 0 {
        let Some((sha, _)) = by_age.next() else { return Ok(None) };
        let owner = owners.as_ref().and_then(|owners| owners.get(sha)).map(decode);
        if let Some(owner) = owner.filter(|owner| owner.user == user) {
            bytes = bytes.saturating_sub(owner.bytes);
            found.push(sha.to_vec());
        }
    }
    Ok(Some(found))
}

fn forget(scope: &mut Scope<'_>, sha: &[u8]) -> Outcome {
    scope.edit(scope.key(SCRIPTS), |scripts: &mut Hash<'_>| Ok(scripts.remove(sha)))?;
    scope.edit(scope.key(EVALUATED), |ages: &mut SortedSet<'_>| Ok(ages.remove(sha)))?;
    disown(scope, sha)
}

fn encode(owner: Owner) -> Vec<u8> {
    wincode::serialize(&owner).expect("two numbers can be encoded")
}

fn decode(record: &[u8]) -> Owner {
    wincode::deserialize_exact(record).expect("T10: the owner of a script can be read")
}
