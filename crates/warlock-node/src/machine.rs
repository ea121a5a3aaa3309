//! Applies decided batches to the state machine, and gathers each reply for the worker that waits
//! for it.
//!
//! Most batches take microseconds and are applied where the roles run: to hand them over would cost
//! more than they do. One that may take long is a [`Work`], for a thread of its own.

use std::mem;
use std::sync::Arc;

use warlock_paxos::{Batch, LogTime, NodeId, Origin, Proposal, Rules, Slot, Stamp};
use warlock_resp::{ReplyWriter, Request, RequestSpans};
use warlock_store::entry::{Entries, Kind};
use warlock_store::limits::LOOKED_AHEAD;
use warlock_store::{
    Applier, Class, Directive, Event, Fetch, LOST_REPLY, Pressure, Process, Reader, WriteBack,
};

use crate::front::limits::REPLY_ALWAYS;
use crate::host::{Effect, Fatal};
use crate::recovery::SEQUENCE_BITS;
use crate::seam::{Answer, Caller, Chunk, ConnectionId, Events, Replies, Undelivered};
use crate::uploads::{NAME_LENGTH, name_of};

/// Replies of one batch that are handed to a worker at once, in bytes; a batch with more is
/// answered in several parts, so that offsets fit.
const REPLIES_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of replies to one batch, after which reads in it are refused: a write behind them need not
/// wait for their turn, and so they are all executed at once.
const REPLIED_MAX: usize = 64 * 1024 * 1024;

pub(crate) const TOO_MANY_REPLIES: &str = "ERR the replies before this one are too long: ask again";

/// Replies to one worker.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    bytes: Vec<u8>,
    ends: Vec<(ConnectionId, u32)>,
    /// Places of replies, each with the number of events that come before it.
    marks: Vec<(usize, usize)>,
    undelivered: Undelivered,
}

impl Outbox {
    /// Answers all commands of a chunk with an error.
    pub(crate) fn refuse(&mut self, chunk: &Chunk, error: &str, out: &mut Vec<Effect>) {
        for call in &chunk.calls {
            ReplyWriter::new(&mut self.bytes, call.protocol).error(error);
            self.note_reply(call.connection, 0);
        }
        self.hand_over(chunk.worker, None, out);
    }

    /// Makes room for so many short replies at once, instead of growing ten times.
    fn reserve(&mut self, replies: usize) {
        const SHORT: usize = 24;
        self.bytes.reserve(SHORT * replies);
        self.ends.reserve(replies);
    }

    /// A reply was written, before which there were so many events.
    fn note_reply(&mut self, connection: ConnectionId, events: usize) {
        if events > self.marks.last().map_or(0, |(_, before)| *before) {
            self.marks.push((self.ends.len(), events));
        }
        let end = u32::try_from(self.bytes.len()).expect("replies are handed over in parts");
        self.ends.push((connection, end));
    }

    fn hand_over(&mut self, worker: usize, events: Option<Arc<Events>>, out: &mut Vec<Effect>) {
        if !self.ends.is_empty() || events.is_some() {
            let (bytes, ends) = (mem::take(&mut self.bytes), mem::take(&mut self.ends));
            let replies = Replies::new(bytes, ends, &self.undelivered);
            let answer = Answer::Replies(replies.among(events, mem::take(&mut self.marks)));
            out.push(Effect::Answer { worker, answer });
        }
    }
}

/// A decided batch, and who waits for it on this node.
#[derive(Debug)]
pub(crate) struct Decided {
    pub(crate) slot: Slot,
    pub(crate) batch: Batch,
    /// Which proposals of the batch, by index, were submitted here, and under which tickets.
    pub(crate) tickets: Vec<(usize, u64)>,
    /// The chunks of these, in their order.
    pub(crate) chunks: Vec<Chunk>,
}

