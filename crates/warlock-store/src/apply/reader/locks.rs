//! What the lock history reads of the state: present holders, and what a user may see.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;
use warlock_data::log::entry::User;
use warlock_data::log::transaction::Serial;
use warlock_keyspace::features::locks::Locks;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::visibility::{Asker, KeyVisibility};

use super::Reader;
use crate::commands::judge::with_request;
use crate::commands::spec::CommandSpec;

/// A request that holds a native lock.
#[derive(Clone, Debug)]
pub struct LockHolder {
    /// Its fencing token.
    pub token: u64,
    /// Its owner.
    pub owner: Vec<u8>,
    /// Who made it.
    pub user: User,
    /// The log time of its grant.
    pub since_ms: u64,
}

/// The locks that `LOCK.INFO` and `ETCD.LEASE_RO LOCKS` show to one user (A5). The default shows
/// all.
#[derive(Clone, Debug, Default)]
pub struct LockSight {
    native: KeyVisibility,
    etcd: KeyVisibility,
}

impl LockSight {
    /// That of a user under these rules.
    #[must_use]
    pub fn of(asker: Asker) -> Self {
        let native = with_request(&[b"lock.info"], |request| {
            CommandSpec::visible_values(asker.clone(), 0, request)
        });
        Self { native, etcd: CommandSpec::visible_contenders(asker) }
    }

    /// Whether it shows the native lock with this name.
    #[must_use]
    pub fn shows_native(&self, name: &[u8]) -> bool {
        self.native.shows(name)
    }

    /// Whether it shows the contender with this etcd key.
    #[must_use]
    pub fn shows_etcd(&self, key: &[u8]) -> bool {
        self.etcd.shows(key)
    }
}

impl Reader {
    /// Whether a call has used `serial`, in a session that `user` may see.
    ///
    /// # Errors
    /// The state cannot be read now.
    pub fn has_used_serial(&self, user: User, serial: Serial) -> Outcome<bool> {
        if !self.shared.hasher().is_seeded() {
            return Ok(false);
        }
        let user = if user == User::ANONYMOUS { User::DEFAULT } else { user };
        Locks::with(&mut Scope::of_reader(&self.shared, LOCKS, 0, None), |locks| {
            let session = locks.sessions().record(serial.session())?;
            let is_visible = session.is_some_and(|it| [User::ANONYMOUS, user].contains(&it.user));
            let last = locks.calls().last_serial(serial.session())?;
            locks.scope.release().map(|()| is_visible && (1..=last).contains(&serial.number()))
        })
    }

    /// The newest holders of a native lock. One whose time is up counts until the log removes it.
    ///
    /// # Errors
    /// The state cannot be read now.
    pub fn lock_holders(&self, name: &[u8], most: usize) -> Outcome<Vec<LockHolder>> {
        if !self.shared.hasher().is_seeded() {
            return Ok(Vec::new());
        }
        Locks::with(&mut Scope::of_reader(&self.shared, LOCKS, 0, None), |locks| {
            let ([admitted, _], mut holders) = (locks.queues().parts(name, 0, 0)?, Vec::new());
            let count = usize::try_from(admitted.total).unwrap_or(most).min(most);
            for token in locks.queues().numbers(name, count)? {
                locks.scope.release()?;
                let claim = locks.claims().get(token)?.filter(|it| it.missing.is_none());
                holders.extend(claim.map(|it| LockHolder {
                    token,
                    owner: it.owner.to_vec(),
                    user: it.user,
                    since_ms: it.since_ms,
                }));
            }
            locks.scope.release().map(|()| holders)
        })
    }
}
