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
use warlock_store::entry::User;

use super::endpoint::Endpoint;
use crate::access::old_passwords::PasswordId;
use crate::api::worker::ConnectionId;
use crate::client::limits::ARRIVAL_MAX;
use crate::statistics::users::Counted;

const NEVER: u64 = u64::MAX;

/// What other connections can see of one connection.
#[derive(Debug)]
pub struct Client {
    id: u64,
    /// On a shared link, that of its last caller.
    peer: Mutex<Endpoint>,
    local: Endpoint,
    /// File descriptor of the socket.
    file: i32,
    opened: Instant,
    names: Mutex<Names>,
    /// Its place under `client.connections_max`. Spare connections and the APIs' links have none.
    seat: Mutex<Option<Counted>>,
    /// When the last request came, in nanoseconds of the clock, or [`NEVER`].
    seen: AtomicU64,
    connection: AtomicU64,
    worker: AtomicUsize,
    traffic: Traffic,
    summary: Mutex<Summary>,
    input: AtomicUsize,
    output: AtomicUsize,
    waiting: AtomicUsize,
    /// Another client wants the connection to end.
    killed: AtomicBool,
    closed: AtomicBool,
}

/// What a connection has carried. Only its worker writes these counters.
#[derive(Debug, Default)]
struct Traffic {
    input: AtomicU64,
    output: AtomicU64,
    reads: AtomicU64,
    commands: AtomicU64,
    /// How often one or more commands were parsed together.
    pipelines: AtomicU64,
}

/// Adds to a counter that has one writer, and so needs no locked instruction.
fn add(counter: &AtomicU64, amount: usize) {
    counter.store(counter.load(Ordering::Relaxed) + amount as u64, Ordering::Relaxed);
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
    /// The password with which the client has logged in, also by way of a token.
    pub(crate) password: Option<PasswordId>,
    pub(crate) is_tls: bool,
    /// Whether the connection is a shared link, so that this is the login of its last caller.
    pub(crate) is_shared: bool,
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
    /// The commands that it has queued and their bytes, if a transaction is open.
    pub(crate) queued: Option<(usize, usize)>,
    pub(crate) watched: usize,
    /// It is blocked in the state machine.
    pub(crate) is_blocked: bool,
    pub(crate) marks: Marks,
}

impl Summary {
    const NEW: Self = Self {
        command: "",
        database: 0,
        protocol: Protocol::Resp2,
        subscriptions: [0; 3],
        redirection: -1,
        queued: None,
        watched: 0,
        is_blocked: false,
        marks: Marks(0),
    };

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }
}

/// A state of a connection that its flags show.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mark {
    Monitor,
    Paused,
    BrokenRedirect,
    Broadcast,
    ReadOnly,
    NoEvict,
    NoTouch,
}

/// A set of [`Mark`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Marks(u8);

impl Marks {
    pub(crate) const fn with(self, mark: Mark, is_set: bool) -> Self {
        let bit = 1 << mark as u8;
        Self(if is_set { self.0 | bit } else { self.0 & !bit })
    }

