//! Remembers who logs in with a password that has a successor, for `warlock-admin user rotate`.

use std::net::IpAddr;

use dashmap::DashMap;
use warlock_paxos::Instant;
use warlock_store::access::{Access, Account};
use warlock_store::entry::User;

/// The maximum number of entries on a node. Further addresses share one entry for each password.
const ENTRIES_MAX: usize = 10_000;

/// The start of the SHA-256 of a password. It tells the passwords of one user apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PasswordId([u8; 8]);

/// The last login of each address with each such password.
#[derive(Debug, Default)]
pub(crate) struct OldPasswords(DashMap<(User, PasswordId, Option<IpAddr>), Instant>);

impl PasswordId {
    pub(crate) fn of(hash: &[u8; 32]) -> Self {
        Self(std::array::from_fn(|place| hash[place]))
    }

    /// Whether this password belongs to the account, and is not its newest.
    fn is_old_in(self, account: &Account) -> bool {
        account.older_passwords().iter().any(|hash| Self::of(hash) == self)
    }
}

impl OldPasswords {
    pub(crate) fn note(&self, account: &Account, password: PasswordId, from: IpAddr, now: Instant) {
        if password.is_old_in(account) {
            let own = (account.number(), password, Some(from.to_canonical()));
            let has_room = self.0.contains_key(&own) || self.0.len() < ENTRIES_MAX;
            self.0.insert(if has_room { own } else { (own.0, password, None) }, now);
        }
    }

    /// The last login of each address with a password. Forgets the passwords that were removed.
    pub(crate) fn logins(
        &self,
        access: &Access,
        (user, password): (User, PasswordId),
    ) -> Vec<(Option<IpAddr>, Instant)> {
        self.0.retain(|(user, password, _), _| {
            access.users.numbered(*user).is_some_and(|account| password.is_old_in(account))
        });
        let own = self.0.iter().filter(|it| (it.key().0, it.key().1) == (user, password));
        own.map(|it| (it.key().2, *it.value())).collect()
    }
}
