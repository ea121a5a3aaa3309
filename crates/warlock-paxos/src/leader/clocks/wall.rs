//! The wall clocks of the nodes, and the date on which they agree.
//!
//! Any wall clock may be wrong by years, and no node can tell which one. So a minority never moves
//! the date. It moves forward only to a time that a quorum of clocks has reached, and back only to
//! a time that a quorum has not passed. Otherwise it keeps running.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::limits::WALL_CLOCK_MICROS;
use crate::base::{Instant, LogTime, NodeId, Run};
use crate::membership::Membership;

/// The last reading of each node's wall clock.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct WallClocks {
    /// Each reading with the instant when it arrived; `None` for a clock that was never set.
    shown: BTreeMap<NodeId, Option<(LogTime, Instant)>>,
}

/// The log time after an outage, as the wall clocks have measured it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Estimate {
    pub(super) micros: u64,
    /// Every voter has measured it, so none can have kept running.
    pub(super) is_confirmed: bool,
}

impl WallClocks {
    /// Records the wall clock of `node`, with the log time that it implies.
    pub(super) fn note(&mut self, now: Instant, node: NodeId, shown: LogTime) {
        let is_set = WALL_CLOCK_MICROS.contains(&shown.date_micros());
        self.shown.insert(node, is_set.then_some((shown, now)));
    }

    /// Whether `node` reports its wall clock.
    pub(super) fn is_known(&self, node: NodeId) -> bool {
        self.shown.contains_key(&node)
    }

