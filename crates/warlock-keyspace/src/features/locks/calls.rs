//! Remembers the exactly-once calls of each session, and keeps the replies to the newest ones.
//!
//! The last serial alone prevents a second execution, or a [`Window`] if the serials may have gaps.
//! Both last as long as their session. Replies are dropped oldest first: within a session, and
//! among those of the user who keeps most (T4).

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{
    CALL_WINDOW, KEPT_BYTES_LEAST, KEPT_BYTES_MAX, KEPT_BYTES_PER_SESSION, KEPT_MEMORY_SHARE,
    KEPT_OVERHEAD, KEPT_PER_SESSION,
};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::log::transaction::Serial;
use warlock_data::value::list::{End, List};
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::Locks;
use super::records::{encoded, number_in, number_of, numbered};
use super::window::Window;
use crate::keyspace::app_usage::Resource;
use crate::keyspace::locks::holdings::{HoldingChange, KeptReplies};

/// What a session has used, and keeps.
#[derive(Clone, Debug, Default, SchemaRead, SchemaWrite)]
struct Usage {
    /// The highest serial that was executed.
    last_serial: u64,
    /// So many of the newest calls have a record.
    count: u64,
    /// What those records count as.
    bytes: u64,
    /// The window of serials, present if they may have gaps. It is stored after the record.
    #[wincode(skip)]
    window: Option<Window>,
}

impl Usage {
    /// The window of a session whose serials may have gaps, or that has had no call.
    fn window(&mut self) -> Outcome<&mut Window> {
        match self.window.is_none() && self.last_serial > 0 {
            true => Err(MIXED_CALLS),
            false => Ok(self.window.get_or_insert_default()),
        }
    }
}

/// What has become of a serial that may have gaps.
#[derive(Debug)]
pub enum SerialStatus {
    /// The call may be executed.
    Unused,
    /// The call must wait for an earlier one.
    Early,
    /// The call was executed, and has this record.
    Kept(Kept),
    /// The record of the call is dropped, or its client has given it up.
    Dropped,
}

pub const MIXED_CALLS: CommandError = CommandError::refused(
    "ERR a session takes either SESSION.ONCE, or SESSION.CALL and LOCK.COMMIT: open another one",
);

/// The record of an executed call.
#[derive(Debug)]
pub struct Kept {
    /// A hash of everything that a repeat has in common with the call. If serials may have gaps,
    /// the upper half is the serial.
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

    /// The serial in a record of a session whose serials may have gaps.
    fn serial(record: &[u8]) -> Option<u64> {
        record.get(2 * size_of::<u64>()..)?.first_chunk().copied().map(u64::from_le_bytes)
    }

    fn time_ms(record: &[u8]) -> Option<u64> {
        record.first_chunk().copied().map(u64::from_le_bytes)
    }

    /// What a record counts as: its reply, and the overhead.
    const fn charge(record: &[u8]) -> u64 {
        (record.len() - size_of::<u64>() - size_of::<u128>()) as u64 + KEPT_OVERHEAD
    }
}

pub struct Calls<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn calls(&mut self) -> Calls<'_, 'a> {
        Calls { locks: self.lend() }
    }
}

impl Calls<'_, '_> {
    /// The serial of the last call of a session; 0 before the first.
    pub fn last_serial(&mut self, id: u64) -> Outcome<u64> {
        Ok(self.usage(id)?.map_or(0, |usage| usage.last_serial))
    }

    /// Whether the session has had a call whose serial may have gaps.
    pub fn allows_gaps(&mut self, id: u64) -> Outcome<bool> {
        Ok(self.usage(id)?.is_some_and(|usage| usage.window.is_some()))
    }

