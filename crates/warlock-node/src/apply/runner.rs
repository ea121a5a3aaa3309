//! Decides where each batch is applied: inline, or on a thread of its own if it may take long.

use warlock_paxos::{Batch, FeatureVersion, Instant, LogTime, Slot, Span};
use warlock_store::entry::Entries;
use warlock_store::{
    Applier, FEATURE_FLOOR, Forecast, NAME_LENGTH, Pending, Reader, Remote, Replaced, Restored,
};
use warlock_wal::SnapshotMeta;

use crate::apply::machine::timesheet::Timesheet;
use crate::apply::machine::{Decided, Machine, Work};

/// A batch that takes longer delays heartbeats. Most take a tenth of this.
pub(crate) const SLOW_BATCH: Span = Span::from_millis(5);

/// After a slow batch, none is applied inline for so many times its duration. Slow batches then
/// take a small share of the core thread, and one that was only preempted costs few hand-overs.
const SLOW_FACTOR: u64 = 10;

/// The limit of that time.
const SLOW_LASTS_MAX: Span = Span::from_millis(1000);

/// A master whose backing Redis takes longer for one batch transfers its leadership.
const REDIS_PATIENCE: Span = Span::from_millis(1500);

/// Fuel that inline scripts get for each byte that a short batch may have: about 2 ms in all.
const FUEL_PER_BYTE: u64 = 2;

const BUSY: &str = "P5: the replica waits for a batch that is being applied";

/// Owns the state machine, and lends it out with each batch.
#[derive(Debug)]
pub(crate) struct BatchRunner {
    /// `None` while a batch is being applied.
    machine: Option<Box<Machine>>,
    /// When the running batch was given to another thread.
    busy_since: Option<Instant>,
    /// The pending inspection of the backing Redis, and when it was first seen.
    inspection: Option<(u64, Instant)>,
    /// When the backing Redis was last seen without a request.
    redis_idle_at: Option<Instant>,
    /// The first slot that is not applied.
    applied: Slot,
    /// What the batches that are not applied may change, once this node has wanted a read lease.
    forecast: Option<Forecast>,
    /// The newest feature version of this program.
    supported: FeatureVersion,
    /// The log needs a newer program, so the node is about to stop.
    is_outdated: bool,
    /// Length in bytes from which a batch is not applied inline.
    long_batch: usize,
    /// No batch is applied inline until then.
    slow_until: Option<Instant>,
    /// The earliest expiry of a key, as last reported to the leader.
    expiry: Option<u64>,
    /// Whether the leader knows that the state has reached the floor of the feature versions.
    has_reached_floor: bool,
    /// After the last batch there were locks or sessions.
    has_leases: bool,
    /// The log on disk ends here, and is still being applied.
    replay_end: Option<Slot>,
    /// When the log on disk had been applied.
    recovered: Option<Instant>,
}

impl BatchRunner {
    /// Starts with a `machine` that has applied every slot below `applied`.
    pub(crate) fn new(
        machine: Machine,
        applied: Slot,
        supported: FeatureVersion,
        long_batch: usize,
    ) -> Self {
        Self {
            machine: Some(Box::new(machine)),
            busy_since: None,
            inspection: None,
            redis_idle_at: None,
            applied,
            forecast: None,
            supported,
            is_outdated: false,
            long_batch,
            slow_until: None,
            expiry: None,
            has_reached_floor: false,
            has_leases: false,
            replay_end: None,
            recovered: None,
        }
    }

    /// Checks the feature version of the next batch. Returns the reason to stop the node if this
    /// program does not know it: guessing what the commands mean would make the state diverge.
    pub(crate) fn check_version(&mut self, version: FeatureVersion) -> Option<String> {
        let is_news = !self.is_outdated && version > self.supported;
        self.is_outdated |= is_news;
        is_news.then(|| outdated(version, self.supported))
    }

    /// Tells the readers of `store` of a batch that other nodes may reveal before it is applied.
    pub(crate) fn note_pending(&mut self, slot: Slot, batch: &Batch, store: &Reader) {
        let (stamp, proposals) = (batch.stamp(), batch.proposals());
        let pending = Pending {
            slot: slot.position(),
            log_time_us: stamp.log_time.micros(),
            date_ahead_us: stamp.log_time.date_ahead(),
            feature_version: stamp.feature_version.number(),
        };
        let applier = self.machine.as_mut().map(|machine| &*machine.applier());
        let entries = proposals.iter().map(|proposal| Entries::new(&proposal.commands));
        let new = || Forecast::new(store.clone(), NAME_LENGTH);
        self.forecast.get_or_insert_with(new).add(pending, entries, applier);
    }

