//! Fills an empty space with one revision of another store.
//!
//! Clients are refused from [`begin`] to [`end`], so none sees a part of the keys. Each step can be
//! repeated. The importer chooses a number for its run, so that two runs cannot mix their keys.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::ETCD_REVISION_MAX;
use warlock_data::log::entry::User;

use super::leases;
use super::space::{Head, Space, WHOLE};
use super::version::{Version, sought};
use crate::keyspace::locks::changes::{EtcdMove, LockChange};
use crate::keyspace::scope::Scope;

/// Begins an import, in place of one that has not ended. Returns the revision that its keys will be
/// read at: that of the source, unless clients may have seen that one here.
pub fn begin(scope: &mut Scope<'_>, run: i64, source: i64) -> Outcome<i64> {
    let space = Space::stored(scope)?.unwrap_or_default();
    let (head, counts) = (space.head, space.counts());
    if !(1..ETCD_REVISION_MAX / 2).contains(&source) {
        return Err("ERR the revision is out of range".into());
    } else if head.import.is_none() && counts.keys + counts.leases > 0 {
        let (keys, leases) = (counts.keys, counts.leases);
        let advice = "import into a cluster that has none, or delete them first";
        return Err(format!(
            "ERR the cluster has etcd keys ({keys}) or leases ({leases}): {advice}"
        )
        .into());
    }
    let revision =
        source.max(head.revision + i64::from(head.import.is_none() && head.revision > 1));
    reset(scope, revision, Some(run));
    Ok(revision)
}

pub fn add_keys(scope: &mut Scope<'_>, run: i64, versions: &[Version<'_>]) -> Outcome {
    let newest = running(scope, run)?.head.floor;
    let is_valid = |it: &Version<'_>| {
        !it.key.is_empty()
            && [1, it.created, it.revision, newest].is_sorted()
            && (1..ETCD_REVISION_MAX).contains(&it.number)
    };
    if !versions.iter().all(is_valid) {
        return Err("ERR an imported key is empty, or has impossible revisions".into());
    } else if running(scope, run)?.revision() > newest {
        return Err("ERR the keys of an import must precede its leases".into());
    }
    Space::edit(scope, |space| {
        for version in versions {
            let lease = |old: &[u8]| Version::decode(old).lease;
            let old = space.current.swap(&sought(&version.key), Some(&version.encode()), lease);
            space.attach(&version.key, old.unwrap_or(0), version.lease);
        }
    });
    Ok(())
}

/// Adds a lease that has no owner, because the source does not say who renews it.
pub fn add_lease(scope: &mut Scope<'_>, run: i64, id: i64, ttl: i64) -> Outcome {
    if running(scope, run)?.session_of(id).is_none() && id != 0 {
        leases::open(scope, (id, ttl), User::ANONYMOUS, b"")?;
    }
    Ok(())
}

/// Shows the keys to clients, if each has its lease.
pub fn end(scope: &mut Scope<'_>, run: i64) -> Outcome {
    let (space, mut place) = (running(scope, run)?, 0);
    while let Some(id) = leased_id(&space, place) {
        space.session_of(id).ok_or_else(|| format!("ERR the lease {id:x} was not imported"))?;
        space.check_room(id, 0)?;
        place = space.places_of(id).end;
    }
    Space::edit(scope, |space| space.head.import = None);
    scope.state_mut().lock_tally.changes.push(LockChange::Etcd(Box::new(EtcdMove::Imported)));
    Ok(())
}

/// Drops what was imported. The run 0 stands for any, so that an operator can end one that has
/// died.
pub fn abort(scope: &mut Scope<'_>, run: i64) -> Outcome {
    let any = Space::stored(scope)?.and_then(|it| it.head.import).filter(|_| run == 0);
    let revision = running(scope, any.unwrap_or(run))?.revision();
    reset(scope, revision, None);
    Ok(())
}

fn leased_id(space: &Space, place: u64) -> Option<i64> {
    space.leased.get(place).map(|it| i64::from_be_bytes(*it.first_chunk().expect(WHOLE)))
}

/// Empties the space. The sessions of its leases run out by themselves.
fn reset(scope: &mut Scope<'_>, revision: i64, import: Option<i64>) {
    Space::edit(scope, |space| {
        let changed_us = Some(std::mem::take(space).now_us);
        // The events of the revision itself are unknown.
        let (floor, kept, stripped) = (revision, revision + 1, revision);
        space.head =
            Head { revision, changed_us, floor, kept, stripped, import, ..Head::default() };
    });
}

fn running(scope: &mut Scope<'_>, run: i64) -> Outcome<Space> {
    let space = Space::stored(scope)?.filter(|it| it.head.import == Some(run));
    space.ok_or_else(|| "ERR this import has ended, or another one has replaced it".into())
}
