//! Leases (E6). A lease is a session, whose name has the id of the lease.
//!
//! Any client can give a session such a name, so only the space says which sessions are leases.

use std::ops::Range;

use warlock_data::access::Account;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{
    ETCD_ADDRESS_LENGTH, ETCD_KEYS_AT_ONCE, ETCD_TTL_S_MIN, LOCK_TTL_MS_MAX,
};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_resp::mutant;

use super::addresses;
use super::compaction::edit_deleting;
use super::contenders::Cause;
use super::space::{Space, WHOLE};
use crate::features::locks::{Locks, Session};
use crate::keyspace::scope::Scope;

/// How the name of the session begins. The id follows in hexadecimal, as `etcdctl` shows it.
const NAME: &str = "etcd lease ";

/// The longest time to live that etcd accepts, in seconds.
const ASKED_TTL_MAX: i64 = 9_000_000_000;

/// What a lease is to a client that is known only by its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lessee {
    /// There is no such lease.
    Nobody,
    /// This user may use the lease, and has logged in at that address.
    User(User),
    /// The address has no right to it.
    Other,
}

/// Begins a lease with this id, or with a new one for 0. Returns its id and its seconds to live.
/// The `address` of its client is empty if it is unknown.
pub fn grant(scope: &mut Scope<'_>, id: i64, ttl: i64, address: &[u8]) -> Outcome<[i64; 2]> {
    if ttl > ASKED_TTL_MAX {
        return Err("ERR etcdserver: too large lease TTL".into());
    } else if address.len() > ETCD_ADDRESS_LENGTH {
        return Err(format!("ERR an address has at most {ETCD_ADDRESS_LENGTH} bytes").into());
    } else if Space::of(scope)?.session_of(id).is_some() {
        return Err("ERR etcdserver: lease already exists".into());
    }
    let user = scope.state().user;
    open(scope, (id, ttl), user, address).inspect(|_| addresses::note(scope, user, address))
}

pub(super) fn open(
    scope: &mut Scope<'_>,
    (mut id, ttl): (i64, i64),
    user: User,
    address: &[u8],
) -> Outcome<[i64; 2]> {
    let ttl = ttl.clamp(ETCD_TTL_S_MIN, (LOCK_TTL_MS_MAX / 1000).cast_signed());
    let number =
        Locks::with(scope, |locks| locks.sessions().open(b"", ttl.cast_unsigned() * 1000, user))?;
    let has_address = user != User::ANONYMOUS || scope.shared.has(Feature::EtcdOwners);
    Space::edit(scope, |space| {
        // The numbers of sessions never repeat, not even after a restore.
        id = if id == 0 { number.cast_signed() } else { id };
        while space.session_of(id).is_some() {
            id += 1;
        }
        let mut element = [id.to_be_bytes(), number.to_be_bytes()].concat();
        if has_address && !address.is_empty() {
            element.extend((user.0 as u64).to_be_bytes().iter().chain(address));
        }
        space.leases.add(&element);
    });
    Locks::with(scope, |locks| {
        let session = locks.sessions().record(number)?.ok_or(NOT_FOUND)?;
        locks
            .sessions()
            .renew(number, Session { name: format!("{NAME}{id:016x}").into(), ..session })
    })?;
    Ok([id, ttl])
}

/// Has a lease last for its whole time to live from now. Returns that, or 0 if the lease is over.
pub fn renew(scope: &mut Scope<'_>, space: &Space, id: i64) -> Outcome<i64> {
    let Some((number, session)) = owned(scope, space, id)? else { return Ok(0) };
    let ttl = (session.ttl_ms / 1000).cast_signed();
    Locks::with(scope, |locks| locks.sessions().renew(number, session)).map(|()| ttl)
}

/// For whom a client at `address` may renew a lease.
pub fn lessee(scope: &mut Scope<'_>, id: i64, address: &[u8]) -> Outcome<Lessee> {
    let space = Space::of(scope)?;
    scope.release()?;
    Ok(match space.grant_of(id).filter(|(user, _)| *user != User::ANONYMOUS) {
        Some((user, at)) if at == address || addresses::has(scope, user, address)? => {
            Lessee::User(user)
        }
        Some(_) => Lessee::Other,
        None => match space.session_of(id) {
            Some(number) => lessee_without_owner(scope, number, address)?,
            None => Lessee::Nobody,
        },
    })
}

/// A lease without a user is renewed for any user at `address` who has the right to all its keys.
fn lessee_without_owner(scope: &mut Scope<'_>, number: u64, address: &[u8]) -> Outcome<Lessee> {
    let session = Locks::with(scope, |locks| locks.sessions().record(number))?;
    let Some(session) = session.filter(|it| it.user == User::ANONYMOUS) else {
        return Ok(Lessee::Other);
    };
    let access = scope.shared.security.access();
    for user in addresses::users_at(scope, address)? {
        if let Ok(account) = access.users.acting(user)
            && may_end(scope, (number, &session.name), account)?
        {
            return Ok(Lessee::User(user));
        }
    }
    Ok(Lessee::Other)
}

/// Gives its whole time to live to each lease that was not over at this log time.
pub(super) fn restart(scope: &mut Scope<'_>, over_ms: u64) -> Outcome {
    let space = Space::stored(scope)?.unwrap_or_default();
    Locks::with(scope, |locks| {
        for number in space.lease_ids().filter_map(|id| space.session_of(id)) {
            let session = locks.sessions().record(number)?.filter(|it| it.deadline_ms > over_ms);
            session.map_or(Ok(()), |session| locks.sessions().renew(number, session))?;
        }
        Ok(())
    })
}