    /// Applies as much of a batch as is safe inline. If the work is incomplete afterwards, the
    /// runner [is busy](Self::busy_since) and another thread must run the rest.
    pub(crate) fn start(&mut self, now: Instant, decided: Decided, store: &Reader) -> Work {
        let mut machine = self.machine.take().expect(BUSY);
        machine.is_repeating = self.recovered.is_none();
        let is_slow = self.slow_until.is_some_and(|until| now < until);
        let long_batch = if is_slow { 0 } else { self.long_batch };
        let short = store.keep_short();
        let is_long = short.is_none()
            || store.backend().has_engine()
            || machine.is_long(&decided.batch, long_batch);
        let mut work = Work::new(machine, decided);
        let is_applied = match self.recovered {
            // Another process may fail, or stall for any length of time.
            _ if store.backend().is_remote() => false,
            Some(_) => {
                !is_long && work.run_with(Some(FUEL_PER_BYTE.saturating_mul(long_batch as u64)))
            }
            // During recovery there is nothing that a long batch could delay.
            None => work.run_with(None),
        };
        self.busy_since = (!is_applied).then_some(now);
        work
    }

    /// Takes the machine back after `slot`. Returns when the batch was given to another thread,
    /// if it was.
    pub(crate) fn finish(&mut self, machine: Box<Machine>, slot: Slot) -> Option<Instant> {
        (self.machine, self.applied) = (Some(machine), slot.next());
        self.settle();
        self.busy_since.take()
    }

    /// Replaces the state by that of a snapshot, and returns the old one to be freed elsewhere.
    pub(crate) fn install(&mut self, meta: &SnapshotMeta, restored: Restored) -> Replaced {
        let replaced = self.machine().applier().install(restored);
        self.machine().restored(meta.log_time);
        self.applied = meta.slot;
        self.settle();
        replaced
    }

    fn settle(&mut self) {
        if let Some((forecast, machine)) = self.forecast.as_mut().zip(self.machine.as_mut()) {
            forecast.settle(machine.applier());
        }
    }

    /// Records how long an inline batch took. The cost of a command cannot always be predicted, so
    /// after a slow batch none is applied inline for a while.
    pub(crate) fn note_pace(&mut self, now: Instant, took: Span) {
        if took > SLOW_BATCH {
            self.slow_until =
                Some(now.after(took.per_mille(1000 * SLOW_FACTOR).min(SLOW_LASTS_MAX)));
        }
    }

    /// Records where the log on disk ends. Returns whether all of it is applied.
    pub(crate) fn note_replayed(&mut self, end: Slot) -> bool {
        self.replay_end = Some(end).filter(|end| self.applied < *end);
        self.replay_end.is_none()
    }

    pub(crate) const fn note_recovered(&mut self, now: Instant) {
        self.recovered = Some(now);
    }

    /// The earliest expiry of a key, if it has changed since the last call.
    pub(crate) fn changed_expiry(&mut self) -> Option<Option<LogTime>> {
        let expiry = self.machine().applier().next_deadline_us();
        self.has_leases = self.machine().applier().status().has_leases;
        let has_changed = std::mem::replace(&mut self.expiry, expiry) != expiry;
        has_changed.then(|| expiry.map(LogTime::from_micros))
    }

    /// The state machine. Panics while a batch is being applied.
    pub(crate) fn machine(&mut self) -> &mut Machine {
        self.machine.as_mut().expect(BUSY)
    }

    /// The store, unless a batch is being applied.
    pub(crate) fn applier(&mut self) -> Option<&mut Applier> {
        self.machine.as_mut().map(|machine| machine.applier())
    }

    /// The times of the users' entries, unless a batch is being applied.
    pub(crate) fn timesheet(&mut self) -> Option<&mut Timesheet> {
        self.machine.as_mut().map(|machine| machine.timesheet())
    }

    /// Whether a backing Redis is still being filled, or has stalled. Such a node should not lead:
    /// a master decides no more than it applies, and the backends of its peers may be healthy.
    pub(crate) fn is_stalled(&self, now: Instant, store: &Reader) -> bool {
        (self.has_waited_too_long(now) || self.replay_end.is_some()) && store.backend().is_remote()
    }

    /// Whether a batch is being applied, and does not hang in a backing Redis.
    pub(crate) fn is_working(&self, now: Instant) -> bool {
        self.busy_since.is_some() && !self.has_waited_too_long(now)
    }

    fn has_waited_too_long(&self, now: Instant) -> bool {
        // A script that computes for long does so on every node.
        let awaited_since = self.busy_since.and(self.busy_since.max(self.redis_idle_at));
        awaited_since.is_some_and(|since| now.since(since) > REDIS_PATIENCE)
    }

    pub(crate) const fn has_leases(&self) -> bool {
        self.has_leases
    }

