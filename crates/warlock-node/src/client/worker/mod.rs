//! What the connections of one I/O worker share. Each concern is a part of [`Turn`].

pub(super) mod batcher;
mod compounds;
pub(super) mod conditions;
mod held_lines;
mod holds;
mod lag;
mod memory_budget;
pub(super) mod polling;
mod queries;
mod read_indexes;
pub(super) mod reads;
pub(super) mod subscribers;
mod time_slice;
pub(super) mod tracked_keys;

use std::collections::VecDeque;
use std::sync::Arc;

use warlock_paxos::Instant;
use warlock_resp::RequestSpans;
use warlock_store::HashedKeys;

use self::batcher::Batcher;
use self::compounds::Compounds;
use self::conditions::Conditions;
use self::held_lines::HeldLines;
use self::holds::Holds;
use self::lag::Lag;
use self::memory_budget::MemoryBudget;
use self::polling::Awaited;
use self::read_indexes::ReadIndexes;
use self::reads::Reads;
use self::subscribers::Subscribers;
use self::time_slice::TimeSlice;
use self::tracked_keys::TrackedKeys;
use super::front::Front;
use super::front::orders::WorkerOrders;
use crate::api::queries::QueryId;
use crate::api::shared::Shared;
use crate::api::worker::{Bulletin, ConnectionId, WorkerRequest};
use crate::scheduler::stalls::{LastStall, SLOW_TURN};
use crate::statistics::times_all;
use crate::statistics::turn::Stats;
use crate::util::throttle::LogThrottle;

/// The state of one I/O worker, apart from its connections. A *turn* is one iteration of the
/// worker's event loop, from [`Self::begin`] to [`Self::finish`].
#[derive(Debug)]
pub struct Turn {
    /// What all workers share.
    pub front: Arc<Front>,
    /// What the host publishes about the node.
    pub shared: Arc<Shared>,
    /// When the turn began.
    pub now: Instant,
    /// The node is stopping, and takes no more commands.
    pub stopping: bool,
    pub(super) batcher: Batcher,
    pub(super) read_indexes: ReadIndexes,
    pub(super) compounds: Compounds,
    pub(super) memory: MemoryBudget,
    pub(super) time_slice: TimeSlice,
    pub(super) conditions: Conditions,
    pub(super) orders: WorkerOrders,
    pub(super) subscribers: Subscribers,
    pub(super) held_lines: HeldLines,
    pub(super) holds: Holds,
    pub(super) tracked: TrackedKeys,
    pub(super) stats: Stats,
    /// Scratch space for parsing deferred commands.
    pub(super) deferred_spans: RequestSpans,
    /// The prefetched keys of the requests that are being run; empty at all other times.
    pub(super) hashed: HashedKeys,
    /// Limits the warnings about oversized requests.
    pub(super) oversized: LogThrottle,
    /// The last turn that took so long that requests waited in their sockets.
    pub(super) stall: LastStall,
    /// The queries whose directives are in the log, in order.
    unblocks: VecDeque<Option<QueryId>>,
    pub(super) lag: Lag,
    /// The cache of [`Self::log_time_us`].
    log_time_us: Option<u64>,
}

impl Turn {
    /// The state of the worker with index `worker`.
    #[must_use]
    pub fn new(worker: usize, front: Arc<Front>, shared: Arc<Shared>) -> Self {
        let shown = &shared.counters.activity.users.connections_max;
        shown.get_or_init(|| Arc::clone(&front.tuning.connections_max));
        Self {
            now: front.now(),
            stopping: false,
            batcher: Batcher::new(worker, front.workers, &front.limits),
            read_indexes: ReadIndexes::default(),
            compounds: Compounds::new(&shared.store, &front),
            memory: MemoryBudget::new(&front.limits, front.workers),
            time_slice: TimeSlice::default(),
            conditions: Conditions::STARTING,
            orders: WorkerOrders::default(),
            subscribers: Subscribers::default(),
            held_lines: HeldLines::default(),
            holds: Holds::default(),
            tracked: TrackedKeys::default(),
            stats: Stats::default(),
            deferred_spans: RequestSpans::default(),
            hashed: HashedKeys::default(),
            oversized: LogThrottle::default(),
            stall: LastStall::default(),
            unblocks: VecDeque::new(),
            lag: Lag::new(shared.stalls.add_worker(), front.now()),
            log_time_us: None,
            front,
            shared,
        }
    }

