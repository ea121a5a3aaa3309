//! Turns the changes of each batch into records, log lines and counts.
//!
//! A short hold allocates nothing: it is one copy into the open chunk of its shelf (H7).

use std::collections::{BTreeMap, VecDeque};

use warlock_paxos::Span;
use warlock_store::access::Access;
use warlock_store::entry::User;
use warlock_store::{
    Applier, Clock, EndedHold, EtcdContender, EtcdMove, EtcdPlace, Forcing, HoldEnd, LockChange,
    push_word,
};

use super::answer::HoldKind;
use super::coverage::{Coverage, Position};
use super::etcd::EtcdQueues;
use super::loss_log::LossLog;
use super::meters::Meters;
use super::record::{Head, Notes, Record};
use super::shelf::Shelf;
use crate::limits::HISTORY_SHORT_MS;

/// The calls of `LOCK.FORCE` that are remembered for holders that a later batch removes.
const FORCINGS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Recording {
    /// One for each of [`HoldKind::ALL`]. A flood of one kind leaves the others alone (H2).
    pub(super) shelves: [Shelf; HoldKind::ALL.len()],
    pub(super) coverage: Coverage,
    /// The cluster has had locks, so there is something to save.
    pub(super) is_used: bool,
    pub(super) waits: Waits,
    pub(super) etcd: EtcdQueues,
    pub(super) meters: Meters,
    losses: LossLog,
    forcings: VecDeque<Forcing>,
    last_user: LastUser,
}

/// How long the holders of native locks have waited. The state does not keep that.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// The grants of those that had to wait, by token.
    grants: BTreeMap<u64, Head>,
    /// This process has seen all grants from this token on.
    first_token: Option<u64>,
    /// The grants below this token have their records.
    unrecorded: u64,
}

/// What is known of the user of the last change. Most changes have the same.
#[derive(Debug, Default)]
struct LastUser {
    user: Option<User>,
    meters: usize,
    notes: Vec<u8>,
}

/// The batch that is being recorded.
#[derive(Clone, Copy)]
struct Batch<'a> {
    applier: &'a Applier,
    slot: u64,
    clock: Clock,
    date_ms: u64,
    is_replayed: bool,
}

impl Default for Recording {
    fn default() -> Self {
        Self {
            shelves: HoldKind::ALL.map(Shelf::new),
            coverage: Coverage::default(),
            is_used: false,
            waits: Waits::default(),
            etcd: EtcdQueues::default(),
            meters: Meters::default(),
            losses: LossLog::default(),
            forcings: VecDeque::new(),
            last_user: LastUser::default(),
        }
    }
}

impl Recording {
    pub(super) fn resume(&mut self, applier: &Applier, contenders: Vec<EtcdContender>) {
        let news = applier.lock_news();
        let position = Position { next_slot: news.next_slot, date_ms: date_of_batch(news.clock) };
        self.coverage.skip_to(position, news.is_used);
        (self.waits, self.etcd) = (Waits::default(), EtcdQueues::of(contenders));
        self.is_used |= news.is_used;
        self.forcings.clear();
    }

    pub(super) fn record(&mut self, applier: &Applier, is_replayed: bool) {
        let news = applier.lock_news();
        let (next_slot, clock, date_ms) = (news.next_slot, news.clock, date_of_batch(news.clock));
        self.coverage.position = Position { next_slot, date_ms };
        self.is_used |= news.is_used;
        let batch = Batch { applier, slot: next_slot - 1, clock, date_ms, is_replayed };
        for change in news.changes {
            match change {
                &LockChange::Granted { token, user, waited_ms } => {
                    self.waits.begin(token, waited_ms, &batch);
                    self.count_grant(user, waited_ms, &batch);
                }
                LockChange::Ended(hold) => {
                    self.end_native(hold, &news.words[hold.words.clone()], &batch);
                }
                LockChange::Forcing(forcing) => {
                    self.forcings.truncate(FORCINGS_MAX - 1);
                    self.forcings.push_front(Forcing::clone(forcing));
                }
                LockChange::Etcd(change) => self.move_etcd(change, &batch),
            }
        }
    }

    /// Sums up a flood, and records the grants that a restart would otherwise forget.
    pub(super) fn tick(&mut self, date_ms: u64) {
        warn(self.losses.close(date_ms));
        let until_ms = date_ms.saturating_sub(HISTORY_SHORT_MS + 1);
        for head in self.waits.take_grants(until_ms) {
            self.shelve(&Record { head, notes: &[], words: &[] });
        }
        for (place, head) in self.etcd.take_grants(until_ms) {
            self.shelve(&Record { head, notes: &[], words: &words_of("", &place) });
        }
    }

