//! Remembers the exactly-once calls of each session, and keeps the replies to the newest ones.
//!
//! The last serial alone prevents a second execution, and lasts as long as its session. Replies are
//! dropped oldest first: within a session, and among those of the user who keeps most (T4).

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{
    KEPT_BYTES_LEAST, KEPT_BYTES_MAX, KEPT_BYTES_PER_SESSION, KEPT_MEMORY_SHARE, KEPT_OVERHEAD,
    KEPT_PER_SESSION,
};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::value::list::{End, List};
use wincode::{SchemaRead, SchemaWrite};

use super::Locks;
use super::records::{number_of, numbered};
use crate::keyspace::lock_holdings::{HoldingChange, KeptReplies};

/// What a session has used, and keeps.
#[derive(Clone, Copy, Debug, Default, SchemaRead, SchemaWrite)]
struct Calls {
    last_serial: u64,
    /// So many of the newest calls have a record.
    count: u64,
    /// What those records count as.
    bytes: u64,
}

/// The record of an executed call.
#[derive(Debug)]
pub struct Kept {
    /// A hash of all that a repeat has in common with it.
    pub fingerprint: u128,
    /// Empty if it was too long.
    pub reply: Vec<u8>,
}

impl Kept {
    /// The log time at which it was kept (8), the fingerprint (16), and the reply.
    fn encode(&self, now_ms: u64) -> Vec<u8> {
        [&now_ms.to_le_bytes()[..], &self.fingerprint.to_le_bytes(), &self.reply].concat()
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let (fingerprint, reply) = record.get(size_of::<u64>()..)?.split_first_chunk()?;
        Some(Self { fingerprint: u128::from_le_bytes(*fingerprint), reply: reply.to_vec() })
    }

    fn time_ms(record: &[u8]) -> Option<u64> {
        record.first_chunk().copied().map(u64::from_le_bytes)
    }

    /// What a record counts as: its reply, and the overhead.
    const fn charge(record: &[u8]) -> u64 {
        (record.len() - size_of::<u64>() - size_of::<u128>()) as u64 + KEPT_OVERHEAD
    }
}

impl Locks<'_, '_> {
    /// The serial of the last call of a session; 0 before the first.
    pub fn last_serial(&mut self, id: u64) -> Outcome<u64> {
        Ok(self.calls(id)?.map_or(0, |calls| calls.last_serial))
    }

    /// The record of the call that is so many before the last one, unless it was dropped.
    pub fn kept(&mut self, id: u64, before_last: u64) -> Outcome<Option<Kept>> {
        let records = self.scope.view::<List<'_>>(self.scope.key(&numbered(KEPT, id)))?;
        Ok(records.and_then(|records| {
            let index = records.len().checked_sub(before_last + 1)?;
            Kept::decode(records.get(index)?)
        }))
    }

