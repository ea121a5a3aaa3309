//! The queue of replies of one connection, in the order of its requests.
//!
//! An element waits for the log or a remote backend. Replies that were made meanwhile, such as
//! `QUEUED`, stand behind the element that precedes them, and leave with its reply.

use std::collections::VecDeque;

use warlock_paxos::{Instant, Span};
use warlock_store::{Class, CommandSpec};

use super::output::allocated;
use crate::client::limits::{
    BUFFER_RETAINED, HEAVY_PATIENCE, LATE_ANSWER, QUEUED_REPLIES_MAX, WHOLE_COMMAND_MAX,
};
use crate::client::worker::Turn;
use crate::scheduler::window::Window;
use crate::scheduler::{CostKey, Demand};

/// An entry that is about to be sent to the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) demand: Demand,
    pub(crate) has_parts: bool,
}

/// The commands that were sent to the log or a remote backend. They are answered in order.
#[derive(Debug)]
pub(crate) struct InFlight {
    commands: VecDeque<Sent>,
    /// The replies that stand behind them.
    queued: VecDeque<u8>,
    queued_count: usize,
    /// So many of the oldest were answered with `-UNKNOWN`, or are deferred again. Their real
    /// replies are dropped.
    given_up: usize,
    /// How many the log has answered since the connection began.
    answered: u64,
    /// Bytes of all commands, and of those that count in the worker's window.
    bytes: usize,
    shared_bytes: usize,
    /// The key of the last script or heavy command, and whether there is any heavy one. Both are
    /// reset only when all have their replies.
    cost_key: Option<CostKey>,
    is_heavy: bool,
    /// The last one goes in parts, and only another such may follow it.
    is_long: bool,
    /// They are reads of this batch for a remote backend.
    remote_batch: Option<u64>,
    /// When the log last answered, or the first command was sent.
    heard: Instant,
    /// The replies that stand in for the `OK` of commands, by how many were sent before those.
    revealed: VecDeque<(u64, Vec<u8>)>,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    spec: &'static CommandSpec,
    at: Instant,
    bytes: usize,
    /// It counts in the worker's window.
    is_shared: bool,
    followers: Followers,
}

/// The replies that are queued directly behind a command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Followers {
    pub(crate) count: usize,
    bytes: usize,
}

/// A command whose reply is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Due {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) followers: Followers,
}

