//! Collects the replies of a batch for the clients of this node.
//!
//! Everything here differs from node to node: who waits, the protocol of each client, and how much
//! memory is left. None of it can change what an entry does: this module cannot reach the state,
//! and [`Outboxes::collect`] has no way to return without running the entry.

use std::mem;
use std::sync::Arc;

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::entry::EntryId;
use warlock_store::{Applied, Event, LOST_REPLY};

use crate::api::worker::{
    Answer, Caller, Chunk, ConnectionId, Events, Postponement, Replies, Undelivered,
};
use crate::limits::REPLY_ALWAYS;
use crate::statistics::CommandReport;

/// Bytes of replies after which a worker gets them before the batch ends, so that offsets fit.
const REPLIES_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of a reply once those of its batch have used up the limit. The budget of a batch normally
/// ends it long before, but does not measure a read such as `PUBSUB CHANNELS`.
const SHORT_REPLY_BYTES: usize = 16 * 1024;

/// How much memory a node spends on replies from the log.
#[derive(Clone, Copy, Debug)]
pub struct ReplyLimits {
    /// The limit on the bytes of one reply, of those of one batch, and of the events on their way
    /// to clients.
    pub undelivered_bytes: usize,
    /// A reply of so many bytes is sent even if there is no room.
    pub always_bytes: usize,
}

impl ReplyLimits {
    /// Those of a node without a memory limit for clients.
    pub const DEFAULT: Self = Self { undelivered_bytes: usize::MAX, always_bytes: REPLY_ALWAYS };
}

/// A client of this node that waits for the reply to an entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recipient {
    pub(super) worker: usize,
    pub(super) caller: Caller,
    /// The id of the entry, if it was postponed.
    pub(super) postponed_as: Option<EntryId>,
}

/// The replies to all workers.
#[derive(Debug)]
pub(super) struct Outboxes {
    pub(super) limits: ReplyLimits,
    workers: Vec<Outbox>,
    /// Takes the replies that no client of this node gets.
    discarded: Vec<u8>,
    undelivered_events: Undelivered,
    /// Bytes of the replies that this batch has handed over. Workers get them when it ends.
    batch_bytes: usize,
}

impl Outboxes {
    pub(super) fn new(workers: usize) -> Self {
        Self {
            limits: ReplyLimits::DEFAULT,
            workers: (0..workers).map(|_| Outbox::default()).collect(),
            discarded: Vec::new(),
            undelivered_events: Undelivered::default(),
            batch_bytes: 0,
        }
    }

    pub(super) const fn workers(&self) -> usize {
        self.workers.len()
    }

    /// Begins a batch. Returns the bytes that its events may take.
    pub(super) fn begin_batch(&mut self) -> usize {
        self.batch_bytes = 0;
        let room = self.limits.undelivered_bytes.saturating_sub(self.undelivered_events.bytes());
        room.max(self.limits.always_bytes)
    }

    /// Makes room for the replies to a chunk at once, instead of growing ten times.
    pub(super) fn reserve(&mut self, chunk: &Chunk) {
        const SHORT: usize = 24;
        let outbox = &mut self.workers[chunk.worker];
        outbox.bytes.reserve(SHORT * chunk.calls.len());
        outbox.ends.reserve(chunk.calls.len());
    }

