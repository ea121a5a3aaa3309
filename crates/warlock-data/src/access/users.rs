//! Users and their rights, in the ACL language of Redis.
//!
//! Rules name commands and categories by their names, so they mean the same on every node. The
//! front end checks those names, because only it knows all commands.

mod account;
mod denial;
mod file;
mod globs;
mod memo;
mod rules;
mod selector;

use std::collections::BTreeMap;
use std::sync::Arc;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::limits::{USER_NAME_LENGTH, USERS_LENGTH, USERS_MAX};
use crate::log::entry::User;

pub use account::Account;
pub use denial::Denial;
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
        Self { accounts: vec![Arc::new(Account::first_default())], newest: User::DEFAULT }
    }
}

impl Users {
    /// Applies a change, and returns the integer to reply in place of `OK`, if there is one.
    ///
    /// # Errors
    /// The error reply. The caller must then discard the value.
    pub fn apply(&mut self, change: UsersChange) -> Result<Option<i64>, String> {
        match change {
            UsersChange::Set { name, rules } => self.set(&name, &rules)?,
            UsersChange::Delete(names) => return self.delete(names).map(Some),
            UsersChange::Replace(users) => self.replace(&users)?,
        }
        let length: usize = self.iter().map(|it| it.line_length() + 1).sum();
        if self.accounts.len() > USERS_MAX || length > USERS_LENGTH {
            return Err(format!(
                "ERR a cluster has at most {USERS_MAX} users, whose ACL LIST has at most \
                 {USERS_LENGTH} bytes: delete users or rules"
            ));
        }
        Ok(None)
    }

    fn set(&mut self, name: &str, rules: &[Vec<u8>]) -> Result<(), String> {
        let place = self.accounts.iter().position(|it| it.name() == name);
        let account = match place {
            Some(place) => Account::clone(&self.accounts[place]),
            None => self.create(name, None)?,
        };
        let account = account.with_rules(rules).map_err(|error| error.reply())?;
        let account = Arc::new(account.succeeding(place.map(|place| &*self.accounts[place])));
        match place {
            Some(place) => self.accounts[place] = account,
            None => self.accounts.push(account),
        }
        Ok(())
    }

    fn delete(&mut self, mut names: Vec<String>) -> Result<i64, String> {
        if names.iter().any(|name| name == Account::DEFAULT_NAME) {
            return Err("ERR The 'default' user cannot be removed".to_owned());
        }
        names.sort_unstable();
        let before = self.accounts.len();
        self.accounts.retain(|it| names.binary_search_by(|name| (**name).cmp(it.name())).is_err());
        Ok((before - self.accounts.len()) as i64)
    }

    fn replace(&mut self, users: &[(String, Vec<Vec<u8>>)]) -> Result<(), String> {
        let old = std::mem::take(&mut self.accounts);
        let by_name: BTreeMap<&str, &Account> = old.iter().map(|it| (it.name(), &**it)).collect();
        let mut new = BTreeMap::from([(Account::DEFAULT_NAME, Arc::clone(&old[0]))]);
        for (name, rules) in users {
            let before = by_name.get(name.as_str()).copied();
            let account = self.create(name, before.map(Account::number))?;
            let account = account.with_rules(rules).map_err(|error| error.reply())?;
            new.insert(name.as_str(), Arc::new(account.succeeding(before)));
        }
        self.accounts = new.into_values().collect();
        self.accounts.sort_unstable_by_key(|it| it.number());
        Ok(())
    }

    /// An account without rights, with this number or a new one.
    fn create(&mut self, name: &str, number: Option<User>) -> Result<Account, String> {
        checked_name(name.as_bytes()).map_err(|why| format!("ERR {why}"))?;
        self.newest.0 += usize::from(number.is_none());
        Ok(Account::new(number.unwrap_or(self.newest), name))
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

    /// The name of a user, for people. A client without a login is `default`.
    #[must_use]
    pub fn shown_name(&self, user: User) -> &str {
        self.numbered(user.tenant()).map_or("(deleted)", Account::name)
    }

    /// The user with this name, enabled or not.
    #[must_use]
    pub fn named(&self, name: &[u8]) -> Option<&Account> {
        self.iter().find(|it| it.name().as_bytes() == name)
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
