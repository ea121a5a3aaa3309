//! Finds the client of this node that waits for each entry, and hands replies to the workers.

use std::mem;
use std::sync::Arc;

use warlock_paxos::{NodeId, Slot};
use warlock_resp::{ReplyWriter, Request};
use warlock_store::entry::Head;
use warlock_store::{Addressee, Applied, Applier, Event, MALFORMED, Position, Replies, Source};

use super::Decided;
use super::outboxes::{Outboxes, Recipient};
use super::owed::OwedReplies;
use super::recorder::Recorder;
use crate::api::replies::UNKNOWN;
use crate::api::worker::{Answer, Bulletin, Chunk};
use crate::apply::tracker::{Tracker, Untracked, command_names};
use crate::statistics::Remarks;
use crate::util::escapes::readable;

/// The replies that are on their way to the workers, or still owed.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) outboxes: Outboxes,
    pub(super) owed: OwedReplies,
    pub(super) tracker: Box<dyn Tracker>,
    /// Each with the index of its worker.
    pub(super) answers: Vec<(usize, Answer)>,
    /// The current slot, unless an earlier start has logged its warnings.
    pub(super) logged_slot: Option<Slot>,
    /// How many calls of the current chunk have their reply.
    answered: usize,
}

/// Delivers the replies of one batch.
pub(super) struct BatchDelivery<'a> {
    delivery: &'a mut Delivery,
    decided: &'a Decided,
    /// Of the current proposal, if that was submitted here.
    chunk: Option<&'a Chunk>,
    /// Who waits for the current entry, if that was postponed.
    owed: Option<(Recipient, Remarks)>,
}

impl Delivery {
    pub(super) fn new(workers: usize) -> Self {
        let (outboxes, owed) = (Outboxes::new(workers), OwedReplies::default());
        let (tracker, answers) = (Box::new(Untracked), Vec::new());
        Self { outboxes, owed, tracker, answers, logged_slot: None, answered: 0 }
    }

    pub(super) fn give_up_postponed(&mut self, applier: &mut Applier) {
        for recipient in mem::take(&mut self.owed).into_recipients() {
            self.outboxes.refuse(recipient, applier.events(), UNKNOWN);
        }
        self.hand_over(applier);
    }

    pub(super) fn hand_over(&mut self, applier: &mut Applier) {
        // The lines come first: a client may send its next command as soon as it has the reply.
        if let Some(lines) = recorder(applier).take_lines().map(Arc::<[Bulletin]>::from) {
            let workers = 0..self.outboxes.workers();
            self.answers.extend(workers.map(|it| (it, Answer::Told(Arc::clone(&lines)))));
        }
        let events = applier.take_events();
        for event in &events {
            if let (Event::Logged(line) | Event::Audited(_, line), Some(slot)) =
                (event, self.logged_slot)
            {
                tracing::warn!(slot = slot.position(), "{}", readable(line));
            } else if let Event::Dropped { connection, entry, .. } = event {
                self.owed.take(*connection, *entry);
            }
        }
        self.outboxes.hand_over(events, &mut self.answers);
    }
}

impl<'a> BatchDelivery<'a> {
    pub(super) const fn new(delivery: &'a mut Delivery, decided: &'a Decided) -> Self {
        Self { delivery, decided, chunk: None, owed: None }
    }

    fn remarks(&self) -> Option<&Remarks> {
        self.chunk.map(|it| &it.remarks).or_else(|| self.owed.as_ref().map(|it| &it.1))
    }

    /// Who waits for the next entry.
    #[inline(always)]
    fn recipient(&self) -> Option<Recipient> {
        let Some(chunk) = self.chunk else { return self.owed.as_ref().map(|it| it.0) };
        let caller = *chunk.calls.get(self.delivery.answered)?;
        Some(Recipient { worker: chunk.worker, caller, postponed_as: None })
    }
}

impl Replies for BatchDelivery<'_> {
    #[inline]
    fn reach(&mut self, position: Position) {
        self.delivery.tracker.reach(position);
    }

    fn reach_stored(&mut self, head: Head, request: Request<'_>) {
        self.delivery.tracker.reach_assembled(command_names(head, request));
    }

    fn begin(&mut self, source: Source, applier: &mut Applier) {
        let node;
        (node, self.chunk, self.owed) = match source {
            Source::Proposal { index, node } => (node, self.decided.chunk(index), None),
            Source::Postponed { id, node, connection } => {
                (node, None, connection.and_then(|it| self.delivery.owed.take(it, id)))
            }
        };
        self.chunk.inspect(|chunk| self.delivery.outboxes.reserve(chunk));
        recorder(applier).begin_proposal(NodeId::new(node), self.remarks());
    }

    #[inline(always)]
    fn answer(
        &mut self,
        applier: &mut Applier,
        is_asked: bool,
        run: impl FnOnce(&mut Applier, Option<Addressee>, &mut ReplyWriter<'_>) -> Applied,
    ) -> Applied {
        let (recipient, events) = (self.recipient().filter(|_| is_asked), applier.events());
        let addressee =
            recipient.map(|it| Addressee { worker: it.worker, connection: it.caller.connection });
        let applied =
            self.delivery.outboxes.collect(recipient, events, |it| run(applier, addressee, it));
        let Some(recipient) = recipient else { return applied };
        self.delivery.answered += usize::from(applied != Applied::OutOfFuel);
        if let Applied::Postponed(id) = applied
            && let Some(remarks) =
                self.chunk.map(|it| &it.remarks).or(self.owed.as_ref().map(|it| &it.1))
        {
            self.delivery.owed.insert(id, recipient, remarks);
        }
        if self.delivery.outboxes.is_full(recipient.worker) {
            self.delivery.hand_over(applier);
        }
        applied
    }

    fn end(&mut self, applier: &mut Applier) {
        let worker = self.chunk.map(|it| it.worker).or_else(|| Some(self.owed.take()?.0.worker));
        if let Some(worker) = worker
            && let Some(report) = recorder(applier).take_report()
        {
            self.delivery.outboxes.report(worker, report);
        }
        while let Some(recipient) = self.recipient() {
            self.delivery.outboxes.refuse(recipient, applier.events(), MALFORMED);
            self.delivery.answered += 1;
        }
        self.delivery.answered = 0;
    }
}

pub(super) fn recorder(applier: &mut Applier) -> &mut Recorder {
    applier.observer().expect("a machine is made with a recorder")
}
