//! The queue of replies of one connection, in the order of its requests.
//!
//! An element waits for the log or the backing Redis. Replies that were made meanwhile, such as
//! `QUEUED`, stand behind the element that precedes them, and leave with its reply.

use std::collections::VecDeque;

use warlock_paxos::{Instant, Span};
use warlock_store::limits::SHORT_VALUE;
use warlock_store::{Class, CommandSpec, Feature};

use crate::client::limits::{
    BUFFER_RETAINED, CHECK_GAP_MAX, HEAVY_COMMAND_BYTES, HEAVY_PATIENCE, LATE_ANSWER,
    QUEUED_REPLIES_MAX, VISITED_IN_FLIGHT_MAX,
};
use crate::client::state::load::{Effect, Load, ReplySize};
use crate::client::worker::Turn;
use crate::client::worker::batcher::Batcher;

/// Visiting a byte of a value is this many times cheaper than logging a byte of a command.
const VALUES_PER_COMMAND: usize = 4;

/// An entry that is about to be sent to the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) load: Load,
    /// Its [weight](crate::api::worker::Chunk::weight).
    pub(crate) weight: usize,
}

/// The commands that were sent to the log or the backing Redis. They are answered in order.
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
    burden: Burden,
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
    /// Its part of [`Burden::charged`].
    charge: u32,
    followers: Followers,
}

/// The replies that are queued directly behind a command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Followers {
    pub(crate) count: usize,
    bytes: usize,
}

