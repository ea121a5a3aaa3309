//! An acceptor that lost promises, and the others that remind it (P2, P6).
//!
//! Until they have, it promises, accepts and grants nothing. `docs/internals/faults.md` explains
//! why their answers are enough.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use super::Acceptor;
use crate::base::ids::{Ballot, NodeId, Slot, SlotRange};
use crate::base::time::Instant;
use crate::membership::Membership;
use crate::role::output::{Event, Notice, Output, Tell};
use crate::wire::message::{Memory, Message, Remind, Reminded};
use crate::wire::record::Record;

/// What an acceptor that lost promises was told so far.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct StateLost {
    /// Answers to this question count; `None` before the first.
    question: Option<u64>,
    /// Everybody has answered once.
    repeated: bool,
    /// Who has answered this question, and whether it lost promises itself.
    answers: BTreeMap<NodeId, bool>,
    memory: Memory,
    /// All is told and on its way to the disk.
    is_over: bool,
    /// Who was named last as missing.
    missing_told: BTreeSet<NodeId>,
    hopeless_told: bool,
}

impl Default for Memory {
    fn default() -> Self {
        Self { ballot: Ballot::ZERO, end: Slot::FIRST, reconfiguration: None }
    }
}

impl Memory {
    /// Adds what somebody else remembers.
    pub fn merge(&mut self, other: Self) {
        self.ballot = self.ballot.max(other.ballot);
        self.end = self.end.max(other.end);
        let newer = |known: &crate::wire::message::Reconfiguration| {
            other.reconfiguration.as_ref().is_some_and(|it| it.ballot > known.ballot)
        };
        if self.reconfiguration.as_ref().is_none_or(newer) && other.reconfiguration.is_some() {
            self.reconfiguration = other.reconfiguration;
        }
    }
}

impl StateLost {
    /// Those whose answer is needed and has not come.
    fn missing(&self, node: NodeId, membership: &Membership) -> BTreeSet<NodeId> {
        let others = membership.electors().iter().copied().filter(|other| *other != node);
        others.filter(|other| !self.answers.contains_key(other)).collect()
    }

    /// Whether those who lost promises could have chosen something, or promised a ballot, without
    /// anybody else: then nobody can tell.
    fn is_hopeless(&self, node: NodeId, membership: &Membership) -> bool {
        let lost = |other| other == node || self.answers.get(&other) == Some(&true);
        membership.has_any_quorum(lost)
    }
}

impl Acceptor {
    /// Whether it lost promises and takes part in no vote.
    #[must_use]
    pub const fn has_lost_state(&self) -> bool {
        self.state_lost.is_some()
    }

    /// Asks all others, who know by that why it does not vote; to be called with every heartbeat of
    /// this node.
    pub(super) fn ask_to_be_reminded(&mut self, round: u64, out: &mut Vec<Output>) {
        let admitted = self.is_admitted();
        let Some(state_lost) = self.state_lost.as_mut().filter(|it| admitted && !it.is_over) else {
            return;
        };
        let question = *state_lost.question.get_or_insert(round);
        let missing = state_lost.missing(self.node, &self.membership);
        let remind = Remind { view: self.membership.view(), question };
        let others = self.membership.electors().iter().filter(|other| **other != self.node);
        for &to in others {
            out.push(Output::Send { to, message: Message::Remind(remind) });
        }
        // Not at once: usually all of them answer before the next heartbeat. That they cannot help
        // stays the reason.
        let is_late = round > question.saturating_add(1) && !state_lost.hopeless_told;
        if is_late && state_lost.missing_told != missing {
            let waiting = missing.iter().copied().collect();
            state_lost.missing_told = missing;
            out.push(Output::Notify(Notice::Log(Event::StateLost { waiting })));
        }
    }

