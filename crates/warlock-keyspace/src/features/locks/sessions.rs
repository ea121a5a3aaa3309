//! Sessions: one TTL for everything that a process holds.
//!
//! A key of a session has a deadline that never arrives and that encodes the session's number. The
//! key therefore stays in the session or leaves it exactly as it would keep or lose a TTL, and the
//! index of deadlines finds it wherever it is moved.

use warlock_data::base::deadline::{Deadline, MICROSECONDS};
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{DATABASES, DISSOLVING_WORK_MAX, EXPIRED_PER_BATCH, LOCKS};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::records::{number_of, numbered};
use super::{Claim, Index, Locks, RELEASED};
use crate::features::etcd::leases;
use crate::features::shadows;
use crate::keyspace::lock_holdings::HoldingChange;
use crate::keyspace::notification::Notification;
use crate::keyspace::pending::{Area, Name};
use crate::keyspace::stats::Deadlines;

#[derive(Debug, SchemaRead, SchemaWrite)]
pub struct Session {
    /// For people.
    pub name: Vec<u8>,
    /// 0 once it is closed.
    pub ttl_ms: u64,
    /// The log times at which it began, and at which it ends unless it is renewed.
    pub since_ms: u64,
    pub deadline_ms: u64,
    /// Who opened it. It is stored [behind the record](super::users).
    #[wincode(skip(default_val = User::ANONYMOUS))]
    pub user: User,
}

impl Locks<'_, '_> {
    /// Begins a session; returns its number.
    pub fn open(&mut self, name: &[u8], ttl_ms: u64, user: User) -> Outcome<u64> {
        let (id, since_ms) = (self.next_number()?, self.scope.moment.log_ms());
        self.count(HoldingChange::Sessions(user, 1));
        let session = Session { name: name.to_vec(), ttl_ms, since_ms, deadline_ms: 0, user };
        self.index(Index::Sessions, id, true)?;
        self.renew(id, session).map(|()| id)
    }

    /// Has a session last for its whole time to live from now.
    pub fn renew(&mut self, id: u64, mut session: Session) -> Outcome {
        session.deadline_ms = self.scope.moment.log_ms() + session.ttl_ms;
        self.put_with_user(&numbered(SESSION, id), &session, session.user);
        self.schedule(&numbered(SESSION, id), Some(session.deadline_ms))
    }

    /// Takes a session apart, as far as `most` keys and claims and the time go. Its keys go first:
    /// who gets one of its locks finds none of them. Returns whether nothing is left.
    pub fn dissolve(&mut self, id: u64, mut word: &'static str, most: &mut usize) -> Outcome<bool> {
        let (key, sweeps) = (numbered(SESSION, id), self.has(Feature::LockSweeps));
        let session = self.session_record(id)?;
        let user = session.as_ref().map(|session| session.user);
        if let Some(mut session) = session {
            if session.ttl_ms == 0 || (word == RELEASED && sweeps) {
                (session.ttl_ms, word) = (0, RELEASED);
            }
            // None of its claims is granted from here on.
            session.deadline_ms = 0;
            self.put_with_user(&key, &session, session.user);
            self.work += KEY_WORK * leases::end(self.scope, id, &session.name)?;
        }
        let key_work = if sweeps { KEY_WORK } else { 0 };
        if self.scope.shared.redis.is_some() {
            let mark = Deadline::of_session(id);
            let next = |deadlines: &Deadlines| Some((mark, deadlines.any_at(mark)?));
            if sweeps {
                *most = EXPIRED_PER_BATCH.min(*most);
            }
            let removed = shadows::expire(self.scope, *most, next, |deadline| deadline == mark);
            *most -= removed;
            self.work += key_work * removed as u64;
        }
        while *most > 0 && self.has_time(DISSOLVING_WORK_MAX) {
            if self.remove_key(id) {
                self.work += key_work;
            } else {
                let Some(&number) = self.claims_of(id, 1)?.first() else {
                    self.scope.remove(self.scope.key(&key));
                    if let Some(user) = user {
                        self.count(HoldingChange::Sessions(user, -1));
                    }
                    self.index(Index::Sessions, id, false)?;
                    self.forget_calls(id)?;
                    self.finish_sweep(id)?;
                    return self.schedule(&key, None).map(|()| true);
                };
                match self.claim(number)?.filter(|_| !mutant!(LocksOutliveSession)) {
                    Some(claim) => self.end(number, &claim, word)?,
                    None => self.rank(&numbered(BELONGINGS, id), &number.to_be_bytes(), None)?,
                }
            }
            self.scope.budget.charge(1);
            *most -= 1;
        }
        // It stays due, but behind all else that is: one large session is to hold up no other.
        let now_ms = if mutant!(LargeSessionFirst) { 0 } else { self.scope.moment.log_ms() };
        let over_ms = self.reprieve()?.map_or(u64::MAX, |it| it.at_us / MICROSECONDS);
        self.schedule(&key, Some(now_ms.saturating_sub(1).min(over_ms))).map(|()| false)
    }

