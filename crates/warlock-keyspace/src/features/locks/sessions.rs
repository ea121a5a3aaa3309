//! Sessions: one TTL for everything that a process holds.
//!
//! A key of a session has a deadline that never arrives and that encodes the session's number. The
//! key therefore stays in the session or leaves it exactly as it would keep or lose a TTL, and the
//! index of deadlines finds it wherever it is moved.

use warlock_data::base::error::Outcome;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use wincode::{SchemaRead, SchemaWrite};

use super::Locks;
use super::records::{Encoded, encoded_with_user, numbered, user_in};
use crate::features::etcd::leases;
use crate::keyspace::app_usage::Resource;
use crate::keyspace::locks::deadlines::Lease;
use crate::keyspace::locks::holdings::HoldingChange;
use crate::keyspace::pending::{Area, Name};

#[derive(Debug, SchemaRead, SchemaWrite)]
pub struct Session {
    /// For people.
    pub name: Vec<u8>,
    /// 0 once it is closed.
    pub ttl_ms: u64,
    /// The log time at which it began. Once it is being removed, that of its next turn.
    pub since_ms: u64,
    /// The log time at which it ends unless it is renewed. 0 once it is being removed.
    pub deadline_ms: u64,
    /// Who opened it. It is stored behind the record.
    #[wincode(skip(default_val = User::ANONYMOUS))]
    pub user: User,
}

impl Session {
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut session: Self = wincode::deserialize_from(&mut bytes).ok()?;
        session.user = user_in(bytes)?;
        Some(session)
    }

    /// The bytes that a session with this name counts in the quota of an app.
    pub(super) const fn accounted_bytes(name: &[u8]) -> u64 {
        SESSION_BYTES + name.len() as u64
    }

    /// The log time from which a batch removes it, or continues that.
    pub(super) const fn due_ms(&self) -> u64 {
        if self.deadline_ms == 0 { self.since_ms } else { self.deadline_ms }
    }

    fn encode(&self) -> Encoded {
        encoded_with_user(self, self.user)
    }

    /// The time to live, the bytes of the deadline and the user of an encoded session.
    fn lease_in(record: &mut [u8]) -> Option<(u64, &mut [u8; 8], User)> {
        let (name_length, rest) = record.split_first_chunk_mut()?;
        let rest = rest.get_mut(usize::try_from(u64::from_le_bytes(*name_length)).ok()?..)?;
        let ([ttl, _, deadline, user @ ..], []) = rest.as_chunks_mut() else { return None };
        Some((u64::from_le_bytes(*ttl), deadline, user_in(user.as_flattened())?))
    }
}

pub struct Sessions<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn sessions(&mut self) -> Sessions<'_, 'a> {
        Sessions { locks: self.lend() }
    }
}

impl Sessions<'_, '_> {
    /// The session with this number, unless it is over.
    pub fn get(&mut self, id: u64) -> Outcome<Option<Session>> {
        let Some(session) = self.record(id)? else { return Ok(None) };
        Ok(self.locks.deadlines().lasts_until(session.deadline_ms)?.then_some(session))
    }

    /// The same, also if it is over and not removed yet.
    pub fn record(&mut self, id: u64) -> Outcome<Option<Session>> {
        let outlook = self.locks.scope.outlook;
        outlook.inspect(|outlook| outlook.depend_on(Name::Session(id)));
        let found = self.locks.records().decode(&numbered(SESSION, id), Session::decode)?;
        if let Some((outlook, session)) = outlook.zip(found.as_ref())
            && leases::id_in(&session.name).is_some()
        {
            outlook.depend_on_area(Area::Etcd);
        }
        Ok(found)
    }

    /// The numbers of all sessions, also of those that are over and not removed yet.
    pub fn all(&mut self) -> Outcome<Vec<u64>> {
        self.locks.records().numbers_of(SESSION)
    }

    /// The first of those numbers from `from` on. Feature version 1 has no index of them.
    pub fn listed(&mut self, from: u64, most: usize) -> Outcome<Vec<u64>> {
        self.locks.records().listed(&[INDEX], from, most)
    }

    /// The numbers of the first claims of a session.
    pub fn claims_of(&mut self, id: u64, most: usize) -> Outcome<Vec<u64>> {
        self.locks.records().listed(&numbered(BELONGINGS, id), 0, most)
    }

    /// How many claims a session has.
    pub fn claim_count(&mut self, id: u64) -> Outcome<u64> {
        self.locks.records().count(&numbered(BELONGINGS, id))
    }

    /// Begins a session; returns its number.
    pub fn open(&mut self, name: &[u8], ttl_ms: u64, user: User) -> Outcome<u64> {
        let (state, bytes) = (self.locks.scope.state_mut(), Session::accounted_bytes(name));
        state.admit_app(user, || bytes)?;
        state.charge_app(user, Resource::Sessions, || bytes.cast_signed());
        let (id, since_ms) = (self.locks.counters().next_number(), self.now_ms());
        self.locks.scope.state_mut().change_lock_holdings(HoldingChange::Sessions(user, 1));
        self.index(id, true)?;
        let (name, deadline_ms) = (name.to_vec(), since_ms + ttl_ms);
        self.put(id, None, &Session { name, ttl_ms, since_ms, deadline_ms, user }).map(|()| id)
    }

    /// Has a stored session last for its whole time to live from now.
    pub fn renew(&mut self, id: u64, mut session: Session) -> Outcome {
        let old_ms = session.due_ms();
        session.deadline_ms = self.now_ms() + session.ttl_ms;
        self.put(id, Some(old_ms), &session)
    }