    /// Starts a turn.
    pub fn begin(&mut self) {
        self.now = self.front.now();
        self.lag.begin_turn(self.now);
        self.log_time_us = None;
        self.time_slice = TimeSlice::default();
        self.batcher.window.begin_turn(self.now, self.shared.pace.distance());
        self.follow_slow_log();
        self.conditions = Conditions::read(&self.shared, self.now);
    }

    /// Ends the turn: sends the chunk unless it is held back, and requests a read index if reads
    /// need one. `cover` assigns the waiting reads of a connection to that request, and returns
    /// whether it has any.
    pub fn finish(&mut self, cover: impl FnMut(ConnectionId, u64) -> bool) {
        let ended = self.front.now();
        // A chunk that is held back after a slow turn might wait through another one.
        let is_sending = self.leaving() > 0;
        if is_sending || ended.since(self.now) > SLOW_TURN {
            self.batcher.flush(self.now);
        }
        self.read_indexes.note_turn(self.now);
        if let Some((ticket, needs)) = self.read_indexes.next_request(self.now, cover) {
            self.batcher.ask(|worker| WorkerRequest::Index { worker, ticket, needs });
            self.batcher.note_index_asked(self.read_indexes.has_lone_reader(), self.now);
        }
        if self.tracked.is_over(self.tracked_max()) {
            self.subscribers.broadcast(Bulletin::TrackingOverrun);
        }
        // A lone write is counted in the next turn, which its reply brings at the latest.
        if !(is_sending && self.stats.has_lone_request()) {
            self.publish_stats();
        }
        self.stall.note_gap(self.now, ended);
        self.lag.end_turn(self.now, ended);
    }

    /// This worker's share of `tracking-table-max-keys`.
    pub(super) fn tracked_max(&self) -> usize {
        self.front.tuning.tracked_max(self.front.workers)
    }

    /// Records the connections that [hold a renewal back](super::Connection::holds_renewal). Call
    /// it before a [slow](Self::is_slow) turn is finished.
    pub fn note_held_renewals(&mut self, connections: impl Iterator<Item = ConnectionId>) {
        self.lag.note_held(connections);
    }

