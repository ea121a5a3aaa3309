//! What access control needs to know of a command, beyond its keys and categories.

use warlock_data::access::Rights;

/// What a command needs besides the keys in its row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Extra {
    None,
    /// Everybody may run it.
    Open,
    /// It writes its key, and reads it with the option `GET`.
    Set,
    /// It reads its key, and writes it with some options.
    Bitfield,
    Sort,
    /// From this place on, an option may name a key to store in.
    Radius(usize),
    /// Its options may name further locks, and a channel.
    Lock,
    /// It reads every key that has the word behind `PREFIX`.
    Feed,
    /// The ranges of an etcd transaction, or of the changes that are read.
    Etcd,
    Publish,
    Subscribe {
        is_pattern: bool,
    },
    /// The word at this place is a database.
    Database(usize),
    Copy,
    Swap,
    /// It reaches any key of the selected database (A5).
    AllKeys(Rights),
    /// It reaches any key of any database (A5).
    AllDatabases(Rights),
    Backup,
    /// It reads and deletes its key, or the keys behind the option `KEYS`.
    Migrate,
    /// It hands out or replaces identities or keys, except with these verbs.
    Identities(&'static [&'static str]),
}