    /// The session with this number, unless it is over.
    pub fn session(&mut self, id: u64) -> Outcome<Option<Session>> {
        let Some(session) = self.session_record(id)? else { return Ok(None) };
        Ok(self.lasts_until(session.deadline_ms)?.then_some(session))
    }

    /// The numbers of all sessions, also of those that are over and not removed yet.
    pub fn sessions(&mut self) -> Outcome<Vec<u64>> {
        let keys = self.keys_of(SESSION)?.into_iter();
        Ok(keys.filter_map(|key| key.try_into().ok()).map(u64::from_be_bytes).collect())
    }

    /// The numbers of the first claims of a session.
    pub fn claims_of(&mut self, id: u64, most: usize) -> Outcome<Vec<u64>> {
        let numbers = self.ranking(&numbered(BELONGINGS, id), |claims| {
            Some(claims.iter_from(0).take(most).map(|(_, score)| number_of(score)).collect())
        });
        Ok(numbers?.unwrap_or_default())
    }

    /// How many claims a session has.
    pub fn claim_count(&mut self, id: u64) -> Outcome<u64> {
        Ok(self.ranking(&numbered(BELONGINGS, id), |claims| Some(claims.len()))?.unwrap_or(0))
    }

    pub fn session_record(&mut self, id: u64) -> Outcome<Option<Session>> {
        if let Some(outlook) = self.scope.outlook {
            outlook.depend_on(Name::Session(id));
        }
        let found = self.get_with_user::<Session>(&numbered(SESSION, id))?;
        if let Some((outlook, (session, _))) = self.scope.outlook.zip(found.as_ref())
            && leases::id_in(&session.name).is_some()
        {
            outlook.depend_on_area(Area::Etcd);
        }
        Ok(found.map(|(session, user)| Session { user, ..session }))
    }

    /// Has the session of a claim know of it under this number, or no more.
    pub(super) fn belong(&mut self, claim: &Claim, number: u64, does: bool) -> Outcome {
        let Some(id) = claim.session else { return Ok(()) };
        self.rank(&numbered(BELONGINGS, id), &number.to_be_bytes(), does.then_some(number as f64))
    }

    /// Removes a key of a session; returns whether there was one.
    fn remove_key(&mut self, id: u64) -> bool {
        let (mark, stats) = (Deadline::of_session(id), &self.scope.state().stats.databases);
        let found = (0..DATABASES).find_map(|it| Some((it, stats[it].deadlines.any_at(mark)?)));
        let Some((table, hash)) = found else { return false };
        self.scope.select_table(table);
        let key = self.scope.editor().key_with_hash(hash, &|item| item.deadline() == Some(mark));
        let key = key.expect("the index has the deadlines of the keys");
        self.scope.remove_as(self.scope.key(&key), Notification::EXPIRED);
        self.scope.select(LOCKS);
        true
    }
}

/// Kinds of items.
pub const SESSION: u8 = b'S';
const BELONGINGS: u8 = b'B';

/// What it costs to remove a key.
const KEY_WORK: u64 = 6;

pub const NO_SESSION: &str =
    "NOSESSION the session is over, or never was: what it held is gone. Open a new one";
