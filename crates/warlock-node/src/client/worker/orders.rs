//! What one client may order of all connections of the node: that some of them end (`CLIENT
//! KILL`), and that commands wait (`CLIENT PAUSE`).
//!
//! Connections belong to their workers. So an order is only written down here, and each worker
//! goes through its connections when it sees that there is a new one.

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

/// Commands on data wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    /// Until when.
    pub(crate) until: Instant,
    /// Reads wait, too.
    pub(crate) all: bool,
}

impl Pause {
    /// Whether commands of `class` wait. What concerns the node or the connection never does: an
    /// operator must get on, and `CLIENT UNPAUSE` must get through.
    pub(crate) fn holds(self, class: Class) -> bool {
        match class {
            Class::Write => true,
            Class::Read => self.all,
            Class::Connection(_) => false,
        }
    }
}

impl Orders {
    /// How many orders there have been.
    pub(crate) fn issued(&self) -> u64 {
        self.issued.load(Ordering::Acquire)
    }

    /// Has every worker go through its connections.
    pub(crate) fn issue(&self) {
        self.issued.fetch_add(1, Ordering::Release);
    }

    /// The pause that was ordered last; it may be over.
    pub(crate) fn pause(&self) -> Option<Pause> {
        *self.pause.lock()
    }

    /// Orders a pause, and answers what holds at `now`: of two pauses the longer end and the wider
    /// scope, as in Redis.
    pub(crate) fn begin_pause(&self, wanted: Pause, now: Instant) -> Pause {
        let mut pause = self.pause.lock();
        let present = pause.filter(|present| present.until > now).unwrap_or(wanted);
        let joined =
            Pause { until: present.until.max(wanted.until), all: present.all || wanted.all };
        *pause = Some(joined);
        drop(pause);
        self.issue();
        joined
    }

    /// Ends a pause.
    pub(crate) fn end_pause(&self) {
        *self.pause.lock() = None;
        self.issue();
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
        assert_eq!(orders.pause(), None);
        assert_eq!(orders.issued(), 5);
    }
}
