//! Shows the core thread which blocked clients have hung up, before their workers notice.
//!
//! A push may come through another worker or another node while the worker of a waiter is busy or
//! asleep. The core thread therefore asks the kernel itself, before it proposes commands and before
//! it applies a batch, which may ask for a sign of life. That costs one system call each time, and
//! none while no client waits.

use std::collections::BTreeSet;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, mem};

use parking_lot::Mutex;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use warlock_node::api::worker::ConnectionId;

/// The hang-ups that one system call returns.
const EVENTS_MAX: usize = 32;

/// The [waiters](warlock_node::client::Connection::is_waiter) of all workers.
#[derive(Debug)]
pub struct Waiters {
    /// Reports the hang-up of each socket that has ever been a waiter's, once.
    epoll: OwnedFd,
    lists: Mutex<Lists>,
    has_any: AtomicBool,
}

/// The waiters that the core thread has not cancelled.
#[derive(Debug, Default)]
struct Lists {
    open: BTreeSet<ConnectionId>,
    /// Their sockets are closed, so the kernel reports nothing. Their workers' cancellations may be
    /// queued behind a push.
    closed: BTreeSet<ConnectionId>,
}

impl Waiters {
    pub(super) fn new() -> io::Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        Ok(Self { epoll, lists: Mutex::default(), has_any: AtomicBool::new(false) })
    }

    /// Watches a socket until it is closed. If that fails, only its worker notices a hang-up.
    pub(super) fn watch(&self, id: ConnectionId, socket: impl AsFd) {
        let flags = EventFlags::RDHUP | EventFlags::ONESHOT;
        if let Err(error) = epoll::add(&self.epoll, socket, EventData::new_u64(id.0), flags) {
            tracing::debug!(%error, "cannot watch the socket of a blocked client");
        }
    }

    pub(super) fn insert(&self, id: ConnectionId) {
        self.edit(|lists| lists.open.insert(id));
    }

    /// Forgets a connection that has been served or cancelled.
    pub(crate) fn remove(&self, id: ConnectionId) {
        self.edit(|lists| lists.open.remove(&id) || lists.closed.remove(&id));
    }

    /// Records that the socket of a waiter is about to be closed.
    pub(super) fn note_closing(&self, id: ConnectionId) {
        self.edit(|lists| lists.open.remove(&id) && lists.closed.insert(id));
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Acquire)
    }

    /// Removes the waiters that have hung up, and returns them.
    pub(crate) fn take_departed(&self) -> BTreeSet<ConnectionId> {
        let none = Event { flags: EventFlags::empty(), data: EventData::new_u64(0) };
        let (mut events, mut count, mut hung_up) = ([none; EVENTS_MAX], EVENTS_MAX, Vec::new());
        while count == EVENTS_MAX {
            count = epoll::wait(&self.epoll, &mut events, Some(&Timespec::default())).unwrap_or(0);
            hung_up.extend(events[..count].iter().map(|it| ConnectionId({ it.data }.u64())));
        }
        // Only now, so that a socket which is closed meanwhile is found in one of the two places.
        self.edit(|lists| {
            let mut departed = mem::take(&mut lists.closed);
            departed.extend(hung_up.into_iter().filter(|id| lists.open.remove(id)));
            departed
        })
    }

    fn edit<T>(&self, change: impl FnOnce(&mut Lists) -> T) -> T {
        let mut lists = self.lists.lock();
        let result = change(&mut lists);
        self.has_any.store(!lists.open.is_empty() || !lists.closed.is_empty(), Ordering::Release);
        result
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::Shutdown;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn each_waiter_that_has_hung_up_is_found_once_and_no_other_client() {
        let (waiters, count) = (Waiters::new().unwrap(), 2 * EVENTS_MAX as u64);
        let mut pairs = Vec::from_iter((0..count).map(|_| UnixStream::pair().unwrap()));
        for (id, (socket, _)) in (0..).map(ConnectionId).zip(&pairs) {
            waiters.watch(id, socket);
            waiters.insert(id);
        }
        // The first one stays, the second one has been served, and the last one is closed.
        pairs[0].1.write_all(b"PING\r\n").unwrap();
        waiters.remove(ConnectionId(1));
        pairs[1..].iter().for_each(|(_, client)| client.shutdown(Shutdown::Write).unwrap());
        waiters.note_closing(ConnectionId(count - 1));
        pairs.pop();
        assert_eq!(waiters.take_departed(), (2..count).map(ConnectionId).collect());
        assert!(waiters.take_departed().is_empty() && !waiters.is_empty());
        waiters.remove(ConnectionId(0));
        assert!(waiters.is_empty());
    }
}