    /// Looks up a serial that may have gaps. It changes nothing.
    pub fn status(&mut self, serial: Serial) -> Outcome<SerialStatus> {
        let (id, number, after) = (serial.session(), serial.number(), serial.after());
        let mut usage = self.usage(id)?.unwrap_or_default();
        let window = usage.window()?;
        window.raise(serial.lowest());
        if number < window.lowest() {
            let is_run = mutant!(CallBelowLowestRuns);
            return Ok(if is_run { SerialStatus::Unused } else { SerialStatus::Dropped });
        }
        if !window.is_executed(number) || mutant!(CallRunsAgain) {
            let is_next =
                after < window.lowest() || window.is_executed(after) || mutant!(CallIgnoresAfter);
            let fits = number - window.lowest() < CALL_WINDOW;
            return Ok(if is_next && fits { SerialStatus::Unused } else { SerialStatus::Early });
        }
        let (key, scope) = (numbered(KEPT, id), &mut *self.locks.scope);
        let kept = scope.view::<List<'_>>(scope.key(&key))?.and_then(|records| {
            Kept::decode(records.iter_from(0).find(|it| Kept::serial(it) == Some(number))?)
        });
        Ok(kept.map_or(SerialStatus::Dropped, SerialStatus::Kept))
    }

    /// Refuses the serials below `lowest` from now on, and drops their replies.
    pub fn raise_lowest(&mut self, id: u64, lowest: u64) -> Outcome {
        let mut usage = self.usage(id)?.unwrap_or_default();
        if lowest > usage.window()?.lowest().max(1) {
            usage.window()?.raise(lowest);
            let total = self.kept_bytes()? - self.drop_unawaited(id, &mut usage)?;
            self.put_usage(id, &usage);
            self.put_kept_bytes(total);
        }
        Ok(())
    }

    /// The record of the call that is so many before the last one, unless it was dropped.
    pub fn kept(&mut self, id: u64, before_last: u64) -> Outcome<Option<Kept>> {
        let records =
            self.locks.scope.view::<List<'_>>(self.locks.scope.key(&numbered(KEPT, id)))?;
        Ok(records.and_then(|records| {
            let index = records.len().checked_sub(before_last + 1)?;
            Kept::decode(records.get(index)?)
        }))
    }

    /// Uses a serial of a session of `user` for this call.
    pub fn keep(&mut self, serial: Serial, user: User, call: &Kept) -> Outcome {
        let (id, now_ms) = (serial.session(), self.locks.scope.moment.log_ms());
        let mut usage = self.usage(id)?.unwrap_or_default();
        if serial.allows_gaps() {
            let window = usage.window()?;
            window.raise(serial.lowest());
            window.insert(serial.number());
        }
        let record = call.encode(now_ms);
        let charge = Kept::charge(&record);
        self.locks.scope.edit(
            self.locks.scope.key(&numbered(KEPT, id)),
            |records: &mut List<'_>| {
                records.push(End::Right, &record);
                Ok(())
            },
        )?;
        if usage.count == 0 {
            self.locks.records().rank(&[OLDEST], &id.to_be_bytes(), Some(now_ms as f64))?;
        }
        usage.last_serial = usage.last_serial.max(serial.number());
        (usage.count, usage.bytes) = (usage.count + 1, usage.bytes + charge);
        let oldest_ms =
            self.locks.scope.state().lock_holdings.kept(id).map_or(now_ms, |it| it.oldest_ms);
        let kept = KeptReplies { user, oldest_ms, bytes: usage.bytes };
        self.note_kept(id, Some(kept));
        let mut total = self.kept_bytes()? + charge - self.drop_unawaited(id, &mut usage)?;
        while usage.count > KEPT_PER_SESSION || usage.bytes > KEPT_BYTES_PER_SESSION {
            total -= self.drop_oldest(id, &mut usage)?;
        }
        self.put_usage(id, &usage);
        total -= self.trim_app((id, user), 2 * charge)?;
        // A limit that was lowered is reached over many calls, so that none of them takes long.
        let goal = self.kept_bytes_max().max(total.saturating_sub(2 * charge));
        while total > goal
            && let Some(id) = self.first_to_drop(id)?
        {
            let mut usage = self.usage(id)?.expect("a session that keeps replies has calls");
            total -= self.drop_oldest(id, &mut usage)?;
            self.put_usage(id, &usage);
        }
        self.put_kept_bytes(total);
        Ok(())
    }

    /// Drops the oldest replies while their serials are below the lowest. Returns their bytes.
    fn drop_unawaited(&mut self, id: u64, usage: &mut Usage) -> Outcome<u64> {
        let Some(lowest) = usage.window.as_ref().map(Window::lowest) else { return Ok(0) };
        let (key, scope) = (numbered(KEPT, id), &mut *self.locks.scope);
        let count = scope.view::<List<'_>>(scope.key(&key))?.map_or(0, |records| {
            records.iter_from(0).take_while(|it| Kept::serial(it) < Some(lowest)).count()
        });
        (0..count).map(|_| self.drop_oldest(id, usage)).sum()
    }

    /// Drops about `most` bytes of the replies of an app that keeps more than its share. The newest
    /// reply of the session `current` stays. Returns the bytes that were dropped.
    fn trim_app(&mut self, (current, user): (u64, User), most: u64) -> Outcome<u64> {
        let Some(quota) = self.locks.scope.state().quotas.of_user(user) else { return Ok(0) };
        let (excess, mut dropped) = (quota.cache_excess(Resource::Replies, 0).min(most), 0);
        while dropped < excess {
            let has_older = self.usage(current)?.is_some_and(|usage| usage.count > 1);
            let holdings = &self.locks.scope.state().lock_holdings;
            let oldest = holdings.keeping_sessions(user).find(|id| *id != current || has_older);
            let Some(id) = oldest else { break };
            let mut usage = self.usage(id)?.expect("a session that keeps replies has calls");
            dropped += self.drop_oldest(id, &mut usage)?;
            self.put_usage(id, &usage);
        }
        Ok(dropped)
    }

    /// Records what a session keeps from now on.
    fn note_kept(&mut self, id: u64, new: Option<KeptReplies>) {
        let state = self.locks.scope.state_mut();
        let old = state.lock_holdings.kept(id);
        if let Some(KeptReplies { user, .. }) = new.or(old) {
            let [before, after] = [old, new].map(|it| it.map_or(0, |it| it.bytes.cast_signed()));
            state.charge_app(user, Resource::Replies, || after - before);
        }
        state.change_lock_holdings(HoldingChange::Kept(id, new));
    }

    /// The session that loses its oldest reply. The newest reply of the session `current` stays.
    fn first_to_drop(&mut self, current: u64) -> Outcome<Option<u64>> {
        if self.locks.has(Feature::Tenants)
            && let Some(id) = self.locks.scope.state().lock_holdings.first_to_drop()
            && (id != current || self.usage(id)?.is_some_and(|usage| usage.count > 1))
        {
            return Ok(Some(id));
        }
        Ok(self.locks.records().first_of(OLDEST)?.map(|(member, _)| number_in(&member)))
    }

    /// The sessions that keep replies.
    pub(super) fn all_kept(&mut self) -> Outcome<Vec<(u64, KeptReplies)>> {
        let ages = self.locks.records().ranking(&[OLDEST], |all| {
            Some(Vec::from_iter(all.iter_from(0).map(|(id, ms)| (number_in(id), number_of(ms)))))
        })?;
        let mut all = Vec::new();
        for (id, oldest_ms) in ages.unwrap_or_default() {
            if let Some((session, usage)) = self.locks.sessions().record(id)?.zip(self.usage(id)?) {
                all.push((id, KeptReplies { user: session.user, oldest_ms, bytes: usage.bytes }));
            }
        }
        Ok(all)
    }

    /// Removes all that is known of the calls of a session.
    pub(super) fn forget(&mut self, id: u64) -> Outcome {
        let Some(usage) = self.usage(id)? else { return Ok(()) };
        for kind in [CALLS, KEPT] {
            self.locks.records().remove(&numbered(kind, id));
        }
        self.note_kept(id, None);
        self.locks.add_work(usage.bytes / FREED_BYTES);
        let total = self.kept_bytes()? - usage.bytes;
        self.put_kept_bytes(total);
        self.locks.records().rank(&[OLDEST], &id.to_be_bytes(), None).map(drop)
    }

    /// Returns what the record has counted as.
    fn drop_oldest(&mut self, id: u64, usage: &mut Usage) -> Outcome<u64> {
        let (key, mut charge) = (numbered(KEPT, id), 0);
        let next_ms =
            self.locks.scope.edit(self.locks.scope.key(&key), |records: &mut List<'_>| {
                records.pop(End::Left, |record| charge = Kept::charge(record));
                Ok(records.iter_from(0).next().and_then(Kept::time_ms))
            })?;
        (usage.count, usage.bytes) = (usage.count - 1, usage.bytes - charge);
        let kept = self.locks.scope.state().lock_holdings.kept(id).zip(next_ms);
        let kept =
            kept.map(|(old, oldest_ms)| KeptReplies { oldest_ms, bytes: usage.bytes, ..old });
        self.note_kept(id, kept);
        self.locks
            .records()
            .rank(&[OLDEST], &id.to_be_bytes(), next_ms.map(|ms| ms as f64))
            .map(|_| charge)
    }

    /// A session without calls is charged no work, as in feature version 1.
    fn usage(&mut self, id: u64) -> Outcome<Option<Usage>> {
        let text = self.locks.scope.string(self.locks.scope.key(&numbered(CALLS, id)))?;
        Ok(text.and_then(|text| {
            let mut bytes = &text.bytes()[..];
            let usage: Usage = wincode::deserialize_from(&mut bytes).ok()?;
            Some(Usage { window: Window::decode(bytes), ..usage })
        }))
    }

    fn put_usage(&mut self, id: u64, usage: &Usage) {
        let mut record = encoded(usage);
        usage.window.iter().for_each(|window| window.encode(&mut record));
        self.locks.records().put(&numbered(CALLS, id), &record);
    }

    fn kept_bytes(&mut self) -> Outcome<u64> {
        Ok(self.locks.records().get(&[TOTAL])?.unwrap_or(0))
    }

    fn put_kept_bytes(&mut self, total: u64) {
        match total {
            0 => _ = self.locks.records().remove(&[TOTAL]),
            _ => self.locks.records().put(&[TOTAL], &total.to_le_bytes()),
        }
    }

    fn kept_bytes_max(&self) -> u64 {
        let share =
            self.locks.scope.state().memory_max.map_or(u64::MAX, |it| it / KEPT_MEMORY_SHARE);
        share.clamp(KEPT_BYTES_LEAST, KEPT_BYTES_MAX)
    }
}

/// Kinds of items.
const CALLS: u8 = b'O';
const KEPT: u8 = b'K';
const OLDEST: u8 = b'A';
const TOTAL: u8 = b'U';

/// Bytes of records that are freed in the time that it takes to look at an element.
const FREED_BYTES: u64 = 1024;