/// What the commands do that the local state does not show yet. Except for `charged`, it is reset
/// only when all have their replies.
#[derive(Clone, Copy, Debug, Default)]
struct Burden {
    /// Bytes of values that the heavy ones visit.
    charged: usize,
    /// Bytes that they add to values, beyond their own.
    stored: usize,
    effect: Effect,
    is_heavy: bool,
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
            burden: Burden::default(),
            is_long: false,
            proxied_batch: None,
            heard: now,
            checked: now,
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
        self.queued.len()
    }

    pub(crate) const fn is_long(&self) -> bool {
        self.is_long
    }

    pub(crate) const fn proxied_batch(&self) -> Option<u64> {
        self.proxied_batch
    }

    /// Decides how a load enters the log. It gets a weight if it is long, or visits much.
    #[inline]
    pub(crate) fn entry(&self, load: Load, turn: &Turn) -> Entry {
        let long_command = turn.front.limits.long_command;
        let is_long = load.length >= long_command && !self.fits_whole(load.length, turn);
        let is_weighty = is_long || load.work.visited >= long_command * VALUES_PER_COMMAND;
        let weight = if is_weighty { load.length.saturating_add(load.work.visited) } else { 0 };
        Entry { load, weight }
    }

    /// Whether a long command needs no parts, which would cost it a second round.
    fn fits_whole(&self, length: usize, turn: &Turn) -> bool {
        let whole_time = turn.front.limits.whole_command_time;
        !self.is_long
            && length <= turn.batcher.shares.whole_length(whole_time, &turn.shared.pace)
            && turn.shared.store.has(Feature::LargeBatches)
    }

    /// Whether an entry may follow these commands into the log, without waiting for their replies.
    #[inline]
    pub(crate) fn admits(&self, Entry { load, weight }: &Entry, turn: &Turn) -> bool {
        // Entries with and without a weight take different ways, and each way keeps its own order.
        let keeps_order = match (self.is_long, *weight > 0) {
            (false, false) => true,
            (true, true) => load.heavy_commands == 0 && self.has_room_for_long(turn),
            (true, false) | (false, true) => false,
        };
        let has_short_reply = match load.reply {
            ReplySize::Short => true,
            ReplySize::OfValue => {
                self.added_bytes() <= SHORT_VALUE && self.burden.effect != Effect::Unknown
            }
            ReplySize::Long => false,
        };
        keeps_order && has_short_reply && (load.heavy_commands == 0 || self.has_time_for(load))
    }

    /// Whether another long command may follow the long ones in flight. Far from the other nodes,
    /// the links would otherwise be idle for two rounds after each.
    pub(crate) fn has_room_for_long(&self, turn: &Turn) -> bool {
        let oldest = self.commands.front().map_or(0, |it| it.bytes);
        turn.batcher.unshared_bytes().saturating_sub(oldest) < turn.shared.pace.long_bytes_ahead()
    }

    pub(crate) fn has_room_for_reply(&self) -> bool {
        self.queued.len() < QUEUED_REPLIES_MAX
    }

    /// All other clients wait while heavy commands are executed, so their work has a budget.
    fn has_time_for(&self, load: &Load) -> bool {
        let is_estimated = load.work.scans == 0 || self.burden.effect == Effect::Known;
        let charged = self.burden.charged.saturating_add(self.charge(load));
        is_estimated && !load.work.is_unbounded && charged <= VISITED_IN_FLIGHT_MAX
    }

    fn charge(&self, Load { work, heavy_commands, .. }: &Load) -> usize {
        let unseen = self.added_bytes().saturating_mul(work.scans);
        work.visited.saturating_add(unseen).max(heavy_commands * HEAVY_COMMAND_BYTES)
    }

    /// By how much these commands may make values larger than the local state shows.
    const fn added_bytes(&self) -> usize {
        self.bytes.saturating_add(self.burden.stored)
    }

    pub(crate) const fn note_proxied(&mut self, batch: u64) {
        self.proxied_batch = Some(batch);
    }

    /// Adds an entry that has `bytes` in the log.
    #[inline]
    pub(crate) fn push(
        &mut self,
        spec: &'static CommandSpec,
        bytes: usize,
        Entry { load, weight }: &Entry,
        turn: &mut Turn,
    ) {
        if self.unanswered() == 0 {
            self.heard = turn.now;
            self.burden = Burden { charged: self.burden.charged, ..Burden::default() };
        }
        let mut charge = 0;
        if load.heavy_commands > 0 {
            charge = u32::try_from(self.charge(load)).unwrap_or(u32::MAX);
            self.burden.charged += charge as usize;
            self.burden.stored = self.burden.stored.saturating_add(load.work.stored);
            self.burden.is_heavy = true;
        }
        self.burden.effect = self.burden.effect.max(load.effect);
        self.is_long = *weight > 0;
        self.bytes += bytes;
        let is_shared = !self.is_long && self.proxied_batch.is_none();
        self.shared_bytes += if is_shared { bytes } else { 0 };
        if self.commands.is_empty() {
            turn.batcher.shares.note_connection(true);
        }
        let followers = Followers::default();
        self.commands.push_back(Sent { spec, at: turn.now, bytes, is_shared, charge, followers });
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
        let Sent { spec, at, bytes, is_shared, charge, followers } =
            self.commands.pop_front().expect("a reply to a command that was not sent to the log");
        self.answered += 1;
        let took = turn.now.since(at);
        turn.stats.note_latency(spec, took);
        if bytes >= turn.front.limits.long_command && self.proxied_batch.is_none() {
            turn.batcher.shares.note_long_command(bytes, took, turn.now);
        }
        let is_awaited = self.given_up == 0;
        self.heard = turn.now;
        self.given_up = self.given_up.saturating_sub(1);
        self.burden.charged -= charge as usize;
        self.bytes -= bytes;
        self.shared_bytes -= if is_shared { bytes } else { 0 };
        turn.batcher.release(bytes, is_shared, turn.now);
        if self.commands.is_empty() {
            (self.is_long, self.proxied_batch) = (false, None);
            turn.batcher.shares.note_connection(false);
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
            turn.batcher.shares.note_answer(sent.bytes, turn.now);
        }
        sent.bytes
    }

    /// Records that the commands wait in the state, and not for a silent log.
    pub(crate) const fn note_heard(&mut self, now: Instant) {
        self.heard = now;
    }

    /// Takes the commands of a closed connection out of the worker's accounts.
    pub(crate) fn abandon(&self, batcher: &mut Batcher) {
        batcher.abandon(self.bytes, self.shared_bytes);
        if !self.commands.is_empty() {
            batcher.shares.note_connection(false);
        }
    }

    /// Gives up on the first command that has no reply, and returns it.
    pub(crate) fn give_up(&mut self) -> Option<Due> {
        let Sent { spec, followers, .. } = *self.commands.get(self.given_up)?;
        self.given_up += 1;
        Some(Due { spec, followers })
    }

    /// Records a periodic check. If it is very late, this process was paused, not the log silent.
    pub(crate) fn note_check(&mut self, now: Instant) {
        let pause = now.since(self.checked.max(self.heard).after(CHECK_GAP_MAX));
        (self.heard, self.checked) = (self.heard.after(pause), now);
    }

    /// Whether the log has been silent for much longer than a command may take. The host times a
    /// long command out by itself.
    pub(crate) fn is_overdue(&self, most: Span, now: Instant) -> bool {
        let factor = if self.burden.is_heavy { HEAVY_PATIENCE } else { 1 };
        let patience = most.per_mille(1000 * factor).plus(LATE_ANSWER);
        !self.is_long && self.unanswered() > 0 && now.since(self.heard) > patience
    }
}
