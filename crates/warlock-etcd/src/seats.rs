//! Bounds the connections, their calls and their memory (G5).
//!
//! A connection may hold half of the memory that the others leave, so one that does not read
//! cannot starve them. Once half of all memory is held, connections that have stalled are closed.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use warlock_bridge::budget::{Budget, Reservation};
use warlock_bridge::listener::{Connection, Connections};
use warlock_bridge::places::Places;

use crate::limits::{CALLS_MAX, CONNECTIONS_SPARE, EVENTS_BYTES, STALL_TIME_MAX, UNCOUNTED_BYTES};
use crate::status::{BUSY, Result};

/// How often a stream that waits for memory looks again.
const ROOM_INTERVAL: Duration = Duration::from_millis(20);

/// The open connections.
#[derive(Clone)]
pub(crate) struct Seats(Arc<Mutex<Table>>);

/// One connection's place among them.
#[derive(Clone)]
pub(crate) struct Seat {
    seats: Seats,
    number: u64,
}

/// Calls and bytes that count for a connection until this is dropped.
pub(crate) struct Held {
    seat: Seat,
    calls: usize,
    bytes: usize,
}

/// Frees the place of a connection when its task ends in any way.
struct Departure(Seat);

struct Table {
    connections_max: usize,
    connections: Connections<Use>,
    calls: usize,
    budget: Arc<Budget>,
}

struct Use {
    calls: usize,
    memory: Reservation,
    has_called: bool,
    /// When it was opened, began to hold memory, or last gave something back.
    progressed: Instant,
}

impl Seats {
    pub(crate) fn new(connections_max: usize, bytes_max: usize) -> Self {
        let (connections, budget) = (Connections::new(connections_max), Budget::new(bytes_max));
        let table = Table { connections_max, connections, calls: 0, budget: Arc::clone(&budget) };
        let table = Arc::new(Mutex::new(table));
        let weak = Arc::downgrade(&table);
        budget.reclaim_by(move || weak.upgrade().is_some_and(|it| it.lock().close_stalled()));
        Self(table)
    }

    /// Starts the task of a new connection. Returns whether there is a place for it.
    pub(crate) fn admit<F>(
        &self,
        address: IpAddr,
        has_users: bool,
        runtime: &Handle,
        run: impl FnOnce(Seat) -> F,
    ) -> bool
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut table = self.0.lock();
        if table.connections.open().len() >= table.connections_max {
            match table.dispensable(address) {
                Some(number) => table.close(number),
                None if has_users && table.has_spare() => {}
                None => {
                    table.connections.users().note_refused_stranger();
                    return false;
                }
            }
        }
        let (number, memory) = (table.connections.next_number(), table.budget.reservation());
        let seat = Seat { seats: self.clone(), number };
        let departure = Departure(seat.clone());
        let task = runtime.spawn(run(seat).map(|()| drop(departure))).abort_handle();
        let state = Use { calls: 0, memory, has_called: false, progressed: Instant::now() };
        table.connections.insert(number, Connection { address, task, state });
        true
    }

    pub(crate) fn users(&self) -> Arc<Places> {
        Arc::clone(self.0.lock().connections.users())
    }

    pub(crate) fn budget(&self) -> Arc<Budget> {
        Arc::clone(&self.0.lock().budget)
    }

    pub(crate) fn calls(&self) -> usize {
        self.0.lock().calls
    }
}

impl Seat {
    /// Has the connection count for the user of a call. If all are taken, it displaces one of
    /// another user, or is closed.
    pub(crate) fn claim(&self, user: &Arc<str>) -> Result<()> {
        let mut table = self.seats.0.lock();
        let Table { connections, connections_max, .. } = &*table;
        if connections.open().len() > *connections_max && !connections.is_assigned(self.number) {
            let Some(victim) = connections.displaced_by(user) else {
                connections.users().note_refusal(user);
                table.close(self.number);
                return Err(BUSY);
            };
            table.close(victim);
        }
        table.connections.assign(self.number, user);
        Ok(())
    }

