//! The master's side of the lease: tracks which heartbeat rounds a quorum has granted (L1).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::{Instant, NodeId, Run, Timing};
use crate::membership::{Membership, Tally};

/// How many rounds can still be answered, unless more have been sent since the last granted one.
const ROUNDS_REMEMBERED: usize = 16;

#[derive(Clone, Debug, Hash)]
struct Round {
    number: u64,
    sent: Instant,
    /// The run of the log clock reading in this round's heartbeat.
    run: Option<Run>,
    /// Who has granted it, and until when each grant can be trusted. The latest end comes first.
    grants: Vec<(NodeId, Instant)>,
}

impl Round {
    fn add(&mut self, from: NodeId, end: Instant) {
        if mutant!(DuplicateAnswersCount) || self.grants.iter().all(|(node, _)| *node != from) {
            self.grants.insert(self.grants.partition_point(|(_, it)| *it >= end), (from, end));
        }
    }

    /// Until when the grants of a quorum can be trusted.
    fn end(&self, membership: &Membership) -> Option<Instant> {
        let mut tally = Tally::default();
        let last = self.grants.iter().find(|(node, _)| {
            tally.add(membership, *node);
            tally.is_quorum(membership)
        });
        last.map(|(_, end)| *end)
    }
}

/// The lease of one ballot, as far as its master can prove it.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct MasterLease {
    rounds: VecDeque<Round>,
    end: Option<Instant>,
    /// The newest round that a quorum has granted, and until when.
    granted: Option<(u64, Instant)>,
    /// The newest run that a quorum has heard.
    told: Option<Run>,
}

impl MasterLease {
    /// Records that round `number`, with a clock reading of `run`, is about to request the lease.
    pub(super) fn begin_round(&mut self, number: u64, sent: Instant, run: Option<Run>) {
        let is_over = |round: &Round| self.granted.is_some_and(|(it, _)| round.number <= it);
        while self.rounds.len() >= ROUNDS_REMEMBERED && self.rounds.front().is_some_and(is_over) {
            self.rounds.pop_front();
        }
        self.rounds.push_back(Round { number, sent, run, grants: Vec::new() });
    }

    /// Counts a grant with the lease of `timing` for round `number`. Returns whether it extended
    /// the lease or made a new run known to a quorum. Only grants of one round are summed, and
    /// count from when it was sent.
    pub(super) fn grant(
        &mut self,
        number: u64,
        from: NodeId,
        now: Instant,
        membership: &Membership,
        timing: &Timing,
    ) -> bool {
        let number = match mutant!(GrantsOfRoundsSummed) {
            false => number,
            true => self.rounds.back().map_or(number, |newest| newest.number),
        };
        let Some(round) = self.rounds.iter_mut().find(|round| round.number == number) else {
            return false;
        };
        let sent = if mutant!(LeaseFromReply) { now } else { round.sent };
        let trusted = match mutant!(LeaseWithoutMargin) {
            false => timing.lease_end(sent),
            true => sent.after(timing.lease()),
        };
        round.add(from, trusted);
        let Some(end) = round.end(membership) else { return false };
        let told = round.run > self.told;
        self.told = self.told.max(round.run);
        self.granted = self.granted.max(Some((number, end)));
        let longer = self.end.is_none_or(|known| known < end);
        if longer {
            self.end = Some(end);
        }
        longer || told
    }

    /// Whether round `number` belongs to this ballot and can still be granted.
    pub(super) fn has_round(&self, number: u64) -> bool {
        self.rounds.iter().any(|round| round.number == number)
    }

    /// Gives up the lease. Grants for rounds already sent no longer count (L5, M5).
    pub(super) fn give_up(&mut self) {
        *self = Self::default();
    }

    /// Whether a quorum has heard this ballot's log clock, in `run` or a later one.
    pub(super) fn has_told_time(&self, run: Run) -> bool {
        self.told >= Some(run)
    }

    /// When the lease ends; `None` before a quorum granted one round.
    pub(super) const fn end(&self) -> Option<Instant> {
        self.end
    }

    /// The newest round that a quorum has granted, and until when.
    pub(super) const fn basis(&self) -> Option<(u64, Instant)> {
        self.granted
    }

    /// Whether the lease is valid at `now`.
    pub(super) fn is_held(&self, now: Instant) -> bool {
        self.end.is_some_and(|end| now < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{Span, View};

    /// When the replies arrive.
    const LATER: Instant = Instant::from_nanos(9_000_000);

    fn three() -> Membership {
        Membership::new(View::new(1), [1, 2, 3].map(NodeId::new))
    }

    #[test]
    fn grants_of_different_rounds_are_not_summed() {
        let mut lease = MasterLease::default();
        lease.begin_round(1, Instant::from_nanos(0), None);
        lease.begin_round(2, Instant::from_nanos(100), None);
        assert!(!lease.grant(1, NodeId::new(1), LATER, &three(), &Timing::DEFAULT));
        assert!(!lease.grant(2, NodeId::new(2), LATER, &three(), &Timing::DEFAULT));
        assert_eq!(lease.end(), None);
    }

    #[test]
    fn lease_runs_from_the_sending_and_is_shortened_by_the_clock_error() {
        let mut lease = MasterLease::default();
        let sent = Instant::from_nanos(1_000_000);
        lease.begin_round(1, sent, None);
        lease.grant(1, NodeId::new(1), LATER, &three(), &Timing::DEFAULT);
        assert!(lease.grant(1, NodeId::new(3), LATER, &three(), &Timing::DEFAULT));
        assert_eq!(lease.end(), Some(sent.after(Span::from_millis(475))));
        assert!(lease.is_held(sent.after(Span::from_nanos(474_999_999))));
        assert!(!lease.is_held(sent.after(Span::from_millis(475))));
    }

    #[test]
    fn a_round_is_trusted_for_the_shortest_grant_of_its_best_quorum() {
        let (mut lease, sent) = (MasterLease::default(), Instant::from_nanos(0));
        // Far more rounds may be on their way than are remembered on a LAN.
        (1..100).for_each(|number| lease.begin_round(number, sent, None));
        for (node, granted, trusted) in
            [(1, 4000, None), (2, 200, Some(190)), (3, 2000, Some(1900))]
        {
            let timing = Timing::DEFAULT.with_lease(Span::from_millis(granted));
            lease.grant(1, NodeId::new(node), LATER, &three(), &timing);
            assert_eq!(lease.end(), trusted.map(|it| sent.after(Span::from_millis(it))));
        }
    }

    #[test]
    fn a_node_without_a_vote_and_a_second_answer_do_not_count() {
        let mut lease = MasterLease::default();
        lease.begin_round(1, Instant::from_nanos(0), None);
        assert!(!lease.grant(1, NodeId::new(9), LATER, &three(), &Timing::DEFAULT));
        assert!(!lease.grant(1, NodeId::new(2), LATER, &three(), &Timing::DEFAULT));
        assert!(!lease.grant(1, NodeId::new(2), LATER, &three(), &Timing::DEFAULT));
    }
}
