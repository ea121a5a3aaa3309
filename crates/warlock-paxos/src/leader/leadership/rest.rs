//! Leaves time for a member that catches up.
//!
//! A master decides as fast as it applies. Under full load, a member that has missed a part of the
//! log and applies just as fast would stay that far behind for ever, and serve nothing. The master
//! therefore applies for only half of the time, while that lets such a member gain on it. A member
//! that is slower still costs nothing.

use alloc::vec::Vec;

use crate::base::limits::WINDOW_MAX;
use crate::base::{Instant, NodeId, Slot, Span};

/// A member catches up while it lacks what the master had applied this long ago.
const LAG_MAX: Span = Span::from_millis(1000);

/// A member reports what it has learned only when all of one reply is applied. After so long
/// without progress, it is taken to hang.
const STANDSTILL_MAX: Span = Span::from_millis(10_000);

/// Shorter rests add up first, because a timer would prolong each of them.
const REST_MIN: Span = Span::from_millis(10);

/// The longest rest, and how long the master goes on resting for a member that is no longer heard.
const REST_MAX: Span = Span::from_millis(1000);

/// The members that lag, and how long the master rests for them.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Rest {
    /// There are few, and a map would add kilobytes to the module of rooms.
    laggards: Vec<Laggard>,
    /// Since when a slot is being applied. Nothing is timed while no member lags.
    busy_since: Option<Instant>,
    /// The sum of those times.
    busy: Span,
    /// Until when some member needs the master to rest.
    needed_until: Option<Instant>,
    /// When the master will have rested for as long as it has applied.
    even_at: Option<Instant>,
}

/// How far a member and the master were at one instant.
#[derive(Clone, Copy, Debug, Hash)]
struct Laggard {
    node: NodeId,
    at: Instant,
    applied: Slot,
    master_applied: Slot,
    master_busy: Span,
    /// In the period that ended then, it was late, and fast enough to gain on a master that rests.
    needs_rest: bool,
}

impl Rest {
    /// Records that a member at this `round_trip` has `applied` every slot below, and the master
    /// every slot below `master_applied`.
    pub(super) fn note_member(
        &mut self,
        now: Instant,
        (node, round_trip): (NodeId, Span),
        applied: Slot,
        master_applied: Slot,
    ) {
        if master_applied.distance_from(applied) <= WINDOW_MAX {
            self.laggards.retain(|it| it.node != node);
            return;
        }
        let master_busy = self.busy;
        let fresh =
            Laggard { node, at: now, applied, master_applied, master_busy, needs_rest: false };
        let Some(last) = self.laggards.iter_mut().find(|it| it.node == node) else {
            self.laggards.push(fresh);
            return;
        };
        let period = now.since(last.at);
        if applied != last.applied && period >= LAG_MAX.with_round_trips(1, round_trip) {
            // The master's slots over the time that it was busy, against the member's over all.
            let product = |slots: u64, nanos: u64| slots.saturating_mul(nanos);
            let busy = master_busy.nanos().saturating_sub(last.master_busy.nanos());
            let is_half_as_fast = product(applied.distance_from(last.applied), busy)
                > product(master_applied.distance_from(last.master_applied), period.nanos() / 2);
            let needs_rest = applied < last.master_applied && is_half_as_fast;
            *last = Laggard { needs_rest, ..fresh };
        }
        if last.needs_rest && now.since(last.at) < STANDSTILL_MAX {
            self.needed_until = Some(now.after(REST_MAX));
        }
    }

    /// Records whether a slot is being applied from `now` on.
    pub(super) fn note_busy(&mut self, now: Instant, is_busy: bool) {
        if let Some(since) = self.busy_since {
            let took = now.since(since);
            self.busy = self.busy.plus(took);
            let from = self.even_at.map_or(since, |at| at.max(since));
            let even_at = from.after(took.plus(took)).min(now.after(REST_MAX));
            self.even_at = self.needed_until.filter(|&until| now < until).map(|_| even_at);
        }
        self.busy_since = (is_busy && !self.laggards.is_empty()).then_some(now);
    }

    /// No slot is to be used before this instant.
    pub(super) fn end(&self) -> Option<Instant> {
        self.even_at.map(|at| at.before(REST_MIN))
    }
}