    /// Forgets a node that is down, because its clock may be set meanwhile.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.shown.remove(&node);
    }

    /// The wall clock of `node`, if it is known. A clock that was never set reads 1970.
    pub(super) fn reading(&self, now: Instant, node: NodeId) -> Option<LogTime> {
        let shown = self.shown.get(&node)?;
        Some(shown.map_or(LogTime::ZERO, |(shown, at)| shown.after(now.since(at))))
    }

    /// Whether a quorum has reported its wall clocks.
    pub(super) fn are_known(&self, membership: &Membership) -> bool {
        let voters = membership.voters().iter();
        voters.filter(|node| self.shown.contains_key(node)).count() >= membership.quorum()
    }

    /// Corrects `date`, in microseconds since the Unix epoch, as far as a quorum of clocks agrees.
    pub(super) fn agreed(&self, now: Instant, membership: &Membership, date: u64) -> u64 {
        let mut readings: Vec<u64> =
            self.readings(now, membership).map(LogTime::date_micros).collect();
        readings.sort_unstable();
        let quorum = membership.quorum();
        let agree = |clocks: usize| clocks >= quorum || mutant!(AnyClockSetsDate);
        // A quorum of clocks is at or below `not_passed`, and a quorum is at or above `reached`.
        let not_passed = readings.iter().enumerate().find(|(before, _)| agree(before + 1));
        let reached = readings.iter().rev().enumerate().find(|(after, _)| agree(after + 1));
        let date = not_passed.map_or(date, |(_, at)| date.min(*at));
        reached.map_or(date, |(_, at)| date.max(*at))
    }

    /// The newest run that a voter has recorded, or else `logged`.
    pub(super) fn last_run(&self, now: Instant, membership: &Membership, logged: Run) -> Run {
        self.readings(now, membership).map(LogTime::run).fold(logged, Run::max)
    }

    /// The lowest log time that any voter's wall clock implies, if it is known for a quorum.
    /// `logged` is the time of the newest batch.
    ///
    /// Each wall clock counts from its own reading in the last run, because it may have been wrong
    /// and corrected since. Voters that stopped earlier complete the quorum, unless they missed
    /// another outage: they would charge it to keys that were written after it.
    pub(super) fn log_time(
        &self,
        now: Instant,
        membership: &Membership,
        logged: LogTime,
    ) -> Option<Estimate> {
        let last = self.last_run(now, membership, logged.run());
        let has_seen = |shown: &LogTime| shown.run() == last || mutant!(OutagesCountTwice);
        let readings = self.readings(now, membership).filter(has_seen);
        let mut log_times: Vec<u64> = readings.map(LogTime::micros).collect();
        let has_all = log_times.len() == membership.voters().len() || mutant!(QuorumConfirmsOutage);
        if log_times.len() < membership.quorum() {
            let is_earlier = |it: &LogTime| !has_seen(it) && it.run().is_continuous_with(last);
            // The log clock may have fallen behind since, and the date shows by how much.
            let by_date = |it: LogTime| it.date_micros().saturating_sub(logged.date_micros());
            let earlier = self.readings(now, membership).filter(is_earlier);
            log_times.extend(earlier.map(|it| it.micros().min(logged.micros() + by_date(it))));
        }
        let is_known = log_times.len() >= membership.quorum() || mutant!(OneClockKnowsTime);
        let micros = log_times.iter().copied().min().filter(|_| is_known)?;
        Some(Estimate { micros, is_confirmed: has_all && !last.is_unconfirmed_since(logged.run()) })
    }

    /// The readings of the voters whose clocks have been set.
    fn readings(&self, now: Instant, membership: &Membership) -> impl Iterator<Item = LogTime> {
        let voters = membership.voters().iter();
        let set = voters.filter(|node| self.shown.get(node).is_some_and(Option::is_some));
        set.filter_map(move |&node| self.reading(now, node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{Ballot, View};

    const NOW: Instant = Instant::from_nanos(77_000);
    const TRUTH: u64 = 1_800_000_000_000_000;
    const YEAR: u64 = 366 * 86_400 * 1_000_000;

    /// The agreed date in a cluster of `voters` nodes, of which the `known` clocks are reported.
    fn agreed(voters: u16, known: &[u64], date: u64) -> u64 {
        let mut clocks = WallClocks::default();
        for (number, &wall) in (1..).zip(known) {
            clocks.note(NOW, NodeId::new(number), LogTime::from_micros(wall));
        }
        let membership = Membership::new(View::new(1), (1..=voters).map(NodeId::new));
        clocks.agreed(NOW, &membership, date)
    }

    #[test]
    fn no_minority_moves_the_date() {
        for wrong in [0, YEAR, TRUTH - 9 * YEAR, TRUTH + 9 * YEAR, u64::MAX] {
            assert_eq!(agreed(3, &[wrong, TRUTH, TRUTH], TRUTH), TRUTH);
            assert_eq!(agreed(5, &[wrong, wrong, TRUTH, TRUTH, TRUTH], TRUTH), TRUTH);
            assert_eq!(agreed(3, &[wrong, TRUTH], TRUTH), TRUTH, "n3 is down");
        }
    }

    #[test]
    fn a_quorum_moves_the_date_in_both_directions() {
        assert_eq!(agreed(1, &[TRUTH], TRUTH + 9 * YEAR), TRUTH);
        assert_eq!(agreed(3, &[TRUTH, TRUTH + 9], TRUTH - 9 * YEAR), TRUTH, "the lowest");
        assert_eq!(agreed(3, &[TRUTH, TRUTH + 9], TRUTH + 9 * YEAR), TRUTH + 9);
        assert_eq!(agreed(3, &[TRUTH + 9 * YEAR, TRUTH, TRUTH + 9], TRUTH - YEAR), TRUTH + 9);
    }

    #[test]
    fn an_outage_lasts_as_long_as_the_slowest_clock_of_a_majority_says() {
        let later = Run::of(Ballot { view: View::new(1), round: 2, node: NodeId::new(1) });
        let (first, marked) = (Run::NONE, later.marked(true));
        let restarted = later.following(first, true);
        for (logged, shown, expected) in [
            (first, &[(20, first)][..], None),
            (first, &[(20, first), (YEAR, first)], Some((20, false))),
            (first, &[(20, first), (30, first), (10, first)], Some((10, true))),
            // Voters that stopped earlier count only if they are needed, and no more than the date.
            (later, &[(20, later), (30, later), (10, first)], Some((20, false))),
            (first, &[(20, later), (30, first), (10, first)], Some((10, false))),
            (later, &[(YEAR, later), (YEAR, first)], Some((40, false))),
            // A voter that has missed an outage knows only the sum of both.
            (first, &[(20, restarted), (30, first), (10, first)], None),
            (restarted, &[(20, first), (30, first), (10, first)], None),
            // These readings include an outage that no batch has given back to the locks.
            (first, &[(20, marked); 3], Some((20, false))),
            (marked, &[(20, marked); 3], Some((20, true))),
        ] {
            let mut clocks = WallClocks::default();
            for (node, &(log, run)) in (1..).zip(shown) {
                let shown = LogTime::from_micros(log).dated(TRUTH).in_run(run);
                clocks.note(NOW, NodeId::new(node), shown);
            }
            let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
            let logged = LogTime::from_micros(0).dated(TRUTH - 40).in_run(logged);
            let found = clocks.log_time(NOW, &membership, logged);
            assert_eq!(found.map(|it| (it.micros, it.is_confirmed)), expected, "{shown:?}");
        }
    }

    #[test]
    fn clocks_that_were_never_set_are_none() {
        assert_eq!(agreed(3, &[5, 6, 7], TRUTH), TRUTH);
        assert_eq!(agreed(3, &[5, TRUTH, TRUTH], TRUTH - YEAR), TRUTH);
        assert_eq!(agreed(3, &[5, TRUTH], TRUTH - YEAR), TRUTH - YEAR, "one is no quorum");
    }
}
