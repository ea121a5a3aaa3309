//! What one turn of a worker's loop gathers: the chunk for the log, and the reads without a lease.

pub(crate) mod admission;
pub(crate) mod answers;
pub(crate) mod orders;
pub(crate) mod polling;
pub(crate) mod reads;
pub(crate) mod registry;
pub(crate) mod tally;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{Instant, Slot, Span};
use warlock_resp::{Request, RequestSpans};
use warlock_store::entry::{self, Head};
use warlock_store::{Class, CommandSpec};

use crate::api::limits::REPLY_ALWAYS;
use crate::api::operations::Operation;
use crate::api::shared::Shared;
use crate::api::status::NodeStatus;
use crate::api::worker::{Bulletin, Caller, Chunk, ConnectionId, WorkerRequest};
use crate::util::throttle::LogThrottle;
use crate::util::window::SendWindow;

use crate::client::Front;
use crate::client::connection::tracking::Tracked;
use crate::client::limits::{
    ADMITTED_BYTES_MIN, ADMITTED_BYTES_PER_MICRO, BUFFER_RETAINED, CHUNK_COMMANDS,
    CHUNK_HELD_LENGTH, CHUNK_HELD_MAX, CHUNK_LENGTH, CHUNK_RESERVED, HEAVY_REPLY, PIPELINE_BYTES,
    PIPELINE_BYTES_MIN, POLLED_COMMANDS_MAX, ROOM_PAUSE, TICKETS_IN_FLIGHT, TURN_MAX,
    UNHURRIED_HELD_MAX,
};
use crate::client::worker::orders::Pause;
use crate::client::worker::polling::Awaited;
use crate::client::worker::reads::Reads;
use crate::client::worker::tally::Tally;

/// The worker's side of everything that is not a connection.
#[derive(Debug)]
pub struct Turn {
    /// What all workers share.
    pub front: Arc<Front>,
    /// The facts of the node.
    pub shared: Arc<Shared>,
    /// When the turn began.
    pub now: Instant,
    /// The node recovers: commands on data are refused.
    pub(crate) loading: bool,
    /// The feature version in force.
    feature_version: u32,
    /// There is no room for what commands may add.
    lacks_room: bool,
    /// Clients that do not read hold much memory: be strict.
    pub(crate) crowded: bool,
    /// What connections may still hold, in bytes: a longer reply is not begun.
    reply_room: usize,
    /// When a reply did not fit there last.
    lacked_room: Cell<Option<Instant>>,
    /// A command of this turn may have taken long.
    is_heavy: bool,
    /// Every command is timed, and not only those that may take long.
    times_all: bool,
    /// When the last command ended, if it was timed and nobody has asked for the time since.
    ended: Cell<Option<Instant>>,
    /// The front end stops: take no more commands.
    pub stopping: bool,
    /// For a held command; the spans of arriving commands belong to the worker.
    pub(crate) held_spans: RequestSpans,
    worker: usize,
    /// What is to be asked of the core, in order.
    asks: Vec<WorkerRequest>,
    entries: Vec<u8>,
    calls: Vec<Caller>,
    /// How many of them nobody is in a hurry for.
    pub(crate) unhurried: usize,
    /// What the side server is to answer, and how many times it was asked before.
    reads: Option<Reads>,
    reads_number: u64,
    /// Connections whose reads wait for a ticket that has not been asked for.
    unasked: Vec<ConnectionId>,
    tickets: Vec<Ticket>,
    next_ticket: u64,
    /// Estimate of the log time in microseconds, from the first read of the turn on.
    log_time_us: Option<u64>,
    /// Bytes of commands in the log, and of those in this turn's chunk.
    in_flight: usize,
    /// Commands in the log that the core has not answered.
    unanswered: usize,
    /// When the last chunk left.
    sent: Instant,
    /// What a client that is alone in the log has the worker wait for, and since when.
    awaited: Option<(Awaited, Instant)>,
    /// What one connection may have in the log, in bytes.
    room: SendWindow,
    /// A connection has more to say than there is room for.
    is_full: Cell<bool>,
    /// When a chunk left, and after how many further answers it is answered.
    probe: Option<(Instant, usize)>,
    commands: u64,
    input: u64,
    output: u64,
    /// What commands were and cost.
    pub(crate) tally: Tally,
    /// That clients send more than they may.
    oversized: LogThrottle,
    /// Orders that this worker's connections follow.
    orders: u64,
    /// Commands on data wait.
    pause: Option<Pause>,
    /// Connections that have waited or listened.
    pub(crate) bound: BTreeSet<ConnectionId>,
    /// Connections in `MONITOR`.
    pub(crate) monitors: BTreeSet<ConnectionId>,
    /// Connections that are told of maintenance, and whether they want addresses.
    pub(crate) notified: BTreeMap<ConnectionId, bool>,
    pub(crate) tracked: Tracked,
    /// What connections may still get unasked, in bytes.
    push_room: usize,
    /// What all workers are to be told.
    bulletins: Vec<Bulletin>,
    /// That clients would have missed messages.
    dismissals: LogThrottle,
}

