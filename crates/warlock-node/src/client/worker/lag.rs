//! Tracks since when a renewal may have been waiting for one worker.
//!
//! A request that arrives during one turn is read in the next, and leaves for the log at its end.
//! After a slow turn, the worker is therefore behind by that turn and the current one. A renewal
//! waits longer only behind earlier requests of its own connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use warlock_paxos::Instant;

use crate::api::worker::ConnectionId;
use crate::client::limits::RENEWAL_HELD_TURNS;
use crate::scheduler::stalls::{LagCell, SETTLING, SLOW_TURN};

/// How far a worker is behind its clients.
#[derive(Debug)]
pub(crate) struct Lag {
    cell: Arc<LagCell>,
    /// Every renewal that arrived before this time has left for the log.
    since: Instant,
    /// The worker has caught up if no slow turn begins before this time.
    until: Instant,
    /// The connections that held a renewal back at the end of the last slow turn.
    held: BTreeMap<ConnectionId, Held>,
    /// The start of the last slow turn, or of the current turn if the worker has caught up.
    polled: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    since: Instant,
    turns: usize,
}

impl Lag {
    pub(super) const fn new(cell: Arc<LagCell>, now: Instant) -> Self {
        Self { cell, since: now, until: now, held: BTreeMap::new(), polled: now }
    }

    pub(super) fn begin_turn(&mut self, now: Instant) {
        if now >= self.until {
            self.since = now;
            self.polled = now;
            self.held.clear();
        }
        self.cell.begin_turn(self.since);
    }

    /// Records which connections hold a renewal back at the end of a slow turn.
    pub(super) fn note_held(&mut self, connections: impl Iterator<Item = ConnectionId>) {
        let held = connections.map(|id| {
            let known = self.held.get(&id).filter(|held| held.turns < RENEWAL_HELD_TURNS);
            let held = known.copied().unwrap_or(Held { since: self.polled, turns: 0 });
            (id, Held { turns: held.turns + 1, ..held })
        });
        self.held = held.collect();
    }

    pub(super) fn end_turn(&mut self, began: Instant, ended: Instant) {
        if ended.since(began) > SLOW_TURN {
            self.polled = began;
            self.since = self.held.values().map(|held| held.since).fold(began, Instant::min);
            // Short turns in between do not end the lag: a request may be waiting for the master.
            self.until = ended.after(ended.since(self.since).min(SETTLING));
        }
        self.cell.end_turn(self.since, self.until);
    }

    /// The earliest time at which a connection or a request that is new in this turn has arrived.
    pub(crate) const fn polled(&self) -> Instant {
        self.polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheduler::stalls::Stalls;

    const fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(milliseconds * 1_000_000)
    }

    /// Runs turns of 100 ms, and returns what the host reports near the end of each.
    fn reports(holds: impl IntoIterator<Item = bool>) -> Vec<Instant> {
        let stalls = Stalls::default();
        let mut lag = Lag::new(stalls.add_worker(), at(0));
        let turns = (100..).step_by(100).zip(holds).map(|(began, holds)| {
            lag.begin_turn(at(began));
            let report = stalls.renewals_wait_since(at(began + 90));
            lag.note_held(holds.then_some(ConnectionId(1)).into_iter());
            lag.end_turn(at(began), at(began + 100));
            report.unwrap()
        });
        turns.collect()
    }

    #[test]
    fn under_sustained_load_the_report_follows_the_previous_turn() {
        assert_eq!(reports([false; 4]), [100, 100, 200, 300].map(at));
    }

    #[test]
    fn a_held_renewal_keeps_its_arrival_until_it_leaves() {
        assert_eq!(reports([false, true, true, false, false]), [100, 100, 100, 100, 400].map(at));
    }

    #[test]
    fn a_connection_that_always_holds_a_renewal_does_not_stop_expiry() {
        let reports = reports([true; RENEWAL_HELD_TURNS + 2]);
        assert_eq!(reports[RENEWAL_HELD_TURNS..], [100, 100 * RENEWAL_HELD_TURNS as u64].map(at));
    }

    #[test]
    fn the_lag_outlasts_a_short_turn_and_ends_while_the_worker_is_idle() {
        let stalls = Stalls::default();
        let mut lag = Lag::new(stalls.add_worker(), at(0));
        for (began, ended) in [(100, 900), (901, 902)] {
            lag.begin_turn(at(began));
            lag.end_turn(at(began), at(ended));
        }
        assert_eq!([910, 1010].map(|ms| stalls.renewals_wait_since(at(ms))), [Some(at(100)), None]);
    }
}