    /// At the limit, a connection with over twice the calls of this one is closed.
    pub(crate) fn begin_call(&self) -> Result<Held> {
        let mut table = self.seats.0.lock();
        if table.calls >= CALLS_MAX {
            let own = table.connections.state_mut(self.number).map_or(CALLS_MAX, |it| it.calls);
            let busiest = table.uses().max_by_key(|(_, it)| it.calls);
            let number = busiest.filter(|(_, it)| it.calls > 2 * (own + 1)).ok_or(BUSY)?.0;
            table.close(number);
        }
        drop(table);
        Ok(self.add(1, 0))
    }

    /// Counts memory, unless there is no room for it. A few bytes are not counted.
    pub(crate) fn hold(&self, bytes: usize) -> Result<Option<Held>> {
        let fits = bytes <= UNCOUNTED_BYTES || self.seats.0.lock().make_room(self.number, bytes);
        if fits { Ok(self.hold_anyway(bytes)) } else { Err(BUSY) }
    }

    pub(crate) fn hold_anyway(&self, bytes: usize) -> Option<Held> {
        (bytes > UNCOUNTED_BYTES).then(|| self.add(0, bytes))
    }

    /// Whether there is room for a page of events.
    pub(crate) fn has_room(&self) -> bool {
        self.seats.0.lock().make_room(self.number, EVENTS_BYTES)
    }

    pub(crate) async fn await_room(&self) {
        while !self.has_room() {
            sleep(ROOM_INTERVAL).await;
        }
    }

    fn add(&self, calls: usize, bytes: usize) -> Held {
        let table = &mut *self.seats.0.lock();
        if let Some(own) = table.connections.state_mut(self.number) {
            if bytes > 0 {
                if own.memory.bytes() == 0 {
                    own.progressed = Instant::now();
                }
                own.memory.set(own.memory.bytes() + bytes);
            }
            (own.calls, table.calls, own.has_called) =
                (own.calls + calls, table.calls + calls, true);
        }
        Held { seat: self.clone(), calls, bytes }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let table = &mut *self.seat.seats.0.lock();
        if let Some(own) = table.connections.state_mut(self.seat.number) {
            if self.bytes > 0 || own.memory.bytes() == 0 {
                own.progressed = Instant::now();
            }
            if self.bytes > 0 {
                own.memory.set(own.memory.bytes() - self.bytes);
            }
            (own.calls, table.calls) = (own.calls - self.calls, table.calls - self.calls);
        }
    }
}

impl Drop for Departure {
    fn drop(&mut self) {
        self.0.seats.0.lock().close(self.0.number);
    }
}

impl Table {
    /// The connection that gives way to a new one: an idle one, and first one that has never sent a
    /// request. Otherwise the newest of an address that has far more than the newcomer's.
    fn dispensable(&self, newcomer: IpAddr) -> Option<u64> {
        let idle = self.uses().filter(|(_, it)| it.calls == 0);
        if let Some((number, _)) = idle.min_by_key(|(_, it)| (it.has_called, it.progressed)) {
            return Some(number);
        }
        let count = |address| self.connections.count_of(address);
        let all = self.connections.open().iter().map(|(number, it)| (count(it.address), *number));
        all.max().filter(|(most, _)| *most > 2 * (count(newcomer) + 1)).map(|(_, newest)| newest)
    }

    /// Whether a newcomer beyond the limit may stay until it has shown its user.
    fn has_spare(&self) -> bool {
        self.connections.open().len() < self.connections_max + CONNECTIONS_SPARE
            && self.connections.users().majority().is_some()
    }

    /// Returns whether a connection may hold `more` bytes.
    fn make_room(&mut self, number: u64, more: usize) -> bool {
        while let Some(own) = self.connections.state_mut(number).map(|it| it.memory.bytes()) {
            let (held, limit) = (self.budget.reserved(), self.budget.available());
            let left = limit.saturating_sub(held - own);
            if own + more <= if own == 0 { left } else { left / 2 } {
                return true;
            }
            if held + more <= limit / 2 || !self.close_stalled() {
                break;
            }
        }
        false
    }

    /// Closes the stalled connection that holds most memory. Returns whether there was one.
    fn close_stalled(&mut self) -> bool {
        let now = Instant::now();
        let holders = self.uses().filter(|(_, it)| it.memory.bytes() > 0);
        let stalled = holders.filter(|(_, it)| now - it.progressed >= STALL_TIME_MAX);
        let Some((largest, _)) = stalled.max_by_key(|(_, it)| it.memory.bytes()) else {
            return false;
        };
        self.close(largest);
        true
    }

