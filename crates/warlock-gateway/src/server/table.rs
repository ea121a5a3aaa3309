//! The open connections, and what they share: places, and memory for bodies.
//!
//! When either runs out, a connection that does nothing with it gives way. So clients that connect
//! and then stall cannot keep others out. If all are busy, and most are of one user, a newcomer is
//! refused only when its request has shown that user too (T5).

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;
use warlock_bridge::auth::Seating;
use warlock_bridge::budget::{Budget, Purpose, Reservation, Shortage};
use warlock_bridge::listener::{Connection, Connections};
use warlock_bridge::problem::Problem;

use super::limits::BUFFER_LENGTH;
use super::refusal::Refusal;
use super::{Limits, Statistics};

/// How many connections without a running request are compared to find an old one.
const CANDIDATES: usize = 64;

pub(super) struct ConnectionTable {
    limits: Limits,
    statistics: Arc<Statistics>,
    is_stopping: AtomicBool,
    /// Told when a connection ends while the gateway stops.
    departures: Notify,
    /// It is locked before an [`Activity`], never after one.
    entries: Mutex<Entries>,
}

struct Entries {
    connections: Connections<Arc<Mutex<Activity>>>,
    /// The search for a connection that gives way goes round, and goes on at this number.
    hand: u64,
    /// The memory of the connections that hold any.
    holders: BTreeMap<u64, Reservation>,
    /// The tasks that tell their clients that there is no room, the oldest first.
    refusals: VecDeque<(u64, Entry)>,
}

type Entry = Connection<Arc<Mutex<Activity>>>;

/// What a connection is doing.
pub(super) struct Activity {
    pub(super) phase: Phase,
    /// When the phase began, or an upload last made real progress.
    pub(super) since: Instant,
    /// Since when the client has taken no byte of a response that waits for it.
    pub(super) blocked: Option<Instant>,
    /// Bytes of the latest response.
    pub(super) response_bytes: usize,
    /// The client may still be sending a request that was refused.
    pub(super) has_unread_input: bool,
    /// Wakes the connection's task.
    pub(super) waker: Option<Waker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// No byte of a request has come yet.
    New,
    /// The same after a response.
    Idle,
    /// A part of a head has come.
    Head,
    /// A body is coming.
    Upload,
    /// A handler runs, or its response is being produced.
    Running,
    /// All of the response is produced, and not all has been sent.
    Sending,
    /// The connection speaks another protocol, such as WebSocket.
    Upgraded,
}

/// The place of one connection, which is free again when this is dropped.
pub(super) struct Seat {
    table: Arc<ConnectionTable>,
    number: u64,
    activity: Arc<Mutex<Activity>>,
    /// The answer to its request if there is no room for the connection.
    refusal: Mutex<Option<Refusal>>,
}

impl ConnectionTable {
    pub(super) fn new(limits: Limits, statistics: Arc<Statistics>) -> Arc<Self> {
        let (is_stopping, departures, holders, refusals) = Default::default();
        let connections = Connections::new(limits.connections);
        statistics.users.get_or_init(|| Arc::clone(connections.users()));
        let entries = Mutex::new(Entries { connections, hand: 0, holders, refusals });
        let table = Arc::new(Self { limits, statistics, is_stopping, departures, entries });
        let weak = Arc::downgrade(&table);
        let reclaim = move || weak.upgrade().is_some_and(|it| it.evict_stalled(limits.stall_time));
        table.budget().reclaim_by(reclaim);
        table
    }

    /// Starts the task of a new connection. Returns whether another was ended for it.
    pub(super) fn admit<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        address: IpAddr,
        run: impl FnOnce(Seat) -> F,
    ) -> bool {
        let (address, mut entries) = (address.to_canonical(), self.entries.lock());
        let own = entries.connections.count_of(address);
        let among = (own >= self.limits.connections_of_address()).then_some(address);
        let is_full = entries.connections.open().len() >= self.limits.connections;
        let crowded = is_full.then_some(Refusal::Crowded(self.limits.connections));
        let lack = among.map(|_| Refusal::Greedy(own)).or(crowded);
        let resting = lack.as_ref().and_then(|_| entries.resting(among));
        resting.into_iter().for_each(|number| self.evict(&mut entries, number));
        let (number, activity) =
            (entries.connections.next_number(), Arc::new(Mutex::new(Activity::new())));
        let refusal = lack.filter(|_| resting.is_none());
        let (is_refused, refusal) = (refusal.is_some(), Mutex::new(refusal));
        let seat =
            Seat { table: Arc::clone(self), number, activity: Arc::clone(&activity), refusal };
        let task = tokio::spawn(run(seat)).abort_handle();
        let entry = Entry { address, task, state: activity };
        if is_refused {
            return entries.refuse(number, entry, self.limits.refusals);
        }
        self.insert(&mut entries, number, entry);
        resting.is_some()
    }

    fn insert(&self, entries: &mut Entries, number: u64, entry: Entry) {
        entries.connections.insert(number, entry);
        self.statistics.connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Gives a connection that was to be refused the place of one of another user.
    fn displace(&self, entries: &mut Entries, number: u64, user: &str) -> Option<()> {
        let victim = entries.connections.displaced_by(user)?;
        let position = entries.refusals.iter().position(|(own, _)| *own == number)?;
        let (_, entry) = entries.refusals.remove(position)?;
        self.evict(entries, victim);
        self.insert(entries, number, entry);
        Some(())
    }

    /// Tells every connection to end after its running request.
    pub(super) fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        for entry in self.entries.lock().connections.open().values() {
            let mut activity = entry.state.lock();
            match activity.waker.take().filter(|_| activity.phase != Phase::Upgraded) {
                Some(waker) => waker.wake(),
                None => entry.task.abort(),
            }
        }
    }

    /// Returns when no HTTP connection is left, after [`Self::stop`].
    pub(super) async fn emptied(&self) {
        let is_http = |entry: &Entry| entry.state.lock().phase != Phase::Upgraded;
        while self.entries.lock().connections.open().values().any(is_http) {
            self.departures.notified().await;
        }
    }

    fn budget(&self) -> &Arc<Budget> {
        &self.statistics.budget
    }

    /// Closes the holder of memory that has been stalled for longest. Returns whether there is one.
    /// Only a download has more time than `patience`.
    fn evict_stalled(&self, patience: Duration) -> bool {
        let mut entries = self.entries.lock();
        let due = |number: &u64| {
            let activity = entries.connections.open().get(number)?.state.lock();
            let due = match activity.blocked {
                Some(since) if activity.response_bytes > BUFFER_LENGTH => {
                    since + self.limits.download_stall_time
                }
                Some(since) => since + patience,
                None if activity.phase == Phase::Upload => activity.since + self.limits.stall_time,
                None => return None,
            };
            Some((due, *number))
        };
        let first = entries.holders.keys().filter_map(due).min();
        let stalled = first.filter(|(due, _)| *due <= Instant::now());
        stalled.map(|(_, number)| self.evict(&mut entries, number)).is_some()
    }

    fn evict(&self, entries: &mut Entries, number: u64) {
        if let Some(entry) = self.remove(entries, number) {
            tracing::debug!(client = %entry.address, "closing an HTTP connection to make room");
            self.statistics.evictions.fetch_add(1, Ordering::Relaxed);
            entry.task.abort();
        }
    }

    fn remove(&self, entries: &mut Entries, number: u64) -> Option<Entry> {
        entries.holders.remove(&number);
        let entry = entries.connections.remove(number)?;
        self.statistics.connections.fetch_sub(1, Ordering::Relaxed);
        Some(entry)
    }
}

