//! Users and their rights.

use wincode::{SchemaRead, SchemaWrite};

use crate::log::entry::User;

/// All users of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Users {
    accounts: Vec<Account>,
}

/// One user.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Account {
    name: String,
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
}

/// Why a command is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Denial {
    /// The client has not logged in, or its user is off or deleted.
    NoLogin,
    /// The user may not run the command with this name.
    Command(&'static str),
    /// The user may not use this key.
    Key(Vec<u8>),
    /// The user may not use this channel.
    Channel(Vec<u8>),
    /// The user may not use this database.
    Database(u8),
}

impl Denial {
    /// The text of the error reply to the user with this name.
    #[must_use]
    pub fn reply(&self, user: &str) -> String {
        match self {
            Self::NoLogin => "NOAUTH Authentication required.".to_owned(),
            Self::Command(name) => {
                format!("NOPERM User {user} has no permissions to run the '{name}' command")
            }
            Self::Key(_) => "NOPERM No permissions to access a key".to_owned(),
            Self::Channel(_) => "NOPERM No permissions to access a channel".to_owned(),
            Self::Database(_) => "NOPERM No permissions to access database".to_owned(),
        }
    }
}

impl Default for Users {
    fn default() -> Self {
        Self { accounts: vec![Account { name: "default".to_owned() }] }
    }
}

impl Users {
    /// The account whose rights `user` has now.
    ///
    /// # Errors
    /// The user is off or deleted, or has not logged in although `default` is not `on nopass`.
    pub fn acting(&self, user: User) -> Result<&Account, Denial> {
        self.accounts.first().filter(|_| user.0 <= User::DEFAULT.0).ok_or(Denial::NoLogin)
    }

    /// The user with this name, enabled or not.
    #[must_use]
    pub fn named(&self, name: &[u8]) -> Option<&Account> {
        self.iter().find(|it| it.name.as_bytes() == name)
    }

    /// All users.
    pub fn iter(&self) -> impl Iterator<Item = &Account> {
        self.accounts.iter()
    }

    /// Applies a change, and returns the integer to reply in place of `OK`, if there is one. After
    /// an error the caller discards the value.
    pub(crate) fn apply(&mut self, change: UsersChange) -> Result<Option<i64>, String> {
        let UsersChange::Set { name, .. } = change;
        Err(format!("ERR user '{name}' cannot be added or changed"))
    }
}

impl Account {
    /// The number that its entries carry.
    #[must_use]
    pub const fn number(&self) -> User {
        User::DEFAULT
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether it is `on`.
    #[must_use]
    pub const fn is_enabled(&self) -> bool {
        true
    }

    /// Whether it is `nopass`: any password logs it in.
    #[must_use]
    pub const fn has_no_password(&self) -> bool {
        true
    }

    /// Whether it has at least one password.
    #[must_use]
    pub const fn has_passwords(&self) -> bool {
        false
    }

    /// Whether it is enabled and this password logs it in. The comparison takes constant time.
    #[must_use]
    pub const fn accepts(&self, _password: &[u8]) -> bool {
        true
    }

    /// Whether it may read this key, and so learn its name.
    #[must_use]
    pub const fn may_read_key(&self, _db: u8, _key: &[u8]) -> bool {
        true
    }

    /// Whether it may use this channel, or subscribe to this pattern.
    #[must_use]
    pub const fn may_use_channel(&self, _name: &[u8], _is_pattern: bool) -> bool {
        true
    }

    /// Whether it may read and write every key of every database.
    #[must_use]
    pub const fn has_all_keys(&self) -> bool {
        true
    }

    /// Whether it may do everything.
    #[must_use]
    pub const fn is_unrestricted(&self) -> bool {
        true
    }
}
