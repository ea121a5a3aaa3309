//! Which names of keys and locks a user is shown (A5).

use std::sync::Arc;

use crate::access::{Access, Account};
use crate::base::limits::DATABASES;
use crate::log::entry::User;

/// The names that one user may read in one database, by the users of one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sight(Option<Restriction>);

#[derive(Clone, Debug)]
struct Restriction {
    access: Arc<Access>,
    user: User,
    db: u8,
}

impl Sight {
    /// # Panics
    /// If `db` is no database that a client can select.
    pub(crate) fn of(access: &Arc<Access>, user: User, db: usize) -> Self {
        let db = u8::try_from(db).ok().filter(|_| db < DATABASES).expect("a database of clients");
        let sees_all = access.users.acting(user).is_ok_and(Account::has_all_keys);
        Self((!sees_all).then(|| Restriction { access: Arc::clone(access), user, db }))
    }

    /// Whether any name may be hidden.
    pub(crate) const fn is_restricted(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(crate) fn shows(&self, name: &[u8]) -> bool {
        self.0.as_ref().is_none_or(|it| Named::Key(it.db, name).is_shown(&it.access, it.user))
    }
}

/// What a notification is about.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Named<'a> {
    /// A key in this database.
    Key(u8, &'a [u8]),
    /// A lock. It is the same in all databases, so a right in one of them is enough.
    Lock(&'a [u8]),
}

impl<'a> Named<'a> {
    /// What the channel with this name reports on, if it is that of one key or lock.
    pub(crate) fn by_channel(channel: &'a [u8]) -> Option<Self> {
        if let Some(name) = channel.strip_prefix(LOCK_CHANNEL) {
            return Some(Self::Lock(name));
        }
        let rest = channel.strip_prefix(b"__keyspace@")?;
        let (digits, rest) = rest.split_at(rest.iter().position(|it| !it.is_ascii_digit())?);
        Some(Self::Key(str::from_utf8(digits).ok()?.parse().ok()?, rest.strip_prefix(b"__:")?))
    }

    /// Whether `user` may learn of it.
    pub(crate) fn is_shown(self, access: &Access, user: User) -> bool {
        access.users.acting(user).is_ok_and(|account| match self {
            Self::Key(db, key) => account.may_read_key(db, key),
            Self::Lock(name) => (0..).take(DATABASES).any(|db| account.may_read_key(db, name)),
        })
    }
}

/// The channel on which the grants of a lock are published, before its name.
pub(crate) const LOCK_CHANNEL: &[u8] = b"__lock__:";
