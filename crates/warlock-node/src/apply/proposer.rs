//! Submits this node's commands to the log in order, and remembers who waits for each submission.

use std::collections::VecDeque;
use std::mem;

use warlock_paxos::limits::SUBMISSIONS_BYTES_MAX;
use warlock_paxos::{Awake, Instant, Span};

use crate::api::roles::ToReplica;
use crate::api::worker::{Chunk, ConnectionId};
use crate::apply::distance::Distance;
use crate::apply::held_back::HeldBack;
use crate::limits::{LOADED_BYTES, LONG_COMMAND};
use crate::status::Status;

/// The commands of this node that have not been applied or refused yet.
#[derive(Debug)]
pub(crate) struct Proposer {
    configured_timeout: Span,
    /// How long a command may take before it gets an error.
    timeout: Span,
    held_back: HeldBack,
    pub(crate) distance: Distance,
    /// Open submissions in order: the ticket, the length of the commands, and their callers.
    pending: VecDeque<(u64, usize, Chunk)>,
    pending_bytes: usize,
    next_ticket: u64,
    /// The ticket of the last long administrative change of the node itself.
    long_act: Option<u64>,
}

impl Proposer {
    pub(crate) fn new(timeout: Span) -> Self {
        let (held_back, pending) = (HeldBack::default(), VecDeque::new());
        Self {
            configured_timeout: timeout,
            timeout,
            held_back,
            distance: Distance::default(),
            pending,
            pending_bytes: 0,
            next_ticket: 1,
            long_act: None,
        }
    }

    /// Leaves commands the time that the distances in `status` need.
    pub(crate) fn follow(&mut self, status: &Status) {
        // While the master is lost, the distance to the next one is still to come.
        if status.master.is_some() {
            self.timeout = status.request_timeout(self.configured_timeout);
        }
    }

    /// Queues a chunk behind all earlier ones.
    pub(crate) fn enqueue(&mut self, now: Instant, chunk: Chunk) {
        self.held_back.push(now.after(self.timeout), chunk);
    }

    /// Cancels the queued commands of a client that hung up while there was no master.
    pub(crate) fn note_hung_up(&mut self, worker: usize, connection: ConnectionId) {
        self.held_back.note_hung_up(worker, connection);
    }

    /// Takes a `pause` off the time that queued commands have waited. Time counts `until` then.
    pub(crate) fn note_awake(&mut self, now: Instant, pause: Span, until: Instant) -> Awake {
        let awake = Awake { pause, until, latest_deadline: now.after(self.timeout) };
        self.held_back.note_awake(awake);
        awake
    }

    /// Submits the next queued chunk, unless it must wait for a master or for earlier submissions.
    pub(crate) fn submit_next(&mut self, now: Instant, has_master: bool) -> Option<ToReplica> {
        // The replica would refuse what it has no room for.
        if self.pending_bytes > SUBMISSIONS_BYTES_MAX / 2 {
            return None;
        }
        let (deadline, chunk) = self.held_back.pop(now, has_master, self.timeout)?;
        Some(self.submit(chunk, deadline))
    }

    /// Submits a chunk ahead of the queue, under [`Self::next_ticket`].
    pub(crate) fn submit(&mut self, mut chunk: Chunk, deadline: Instant) -> ToReplica {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        let commands = mem::take(&mut chunk.entries);
        self.pending_bytes += commands.len();
        self.pending.push_back((ticket, commands.len(), chunk));
        ToReplica::Submit { ticket, commands: commands.into(), deadline }
    }

    /// Submits an administrative change of the node itself, ahead of the queue.
    pub(crate) fn submit_act(&mut self, now: Instant, chunk: Chunk) -> ToReplica {
        if chunk.entries.len() >= LONG_COMMAND {
            self.long_act = Some(self.next_ticket);
        }
        self.submit(chunk, now.after(self.timeout))
    }

    /// Closes a decided or failed submission, and returns its callers. Panics if out of order (P5).
    pub(crate) fn resolve(&mut self, ticket: u64) -> Chunk {
        let (front, bytes, chunk) = self.pending.pop_front().expect("every ticket has a chunk");
        assert!(front == ticket, "P5: ticket {ticket} resolved before {front}");
        self.pending_bytes -= bytes;
        chunk
    }

    /// Whether nothing of this node is on its way to the log.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether a long administrative change is pending. The node repeats a change until it sees the
    /// effect, so the copies of a large users file would otherwise fill the replica.
    pub(crate) fn has_long_act(&self) -> bool {
        self.pending.front().zip(self.long_act).is_some_and(|((oldest, ..), act)| *oldest <= act)
    }

    /// Whether this node has so much on its way to the log that it may fill a link.
    pub(crate) const fn is_loaded(&self) -> bool {
        self.pending_bytes >= LOADED_BYTES
    }

    /// How many chunks it has taken, and how many of them are resolved.
    pub(crate) fn progress(&self) -> (u64, u64) {
        let submitted = self.next_ticket - 1;
        (submitted + self.held_back.count() as u64, submitted - self.pending.len() as u64)
    }

    pub(crate) const fn next_ticket(&self) -> u64 {
        self.next_ticket
    }

    pub(crate) const fn timeout(&self) -> Span {
        self.timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_wait_until_the_replica_has_room_for_them() {
        let (mut proposer, now) = (Proposer::new(Span::from_millis(3000)), Instant::from_nanos(0));
        let chunk = || Chunk { entries: vec![0; SUBMISSIONS_BYTES_MAX / 4], ..Chunk::default() };
        (0..5).for_each(|_| proposer.enqueue(now, chunk()));
        let submit = |it: &mut Proposer| std::iter::from_fn(|| it.submit_next(now, true)).count();
        assert_eq!(submit(&mut proposer), 3);
        (1..=3).for_each(|ticket| drop(proposer.resolve(ticket)));
        assert_eq!(submit(&mut proposer), 2);
    }

    #[test]
    fn only_a_long_act_holds_back_further_ones_until_it_is_resolved() {
        let (mut proposer, now) = (Proposer::new(Span::from_millis(3000)), Instant::from_nanos(0));
        for (length, holds_back) in [(LONG_COMMAND - 1, false), (LONG_COMMAND, true), (1, true)] {
            proposer.submit_act(now, Chunk { entries: vec![0; length], ..Chunk::default() });
            assert_eq!(proposer.has_long_act(), holds_back);
        }
        for (ticket, holds_back) in [(1, true), (2, false)] {
            proposer.resolve(ticket);
            assert_eq!(proposer.has_long_act(), holds_back);
        }
    }
}
