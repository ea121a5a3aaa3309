//! The client connections of all workers, for `CLIENT LIST` and `CLIENT INFO`.
//!
//! A connection is entered when it opens and left out when it closes; in between its worker only
//! stores to atomics of the connection's own record, once per turn, so nobody waits for anybody.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use warlock_paxos::Instant;
use warlock_resp::Protocol;

use crate::api::worker::ConnectionId;

/// What others may know of one connection.
#[derive(Debug)]
pub struct Client {
    /// Number of the connection, from 1, unique while the process runs.
    id: u64,
    /// Address of the client.
    peer: SocketAddr,
    /// Address that the client connected to.
    local: SocketAddr,
    /// File descriptor of the socket.
    file: i32,
    opened: Instant,
    names: Mutex<Names>,
    /// When the last request came, in nanoseconds of the clock.
    seen: AtomicU64,
    /// What its worker calls it.
    connection: AtomicU64,
    standing: Mutex<Standing>,
    input: AtomicUsize,
    output: AtomicUsize,
    waiting: AtomicUsize,
    /// Another client wants the connection to end.
    killed: AtomicBool,
    closed: AtomicBool,
}

/// What a client says of itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    /// `CLIENT SETNAME`.
    pub(crate) name: String,
    /// `CLIENT SETINFO LIB-NAME`.
    pub(crate) library: String,
    /// `CLIENT SETINFO LIB-VER`.
    pub(crate) library_version: String,
}

/// What a connection is set to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    /// Last command, as the command table spells it; empty before the first.
    pub(crate) command: &'static str,
    /// Selected database.
    pub(crate) database: u8,
    /// Protocol of replies.
    pub(crate) protocol: Protocol,
    /// Its channels, patterns and shard channels.
    pub(crate) subscriptions: [usize; 3],
    /// The id of the client that is told of tracked keys: 0 for this one, -1 without tracking.
    pub(crate) redirection: i64,
    pub(crate) is_parked: bool,
    pub(crate) is_monitor: bool,
}

impl Standing {
    const NEW: Self = Self {
        command: "",
        database: 0,
        protocol: Protocol::Resp2,
        subscriptions: [0; 3],
        redirection: -1,
        is_parked: false,
        is_monitor: false,
    };

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// In the letters of Redis.
    fn flags(&self) -> String {
        let flags = [
            ('O', self.is_monitor),
            ('P', self.is_subscribed()),
            ('b', self.is_parked),
            ('t', self.redirection >= 0),
        ];
        let flags: String = flags.iter().filter(|(_, is_set)| *is_set).map(|it| it.0).collect();
        if flags.is_empty() { "N".to_owned() } else { flags }
    }
}

/// The changing facts of a connection, in bytes and counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) standing: Standing,
    /// Bytes of an incomplete request.
    pub(crate) input: usize,
    /// Bytes of unsent replies.
    pub(crate) output: usize,
    /// Commands without a reply.
    pub(crate) waiting: usize,
}

impl Client {
    pub(crate) fn new(
        id: u64,
        peer: SocketAddr,
        local: SocketAddr,
        file: i32,
        now: Instant,
    ) -> Self {
        Self {
            id,
            peer,
            local,
            file,
            opened: now,
            names: Mutex::default(),
            seen: AtomicU64::new(now.nanos()),
            connection: AtomicU64::new(0),
            standing: Mutex::new(Standing::NEW),
            input: AtomicUsize::new(0),
            output: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            killed: AtomicBool::new(false),
            closed: AtomicBool::new(false),
        }
    }

    /// Number of the connection, from 1, unique while the process runs.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// Address of the client.
    pub(crate) const fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Address that the client connected to.
    pub(crate) const fn local(&self) -> SocketAddr {
        self.local
    }

    /// Bytes of incomplete requests and of unsent replies.
    pub(crate) fn buffered(&self) -> (usize, usize) {
        (self.input.load(Ordering::Relaxed), self.output.load(Ordering::Relaxed))
    }

    /// Has the worker close the connection when it next goes through all of them.
    pub(crate) fn kill(&self) {
        self.killed.store(true, Ordering::Release);
    }

