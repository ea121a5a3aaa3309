//! The scout: phase 1 for one ballot (PMMC 2.3).
//!
//! It collects promises until they are a quorum, and finds for each undecided slot the pvalue with
//! the highest ballot (P3). An acceptor does not count for a slot that it cannot read (P6). Replies
//! to other ballots never count (P4). A large promise comes in parts, and counts once it is whole.

use alloc::collections::BTreeMap;

use super::promise::{Added, Promise};
use crate::base::{Ballot, Instant, LogTime, NodeId, Slot, Span};
use crate::membership::{Membership, Tally};
use crate::role::{Adopted, Emit, Event, Outputs, Tell};
use crate::wire::{Batch, InForce, Message, P1a, P1b, PValue};

/// The factor by which a request for a part waits longer than the first request.
const PART_RETRY_FACTOR: u64 = 8;

/// Phase 1 of one ballot.
#[derive(Clone, Debug, Hash)]
pub struct Scout {
    ballot: Ballot,
    membership: Membership,
    decided_here: Slot,
    retry: Span,
    retry_at: Option<Instant>,
    promises: Tally,
    answers: BTreeMap<NodeId, Promise>,
    /// The promises of which parts are missing, and when the next part was last requested.
    incomplete: BTreeMap<NodeId, (Promise, Instant)>,
    done: bool,
    /// The lost slot that was last reported to the host.
    lost_logged: Option<Slot>,
}

impl Scout {
    /// Creates a scout for `ballot`, on a node that has decided every slot below `decided`.
    #[must_use]
    pub fn new(ballot: Ballot, membership: Membership, decided: Slot, retry: Span) -> Self {
        assert!(ballot.view == membership.view(), "P4: {ballot} scouts in {membership}");
        Self {
            ballot,
            membership,
            decided_here: decided,
            retry,
            retry_at: None,
            promises: Tally::default(),
            answers: BTreeMap::new(),
            incomplete: BTreeMap::new(),
            done: false,
            lost_logged: None,
        }
    }

