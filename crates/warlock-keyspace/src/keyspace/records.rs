//! The kinds of records in the hidden databases.
//!
//! Debug builds assert that every stored item [is listed](is_listed) here, and the lifecycle test
//! requires each kind in the snapshots of its cluster. A new kind of state therefore fails its own
//! tests until it is listed, and then fails the lifecycle test until it is generated.

use warlock_data::base::limits::{CLIENTS, DATABASES, LOCKS, PARTS};
use warlock_data::value::item::Item;

/// Which keys of a hidden database hold one kind of record.
#[derive(Clone, Copy, Debug)]
pub enum Keys {
    Named(&'static str),
    /// Those that begin with this byte.
    Tagged(u8),
    /// Those that begin with this text, which a name chosen by a client follows.
    Prefixed(&'static str),
    /// Those with a deadline whose name is not an upper-case word.
    Temporary,
}

pub const RECORDS: &[(usize, Keys, &str)] = &[
    (PARTS, Keys::Named("LIMIT"), "memory limit"),
    (PARTS, Keys::Named("RESERVE"), "reserve for locks"),
    (PARTS, Keys::Named("QUOTAS"), QUOTA_PREFIXES),
    (PARTS, Keys::Prefixed("quota:"), QUOTA),
    (PARTS, Keys::Named("SETTINGS"), SETTINGS),
    (PARTS, Keys::Named("VERSION"), "feature version"),
    (PARTS, Keys::Named("UNPINNING"), "pass over pinned keys"),
    (PARTS, Keys::Named("FEEDS"), FEEDS),
    (PARTS, Keys::Named(ETCD), ETCD_KEYS),
    (PARTS, Keys::Named(ETCD_ADDRESSES), "addresses of logins"),
    (PARTS, Keys::Named("ACCESS"), "users"),
    (PARTS, Keys::Named("REVOCATIONS"), "revoked certificates"),
    (PARTS, Keys::Named("DELETED-HOLDERS"), "names of deleted users who hold locks"),
    (PARTS, Keys::Named("PLACEMENT"), "holders and priorities"),
    (PARTS, Keys::Named("DECLARATIONS"), "edits and ports"),
    (PARTS, Keys::Prefixed("pass:"), "token or ticket"),
    (PARTS, Keys::Named("AUDITED"), "audit count"),
    (PARTS, Keys::Tagged(b'a'), "audit record"),
    (PARTS, Keys::Named("RESET"), "reset marker"),
    (PARTS, Keys::Named("SCRIPTS"), "scripts"),
    (PARTS, Keys::Named("EVALUATED"), "script ages"),
    (PARTS, Keys::Named("OWNERS"), "scripts of apps"),
    (PARTS, Keys::Named("LIBRARIES"), LIBRARIES),
    (PARTS, Keys::Named("FUNCTIONS"), "functions"),
    (PARTS, Keys::Named("ANSWERS"), REDIS_REPLIES),
    (PARTS, Keys::Named("SIZE"), REDIS_SIZE),
    (PARTS, Keys::Tagged(b'e'), "ended lock requests"),
    (PARTS, Keys::Prefixed(OBJECT_CLIENTS_PREFIX), OBJECT_CLIENTS),
    (PARTS, Keys::Prefixed(OBJECT_HISTORY_PREFIX), OBJECT_HISTORY),
    (PARTS, Keys::Temporary, "command part"),
    (CLIENTS, Keys::Tagged(b'E'), "client: postponed entry"),
    (CLIENTS, Keys::Tagged(b'H'), "client: hold of postponed entries"),
    (CLIENTS, Keys::Tagged(b'N'), "client: node"),
    (CLIENTS, Keys::Tagged(b'O'), "client: offer"),
    (CLIENTS, Keys::Tagged(b'P'), WAITER),
    (CLIENTS, Keys::Tagged(b'S'), SUBSCRIPTION),
    (CLIENTS, Keys::Tagged(b'W'), "client: watching"),
    (LOCKS, Keys::Tagged(b'C'), "lock counters"),
    (LOCKS, Keys::Tagged(b'D'), LOCK_DEADLINES),
    (LOCKS, Keys::Tagged(b'L'), LOCK_QUEUE),
    (LOCKS, Keys::Tagged(b'N'), "postponed lock queues"),
    (LOCKS, Keys::Tagged(b'Q'), "index of waiting claims"),
    (LOCKS, Keys::Tagged(b'I'), "index of sessions"),
    (LOCKS, Keys::Tagged(b'R'), LOCK_CLAIM),
    (LOCKS, Keys::Tagged(b'S'), SESSION),
    (LOCKS, Keys::Tagged(b'B'), "session claims"),
    (LOCKS, Keys::Tagged(b'O'), "serial of a session"),
    (LOCKS, Keys::Tagged(b'K'), "kept replies"),
    (LOCKS, Keys::Tagged(b'A'), "ages of kept replies"),
    (LOCKS, Keys::Tagged(b'U'), "bytes of kept replies"),
    (LOCKS, Keys::Tagged(b'M'), "mark of a lock"),
    (LOCKS, Keys::Tagged(b'E'), "index of marks"),
    (LOCKS, Keys::Tagged(b'F'), "forced locks"),
    (LOCKS, Keys::Tagged(b'T'), "reprieve of leases"),
    (LOCKS, Keys::Tagged(b'W'), "clients of a sweep"),
];

/// The name of the record that holds the key space of the etcd API. Its first tree has the keys.
pub const ETCD: &str = "ETCD";

pub(crate) const ETCD_KEYS: &str = "etcd keys";
pub(crate) const SETTINGS: &str = "settings";
pub const QUOTA_PREFIXES: &str = "prefixes of quotas";
pub const QUOTA: &str = "quota";
pub const FEEDS: &str = "feeds";
pub const OBJECT_CLIENTS: &str = "clients of a shared object";
pub const OBJECT_HISTORY: &str = "history of a shared object";
pub const LIBRARIES: &str = "function libraries";
pub const LOCK_CLAIM: &str = "lock claim";
pub const LOCK_DEADLINES: &str = "lock deadlines";
pub const LOCK_QUEUE: &str = "lock queue";
pub const SESSION: &str = "session";
pub const WAITER: &str = "client: blocked";
pub const SUBSCRIPTION: &str = "client: subscribed";
pub const REDIS_REPLIES: &str = "checksum of backing Redis replies";
pub const REDIS_SIZE: &str = "size of the backing Redis";

pub(crate) const ETCD_ADDRESSES: &str = "ADDRESSES";
pub(crate) const OBJECT_CLIENTS_PREFIX: &str = "object clients:";
pub(crate) const OBJECT_HISTORY_PREFIX: &str = "object history:";

/// Whether this item of table `db` is of a known kind.
pub fn is_listed(db: usize, item: &Item) -> bool {
    let has_its_trees = item.trees().len() <= item.kind().trees() || is_etcd(db, item);
    has_its_trees && (db < DATABASES || record(db, item).is_some())
}

pub fn is_etcd(db: usize, item: &Item) -> bool {
    db == PARTS && item.key() == ETCD.as_bytes()
}

pub fn record(db: usize, item: &Item) -> Option<&'static str> {
    let key = item.key();
    let matches = |keys| match keys {
        Keys::Named(name) => key == name.as_bytes(),
        Keys::Tagged(tag) => key.first() == Some(&tag),
        Keys::Prefixed(prefix) => key.starts_with(prefix.as_bytes()),
        Keys::Temporary => item.deadline().is_some() && !key.iter().all(u8::is_ascii_uppercase),
    };
    RECORDS.iter().find(|(table, keys, _)| *table == db && matches(*keys)).map(|(.., name)| *name)
}
