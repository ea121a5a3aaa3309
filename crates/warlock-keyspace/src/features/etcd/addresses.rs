//! The addresses at which users have logged in to the etcd API. Each may renew the leases that its
//! user may use, without a token, as `etcd grpc-proxy` does (A6).
//!
//! They are one hidden hash, whose fields are a user and an address, and whose values are the log
//! time of the last login. They outlast tokens, because a lease may.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{ETCD_ADDRESS_LENGTH, ETCD_ADDRESSES_MAX, PARTS};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::value::hash::Hash;

use crate::keyspace::records::ETCD_ADDRESSES;
use crate::keyspace::scope::Scope;

/// Records a login, or a use of its token.
pub fn note(scope: &mut Scope<'_>, user: User, address: &[u8]) {
    let is_valid = (1..=ETCD_ADDRESS_LENGTH).contains(&address.len()) && user != User::ANONYMOUS;
    if !is_valid || !scope.shared.has(Feature::EtcdLoginAddresses) {
        return;
    }
    let now = scope.moment.log_ms().to_be_bytes();
    let add = |logins: &mut Hash<'_>| {
        if logins.put(&field(user, address), &now) && logins.len() > ETCD_ADDRESSES_MAX {
            let oldest = logins.iter().min_by_key(|(field, time)| (*time, *field));
            let oldest = oldest.map(|(field, _)| field.to_vec()).unwrap_or_default();
            logins.remove(&oldest);
        }
        Ok(())
    };
    let noted = scope.within(PARTS, |scope| scope.edit(scope.key(ETCD_ADDRESSES.as_bytes()), add));
    noted.expect("the addresses are a hash");
}

/// Whether a user has logged in at an address.
pub fn has(scope: &mut Scope<'_>, user: User, address: &[u8]) -> Outcome<bool> {
    scope.within(PARTS, |scope| {
        let logins = scope.view::<Hash<'_>>(scope.key(ETCD_ADDRESSES.as_bytes()))?;
        Ok(logins.is_some_and(|it| it.get(&field(user, address)).is_some()))
    })
}

/// The users who have logged in at an address.
pub fn users_at(scope: &mut Scope<'_>, address: &[u8]) -> Outcome<Vec<User>> {
    let user_in = |field: &[u8]| {
        let (user, _) = field.split_first_chunk().filter(|(_, at)| *at == address)?;
        u64::from_be_bytes(*user).try_into().ok().map(User)
    };
    scope.within(PARTS, |scope| {
        let logins = scope.view::<Hash<'_>>(scope.key(ETCD_ADDRESSES.as_bytes()))?;
        Ok(logins.iter().flat_map(Hash::iter).filter_map(|(field, _)| user_in(field)).collect())
    })
}

fn field(user: User, address: &[u8]) -> Vec<u8> {
    [&(user.0 as u64).to_be_bytes(), address].concat()
}
