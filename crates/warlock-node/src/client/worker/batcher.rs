//! Batches the commands of a worker into chunks for the log, and queues its requests to the host.
//!
//! A worker keeps the commands of its clients in one slot. Two groups that take turns would let it
//! serve one while the other is in the log. With three nodes on two cores, that gives smaller slots
//! and no more writes a second.

#[cfg(test)]
mod tests;

use std::mem;

use warlock_paxos::limits::BATCH_BYTES;
use warlock_paxos::{Instant, Span};
use warlock_store::Directive;
use warlock_store::entry::{self, Head};

use super::polling::Awaited;
use super::reads::Reads;
use crate::api::worker::{Caller, Chunk, ConnectionId, WorkerRequest};
use crate::client::limits::{
    CHUNK_COMMANDS, CHUNK_HELD_LENGTH, CHUNK_HELD_MAX, CHUNK_LENGTH, CHUNK_RESERVED, Limits,
    POLLED_COMMANDS_MAX, QUEUEING_HELD_MAX, UNHURRIED_HELD_MAX,
};
use crate::scheduler::Permit;
use crate::scheduler::window::Window;
use crate::statistics::Remarks;

/// Decides when the commands that a worker has gathered leave.
#[derive(Debug)]
pub(crate) struct Batcher {
    worker: usize,
    /// Requests for the host, in order.
    asks: Vec<WorkerRequest>,
    /// The chunk that is being gathered: its encoded commands, and the caller of each.
    entries: Vec<u8>,
    calls: Vec<Caller>,
    remarks: Remarks,
    permits: Vec<Permit>,
    /// The address of the caller of the next command, while there is a monitor.
    peer: Option<String>,
    /// How many commands of the chunk are not urgent.
    unhurried: usize,
    /// When the first of them came that only queues for a lock.
    first_queueing: Option<Instant>,
    /// From so many bytes on a command is long, and the bytes of those in the chunk.
    long_command: usize,
    whole_bytes: usize,
    /// The reads gathered for a remote backend, and the number of that batch.
    remote_reads: Option<Reads>,
    remote_batch: u64,
    /// Commands that were sent and have no answer yet.
    unanswered: usize,
    /// When the last chunk left.
    sent: Instant,
    /// What the worker waits for if it has a single client, and since when.
    awaited: Option<(Awaited, Instant)>,
    /// The bytes that the connections may have in flight.
    pub(crate) window: Window,
}

impl Batcher {
    pub(super) fn new(worker: usize, workers: usize, limits: &Limits) -> Self {
        Self {
            worker,
            asks: Vec::new(),
            entries: Vec::new(),
            calls: Vec::new(),
            remarks: Remarks::default(),
            permits: Vec::new(),
            peer: None,
            unhurried: 0,
            first_queueing: None,
            long_command: limits.long_command,
            whole_bytes: 0,
            remote_reads: None,
            remote_batch: 0,
            unanswered: 0,
            sent: Instant::from_nanos(0),
            awaited: None,
            window: Window::new(limits.pipeline_bytes, limits.in_flight_total / workers),
        }
    }