    /// Keeps a record, unless an earlier process has saved it (H3).
    #[inline]
    pub(super) fn shelve(&mut self, record: &Record<'_>) {
        let (kind, Head { slot, date_ms, .. }) = (kind_of(&record.head), record.head);
        if !kind.is_saved() || !self.coverage.was_saved(Position { next_slot: slot + 1, date_ms }) {
            self.shelves[kind as usize].push(record);
        }
    }

    #[inline]
    fn count_grant(&mut self, user: User, waited_ms: Option<u64>, batch: &Batch<'_>) {
        if !batch.is_replayed {
            self.turn_to(user, batch.applier.access());
            self.meters.users[self.last_user.meters].waits.add(waited_ms.unwrap_or(0));
            waited_ms.inspect(|ms| self.meters.waits.add(Span::from_millis(*ms).nanos(), 1));
        }
    }

    #[inline]
    fn end_native(&mut self, hold: &EndedHold, words: &[u8], batch: &Batch<'_>) {
        let head = Head {
            slot: batch.slot,
            date_ms: batch.date_ms,
            token: hold.token,
            granted_ms: Some(date_of(hold.since_ms, batch.clock)),
            waited_ms: self.waits.end(hold.token),
            renewed_ms: hold.renewed_ms.map(|ms| date_of(ms, batch.clock)),
            end: Some(hold.end),
        };
        self.turn_to(hold.user, batch.applier.access());
        let notes = std::mem::take(&mut self.last_user.notes);
        let record = Record { head, notes: &notes, words };
        match hold.end == HoldEnd::Forced || !hold.reason.is_empty() {
            true => self.end_with_reason(record, hold, batch),
            false => self.end(&record, hold.end, batch),
        }
        self.last_user.notes = notes;
    }

    #[cold]
    fn end_with_reason(&mut self, record: Record<'_>, hold: &EndedHold, batch: &Batch<'_>) {
        let mut notes = Notes { reason: &hold.reason, ..Notes::decode(record.notes) };
        let mut bytes = Vec::new();
        let is_its = |it: &&Forcing| {
            hold.end == HoldEnd::Forced && record.names().any(|name| name == it.name)
        };
        if let Some(Forcing { by, reason, .. }) = self.forcings.iter().find(is_its) {
            notes.by = batch.applier.access().shown_name(*by).as_bytes();
            notes.reason = reason;
        }
        notes.encode(&mut bytes);
        self.end(&Record { notes: &bytes, ..record }, hold.end, batch);
    }

    /// The user of the hold must be the last one.
    #[inline]
    fn end(&mut self, record: &Record<'_>, end: HoldEnd, batch: &Batch<'_>) {
        self.shelve(record);
        if batch.is_replayed {
            return;
        }
        let meters = &mut self.meters.users[self.last_user.meters];
        meters.ends[end as usize] += 1;
        record.head.held_ms().inspect(|ms| meters.holds.add(*ms));
        if end != HoldEnd::Released {
            warn(self.losses.close(batch.date_ms));
            warn(self.losses.line(record, end));
        }
    }

    #[inline(never)]
    fn move_etcd(&mut self, change: &EtcdMove, batch: &Batch<'_>) {
        match change {
            EtcdMove::Joined(contender) => self.etcd.join(contender.clone(), Some(batch.date_ms)),
            EtcdMove::Left { place, end, by, renewed_ms, forced_for } => {
                self.leave_etcd(place, (*end, *by, forced_for.as_deref()), *renewed_ms, batch);
            }
            EtcdMove::Settled => {
                for (user, waited_ms) in self.etcd.settle(batch.slot, Some(batch.date_ms)) {
                    self.count_grant(user, waited_ms.filter(|ms| *ms > 0), batch);
                }
            }
            EtcdMove::Imported => self.etcd = EtcdQueues::of(batch.applier.etcd_contenders()),
        }
    }