    /// The same for the user of the step. Returns `false` if the session is over.
    pub fn renew_own(&mut self, id: u64) -> Outcome<bool> {
        if self.renew_in_place(id)? {
            return Ok(true);
        }
        let Some(session) = self.locks.rights().own_session(id)? else { return Ok(false) };
        self.renew(id, session).map(|()| true)
    }

    /// Has a stored session end so much later.
    pub(super) fn postpone(&mut self, id: u64, mut session: Session, span_ms: u64) -> Outcome {
        let old_ms = session.due_ms();
        session.deadline_ms = session.deadline_ms.saturating_add(span_ms);
        self.put(id, Some(old_ms), &session)
    }

    pub(super) fn count(&mut self) -> Outcome<u64> {
        self.locks.records().count(&[INDEX])
    }

    /// Has a session know of a claim, or no more.
    pub(super) fn list_claim(&mut self, id: u64, number: u64, is_listed: bool) -> Outcome {
        self.locks.records().list(&numbered(BELONGINGS, id), number, is_listed)
    }

    /// Remembers for the history when a session that is over was last renewed. It counts no work.
    pub(super) fn note_expiry(&mut self, id: u64) -> Option<u64> {
        let (key, scope) = (numbered(SESSION, id), &mut *self.locks.scope);
        let session = Session::decode(&scope.string(scope.key(&key)).ok()??.bytes())?;
        let renewed_ms = session.deadline_ms.checked_sub(session.ttl_ms).filter(|ms| *ms > 0)?;
        scope.state_mut().lock_tally.last_expiry = Some((id, renewed_ms));
        Some(renewed_ms)
    }

    /// Begins the removal of a session. None of its claims is granted from here on.
    pub(super) fn mark_over(&mut self, id: u64, session: &mut Session) {
        let old_ms = session.due_ms();
        session.deadline_ms = 0;
        self.locks.records().put(&numbered(SESSION, id), &session.encode());
        let state = self.locks.scope.state_mut();
        state.move_lock_deadline(Lease::Session(id), Some(old_ms), Some(session.due_ms()));
    }

    /// Has the removal of a session continue behind all that is due before `turn_ms`.
    pub(super) fn put_off(&mut self, id: u64, mut session: Session, turn_ms: u64) -> Outcome {
        let old_ms = session.due_ms();
        if !self.locks.has(Feature::CompactLocks) {
            return self.locks.deadlines().store(Lease::Session(id), Some(turn_ms));
        }
        session.since_ms = turn_ms;
        self.locks.records().put_uncharged(&numbered(SESSION, id), &session.encode());
        self.locks.deadlines().change(Lease::Session(id), Some(old_ms), Some(turn_ms))
    }

    /// Removes a session that has no keys and claims.
    pub(super) fn remove(&mut self, id: u64, session: &Session) -> Outcome {
        self.locks.records().remove(&numbered(SESSION, id));
        let change = HoldingChange::Sessions(session.user, -1);
        let state = self.locks.scope.state_mut();
        state.change_lock_holdings(change);
        let bytes = || -Session::accounted_bytes(&session.name).cast_signed();
        state.charge_app(session.user, Resource::Sessions, bytes);
        self.index(id, false)?;
        self.locks.calls().forget(id)?;
        self.locks.deadlines().change(Lease::Session(id), Some(session.due_ms()), None)
    }

    /// Enters the sessions that were opened under feature version 1.
    pub(super) fn build_index(&mut self) -> Outcome {
        self.all()?.into_iter().try_for_each(|id| self.index(id, true))
    }

    /// Overwrites only the deadline, if the user of the step has opened the session and its time is
    /// not up. The result and the work are those of [`renew`](Self::renew).
    fn renew_in_place(&mut self, id: u64) -> Outcome<bool> {
        let (key, user, now_ms) = (numbered(SESSION, id), self.locks.user(), self.now_ms());
        let scope = &mut *self.locks.scope;
        let renewed = scope.patch_record(scope.key(&key), |record| {
            let length = record.len();
            let (ttl_ms, deadline, maker) = Session::lease_in(record)?;
            let (old_ms, new_ms) = (u64::from_le_bytes(*deadline), now_ms + ttl_ms);
            (maker == user && old_ms > now_ms).then(|| {
                *deadline = new_ms.to_le_bytes();
                (length, old_ms, new_ms)
            })
        });
        let Some((length, old_ms, new_ms)) = renewed else { return Ok(false) };
        // The record was read and written.
        (0..2).for_each(|_| self.locks.records().charge(length));
        self.locks.deadlines().change(Lease::Session(id), Some(old_ms), Some(new_ms))?;
        Ok(true)
    }

    fn put(&mut self, id: u64, old_ms: Option<u64>, session: &Session) -> Outcome {
        self.locks.records().put(&numbered(SESSION, id), &session.encode());
        self.locks.deadlines().change(Lease::Session(id), old_ms, Some(session.deadline_ms))
    }

    fn index(&mut self, id: u64, is_listed: bool) -> Outcome {
        let has_index = self.locks.has(Feature::LockIndexes);
        if has_index { self.locks.records().list(&[INDEX], id, is_listed) } else { Ok(()) }
    }

    const fn now_ms(&self) -> u64 {
        self.locks.scope.moment.log_ms()
    }
}

/// The bytes that a session takes besides its name, including the items that list its lock requests
/// and replies.
const SESSION_BYTES: u64 = 512;

/// Kinds of items.
pub const SESSION: u8 = b'S';
const BELONGINGS: u8 = b'B';
const INDEX: u8 = b'I';

pub const NO_SESSION: &str =
    "NOSESSION the session is over, or never was: what it held is gone. Open a new one";
