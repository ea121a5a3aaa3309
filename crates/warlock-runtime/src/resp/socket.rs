//! The socket of one client connection.

use std::io::{ErrorKind, Read};

use warlock_node::client::{Connection, Turn};
use warlock_paxos::Instant;
use warlock_resp::RequestSpans;
use warlock_store::Fetch;

use super::jobs::CancelGuard;
use super::limits::{FAREWELL, READS_PER_TURN};
use super::stream::Stream;
use super::waiters::Waiters;

pub(super) struct Socket {
    pub(super) stream: Stream,
    pub(super) connection: Connection,
    /// The socket may have bytes that were not read.
    readable: bool,
    /// The client has closed its side, or is gone.
    hung_up: bool,
    /// It is among the [`Waiters`], and whether it has ever been.
    is_waiter: bool,
    is_watched: bool,
    /// Nothing more is sent, and what still comes is dropped until then.
    leaves_at: Option<Instant>,
    /// Bytes that were read, and that the connection gets when their keys have come from the disk.
    deferred: Vec<u8>,
    /// Their keys have not come.
    pub(super) is_fetching: bool,
    pub(super) leash: CancelGuard,
}

#[derive(Debug)]
pub(super) enum Served {
    /// Nothing more can be done before an event or an answer.
    Idle,
    /// It has used up its share of the turn.
    More,
    /// It goes on when this has run.
    Waits(Fetch),
    /// Its stream is not open yet.
    Unopened,
    /// The connection is broken.
    Broken,
}

impl Socket {
    pub(super) fn new(stream: Stream, connection: Connection) -> Self {
        Self {
            stream,
            connection,
            // Bytes may have come before the socket was registered.
            readable: true,
            hung_up: false,
            is_waiter: false,
            is_watched: false,
            leaves_at: None,
            deferred: Vec::new(),
            is_fetching: false,
            leash: CancelGuard::default(),
        }
    }

    /// What it holds for its client, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.connection.memory() + self.deferred.len() + self.stream.memory()
    }

    pub(super) fn note_event(&mut self, readable: bool, hung_up: bool, turn: &mut Turn) {
        self.readable |= readable || hung_up;
        self.hung_up |= hung_up;
        if hung_up {
            self.connection.note_hang_up(turn);
        }
    }

    /// Tells the core thread whether the client waits, if that has changed.
    #[inline]
    pub(super) fn publish_wait(&mut self, waiters: &Waiters) {
        if self.connection.is_waiter() == self.is_waiter {
            return;
        }
        let id = self.connection.id();
        self.is_waiter = !self.is_waiter;
        if !self.is_waiter {
            return waiters.remove(id);
        }
        waiters.insert(id);
        if !std::mem::replace(&mut self.is_watched, true) {
            waiters.watch(id, &self.stream.wire);
        }
    }

    /// Tells the core thread that the socket is about to be closed.
    pub(super) fn publish_closing(&self, waiters: &Waiters) {
        if self.is_waiter {
            waiters.note_closing(self.connection.id());
        }
    }

    /// Parses what is left and reads what has come, as far as the connection wants it. `scratch` is
    /// the buffer that the connections of a worker share.
    pub(super) fn serve(
        &mut self,
        scratch: &mut [u8],
        spans: &mut RequestSpans,
        turn: &mut Turn,
    ) -> Served {
        if self.leaves_at.is_some() {
            return self.drop_input(scratch);
        }
        if !self.stream.is_open() {
            return Served::Unopened;
        }
        self.connection.resume(spans, turn);
        for _ in 0..READS_PER_TURN {
            if !self.connection.wants_input(turn) || self.is_fetching {
                return Served::Idle;
            }
            if !self.deferred.is_empty() {
                self.connection.receive(&std::mem::take(&mut self.deferred), spans, turn);
                continue;
            }
            if !self.readable {
                return Served::Idle;
            }
            match self.stream.read(scratch) {
                Ok((0, _)) => {
                    // With TLS, a stream can end while its socket stays open.
                    self.note_event(true, true, turn);
                    self.connection.end(turn);
                }
                Ok((length, has_more)) => {
                    // When more comes to an empty socket, the kernel says so. The end of the stream
                    // is the exception.
                    self.readable = has_more || self.hung_up;
                    let bytes = &scratch[..length];
                    if let Some(fetch) = self.connection.fetch(bytes, spans, turn) {
                        self.deferred = bytes.to_vec();
                        self.is_fetching = true;
                        return Served::Waits(fetch);
                    }
                    self.connection.receive(bytes, spans, turn);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.readable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) if self.connection.outlives_stream() => self.connection.end(turn),
                Err(_) => return Served::Broken,
            }
        }
        Served::More
    }

    /// Reads what a client sends that is not listened to any more.
    fn drop_input(&mut self, scratch: &mut [u8]) -> Served {
        for _ in 0..READS_PER_TURN {
            match self.stream.wire.read(scratch) {
                Ok(0) => return Served::Broken,
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Served::Idle,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Served::Broken,
            }
        }
        Served::More
    }

    /// Whether the socket of a connection that is done stays open, so that its last reply arrives.
    pub(super) fn lingers(&mut self, now: Instant) -> bool {
        if self.leaves_at.is_none() && self.connection.was_at_fault() {
            self.leaves_at = Some(now.after(FAREWELL));
            self.connection.say_farewell(&mut self.stream);
            self.stream.shut_down();
        }
        self.leaves_at.is_some_and(|at| now < at)
    }

    /// Whether a renewal has been read, and waits behind other requests of the connection.
    pub(super) fn holds_renewal(&self, spans: &mut RequestSpans) -> bool {
        self.connection.holds_renewal(&self.deferred, spans)
    }

    /// Whether a blocked client has hung up, even with input unread. It must not be served.
    pub(super) const fn is_deserted(&self) -> bool {
        self.hung_up && self.connection.is_parked()
    }

    /// Whether nothing more is sent, and what comes is dropped.
    pub(super) const fn is_leaving(&self) -> bool {
        self.leaves_at.is_some()
    }

    /// Whether the client has had its time to read the last reply.
    pub(super) fn has_left(&self, now: Instant) -> bool {
        self.leaves_at.is_some_and(|at| now >= at)
    }
}