impl Entries {
    /// A connection that has long had no request running, from `address` if there is one.
    fn resting(&mut self, address: Option<IpAddr>) -> Option<u64> {
        let open = self.connections.open();
        let round = open.range(self.hand..).chain(open.range(..self.hand));
        let own = round.filter(|(_, entry)| address.is_none_or(|it| it == entry.address));
        let resting = own.filter_map(|(number, entry)| {
            let activity = entry.state.lock();
            activity.is_resting().then_some((activity.since, *number))
        });
        let hand = &mut self.hand;
        let compared = resting.take(CANDIDATES).inspect(|(_, number)| *hand = number + 1);
        compared.min().map(|(_, number)| number)
    }

    /// Keeps the task of a refusal. Returns whether the oldest was ended for it.
    fn refuse(&mut self, number: u64, entry: Entry, most: usize) -> bool {
        self.connections.users().note_refused_stranger();
        self.refusals.retain(|(_, it)| !it.task.is_finished());
        self.refusals.push_back((number, entry));
        let oldest = (self.refusals.len() > most).then(|| self.refusals.pop_front()).flatten();
        oldest.inspect(|(_, it)| it.task.abort()).is_some()
    }
}

impl Activity {
    fn new() -> Self {
        Self {
            phase: Phase::New,
            since: Instant::now(),
            blocked: None,
            response_bytes: 0,
            has_unread_input: false,
            waker: None,
        }
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        (self.phase, self.since) = (phase, Instant::now());
    }

    /// Whether closing the connection cuts off no handler and no response.
    const fn is_resting(&self) -> bool {
        matches!(self.phase, Phase::New | Phase::Idle | Phase::Head | Phase::Upload)
    }
}

impl Seat {
    /// Counts `bytes` of a request's body in place of what the connection held.
    pub(super) fn hold_input(&self, bytes: usize) -> Result<(), Shortage> {
        self.release();
        let memory = self.table.budget().reserve(bytes, Purpose::Other)?;
        self.table.entries.lock().holders.insert(self.number, memory);
        Ok(())
    }

    /// The same for a response that the client has not taken yet. It exists already, so it stays.
    pub(super) fn hold_output(&self, bytes: usize) {
        self.release();
        let budget = self.table.budget();
        let mut memory = budget.reservation();
        memory.set(bytes);
        while budget.reserved() > budget.limit() && self.table.evict_stalled(Duration::ZERO) {}
        self.table.entries.lock().holders.insert(self.number, memory);
    }

    pub(super) fn release(&self) {
        self.table.entries.lock().holders.remove(&self.number);
    }

    pub(super) fn refusal(&self) -> Option<Refusal> {
        self.refusal.lock().clone()
    }

    /// Whether its refusal depends on its user.
    pub(super) fn may_displace(&self) -> bool {
        self.table.entries.lock().connections.users().majority().is_some()
    }

    pub(super) fn statistics(&self) -> &Statistics {
        &self.table.statistics
    }

    pub(super) fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock()
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.table.limits
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.table.is_stopping.load(Ordering::Relaxed)
    }
}

impl Seating for Seat {
    fn claim(&self, user: &Arc<str>) -> Result<(), Problem> {
        let (mut entries, mut refusal) = (self.table.entries.lock(), self.refusal.lock());
        refusal.take_if(|_| self.table.displace(&mut entries, self.number, user).is_some());
        if let Some(refusal) = &*refusal {
            entries.connections.users().note_refusal(user);
            return Err(refusal.clone().problem());
        }
        entries.connections.assign(self.number, user);
        Ok(())
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.table.remove(&mut self.table.entries.lock(), self.number);
        if self.is_stopping() {
            self.table.departures.notify_one();
        }
    }
}
