//! Recovers lost acceptor state from the other electors (P2, P6).
//!
//! Until all of them have answered twice, the acceptor promises, accepts and grants nothing.
//! `docs/internals/faults.md` explains why their answers are enough.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use super::Acceptor;
use crate::base::{Instant, NodeId, Slot, SlotRange};
use crate::membership::Membership;
use crate::role::{Emit, Event, Output, Outputs, Tell};
use crate::wire::{Memory, Message, Record, Remind, Reminded};

/// The answers that an acceptor with lost state has collected.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Recovery {
    /// The question whose answers count; `None` before the first.
    question: Option<u64>,
    /// Every elector has answered the first question.
    is_second_round: bool,
    /// The nodes that answered the current question, and whether they lost state too.
    answers: BTreeMap<NodeId, bool>,
    /// The merged answers.
    memory: Memory,
    /// The result is on its way to the disk.
    is_complete: bool,
    /// The missing nodes in the last log event.
    logged_missing: BTreeSet<NodeId>,
    logged_hopeless: bool,
}

/// What an answer leads to.
enum Outcome {
    Wait,
    AskAgain,
    /// The nodes that lost state are a quorum, so no other node knows what they did.
    Hopeless,
    Recovered(Memory),
}

impl Recovery {
    /// Asks every other elector, which also tells it why this node does not vote.
    fn ask(&mut self, node: NodeId, membership: &Membership, round: u64, out: &mut Outputs) {
        if self.is_complete {
            return;
        }
        let question = *self.question.get_or_insert(round);
        let remind = Remind { view: membership.view(), question };
        for &to in membership.electors().iter().filter(|other| **other != node) {
            out.send(to, Message::Remind(remind));
        }
        // Usually all nodes answer before the next heartbeat, so the event waits. It never replaces
        // the event for a hopeless recovery.
        let is_late = round > question.saturating_add(1) && !self.logged_hopeless;
        let missing = self.missing(node, membership);
        if is_late && self.logged_missing != missing {
            let waiting = missing.iter().copied().collect();
            self.logged_missing = missing;
            out.log(Event::StateLost { waiting });
        }
    }

    fn note_answer(
        &mut self,
        node: NodeId,
        membership: &Membership,
        from: NodeId,
        answer: Reminded,
    ) -> Outcome {
        let is_current = self.question == Some(answer.question) && answer.view == membership.view();
        if self.is_complete || !is_current || !membership.is_elector(from) {
            return Outcome::Wait;
        }
        self.memory.merge(answer.memory);
        self.answers.insert(from, answer.state_lost);
        if !self.missing(node, membership).is_empty() {
            return Outcome::Wait;
        }
        let answers = core::mem::take(&mut self.answers);
        if !self.is_second_round && !mutant!(RemindedOnce) {
            // A value chosen with this node's vote may have reached some nodes after they answered,
            // but before the leader that counted the vote answered.
            self.is_second_round = true;
            self.question = Some(answer.question.wrapping_add(1));
            return Outcome::AskAgain;
        }
        if membership.has_any_quorum(|other| other == node || answers.get(&other) == Some(&true)) {
            // The question stays open, because one of them may yet recover or be replaced.
            let is_logged = core::mem::replace(&mut self.logged_hopeless, true);
            return if is_logged { Outcome::Wait } else { Outcome::Hopeless };
        }
        self.is_complete = true;
        Outcome::Recovered(self.memory.clone())
    }

    /// Starts over in a new view, which has other electors.
    pub(super) fn restart(&mut self) {
        if !self.is_complete {
            *self = Self { memory: self.memory.clone(), ..Self::default() };
        }
    }

    fn missing(&self, node: NodeId, membership: &Membership) -> BTreeSet<NodeId> {
        let others = membership.electors().iter().copied().filter(|other| *other != node);
        others.filter(|other| !self.answers.contains_key(other)).collect()
    }
}

impl Acceptor {
    /// Whether this acceptor has lost state, and so takes part in no vote.
    #[must_use]
    pub const fn has_lost_state(&self) -> bool {
        self.recovery.is_some()
    }

    /// Asks the other electors for the lost state. Called for each heartbeat of this node.
    pub(super) fn request_recovery(&mut self, round: u64, out: &mut Outputs) {
        let is_admitted = self.is_admitted();
        if let Some(recovery) = self.recovery.as_mut().filter(|_| is_admitted) {
            recovery.ask(self.node, &self.membership, round, out);
        }
    }

    /// Answers a node that has lost state. `own` is what the local leader remembers.
    pub(super) fn handle_remind(&self, to: NodeId, ask: Remind, own: Memory, out: &mut Outputs) {
        if self.answers_stranger(to, ask.view, out) || ask.view != self.membership.view() {
            return;
        }
        let state_lost = self.has_lost_state();
        let accepted = self.accepted.ballots().next_back().map(|(slot, _)| slot.next());
        let unknown = self.unknown().last().filter(|_| !state_lost).map(|range| range.last.next());
        let end = accepted
            .max(unknown)
            .unwrap_or(Slot::FIRST)
            .max(self.decided())
            .max(self.watermarks.known());
        let mut memory =
            Memory { ballot: self.ballot, end, reconfiguration: self.reconfiguration.clone() };
        memory.merge(own);
        assert!(memory.ballot >= self.ballot, "P2: the answer omits the promise {}", self.ballot);
        let answer = Reminded { view: ask.view, question: ask.question, memory, state_lost };
        out.send(to, Message::Reminded(answer.into()));
    }

    /// Handles another elector's answer, and records the result once it is complete.
    pub(super) fn handle_reminded(
        &mut self,
        now: Instant,
        from: NodeId,
        answer: Reminded,
        out: &mut Outputs,
    ) {
        let Some(recovery) = &mut self.recovery else { return };
        let question = answer.question;
        match recovery.note_answer(self.node, &self.membership, from, answer) {
            Outcome::Wait => {}
            Outcome::AskAgain => self.request_recovery(question, out),
            Outcome::Hopeless => {
                out.log(Event::StateLost { waiting: Vec::new() });
            }
            Outcome::Recovered(mut memory) => {
                let next = self.membership.view().next();
                memory.reconfiguration.take_if(|accepted| accepted.record.view != next);
                let (ballot, reconfiguration) = (self.ballot, self.reconfiguration.clone());
                memory.merge(Memory { ballot, reconfiguration, ..Memory::default() });
                assert!(memory.ballot >= ballot, "P2: recovery would lower the promise {ballot}");
                self.persist_decided(now, out);
                let then = vec![Output::Tell(Tell::Reminded(memory.clone().into()))];
                self.disk.persist(now, Some(Record::Reminded(memory)), then, out);
            }
        }
    }

    /// Resumes voting, now that the recovered state is durable.
    pub(super) fn handle_recovered(&mut self, memory: Memory, out: &mut Outputs) {
        let Some(recovery) = self.recovery.take() else { return };
        assert!(recovery.is_complete, "P2: voting resumes before every elector has answered");
        let Memory { ballot, end, reconfiguration } = memory;
        if ballot > self.ballot {
            self.raise_ballot(ballot);
        }
        let next = self.membership.view().next();
        self.reconfiguration = reconfiguration.filter(|accepted| accepted.record.view == next);
        // Accepts below `end` may be lost. Nothing was ever proposed beyond it.
        let last = Slot::new(end.position().saturating_sub(1));
        self.accepted.narrow_unknown(SlotRange { first: self.decided(), last });
        out.tell(Tell::Promised(ballot));
        out.log(Event::Reminded(ballot));
    }
}
