//! Orders from one client to all connections of the node: `CLIENT KILL` and `CLIENT PAUSE`.
//!
//! Connections belong to their workers. An order is therefore only recorded here, and each worker
//! visits its connections when it sees a new one.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_paxos::Instant;
use warlock_store::Class;

/// The orders to all workers of a node.
#[derive(Debug, Default)]
pub(crate) struct Orders {
    issued: AtomicU64,
    pause: Mutex<Option<Pause>>,
}

/// A period in which data commands wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) until: Instant,
    /// Reads wait, too.
    pub(crate) all: bool,
}

impl Orders {
    /// Has every worker go through its connections.
    pub(crate) fn issue(&self) {
        self.issued.fetch_add(1, Ordering::Release);
    }

    /// Orders a pause, and returns the one in force. As in Redis, two pauses combine to the later
    /// end and the wider scope.
    fn begin_pause(&self, wanted: Pause, now: Instant) -> Pause {
        let mut pause = self.pause.lock();
        let present = pause.filter(|present| present.until > now).unwrap_or(wanted);
        let joined =
            Pause { until: present.until.max(wanted.until), all: present.all || wanted.all };
        let is_new = pause.replace(joined) != Some(joined);
        drop(pause);
        if is_new {
            let (all, milliseconds) = (joined.all, joined.until.since(now).millis());
            tracing::warn!(all, milliseconds, "CLIENT PAUSE: pausing this node's clients");
        }
        self.issue();
        joined
    }

    pub(crate) fn end_pause(&self) {
        *self.pause.lock() = None;
        self.issue();
    }
}

/// The orders that one worker has picked up.
#[derive(Debug, Default)]
pub(crate) struct WorkerOrders {
    seen: u64,
    pause: Option<Pause>,
}

impl WorkerOrders {
    /// Picks up new orders. Returns whether there were any, or a pause has ended.
    pub(crate) fn follow(&mut self, orders: &Orders, now: Instant, is_stopping: bool) -> bool {
        let issued = orders.issued.load(Ordering::Acquire);
        let is_new = issued != self.seen;
        if is_new {
            (self.seen, self.pause) = (issued, *orders.pause.lock());
        }
        self.pause.take_if(|pause| is_stopping || pause.until <= now).is_some() || is_new
    }

    /// Orders a pause for all workers. This one follows it at once.
    pub(crate) fn begin_pause(&mut self, orders: &Orders, wanted: Pause, now: Instant) {
        self.pause = Some(orders.begin_pause(wanted, now));
    }

    /// Whether commands of `class` wait. Connection commands never do: an operator must not be held
    /// up, and `CLIENT UNPAUSE` must get through.
    pub(crate) fn pauses(&self, class: Class) -> bool {
        self.pause.is_some_and(|pause| class == Class::Write || (pause.all && class == Class::Read))
    }

    pub(crate) fn paused_until(&self) -> Option<Instant> {
        self.pause.map(|pause| pause.until)
    }

    pub(crate) fn is_behind(&self, orders: &Orders) -> bool {
        orders.issued.load(Ordering::Acquire) != self.seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pause(until: u64, all: bool) -> Pause {
        Pause { until: Instant::from_nanos(until), all }
    }

    #[test]
    fn of_two_pauses_the_longer_and_the_wider_holds() {
        let orders = Orders::default();
        let now = Instant::from_nanos(10);
        assert_eq!(orders.begin_pause(pause(50, true), now), pause(50, true));
        assert_eq!(orders.begin_pause(pause(30, false), now), pause(50, true));
        assert_eq!(orders.begin_pause(pause(70, false), now), pause(70, true));
        let later = Instant::from_nanos(70);
        assert_eq!(orders.begin_pause(pause(80, false), later), pause(80, false));
        orders.end_pause();
        assert_eq!(*orders.pause.lock(), None);
        assert_eq!(orders.issued.load(Ordering::Acquire), 5);
    }
}