    fn close(&mut self, number: u64) {
        if let Some(Connection { task, state, .. }) = self.connections.remove(number) {
            self.calls -= state.calls;
            task.abort();
        }
        assert!(
            self.calls == 0 || !self.connections.open().is_empty(),
            "G5: calls without a connection"
        );
    }

    fn uses(&self) -> impl Iterator<Item = (u64, &Use)> {
        self.connections.open().iter().map(|(number, it)| (*number, &it.state))
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    const MIB: usize = 1 << 20;
    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// A connection whose task runs until it is closed, or until this is dropped.
    struct Client(Seat, oneshot::Sender<()>);

    impl Client {
        fn of(seats: &Seats, address: IpAddr) -> Option<Self> {
            let ((tx, rx), mut client) = (oneshot::channel(), None);
            seats.admit(address, true, &Handle::current(), |seat| {
                client = Some(Self(seat, tx));
                rx.map(drop)
            });
            client
        }

        async fn is_closed(&self) -> bool {
            tokio::task::yield_now().await;
            self.1.is_closed()
        }
    }

    #[tokio::test]
    async fn a_new_connection_replaces_a_silent_one_before_a_busy_one() {
        let seats = Seats::new(3, MIB);
        let [busy, used, silent] = [(); 3].map(|()| Client::of(&seats, HERE).unwrap());
        let mut calls = vec![(busy.0.begin_call().unwrap(), None)];
        drop(used.0.begin_call());
        for old in [&silent, &used] {
            let new = Client::of(&seats, HERE).unwrap();
            calls.push((new.0.begin_call().unwrap(), Some(new)));
            assert!(old.is_closed().await);
        }
        assert!(Client::of(&seats, HERE).is_none() && !busy.is_closed().await);
        let other = Client::of(&seats, [10, 0, 0, 1].into());
        assert!(other.is_some(), "one address cannot keep out another");
    }

    #[tokio::test]
    async fn busy_connections_of_one_user_give_way_only_to_another() {
        let seats = Seats::new(3, MIB);
        let call_as = |user: &str| {
            let client = Client::of(&seats, HERE).unwrap();
            let call = client.0.begin_call().unwrap();
            _ = client.0.claim(&user.into());
            (client, call)
        };
        let all = ["reports", "reports", "reports", "reports", "billing"].map(call_as);
        for ((client, _), is_closed) in all.iter().zip([true, false, false, true, false]) {
            assert_eq!(client.is_closed().await, is_closed);
        }
    }

    #[tokio::test]
    async fn a_connection_that_ends_frees_all_that_it_held() {
        let seats = Seats::new(1, MIB);
        let client = Client::of(&seats, HERE).unwrap();
        let _held = (client.0.begin_call().unwrap(), client.0.hold(MIB).unwrap());
        drop(client);
        tokio::task::yield_now().await;
        let table = seats.0.lock();
        assert_eq!(
            (table.calls, table.budget.reserved(), table.connections.count_of(HERE)),
            (0, 0, 0)
        );
    }

    #[tokio::test]
    async fn one_connection_cannot_take_all_calls() {
        let seats = Seats::new(2, MIB);
        let [greedy, modest] = [(); 2].map(|()| Client::of(&seats, HERE).unwrap());
        let calls = Vec::from_iter(std::iter::from_fn(|| greedy.0.begin_call().ok()));
        assert_eq!(calls.len(), CALLS_MAX);
        assert!(modest.0.begin_call().is_ok() && greedy.is_closed().await);
    }

    #[tokio::test]
    async fn a_connection_that_does_not_read_leaves_memory_for_others_and_then_loses_its_own() {
        let seats = Seats::new(3, 16 * MIB);
        let [greedy, modest] = [(); 2].map(|()| Client::of(&seats, HERE).unwrap());
        let held = Vec::from_iter(std::iter::from_fn(|| greedy.0.hold(MIB).ok()));
        assert_eq!(held.len(), 8);
        assert!(modest.0.hold(8 * MIB).is_ok());
        seats.0.lock().connections.state_mut(greedy.0.number).unwrap().progressed -= STALL_TIME_MAX;
        assert!(modest.0.hold(9 * MIB).is_ok() && greedy.is_closed().await);
        drop(held);
        assert_eq!(seats.0.lock().budget.reserved(), 0);
    }
}