    /// Uses the next serial of a session of `user` for this call.
    pub fn keep(&mut self, id: u64, user: User, call: &Kept) -> Outcome {
        let (mut calls, now_ms) = (self.calls(id)?.unwrap_or_default(), self.scope.moment.log_ms());
        let record = call.encode(now_ms);
        let charge = Kept::charge(&record);
        self.scope.edit(self.scope.key(&numbered(KEPT, id)), |records: &mut List<'_>| {
            records.push(End::Right, &record);
            Ok(())
        })?;
        if calls.count == 0 {
            self.rank(&[OLDEST], &id.to_be_bytes(), Some(now_ms as f64))?;
        }
        calls.last_serial += 1;
        (calls.count, calls.bytes) = (calls.count + 1, calls.bytes + charge);
        let oldest_ms = self.scope.state().lock_holdings.kept(id).map_or(now_ms, |it| it.oldest_ms);
        let kept = KeptReplies { user, oldest_ms, bytes: calls.bytes };
        self.count(HoldingChange::Kept(id, Some(kept)));
        let mut total = self.kept_bytes()? + charge;
        while calls.count > KEPT_PER_SESSION || calls.bytes > KEPT_BYTES_PER_SESSION {
            total -= self.drop_oldest(id, &mut calls)?;
        }
        self.put(&numbered(CALLS, id), &calls);
        // A limit that was lowered is reached over many calls, so that none of them takes long.
        let goal = self.kept_bytes_max().max(total.saturating_sub(2 * charge));
        while total > goal
            && let Some(id) = self.first_to_drop(id)?
        {
            let mut calls = self.calls(id)?.expect("a session that keeps replies has calls");
            total -= self.drop_oldest(id, &mut calls)?;
            self.put(&numbered(CALLS, id), &calls);
        }
        self.put_kept_bytes(total);
        Ok(())
    }

    /// The session that loses its oldest reply. The newest reply of the session `current` stays.
    fn first_to_drop(&mut self, current: u64) -> Outcome<Option<u64>> {
        if self.has(Feature::Tenants)
            && let Some(id) = self.scope.state().lock_holdings.first_to_drop()
            && (id != current || self.calls(id)?.is_some_and(|calls| calls.count > 1))
        {
            return Ok(Some(id));
        }
        Ok(self.first_of(OLDEST)?.map(|(member, _)| session_in(&member)))
    }

    /// The sessions that keep replies.
    pub(super) fn all_kept(&mut self) -> Outcome<Vec<(u64, KeptReplies)>> {
        let ages = self.ranking(&[OLDEST], |all| {
            Some(Vec::from_iter(all.iter_from(0).map(|(id, ms)| (session_in(id), number_of(ms)))))
        })?;
        let mut all = Vec::new();
        for (id, oldest_ms) in ages.unwrap_or_default() {
            if let Some((session, calls)) = self.session_record(id)?.zip(self.calls(id)?) {
                all.push((id, KeptReplies { user: session.user, oldest_ms, bytes: calls.bytes }));
            }
        }
        Ok(all)
    }

    /// Removes all that is known of the calls of a session.
    pub(super) fn forget_calls(&mut self, id: u64) -> Outcome {
        let Some(calls) = self.calls(id)? else { return Ok(()) };
        for kind in [CALLS, KEPT] {
            self.scope.remove(self.scope.key(&numbered(kind, id)));
        }
        self.count(HoldingChange::Kept(id, None));
        self.work += calls.bytes / FREED_BYTES;
        let total = self.kept_bytes()? - calls.bytes;
        self.put_kept_bytes(total);
        self.rank(&[OLDEST], &id.to_be_bytes(), None)
    }

    /// Returns what the record has counted as.
    fn drop_oldest(&mut self, id: u64, calls: &mut Calls) -> Outcome<u64> {
        let (key, mut charge) = (numbered(KEPT, id), 0);
        let next_ms = self.scope.edit(self.scope.key(&key), |records: &mut List<'_>| {
            records.pop(End::Left, |record| charge = Kept::charge(record));
            Ok(records.iter_from(0).next().and_then(Kept::time_ms))
        })?;
        (calls.count, calls.bytes) = (calls.count - 1, calls.bytes - charge);
        let kept = self.scope.state().lock_holdings.kept(id).zip(next_ms);
        let kept =
            kept.map(|(old, oldest_ms)| KeptReplies { oldest_ms, bytes: calls.bytes, ..old });
        self.count(HoldingChange::Kept(id, kept));
        self.rank(&[OLDEST], &id.to_be_bytes(), next_ms.map(|ms| ms as f64)).map(|()| charge)
    }

    /// A session without calls is charged no work, as in feature version 1.
    fn calls(&mut self, id: u64) -> Outcome<Option<Calls>> {
        let text = self.scope.string(self.scope.key(&numbered(CALLS, id)))?;
        Ok(text.and_then(|text| wincode::deserialize_exact(&text.bytes()).ok()))
    }

    fn kept_bytes(&mut self) -> Outcome<u64> {
        Ok(self.get(&[TOTAL])?.unwrap_or(0))
    }

    fn put_kept_bytes(&mut self, total: u64) {
        match total {
            0 => _ = self.scope.remove(self.scope.key(&[TOTAL])),
            _ => self.put(&[TOTAL], &total),
        }
    }

    fn kept_bytes_max(&self) -> u64 {
        let share = self.scope.state().memory_max.map_or(u64::MAX, |it| it / KEPT_MEMORY_SHARE);
        share.clamp(KEPT_BYTES_LEAST, KEPT_BYTES_MAX)
    }
}

/// The session that a member of the set of ages names.
fn session_in(member: &[u8]) -> u64 {
    member.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// Kinds of items.
const CALLS: u8 = b'O';
const KEPT: u8 = b'K';
const OLDEST: u8 = b'A';
const TOTAL: u8 = b'U';

/// Bytes of records that are freed in the time that it takes to look at an element.
const FREED_BYTES: u64 = 1024;
