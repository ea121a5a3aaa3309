//! Commands of one connection that are in the log.

use std::collections::VecDeque;

use warlock_paxos::{Instant, Span};
use warlock_store::CommandSpec;
use warlock_store::limits::SHORT_VALUE;

use crate::client::limits::{HEAVY_PATIENCE, LATE_ANSWER};

/// Commands in the log; who was sent first is answered first.
#[derive(Debug)]
pub(crate) struct InFlight {
    commands: VecDeque<&'static CommandSpec>,
    /// The client knows no better of so many of the first than that their fate is open: what the
    /// log answers to them is for nobody.
    given_up: usize,
    /// How many the log has answered since the connection began.
    answered: u64,
    /// Bytes of all since the last time that there was none.
    bytes: usize,
    /// One of them may take long.
    is_heavy: bool,
    /// One of them may give a key a long value that it has not now.
    moves_value: bool,
    /// When the log last answered, or was to begin to.
    heard: Instant,
}

impl InFlight {
    pub(crate) const fn new(now: Instant) -> Self {
        let commands = VecDeque::new();
        Self {
            commands,
            given_up: 0,
            answered: 0,
            bytes: 0,
            is_heavy: false,
            moves_value: false,
            heard: now,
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

    /// How many commands were sent to the log since the connection began.
    pub(crate) fn sent(&self) -> u64 {
        self.answered + self.commands.len() as u64
    }

    /// How many of these it has answered.
    pub(crate) const fn answered(&self) -> u64 {
        self.answered
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the state does not tell how long values will be behind these commands.
    pub(crate) fn may_bring_long(&self) -> bool {
        self.bytes > SHORT_VALUE || (self.moves_value && self.unanswered() > 0)
    }

    pub(crate) fn push(
        &mut self,
        spec: &'static CommandSpec,
        bytes: usize,
        is_heavy: bool,
        now: Instant,
    ) {
        if self.unanswered() == 0 {
            (self.heard, self.is_heavy, self.moves_value) = (now, false, false);
        }
        self.is_heavy |= is_heavy;
        self.moves_value |= is_heavy || spec.moves_value();
        self.bytes += bytes;
        self.commands.push_back(spec);
    }

    /// The log has answered the first one: which that was, and whether the client waits for it.
    ///
    /// # Panics
    /// If there is none: the core answers each command once.
    pub(crate) fn pop(&mut self, now: Instant) -> (&'static CommandSpec, bool) {
        let spec = self.commands.pop_front();
        self.answered += 1;
        let is_awaited = self.given_up == 0;
        (self.heard, self.given_up) = (now, self.given_up.saturating_sub(1));
        (spec.expect("a reply to a command that was not sent to the log"), is_awaited)
    }

    /// Gives the bytes back once there is no command any more.
    pub(crate) fn settle(&mut self) -> usize {
        if self.commands.is_empty() { std::mem::take(&mut self.bytes) } else { 0 }
    }

    /// Gives up on the first command that has no reply, and says which that is.
    pub(crate) fn give_up(&mut self) -> Option<&'static CommandSpec> {
        let spec = self.commands.get(self.given_up)?;
        self.given_up += 1;
        Some(spec)
    }

    /// Whether the log has said nothing for much longer than a command may take.
    pub(crate) fn is_overdue(&self, most: Span, now: Instant) -> bool {
        let patience = if self.is_heavy { most.per_mille(1000 * HEAVY_PATIENCE) } else { most };
        self.unanswered() > 0 && now.since(self.heard) > patience.plus(LATE_ANSWER)
    }
}