impl InFlight {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            commands: VecDeque::new(),
            queued: VecDeque::new(),
            queued_count: 0,
            given_up: 0,
            answered: 0,
            bytes: 0,
            shared_bytes: 0,
            cost_key: None,
            is_heavy: false,
            is_long: false,
            remote_batch: None,
            heard: now,
            revealed: VecDeque::new(),
        }
    }

    /// Commands to which the log has not answered.
    pub(crate) fn all(&self) -> usize {
        self.commands.len()
    }

    /// Commands to which the client has no reply.
    pub(crate) fn unanswered(&self) -> usize {
        self.commands.len() - self.given_up
    }

    /// Whether any of them may change the state.
    pub(crate) fn has_write(&self) -> bool {
        self.commands.iter().any(|it| it.spec.class != Class::Read)
    }

    /// How many commands were sent to the log since the connection began.
    pub(crate) fn sent(&self) -> u64 {
        self.answered + self.commands.len() as u64
    }

    pub(crate) const fn answered(&self) -> u64 {
        self.answered
    }

    /// The bytes that count in the worker's window.
    pub(crate) const fn shared_bytes(&self) -> usize {
        self.shared_bytes
    }

    /// The replies that wait for their turn.
    pub(crate) const fn queued_count(&self) -> usize {
        self.queued_count
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        allocated(self.queued.len(), self.queued.capacity())
    }

    pub(crate) const fn is_long(&self) -> bool {
        self.is_long
    }

    pub(crate) fn has_heavy(&self) -> bool {
        self.is_heavy && self.unanswered() > 0
    }

    pub(crate) const fn remote_batch(&self) -> Option<u64> {
        self.remote_batch
    }

    pub(crate) const fn cost_key(&self) -> Option<CostKey> {
        self.cost_key
    }

    /// Decides how an entry enters the log. Parts cost a long one a second round.
    #[inline]
    pub(crate) fn entry(&self, demand: Demand, turn: &Turn) -> Entry {
        let (limits, shared) = (&turn.front.limits, &turn.shared);
        let whole = || turn.batcher.window.whole_length(limits.whole_command_time, &shared.pace);
        let has_parts = demand.length >= limits.long_command
            && (self.is_long || demand.length > whole().min(WHOLE_COMMAND_MAX));
        Entry { demand, has_parts }
    }

    /// Whether an entry would keep its place behind these commands. Entries with and without parts
    /// take different ways, and each way keeps its own order.
    #[inline]
    pub(crate) fn admits(&self, entry: &Entry, turn: &Turn) -> bool {
        self.is_long == entry.has_parts && (!self.is_long || self.has_room_for_long(turn))
    }

    /// Whether another long command may follow the long ones in flight. Far from the other nodes,
    /// the links would otherwise be idle for two rounds after each.
    pub(crate) fn has_room_for_long(&self, turn: &Turn) -> bool {
        let oldest = self.commands.front().map_or(0, |it| it.bytes);
        turn.batcher.window.unshared().saturating_sub(oldest) < turn.shared.pace.long_bytes_ahead()
    }

    pub(crate) fn has_room_for_reply(&self) -> bool {
        self.queued.len() < QUEUED_REPLIES_MAX
    }

    pub(crate) const fn note_remote(&mut self, batch: u64) {
        self.remote_batch = Some(batch);
    }

    /// Adds an entry that has `bytes` in the log.
    #[inline]
    pub(crate) fn push(
        &mut self,
        spec: &'static CommandSpec,
        bytes: usize,
        Entry { demand, has_parts }: &Entry,
        turn: &mut Turn,
    ) {
        if self.unanswered() == 0 {
            (self.heard, self.cost_key, self.is_heavy) = (turn.now, None, false);
        }
        self.cost_key = demand.cost_key.or(self.cost_key);
        self.is_heavy |= demand.is_heavy;
        self.is_long = *has_parts;
        self.bytes += bytes;
        let is_shared = !self.is_long && self.remote_batch.is_none();
        self.shared_bytes += if is_shared { bytes } else { 0 };
        if self.commands.is_empty() {
            turn.batcher.window.note_connection(true);
        }
        let followers = Followers::default();
        self.commands.push_back(Sent { spec, at: turn.now, bytes, is_shared, followers });
    }

    /// Keeps a reply until all commands in flight have theirs.
    pub(crate) fn queue_reply(&mut self, reply: &[u8]) {
        assert!(self.unanswered() > 0, "a reply is queued only behind one that is missing");
        let followers = &mut self.commands.back_mut().expect("one is unanswered").followers;
        followers.count += 1;
        followers.bytes += reply.len();
        self.queued_count += 1;
        self.queued.extend(reply);
    }

    /// Moves the replies that have waited for `due` to the output.
    #[inline]
    pub(crate) fn release_replies(&mut self, due: Due, output: &mut Vec<u8>) {
        if due.followers.count == 0 {
            return;
        }
        self.queued_count -= due.followers.count;
        output.extend(self.queued.drain(..due.followers.bytes));
        if self.unanswered() == 0 {
            assert!(self.queued.is_empty(), "a reply is queued behind nothing");
            self.queued.shrink_to(BUFFER_RETAINED);
        }
    }

    /// Has the next command reply with `text` if it succeeds.
    pub(crate) fn reveal_at_next(&mut self, text: &str) {
        let reply = format!("${}\r\n{text}\r\n", text.len());
        self.revealed.push_back((self.sent(), reply.into_bytes()));
    }

    /// What the oldest command replies in place of the log's `reply`, if anything.
    #[inline]
    pub(crate) fn take_revealed(&mut self, reply: &[u8]) -> Option<Vec<u8>> {
        let (_, revealed) = self.revealed.pop_front_if(|(number, _)| *number == self.answered)?;
        (reply == b"+OK\r\n").then_some(revealed)
    }

    /// Removes the oldest command, which must exist. Returns it, and whether its client waits.
    pub(crate) fn pop(&mut self, turn: &mut Turn) -> (Due, bool) {
        let Sent { spec, at, bytes, is_shared, followers } =
            self.commands.pop_front().expect("a reply to a command that was not sent to the log");
        self.answered += 1;
        let took = turn.now.since(at);
        turn.stats.note_latency(spec, took);
        if bytes >= turn.front.limits.long_command && self.remote_batch.is_none() {
            turn.batcher.window.note_long_command(bytes, took, turn.now);
        }
        let is_awaited = self.given_up == 0;
        self.heard = turn.now;
        self.given_up = self.given_up.saturating_sub(1);
        self.bytes -= bytes;
        self.shared_bytes -= if is_shared { bytes } else { 0 };
        turn.batcher.window.release(bytes, is_shared, turn.now);
        if self.commands.is_empty() {
            (self.is_long, self.remote_batch) = (false, None);
            turn.batcher.window.note_connection(false);
        }
        (Due { spec, followers }, is_awaited)
    }

    /// Takes the command at `index` out of the worker's window, because the log has dealt with it.
    /// Returns its bytes.
    pub(crate) fn leave_window(&mut self, index: usize, turn: &mut Turn) -> usize {
        self.heard = turn.now;
        let sent = &mut self.commands[index];
        if std::mem::take(&mut sent.is_shared) {
            self.shared_bytes -= sent.bytes;
            turn.batcher.window.leave(sent.bytes, turn.now);
        }
        sent.bytes
    }

    /// Records that the commands wait in the state, and not for a silent log.
    pub(crate) const fn note_heard(&mut self, now: Instant) {
        self.heard = now;
    }

    /// Takes the commands of a closed connection out of the worker's accounts.
    pub(crate) fn abandon(&self, window: &mut Window) {
        window.abandon(self.bytes, self.shared_bytes);
        if !self.commands.is_empty() {
            window.note_connection(false);
        }
    }

    /// Gives up on the first command that has no reply, and returns it.
    pub(crate) fn give_up(&mut self) -> Option<Due> {
        let Sent { spec, followers, .. } = *self.commands.get(self.given_up)?;
        self.given_up += 1;
        Some(Due { spec, followers })
    }

    /// Whether the log has been silent for much longer than a command may take, since the last
    /// pause of this process. The host times a long command out by itself.
    pub(crate) fn is_overdue(&self, most: Span, turn: &Turn) -> bool {
        let heavy = HEAVY_PATIENCE[usize::from(!turn.shared.store.backend().is_metered())];
        let patience = most.per_mille(1000 * if self.is_heavy { heavy } else { 1 });
        let is_over = |since| turn.now.since(since) > patience.plus(LATE_ANSWER);
        !self.is_long
            && self.unanswered() > 0
            && is_over(self.heard)
            && turn.shared.stalls.pause(turn.now).end().is_none_or(is_over)
    }
}
