//! Bounds the connections, their calls and their memory (G5).
//!
//! A connection may hold half of the memory that the others leave, so one that does not read
//! cannot starve them. Once half of all memory is held, connections that have stalled are closed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::limits::{CALLS_MAX, EVENTS_BYTES, STALL_TIME_MAX, UNCOUNTED_BYTES};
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

#[derive(Default)]
struct Table {
    connections_max: usize,
    bytes_max: usize,
    uses: BTreeMap<u64, Use>,
    last_number: u64,
    calls: usize,
    bytes: usize,
}

struct Use {
    address: IpAddr,
    calls: usize,
    bytes: usize,
    has_called: bool,
    /// When it was opened, began to hold memory, or last gave something back.
    progressed: Instant,
    eviction: Arc<Notify>,
}

impl Seats {
    pub(crate) fn new(connections_max: usize, bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Table { connections_max, bytes_max, ..Table::default() })))
    }

    /// A place for a new connection, and the signal at which that has to close.
    pub(crate) fn admit(&self, address: IpAddr) -> Option<(Seat, Arc<Notify>)> {
        let mut table = self.0.lock();
        if table.uses.len() >= table.connections_max {
            let number = table.dispensable(address)?;
            table.remove(number);
        }
        table.last_number += 1;
        let (number, signal) = (table.last_number, Arc::new(Notify::new()));
        let (progressed, eviction) = (Instant::now(), Arc::clone(&signal));
        table.uses.insert(
            number,
            Use { address, calls: 0, bytes: 0, has_called: false, progressed, eviction },
        );
        Some((Seat { seats: self.clone(), number }, signal))
    }

    pub(crate) fn calls(&self) -> usize {
        self.0.lock().calls
    }
}

impl Seat {
    pub(crate) fn leave(&self) {
        self.seats.0.lock().remove(self.number);
    }

    /// At the limit, a connection with over twice the calls of this one is closed.
    pub(crate) fn begin_call(&self) -> Result<Held> {
        let mut table = self.seats.0.lock();
        if table.calls >= CALLS_MAX {
            let own = table.uses.get(&self.number).map_or(CALLS_MAX, |it| it.calls);
            let busiest = table.uses.iter().max_by_key(|(_, it)| it.calls);
            let number = *busiest.filter(|(_, it)| it.calls > 2 * (own + 1)).ok_or(BUSY)?.0;
            table.remove(number);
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
        if let Some(own) = table.uses.get_mut(&self.number) {
            if own.bytes == 0 && bytes > 0 {
                own.progressed = Instant::now();
            }
            (own.calls, own.bytes, own.has_called) = (own.calls + calls, own.bytes + bytes, true);
            (table.calls, table.bytes) = (table.calls + calls, table.bytes + bytes);
        }
        Held { seat: self.clone(), calls, bytes }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let table = &mut *self.seat.seats.0.lock();
        if let Some(own) = table.uses.get_mut(&self.seat.number) {
            if self.bytes > 0 || own.bytes == 0 {
                own.progressed = Instant::now();
            }
            (own.calls, own.bytes) = (own.calls - self.calls, own.bytes - self.bytes);
            (table.calls, table.bytes) = (table.calls - self.calls, table.bytes - self.bytes);
        }
    }
}

impl Table {
    /// The connection that gives way to a new one: an idle one, and first one that has never sent a
    /// request. Otherwise the newest of an address that has far more than the newcomer's.
    fn dispensable(&self, newcomer: IpAddr) -> Option<u64> {
        let idle = self.uses.iter().filter(|(_, it)| it.calls == 0);
        if let Some((number, _)) = idle.min_by_key(|(_, it)| (it.has_called, it.progressed)) {
            return Some(*number);
        }
        let mut counts = BTreeMap::<IpAddr, (usize, u64)>::new();
        for (number, it) in &self.uses {
            let (count, newest) = counts.entry(it.address).or_default();
            (*count, *newest) = (*count + 1, *number);
        }
        let own = counts.get(&newcomer).map_or(0, |(count, _)| *count);
        counts
            .into_values()
            .max()
            .filter(|(count, _)| *count > 2 * (own + 1))
            .map(|(_, newest)| newest)
    }

    /// Returns whether a connection may hold `more` bytes.
    fn make_room(&mut self, number: u64, more: usize) -> bool {
        while let Some(own) = self.uses.get(&number).map(|it| it.bytes) {
            let left = self.bytes_max.saturating_sub(self.bytes - own);
            if own + more <= if own == 0 { left } else { left / 2 } {
                return true;
            }
            let now = Instant::now();
            let has_stalled = |it: &Use| it.bytes > 0 && now - it.progressed >= STALL_TIME_MAX;
            let stalled = self.uses.iter().filter(|(_, it)| has_stalled(it));
            match stalled.max_by_key(|(_, it)| it.bytes) {
                Some((&largest, _)) if self.bytes + more > self.bytes_max / 2 => {
                    self.remove(largest);
                }
                Some(_) | None => break,
            }
        }
        false
    }

    fn remove(&mut self, number: u64) {
        if let Some(Use { calls, bytes, eviction, .. }) = self.uses.remove(&number) {
            (self.calls, self.bytes) = (self.calls - calls, self.bytes - bytes);
            eviction.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;
    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[test]
    fn a_new_connection_replaces_a_silent_one_before_a_busy_one() {
        let seats = Seats::new(3, MIB);
        let [busy, used, silent] = [(); 3].map(|()| seats.admit(HERE).unwrap());
        let mut calls = vec![busy.0.begin_call().unwrap()];
        drop(used.0.begin_call());
        for (_, eviction) in [silent, used] {
            calls.push(seats.admit(HERE).unwrap().0.begin_call().unwrap());
            assert!(eviction.notified().now_or_never().is_some());
        }
        assert!(seats.admit(HERE).is_none() && busy.1.notified().now_or_never().is_none());
        assert!(seats.admit([10, 0, 0, 1].into()).is_some(), "one address cannot keep out another");
    }

    #[test]
    fn one_connection_cannot_take_all_calls() {
        let seats = Seats::new(2, MIB);
        let [(greedy, eviction), (modest, _)] = [(); 2].map(|()| seats.admit(HERE).unwrap());
        let calls = Vec::from_iter(std::iter::from_fn(|| greedy.begin_call().ok()));
        assert_eq!(calls.len(), CALLS_MAX);
        assert!(modest.begin_call().is_ok() && eviction.notified().now_or_never().is_some());
    }

    #[test]
    fn a_connection_that_does_not_read_leaves_memory_for_others_and_then_loses_its_own() {
        let seats = Seats::new(3, 16 * MIB);
        let [(greedy, eviction), (modest, _)] = [(); 2].map(|()| seats.admit(HERE).unwrap());
        let held = Vec::from_iter(std::iter::from_fn(|| greedy.hold(MIB).ok()));
        assert_eq!(held.len(), 8);
        assert!(modest.hold(8 * MIB).is_ok());
        seats.0.lock().uses.values_mut().for_each(|it| it.progressed -= STALL_TIME_MAX);
        assert!(modest.hold(9 * MIB).is_ok() && eviction.notified().now_or_never().is_some());
        drop(held);
        assert_eq!(seats.0.lock().bytes, 0);
    }
}