impl Decided {
    /// A batch for which nobody waits.
    pub(crate) const fn unasked(slot: Slot, batch: Batch) -> Self {
        Self { slot, batch, tickets: Vec::new(), chunks: Vec::new() }
    }
}

/// A batch that may take long, with the state machine that it is for.
///
/// What comes behind it in the log waits, as it must; elections, leases and the log itself go on.
#[derive(Debug)]
pub struct Work {
    pub(crate) machine: Box<Machine>,
    pub(crate) decided: Decided,
    /// Log time before the batch.
    pub(crate) began: LogTime,
    pub(crate) progress: Progress,
    /// What the owner of the host has to do then.
    pub(crate) effects: Vec<Effect>,
}

impl Work {
    pub(crate) const fn new(machine: Box<Machine>, decided: Decided) -> Self {
        let began = machine.log_time;
        Self { machine, decided, began, progress: Progress::START, effects: Vec::new() }
    }

    /// What the batch needs of an engine, if there is one, for the clients of other nodes. Those of
    /// this one have [seen to it](crate::front::Connection::fetch) before.
    #[must_use]
    pub fn fetch(&self, store: &Reader) -> Option<Fetch> {
        let (mut fetch, mut spans) = (store.fetch()?, RequestSpans::default());
        for (index, proposal) in self.decided.batch.proposals().into_iter().enumerate() {
            if self.decided.tickets.iter().any(|(own, _)| *own == index) {
                continue;
            }
            let mut entries = Entries::new(&proposal.commands);
            while let Some(Ok((head, request))) = entries.next(&mut spans) {
                if let Kind::Command(db) = head.kind {
                    fetch.add(store, db, &request);
                }
            }
        }
        Some(fetch)
    }

    /// Applies what is left of the batch; to be called once.
    pub fn run(&mut self) {
        self.run_with(None);
    }

    /// Applies the batch up to a script that needs more than `fuel`; says whether that is all.
    pub(crate) fn run_with(&mut self, fuel: Option<u64>) -> bool {
        self.progress.fuel = fuel;
        self.machine.go_on(&self.decided, &mut self.progress, &mut self.effects)
    }
}

/// How far a batch is applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// The proposal, and the entry in that, with which to go on; `None` before the start.
    next: Option<(usize, usize)>,
    /// What scripts may still cost, if they must not take long.
    fuel: Option<u64>,
    /// How many commands were executed.
    pub(crate) commands: u64,
}

impl Progress {
    const START: Self = Self { next: None, fuel: None, commands: 0 };
}

/// The state machine, and replies on their way out of it.
#[derive(Debug)]
pub struct Machine {
    applier: Applier,
    log_time: LogTime,
    /// The rules in force.
    rules: Rules,
    outboxes: Vec<Outbox>,
    spans: RequestSpans,
    unheard: Vec<u8>,
    /// Bytes of replies to the commands of this batch.
    replied: usize,
    /// Bytes that they may have together.
    room: usize,
    undelivered: Undelivered,
    /// Bytes of replies that may be on their way to all clients together.
    undelivered_max: usize,
    /// Which node asked to forget its state, and whether it may.
    reset: Option<(Vec<u8>, bool)>,
    /// Nodes that have said that they reach the master only by way of others.
    relayed: Vec<NodeId>,
    /// It applies what an earlier start has, which has logged what there was to say.
    pub(crate) is_repeating: bool,
}

impl Machine {
    /// The state at `log_time`, under these `rules`, for the clients of `workers` I/O workers.
    #[must_use]
    pub fn new(applier: Applier, log_time: LogTime, rules: Rules, workers: usize) -> Self {
        let undelivered = Undelivered::default();
        let outbox = |_| Outbox { undelivered: undelivered.clone(), ..Outbox::default() };
        Self {
            applier,
            log_time,
            rules,
            outboxes: (0..workers).map(outbox).collect(),
            spans: RequestSpans::default(),
            unheard: Vec::new(),
            replied: 0,
            room: usize::MAX,
            undelivered,
            undelivered_max: usize::MAX,
            reset: None,
            relayed: Vec::new(),
            is_repeating: false,
        }
    }

