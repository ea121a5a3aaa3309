//! Counts claims, sessions and kept replies by user, and finds claims by their permits.
//!
//! The counts are derived from the database of locks, and are rebuilt after a snapshot is
//! installed. They decide results (T2, T4), so a step that is undone takes them back too.

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::log::entry::User;

use crate::keyspace::by_user::ByUser;
use crate::keyspace::state::State;

#[derive(Debug, Default, PartialEq)]
pub struct LockHoldings {
    /// Lock requests and marks.
    pub(crate) claims: ByUser,
    /// Those of the claims that are not granted.
    pub(crate) queued: ByUser,
    pub(crate) sessions: ByUser,
    kept_bytes: ByUser,
    /// By the number of the session.
    kept: BTreeMap<u64, KeptReplies>,
    /// Tenant, time of the oldest reply, and number of each of those sessions.
    kept_by_age: BTreeSet<(User, u64, u64)>,
    permits: BTreeSet<PermitClaim>,
}

/// A claim for a permit of a semaphore, at one of its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PermitClaim {
    pub name_hash: u64,
    pub permits: u32,
    /// Its number until it is granted.
    pub waiting: Option<u64>,
    pub number: u64,
}

/// The replies that one session keeps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct KeptReplies {
    pub user: User,
    /// The log time of the oldest one.
    pub oldest_ms: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum HoldingChange {
    Claims(User, i64),
    Queued(User, i64),
    Sessions(User, i64),
    /// What the session with this number keeps from now on.
    Kept(u64, Option<KeptReplies>),
    /// Whether there is such a claim from now on.
    Permit(PermitClaim, bool),
}

impl LockHoldings {
    /// Returns the change that takes it back.
    #[inline(always)]
    pub(crate) fn apply(&mut self, change: HoldingChange) -> HoldingChange {
        match change {
            HoldingChange::Claims(user, difference) => {
                self.claims.change(user, difference);
                HoldingChange::Claims(user, -difference)
            }
            HoldingChange::Queued(user, difference) => {
                self.queued.change(user, difference);
                HoldingChange::Queued(user, -difference)
            }
            HoldingChange::Sessions(user, difference) => {
                self.sessions.change(user, difference);
                HoldingChange::Sessions(user, -difference)
            }
            HoldingChange::Kept(id, new) => HoldingChange::Kept(id, self.replace_kept(id, new)),
            HoldingChange::Permit(claim, exists) => {
                HoldingChange::Permit(claim, self.replace_permit(claim, exists))
            }
        }
    }

    #[inline(never)]
    fn replace_permit(&mut self, claim: PermitClaim, exists: bool) -> bool {
        if exists { !self.permits.insert(claim) } else { self.permits.remove(&claim) }
    }

    fn replace_kept(&mut self, id: u64, new: Option<KeptReplies>) -> Option<KeptReplies> {
        let old = self.kept.remove(&id);
        if let Some(old) = old {
            self.kept_bytes.change(old.user, -old.bytes.cast_signed());
            self.kept_by_age.remove(&(old.user.tenant(), old.oldest_ms, id));
        }
        if let Some(new) = new {
            self.kept_bytes.change(new.user, new.bytes.cast_signed());
            self.kept_by_age.insert((new.user.tenant(), new.oldest_ms, id));
            self.kept.insert(id, new);
        }
        old
    }

    /// Of the claims at a name with so many permits, a granted one, or else the oldest.
    pub(crate) fn first_with(&self, name_hash: u64, permits: u32) -> Option<PermitClaim> {
        let least = PermitClaim { name_hash, permits, waiting: None, number: 0 };
        let first = self.permits.range(least..).next().copied();
        first.filter(|it| (it.name_hash, it.permits) == (name_hash, permits))
    }

    pub(crate) fn kept(&self, id: u64) -> Option<KeptReplies> {
        self.kept.get(&id).copied()
    }

    /// The session with the oldest reply of the user who keeps most.
    pub(crate) fn first_to_drop(&self) -> Option<u64> {
        let (user, _) = self.kept_bytes.largest()?;
        self.kept_by_age.range((user, 0, 0)..).next().map(|(.., id)| *id)
    }

    /// The sessions of `user` that keep replies, by the age of their oldest one.
    pub(crate) fn keeping_sessions(&self, user: User) -> impl Iterator<Item = u64> {
        self.kept_by_age.range((user, 0, 0)..=(user, u64::MAX, u64::MAX)).map(|(.., id)| *id)
    }

    /// Whether `user` has any lock request or session.
    pub fn has_any(&self, user: User) -> bool {
        self.claims.of(user) + self.sessions.of(user) > 0
    }

    /// Whether `user` has more than half of all claims and sessions.
    pub(crate) fn has_most(&self, user: User) -> bool {
        let Self { claims, sessions, .. } = self;
        2 * (claims.of(user) + sessions.of(user)) > claims.total() + sessions.total()
    }
}

impl State {
    #[inline(always)]
    pub(crate) fn change_lock_holdings(&mut self, change: HoldingChange) {
        let reverse = self.lock_holdings.apply(change);
        if let Some(undo) = &mut self.undo {
            undo.lock_holdings.push(reverse);
        }
    }
}
