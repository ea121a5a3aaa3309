//! Applies a batch of changes to the users. Only the start and the end of a batch take time
//! proportional to the number of users.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::{Account, Users, UsersChange, checked_name, name_index};
use crate::access::index::HashIndex;
use crate::access::memo::Memo;
use crate::base::limits::{USERS_LENGTH, USERS_MAX};
use crate::log::entry::User;

/// [`Users`] that are being changed.
#[derive(Debug)]
pub struct UsersDraft {
    /// The accounts, ordered by number. A deleted account leaves a gap.
    accounts: Vec<Option<Arc<Account>>>,
    by_name: HashIndex,
    newest: User,
    count: usize,
    /// Bytes of all lines of `ACL LIST`.
    length: usize,
}

impl UsersDraft {
    /// A draft that begins with these users.
    #[must_use]
    pub fn of(users: &Users) -> Self {
        Self::new(users.accounts.clone(), users.by_name().clone(), users.newest)
    }

    fn new(accounts: Vec<Arc<Account>>, by_name: HashIndex, newest: User) -> Self {
        let (count, length) = (accounts.len(), accounts.iter().map(|it| listed_length(it)).sum());
        Self { accounts: accounts.into_iter().map(Some).collect(), by_name, newest, count, length }
    }

    /// Applies a change, and returns the integer to reply instead of `OK`, if there is one.
    ///
    /// # Errors
    /// The error reply. The caller must then discard the draft.
    pub fn apply(&mut self, change: UsersChange) -> Result<Option<i64>, String> {
        match change {
            UsersChange::Set { name, rules } => self.set(&name, &rules)?,
            UsersChange::Delete(names) => return self.delete(&names).map(Some),
            UsersChange::Replace(users) => self.replace(&users)?,
        }
        if self.count > USERS_MAX || self.length > USERS_LENGTH {
            return Err(format!(
                "ERR a cluster has at most {USERS_MAX} users, whose ACL LIST has at most \
                 {USERS_LENGTH} bytes: delete users or rules"
            ));
        }
        Ok(None)
    }

    /// The users after all changes.
    #[must_use]
    pub fn finish(self) -> Users {
        let accounts = self.accounts.into_iter().flatten().collect();
        Users { accounts, newest: self.newest, by_name: Memo::default() }
    }

    fn set(&mut self, name: &str, rules: &[Vec<u8>]) -> Result<(), String> {
        let position = self.position(name);
        let old = position.and_then(|it| self.take(it));
        let account = match &old {
            Some(old) => Account::clone(old),
            None => self.create(name, None)?,
        };
        let account = account.with_rules(rules).map_err(|error| error.reply())?;
        let account = Arc::new(account.succeeding(old.as_deref()));
        self.count += 1;
        self.length += listed_length(&account);
        if let Some(position) = position {
            self.accounts[position] = Some(account);
        } else {
            self.by_name.insert(xxh3_64(name.as_bytes()), self.accounts.len());
            self.accounts.push(Some(account));
        }
        Ok(())
    }

    fn delete(&mut self, names: &[String]) -> Result<i64, String> {
        if names.iter().any(|name| name == Account::DEFAULT_NAME) {
            return Err("ERR The 'default' user cannot be removed".to_owned());
        }
        Ok(names.iter().filter_map(|name| self.take(self.position(name)?)).count() as i64)
    }

    fn replace(&mut self, users: &[(String, Vec<Vec<u8>>)]) -> Result<(), String> {
        let default = self.accounts[0].clone().expect("nothing deletes the user default");
        let mut new = BTreeMap::from([(Account::DEFAULT_NAME, default)]);
        for (name, rules) in users {
            let number = self.named(name).map(Account::number);
            let account = self.create(name, number)?;
            let account = account.with_rules(rules).map_err(|error| error.reply())?;
            new.insert(name.as_str(), Arc::new(account.succeeding(self.named(name))));
        }
        let mut accounts = Vec::from_iter(new.into_values());
        accounts.sort_unstable_by_key(|it| it.number());
        let by_name = name_index(&accounts);
        *self = Self::new(accounts, by_name, self.newest);
        Ok(())
    }

    /// An account without rights, with this number or a new one.
    fn create(&mut self, name: &str, number: Option<User>) -> Result<Account, String> {
        checked_name(name.as_bytes()).map_err(|why| format!("ERR {why}"))?;
        self.newest.0 += usize::from(number.is_none());
        Ok(Account::new(number.unwrap_or(self.newest), name))
    }

    fn take(&mut self, position: usize) -> Option<Arc<Account>> {
        let account = self.accounts[position].take()?;
        self.count -= 1;
        self.length -= listed_length(&account);
        Some(account)
    }

    /// The user with this name, enabled or not.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Account> {
        self.accounts[self.position(name)?].as_deref()
    }

    /// Iterates over all users, oldest first.
    pub(in crate::access) fn iter(&self) -> impl Iterator<Item = &Account> {
        self.accounts.iter().flatten().map(Arc::as_ref)
    }

    fn position(&self, name: &str) -> Option<usize> {
        let mut positions = self.by_name.candidates(xxh3_64(name.as_bytes()));
        positions.find(|it| self.accounts[*it].as_ref().is_some_and(|it| it.name() == name))
    }
}

fn listed_length(account: &Account) -> usize {
    account.line_length() + 1
}