/// Ends a lease. With `may_force`, it may be that of another user.
pub fn revoke(scope: &mut Scope<'_>, id: i64, may_force: bool) -> Outcome {
    let number = Space::of(scope)?.session_of(id).ok_or(NOT_FOUND)?;
    Locks::with(scope, |locks| {
        let session = if may_force {
            locks.sessions().get(number)
        } else {
            locks.rights().own_session_to_end(number)
        };
        session?.ok_or(NOT_FOUND)?;
        locks.sweeps().close(number, b"").map(drop)
    })
}

/// The session of a lease that is not over.
pub fn session(scope: &mut Scope<'_>, space: &Space, id: i64) -> Outcome<Option<Session>> {
    let Some(number) = space.session_of(id) else { return Ok(None) };
    Locks::with(scope, |locks| locks.sessions().get(number))
}

/// Refuses to give `more` keys to a lease that is over, foreign or full.
pub(super) fn admit_keys(scope: &mut Scope<'_>, space: &Space, id: i64, more: u64) -> Outcome {
    owned(scope, space, id)?.ok_or(NOT_FOUND)?;
    space.check_room(id, more)
}

/// The id in the name of a session that may be a lease.
pub(crate) fn id_in(name: &[u8]) -> Option<i64> {
    let digits = str::from_utf8(name.strip_prefix(NAME.as_bytes())?).ok()?;
    u64::from_str_radix(digits, 16).ok().map(u64::cast_signed)
}

/// Ends the lease of a session, if it has one, and deletes its keys in one revision. Returns how
/// many.
pub(crate) fn end(
    scope: &mut Scope<'_>,
    (number, name): (u64, &[u8]),
    cause: Cause,
) -> Outcome<u64> {
    let Some(id) = of_session(scope, number, name)?.map(|(_, id)| id) else { return Ok(0) };
    Ok(edit_deleting(scope, |space| {
        space.moves.cause = cause;
        let keys = Vec::from_iter(space.keys_of(id).map(Vec::from));
        keys.iter().skip(mutant!(KeyOutlivesLease).into()).for_each(|key| space.delete(key));
        space.leases.delete(&id.to_be_bytes(), false);
        keys.len() as u64
    }))
}

/// Whether a user may write all etcd keys that would end with a session.
pub(crate) fn may_end(
    scope: &mut Scope<'_>,
    (number, name): (u64, &[u8]),
    account: &Account,
) -> Outcome<bool> {
    let Some((space, id)) = of_session(scope, number, name)? else { return Ok(true) };
    Ok(space.keys_of(id).all(|key| account.may_write_lock(key)))
}

fn of_session(scope: &mut Scope<'_>, number: u64, name: &[u8]) -> Outcome<Option<(Space, i64)>> {
    let Some(id) = id_in(name) else { return Ok(None) };
    Ok(Space::stored(scope)?.filter(|it| it.session_of(id) == Some(number)).map(|it| (it, id)))
}

/// The session of a lease that is not over, with its number. Refuses that of another user (A6).
fn owned(scope: &mut Scope<'_>, space: &Space, id: i64) -> Outcome<Option<(u64, Session)>> {
    let Some(number) = space.session_of(id) else { return Ok(None) };
    Ok(Locks::with(scope, |locks| locks.rights().own_session(number))?
        .map(|session| (number, session)))
}

impl Space {
    pub fn session_of(&self, id: i64) -> Option<u64> {
        self.lease(id)?.first_chunk().copied().map(u64::from_be_bytes)
    }

    /// The user of a lease, and the address of its grant. An imported one has neither.
    pub(super) fn grant_of(&self, id: i64) -> Option<(User, &[u8])> {
        let (user, address) = self.lease(id)?[size_of::<u64>()..].split_first_chunk()?;
        Some((User(u64::from_be_bytes(*user).try_into().ok()?), address))
    }

    /// What follows the id in the element of a lease.
    fn lease(&self, id: i64) -> Option<&[u8]> {
        self.leases.find(&id.to_be_bytes())?.strip_prefix(&id.to_be_bytes())
    }

    pub fn lease_ids(&self) -> impl Iterator<Item = i64> {
        self.leases.iter_from(0).map(|it| i64::from_be_bytes(*it.first_chunk().expect(WHOLE)))
    }

    /// The keys of a lease, in order.
    pub fn keys_of(&self, id: i64) -> impl Iterator<Item = &[u8]> {
        let places = self.places_of(id);
        let elements = self.leased.iter_from(places.start);
        places.zip(elements).map(|(_, element)| &element[size_of::<i64>()..])
    }

    pub(super) fn check_room(&self, id: i64, more: u64) -> Outcome {
        let places = self.places_of(id);
        if places.end - places.start + more > ETCD_KEYS_AT_ONCE {
            let text =
                format!("ERR a lease has at most {ETCD_KEYS_AT_ONCE} keys: use another lease");
            return Err(text.into());
        }
        Ok(())
    }

    pub(super) fn places_of(&self, id: i64) -> Range<u64> {
        let start = |id: u64| self.leased.lower_bound(&id.to_be_bytes()).0;
        let id = id.cast_unsigned();
        start(id)..id.checked_add(1).map_or(self.leased.summary().count, start)
    }
}

const NOT_FOUND: CommandError = CommandError::refused("ERR etcdserver: requested lease not found");
