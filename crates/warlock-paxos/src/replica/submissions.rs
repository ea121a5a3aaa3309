//! The commands of this node's clients, from submission until their outcome is known (Fate).
//!
//! Each submission is proposed to one master at a time. It goes to another master only with proof
//! that the first proposal can never take effect: either the master declined it before it had a
//! slot, or this node has applied a later master's barrier without finding it.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::base::limits::SUBMISSIONS_BYTES_MAX;
use crate::base::{Ballot, Incarnation, Instant, NodeId, Origin, Slot, Span};
use crate::replica::awake::{Awake, in_force};
use crate::role::{Emit, Fate, Mastership, Notice, Outputs};
use crate::wire::{Declined, Message, Propose};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Sent {
    ballot: Ballot,
    sequence: u64,
}

#[derive(Clone, Debug, Hash)]
struct Submission {
    ticket: u64,
    commands: Bytes,
    deadline: Instant,
    sent: Option<Sent>,
}

/// The submissions of one node in the order in which clients must see their replies.
#[derive(Clone, Debug, Hash)]
pub(super) struct Submissions {
    node: NodeId,
    incarnation: Incarnation,
    next_sequence: u64,
    waiting: VecDeque<Submission>,
    bytes: usize,
    resend_at: Option<Instant>,
    resend_after: Span,
    /// The round trip to the master.
    round_trip: Span,
    /// How often all proposals were resent since one was last applied.
    resends: u32,
    awake_until: Option<Instant>,
}

/// How many times the resend interval doubles. A slow link needs long for a large backlog, and
/// resending makes it no faster.
const RESENDS_DOUBLED: u32 = 2;

impl Submissions {
    pub(super) const fn new(
        node: NodeId,
        incarnation: Incarnation,
        first_sequence: u64,
        resend_after: Span,
    ) -> Self {
        Self {
            node,
            incarnation,
            next_sequence: first_sequence,
            waiting: VecDeque::new(),
            bytes: 0,
            resend_at: None,
            resend_after,
            round_trip: Span::ZERO,
            resends: 0,
            awake_until: None,
        }
    }

    /// Queues commands. Returns `false`, and does nothing, if the queue is full.
    pub(super) fn submit(&mut self, ticket: u64, commands: Bytes, deadline: Instant) -> bool {
        if self.bytes > 0 && self.bytes + commands.len() > SUBMISSIONS_BYTES_MAX {
            return false;
        }
        self.bytes += commands.len();
        self.waiting.push_back(Submission { ticket, commands, deadline, sent: None });
        true
    }

    /// Proposes the unsent submissions, once every proposal to an earlier master is known to be
    /// applied or void.
    pub(super) fn flush(
        &mut self,
        now: Instant,
        mastership: Option<Mastership>,
        applied: Slot,
        out: &mut Outputs,
    ) {
        let Some(Mastership { ballot, barrier, via }) = mastership else {
            return;
        };
        // The proposed submissions are at the front of the queue, all under one ballot.
        let proven = applied >= barrier || mutant!(WriteRetried);
        let proven = proven && !mutant!(NoReproposal);
        if proven && self.proposed_to().is_some_and(|earlier| earlier < ballot) {
            self.waiting.iter_mut().for_each(|waiting| waiting.sent = None);
        }
        if self.proposed_to().is_some_and(|other| other != ballot) {
            return;
        }
        let first_unsent = self.waiting.partition_point(|waiting| waiting.sent.is_some());
        for index in first_unsent..self.waiting.len() {
            let sequence = self.next_sequence;
            self.next_sequence += 1;
            self.waiting[index].sent = Some(Sent { ballot, sequence });
            self.send(index, via, out);
        }
        let last = self.waiting.back().map(|last| last.sent.map(|sent| sent.ballot));
        assert!(last.is_none_or(|to| to == Some(ballot)), "Fate: proposals wait for two masters");
        if self.resend_at.is_none() && !self.waiting.is_empty() {
            self.resend_at = Some(now.after(self.patience()));
        }
    }

    /// Marks the declined proposals as unsent.
    pub(super) fn decline(&mut self, declined: &Declined) {
        for waiting in &mut self.waiting {
            let refused = |sent: Sent| {
                sent.ballot == declined.ballot && sent.sequence >= declined.from_sequence
            };
            if waiting.sent.is_some_and(refused) {
                waiting.sent = None;
            }
        }
    }

