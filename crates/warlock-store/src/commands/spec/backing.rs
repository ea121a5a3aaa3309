//! How a command is treated if a backing Redis holds the keys. `commands::proxy` acts on this.

/// The treatment of one command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backing {
    pub(crate) rewrite: Rewrite,
    pub(crate) answer: Answer,
    pub(crate) change_sign: ChangeSign,
    pub(crate) name_range: Option<NameRange>,
}

/// What has to change in a request, so that all servers do the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rewrite {
    None,
    /// Options after the value give a time or a session.
    SetOptions,
    /// Options after the key give a time.
    TimeOptions,
    /// Options after the counted pairs give a time.
    TimeOptionsAfterPairs,
    /// A time precedes the value.
    TimeAndValue,
    /// A time and conditions follow the key.
    Expiry,
    /// The second argument is a database.
    Database,
    /// The option `DB` names a database.
    DatabaseOption,
    /// A time and a `DUMP` payload follow the key.
    Payload,
    /// It has to ask for the exact deadline.
    DeadlineQuery,
    /// The server must not cache what it counts.
    CachedCount,
    /// The fields are needed to order the values.
    HashValues,
    /// The choice must be among the keys that the user may see.
    RandomKey,
    /// The word at this place is a cursor.
    Cursor(u8),
    /// It may trim roughly, and leave the id to the clock.
    StreamEntry,
    /// It may trim roughly.
    StreamTrim,
    /// It may have the option `BLOCK`.
    StreamRead,
    /// It waits at its keys, and ends with a timeout.
    Pop,
    /// It waits at its first key, and ends with a timeout.
    MovingPop,
    /// It begins with a timeout, and waits at its counted keys.
    CountedPop,
    /// A negative count may ask for a reply of any length.
    SampleSize,
}

/// What the server answers, if the client cannot get that as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    Verbatim,
    /// A cursor, and keys or fields.
    Page,
    /// The keys of which one is to be drawn, if the request was rewritten.
    KeysToDraw,
    /// Keys in any order.
    Keys,
    /// Strings in any order.
    Members,
    /// Pairs in any order.
    Pairs,
    /// The same, of which the client gets the values.
    ValuesOfPairs,
}

/// What shows that a write has changed a watched key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChangeSign {
    /// The server's count of changes rises.
    Count,
    /// The key exists and the command succeeds.
    Success,
    /// The length of the stream changes. The count also includes changes to groups.
    StreamLength,
    /// The key is new.
    Creation,
    /// Nothing: it spoils no watch.
    Never,
    /// For its target: that lacked the member.
    NewMember,
    /// The reply begins with the key.
    NamedInReply,
}

/// When a command looks for a range of names in a sorted set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NameRange {
    /// Always, in its first key.
    Always,
    /// With the option `BYLEX`, in the key at this place.
    ByOption(u8),
}

impl Backing {
    /// The treatment of a command whose row says nothing else.
    pub(super) const PLAIN: Self = Self {
        rewrite: Rewrite::None,
        answer: Answer::Verbatim,
        change_sign: ChangeSign::Count,
        name_range: None,
    };
}
