//! Commands of one connection that are in the log.

use std::collections::VecDeque;

use warlock_paxos::{Instant, Span};
use warlock_store::CommandSpec;
use warlock_store::limits::SHORT_VALUE;

use crate::client::limits::{CHECK_GAP_MAX, HEAVY_PATIENCE, LATE_ANSWER};
use crate::client::worker::Turn;
use crate::client::worker::batcher::Batcher;

/// The commands that were sent to the log or the backing Redis. They are answered in order.
#[derive(Debug)]
pub(super) struct InFlight {
    commands: VecDeque<Sent>,
    /// So many of the oldest were answered with `-UNKNOWN`. Their real replies are dropped.
    given_up: usize,
    /// How many the log has answered since the connection began.
    answered: u64,
    /// Bytes of all commands, and of those that count in the worker's window.
    bytes: usize,
    shared_bytes: usize,
    /// One of them may take long.
    is_heavy: bool,
    /// One of them may give a key a long value that it has not now.
    moves_value: bool,
    /// The last one has a weight: it waits for its turn, and only a long one may follow it.
    is_long: bool,
    /// They are reads of this batch for the backing Redis.
    proxied_batch: Option<u64>,
    /// When the log last answered, or the first command was sent.
    heard: Instant,
    /// When they were last checked for being overdue.
    checked: Instant,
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
}

impl InFlight {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            commands: VecDeque::new(),
            given_up: 0,
            answered: 0,
            bytes: 0,
            shared_bytes: 0,
            is_heavy: false,
            moves_value: false,
            is_long: false,
            proxied_batch: None,
            heard: now,
            checked: now,
            revealed: VecDeque::new(),
        }
    }

    /// Commands to which the log has not answered.
    pub(super) fn all(&self) -> usize {
        self.commands.len()
    }

    /// Commands to which the client has no reply.
    pub(super) fn unanswered(&self) -> usize {
        self.commands.len() - self.given_up
    }

    /// How many commands were sent to the log since the connection began.
    pub(super) fn sent(&self) -> u64 {
        self.answered + self.commands.len() as u64
    }

    pub(super) const fn answered(&self) -> u64 {
        self.answered
    }

    /// The bytes that count in the worker's window.
    pub(super) const fn shared_bytes(&self) -> usize {
        self.shared_bytes
    }

    /// Whether another long command may follow the long ones in flight. Far from the other nodes,
    /// the links would otherwise be idle for two rounds after each.
    pub(super) fn has_room_for_long(&self, turn: &Turn) -> bool {
        let oldest = self.commands.front().map_or(0, |it| it.bytes);
        turn.batcher.unshared_bytes().saturating_sub(oldest) < turn.shared.pace.long_bytes_ahead()
    }

    pub(super) const fn is_long(&self) -> bool {
        self.is_long
    }

    pub(super) const fn proxied_batch(&self) -> Option<u64> {
        self.proxied_batch
    }

    pub(super) const fn note_weight(&mut self, weight: usize) {
        self.is_long = weight > 0;
    }

    pub(super) const fn note_proxied(&mut self, batch: u64) {
        self.proxied_batch = Some(batch);
    }

    /// Whether these commands may store a long value that the local state does not show yet.
    pub(super) fn may_bring_long(&self) -> bool {
        self.bytes > SHORT_VALUE || (self.moves_value && self.unanswered() > 0)
    }

    pub(super) fn push(
        &mut self,
        spec: &'static CommandSpec,
        bytes: usize,
        is_heavy: bool,
        turn: &mut Turn,
    ) {
        if self.unanswered() == 0 {
            (self.heard, self.is_heavy, self.moves_value) = (turn.now, false, false);
        }
        self.is_heavy |= is_heavy;
        self.moves_value |= is_heavy || spec.moves_value();
        self.bytes += bytes;
        let is_shared = !self.is_long && self.proxied_batch.is_none();
        self.shared_bytes += if is_shared { bytes } else { 0 };
        if self.commands.is_empty() {
            turn.batcher.shares.note_connection(true);
        }
        self.commands.push_back(Sent { spec, at: turn.now, bytes, is_shared });
    }

    /// Has the next command reply with `text` if it succeeds.
    pub(super) fn reveal_at_next(&mut self, text: &str) {
        let reply = format!("${}\r\n{text}\r\n", text.len());
        self.revealed.push_back((self.sent(), reply.into_bytes()));
    }

    /// What the oldest command replies in place of the log's `reply`, if anything.
    #[inline]
    pub(super) fn take_revealed(&mut self, reply: &[u8]) -> Option<Vec<u8>> {
        let (_, revealed) = self.revealed.pop_front_if(|(number, _)| *number == self.answered)?;
        (reply == b"+OK\r\n").then_some(revealed)
    }

    /// Removes the oldest command, which must exist. Returns it, and whether its client waits.
    pub(super) fn pop(&mut self, turn: &mut Turn) -> (&'static CommandSpec, bool) {
        let Sent { spec, at, bytes, is_shared } =
            self.commands.pop_front().expect("a reply to a command that was not sent to the log");
        self.answered += 1;
        turn.stats.note_latency(spec, turn.now.since(at));
        let is_awaited = self.given_up == 0;
        (self.heard, self.given_up) = (turn.now, self.given_up.saturating_sub(1));
        self.bytes -= bytes;
        self.shared_bytes -= if is_shared { bytes } else { 0 };
        turn.batcher.release(bytes, is_shared, turn.now);
        if self.commands.is_empty() {
            (self.is_long, self.proxied_batch) = (false, None);
            turn.batcher.shares.note_connection(false);
        }
        (spec, is_awaited)
    }

    /// Takes the commands of a closed connection out of the worker's accounts.
    pub(super) fn abandon(&self, batcher: &mut Batcher) {
        batcher.abandon(self.bytes, self.shared_bytes);
        if !self.commands.is_empty() {
            batcher.shares.note_connection(false);
        }
    }

    /// Gives up on the first command that has no reply, and returns it.
    pub(super) fn give_up(&mut self) -> Option<&'static CommandSpec> {
        let spec = self.commands.get(self.given_up)?.spec;
        self.given_up += 1;
        Some(spec)
    }

    /// Records a periodic check. If it is very late, this process was paused, not the log silent.
    pub(super) fn note_check(&mut self, now: Instant) {
        let pause = now.since(self.checked.max(self.heard).after(CHECK_GAP_MAX));
        (self.heard, self.checked) = (self.heard.after(pause), now);
    }

    /// Whether the log has been silent for much longer than a command may take. The host times a
    /// long command out by itself.
    pub(super) fn is_overdue(&self, most: Span, now: Instant) -> bool {
        let patience = if self.is_heavy { most.per_mille(1000 * HEAVY_PATIENCE) } else { most };
        !self.is_long && self.unanswered() > 0 && now.since(self.heard) > patience.plus(LATE_ANSWER)
    }
}