    /// Has long replies left out that would make those on their way longer than so many bytes.
    pub const fn limit_undelivered(&mut self, bytes: usize) {
        self.undelivered_max = bytes;
    }

    /// The state machine, to take a snapshot of or to restore one to.
    pub const fn applier(&mut self) -> &mut Applier {
        &mut self.applier
    }

    /// Whether `batch` may take long: it has so many bytes, or a command that costs more than its
    /// words.
    pub(crate) fn is_long(&mut self, batch: &Batch, bytes: usize) -> bool {
        if batch.as_bytes().len() >= bytes || self.applier.is_crowded() {
            return true;
        }
        let (has_parked, spans) = (self.applier.has_parked(), &mut self.spans);
        let mut proposals = batch.proposals().into_iter();
        proposals.any(|proposal| warlock_store::is_heavy(&proposal.commands, has_parked, spans))
    }

    /// Applies a decided batch (P5), answers the clients of this node, and counts the commands.
    pub(crate) fn apply(&mut self, decided: &Decided, out: &mut Vec<Effect>) -> u64 {
        let mut progress = Progress::START;
        self.go_on(decided, &mut progress, out);
        progress.commands
    }

    /// Says whether it has come to the end of the batch.
    fn go_on(&mut self, decided: &Decided, progress: &mut Progress, out: &mut Vec<Effect>) -> bool {
        let Decided { slot, batch, tickets, chunks } = decided;
        if progress.next.is_none() {
            out.extend(
                self.make_room().err().map(|error| Effect::Fatal(Fatal::Engine(error.to_string()))),
            );
            self.begin(*slot, batch);
        }
        let (first, skipped) = progress.next.unwrap_or_default();
        let mut waiting = tickets.iter().zip(chunks).peekable();
        let proposals = batch.proposals();
        for (index, proposal) in proposals.iter().enumerate() {
            let is_own =
                |index: usize| tickets.binary_search_by_key(&index, |(own, _)| *own).is_ok();
            let later = proposals.iter().enumerate().skip(index + 1);
            let later = later.map(|(index, it)| (Entries::new(&it.commands), is_own(index)));
            let chunk = waiting.next_if(|((waiting, _), _)| *waiting == index).map(|(_, it)| it);
            let skipped = if index == first { skipped } else { 0 };
            if index >= first
                && let Some(entry) =
                    self.apply_commands((proposal, chunk), later, skipped, progress, out)
            {
                progress.next = Some((index, entry));
                return false;
            }
        }
        self.applier.end_batch();
        self.hand_over(out);
        true
    }

    /// Waits for the engine if it does not keep up with the changes.
    fn make_room(&self) -> std::io::Result<()> {
        let job = self.applier.writing_back().filter(|_| self.applier.pressure() == Pressure::Full);
        job.map_or(Ok(()), WriteBack::write)
    }

    fn begin(&mut self, slot: Slot, batch: &Batch) {
        let Stamp { log_time, seed, .. } = batch.stamp();
        self.rules = self.rules_of(batch);
        // A gap filled later may carry a later stamp than the recovered slots behind it.
        let master = self.log_time.run().master;
        self.log_time = self.log_time.then(log_time);
        if self.log_time.run().master != master {
            self.applier.note_new_master();
        }
        self.replied = 0;
        self.room = self.undelivered_max.saturating_sub(self.undelivered.bytes());
        self.applier.limit_events(self.room.max(REPLY_ALWAYS));
        self.applier.set_date_ahead(self.log_time.date_ahead());
        self.applier.begin_batch(slot.position(), self.log_time.micros(), seed);
    }

    /// Whether a node may forget its state that asked since the last call, if this one did.
    pub fn take_reset(&mut self, own: NodeId) -> Option<bool> {
        let (node, is_allowed) = self.reset.take()?;
        (node == own.number().to_le_bytes()).then_some(is_allowed)
    }

