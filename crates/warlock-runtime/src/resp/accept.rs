//! Accepts clients and deals them out to the workers in turn.
//!
//! No error ends the loop (CVE-2025-48367): one that concerns a single connection is dropped
//! with it, and any other, such as running out of file descriptors, makes the loop pause, so that
//! it neither spins nor forgets the clients in the queue of the kernel.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mio::{Events, Poll, Token, Waker};
use warlock_node::client::limits::CONNECTIONS_SPARE;
use warlock_node::client::{Endpoint, Front};
use warlock_node::{LogThrottle, Shared};

use super::Halt;
use super::answers::{AnswerQueue, Arrival};
use super::listeners::Listeners;
use super::refusals::Refusals;
use super::stream::Stream;
use super::wire::Wire;
use crate::process::clock;

/// How long to wait after an error that the next `accept` would meet again.
const PAUSE: Duration = Duration::from_millis(50);

const WAKE: Token = Token(usize::MAX);

/// The thread that accepts.
pub(super) struct Acceptor {
    poll: Poll,
    /// Wakes the thread when the front end stops.
    pub(super) waker: Arc<Waker>,
    listeners: Listeners,
    front: Arc<Front>,
    halt: Arc<Halt>,
    shared: Arc<Shared>,
    queues: Vec<Arc<AnswerQueue>>,
    /// The worker that gets the next connection.
    next: usize,
    /// Limits the warnings that all connections are taken.
    crowded: LogThrottle,
    refusals: Refusals,
}

impl Acceptor {
    pub(super) fn new(
        mut listeners: Listeners,
        front: Arc<Front>,
        halt: Arc<Halt>,
        shared: Arc<Shared>,
        queues: Vec<Arc<AnswerQueue>>,
        refusals: Refusals,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKE)?);
        listeners.register(poll.registry(), Token(0))?;
        let crowded = LogThrottle::default();
        Ok(Self { poll, waker, listeners, front, halt, shared, queues, next: 0, crowded, refusals })
    }

    /// Accepts until the front end stops.
    pub(super) fn run(mut self) {
        let mut events = Events::with_capacity(16);
        let mut pause = None;
        while !self.halt.stopping.load(Ordering::Acquire) {
            if let Err(error) = self.poll.poll(&mut events, pause) {
                // An event queue that fails does not recover, and no client could be served.
                assert!(error.kind() == ErrorKind::Interrupted, "cannot wait for clients: {error}");
            }
            self.refusals.work(clock::now());
            // Events are edge-triggered, so the listeners are emptied whatever woke the loop.
            pause = self.accept_all().or((!self.refusals.is_empty()).then_some(PAUSE));
        }
    }

    /// Accepts all waiting clients. After an error, returns how long to pause.
    fn accept_all(&mut self) -> Option<Duration> {
        loop {
            let open = self.shared.connections.load(Ordering::Relaxed);
            if self.refusals.is_full() && self.is_refused(open) {
                return Some(PAUSE);
            }
            match self.listeners.accept() {
                Ok((wire, peer)) => self.admit(wire, peer),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
                Err(error) if concerns_one_connection(&error) => {
                    tracing::debug!(%error, "a client was gone before it was accepted");
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept clients; trying again");
                    return Some(PAUSE);
                }
            }
        }
    }

    /// Hands a connection to a worker, or refuses it.
    fn admit(&mut self, wire: Wire, peer: Endpoint) {
        let open = self.shared.connections.fetch_add(1, Ordering::Relaxed);
        let limit = self.front.tuning.connections_max() as u64;
        let is_spare = open >= limit;
        if is_spare && self.crowded.lasts(clock::now()) {
            tracing::warn!(
                "all client connections are taken, which are {limit}: close some, or raise \
                 client.connections_max, and the limit of open files (ulimit -n) beyond that"
            );
        }
        if self.is_refused(open) {
            self.shared.connections.fetch_sub(1, Ordering::Relaxed);
            self.front.refused.fetch_add(1, Ordering::Relaxed);
            return self.refusals.add(Stream::new(wire, peer), self.poll.registry(), clock::now());
        }
        self.shared.counters.connections_total.fetch_add(1, Ordering::Relaxed);
        self.queues[self.next].push_arrival(Arrival { wire, peer, is_spare });
        self.next = (self.next + 1) % self.queues.len();
    }

    /// Whether the client is refused that comes when so many connections are open.
    fn is_refused(&self, open: u64) -> bool {
        open >= (self.front.tuning.connections_max() + CONNECTIONS_SPARE) as u64
    }
}

/// Whether the error is that of a connection which `accept` has taken off its queue.
fn concerns_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Interrupted
            | ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionReset
            | ErrorKind::PermissionDenied
            | ErrorKind::NetworkDown
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::TimedOut
    ) || error.raw_os_error() == Some(rustix::io::Errno::PROTO.raw_os_error())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_out_of_files_is_no_fault_of_one_connection() {
        for errno in [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE] {
            assert!(!concerns_one_connection(&errno.into()));
        }
        for errno in [rustix::io::Errno::CONNABORTED, rustix::io::Errno::PROTO] {
            assert!(concerns_one_connection(&errno.into()));
        }
    }
}
