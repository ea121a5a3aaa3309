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

    /// The lowest log time that any voter's wall clock implies, if it is known for all voters.
    /// `run` is that of the newest batch.
    ///
    /// Each wall clock counts from its own reading in the last run, because it may have been wrong
    /// and corrected since. A voter that missed that run does not count: it would charge an earlier
    /// outage to keys that were written after it.
    pub(super) fn log_time(&self, now: Instant, membership: &Membership, run: Run) -> Option<u64> {
        let last = self.readings(now, membership).map(LogTime::run).fold(run, Run::max);
        let has_seen = |shown: &LogTime| shown.run() == last || mutant!(OutagesCountTwice);
        let readings = self.readings(now, membership).filter(has_seen);
        let log_times: Vec<u64> = readings.map(LogTime::micros).collect();
        let all = membership.voters().len();
        let enough = if mutant!(QuorumKnowsTime) { membership.quorum() } else { all };
        log_times.iter().copied().min().filter(|_| log_times.len() >= enough)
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
    use crate::base::View;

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
    fn an_outage_has_a_length_only_if_nobody_may_have_gone_on() {
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let mut clocks = WallClocks::default();
        for (node, log) in [(1, 20), (2, 30)] {
            clocks.note(NOW, NodeId::new(node), LogTime::from_micros(log).dated(TRUTH));
            assert_eq!(clocks.log_time(NOW, &membership, Run::NONE), None);
        }
        // The other clocks were behind while the log clock ran, and have been corrected since.
        clocks.note(NOW, NodeId::new(3), LogTime::from_micros(10).dated(TRUTH + YEAR));
        assert_eq!(clocks.log_time(NOW, &membership, Run::NONE), Some(10));
        // One voter has missed an outage that did not count, and knows only the sum of both
        // outages.
        let run = Run { part: 1, ..Run::NONE };
        for (node, run) in [(1, run), (2, run), (3, Run::NONE)] {
            let shown = LogTime::from_micros(10).dated(TRUTH).in_run(run);
            clocks.note(NOW, NodeId::new(node), shown);
        }
        assert_eq!(clocks.log_time(NOW, &membership, run), None);
        assert_eq!(clocks.log_time(NOW, &membership, Run::NONE), None, "nothing was written since");
    }

    #[test]
    fn clocks_that_were_never_set_are_none() {
        assert_eq!(agreed(3, &[5, 6, 7], TRUTH), TRUTH);
        assert_eq!(agreed(3, &[5, TRUTH, TRUTH], TRUTH - YEAR), TRUTH);
        assert_eq!(agreed(3, &[5, TRUTH], TRUTH - YEAR), TRUTH - YEAR, "one is no quorum");
    }
}