    pub(crate) const fn applied(&self) -> Slot {
        self.applied
    }

    /// Does not count a `pause` of this process as work on the current batch.
    pub(crate) fn note_pause(&mut self, now: Instant, pause: Span) {
        self.busy_since = self.busy_since.map(|since| since.after(pause).min(now));
        self.inspection = self.inspection.map(|(it, since)| (it, since.after(pause).min(now)));
    }

    /// Since when commands would have to wait: for a batch, or for a backing Redis that has not
    /// answered its inspection. An idle node has only the latter to go by.
    pub(crate) fn watch_work(&mut self, now: Instant, store: &Reader) -> Option<Instant> {
        if !store.remote().is_some_and(Remote::is_awaited) {
            self.redis_idle_at = Some(now);
        }
        let known = |pending: u64| self.inspection.filter(|(it, _)| *it == pending);
        self.inspection = store
            .remote()
            .and_then(Remote::pending_inspection)
            .map(|it| known(it).unwrap_or((it, now)));
        self.busy_since.into_iter().chain(self.inspection.map(|(_, since)| since)).min()
    }

    /// Since when another thread has the state machine.
    pub(crate) const fn busy_since(&self) -> Option<Instant> {
        self.busy_since
    }

    /// Whether the state is at the floor of the feature versions or above, the first time it is.
    pub(crate) fn has_just_reached_floor(&mut self, store: &Reader) -> bool {
        store.feature_version() >= FEATURE_FLOOR
            && !std::mem::replace(&mut self.has_reached_floor, true)
    }

    pub(crate) const fn supported(&self) -> FeatureVersion {
        self.supported
    }

    pub(crate) const fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    pub(crate) const fn replay_end(&self) -> Option<Slot> {
        self.replay_end
    }

    pub(crate) const fn recovered(&self) -> Option<Instant> {
        self.recovered
    }
}

/// The message for a log or snapshot whose feature version is too new for this program.
#[must_use]
pub fn outdated(in_force: FeatureVersion, known: FeatureVersion) -> String {
    format!(
        "the cluster is at {in_force}, and this program supports only {known}: upgrade this node"
    )
}

#[cfg(test)]
mod tests {
    use warlock_paxos::Stamp;

    use super::*;

    #[test]
    fn batches_leave_the_core_thread_for_a_time_that_follows_the_slow_one() {
        let (zero, feature_version) = (Instant::from_nanos(0), FeatureVersion::FIRST);
        let is_inline = |took_ms, after_ms| {
            let (applier, store) = warlock_store::new(4);
            let machine = Machine::new(applier, LogTime::ZERO, 1);
            let mut runner = BatchRunner::new(machine, Slot::FIRST, feature_version, 1024);
            runner.note_recovered(zero);
            runner.note_pace(zero, Span::from_millis(took_ms));
            let batch = Batch::no_op(Stamp { log_time: LogTime::ZERO, seed: 1, feature_version });
            let decided = Decided { slot: Slot::FIRST, batch, tickets: vec![], chunks: vec![] };
            runner.start(zero.after(Span::from_millis(after_ms)), decided, &store);
            runner.busy_since().is_none()
        };
        assert!(is_inline(5, 0));
        assert!(!is_inline(6, 59) && is_inline(6, 60));
        assert!(!is_inline(500, 999) && is_inline(500, 1000));
    }

    #[test]
    fn only_the_wait_for_redis_stalls_a_batch_and_a_slow_script_does_not() {
        let (zero, feature_version) = (Instant::from_nanos(0), FeatureVersion::FIRST);
        let (applier, store) = warlock_store::new(4);
        let machine = Machine::new(applier, LogTime::ZERO, 1);
        let mut runner = BatchRunner::new(machine, Slot::FIRST, feature_version, 0);
        runner.note_recovered(zero);
        let batch = Batch::no_op(Stamp { log_time: LogTime::ZERO, seed: 1, feature_version });
        let decided = Decided { slot: Slot::FIRST, batch, tickets: vec![], chunks: vec![] };
        let work = runner.start(zero, decided, &store);

        // The batch computes: no tick finds a request to Redis under way.
        let mut now = zero;
        for _ in 0..10 {
            now = now.after(REDIS_PATIENCE);
            assert_eq!(runner.watch_work(now, &store), Some(zero));
            assert!(!runner.has_waited_too_long(now));
        }
        // From here on, Redis is not seen idle again.
        let late = now.after(REDIS_PATIENCE).after(Span::from_millis(1));
        assert!(!runner.has_waited_too_long(now.after(REDIS_PATIENCE)));
        assert!(runner.has_waited_too_long(late));
        runner.finish(work.machine, Slot::FIRST);
        assert!(!runner.has_waited_too_long(late));
    }
}