    pub(crate) const fn has(self, mark: Mark) -> bool {
        self.0 & (1 << mark as u8) != 0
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
            peer: Mutex::new(peer),
            local,
            file,
            opened: now,
            names: Mutex::default(),
            seat: Mutex::default(),
            seen: AtomicU64::new(NEVER),
            connection: AtomicU64::new(0),
            worker: AtomicUsize::new(0),
            traffic: Traffic::default(),
            summary: Mutex::new(Summary::NEW),
            input: AtomicUsize::new(0),
            output: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            killed: AtomicBool::new(false),
            closed: AtomicBool::new(false),
        }
    }

    /// The id of the connection. No other open connection to the cluster has it.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn peer(&self) -> Endpoint {
        *self.peer.lock()
    }

    pub(crate) fn set_peer(&self, peer: Endpoint) {
        *self.peer.lock() = peer;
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

    /// Records that the client has sent so many bytes.
    pub(crate) fn note_input(&self, bytes: usize, now: Instant) {
        self.seen.store(now.nanos(), Ordering::Relaxed);
        add(&self.traffic.input, bytes);
        add(&self.traffic.reads, 1);
    }

    pub(crate) fn note_output(&self, bytes: usize) {
        add(&self.traffic.output, bytes);
    }

    /// Records that so many commands were parsed together.
    pub(crate) fn note_commands(&self, commands: usize) {
        add(&self.traffic.commands, commands);
        add(&self.traffic.pipelines, commands.min(1));
    }

    pub(crate) const fn opened(&self) -> Instant {
        self.opened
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

    /// Records its worker and the id that it has there, before the first request.
    pub(crate) fn assign(&self, worker: usize, connection: ConnectionId) {
        self.worker.store(worker, Ordering::Relaxed);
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

    pub(crate) fn set_seat(&self, seat: Option<Counted>) {
        *self.seat.lock() = seat;
    }

    /// Has its seat, if it has one, count for this user.
    pub(crate) fn move_seat(&self, user: User) {
        self.seat.lock().iter_mut().for_each(|seat| seat.move_to(user));
    }

    /// The flags of the connection, in the letters of Redis.
    pub(crate) fn flags(&self, summary: &Summary) -> String {
        let has = |mark| summary.marks.has(mark);
        let flags = [
            ('O', has(Mark::Monitor)),
            ('P', summary.is_subscribed()),
            ('x', summary.queued.is_some()),
            ('b', summary.is_blocked || has(Mark::Paused)),
            ('t', summary.redirection >= 0),
            ('R', has(Mark::BrokenRedirect)),
            ('B', has(Mark::Broadcast)),
            ('U', self.peer().is_unix()),
            ('r', has(Mark::ReadOnly)),
            ('e', has(Mark::NoEvict)),
            ('T', has(Mark::NoTouch)),
        ];
        let flags: String = flags.iter().filter(|(_, is_set)| *is_set).map(|it| it.0).collect();
        if flags.is_empty() { "N".to_owned() } else { flags }
    }

    /// Appends the line of this connection in `CLIENT LIST`.
    pub(crate) fn describe(&self, now: Instant, out: &mut String) {
        let names = self.names();
        let seconds = |since: Instant| now.since(since).millis() / 1000;
        let (input, output) = self.buffered();
        let (summary, waiting) = (self.summary(), self.waiting.load(Ordering::Relaxed));
        let Summary { subscriptions: [channels, patterns, shard], redirection, watched, .. } =
            summary;
        let command = if summary.command.is_empty() { "NULL" } else { summary.command };
        let (queued, queued_bytes) =
            summary.queued.map_or((-1, 0), |(count, bytes)| (count.cast_signed(), bytes));
        let Traffic { input: received, output: sent, reads, commands, pipelines } = &self.traffic;
        let [received, sent, reads, commands, pipelines] =
            [received, sent, reads, commands, pipelines].map(|it| it.load(Ordering::Relaxed));
        writeln!(
            out,
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={channels} \
             psub={patterns} ssub={shard} multi={queued} watch={watched} qbuf={input} qbuf-free=0 \
             argv-mem=0 multi-mem={queued_bytes} rbs=0 rbp=0 obl={output} oll={waiting} \
             omem={output} omem-shared=0 omem-unshared={output} tot-mem={} events=r cmd={command} \
             user={} redir={redirection} resp={} lib-name={} lib-ver={} io-thread={} \
             tot-net-in={received} tot-net-out={sent} tot-cmds={} read-events={reads} \
             avg-pipeline-len-sum={commands} avg-pipeline-len-cnt={pipelines}",
            self.id,
            self.peer(),
            self.local,
            self.file,
            names.name,
            seconds(self.opened),
            seconds(self.seen()),
            self.flags(&summary),
            summary.database,
            size_of::<Self>() + input + output,
            names.user(),
            if summary.protocol == Protocol::Resp2 { 2 } else { 3 },
            names.library,
            names.library_version,
            self.worker.load(Ordering::Relaxed),
            commands.saturating_sub(waiting as u64),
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
        client.set_seat(None);
        self.clients.lock().remove(&client.id);
    }

    /// Takes the seat of the connection that a user misses least: the one that has been idle for
    /// longest, and one that waits or listens only if there is no other.
    pub(crate) fn unseat_idlest(&self, user: User) -> Option<Arc<Client>> {
        let is_own = |it: &&Arc<Client>| it.seat.lock().as_ref().map(Counted::user) == Some(user);
        let rank = |it: &&Arc<Client>| {
            let (summary, is_busy) = (it.summary(), it.waiting.load(Ordering::Relaxed) > 0);
            (summary.is_blocked || summary.is_subscribed(), is_busy, it.seen())
        };
        // Under the lock, so that two workers do not take the same seat.
        let clients = self.clients.lock();
        clients.values().filter(is_own).min_by_key(rank).inspect(|it| it.set_seat(None)).cloned()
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
