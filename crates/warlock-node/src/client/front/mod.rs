//! What all I/O workers of a node share: limits, identity, the list of clients and statistics.

pub(super) mod denials;
pub(super) mod endpoint;
pub(super) mod jobs;
pub(super) mod orders;
pub(super) mod registry;
pub(super) mod selection;
pub(super) mod slow_log;
pub(super) mod spikes;
pub(super) mod tuning;

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use warlock_paxos::{Instant, LogTime};

use self::denials::{Denials, Denied};
use self::endpoint::Endpoint;
use self::jobs::BackgroundJobs;
use self::orders::Orders;
use self::registry::{Client, Registry};
use self::slow_log::SlowLog;
use self::tuning::{LogLevel, Tuning};
use super::limits::{Limits, REQUEST_LENGTH_MAX};
use crate::api::queries::client_id;
pub use crate::health::heap::HeapFacts;
use crate::statistics::totals::Totals;

/// The state that the workers and connections of a node share.
#[derive(Debug)]
pub struct Front {
    /// The limits on what clients may cost.
    pub limits: Limits,
    /// How this node describes itself.
    pub identity: Identity,
    /// The port for clients.
    pub port: u16,
    /// The Unix socket for clients, if there is one.
    pub unix_socket: Option<UnixSocket>,
    /// What `CONFIG SET` has changed on this node.
    pub tuning: Tuning,
    /// The number of I/O workers, at least 1.
    pub workers: usize,
    /// Connections refused because of the connection limit.
    pub refused: AtomicU64,
    /// A worker [polls](super::Polling). One may at a time, or a few clients would busy all.
    pub has_poller: AtomicBool,
    pub(super) surroundings: Box<dyn Surroundings>,
    pub(super) registry: Registry,
    pub(super) orders: Orders,
    accepted: AtomicU64,
    /// Connections that are blocked on a key, in `WAIT`, in an operation or by a pause.
    pub(super) blocked: AtomicU64,
    /// Connections that were closed because they would have missed messages.
    pub(super) dismissed: AtomicU64,
    pub(super) totals: Totals,
    pub(super) slow_log: SlowLog,
    pub(super) denials: Denials,
    pub(super) jobs: BackgroundJobs,
}

impl Front {
    /// A front end without clients. A request that does not fit into a message between nodes is
    /// refused whatever `limits` allow.
    #[must_use]
    pub fn new(
        mut limits: Limits,
        identity: Identity,
        port: u16,
        workers: usize,
        surroundings: Box<dyn Surroundings>,
    ) -> Self {
        limits.request.request_length = limits.request.request_length.min(REQUEST_LENGTH_MAX);
        Self {
            accepted: AtomicU64::new(0),
            tuning: Tuning::new(&limits),
            limits,
            identity,
            port,
            unix_socket: None,
            workers: workers.max(1),
            refused: AtomicU64::new(0),
            has_poller: AtomicBool::new(false),
            surroundings,
            registry: Registry::default(),
            orders: Orders::default(),
            blocked: AtomicU64::new(0),
            dismissed: AtomicU64::new(0),
            totals: Totals::default(),
            slow_log: SlowLog::default(),
            denials: Denials::default(),
            jobs: BackgroundJobs::default(),
        }
    }

    /// Registers a client that connected from `peer` to `local` over the socket `file`.
    #[must_use]
    pub fn enter(
        &self,
        peer: impl Into<Endpoint>,
        local: impl Into<Endpoint>,
        file: i32,
        now: Instant,
    ) -> Arc<Client> {
        let next = || client_id(self.identity.node, self.accepted.fetch_add(1, Ordering::Relaxed));
        let mut number = next();
        // Ids repeat after 137 billion connections.
        while self.registry.find(number.cast_signed()).is_some() {
            number = next();
        }
        let client = Arc::new(Client::new(number, peer.into(), local.into(), file, now));
        self.registry.open(Arc::clone(&client));
        client
    }

