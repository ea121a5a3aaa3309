//! What a batch has done to locks, for the history and the metrics of its node.
//!
//! None of it is part of the state, and to describe it counts as no work (H1).

use std::ops::Range;

use warlock_data::log::entry::User;

/// One thing that has happened to a lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LockChange {
    /// A request got its native locks.
    Granted {
        /// Its fencing token.
        token: u64,
        /// Who made it.
        user: User,
        /// For how long it has waited, unless the locks were free.
        waited_ms: Option<u64>,
    },
    /// A request holds its native locks no more.
    Ended(EndedHold),
    /// `LOCK.FORCE` begins. Its holders end after this, possibly in later batches.
    Forcing(Box<Forcing>),
    /// A queue of etcd clients has changed.
    Etcd(Box<EtcdMove>),
}

/// How a hold has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum HoldEnd {
    /// Its holder gave it back.
    #[default]
    Released,
    /// Its own time to live ran out.
    Expired,
    /// Its session or lease ran out.
    SessionExpired,
    /// Its session was closed, or its lease revoked.
    SessionClosed,
    /// Somebody took it from its holder.
    Forced,
    /// The grant outlasted the longest hold of its request.
    Overdue,
}

/// A grant of native locks that has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndedHold {
    /// Its fencing token.
    pub token: u64,
    /// Who has requested it.
    pub user: User,
    /// The log time of the grant.
    pub since_ms: u64,
    /// How it has ended.
    pub end: HoldEnd,
    /// The log time of the last renewal of a session that has expired, if that is known.
    pub renewed_ms: Option<u64>,
    /// Where the [words](push_word) of the batch have its owner, and then its names.
    pub words: Range<usize>,
    /// The text that its holder has given with the release or with `SESSION.CLOSE`, if any.
    pub reason: Box<[u8]>,
}

/// A call of `LOCK.FORCE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Forcing {
    /// The lock that it names.
    pub name: Vec<u8>,
    /// Its user.
    pub by: User,
    /// Its reason.
    pub reason: Vec<u8>,
}

/// A change among the holders and waiters of etcd's recipe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EtcdMove {
    /// The key of a contender was created, or has another value.
    Joined(EtcdContender),
    /// The key of a contender is gone.
    Left {
        /// Where it stood.
        place: EtcdPlace,
        /// The cause of the end. It is never `Expired`, `Forced` or `Overdue`.
        end: HoldEnd,
        /// The user of the step.
        by: User,
        /// As for an [`EndedHold`].
        renewed_ms: Option<u64>,
        /// The reason, if `LOCK.FORCE` has ended its lease.
        forced_for: Option<Box<[u8]>>,
    },
    /// The revision of the moves before this is complete.
    Settled,
    /// An import has added contenders.
    Imported,
}

/// Where a contender stands. The first of a name holds the lock.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EtcdPlace {
    /// The name of the lock or election.
    pub name: Vec<u8>,
    /// The revision that has created its key.
    pub created: i64,
    /// The name, a slash, and the lease.
    pub key: Vec<u8>,
}

/// A holder or a waiter of etcd's recipe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EtcdContender {
    /// Where it stands.
    pub place: EtcdPlace,
    /// Whose it is.
    pub user: User,
    /// Its lease, user, address and candidate, for people.
    pub owner: String,
}

impl HoldEnd {
    /// All of them. A record on disk has the place in this list.
    pub const ALL: [Self; 6] = [
        Self::Released,
        Self::Expired,
        Self::SessionExpired,
        Self::SessionClosed,
        Self::Forced,
        Self::Overdue,
    ];

    /// Its name in the history and the metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::Expired => "expired",
            Self::SessionExpired => "session-expired",
            Self::SessionClosed => "session-closed",
            Self::Forced => "forced",
            Self::Overdue => "overdue",
        }
    }

    /// The word that subscribers and watchers are told.
    pub(crate) const fn event(self) -> &'static str {
        match self {
            Self::Released | Self::SessionClosed => "released",
            Self::Expired | Self::SessionExpired | Self::Overdue => "expired",
            Self::Forced => "forced",
        }
    }
}

/// Appends two bytes of length, and at most 64 KiB of a word.
#[inline]
pub fn push_word(words: &mut Vec<u8>, word: &[u8]) {
    let length = u16::try_from(word.len()).unwrap_or(u16::MAX);
    words.extend_from_slice(&length.to_le_bytes());
    words.extend_from_slice(&word[..length.into()]);
}

/// Removes the first of such words, and returns it.
#[inline]
pub fn take_word<'a>(words: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = words.split_first_chunk()?;
    let word;
    (word, *words) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
    Some(word)
}
