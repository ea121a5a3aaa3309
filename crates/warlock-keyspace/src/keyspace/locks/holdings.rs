//! Counts claims, sessions and kept replies by user.
//!
//! The counts are derived from the database of locks, and are rebuilt after a snapshot is
//! installed. They decide results (T2, T4), so a step that is undone takes them back too.

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::log::entry::User;

use crate::keyspace::by_user::ByUser;
use crate::keyspace::state::State;

#[derive(Debug, Default, PartialEq)]
pub struct LockHoldings {
    pub(crate) claims: ByUser,
    /// Those of the claims that are not granted.
    pub(crate) queued: ByUser,
    pub(crate) sessions: ByUser,
    kept_bytes: ByUser,
    /// By the number of the session.
    kept: BTreeMap<u64, KeptReplies>,
    /// Tenant, time of the oldest reply, and number of each of those sessions.
    kept_by_age: BTreeSet<(User, u64, u64)>,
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
        }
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

    pub(crate) fn kept(&self, id: u64) -> Option<KeptReplies> {
        self.kept.get(&id).copied()
    }

    /// The session with the oldest reply of the user who keeps most.
    pub(crate) fn first_to_drop(&self) -> Option<u64> {
        let (user, _) = self.kept_bytes.largest()?;
        self.kept_by_age.range((user, 0, 0)..).next().map(|(.., id)| *id)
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