    /// Whether the connection is to be closed.
    #[must_use]
    pub fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    /// Notes that the client sent something at `now`.
    pub(crate) fn touch(&self, now: Instant) {
        self.seen.store(now.nanos(), Ordering::Relaxed);
    }

    /// When the client last sent something.
    pub(crate) fn seen(&self) -> Instant {
        Instant::from_nanos(self.seen.load(Ordering::Relaxed))
    }

    /// Records what its worker calls the connection, before the client can say anything.
    pub(crate) fn assign(&self, connection: ConnectionId) {
        self.connection.store(connection.0, Ordering::Release);
    }

    pub(crate) fn connection(&self) -> ConnectionId {
        ConnectionId(self.connection.load(Ordering::Acquire))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// What the connection was set to at the end of its last turn.
    pub(crate) fn standing(&self) -> Standing {
        *self.standing.lock()
    }

    /// Publishes what the connection is set to.
    pub(crate) fn publish_standing(&self, standing: Standing) {
        *self.standing.lock() = standing;
    }

    /// Publishes `usage`.
    pub(crate) fn publish(&self, usage: Usage) {
        self.publish_standing(usage.standing);
        self.input.store(usage.input, Ordering::Relaxed);
        self.output.store(usage.output, Ordering::Relaxed);
        self.waiting.store(usage.waiting, Ordering::Relaxed);
    }

    /// What the client says of itself.
    pub(crate) fn names(&self) -> Names {
        self.names.lock().clone()
    }

    /// Changes what the client says of itself.
    pub(crate) fn rename(&self, change: impl FnOnce(&mut Names)) {
        change(&mut self.names.lock());
    }

    /// Appends the line of this connection in `CLIENT LIST`.
    pub(crate) fn describe(&self, now: Instant, out: &mut String) {
        let names = self.names();
        let seconds = |since: Instant| now.since(since).millis() / 1000;
        let (input, output) = self.buffered();
        let standing = self.standing();
        let Standing { subscriptions: [channels, patterns, shard], redirection, .. } = standing;
        let command = if standing.command.is_empty() { "NULL" } else { standing.command };
        writeln!(
            out,
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={channels} \
             psub={patterns} ssub={shard} multi=-1 qbuf={input} qbuf-free=0 argv-mem=0 multi-mem=0 \
             rbs=0 rbp=0 obl={output} oll={} omem={output} tot-mem={} events=r cmd={command} \
             user=default redir={redirection} resp={} lib-name={} lib-ver={}",
            self.id,
            self.peer,
            self.local,
            self.file,
            names.name,
            seconds(self.opened),
            seconds(self.seen()),
            standing.flags(),
            standing.database,
            self.waiting.load(Ordering::Relaxed),
            size_of::<Self>() + input + output,
            if standing.protocol == Protocol::Resp2 { 2 } else { 3 },
            names.library,
            names.library_version,
        )
        .expect("writing to a string does not fail");
    }
}

/// All open connections, by number.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    clients: Mutex<BTreeMap<u64, Arc<Client>>>,
}

impl Registry {
    /// Enters a connection.
    pub(crate) fn open(&self, client: Arc<Client>) {
        self.clients.lock().insert(client.id, client);
    }

    /// Leaves a connection out.
    pub(crate) fn close(&self, client: &Client) {
        client.closed.store(true, Ordering::Relaxed);
        self.clients.lock().remove(&client.id);
    }

    /// The connection with this number.
    pub(crate) fn find(&self, id: u64) -> Option<Arc<Client>> {
        self.clients.lock().get(&id).cloned()
    }

    /// All connections, in the order in which they opened.
    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        // The lock is held for a copy of pointers only: opening and closing need it.
        self.clients.lock().values().cloned().collect()
    }

    /// The lines of all connections that `wanted` accepts, in the order in which they opened.
    pub(crate) fn describe(&self, now: Instant, wanted: impl Fn(&Client) -> bool) -> String {
        let mut out = String::new();
        for client in self.all().iter().filter(|client| wanted(client)) {
            client.describe(now, &mut out);
        }
        out
    }
}
