//! Why a command is refused, in the words of Redis.

/// Why a command is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Denial {
    /// The client has not logged in, or its user is off or deleted.
    NoLogin,
    /// The user may not run the command with this name.
    Command(&'static str),
    /// The user may not use this key. It is `*` for a command that needs all keys.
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

    /// The reply of `ACL DRYRUN`, which also names the key, channel or database.
    #[must_use]
    pub fn explanation(&self, user: &str) -> Vec<u8> {
        let what = match self {
            Self::NoLogin => b"log in".to_vec(),
            Self::Command(name) => format!("run the '{name}' command").into_bytes(),
            Self::Key(key) => [b"access the '", &key[..], b"' key"].concat(),
            Self::Channel(channel) => [b"access the '", &channel[..], b"' channel"].concat(),
            Self::Database(db) => format!("access database {db}").into_bytes(),
        };
        [format!("User {user} has no permissions to ").into_bytes(), what].concat()
    }
}