/// A question to the core on which reads wait.
#[derive(Debug)]
struct Ticket {
    number: u64,
    asked: Instant,
    connections: Vec<ConnectionId>,
}

impl Turn {
    /// The first turn of the worker with index `worker`.
    #[must_use]
    pub fn new(worker: usize, front: Arc<Front>, shared: Arc<Shared>) -> Self {
        let most = front.limits.pipeline_bytes;
        Self {
            room: SendWindow::new(PIPELINE_BYTES_MIN.min(most), PIPELINE_BYTES.min(most), most),
            is_full: Cell::new(false),
            probe: None,
            now: front.now(),
            front,
            shared,
            loading: true,
            feature_version: 1,
            lacks_room: false,
            crowded: false,
            reply_room: usize::MAX,
            lacked_room: Cell::new(None),
            is_heavy: false,
            times_all: false,
            ended: Cell::new(None),
            stopping: false,
            held_spans: RequestSpans::default(),
            worker,
            asks: Vec::new(),
            entries: Vec::new(),
            calls: Vec::new(),
            unhurried: 0,
            reads: None,
            reads_number: 0,
            unasked: Vec::new(),
            tickets: Vec::new(),
            next_ticket: 1,
            log_time_us: None,
            in_flight: 0,
            unanswered: 0,
            sent: Instant::from_nanos(0),
            awaited: None,
            commands: 0,
            input: 0,
            output: 0,
            tally: Tally::default(),
            oversized: LogThrottle::default(),
            orders: 0,
            pause: None,
            bound: BTreeSet::new(),
            monitors: BTreeSet::new(),
            notified: BTreeMap::new(),
            tracked: Tracked::default(),
            push_room: usize::MAX,
            bulletins: Vec::new(),
            dismissals: LogThrottle::default(),
        }
    }

    /// Starts a turn.
    pub fn begin(&mut self) {
        self.now = self.front.now();
        self.log_time_us = None;
        self.is_heavy = false;
        self.times_all = self.front.slow_log.wants_all();
        self.ended.set(None);
        self.loading = !self.shared.recovered.load(Ordering::Acquire);
        self.feature_version = self.shared.store.feature_version();
        self.lacks_room = self.shared.lacks_room.load(Ordering::Relaxed);
    }

    /// Takes note of what clients ordered of all connections. Says whether this worker has to go
    /// through its own: to close those that [were killed](crate::client::Client::is_killed), and to let
    /// the others go on.
    pub fn follow_orders(&mut self) -> bool {
        let issued = self.front.orders.issued();
        let is_new = issued != self.orders;
        if is_new {
            self.orders = issued;
            self.pause = self.front.orders.pause();
        }
        let is_over = |pause: Pause| self.stopping || pause.until <= self.now;
        let ends = self.pause.is_some_and(is_over);
        if ends {
            self.pause = None;
        }
        is_new || ends
    }

    /// Whether there are orders since, so that all workers have to be woken.
    #[must_use]
    pub fn has_new_orders(&self) -> bool {
        self.front.orders.issued() != self.orders
    }

    /// Until when commands wait, if they do.
    #[must_use]
    pub fn paused_until(&self) -> Option<Instant> {
        self.pause.map(|pause| if self.stopping { self.now } else { pause.until })
    }

    /// Has commands on data wait from now on, on all connections of the node.
    pub(crate) fn begin_pause(&mut self, wanted: Pause) {
        self.pause = Some(self.front.orders.begin_pause(wanted, self.now));
    }

    /// Whether commands of `class` wait.
    pub(crate) fn pauses(&self, class: Class) -> bool {
        self.pause.is_some_and(|pause| pause.holds(class))
    }

    /// Takes note of what this worker's connections hold, in bytes. Says whether it is too much.
    pub fn note_memory(&mut self, memory: usize) -> bool {
        self.crowded = memory > self.memory_max() / 2;
        self.push_room = self.memory_max().saturating_sub(memory);
        self.reply_room = self.push_room.max(REPLY_ALWAYS);
        memory > self.memory_max()
    }

