//! The client connections of all workers, for `CLIENT LIST` and `CLIENT INFO`.
//!
//! A connection is added when it opens and removed when it closes. In between, its worker writes
//! only to the connection's own record, once per turn, so workers do not wait for each other.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use warlock_paxos::Instant;
use warlock_resp::Protocol;
use warlock_store::access::Account;

use super::endpoint::Endpoint;
use crate::api::worker::ConnectionId;
use crate::client::limits::ARRIVAL_MAX;

const NEVER: u64 = u64::MAX;

/// What other connections can see of one connection.
#[derive(Debug)]
pub struct Client {
    id: u64,
    peer: Endpoint,
    local: Endpoint,
    /// File descriptor of the socket.
    file: i32,
    opened: Instant,
    names: Mutex<Names>,
    /// When the last request came, in nanoseconds of the clock, or [`NEVER`].
    seen: AtomicU64,
    connection: AtomicU64,
    summary: Mutex<Summary>,
    input: AtomicUsize,
    output: AtomicUsize,
    waiting: AtomicUsize,
    /// Another client wants the connection to end.
    killed: AtomicBool,
    closed: AtomicBool,
}

/// The names of a client, which seldom change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    /// `CLIENT SETNAME`.
    pub(crate) name: String,
    /// `CLIENT SETINFO LIB-NAME`.
    pub(crate) library: String,
    /// `CLIENT SETINFO LIB-VER`.
    pub(crate) library_version: String,
    /// The user as whom it has logged in.
    pub(crate) user: Option<String>,
    pub(crate) is_tls: bool,
}

impl Names {
    /// The user whose rights the client has.
    pub(crate) fn user(&self) -> &str {
        self.user.as_deref().unwrap_or(Account::DEFAULT_NAME)
    }
}

/// The settings of a connection that `CLIENT LIST` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Last command, as the command table spells it; empty before the first.
    pub(crate) command: &'static str,
    pub(crate) database: u8,
    pub(crate) protocol: Protocol,
    /// Its channels, patterns and shard channels.
    pub(crate) subscriptions: [usize; 3],
    /// The id of the client that is told of tracked keys: 0 for this one, -1 without tracking.
    pub(crate) redirection: i64,
    pub(crate) is_blocked: bool,
    pub(crate) is_monitor: bool,
    pub(crate) is_no_touch: bool,
}

impl Summary {
    const NEW: Self = Self {
        command: "",
        database: 0,
        protocol: Protocol::Resp2,
        subscriptions: [0; 3],
        redirection: -1,
        is_blocked: false,
        is_monitor: false,
        is_no_touch: false,
    };

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// In the letters of Redis.
    fn flags(&self, is_unix: bool) -> String {
        let flags = [
            ('O', self.is_monitor),
            ('P', self.is_subscribed()),
            ('b', self.is_blocked),
            ('t', self.redirection >= 0),
            ('U', is_unix),
            ('T', self.is_no_touch),
        ];
        let flags: String = flags.iter().filter(|(_, is_set)| *is_set).map(|it| it.0).collect();
        if flags.is_empty() { "N".to_owned() } else { flags }
    }
}

/// The changing facts of a connection, in bytes and counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) summary: Summary,
    /// Bytes of an incomplete request.
    pub(crate) input: usize,
    /// Bytes of unsent replies.
    pub(crate) output: usize,
    /// Commands without a reply.
    pub(crate) waiting: usize,
}

impl Client {
    pub(crate) fn new(id: u64, peer: Endpoint, local: Endpoint, file: i32, now: Instant) -> Self {
        Self {
            id,
            peer,
            local,
            file,
            opened: now,
            names: Mutex::default(),
            seen: AtomicU64::new(NEVER),
            connection: AtomicU64::new(0),
            summary: Mutex::new(Summary::NEW),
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

    pub(crate) const fn peer(&self) -> Endpoint {
        self.peer
    }

    pub(crate) const fn local(&self) -> Endpoint {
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

    pub(crate) fn touch(&self, now: Instant) {
        self.seen.store(now.nanos(), Ordering::Relaxed);
    }

    /// When the client last sent something.
    pub(crate) fn seen(&self) -> Instant {
        match self.seen.load(Ordering::Relaxed) {
            NEVER => self.opened,
            nanos => Instant::from_nanos(nanos),
        }
    }

    /// Whether it is new and has sent no request, so that its TLS and its login may still come.
    pub(crate) fn is_arriving(&self, now: Instant) -> bool {
        self.seen.load(Ordering::Relaxed) == NEVER && now.since(self.opened) < ARRIVAL_MAX
    }

    /// Records the id that its worker uses, before the first request.
    pub(crate) fn assign(&self, connection: ConnectionId) {
        self.connection.store(connection.0, Ordering::Release);
    }

    pub(crate) fn connection(&self) -> ConnectionId {
        ConnectionId(self.connection.load(Ordering::Acquire))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// The settings at the end of the connection's last turn.
    pub(crate) fn summary(&self) -> Summary {
        *self.summary.lock()
    }

    pub(crate) fn publish_summary(&self, summary: Summary) {
        *self.summary.lock() = summary;
    }

    pub(crate) fn publish(&self, usage: Usage) {
        self.publish_summary(usage.summary);
        self.input.store(usage.input, Ordering::Relaxed);
        self.output.store(usage.output, Ordering::Relaxed);
        self.waiting.store(usage.waiting, Ordering::Relaxed);
    }

    pub(crate) fn names(&self) -> Names {
        self.names.lock().clone()
    }

    pub(crate) fn rename(&self, change: impl FnOnce(&mut Names)) {
        change(&mut self.names.lock());
    }

    /// Appends the line of this connection in `CLIENT LIST`.
    pub(crate) fn describe(&self, now: Instant, out: &mut String) {
        let names = self.names();
        let seconds = |since: Instant| now.since(since).millis() / 1000;
        let (input, output) = self.buffered();
        let summary = self.summary();
        let Summary { subscriptions: [channels, patterns, shard], redirection, .. } = summary;
        let command = if summary.command.is_empty() { "NULL" } else { summary.command };
        writeln!(
            out,
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={channels} \
             psub={patterns} ssub={shard} multi=-1 qbuf={input} qbuf-free=0 argv-mem=0 multi-mem=0 \
             rbs=0 rbp=0 obl={output} oll={} omem={output} tot-mem={} events=r cmd={command} \
             user={} redir={redirection} resp={} lib-name={} lib-ver={}",
            self.id,
            self.peer,
            self.local,
            self.file,
            names.name,
            seconds(self.opened),
            seconds(self.seen()),
            summary.flags(self.peer.is_unix()),
            summary.database,
            self.waiting.load(Ordering::Relaxed),
            size_of::<Self>() + input + output,
            names.user(),
            if summary.protocol == Protocol::Resp2 { 2 } else { 3 },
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
    pub(crate) fn open(&self, client: Arc<Client>) {
        self.clients.lock().insert(client.id, client);
    }

    pub(crate) fn close(&self, client: &Client) {
        client.closed.store(true, Ordering::Relaxed);
        self.clients.lock().remove(&client.id);
    }

    pub(crate) fn find(&self, id: i64) -> Option<Arc<Client>> {
        self.clients.lock().get(&u64::try_from(id).ok()?).cloned()
    }

    /// All connections, in the order in which they opened.
    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        // The lock is held for a copy of pointers only: opening and closing need it.
        self.clients.lock().values().cloned().collect()
    }
}