    /// Answers a node that lost promises. `own` is what the leader of this node remembers.
    pub(super) fn remind(&self, to: NodeId, ask: Remind, own: Memory, out: &mut Vec<Output>) {
        if self.answers_stranger(to, ask.view, out) || ask.view != self.membership.view() {
            return;
        }
        let accepted = self.pvalues.last_key_value().map(|(slot, _)| slot.next());
        let unknown = self.unknown.last().filter(|_| self.state_lost.is_none());
        let unknown = unknown.map(|range| range.last.next());
        let end = accepted.max(unknown).unwrap_or(Slot::FIRST).max(self.decided).max(self.known);
        let reconfiguration = self.reconfiguration.clone();
        let mut memory = Memory { ballot: self.ballot, end, reconfiguration };
        memory.merge(own);
        let state_lost = self.state_lost.is_some();
        let reminded = Reminded { view: ask.view, question: ask.question, memory, state_lost };
        out.push(Output::Send { to, message: Message::Reminded(reminded) });
    }

    /// Handles what another node remembers. Once everybody has told it twice, that is taken over.
    pub(super) fn handle_reminded(
        &mut self,
        now: Instant,
        from: NodeId,
        told: Reminded,
        out: &mut Vec<Output>,
    ) {
        let view = self.membership.view();
        let Some(state_lost) = self.state_lost.as_mut().filter(|state_lost| !state_lost.is_over)
        else {
            return;
        };
        let counts = state_lost.question == Some(told.question) && told.view == view;
        if !counts || !self.membership.is_elector(from) {
            return;
        }
        state_lost.memory.merge(told.memory);
        state_lost.answers.insert(from, told.state_lost);
        if !state_lost.missing(self.node, &self.membership).is_empty() {
            return;
        }
        if !state_lost.repeated && !mutant!(RemindedOnce) {
            // What was chosen with a vote of this node may have reached others after they answered,
            // but before the leader that counted the vote did.
            state_lost.repeated = true;
            state_lost.question = Some(told.question.wrapping_add(1));
            state_lost.answers.clear();
            self.ask_to_be_reminded(told.question, out);
            return;
        }
        if state_lost.is_hopeless(self.node, &self.membership) {
            // One of them may have been reminded since, or replaced.
            state_lost.answers.clear();
            if !core::mem::replace(&mut state_lost.hopeless_told, true) {
                out.push(Output::Notify(Notice::Log(Event::StateLost { waiting: Vec::new() })));
            }
            return;
        }
        state_lost.is_over = true;
        let mut memory = state_lost.memory.clone();
        memory.reconfiguration.take_if(|accepted| accepted.record.view != view.next());
        let (ballot, reconfiguration) = (self.ballot, self.reconfiguration.clone());
        memory.merge(Memory { ballot, reconfiguration, ..Memory::default() });
        self.persist_decided(now, out);
        let then = vec![Output::Tell(Tell::Reminded(memory.clone()))];
        self.persist(now, Some(Record::Reminded(memory)), then, out);
    }

    /// Begins anew in another view, where others are asked.
    pub(super) fn ask_anew(&mut self) {
        if let Some(state_lost) = self.state_lost.as_mut().filter(|state_lost| !state_lost.is_over)
        {
            *state_lost = StateLost { memory: state_lost.memory.clone(), ..StateLost::default() };
        }
    }

    /// Votes again, now that a restart would remember what the others told.
    pub(super) fn end_amnesia(&mut self, memory: Memory, out: &mut Vec<Output>) {
        if self.state_lost.take().is_none() {
            return;
        }
        let Memory { ballot, end, reconfiguration } = memory;
        if ballot > self.ballot {
            self.raise_ballot(ballot);
        }
        let next = self.membership.view().next();
        let present = reconfiguration.filter(|accepted| accepted.record.view == next);
        self.reconfiguration = present;
        // What it accepted below the end may be lost; beyond it nobody ever proposed anything.
        let (first, last) = (self.decided, Slot::new(end.position().saturating_sub(1)));
        self.unknown.retain_mut(|range| {
            *range = SlotRange { first: range.first.max(first), last: range.last.min(last) };
            range.first <= range.last
        });
        out.push(Output::Tell(Tell::Promised(ballot)));
        out.push(Output::Notify(Notice::Log(Event::Reminded(ballot))));
    }
}