    /// Takes room for a message to a connection with so many unsent bytes; says whether there was
    /// any. One message may go to thousands before anybody counts again.
    pub(crate) const fn take_room(&mut self, pending: usize, length: usize) -> bool {
        let fits = length <= self.push_room || pending + length <= BUFFER_RETAINED;
        if fits {
            self.push_room = self.push_room.saturating_sub(length);
        }
        fits
    }

    /// How long the next reply may be. Where one did not fit others will not, and to find that out
    /// costs as much as to write it: for a moment only short ones are begun.
    pub(crate) fn reply_room(&self) -> usize {
        let lacks = |at| self.now.since(at) < ROOM_PAUSE;
        if self.lacked_room.get().is_some_and(lacks) { REPLY_ALWAYS } else { self.reply_room }
    }

    /// Takes note of a reply that was cut, if that is for want of memory.
    pub(crate) fn note_cut(&self) {
        if self.reply_room < self.front.limits.output_hard {
            self.lacked_room.set(Some(self.now));
        }
    }

    /// What the connections of this worker may hold, in bytes: its share, and never less than two
    /// of the largest requests.
    fn memory_max(&self) -> usize {
        let limits = &self.front.limits;
        (limits.memory / self.front.workers).max(2 * limits.request.request_length)
    }

    /// A command is about to be executed: when that is, if it is to be timed.
    pub(crate) fn time(&self, is_heavy: bool) -> Option<Instant> {
        (is_heavy || self.times_all).then(|| self.front.now())
    }

    /// How long the command took that began then.
    pub(crate) fn timed(&self, began: Instant) -> Span {
        let ended = self.front.now();
        self.ended.set(Some(ended));
        ended.since(began)
    }

    /// Takes note of what a command did, whose reply has `length` bytes: so much less room have the
    /// others of this turn for theirs.
    pub(crate) fn note_work(&mut self, is_heavy: bool, length: usize) {
        self.reply_room = self.reply_room.saturating_sub(length).max(REPLY_ALWAYS);
        self.is_heavy |= is_heavy || length >= HEAVY_REPLY;
    }

    /// Whether it is the turn of other connections: commands have run for long. The clock is read
    /// only after one that may have taken time.
    pub(crate) fn is_spent(&self) -> bool {
        let now = || self.ended.take().unwrap_or_else(|| self.front.now());
        self.is_heavy && now().since(self.now) > TURN_MAX
    }

    /// Why a command that is right in itself is not executed now.
    pub(crate) fn refusal(&self, spec: &CommandSpec, request: &Request<'_>) -> Option<String> {
        if self.feature_version < warlock_store::FEATURE_VERSION
            && let Some(refusal) = self.too_new(spec, request)
        {
            return Some(refusal);
        }
        if !self.lacks_room {
            return None;
        }
        let (spec, request) = spec.guarded(request).unwrap_or((spec, *request));
        if !spec.has_flag("denyoom") || spec.renews(&request) {
            return None;
        }
        let status = Arc::clone(&self.shared.status.lock());
        let on = |what: &str, is_short: fn(&NodeStatus) -> bool| {
            let short = status.nodes.iter().filter(|node| is_short(node));
            let nodes: Vec<String> = short.map(|node| format!("n{}", node.id)).collect();
            (!nodes.is_empty()).then(|| format!("{what} full on {}", nodes.join(", ")))
        };
        let disks = on("disk", |node| node.disk_full);
        let memory = on("memory (backend.memory_max)", |node| node.memory_full);
        let full: Vec<String> = disks.into_iter().chain(memory).collect();
        // Nobody is named if there is room again since the turn began.
        (!full.is_empty()).then(|| format!("OOM {}: the command was not executed", full.join(", ")))
    }

    /// Refuses a command for the log that the feature version in force lacks. The state machine
    /// would refuse it too, but as unknown, without the remedy.
    fn too_new(&self, spec: &CommandSpec, request: &Request<'_>) -> Option<String> {
        let needed = spec.feature_version_of(request);
        let is_for_log = !matches!(spec.class_of(request), Class::Connection(_));
        // The first batch of a new cluster brings the newest version.
        let is_new = self.shared.store.next_slot() == Slot::FIRST.position();
        (needed > self.feature_version && is_for_log && !is_new).then(|| {
            format!(
                "ERR '{}' needs feature version {needed}, and the cluster is at {}: see \
                 `warlock-admin upgrade status`",
                spec.name, self.feature_version
            )
        })
    }

