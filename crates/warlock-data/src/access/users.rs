//! Users and their rights, in the ACL language of Redis.
//!
//! Rules name commands and categories by their names, so they mean the same on every node. The
//! front end checks those names, because only it knows all commands.

mod account;
mod denial;
mod draft;
mod file;
mod globs;
mod rules;
mod selector;

use std::sync::Arc;

use wincode::{SchemaRead, SchemaWrite};
use xxhash_rust::xxh3::xxh3_64;

use super::index::HashIndex;
use super::memo::Memo;
use crate::base::limits::USER_NAME_LENGTH;
use crate::log::entry::User;

pub use account::Account;
pub use denial::Denial;
pub use draft::UsersDraft;
pub use globs::Rights;
pub use rules::{CATEGORIES, Catalog, CommandKind, without_secrets};
pub use selector::Selector;

/// All users of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Users {
    /// Ordered by number. The first is `default`.
    accounts: Vec<Arc<Account>>,
    /// The highest number that was ever given (A1).
    newest: User,
    #[wincode(skip)]
    by_name: Memo<HashIndex>,
}

/// A change of [`Users`]. The order of the variants is part of the log format.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum UsersChange {
    /// Creates or changes a user.
    Set {
        /// Its name.
        name: String,
        /// Rules of `ACL SETUSER`, with hashes in place of passwords.
        rules: Vec<Vec<u8>>,
    },
    /// Deletes the users with these names, and counts those that existed.
    Delete(Vec<String>),
    /// Replaces all users by these, each with its rules. A name that stays keeps its number, and
    /// `default` stays as it is unless it is listed.
    Replace(Vec<(String, Vec<Vec<u8>>)>),
}

impl UsersChange {
    /// The change that `ACL SETUSER` asks for. It holds no password (A7).
    ///
    /// # Errors
    /// The error reply, which holds no password either.
    pub fn set(name: &[u8], words: &[&[u8]], catalog: Catalog<'_>) -> Result<Self, String> {
        let name = checked_name(name).map_err(|why| format!("ERR {why}"))?.to_owned();
        let rules = rules::prepare(words, catalog).map_err(|error| error.reply())?;
        Ok(Self::Set { name, rules })
    }
}

impl Default for Users {
    fn default() -> Self {
        let accounts = vec![Arc::new(Account::first_default())];
        Self { accounts, newest: User::DEFAULT, by_name: Memo::default() }
    }
}

impl Users {
    /// Applies a change, and returns the integer to reply instead of `OK`, if there is one. This
    /// takes time for each user, so apply several changes to one [`UsersDraft`].
    ///
    /// # Errors
    /// The error reply. The users are then unchanged.
    pub fn apply(&mut self, change: UsersChange) -> Result<Option<i64>, String> {
        let mut draft = UsersDraft::of(self);
        let count = draft.apply(change)?;
        *self = draft.finish();
        Ok(count)
    }

    /// Whether a change would leave the users as they are.
    #[must_use]
    pub fn has(&self, change: &UsersChange) -> bool {
        match change {
            UsersChange::Set { name, rules } => {
                self.named(name.as_bytes()).is_some_and(|account| {
                    account.clone().with_rules(rules).is_ok_and(|new| new.has_rights_of(account))
                })
            }
            UsersChange::Delete(names) => {
                names.iter().all(|it| self.named(it.as_bytes()).is_none())
            }
            UsersChange::Replace(_) => false,
        }
    }

    /// The account whose rights `user` has now.
    ///
    /// # Errors
    /// The user is off or deleted, or has not logged in although `default` is not `on nopass`.
    #[inline]
    pub fn acting(&self, user: User) -> Result<&Account, Denial> {
        let account = match user {
            User::ANONYMOUS => self.iter().next().filter(|it| it.has_no_password()),
            user => self.numbered(user),
        };
        account.filter(|it| it.is_enabled()).ok_or(Denial::NoLogin)
    }

    /// The same account, for a connection to keep until the users change.
    #[must_use]
    pub fn share(&self, user: User) -> Option<Arc<Account>> {
        let number = self.acting(user).ok()?.number();
        let place = self.accounts.binary_search_by_key(&number, |it| it.number()).ok()?;
        Some(Arc::clone(&self.accounts[place]))
    }

    /// The user with this number, enabled or not.
    #[must_use]
    #[inline]
    pub fn numbered(&self, user: User) -> Option<&Account> {
        let place = self.accounts.binary_search_by_key(&user, |it| it.number()).ok()?;
        Some(&self.accounts[place])
    }

    /// The user with this name, enabled or not.
    #[must_use]
    pub fn named(&self, name: &[u8]) -> Option<&Account> {
        let positions = self.by_name().candidates(xxh3_64(name));
        positions.map(|it| &*self.accounts[it]).find(|it| it.name().as_bytes() == name)
    }

    /// The highest number that was ever given.
    pub const fn newest(&self) -> User {
        self.newest
    }

    /// All users, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Account> {
        self.accounts.iter().map(Arc::as_ref)
    }

    /// All users, in the order of their names.
    #[must_use]
    pub fn sorted(&self) -> Vec<&Account> {
        let mut accounts: Vec<&Account> = self.iter().collect();
        accounts.sort_unstable_by_key(|it| it.name());
        accounts
    }

    fn by_name(&self) -> &HashIndex {
        self.by_name.or_derive(|| name_index(&self.accounts))
    }
}

fn name_index(accounts: &[Arc<Account>]) -> HashIndex {
    HashIndex::of(accounts.iter().map(|it| xxh3_64(it.name().as_bytes())).zip(0..))
}

fn checked_name(name: &[u8]) -> Result<&str, String> {
    if rules::has_spaces(name) {
        return Err("Usernames can't contain spaces or null characters".to_owned());
    }
    if matches!(name, [b'>' | b'<', ..]) {
        return Err("Usernames can't begin with > or <: put the name before the rules".to_owned());
    }
    let is_valid = |name: &&str| {
        (1..=USER_NAME_LENGTH).contains(&name.len()) && !name.contains(char::is_control)
    };
    str::from_utf8(name).ok().filter(is_valid).ok_or_else(|| {
        format!("Usernames must be 1 to {USER_NAME_LENGTH} bytes of printable UTF-8 text")
    })
}

#[cfg(test)]
mod tests;