    /// Removes a proposal that is being applied, and returns its ticket unless it has timed out.
    ///
    /// A master logs one node's proposals in order. So earlier ones that still wait will never be
    /// applied: a later master has filled their slots with something else.
    pub(super) fn applied(
        &mut self,
        now: Instant,
        origin: Origin,
        out: &mut Outputs,
    ) -> Option<u64> {
        if (origin.node, origin.incarnation) != (self.node, self.incarnation) {
            return None;
        }
        let next = |waiting: &VecDeque<Submission>| Some(waiting.front()?.sent?.sequence);
        while next(&self.waiting).is_some_and(|sequence| sequence < origin.sequence) {
            let Some(Submission { ticket, .. }) = self.pop() else { break };
            out.notify(Notice::Failed { ticket, fate: Fate::NotExecuted });
        }
        let own = if next(&self.waiting)? == origin.sequence { self.pop() } else { None };
        // One that has timed out also shows that the link works.
        self.resends = 0;
        self.resend_at = (!self.waiting.is_empty()).then(|| now.after(self.patience()));
        own.map(|submission| submission.ticket)
    }

    /// Fails all proposed submissions with an unknown outcome, because a snapshot has replaced
    /// slots that may have contained them. No later slot can prove them void, so they must not be
    /// proposed again.
    pub(super) fn handle_skipped(&mut self, out: &mut Outputs) {
        while self.proposed_to().is_some() {
            let Some(Submission { ticket, .. }) = self.pop() else { break };
            out.notify(Notice::Failed { ticket, fate: Fate::Unknown });
        }
        assert!(self.waiting.iter().all(|it| it.sent.is_none()), "Fate: a skipped proposal waits");
    }

    /// Fails all submissions, because this node will never learn their outcome.
    pub(super) fn give_up(&mut self, out: &mut Outputs) {
        self.handle_skipped(out);
        while let Some(Submission { ticket, sent, .. }) = self.pop() {
            assert!(sent.is_none(), "Fate: a proposed submission is reported as not executed");
            out.notify(Notice::Failed { ticket, fate: Fate::NotExecuted });
        }
    }

    /// Also shortens a wait that began under a longer measurement.
    pub(super) fn note_round_trip(&mut self, now: Instant, round_trip: Span) {
        self.round_trip = round_trip;
        self.resend_at = self.resend_at.map(|at| at.min(now.after(self.resend_interval())));
    }

    /// Ends the backoff of an outage. A lost proposal holds up all later ones until it is resent.
    pub(super) fn note_new_master(&mut self, now: Instant) {
        self.resends = 0;
        self.note_round_trip(now, self.round_trip);
    }

    fn resend_interval(&self) -> Span {
        self.patience().per_mille(1000 << self.resends)
    }

    /// How long a proposal may take. The master's own round to a quorum is shorter than a lease.
    const fn patience(&self) -> Span {
        self.resend_after.with_round_trips(1, self.round_trip)
    }

    pub(super) const fn note_lease(&mut self, lease: Span) {
        self.resend_after = lease;
    }

    pub(super) fn note_awake(&mut self, awake: Awake) {
        self.awake_until = Some(awake.until);
        self.waiting.iter_mut().for_each(|it| it.deadline = awake.postponed(it.deadline));
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        Instant::earliest([self.next_deadline(), self.resend_at])
    }

    fn next_deadline(&self) -> Option<Instant> {
        in_force(self.waiting.front()?.deadline, self.awake_until)
    }

