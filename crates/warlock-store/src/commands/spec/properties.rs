//! What a row says about its command, so that other code need not know the command's name.

use super::{CommandSpec, Flag};

/// A fact about a command that needs no further detail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Property {
    /// It may bring a value of any size to a key at no cost.
    MovesValue,
    /// It copies its first key to its second, in the database after the option `DB`.
    Copies,
    /// Its keys are at place 3, or follow the option `KEYS`.
    Migrates,
    /// The audit trail records it, with its client's address.
    Audited,
    /// It learns its cost only when it has paid it.
    CostsUnknown,
    /// It accesses only the keys that it names, although its group is no data type.
    ConfinedToKeys,
    /// Its reply depends on every key of the database.
    CountsKeys,
    /// It sorts, and its patterns may name any key.
    Sorts,
    /// The time that it takes or replies is in milliseconds, not seconds.
    InMilliseconds,
    /// The time that it takes or replies is a date, not a duration.
    Dated,
    /// It changes consumer groups, and no entry of a stream.
    ChangesOnlyGroups,
    /// It reads streams for a consumer group.
    ReadsInGroup,
    /// It claims the entries that have been idle for the time at place 4.
    ClaimsIdle,
    /// It replies null exactly if its key is absent.
    NullIsMiss,
    /// If it replies the old value, a null does not mean that it has changed nothing.
    NullIsOldValue,
    /// If it replies 0, it has changed nothing.
    ZeroIsUnchanged,
    /// Backing Redis servers with equal data may give different replies.
    RepliesDiffer,
    /// It looks at no key, although its group may.
    IgnoresKeys,
    /// It changes what it chooses at random.
    WritesAtRandom,
    /// It gives the fields of a hash deadlines.
    ExpiresFields,
    /// It replies the deadline of a key.
    ReadsDeadline,
    /// A time stands between its key and its value.
    TimeBeforeValue,
    /// It begins a transaction.
    BeginsTransaction,
    /// It executes the queued commands.
    ExecutesTransaction,
    /// It watches keys for the next transaction.
    Watches,
    /// It only closes its connection, so every client may send it at any time.
    Quits,
    /// It does not use up a preceding `CLIENT CACHING`.
    KeepsCaching,
    /// The command opens the stream of a session on its connection.
    OpensStream,
    /// Every user may run the command, whatever its rules are.
    NeedsNoRight,
}

/// What a command does to whole databases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Flush {
    /// It empties the selected database.
    Selected,
    /// It empties all databases.
    All,
    /// It exchanges two databases.
    Swap,
}

/// What a command lists, in several steps if there is much of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Listed {
    /// Keys of the selected database.
    Keys(KeyList),
    /// The fields or members of one value, whose type is the group of the command.
    Fields,
    /// Locks or sessions.
    Locks(LockList),
}

/// Which keys a command lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyList {
    /// All that match a pattern.
    Matching,
    /// Those after a cursor.
    Page,
    /// A random one.
    Any,
    /// Those with a prefix, in order.
    Prefix,
    /// Those between two bounds, in order.
    Range,
}

/// What a command lists of locks and sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LockList {
    /// The names of locks.
    Names,
    /// The ids of sessions.
    Sessions,
    /// The claims of one session.
    Claims,
}

/// Which lock or session a command addresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LockTarget {
    /// It asks for the lock that it names first, and for those after `ALSO`.
    Claim,
    /// Its first argument is a lock.
    Lock,
    /// It opens a session.
    NewSession,
    /// It changes the session that it names first.
    Session,
    /// It ends that session, and deletes its keys.
    EndingSession,
    /// It changes an etcd lease, whose session it does not name.
    Lease,
}

/// How a command may take a lock that is an ordinary key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyLock {
    /// It sets a key only if that is absent.
    Always,
    /// With the option `NX` or `SESSION`.
    ByOption,
    /// With the option `NX`, for several keys.
    Several,
}

/// How a command names the script that it runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScriptName {
    Source,
    Sha,
    Function,
}

/// The options with which a command names a key for its result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StoreOption {
    /// `STORE`.
    Sort,
    /// `STORE` or `STOREDIST`, from this place on.
    Radius(u8),
}

/// How much a write may add to the data, beyond the length of its request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Growth {
    None,
    /// The overhead of one item.
    Item,
    Unbounded,
}

/// Which keys of a command count as hits or misses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Counted {
    Nothing,
    /// Its one key, which is the first that it looks up.
    First,
    /// Every argument, each of which it looks up once.
    Arguments,
    /// The keys that it names.
    Named,
    /// The same twice, as Redis does.
    NamedTwice,
    /// The same if it replies the old value.
    Returned,
    /// The keys that it names and does not change.
    Sources,
}

/// How a reply in RESP2 differs from that in RESP3, beyond the types of its values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Resp2 {
    Same,
    /// A null is an array.
    NullArrays,
    /// The same if the request has more than so many words.
    NullArraysBeyond(u8),
    /// Only a null at the very end is an array.
    LastNullArray,
    /// A map is an array of pairs, and a null is an array.
    Streams,
    /// An array of pairs is flat.
    FlatPairs,
}

impl CommandSpec {
    /// Whether its row declares the property. A wrapper does not have those of its command.
    #[must_use]
    #[inline(always)]
    pub const fn has(&self, property: Property) -> bool {
        self.properties & (1 << property as u32) != 0
    }

    /// Whether it empties or exchanges whole databases.
    #[must_use]
    #[inline]
    pub const fn is_flush(&self) -> bool {
        self.routing.flush.is_some()
    }

    /// Whether it has [`Property::MovesValue`], or may wrap a command that has.
    #[must_use]
    #[inline]
    pub const fn moves_value(&self) -> bool {
        self.wrapper.is_some() || self.has(Property::MovesValue)
    }

    /// Whether it may need a [`Listing`](crate::Listing). In the log it would delay other commands.
    #[must_use]
    #[inline]
    pub const fn is_listing(&self) -> bool {
        self.routing.listed.is_some()
    }

    /// Whether it lists the fields or members of one value.
    #[must_use]
    #[inline]
    pub const fn lists_fields(&self) -> bool {
        matches!(self.routing.listed, Some(Listed::Fields))
    }

    pub(crate) const fn lists_keys(&self) -> bool {
        matches!(self.routing.listed, Some(Listed::Keys(_)))
    }

    pub(crate) const fn lists_locks(&self) -> bool {
        matches!(self.routing.listed, Some(Listed::Locks(_)))
    }

    /// Whether its first argument is a lock.
    pub(crate) const fn names_lock(&self) -> bool {
        matches!(self.routing.target, Some(LockTarget::Claim | LockTarget::Lock))
    }

    /// Whether it is `EVAL`, `FCALL`, or one of their variants.
    #[must_use]
    #[inline]
    pub const fn runs_script(&self) -> bool {
        self.routing.script.is_some()
    }

    /// How it names its script, unless it runs none or is a read-only variant.
    pub(crate) fn writing_script(&self) -> Option<ScriptName> {
        self.routing.script.filter(|_| !self.has_flag(Flag::ReadOnly))
    }
}
