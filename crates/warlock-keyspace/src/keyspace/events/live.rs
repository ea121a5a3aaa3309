//! The changes of keys and locks that `WARLOCK WATCH` shows.
//!
//! Unlike a feed or a subscription, a watcher is not part of the state. Its node describes every
//! change while it has one, and its worker selects those that the client wants and may see.

use warlock_data::access::Account;

/// One change of a key, a lock or a whole database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LiveChange {
    /// The slot of its batch.
    pub slot: u64,
    /// What has changed.
    pub subject: Subject,
    /// The name of the key or lock; empty for a database.
    pub name: Vec<u8>,
    /// What has happened, in the word of keyspace notifications or lock events.
    pub event: &'static str,
}

/// The kind of thing that has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    /// A key of this database.
    Key(u8),
    /// A lock.
    Lock {
        /// Whose request it concerns.
        owner: Vec<u8>,
        /// That of the request, if it was granted.
        token: Option<u64>,
    },
    /// Every key of this database.
    Database(u8),
}

impl LiveChange {
    /// Whether this user may learn of it (A5).
    #[must_use]
    pub fn is_shown(&self, account: &Account) -> bool {
        match self.subject {
            Subject::Key(db) => account.may_read_key(db, &self.name),
            Subject::Lock { .. } => account.may_read_lock(&self.name),
            Subject::Database(db) => account.selectors().iter().any(|it| it.allows_database(db)),
        }
    }

    /// About what it takes in memory, in bytes.
    pub(super) const fn length(&self) -> usize {
        let owner = if let Subject::Lock { owner, .. } = &self.subject { owner.len() } else { 0 };
        size_of::<Self>() + self.name.len() + owner
    }
}