    /// The ballot to be promised.
    #[must_use]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Sends `P1a` to every elector. The host calls this once, when it starts the scout.
    pub fn start(&mut self, now: Instant, out: &mut Outputs) {
        self.retry_at = Some(now.after(self.retry));
        let to = self.membership.electors().clone();
        out.broadcast(to, self.request(None));
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub const fn next_timeout(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Repeats `P1a` to the electors that have not promised. It may have been lost, or a grant may
    /// have ended.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outputs) {
        if self.retry_at.is_none_or(|at| now < at) {
            return;
        }
        assert!(!self.done, "P4: the finished scout of {} retries", self.ballot);
        self.retry_at = Some(now.after(self.retry));
        for to in self.promises.missing(&self.membership) {
            let Some((promise, asked_at)) = self.incomplete.get_mut(&to) else {
                out.send(to, self.request(None));
                continue;
            };
            if now >= asked_at.after(self.retry.per_mille(1000 * PART_RETRY_FACTOR)) {
                *asked_at = now;
                let rest = promise.end;
                out.send(to, self.request(Some(rest)));
            }
        }
    }

    /// Handles an acceptor's reply.
    pub fn handle_p1b(&mut self, now: Instant, from: NodeId, p1b: P1b, out: &mut Outputs) {
        if self.done || p1b.asked != self.ballot {
            return;
        }
        if p1b.promised > self.ballot {
            self.finish();
            out.tell(Tell::Preempted { ballot: self.ballot, by: p1b.promised });
            return;
        }
        if p1b.view < self.ballot.view {
            // The acceptor can promise once it knows the view.
            let record = self.membership.record().clone();
            out.send(from, Message::InForce(InForce { record }));
            out.send(from, self.request(None));
            return;
        }
        let is_wanted = self.membership.is_elector(from) && !self.promises.contains(from);
        if p1b.promised < self.ballot || !(is_wanted || mutant!(DuplicateAnswersCount)) {
            return;
        }
        let Some(answer) = self.collect(now, from, p1b, out) else { return };
        if !self.promises.add(&self.membership, from) {
            return;
        }
        let earlier = self.answers.insert(from, answer);
        assert!(earlier.is_none(), "P4: the promise of {from} is counted twice");
        // The local promise is required: two successive processes of this node could both use a
        // ballot that is not on its disk.
        let own = self.promises.contains(self.ballot.node) || mutant!(OwnPromiseNotNeeded);
        let enough = self.promises.is_election_quorum(&self.membership);
        if own && enough && self.every_slot_is_known(out) {
            assert!(self.answers.len() >= self.membership.quorum(), "P4: adopted without a quorum");
            self.finish();
            out.tell(Tell::Adopted(self.adopted(now).into()));
        }
    }

    /// Adds a part to the promise of `from`. Returns the promise once it is complete.
    fn collect(
        &mut self,
        now: Instant,
        from: NodeId,
        p1b: P1b,
        out: &mut Outputs,
    ) -> Option<Promise> {
        let new = (Promise::new(self.decided_here), now);
        let (promise, asked_at) = self.incomplete.entry(from).or_insert(new);
        match promise.add(now, p1b) {
            Added::Nothing => None,
            Added::Last => self.incomplete.remove(&from).map(|(promise, _)| promise),
            Added::Part => {
                *asked_at = now;
                let rest = promise.end;
                out.send(from, self.request(Some(rest)));
                // The request keeps the nodes whose promises are complete from campaigning.
                for (&to, promise) in self.answers.iter().filter(|it| *it.0 != self.ballot.node) {
                    out.send(to, self.request(Some(promise.end)));
                }
                out.tell(Tell::Collecting(self.ballot));
                None
            }
        }
    }

    fn request(&self, rest: Option<Slot>) -> Message {
        Message::P1a(P1a { ballot: self.ballot, decided: self.decided_here, rest })
    }

    fn finish(&mut self) {
        self.done = true;
        self.retry_at = None;
    }

    /// The first slot that no acceptor of the quorum knows to be decided.
    fn decided(&self) -> Slot {
        self.answers.values().map(|answer| answer.decided).fold(self.decided_here, Slot::max)
    }

    /// Whether each slot is readable on a quorum (P6).
    ///
    /// Once every elector has answered, waiting cannot help. A slot that was never decided may then
    /// be decided again, as a remaining copy or as a no-op. But if some disk records the slot as
    /// decided, a remaining copy may be one that lost. The slot is then lost, and filling it would
    /// hide that.
    fn every_slot_is_known(&mut self, out: &mut Outputs) -> bool {
        let Some(slot) = self.first_unreadable() else {
            return true;
        };
        if !self.promises.is_complete(&self.membership) {
            out.log(Event::Unreadable(slot));
            return false;
        }
        let known = self.answers.values().map(|answer| answer.known).fold(Slot::FIRST, Slot::max);
        let is_lost = slot < known && !mutant!(LosingCopyWins);
        if is_lost && self.lost_logged.replace(slot) != Some(slot) {
            out.log(Event::Lost(slot));
        }
        !is_lost
    }

    /// The first slot that no quorum of the answers can read.
    fn first_unreadable(&self) -> Option<Slot> {
        let decided = self.decided();
        let unknown = self.answers.values().flat_map(|answer| &answer.unknown);
        // The number of readers can only fall at the start of a range.
        let firsts = unknown.filter(|range| range.last >= decided);
        let firsts = firsts.map(|range| range.first.max(decided));
        let readers = |slot| self.membership.is_election_quorum(|node| self.reads(node, slot));
        firsts.filter(|&slot| !readers(slot) && !mutant!(UnreadableCounts)).min()
    }

    fn reads(&self, node: NodeId, slot: Slot) -> bool {
        self.answers.get(&node).is_some_and(|answer| answer.reads(slot))
    }

    fn adopted(&self, now: Instant) -> Adopted {
        let decided = self.decided();
        let mut highest: BTreeMap<Slot, (Ballot, &Batch)> = BTreeMap::new();
        for pvalue in self.answers.values().flat_map(|answer| &answer.pvalues) {
            if pvalue.slot < decided {
                continue;
            }
            let found = highest.entry(pvalue.slot).or_insert((pvalue.ballot, &pvalue.batch));
            if (pvalue.ballot > found.0) != mutant!(LowestBallotWins) {
                *found = (pvalue.ballot, &pvalue.batch);
            }
        }
        let pvalues = highest
            .into_iter()
            .map(|(slot, (ballot, batch))| PValue { ballot, slot, batch: batch.clone() })
            .collect();
        let informant = self
            .answers
            .iter()
            .find(|(_, answer)| answer.decided == decided)
            .map_or(self.ballot.node, |(&node, _)| node);
        // Log time may err only on the low side, but the date advances while a reading waits for
        // the other promises. The earliest date is harmless even if its node has missed a
        // correction.
        let clocks = self.answers.values().filter_map(|answer| answer.log_clock);
        let readings = clocks.map(|(time, at)| time.after_each(Span::ZERO, now.since(at)));
        let log_time = readings.reduce(LogTime::lower);
        // Memberships accepted in other views are for other reconfiguration slots.
        let accepted = self.answers.values().filter_map(|answer| answer.reconfiguration.as_ref());
        let reconfiguration = accepted
            .filter(|accepted| accepted.ballot.view == self.ballot.view)
            .max_by_key(|accepted| accepted.ballot)
            .map(|accepted| accepted.record.clone());
        let mut holders = BTreeMap::new();
        for &(holder, end) in self.answers.values().flat_map(|answer| &answer.holders) {
            let known = holders.entry(holder).or_insert(end);
            *known = end.max(*known);
        }
        let ballot = self.ballot;
        Adopted { ballot, decided, pvalues, log_time, informant, reconfiguration, holders }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;
    use crate::base::View;
    use crate::role::Output;

    fn answer(from: u16, ballot: Ballot, micros: u64) -> (NodeId, P1b) {
        let p1b = P1b {
            asked: ballot,
            promised: ballot,
            decided: Slot::FIRST,
            pvalues: vec![],
            unknown: vec![],
            log_time: Some(LogTime::from_micros(micros)),
            view: ballot.view,
            known: Slot::FIRST,
            reconfiguration: None,
            first: Slot::FIRST,
            rest: None,
            holders: vec![],
        };
        (NodeId::new(from), p1b)
    }

    #[test]
    fn the_lowest_log_clock_counts_and_its_date_goes_on() {
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let ballot = Ballot { view: View::new(1), round: 1, node: NodeId::new(1) };
        let mut scout = Scout::new(ballot, membership, Slot::FIRST, Span::from_millis(50));
        let start = Instant::from_nanos(5_000_000_000);
        let later = start.after(Span::from_millis(900));
        let mut out = Vec::new();
        for (now, (from, p1b)) in
            [(start, answer(1, ballot, 7_000_000)), (later, answer(2, ballot, 7_950_000))]
        {
            scout.handle_p1b(now, from, p1b, &mut out);
        }
        let [Output::Tell(Tell::Adopted(adopted))] = &out[..] else { panic!("{out:?}") };
        let slower = LogTime::from_micros(7_000_000).dated(7_900_000);
        assert_eq!(adopted.log_time, Some(slower));
    }
}