    /// Adds a command to the chunk and returns its encoded length. A command that `has_parts`
    /// gets a chunk of its own.
    #[inline(always)]
    pub(crate) fn submit<'a>(
        &mut self,
        caller: Caller,
        head: Head,
        words: impl ExactSizeIterator<Item = &'a [u8]>,
        has_parts: bool,
        now: Instant,
    ) -> usize {
        if has_parts {
            self.flush(now);
        }
        let before = self.entries.len();
        entry::encode(head, words, &mut self.entries);
        self.calls.push(caller);
        if let Some(peer) = self.peer.take() {
            self.remarks.peers.insert(caller.connection, peer);
        }
        let length = self.entries.len() - before;
        self.window.add(length, !has_parts);
        if !has_parts {
            self.whole_bytes += if length >= self.long_command { length } else { 0 };
        }
        let is_full = self.entries.len() >= self.window.piece(CHUNK_LENGTH);
        if has_parts || is_full || self.calls.len() >= CHUNK_COMMANDS {
            self.send_chunk(has_parts, now);
        }
        length
    }

    /// Has the chunk of the command that was just submitted carry its permit.
    pub(crate) fn attach(&mut self, permit: Permit) {
        let permits = match self.asks.last_mut() {
            Some(WorkerRequest::Write(sent)) if self.calls.is_empty() => &mut sent.permits,
            Some(_) | None => &mut self.permits,
        };
        permits.push(permit);
    }

    /// Gives the monitors the address of the caller of the next command that is submitted.
    pub(crate) fn note_peer(&mut self, peer: String) {
        self.peer = Some(peer);
    }

    pub(super) const fn set_slow_from(&mut self, slow_from: Option<Span>) {
        self.remarks.slow_from = slow_from;
    }

    /// Puts a directive that has no reply before the next command.
    pub(crate) fn precede(&mut self, directive: Directive<'_>) {
        directive.encode(&mut self.entries);
    }

    /// Records whether the next command that is submitted may wait for others to share its slot.
    pub(crate) fn note_urgency(&mut self, is_unhurried: bool) {
        self.unhurried += usize::from(is_unhurried);
    }

    /// Records that the next command that is submitted only queues for a lock.
    pub(crate) fn note_queueing(&mut self, now: Instant) {
        self.unhurried += 1;
        self.first_queueing.get_or_insert(now);
    }

    /// Records that a request waits for the commands of `connection`. If the chunk has one of them,
    /// it is urgent.
    pub(crate) fn hurry(&mut self, connection: ConnectionId) {
        let is_held = self.unhurried >= self.calls.len();
        if is_held && self.calls.iter().any(|call| call.connection == connection) {
            self.unhurried = 0;
        }
    }

    /// Has `push` add a read to the batch for a remote backend, and returns its encoded length.
    pub(crate) fn add_remote_read(
        &mut self,
        now_us: u64,
        push: impl FnOnce(&mut Reads) -> usize,
    ) -> usize {
        let begin = || Reads::new(self.worker, now_us, self.remarks.slow_from);
        let length = push(self.remote_reads.get_or_insert_with(begin));
        self.window.add(length, false);
        length
    }

    pub(super) fn take_remote_reads(&mut self) -> Option<Reads> {
        let reads = self.remote_reads.take()?;
        self.remote_batch += 1;
        self.unanswered += reads.count();
        Some(reads)
    }

    /// Sends the chunk now, unless it is empty. Whatever is asked next cannot overtake it.
    pub(crate) fn flush(&mut self, now: Instant) {
        if !self.calls.is_empty() {
            self.send_chunk(false, now);
        }
    }

    /// Queues a request for the host; `ask` gets the index of this worker.
    pub(crate) fn ask(&mut self, ask: impl FnOnce(usize) -> WorkerRequest) {
        self.asks.push(ask(self.worker));
    }

    /// Queues a request for the host ahead of all others.
    pub(super) fn ask_first(&mut self, ask: WorkerRequest) {
        self.asks.insert(0, ask);
    }

    pub(super) fn take_asks(&mut self) -> impl Iterator<Item = WorkerRequest> {
        self.asks.drain(..)
    }

    /// Records that the host answered this many commands, even if their connections have closed.
    pub(crate) fn answered(&mut self, commands: usize, now: Instant) {
        assert!(self.unanswered >= commands, "a command was answered twice");
        self.unanswered -= commands;
        if self.unanswered == 0 && commands > 0 {
            self.awaited = self.awaited.map(|_| (Awaited::Command, now));
        }
    }

    /// Records that a read index was requested. The answers of the log come first.
    pub(super) fn note_index_asked(&mut self, is_lone: bool, now: Instant) {
        if self.unanswered == 0 {
            self.awaited = is_lone.then_some((Awaited::Index, now));
        }
    }

    /// Records that a read index has come.
    pub(crate) const fn note_indexed(&mut self, now: Instant) {
        if matches!(self.awaited, Some((Awaited::Index, _))) {
            self.awaited = Some((Awaited::Command, now));
        }
    }

    /// Until when the chunk waits for the answers to earlier chunks, if it does.
    ///
    /// A slot costs the same for one command as for a hundred, and the clients that wait for its
    /// answers send their next commands together. Commands that left in between would form a
    /// second group of clients that never merges with the first, and each group would pay for its
    /// own slots. The wait is bounded in bytes and in time, so that pipelines and slow disks still
    /// overlap.
    ///
    /// Session renewals wait longer, and even if nothing is in flight: thousands a second that
    /// arrive one by one would otherwise keep the log busy all the time. So does a request that
    /// only queues for a lock: in a slot of its own, it would hold up the release that follows.
    pub(super) fn held_until(&self, now: Instant) -> Option<Instant> {
        let is_unhurried = self.unhurried >= self.calls.len();
        let usual = self.sent.after(CHUNK_HELD_MAX);
        let until = match self.first_queueing.map(|it| it.after(QUEUEING_HELD_MAX)) {
            _ if !is_unhurried => usual,
            Some(until) if self.unanswered > 0 => until.max(usual),
            Some(until) => until,
            None => self.sent.after(UNHURRIED_HELD_MAX),
        };
        let holds = !self.calls.is_empty()
            && (self.unanswered > 0 || is_unhurried)
            && self.entries.len() < CHUNK_HELD_LENGTH
            && self.calls.len() < CHUNK_COMMANDS / 2
            && now < until;
        holds.then_some(until)
    }

    /// Whether the next command is the first of its chunk, and has much ahead of it. Its arrival
    /// then shows the log how long the renewals behind it have to wait.
    pub(crate) const fn opens_chunk_behind_backlog(&self) -> bool {
        self.calls.is_empty() && self.window.all() >= BATCH_BYTES
    }

    /// Whether a command without parts would stand directly behind the last one of this
    /// connection, in the same proposal. B4 relies on that, so a chunk is never split.
    pub(crate) fn ends_with(&self, connection: ConnectionId) -> bool {
        self.calls.last().is_some_and(|call| call.connection == connection)
    }

    /// The index of this worker.
    pub(crate) const fn worker(&self) -> usize {
        self.worker
    }

    pub(super) const fn gathered(&self) -> usize {
        self.calls.len()
    }

    pub(super) const fn awaited(&self) -> Option<(Awaited, Instant)> {
        self.awaited
    }

    /// The number of the batch that the next remote read joins.
    pub(crate) const fn remote_batch(&self) -> u64 {
        self.remote_batch
    }

    fn send_chunk(&mut self, has_parts: bool, now: Instant) {
        // Sized like this chunk: two allocations per turn, however many commands it has.
        let entries = Vec::with_capacity(self.entries.len().min(CHUNK_RESERVED));
        let calls = Vec::with_capacity(self.calls.len());
        let chunk = Chunk {
            worker: self.worker,
            entries: mem::replace(&mut self.entries, entries),
            calls: mem::replace(&mut self.calls, calls),
            has_parts,
            whole_bytes: mem::take(&mut self.whole_bytes),
            cancelled: Vec::new(),
            permits: mem::take(&mut self.permits),
            remarks: Remarks { peers: mem::take(&mut self.remarks.peers), ..self.remarks },
        };
        self.unanswered += chunk.calls.len();
        let is_lone = self.unanswered <= POLLED_COMMANDS_MAX && self.unhurried < chunk.calls.len();
        self.awaited = is_lone.then_some((Awaited::Answer, now));
        (self.sent, self.unhurried, self.first_queueing) = (now, 0, None);
        if !has_parts {
            self.window.note_chunk(now);
        }
        self.asks.push(WorkerRequest::Write(chunk));
    }
}