    /// Fails overdue submissions, and resends proposals that may have been lost.
    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        mastership: Option<Mastership>,
        out: &mut Outputs,
    ) {
        while self.next_deadline().is_some_and(|deadline| deadline <= now) {
            let Some(overdue) = self.pop() else { break };
            let open = overdue.sent.is_some() && !mutant!(NotExecutedForUnknown);
            let fate = if open { Fate::Unknown } else { Fate::NotExecuted };
            out.notify(Notice::Failed { ticket: overdue.ticket, fate });
        }
        if self.resend_at.is_none_or(|at| now < at) {
            return;
        }
        assert!(self.are_in_order(), "Fate: proposals would be resent out of order");
        self.resends = (self.resends + 1).min(RESENDS_DOUBLED);
        self.resend_at = (!self.waiting.is_empty()).then(|| now.after(self.resend_interval()));
        self.send_again(mastership, out);
    }

    /// Resends the proposals that are addressed to this master.
    pub(super) fn send_again(&self, mastership: Option<Mastership>, out: &mut Outputs) {
        let Some(Mastership { ballot, via, .. }) = mastership else {
            return;
        };
        for index in 0..self.waiting.len() {
            if self.waiting[index].sent.is_some_and(|sent| sent.ballot == ballot) {
                self.send(index, via, out);
            }
        }
    }

    /// Whether the proposed submissions come first, under one ballot and with rising sequences.
    pub(super) fn are_in_order(&self) -> bool {
        let sequences: Vec<u64> = self
            .waiting
            .iter()
            .map(|waiting| waiting.sent.map_or(u64::MAX, |sent| sent.sequence))
            .collect();
        let front = self.proposed_to();
        let mut ballots = self.waiting.iter().filter_map(|waiting| Some(waiting.sent?.ballot));
        let ordered = sequences.windows(2).all(|pair| pair[0] < pair[1] || pair == [u64::MAX; 2]);
        ordered && ballots.all(|ballot| Some(ballot) == front)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The ballot to which the waiting proposals were sent.
    fn proposed_to(&self) -> Option<Ballot> {
        Some(self.waiting.front()?.sent?.ballot)
    }

    fn send(&self, index: usize, via: NodeId, out: &mut Outputs) {
        let Submission { commands, sent, .. } = &self.waiting[index];
        let Some(Sent { ballot, sequence }) = *sent else {
            return;
        };
        // A proposal that was applied or has timed out is no predecessor, whether or not the master
        // took it.
        let before = index.checked_sub(1).and_then(|before| self.waiting[before].sent);
        let previous = before.filter(|sent| sent.ballot == ballot).map(|sent| sent.sequence);
        let origin = Origin { node: self.node, incarnation: self.incarnation, sequence };
        let propose = Propose { ballot, origin, previous, commands: commands.clone() };
        out.send(via, Message::Propose(propose));
    }

    fn pop(&mut self) -> Option<Submission> {
        let submission = self.waiting.pop_front()?;
        self.bytes -= submission.commands.len();
        assert!(self.bytes == 0 || !self.waiting.is_empty(), "an empty queue counts bytes");
        Some(submission)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::View;
    use crate::role::Output;

    const NODE: NodeId = NodeId::new(2);
    const INCARNATION: Incarnation = Incarnation::new(7);

    fn ballot(round: u64) -> Ballot {
        Ballot { view: View::new(1), round, node: NodeId::new(1) }
    }

    fn master(round: u64, barrier: Slot) -> Option<Mastership> {
        Some(Mastership { ballot: ballot(round), barrier, via: NodeId::new(1) })
    }

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn submissions(tickets: u64) -> Submissions {
        let mut submissions = Submissions::new(NODE, INCARNATION, 100, Span::from_millis(500));
        for ticket in 1..=tickets {
            assert!(submissions.submit(ticket, Bytes::from_static(b"x"), at(1000 + ticket)));
        }
        submissions
    }

    fn origin(sequence: u64) -> Origin {
        Origin { node: NODE, incarnation: INCARNATION, sequence }
    }

    /// The proposals among the outputs: round, sequence and predecessor.
    fn proposed(out: &mut Vec<Output>) -> Vec<(u64, u64, Option<u64>)> {
        let mut proposed = Vec::new();
        for output in out.drain(..) {
            if let Output::Send { message: Message::Propose(m), .. } = output {
                proposed.push((m.ballot.round, m.origin.sequence, m.previous));
            }
        }
        proposed
    }

    fn failed(out: &mut Vec<Output>) -> Vec<(u64, Fate)> {
        let mut failed = Vec::new();
        for output in out.drain(..) {
            if let Output::Notify(Notice::Failed { ticket, fate }) = output {
                failed.push((ticket, fate));
            }
        }
        failed
    }

    #[test]
    fn they_wait_for_a_master_and_then_go_in_order() {
        let (mut submissions, mut out) = (submissions(2), Vec::new());
        submissions.flush(at(0), None, Slot::FIRST, &mut out);
        assert_eq!(proposed(&mut out), []);
        submissions.flush(at(0), master(1, Slot::FIRST), Slot::FIRST, &mut out);
        assert_eq!(proposed(&mut out), [(1, 100, None), (1, 101, Some(100))]);
        assert_eq!(submissions.applied(at(0), origin(100), &mut out), Some(1));
        assert_eq!(submissions.applied(at(0), origin(100), &mut out), None);
        assert_eq!(submissions.applied(at(0), origin(101), &mut out), Some(2));
    }

    #[test]
    fn a_new_master_gets_them_only_after_its_barrier() {
        let (mut submissions, mut out) = (submissions(1), Vec::new());
        submissions.flush(at(0), master(1, Slot::FIRST), Slot::FIRST, &mut out);
        out.clear();
        let next = master(2, Slot::new(9));
        submissions.flush(at(0), next, Slot::new(8), &mut out);
        assert_eq!(proposed(&mut out), []);
        submissions.flush(at(0), next, Slot::new(9), &mut out);
        assert_eq!(proposed(&mut out), [(2, 101, None)]);
    }

    #[test]
    fn a_new_master_is_asked_again_without_the_backoff_of_the_outage() {
        let (mut submissions, mut out) = (submissions(0), Vec::new());
        assert!(submissions.submit(1, Bytes::from_static(b"x"), at(60_000)));
        let silent = master(1, Slot::FIRST);
        submissions.flush(at(0), silent, Slot::FIRST, &mut out);
        [500, 1500].into_iter().for_each(|ms| submissions.handle_timeout(at(ms), silent, &mut out));
        assert_eq!(submissions.next_timeout(), Some(at(3500)));
        submissions.note_new_master(at(1600));
        assert_eq!(submissions.next_timeout(), Some(at(2100)));
    }

    #[test]
    fn one_that_is_passed_over_was_not_executed() {
        let (mut submissions, mut out) = (submissions(3), Vec::new());
        submissions.flush(at(0), master(1, Slot::FIRST), Slot::FIRST, &mut out);
        out.clear();
        assert_eq!(submissions.applied(at(0), origin(102), &mut out), Some(3));
        assert_eq!(failed(&mut out), [(1, Fate::NotExecuted), (2, Fate::NotExecuted)]);
    }

    #[test]
    fn proposals_of_others_and_of_other_incarnations_are_none_of_ours() {
        let (mut submissions, mut out) = (submissions(1), Vec::new());
        submissions.flush(at(0), master(1, Slot::FIRST), Slot::FIRST, &mut out);
        let stranger = Origin { node: NodeId::new(3), ..origin(100) };
        let earlier = Origin { incarnation: Incarnation::new(8), ..origin(100) };
        assert_eq!(submissions.applied(at(0), stranger, &mut out), None);
        assert_eq!(submissions.applied(at(0), earlier, &mut out), None);
        assert_eq!(submissions.applied(at(0), origin(99), &mut out), None);
        assert_eq!(submissions.applied(at(0), origin(100), &mut out), Some(1));
    }

    #[test]
    fn deadlines_tell_unknown_if_proposed_and_not_executed_if_not() {
        let (mut submissions, mut out) = (submissions(1), Vec::new());
        let master = master(1, Slot::FIRST);
        submissions.flush(at(0), master, Slot::FIRST, &mut out);
        assert!(submissions.submit(9, Bytes::from_static(b"y"), at(1001)));
        out.clear();
        submissions.handle_timeout(at(1000), None, &mut out);
        assert_eq!(failed(&mut out), []);
        submissions.handle_timeout(at(1001), None, &mut out);
        assert_eq!(failed(&mut out), [(1, Fate::Unknown), (9, Fate::NotExecuted)]);
    }

    #[test]
    fn a_pause_of_the_process_does_not_count_towards_a_deadline() {
        let (mut submissions, mut out) = (submissions(1), Vec::new());
        let awake = |now: u64, pause| Awake {
            pause: Span::from_millis(pause),
            until: at(now + 300),
            latest_deadline: at(now + 1000),
        };
        submissions.note_awake(awake(0, 0));
        submissions.handle_timeout(at(9000), None, &mut out);
        assert_eq!(submissions.next_timeout(), None, "the host has yet to notice");
        assert!(submissions.submit(9, Bytes::from_static(b"y"), at(10_000)));
        submissions.note_awake(awake(9000, 8700));
        submissions.note_awake(awake(9700, 0));
        submissions.handle_timeout(at(9700), None, &mut out);
        assert_eq!(failed(&mut out), []);
        submissions.handle_timeout(at(10_000), None, &mut out);
        assert_eq!(failed(&mut out), [(1, Fate::NotExecuted), (9, Fate::NotExecuted)]);
    }

    #[test]
    fn what_was_proposed_before_slots_were_skipped_is_unknown() {
        let (mut submissions, mut out) = (submissions(2), Vec::new());
        submissions.flush(at(0), master(1, Slot::FIRST), Slot::FIRST, &mut out);
        assert!(submissions.submit(9, Bytes::from_static(b"y"), at(1001)));
        out.clear();
        submissions.handle_skipped(&mut out);
        assert_eq!(failed(&mut out), [(1, Fate::Unknown), (2, Fate::Unknown)]);
        let next = master(2, Slot::new(9));
        submissions.flush(at(0), next, Slot::new(9), &mut out);
        assert_eq!(proposed(&mut out), [(2, 102, None)], "only what was never proposed");
        assert_eq!(submissions.applied(at(0), origin(101), &mut out), None);
        assert_eq!(submissions.applied(at(0), origin(102), &mut out), Some(9));
        assert_eq!(failed(&mut out), []);
    }

    #[test]
    fn what_is_sent_again_waits_only_for_what_still_waits() {
        let (mut submissions, mut out) = (submissions(3), Vec::new());
        let master = master(1, Slot::FIRST);
        submissions.flush(at(0), master, Slot::FIRST, &mut out);
        out.clear();
        submissions.handle_timeout(at(1001), master, &mut out);
        assert_eq!(proposed(&mut out), [(1, 101, None), (1, 102, Some(101))]);
    }

    #[test]
    fn a_proposal_that_is_applied_too_late_also_shortens_the_wait_for_a_resend() {
        let (mut submissions, mut out) = (submissions(1), Vec::new());
        let master = master(1, Slot::FIRST);
        assert!(submissions.submit(2, Bytes::from_static(b"x"), at(9000)));
        submissions.flush(at(0), master, Slot::FIRST, &mut out);
        [500, 1500]
            .into_iter()
            .for_each(|now| submissions.handle_timeout(at(now), master, &mut out));
        assert_eq!(submissions.next_timeout(), Some(at(3500)));
        assert_eq!(submissions.applied(at(1600), origin(100), &mut out), None);
        assert_eq!(submissions.next_timeout(), Some(at(2100)));
    }

    #[test]
    fn the_wait_for_a_resend_shrinks_with_the_round_trip() {
        let (mut submissions, mut out) = (submissions(1), Vec::new());
        let master = master(1, Slot::FIRST);
        submissions.note_round_trip(at(0), Span::from_millis(5000));
        submissions.flush(at(0), master, Slot::FIRST, &mut out);
        out.clear();
        for (now, millis) in [(200, 1), (250, 1), (260, 900)] {
            submissions.note_round_trip(at(now), Span::from_millis(millis));
            assert_eq!(submissions.next_timeout(), Some(at(702)));
        }
        submissions.handle_timeout(at(702), master, &mut out);
        assert_eq!(proposed(&mut out), [(1, 100, None)]);
    }

    #[test]
    fn declined_ones_go_to_the_next_master_under_new_sequences() {
        let (mut submissions, mut out) = (submissions(3), Vec::new());
        submissions.flush(at(0), master(1, Slot::FIRST), Slot::FIRST, &mut out);
        out.clear();
        submissions.decline(&Declined { ballot: ballot(1), from_sequence: 101 });
        let next = master(2, Slot::new(9));
        submissions.flush(at(0), next, Slot::FIRST, &mut out);
        assert_eq!(proposed(&mut out), [], "the first may still be in the log");
        assert_eq!(submissions.applied(at(0), origin(100), &mut out), Some(1));
        submissions.flush(at(0), next, Slot::FIRST, &mut out);
        assert_eq!(proposed(&mut out), [(2, 103, None), (2, 104, Some(103))]);
        assert!(submissions.are_in_order());
    }

    #[test]
    fn too_much_is_refused_but_one_alone_never() {
        let mut submissions = submissions(0);
        let all = Bytes::from(alloc::vec![0; SUBMISSIONS_BYTES_MAX]);
        assert!(submissions.submit(1, all, at(1)));
        assert!(!submissions.submit(2, Bytes::from_static(b"x"), at(1)));
        submissions.handle_timeout(at(1), None, &mut Vec::new());
        let one_more = Bytes::from(alloc::vec![0; SUBMISSIONS_BYTES_MAX + 1]);
        assert!(submissions.submit(3, one_more, at(2)));
    }
}