    /// The nodes that have said, since the last call, that they reach the master by way of others.
    pub(crate) fn take_relayed(&mut self) -> Vec<NodeId> {
        mem::take(&mut self.relayed)
    }

    /// How many I/O workers it answers.
    pub(crate) const fn workers(&self) -> usize {
        self.outboxes.len()
    }

    /// Log time of the newest batch applied.
    #[must_use]
    pub const fn log_time(&self) -> LogTime {
        self.log_time
    }

    /// The rules in force.
    #[must_use]
    pub const fn rules(&self) -> Rules {
        self.rules
    }

    /// The rules by which the next batch is to be executed: they never fall, though a gap that was
    /// filled later may name older ones than the slots behind it.
    #[must_use]
    pub fn rules_of(&self, batch: &Batch) -> Rules {
        self.rules.max(batch.stamp().rules)
    }

    /// Takes log time and rules of a snapshot that replaced the state: the time exactly, as it is
    /// part of that.
    pub fn restored(&mut self, log_time: LogTime, rules: Rules) {
        self.log_time = log_time;
        self.rules = self.rules.max(rules);
    }

    /// Applies the entries of a proposal but the first so many, up to one that takes too long;
    /// gives the place of that. `later` are the proposals behind it, and whether each is of this
    /// node.
    fn apply_commands<'p>(
        &mut self,
        (proposal, chunk): (&'p Proposal, Option<&Chunk>),
        later: impl Iterator<Item = (Entries<'p>, bool)> + Clone,
        skipped: usize,
        progress: &mut Progress,
        out: &mut Vec<Effect>,
    ) -> Option<usize> {
        let mut spans = mem::take(&mut self.spans);
        let mut entries = Entries::new(&proposal.commands);
        let mut calls = chunk.map(|chunk| (chunk.worker, chunk.calls.iter()));
        if let Some(chunk) = chunk.filter(|_| skipped == 0) {
            self.outboxes[chunk.worker].reserve(chunk.calls.len());
        }
        self.applier.begin_proposal(process_of(proposal.origin), chunk.is_some());
        for index in 0_usize.. {
            if index.is_multiple_of(LOOKED_AHEAD) {
                self.applier.look_ahead(&entries);
            }
            if self.applier.may_send_ahead() && !entries.is_empty() {
                let rest = (entries.clone(), chunk.is_some());
                self.applier.send_ahead([rest].into_iter().chain(later.clone()));
            }
            let Some(entry) = entries.next(&mut spans) else { break };
            let Ok((head, request)) = entry else {
                tracing::error!(origin = ?proposal.origin, "{MALFORMED}");
                break;
            };
            let directive = (head.kind == Kind::Directive).then(|| Directive::parse(&request));
            let is_asked = directive.is_none_or(Directive::is_answered);
            let calls = calls.as_mut().filter(|_| is_asked);
            let call = calls.and_then(|(worker, calls)| Some((*worker, calls.next()?)));
            let is_applied = match directive {
                _ if index < skipped => continue,
                Some(directive) if self.follow(directive, proposal.origin) => true,
                Some(Directive::Run(names)) => {
                    self.answer(call, out, |applier, reply| run(applier, names, reply))
                }
                // Whether a read waits must not depend on what this node has replied.
                None if self.replied > REPLIED_MAX
                    && head.caller.is_none()
                    && is_read(&request) =>
                {
                    self.answer(call, out, |_, reply| reply.error(TOO_MANY_REPLIES))
                }
                None | Some(_) => match &mut progress.fuel {
                    Some(fuel) => self
                        .execute(call, out, |it, reply| it.try_apply(head, &request, reply, fuel)),
                    None => self.answer(call, out, |it, reply| it.apply(head, &request, reply)),
                },
            };
            if !is_applied {
                return Some(index);
            }
            progress.commands += u64::from(is_asked);
        }
        self.spans = spans;
        while let Some((worker, call)) =
            calls.as_mut().and_then(|(worker, calls)| Some((*worker, calls.next()?)))
        {
            self.answer(Some((worker, call)), out, |_, reply| reply.error(MALFORMED));
        }
        None
    }

    /// Does what a directive wants of the node; says whether that is all.
    fn follow(&mut self, directive: Directive<'_>, origin: Origin) -> bool {
        if let Directive::Keep(part) = directive {
            self.applier.keep_part(&name_of(origin), part);
        } else if let Directive::Drop(names) = directive {
            drop(self.applier.take_parts(names.chunks_exact(NAME_LENGTH)));
        } else if let Directive::Reset(node) = directive {
            self.reset = Some((node.to_vec(), self.applier.allow_reset(node)));
        } else if let Directive::Absent(_) = directive {
            // Whom a master did not hear that has been deposed since says nothing.
            return origin.node != self.log_time.run().master.node;
        } else {
            self.relayed.extend((directive == Directive::Relayed).then_some(origin.node));
            return directive == Directive::Nothing;
        }
        true
    }

    /// The same as [`execute`](Self::execute) for what is always done.
    fn answer(
        &mut self,
        call: Option<(usize, &Caller)>,
        out: &mut Vec<Effect>,
        act: impl FnOnce(&mut Applier, &mut ReplyWriter<'_>),
    ) -> bool {
        self.execute(call, out, |applier, reply| {
            act(applier, reply);
            true
        })
    }

    /// Executes something for which a client of this node may wait; says whether it was done.
    fn execute(
        &mut self,
        call: Option<(usize, &Caller)>,
        out: &mut Vec<Effect>,
        act: impl FnOnce(&mut Applier, &mut ReplyWriter<'_>) -> bool,
    ) -> bool {
        let Some((worker, &Caller { connection, protocol })) = call else {
            self.unheard.clear();
            // Nobody waits for it here, and it may be long.
            let mut reply = ReplyWriter::new(&mut self.unheard, warlock_resp::Protocol::Resp2);
            reply.limit(0);
            return act(&mut self.applier, &mut reply);
        };
        let outbox = &mut self.outboxes[worker];
        let (before, events) = (outbox.bytes.len(), self.applier.events());
        let mut reply = ReplyWriter::new(&mut outbox.bytes, protocol);
        reply.bound(self.room.saturating_sub(self.replied).max(REPLY_ALWAYS));
        if !act(&mut self.applier, &mut reply) {
            return false;
        }
        if reply.is_out_of_bounds() {
            reply.take_back_to(before);
            reply.error(LOST_REPLY);
        }
        self.replied += outbox.bytes.len() - before;
        outbox.note_reply(connection, events);
        if outbox.bytes.len() >= REPLIES_BYTES {
            self.hand_over(out);
        }
        true
    }

    fn hand_over(&mut self, out: &mut Vec<Effect>) {
        let events = Some(self.applier.take_events()).filter(|events| !events.is_empty());
        for event in events.iter().flatten().filter(|_| !self.is_repeating) {
            if let Event::Logged(line) = event {
                tracing::warn!(slot = self.applier.slot(), "{line}");
            }
        }
        let events = events.map(|events| Arc::new(Events::new(events, &self.undelivered)));
        for (worker, outbox) in self.outboxes.iter_mut().enumerate() {
            outbox.hand_over(worker, events.clone(), out);
        }
    }
}

/// The start of a node that a proposal comes from. Another cluster may have had the same id and
/// count of starts, and this one may have begun with its backup.
fn process_of(origin: Origin) -> Process {
    let [a, b, c, d, e, f, g, h, ..] = origin.incarnation.bits().to_be_bytes();
    let directory = u64::from_be_bytes([a, b, c, d, e, f, g, h]);
    Process { node: origin.node.number(), start: directory ^ (origin.sequence >> SEQUENCE_BITS) }
}

fn is_read(request: &Request<'_>) -> bool {
    warlock_store::lookup(request.name()).is_some_and(|spec| spec.class == Class::Read)
}

/// Executes a command that came in parts with these names.
fn run(applier: &mut Applier, names: &[u8], reply: &mut ReplyWriter<'_>) {
    let Some(whole) = applier.take_parts(names.chunks_exact(NAME_LENGTH)) else {
        return reply.error(PARTS_LOST);
    };
    let mut spans = RequestSpans::default();
    match Entries::new(&whole).next(&mut spans) {
        Some(Ok((head, request))) => applier.apply(head, &request, reply),
        _ => reply.error(MALFORMED),
    }
}

/// What is no command comes from a node whose memory is damaged, or that lies. It does nothing, on
/// all nodes alike, and ends none of them.
const MALFORMED: &str = "ERR the command was damaged on its way into the log; it was not executed";

/// The reply to a command whose first parts had been forgotten when the last one came.
const PARTS_LOST: &str = "ERR the command took too long to arrive; it was not executed";

#[cfg(test)]
mod tests {
    use warlock_paxos::{Incarnation, Origin, Proposal};
    use warlock_store::{Transaction, entry};

    use super::*;

    fn machine() -> (Machine, Reader) {
        let (applier, reader) = warlock_store::new(4);
        (Machine::new(applier, LogTime::ZERO, Rules::FIRST, 1), reader)
    }

    /// What front ends write: commands, a transaction, parts of a command.
    fn proposals() -> Vec<Vec<u8>> {
        let mut commands = Vec::new();
        for line in ["SET key value", "APPEND key more", "RPUSH list one two", "INCR n"] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            entry::encode(entry::Head::command(1), words.into_iter(), &mut commands);
        }
        let (mut transaction, mut entries, mut spans) =
            (Transaction::default(), Entries::new(&commands), RequestSpans::default());
        while let Some(Ok((_, request))) = entries.next(&mut spans) {
            transaction.push(1, &request);
        }
        transaction.watch(0, b"key", 1);
        let mut whole = Vec::new();
        entry::encode(entry::Head::of(Kind::Transaction), transaction.words(), &mut whole);
        let mut parts = Vec::new();
        let name = name_of(Origin { node: NODE, incarnation: Incarnation::new(1), sequence: 0 });
        for order in [
            Directive::Keep(&whole),
            Directive::Run(&name),
            Directive::Drop(&name),
            Directive::Reset(b"1"),
            Directive::Limit(&[0xff; 8]),
        ] {
            order.encode(&mut parts);
        }
        vec![commands, whole, parts]
    }

    const NODE: NodeId = NodeId::new(1);

    /// A member may send anything, and what is decided is applied by all, at each start again.
    #[test]
    fn damaged_commands_in_the_log_end_no_node_and_mean_the_same_to_all() {
        let (mut machines, mut seed) = ([machine(), machine()], 1_u64);
        let mut draw = |end: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 33).expect("31 bits") % end
        };
        let sound = proposals();
        for slot in 1..20_000 {
            let mut commands = sound[draw(sound.len())].clone();
            for _ in 0..draw(3) {
                let place = draw(commands.len());
                commands[place] = u8::try_from(draw(256)).expect("a byte");
            }
            let origin = Origin { node: NODE, incarnation: Incarnation::new(1), sequence: slot };
            let stamp =
                Stamp { log_time: LogTime::from_micros(slot), seed: slot, rules: Rules::FIRST };
            let batch = Batch::new(stamp, &[Proposal { origin, commands: commands.into() }]);
            let digests = machines.each_mut().map(|(machine, reader)| {
                machine.is_long(&batch, usize::MAX);
                machine.apply(&Decided::unasked(Slot::new(slot), batch.clone()), &mut Vec::new());
                reader.digest()
            });
            assert_eq!(digests[0], digests[1], "s{slot}");
        }
    }
}