    /// Counts a command.
    pub(crate) fn count_command(&mut self) {
        self.commands += 1;
    }

    /// Counts bytes received from clients.
    pub(crate) fn count_input(&mut self, bytes: usize) {
        self.input += bytes as u64;
    }

    /// Counts bytes sent to clients.
    pub(crate) fn count_output(&mut self, bytes: usize) {
        self.output += bytes as u64;
    }

    /// Puts a command into this turn's chunk and gives its length there, in bytes. A `long` one has
    /// a chunk of its own.
    pub(crate) fn submit<'a>(
        &mut self,
        caller: Caller,
        head: Head,
        words: impl ExactSizeIterator<Item = &'a [u8]>,
        weight: usize,
    ) -> usize {
        if weight > 0 && !self.calls.is_empty() {
            self.send_chunk(0);
        }
        let before = self.entries.len();
        entry::encode(head, words, &mut self.entries);
        self.calls.push(caller);
        let length = self.entries.len() - before;
        self.in_flight += length;
        if weight > 0 || self.entries.len() >= CHUNK_LENGTH || self.calls.len() >= CHUNK_COMMANDS {
            self.send_chunk(weight);
        }
        length
    }

    /// Puts a read among those for the side server, and gives its length there, in bytes.
    pub(crate) fn pass(
        &mut self,
        caller: Caller,
        db: u8,
        request: Request<'_>,
        is_leased: bool,
    ) -> usize {
        let (worker, now_us) = (self.worker, self.log_time_us());
        let reads = self.reads.get_or_insert_with(|| Reads::new(worker, now_us));
        let length = reads.push(caller, db, request, is_leased);
        self.in_flight += length;
        length
    }

    /// Differs for reads that do not go to the side server together.
    pub(crate) const fn reads_number(&self) -> u64 {
        self.reads_number
    }

    /// The reads that have gathered for the side server. Whoever takes them has them
    /// [run](Reads::run), where that holds up nobody.
    pub fn take_reads(&mut self) -> Option<Reads> {
        let reads = self.reads.take()?;
        self.reads_number += 1;
        self.unanswered += reads.chunk.calls.len();
        Some(reads)
    }

    /// Notes that commands of `bytes` in all were answered, or have nobody left to answer.
    pub(crate) fn settle(&mut self, bytes: usize) {
        self.in_flight -= bytes;
    }

    /// Has the log say, now and then, that a client sent more than it may.
    pub(crate) fn report_oversized(&mut self, client: u64, text: &str) {
        if self.oversized.lasts(self.now) {
            tracing::warn!(client, "closing a client connection: {text}");
        }
    }

    /// Has the log say, now and then, that a client is closed because it would miss messages.
    pub(crate) fn report_dismissal(&mut self, client: u64, reason: &str) {
        self.front.dismissed.fetch_add(1, Ordering::Relaxed);
        if self.dismissals.lasts(self.now) {
            tracing::warn!(client, reason, "closing a client connection that would miss messages");
        }
    }

    /// Takes a connection out of the state, behind all that it has sent.
    pub(crate) fn cancel(&mut self, connection: ConnectionId) {
        self.ask_behind_commands(WorkerRequest::Cancel(connection));
    }

    /// Has all workers told something, this one included.
    pub(crate) fn tell(&mut self, bulletin: Bulletin) {
        self.bulletins.push(bulletin);
    }

    /// How many commands for the log have gathered that leave with this turn.
    #[must_use]
    pub fn leaving(&self) -> usize {
        if self.held_until().is_none() { self.calls.len() } else { 0 }
    }

    /// What is worth [polling](crate::client::Polling) for, if anything, and since when.
    #[must_use]
    pub const fn awaited(&self) -> Option<(Awaited, Instant)> {
        self.awaited
    }

    /// Notes that the core answered this many commands of [`WorkerRequest::Write`], whoever is left to hear
    /// it.
    ///
    /// # Panics
    /// If it answered more than it was asked.
    pub(crate) fn answered(&mut self, commands: usize) {
        assert!(self.unanswered >= commands, "a command was answered twice");
        self.unanswered -= commands;
        if self.unanswered == 0 && commands > 0 {
            self.awaited = self.awaited.map(|_| (Awaited::Command, self.now));
        }
        match &mut self.probe {
            Some((at, left)) if *left <= commands => {
                if self.is_full.take() {
                    self.room.note_full();
                }
                self.room.note_round_trip(self.now.since(*at));
                self.probe = None;
            }
            Some((_, left)) => *left -= commands,
            None => {}
        }
    }

    /// Whether a connection with so many bytes of commands that have no reply has to wait. If the
    /// log takes long for what a few have sent, others would wait behind it.
    pub(crate) fn has_no_room_for_more(&self, bytes: usize) -> bool {
        let is_full = bytes >= self.room.bytes();
        if is_full {
            self.is_full.set(true);
        }
        is_full
    }

    /// How many bytes of commands the log of a back end on disk lacks to be busy.
    #[must_use]
    pub fn room_for_pipelines(&self) -> usize {
        let round = self.room.quickest().map_or(0, |round| round.nanos() / 1000);
        let busy = usize::try_from(round * ADMITTED_BYTES_PER_MICRO).unwrap_or(usize::MAX);
        busy.max(ADMITTED_BYTES_MIN).saturating_sub(self.in_flight)
    }

    /// Until when the commands that gathered wait for the answers to those before; `None` if they
    /// leave with this turn, or if there are none.
    ///
    /// A slot costs the same for one command as for a hundred, and the clients that wait for its
    /// answers send their next commands together. Commands that left in between would found a
    /// second group of clients that never meets the first, and each would pay for slots of its
    /// own. What waits is bounded in bytes and in time, so that pipelines still overlap, and slow
    /// disks too.
    ///
    /// Renewals of sessions wait longer, and for no answer: thousands a second that come one by one
    /// would keep the log turning without a pause.
    #[must_use]
    pub fn held_until(&self) -> Option<Instant> {
        let is_unhurried = self.unhurried >= self.calls.len();
        let until = self.sent.after(if is_unhurried { UNHURRIED_HELD_MAX } else { CHUNK_HELD_MAX });
        let holds = !self.calls.is_empty()
            && (self.unanswered > 0 || is_unhurried)
            && self.entries.len() < CHUNK_HELD_LENGTH
            && self.calls.len() < CHUNK_COMMANDS / 2
            && self.now < until;
        holds.then_some(until)
    }

    /// Whether the log has more to do than it is allowed to hold for this worker.
    #[must_use]
    pub fn flooded(&self) -> bool {
        self.in_flight * self.front.workers >= self.front.limits.in_flight_total
    }

    /// The estimate of the log time by which reads of this turn see keys expire, in microseconds.
    ///
    /// Read once per turn. It only makes expiry prompt: a read never relies on it to be current,
    /// and a TTL is a lower bound.
    pub(crate) fn log_time_us(&mut self) -> u64 {
        let shared = &self.shared;
        *self.log_time_us.get_or_insert_with(|| match shared.log_clock.at(self.front.now()) {
            Some(time) => time.micros(),
            // Whatever may expire then is for the log to tell.
            None => u64::MAX,
        })
    }

    /// Asks for a ticket for the reads of `connection` at the end of this turn, or later if
    /// enough tickets are unanswered.
    pub(crate) fn want_ticket(&mut self, connection: ConnectionId) {
        self.unasked.push(connection);
    }

    /// Asks the core how many followers hold what is applied.
    pub(crate) fn ask_wait(
        &mut self,
        spec: &'static CommandSpec,
        connection: ConnectionId,
        replicas: u64,
        deadline: Option<Instant>,
    ) {
        self.front.blocked.fetch_add(1, Ordering::Relaxed);
        self.tally.ran(spec);
        self.ask(WorkerRequest::Wait { worker: self.worker, connection, replicas, deadline });
    }

    /// Asks the core to do what an operator wants.
    pub(crate) fn ask_operation(
        &mut self,
        spec: &'static CommandSpec,
        connection: ConnectionId,
        operation: Operation,
    ) {
        self.front.blocked.fetch_add(1, Ordering::Relaxed);
        self.tally.ran(spec);
        self.ask(WorkerRequest::Operate { worker: self.worker, connection, operation });
    }

    /// Notes that a connection is parked no more, or has the answer that it has asked the core for.
    pub(crate) fn end_wait(&self) {
        self.front.blocked.fetch_sub(1, Ordering::Relaxed);
    }

    /// Tells that the client of `connection` sends nothing more, while commands of it wait for the
    /// log. The core remembers that only for commands that it has.
    pub(crate) fn tell_hung_up(&mut self, connection: ConnectionId) {
        self.ask_behind_commands(WorkerRequest::HungUp { worker: self.worker, connection });
    }

    /// Tells that nobody waits for the long command of `connection` any more.
    pub(crate) fn forget_long(&mut self, connection: ConnectionId) {
        self.ask(WorkerRequest::Forget { worker: self.worker, connection });
    }

    /// Takes back [`Self::ask_wait`] or [`Self::ask_operation`].
    pub(crate) fn forget_wait(&mut self, connection: ConnectionId) {
        self.end_wait();
        self.ask(WorkerRequest::Forget { worker: self.worker, connection });
    }

    /// The connections whose reads wait for `ticket`, which was answered; if they are `allowed`,
    /// the state is as fresh as the question.
    #[must_use]
    pub(crate) fn redeem(&mut self, ticket: u64, allowed: bool) -> Vec<ConnectionId> {
        let Some(index) = self.tickets.iter().position(|open| open.number == ticket) else {
            return Vec::new();
        };
        let Ticket { asked, connections, .. } = self.tickets.swap_remove(index);
        if allowed {
            self.shared.freshness.note(asked);
        }
        connections
    }

    /// Ends the gathering: asks for the chunk to be written, if there is one that is not held, and
    /// for a ticket, if reads need one. `cover` tells a connection that all its reads of now wait
    /// for this ticket, and answers whether there are any.
    pub fn finish(&mut self, cover: impl FnMut(ConnectionId, u64) -> bool) {
        if self.leaving() > 0 {
            self.send_chunk(0);
        }
        self.send_ticket(cover);
        self.share_counts();
    }

    /// Adds what was counted in this turn to what all workers have counted.
    fn share_counts(&mut self) {
        let counts = [mem::take(&mut self.commands), mem::take(&mut self.input), self.output];
        self.output = 0;
        if counts == [0; 3] {
            return;
        }
        let front = &self.front;
        let totals = [&self.shared.commands_total, &front.input_total, &front.output_total];
        let mut before = counts;
        for (total, count) in totals.into_iter().zip(&mut before) {
            *count = total.fetch_add(*count, Ordering::Relaxed);
        }
        front.rates.lock().note(self.now, before);
        self.tally.move_to(&mut front.tally.lock());
    }

    /// What the core is to be asked, in order. To be taken after [`Self::finish`] and after a
    /// connection closed; may be taken earlier.
    pub fn take_asks(&mut self) -> impl Iterator<Item = WorkerRequest> {
        if !self.bulletins.is_empty() {
            self.asks.push(WorkerRequest::Tell(mem::take(&mut self.bulletins)));
        }
        self.asks.drain(..)
    }

    fn send_chunk(&mut self, weight: usize) {
        // As large as the last ones: two allocations per turn, however many commands.
        let entries = Vec::with_capacity(self.entries.len().min(CHUNK_RESERVED));
        let calls = Vec::with_capacity(self.calls.len());
        let chunk = Chunk {
            worker: self.worker,
            entries: mem::replace(&mut self.entries, entries),
            calls: mem::replace(&mut self.calls, calls),
            weight,
            cancelled: Vec::new(),
        };
        self.unanswered += chunk.calls.len();
        let is_lone = self.unanswered <= POLLED_COMMANDS_MAX && self.unhurried < chunk.calls.len();
        self.awaited = is_lone.then_some((Awaited::Answer, self.now));
        (self.sent, self.unhurried) = (self.now, 0);
        self.probe.get_or_insert((self.now, self.unanswered));
        self.ask(WorkerRequest::Write(chunk));
    }

    /// A ticket is always a new one: an answer to an earlier question may have been computed
    /// before the reads of now arrived, and says nothing about them (etcd #20418).
    fn send_ticket(&mut self, mut cover: impl FnMut(ConnectionId, u64) -> bool) {
        if self.unasked.is_empty() || self.tickets.len() >= TICKETS_IN_FLIGHT {
            return;
        }
        let number = self.next_ticket;
        let mut connections = mem::take(&mut self.unasked);
        connections.retain(|&connection| cover(connection, number));
        if connections.is_empty() {
            return;
        }
        self.next_ticket += 1;
        self.tickets.push(Ticket { number, asked: self.now, connections });
        self.ask(WorkerRequest::Index { worker: self.worker, ticket: number });
    }

    /// Asks for something that must not overtake the commands that have gathered.
    fn ask_behind_commands(&mut self, ask: WorkerRequest) {
        if !self.calls.is_empty() {
            self.send_chunk(0);
        }
        self.ask(ask);
    }

    fn ask(&mut self, ask: WorkerRequest) {
        self.asks.push(ask);
    }
}