    /// Runs an entry and keeps its reply, which follows `events` events.
    #[inline(always)]
    pub(super) fn collect(
        &mut self,
        recipient: Option<Recipient>,
        events: usize,
        run: impl FnOnce(&mut ReplyWriter<'_>) -> Applied,
    ) -> Applied {
        let Some(recipient) = recipient else { return run(&mut discarding(&mut self.discarded)) };
        let outbox = &mut self.workers[recipient.worker];
        let before = outbox.bytes.len();
        let mut reply = ReplyWriter::new(&mut outbox.bytes, recipient.caller.protocol);
        let limit = self.limits.undelivered_bytes.max(self.limits.always_bytes);
        reply.bound(if self.batch_bytes > limit { limit.min(SHORT_REPLY_BYTES) } else { limit });
        let applied = run(&mut reply);
        let postponement = match (applied, recipient.postponed_as) {
            (Applied::Done, id) => id.map(Postponement::Ends),
            (Applied::Postponed(id), None) => Some(Postponement::Begins(id)),
            (Applied::Postponed(_), Some(_)) | (Applied::OutOfFuel, _) => return applied,
        };
        if reply.is_out_of_bounds() {
            reply.take_back_to(before);
            reply.error(LOST_REPLY);
        }
        if let Some(postponement) = postponement {
            outbox.postponements.push((outbox.ends.len(), postponement));
        }
        outbox.note_reply(recipient.caller.connection, events);
        applied
    }

    /// Answers an entry that is not executed.
    pub(super) fn refuse(&mut self, recipient: Recipient, events: usize, error: &str) {
        _ = self.collect(Some(recipient), events, |reply| {
            reply.error(error);
            Applied::Done
        });
    }

    /// Adds a report to the replies of a worker.
    pub(super) fn report(&mut self, worker: usize, report: CommandReport) {
        self.workers[worker].reports.push(report);
    }

    /// Whether a worker has to get its replies before the batch ends.
    pub(super) fn is_full(&self, worker: usize) -> bool {
        self.workers[worker].bytes.len() >= REPLIES_BYTES
    }

    /// Gives each worker its replies, with the events between them.
    pub(super) fn hand_over(&mut self, events: Vec<Event>, out: &mut Vec<(usize, Answer)>) {
        let events = Some(events).filter(|events| !events.is_empty());
        let events = events.map(|events| Arc::new(Events::new(events, &self.undelivered_events)));
        for (worker, outbox) in self.workers.iter_mut().enumerate() {
            self.batch_bytes += outbox.bytes.len();
            out.extend(outbox.take(events.clone()).map(|answer| (worker, answer)));
        }
    }
}

/// A writer that keeps no strings: a reply may be long.
fn discarding(buffer: &mut Vec<u8>) -> ReplyWriter<'_> {
    buffer.clear();
    let mut reply = ReplyWriter::new(buffer, Protocol::Resp2);
    reply.limit(0);
    reply
}

/// Replies to one worker.
#[derive(Debug, Default)]
struct Outbox {
    bytes: Vec<u8>,
    ends: Vec<(ConnectionId, u32)>,
    /// Places of replies, each with the number of events that come before it.
    marks: Vec<(usize, usize)>,
    postponements: Vec<(usize, Postponement)>,
    reports: Vec<CommandReport>,
}

impl Outbox {
    /// A reply was written, before which there were so many events.
    fn note_reply(&mut self, connection: ConnectionId, events: usize) {
        if events > self.marks.last().map_or(0, |(_, before)| *before) {
            self.marks.push((self.ends.len(), events));
        }
        let end = u32::try_from(self.bytes.len()).expect("replies are handed over in parts");
        self.ends.push((connection, end));
    }

    /// Takes the replies out, unless there is nothing to tell.
    fn take(&mut self, events: Option<Arc<Events>>) -> Option<Answer> {
        (!self.ends.is_empty() || !self.reports.is_empty() || events.is_some()).then(|| {
            let (bytes, ends) = (mem::take(&mut self.bytes), mem::take(&mut self.ends));
            let replies = Replies::new(bytes, ends);
            let replies = replies.with_reports(mem::take(&mut self.reports));
            let replies = replies.with_postponements(mem::take(&mut self.postponements));
            Answer::Replies(replies.among(events, mem::take(&mut self.marks)))
        })
    }
}

/// The worker that waits for `chunk`, and an answer that gives each of its commands the `error`.
pub(crate) fn refusal(chunk: &Chunk, error: &str) -> Option<(usize, Answer)> {
    let mut outbox = Outbox::default();
    for call in &chunk.calls {
        ReplyWriter::new(&mut outbox.bytes, call.protocol).error(error);
        outbox.note_reply(call.connection, 0);
    }
    outbox.take(None).map(|answer| (chunk.worker, answer))
}
