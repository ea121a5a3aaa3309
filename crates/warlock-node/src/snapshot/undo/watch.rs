//! The host's side: gathers flushes, and orders an undo point before a newer state is stored.

use std::collections::BTreeMap;

use warlock_paxos::{Incarnation, Instant, LogTime, Slot};
use warlock_store::Applier;
use warlock_wal::{Flush, Flushes};

use super::order::{UndoLimits, UndoOrder, UndoReport, UndoTerms};
use crate::api::shared::Shared;
use crate::snapshot::retention::LogRetention;
use crate::status::{FlushStatus, RollbackStatus};
use crate::util::date::Date;

/// Ticks between two orders, unless a state is stored. Each order costs two syncs.
const ORDER_TICKS: u64 = 10;

/// Ticks for which a flush delays the next stored state. An idle log records a decision within
/// two heartbeats, and a start discards the undecided records that a state covers.
const RECORD_TICKS: u64 = 4;

/// Ticks for which the log is not truncated past a flush, in case a state could not be delayed.
const HOLD_TICKS: u64 = 15;

/// The flushes that this process has applied.
#[derive(Debug)]
pub(crate) struct FlushWatch {
    limits: UndoLimits,
    incarnation: Incarnation,
    /// The flushes that the worker does not know yet.
    pending: Option<Box<UndoOrder>>,
    ticks: u64,
    next_order_tick: u64,
    next_state_tick: u64,
    /// A state waits for that tick, so further flushes do not move it.
    is_state_waiting: bool,
    /// The newest stored state at each recent flush, and the tick until which its log stays.
    held: BTreeMap<Slot, u64>,
    /// The dates of the stored states in microseconds, as far as this process knows them.
    dates: BTreeMap<Slot, u64>,
}

impl FlushWatch {
    pub(crate) const fn new(limits: UndoLimits, incarnation: Incarnation) -> Self {
        Self {
            limits,
            incarnation,
            pending: None,
            ticks: 0,
            next_order_tick: 0,
            next_state_tick: 0,
            is_state_waiting: false,
            held: BTreeMap::new(),
            dates: BTreeMap::new(),
        }
    }

    /// Records the flushes of the batch that `applier` has just applied.
    pub(crate) fn note_batch(
        &mut self,
        slot: Slot,
        time: LogTime,
        emptied: Vec<(u8, u64)>,
        log: &LogRetention,
        applier: &Applier,
    ) {
        for (db, keys) in emptied {
            if self.limits.time.nanos() == 0 {
                return;
            }
            let largest = [(db, Flush { slot, date_micros: time.date_micros(), keys })].into();
            let flushes = Flushes { last: slot, last_micros: time.micros(), largest };
            let order = self.pending.get_or_insert_with(|| {
                let engine = applier.engine().reader().map(|reader| (reader, self.incarnation));
                let (flushes, removed) = (flushes.clone(), Default::default());
                let log_start = log.start();
                Box::new(UndoOrder { first: slot, flushes, removed, log_start, engine })
            });
            order.flushes.include(&flushes);
            order.removed[usize::from(db)] += keys;
            self.held.insert(log.covered(), self.ticks + HOLD_TICKS);
            if !self.is_state_waiting {
                self.next_state_tick = self.ticks + RECORD_TICKS;
            }
        }
    }

    /// Counts a tick, and returns whether an order may follow.
    pub(crate) fn note_tick(&mut self) -> bool {
        self.ticks += 1;
        self.held.retain(|_, until| *until > self.ticks);
        self.ticks >= self.next_order_tick
    }

    /// Whether a snapshot or write-back that is due may start. If not, it may within a few ticks.
    pub(crate) const fn admit_state(&mut self) -> bool {
        self.is_state_waiting = self.ticks < self.next_state_tick;
        !self.is_state_waiting
    }

    /// Records the date of a stored state of the slots below `slot`.
    pub(crate) fn note_state(&mut self, slot: Slot, date_micros: u64) {
        self.dates.insert(slot, date_micros);
    }

    /// The order for the flushes since the last one. The worker must get it before the job that
    /// stores a later state.
    pub(crate) fn take_order(&mut self) -> Option<(Box<UndoOrder>, UndoTerms)> {
        let order = self.pending.take()?;
        self.next_order_tick = self.ticks + ORDER_TICKS;
        let terms = UndoTerms { limits: self.limits, now_micros: order.flushes.last_micros };
        Some((order, terms))
    }

    /// Publishes the worker's report. The log leads from the state at `oldest` to the present.
    pub(crate) fn publish(&mut self, report: &UndoReport, oldest: Slot, shared: &Shared) {
        self.dates = self.dates.split_off(&oldest);
        let date = self.dates.get(&oldest).filter(|_| oldest > Slot::FIRST);
        *shared.rollback.lock() = Some(RollbackStatus {
            // The state before the first slot is no cluster yet.
            oldest_slot: oldest.max(Slot::FIRST.next()).position(),
            oldest_time: date.map(|date| Date(*date).to_string()),
            flushes: FlushStatus::all_of(&report.points),
            kept_bytes: report.bytes,
        });
    }

    /// The first slot of the log that must stay until the recent flushes are recorded as decided.
    pub(crate) fn needed(&self) -> Option<Slot> {
        self.held.keys().next().copied()
    }

    pub(crate) fn terms(&self, now: Instant, shared: &Shared) -> UndoTerms {
        // In an idle cluster, no batch brings the time.
        let estimate = shared.log_clock.at(now).map_or(0, LogTime::micros);
        UndoTerms {
            limits: self.limits,
            now_micros: estimate.max(shared.store.clock().log_time_us),
        }
    }
}