    /// Reads the monotonic clock.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.surroundings.now()
    }

    /// The clients that `tls-clients required` would refuse.
    pub(super) fn plain_clients(&self) -> Vec<Arc<Client>> {
        self.clients_where(|client| !client.names().is_tls && !client.peer().is_unix())
    }

    /// The clients that have not logged in.
    pub(super) fn anonymous_clients(&self) -> Vec<Arc<Client>> {
        self.clients_where(|client| client.names().user.is_none())
    }

    /// Records that a client, which may have left, was denied something.
    pub(super) fn note_denial(&self, denied: &Denied<'_>, client: Option<&Client>, now: Instant) {
        self.denials.enter(denied, client, self.surroundings.wall(), now);
    }

    fn clients_where(&self, is_wanted: fn(&Client) -> bool) -> Vec<Arc<Client>> {
        let (now, mut clients) = (self.now(), self.registry.all());
        clients.retain(|client| !client.is_arriving(now) && is_wanted(client));
        clients
    }
}

/// The Unix socket on which a node accepts clients.
#[derive(Clone, Copy, Debug)]
pub struct UnixSocket {
    /// The path of its file.
    pub path: &'static str,
    /// The permissions of that file.
    pub mode: u32,
}

/// The clocks and process facts that the daemon or the simulator provides.
pub trait Surroundings: Debug + Send + Sync + 'static {
    /// The clock that measures leases (L1). Every read of local state reads it again (L3).
    fn now(&self) -> Instant;

    /// The clock by which the commands inside a compound read are timed. By default they take no
    /// time.
    fn stopwatch(&self) -> fn() -> Instant {
        || Instant::from_nanos(0)
    }

    /// The wall clock, for display only.
    fn wall(&self) -> LogTime;

    /// What the operating system reports about the process.
    fn process(&self) -> ProcessFacts;

    /// The statistics of the allocator, if it has any.
    fn heap(&self) -> Option<HeapFacts> {
        None
    }

    /// The level of the process's log.
    fn log_level(&self) -> LogLevel {
        LogLevel::Info
    }

    /// Changes that level. A host that writes no log has nothing to do.
    fn set_log_level(&self, _: LogLevel) {}
}

/// What the operating system reports about the process, for `INFO`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessFacts {
    /// Process id.
    pub id: u32,
    /// Path of the program; empty if unknown.
    pub executable: PathBuf,
    /// Resident memory in bytes; zero if unknown.
    pub resident_bytes: u64,
    /// Peak resident memory in bytes; zero if unknown.
    pub resident_bytes_max: u64,
    /// Memory of the machine, in bytes; zero if unknown.
    pub machine_bytes: u64,
    /// Processor time in user mode, in hundredths of a second; zero if unknown.
    pub user_ticks: u64,
    /// Processor time in kernel mode, in hundredths of a second; zero if unknown.
    pub system_ticks: u64,
    /// The part of both that the thread of the roles has used: in user mode, and in kernel mode.
    pub core_ticks: (u64, u64),
}

/// How a node describes itself in `INFO`, `HELLO`, `CONFIG GET` and `WARLOCK`.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Name of the cluster.
    pub cluster: String,
    /// Node id.
    pub node: u16,
    /// Version of `warlockd`.
    pub version: String,
    /// Data directory.
    pub data_dir: PathBuf,
    /// The settings file, if there is one.
    pub settings_file: Option<PathBuf>,
    /// 40 hexadecimal digits that differ from boot to boot.
    pub run_id: String,
    /// When the process started.
    pub started: Instant,
    /// The role that the node reports to clients.
    pub pose: Pose,
}

/// The role that a node reports to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pose {
    /// Its true role, master or replica. It accepts every command in either.
    Own,
    /// Always master.
    Master,
    /// Always master, and it refuses `CLUSTER` as a single Redis does.
    Standalone,
    /// A node of a Redis Cluster: a follower redirects clients to the master.
    Cluster,
}

impl Pose {
    /// Whether clients take all nodes for one server.
    pub(crate) const fn is_one_server(self) -> bool {
        matches!(self, Self::Master | Self::Standalone)
    }
}
