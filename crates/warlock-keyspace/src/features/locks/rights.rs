//! Ties claims and sessions to the user who made them (A6).

use std::sync::Arc;

use warlock_data::access::Account;
use warlock_data::base::deadline::Deadline;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{DATABASES, LOCKS};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::value::item::Item;
use warlock_resp::mutant;

use super::{Claim, Locks, Session};
use crate::features::etcd::leases;

pub struct Rights<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn rights(&mut self) -> Rights<'_, 'a> {
        Rights { locks: self.lend() }
    }
}

impl Rights<'_, '_> {
    /// Refuses a write to the claim of another user.
    pub fn require_own_claim(&self, claim: &Claim) -> Outcome {
        if self.may_act_for(claim.user) { Ok(()) } else { Err(FOREIGN_CLAIM) }
    }

    /// The session with this number for a write, unless it is over. Refuses that of another user.
    /// One of user 0 has no owner, so the user must be allowed to write all that it holds.
    pub fn own_session(&mut self, id: u64) -> Outcome<Option<Session>> {
        let Some(session) = self.locks.sessions().get(id)? else { return Ok(None) };
        if !self.may_act_for(session.user) {
            return Err(FOREIGN_SESSION);
        }
        let is_shared = session.user == User::ANONYMOUS && self.locks.user() != User::ANONYMOUS;
        if is_shared && self.locks.has(Feature::HoldingRights) {
            let access = Arc::clone(&self.locks.scope.state().access);
            let account = access.users.acting(self.locks.user()).map_err(|_| FOREIGN_HOLDINGS)?;
            let may_end = account.has_all_keys()
                || (self.may_write_holdings(account, id)?
                    && leases::may_end(self.locks.scope, (id, &session.name), account)?);
            if !may_end {
                return Err(FOREIGN_HOLDINGS);
            }
        }
        Ok(Some(session))
    }

    /// As [`Self::own_session`], for a write that ends the session. Users may have taken locks in a
    /// session of user 0, so user 0 needs the right to these.
    pub fn own_session_to_end(&mut self, id: u64) -> Outcome<Option<Session>> {
        let Some(session) = self.own_session(id)? else { return Ok(None) };
        let is_anonymous = session.user == User::ANONYMOUS && self.locks.user() == User::ANONYMOUS;
        if is_anonymous && self.locks.has(Feature::WholeClaimRights) {
            let access = Arc::clone(&self.locks.scope.state().access);
            if let Ok(account) = access.users.acting(User::ANONYMOUS)
                && !account.has_all_keys()
                && !self.may_write_claims(account, id)?
            {
                return Err(FOREIGN_HOLDINGS);
            }
        }
        Ok(Some(session))
    }

    /// Whether the user of the step made the claim. User 0 also acts for `default`.
    pub fn has_made(&self, claim: &Claim) -> bool {
        claim.user == self.locks.user()
            || (claim.user, self.locks.user()) == (User::DEFAULT, User::ANONYMOUS)
    }

    fn may_write_claims(&mut self, account: &Account, id: u64) -> Outcome<bool> {
        let skips_own = self.locks.has(Feature::WholeClaimRights);
        for number in self.locks.sessions().claims_of(id, usize::MAX)? {
            let claim =
                self.locks.claims().get(number)?.filter(|it| !(skips_own && self.has_made(it)));
            if claim.is_some_and(|it| !it.names.iter().all(|name| account.may_write_lock(name))) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether an account may write all native locks and Redis keys of a session.
    pub fn may_write_holdings(&mut self, account: &Account, id: u64) -> Outcome<bool> {
        if !self.may_write_claims(account, id)? {
            return Ok(false);
        }
        let (mark, mut may_write) = (Deadline::of_session(id), true);
        for table in 0..DATABASES {
            let hashes = Vec::from_iter(
                self.locks.scope.state().stats.databases[table].deadlines.all_at(mark),
            );
            self.locks.scope.budget.charge(hashes.len() as u64);
            self.locks.scope.select_table(table);
            let db = u8::try_from(self.locks.scope.db).unwrap_or(u8::MAX);
            let is_foreign = |item: &Item| {
                item.deadline() == Some(mark) && !account.may_write_key(db, item.key())
            };
            may_write = may_write
                && hashes.iter().all(|hash| {
                    self.locks.scope.editor().key_with_hash(*hash, &is_foreign).is_none()
                });
        }
        self.locks.scope.select(LOCKS);
        Ok(may_write)
    }

    /// User 0 acts as `default`, whose password may have been removed since it took a lock.
    fn may_act_for(&self, maker: User) -> bool {
        let user =
            if self.locks.user() == User::ANONYMOUS { User::DEFAULT } else { self.locks.user() };
        maker == User::ANONYMOUS || maker == user || mutant!(AnyUserReleases)
    }
}

const FOREIGN_CLAIM: CommandError = CommandError::refused(
    "NOPERM this token or owner belongs to another user: log in as that user, or take the lock \
     with an owner of your own",
);
const FOREIGN_HOLDINGS: CommandError = CommandError::refused(
    "NOPERM this session holds a lock or a key that this user may not write: log in as a user who \
     may write all of them",
);
pub const FOREIGN_SESSION: CommandError = CommandError::refused(
    "NOPERM this session belongs to another user: log in as that user, or open a session of your \
     own",
);
