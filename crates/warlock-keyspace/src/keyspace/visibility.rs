//! Which names of keys and locks a user is shown (A5).

use std::sync::Arc;

use warlock_data::access::{Access, Account, Rights, Selector};
use warlock_data::log::entry::User;

/// An ACL snapshot and the requesting user.
pub type Asker = (Arc<Access>, User);

/// The names that one user may read under an ACL snapshot. The default shows all names.
#[derive(Clone, Debug, Default)]
pub struct KeyVisibility(Option<Restriction>);

#[derive(Clone, Debug)]
struct Restriction {
    access: Arc<Access>,
    user: User,
    /// The places of the user's selectors that count.
    selectors: Vec<usize>,
}

impl KeyVisibility {
    /// The visible keys of database `db`.
    pub fn of_keys(asker: Asker, db: usize) -> Self {
        Self::of(asker, |it| u8::try_from(db).is_ok_and(|db| it.allows_database(db)))
    }

    /// The visible locks, which belong to no database.
    pub fn of_locks(asker: Asker) -> Self {
        Self::of(asker, |_| true)
    }

    /// The names that are visible through the user's selectors for which `count` holds.
    pub fn of((access, user): Asker, count: impl Fn(&Selector) -> bool) -> Self {
        let all = selectors_of(&access, user);
        if all.iter().any(|it| it.allows_all_keys(Rights::READ) && count(it)) {
            return Self(None);
        }
        let selectors = (0..all.len()).filter(|place| count(&all[*place])).collect();
        Self(Some(Restriction { access, user, selectors }))
    }

    /// Whether any name may be hidden.
    pub const fn is_restricted(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub fn shows(&self, name: &[u8]) -> bool {
        self.0.as_ref().is_none_or(|Restriction { access, user, selectors }| {
            let all = selectors_of(access, *user);
            selectors.iter().any(|place| all[*place].allows_key(name, Rights::READ))
        })
    }
}

fn selectors_of(access: &Access, user: User) -> &[Selector] {
    access.users.acting(user).map_or(&[], Account::selectors)
}

/// What a notification is about.
#[derive(Clone, Copy, Debug)]
pub enum Named<'a> {
    /// A key in this database.
    Key(u8, &'a [u8]),
    Lock(&'a [u8]),
}

impl<'a> Named<'a> {
    /// What the channel with this name reports on, if it is that of one key or lock.
    pub fn by_channel(channel: &'a [u8]) -> Option<Self> {
        if let Some(name) = channel.strip_prefix(LOCK_CHANNEL) {
            return Some(Self::Lock(name));
        }
        let rest = channel.strip_prefix(b"__keyspace@")?;
        let (digits, rest) = rest.split_at(rest.iter().position(|it| !it.is_ascii_digit())?);
        Some(Self::Key(str::from_utf8(digits).ok()?.parse().ok()?, rest.strip_prefix(b"__:")?))
    }

    /// Whether `user` may learn of it.
    pub fn is_shown(self, access: &Access, user: User) -> bool {
        access.users.acting(user).is_ok_and(|account| match self {
            Self::Key(db, key) => account.may_read_key(db, key),
            Self::Lock(name) => account.may_read_lock(name),
        })
    }
}

/// The channel on which the grants of a lock are published, before its name.
pub(crate) const LOCK_CHANNEL: &[u8] = b"__lock__:";