    fn leave_etcd(
        &mut self,
        place: &EtcdPlace,
        (end, by, forced_for): (HoldEnd, User, Option<&[u8]>),
        renewed_ms: Option<u64>,
        batch: &Batch<'_>,
    ) {
        let Some(holder) = self.etcd.leave(place) else { return };
        let (Some(grant), access) = (holder.grant, batch.applier.access()) else { return };
        let user = access.shown_name(holder.user).as_bytes();
        let mut notes = Notes { user, etcd_key: &place.key, ..Notes::default() };
        let is_foreign = end != HoldEnd::SessionExpired && by.tenant() != holder.user.tenant();
        let is_forced = is_foreign || forced_for.is_some();
        if is_forced {
            let reason = if end == HoldEnd::Released { "key deleted" } else { "lease revoked" };
            notes.by = access.shown_name(by).as_bytes();
            notes.reason = forced_for.unwrap_or(reason.as_bytes());
        }
        let (end, mut bytes) = (if is_forced { HoldEnd::Forced } else { end }, Vec::new());
        notes.encode(&mut bytes);
        let renewed_ms = renewed_ms.map(|ms| date_of(ms, batch.clock));
        let head =
            Head { slot: batch.slot, date_ms: batch.date_ms, renewed_ms, end: Some(end), ..grant };
        self.turn_to(holder.user, access);
        self.end(
            &Record { head, notes: &bytes, words: &words_of(&holder.owner, place) },
            end,
            batch,
        );
    }

    #[inline]
    fn turn_to(&mut self, user: User, access: &Access) {
        if self.last_user.user != Some(user) {
            let (name, last) = (access.shown_name(user), &mut self.last_user);
            (last.user, last.meters) = (Some(user), self.meters.place_of(name));
            Notes { user: name.as_bytes(), ..Notes::default() }.encode(&mut last.notes);
        }
    }
}

impl Waits {
    #[inline]
    fn begin(&mut self, token: u64, waited_ms: Option<u64>, batch: &Batch<'_>) {
        self.first_token.get_or_insert(token);
        if waited_ms > Some(0) {
            let (slot, date_ms, granted_ms) = (batch.slot, batch.date_ms, Some(batch.date_ms));
            let grant =
                Head { slot, date_ms, token, granted_ms, waited_ms, renewed_ms: None, end: None };
            self.grants.insert(token, grant);
        }
    }

    #[inline]
    fn end(&mut self, token: u64) -> Option<u64> {
        let grant = if self.grants.is_empty() { None } else { self.grants.remove(&token) };
        self.wait_of(token, grant.as_ref())
    }

    /// The grants up to this date that have not been returned before.
    fn take_grants(&mut self, until_ms: u64) -> Vec<Head> {
        let later = self.grants.range(self.unrecorded..).map(|(_, grant)| *grant);
        let due = Vec::from_iter(later.take_while(|it| it.date_ms <= until_ms));
        self.unrecorded = due.last().map_or(self.unrecorded, |it| it.token + 1);
        due
    }

    /// The wait of a present holder, if it is known.
    pub(super) fn of(&self, token: u64) -> Option<u64> {
        self.wait_of(token, self.grants.get(&token))
    }

    #[inline]
    fn wait_of(&self, token: u64, grant: Option<&Head>) -> Option<u64> {
        let was_seen = self.first_token.is_some_and(|first| first <= token);
        grant.map_or_else(|| was_seen.then_some(0), |it| it.waited_ms)
    }
}

/// A record of a grant, and a hold of unknown length, count as long.
#[inline]
fn kind_of(head: &Head) -> HoldKind {
    let is_short = head.end.is_some() && head.held_ms().is_some_and(|ms| ms <= HISTORY_SHORT_MS);
    match (head.end.is_none_or(|it| it == HoldEnd::Released), is_short) {
        (true, true) => HoldKind::ShortReleased,
        (true, false) => HoldKind::LongReleased,
        (false, true) => HoldKind::ShortLost,
        (false, false) => HoldKind::LongLost,
    }
}

/// The owner and the name of a holder of etcd's recipe.
pub(super) fn words_of(owner: &str, place: &EtcdPlace) -> Vec<u8> {
    let mut words = Vec::new();
    [owner.as_bytes(), &place.name].iter().for_each(|word| push_word(&mut words, word));
    words
}

/// The date of a log time.
#[inline]
pub(super) const fn date_of(log_ms: u64, clock: Clock) -> u64 {
    log_ms.saturating_add_signed(clock.date_ahead_us / 1000)
}

/// It is rounded up like the times of locks.
const fn date_of_batch(clock: Clock) -> u64 {
    date_of(clock.log_time_us.div_ceil(1000), clock)
}

fn warn(line: Option<String>) {
    line.inspect(|line| tracing::warn!("{line}"));
}