    /// Whether this turn has lasted so long that other requests have had to wait.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        self.front.now().since(self.now) > SLOW_TURN
    }

    /// Adds what this worker has counted to the totals of the node.
    pub(super) fn publish_stats(&mut self) {
        self.compounds.report(&mut self.stats);
        self.stats.report(&self.shared.counters);
        self.stats.note_tracked(self.tracked.counts());
        self.front.totals.add(&mut self.stats, &self.shared.counters.commands_total, self.now);
    }

    /// Picks up the threshold of the slow log.
    pub(super) fn follow_slow_log(&mut self) {
        let slow_from = self.front.slow_log.slow_from();
        self.time_slice.time_all(times_all(slow_from));
        self.batcher.set_slow_from(slow_from);
        self.compounds.set_slow_from(slow_from);
    }

    /// The requests for the host, in order. Take them after [`Self::finish`] and after closing a
    /// connection; they may also be taken earlier.
    pub fn take_asks(&mut self) -> impl Iterator<Item = WorkerRequest> {
        if let Some(bulletins) = self.subscribers.take_bulletins() {
            // A monitor must see `MULTI` before the log shows it the commands behind that.
            self.batcher.ask_first(WorkerRequest::Tell(bulletins));
        }
        self.batcher.take_asks()
    }

    /// The reads for a remote backend. The caller [runs](Reads::run) them on another thread.
    pub fn take_reads(&mut self) -> Option<Reads> {
        self.batcher.take_remote_reads()
    }

    /// Picks up `CLIENT KILL` and `CLIENT PAUSE`. Returns whether the worker must visit all its
    /// connections, to close the [killed](super::Client::is_killed) ones and advance the others.
    pub fn follow_orders(&mut self) -> bool {
        self.orders.follow(&self.front.orders, self.now, self.stopping)
    }

    /// Records the bytes that this worker's connections hold. Returns whether that is too much.
    pub const fn note_memory(&mut self, memory: usize) -> bool {
        self.memory.note_used(memory)
    }

    /// Records the bytes that the gateway and the etcd API hold, which long replies cannot have.
    pub fn note_memory_of_apis(&mut self, memory: usize) {
        self.memory.note_apis(if memory == 0 { 0 } else { memory / self.front.workers });
    }

    /// Whether so much was written since [`Self::note_memory`] that the owner has to count all the
    /// connections that it has [touched](super::Connections::touch), before it goes on.
    #[must_use]
    pub const fn must_count_memory(&self) -> bool {
        self.memory.needs_count()
    }

    /// Whether a connection has to be closed, if [so many](super::Connection::draining) of the
    /// bytes that they hold are about to be freed.
    #[must_use]
    pub fn must_free_memory(&self, memory: usize, draining: usize) -> bool {
        self.memory.is_exceeded(memory, draining)
    }

    /// Whether an order was issued since [`Self::follow_orders`], so all workers must be woken.
    #[must_use]
    pub fn has_new_orders(&self) -> bool {
        self.orders.is_behind(&self.front.orders)
    }

    /// When the pause in force ends, if there is one.
    #[must_use]
    pub fn paused_until(&self) -> Option<Instant> {
        self.orders.paused_until().map(|until| if self.stopping { self.now } else { until })
    }

    /// When a turn has to [retry](Self::retry_held) the requests that wait for the node, if any do.
    #[must_use]
    pub const fn retry_at(&self) -> Option<Instant> {
        self.holds.retry_at()
    }

    /// Until when the chunk is held back; `None` if it is empty or leaves with this turn.
    #[must_use]
    pub fn held_until(&self) -> Option<Instant> {
        self.batcher.held_until(self.now)
    }

    /// How many scripts and transactions were answered beside the log since the last call.
    pub const fn take_compound_reads(&mut self) -> u64 {
        self.compounds.take_answered()
    }

    /// How many connections share the read index that is requested with this turn.
    #[must_use]
    pub const fn leaving_readers(&self) -> usize {
        self.read_indexes.leaving()
    }

    /// How many commands leave for the log with this turn.
    #[must_use]
    pub fn leaving(&self) -> usize {
        if self.held_until().is_none() { self.batcher.gathered() } else { 0 }
    }

    /// What is worth [polling](super::Polling) for, if anything, and since when.
    #[must_use]
    pub const fn awaited(&self) -> Option<(Awaited, Instant)> {
        self.batcher.awaited()
    }

    /// Whether this worker has used up its share of the bytes that may wait for the log.
    #[must_use]
    pub fn flooded(&self) -> bool {
        self.batcher.window.is_flooded()
    }

    /// The estimated log time, in microseconds, by which the reads of this turn see keys expire.
    ///
    /// It is read once per turn. It only makes expiry prompt: no read relies on it being current,
    /// because a TTL is a lower bound.
    #[inline]
    pub(super) fn log_time_us(&mut self) -> u64 {
        // Without an estimate, the log decides about every key that has a deadline.
        let estimate = || self.shared.log_time_for_reads(self.front.now()).unwrap_or(u64::MAX);
        *self.log_time_us.get_or_insert_with(estimate)
    }
}
