//! Applies the postponed entries that are due, and answers the clients that wait for them.

use std::mem;

use warlock_paxos::NodeId;
use warlock_resp::RequestSpans;
use warlock_store::Applied;
use warlock_store::entry::Kind;

use super::{Answers, Machine};
use crate::api::replies::UNKNOWN;
use crate::apply::resumer::PostponedQueue;
use crate::apply::tracker::{Position, command_names};

impl Machine {
    /// The connections of this node that have postponed entries.
    pub(crate) fn postponed(&self) -> impl Iterator<Item = PostponedQueue> {
        self.executor.applier.own_postponed().map(|(connection, is_paused)| PostponedQueue {
            connection,
            worker: self.owed.worker(connection),
            is_paused,
        })
    }

    /// Answers all postponed entries with `-UNKNOWN`, because a snapshot has replaced the slots
    /// that may have executed them.
    pub(crate) fn give_up_postponed(&mut self) -> Answers {
        let mut out = Vec::new();
        for recipient in mem::take(&mut self.owed).into_recipients() {
            self.refuse(recipient, UNKNOWN, &mut out);
        }
        self.hand_over(&mut out);
        out
    }

    pub(super) fn resume_due(&mut self, out: &mut Answers) {
        let mut spans = RequestSpans::default();
        while let Some(due) = self.executor.applier.next_due() {
            let (head, request) = due.decode(&mut spans);
            self.executor.tracker.reach_assembled(command_names(head, request));
            self.executor.time_for((head.kind != Kind::Directive).then_some(head.user));
            let owed = head.caller.and_then(|caller| self.owed.take(caller.connection, due.id));
            let (recipient, remarks) = owed.unzip();
            self.recorder().begin_proposal(NodeId::new(due.origin.node), remarks.as_ref());
            let applied =
                self.answer(recipient, out, |executor, reply| executor.applier.resume(due, reply));
            let Some((recipient, remarks)) = recipient.zip(remarks) else { continue };
            if let Applied::Postponed(id) = applied {
                self.owed.insert(id, recipient, &remarks);
            }
            self.end_chunk(recipient.worker, &[], out);
        }
        self.executor.time_for(None);
        self.executor.tracker.reach(Position::Upkeep);
    }
}
