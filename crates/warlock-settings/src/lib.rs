//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The settings from a file, environment variables and flags, validated before anything starts.
//!
//! A flag overrides a variable, which overrides the file. Every key is declared once, in
//! [`keys()`]. Flags, variables, defaults, `config/warlock.toml`, `docs/reference/settings.md` and
//! the messages about invalid values are derived from that table.
//!
//! [`files`] reads what else a machine has, and [`start`] decides from both how its node starts.

mod address;
mod cgroup;
mod check;
pub mod files;
mod gateway;
mod given;
mod home;
mod keys;
mod layers;
mod machine;
mod number;
mod password;
mod problem;
pub mod redis;
mod security;
mod sites;
pub mod start;
mod suggestions;
mod text;
mod value;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use warlock_node::client::Pose;
use warlock_paxos::{NodeId, Span};

pub use warlock_node::client::LogLevel;

pub use self::suggestions::counterpart;
pub use address::{Listen, Resolver, look_up};
pub use gateway::{EtcdSettings, GatewaySettings, RegistrySettings};
pub use keys::{Key, keys};
pub use layers::Layers;
pub use machine::{memory, memory_of_group};
pub use password::Password;
pub use problem::{Place, Problem, Problems};
pub use security::{AuditSettings, CertificateFiles, SecuritySettings, TlsSettings};
pub use text::FILE_LENGTH_MAX;

use keys::{DATA_MAX, Kind};
use value::Values;

/// Bytes that clients may hold whatever the settings say: two of the usual largest requests.
const CLIENT_MEMORY_MIN: usize = 64 << 20;

/// Settings of one node. Made by [`Layers::settings`], which refuses what does not fit together.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Names this node in its cluster.
    pub node_id: NodeId,
    /// Holds the log and the snapshots of this node, and nothing else.
    pub data_dir: PathBuf,
    /// The cluster that the node belongs to.
    pub cluster: ClusterSettings,
    /// How clients are served.
    pub client: ClientSettings,
    /// How other nodes reach this one.
    pub peer: PeerSettings,
    /// Metrics, health and the status page.
    pub http: HttpSettings,
    /// The HTTP API.
    pub gateway: GatewaySettings,
    /// The etcd API.
    pub etcd: EtcdSettings,
    /// The domain registry.
    pub registry: RegistrySettings,
    /// How the cluster is protected.
    pub security: SecuritySettings,
    /// The certificates of this node, and whose it accepts.
    pub tls: TlsSettings,
    /// Where administrative acts are written.
    pub audit: AuditSettings,
    /// Spans of the protocol.
    pub consensus: ConsensusSettings,
    /// What a node has written before it says so.
    pub durability: Durability,
    /// Where the state machine keeps its data.
    pub backend: BackendSettings,
    /// What is logged, and how.
    pub log: LogSettings,
    /// Sizes of the write-ahead log.
    pub wal: WalSettings,
    /// Warnings from reading the settings, such as one for each Redis directive without effect.
    pub warnings: Vec<String>,
}

/// Section `[cluster]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSettings {
    /// Nodes of clusters with different names refuse each other.
    pub name: String,
    /// Address for peers, `host:port`, of every initial member; 1 to 7 of them with this node if it
    /// starts from them. Otherwise they only say where members may be, and there may be none.
    pub initial_members: BTreeMap<NodeId, String>,
    /// What a node with a new data directory starts.
    pub start: ClusterStart,
    /// The feature version rises only when an operator says so.
    pub is_upgrade_manual: bool,
    /// The replicated settings that are given, as `CONFIG GET` shows their names and values.
    pub presets: Vec<(&'static str, String)>,
    /// The file with a join token, or with the random bytes that all founders share.
    pub token_file: Option<PathBuf>,
    /// The file that may list the data directory of a waiting node among the founders.
    pub founders_file: Option<PathBuf>,
}

/// Keys `cluster.start`, `cluster.join` and `cluster.join_as`: what a new data directory starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterStart {
    /// The cluster of `cluster.initial_members`.
    Members,
    /// A cluster of this node alone.
    Bootstrap,
    /// A part of a cluster that exists.
    Join {
        /// A member's address for peers; without one the node waits for an operator to name it.
        address: Option<String>,
        /// Without a vote.
        observer: bool,
    },
}

/// Section `[client]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSettings {
    /// Where clients connect.
    pub listen: SocketAddr,
    /// Where else they do.
    pub listen_further: Vec<Listen>,
    /// The address for clients that other nodes and `status` show, `host:port`.
    pub advertise: String,
    /// Where clients on this machine may connect as well.
    pub unix_socket: Option<String>,
    /// The permissions of that socket.
    pub unix_socket_mode: u32,
    /// What clients are told that this node is.
    pub pose: Pose,
    /// Most client connections at the same time.
    pub connections_max: usize,
    /// I/O threads.
    pub workers: usize,
    /// Longest request in bytes as sent.
    pub request_bytes_max: usize,
    /// Most bytes of replies that wait for one connection; more closes it.
    pub output_bytes_max: usize,
    /// Most bytes that all connections hold together: requests that are not complete or wait, and
    /// replies. Each worker has an equal share; past it the largest connection is closed.
    pub memory_max: usize,
    /// Most commands of one connection that are read but not answered.
    pub pipeline_max: usize,
    /// After this long a command is answered with `-UNKNOWN` or `-CLUSTERDOWN`.
    pub request_timeout: Duration,
    /// A connection that says nothing for so long is closed.
    pub idle_timeout: Option<Duration>,
    /// For so long a worker polls for the answer to a lone write before it sleeps.
    pub polling: Duration,
}

impl ClientSettings {
    /// All addresses at which clients may connect.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        std::iter::once(self.listen).chain(self.listen_further.iter().map(|it| it.address))
    }
}

/// Section `[peer]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerSettings {
    /// Where other nodes connect.
    pub listen: SocketAddr,
    /// The address at which other nodes reach this one, `host:port`.
    pub advertise: String,
    /// `warlock-admin init` or `join` has set the node up, so its address follows the membership.
    pub is_enrolled: bool,
    /// An operator has confirmed `advertise`, and the membership does not have it yet.
    pub is_moving: bool,
}

/// Section `[http]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpSettings {
    /// Where `/metrics`, `/healthz`, `/readyz` and the status page are served.
    pub listen: SocketAddr,
}

/// Section `[consensus]`. Every node of a cluster must have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsensusSettings {
    /// Length of the master lease.
    pub lease: Span,
    /// Time between two heartbeats; at most a quarter of the lease.
    pub heartbeat: Span,
    /// Bound of the error of a node's clock rate, in thousandths.
    pub clock_error_per_mille: u64,
}

/// Key `durability.mode`: what a node has done with a record before it answers for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// It is on the disk (`fdatasync`).
    Fsync,
    /// The operating system has it: survives a crash of the process, not of the machine.
    Os,
    /// Nothing is asked of the disk, as for a directory that is in memory itself (tmpfs): survives
    /// no more than that directory does.
    Memory,
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fsync => "fsync",
            Self::Os => "os",
            Self::Memory => "memory",
        })
    }
}

/// Section `[backend]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackendSettings {
    /// What keeps the data.
    pub kind: BackendKind,
    /// Bytes that the data may take.
    pub memory_max: u64,
    /// Bytes of memory that a node of the kind `disk` takes, however much data it has.
    pub cache_max: u64,
    /// The command line of the backing Redis that a node of the kind `redis` starts.
    pub program: String,
    /// Where one runs already: `host:port`, or the path of a Unix socket.
    pub address: Option<String>,
    /// The file with its password.
    pub password_file: Option<PathBuf>,
    /// What peers and operators are told: the kind, and once it runs the modules of a backing
    /// Redis.
    pub name: &'static str,
}

impl BackendSettings {
    fn of(values: &Values) -> Self {
        let named = |kind: &BackendKind| kind.name() == values.text("backend.kind");
        let kind =
            [BackendKind::Ordered, BackendKind::Disk, BackendKind::Redis].into_iter().find(named);
        let kind = kind.unwrap_or(BackendKind::Memory);
        let standard =
            if kind == BackendKind::Disk { || DATA_MAX } else { machine::memory_for_data };
        let memory_max = given_or_else(values, "backend.memory_max", standard);
        let given = |path| Some(values.text(path).to_owned()).filter(|text| !text.is_empty());
        Self {
            kind,
            memory_max,
            cache_max: values.number("backend.cache_max"),
            program: values.text("backend.program").to_owned(),
            address: given("backend.address"),
            password_file: values.file("backend.password_file"),
            name: kind.name(),
        }
    }
}

/// Key `backend.kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackendKind {
    /// A sharded map in memory.
    Memory,
    /// The same, with an index of the keys in their order.
    Ordered,
    /// An engine in the data directory.
    Disk,
    /// A Redis or Valkey beside the node.
    Redis,
}

impl BackendKind {
    /// As the settings say it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Ordered => "ordered",
            Self::Disk => "disk",
            Self::Redis => "redis",
        }
    }
}

/// Section `[log]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// The least severe level that is logged.
    pub level: LogLevel,
    /// The form of a line.
    pub format: LogFormat,
}

/// Key `log.format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Lines for people.
    Text,
    /// One JSON object in a line.
    Json,
}

/// Section `[wal]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalSettings {
    /// Size of one file of the log in bytes.
    pub segment_bytes: u64,
    /// A snapshot is taken, and the log below it dropped, when the log is this many bytes longer
    /// than the last snapshot needs.
    pub snapshot_after_bytes: u64,
    /// For how long the state before a flush is kept.
    pub undo_time: Duration,
    /// The most bytes that are kept for that.
    pub undo_bytes_max: u64,
}

impl Settings {
    /// Takes settings out of checked values; every key has one.
    fn from_values(values: &Values, warnings: Vec<String>) -> Self {
        let peer_listen = values.socket("peer.listen");
        let node_id = NodeId::new(values.small("node_id"));
        let start = cluster_start(values);
        let members = match values.has("cluster.initial_members") {
            true => values.members("cluster.initial_members"),
            false => BTreeMap::new(),
        };
        // A node that joins may have the settings of an initial member, and be elsewhere.
        let own = members.get(&node_id).filter(|_| start == ClusterStart::Members).cloned();
        let mut settings = Self {
            node_id,
            data_dir: PathBuf::from(values.text("data_dir")),
            cluster: ClusterSettings {
                name: values.text("cluster.name").to_owned(),
                initial_members: members,
                start,
                is_upgrade_manual: values.text("cluster.upgrade") == "manual",
                presets: presets(values),
                token_file: values.file("cluster.token_file"),
                founders_file: values.file("cluster.founders_file"),
            },
            client: client_settings(values),
            peer: PeerSettings {
                listen: peer_listen,
                advertise: given_or(
                    values.text("peer.advertise"),
                    own.unwrap_or_else(|| peer_listen.to_string()),
                ),
                is_enrolled: false,
                is_moving: false,
            },
            http: HttpSettings { listen: values.socket("http.listen") },
            gateway: GatewaySettings::of(values),
            etcd: EtcdSettings::of(values),
            registry: RegistrySettings::of(values),
            security: SecuritySettings::of(values),
            tls: TlsSettings::of(values),
            audit: AuditSettings { file: values.file("audit.file") },
            consensus: ConsensusSettings {
                lease: Span::from_millis(values.number("consensus.lease_ms")),
                heartbeat: Span::from_millis(values.number("consensus.heartbeat_ms")),
                clock_error_per_mille: values.per_mille("consensus.clock_error_max"),
            },
            durability: match values.text("durability.mode") {
                "os" => Durability::Os,
                "memory" => Durability::Memory,
                _ => Durability::Fsync,
            },
            backend: BackendSettings::of(values),
            log: LogSettings {
                level: log_level(values.text("log.level")),
                format: match values.text("log.format") {
                    "json" => LogFormat::Json,
                    _ => LogFormat::Text,
                },
            },
            wal: WalSettings {
                segment_bytes: values.number("wal.segment_bytes"),
                snapshot_after_bytes: values.number("wal.snapshot_after_bytes"),
                undo_time: Duration::from_secs(values.number("wal.undo_seconds")),
                undo_bytes_max: values.number("wal.undo_bytes_max"),
            },
            warnings,
        };
        if settings.joins_on_request() {
            settings.advertise_peer_host();
        }
        settings
    }

    /// Whether the node joins a cluster that the settings do not name, as after `init` and `join`.
    #[must_use]
    pub const fn joins_on_request(&self) -> bool {
        matches!(self.cluster.start, ClusterStart::Join { address: None, .. })
    }

    /// Advertises the ports that listen on every interface with the host of `peer.advertise`.
    fn advertise_peer_host(&mut self) {
        let host = host_of(&self.peer.advertise);
        let at = |it: SocketAddr| it.ip().is_unspecified().then(|| format!("{host}:{}", it.port()));
        if let Some(address) = self.client.advertise.parse().ok().and_then(at) {
            self.client.advertise = address;
        }
        self.etcd.advertise = self.etcd.advertise.take().or(self.etcd.listen.and_then(at));
    }

    /// Replaces `peer.advertise`, and its host in the other advertised addresses that have it.
    pub fn move_to(&mut self, address: &str) {
        let before = std::mem::replace(&mut self.peer.advertise, address.to_owned());
        for other in [&mut self.client.advertise].into_iter().chain(&mut self.etcd.advertise) {
            if host_of(other) == host_of(&before) {
                other.replace_range(..host_of(&before).len(), host_of(address));
            }
        }
    }

    /// Addresses at which there may be other nodes of the cluster.
    pub fn other_addresses(&self) -> BTreeSet<&str> {
        let listed = self.cluster.initial_members.iter();
        let listed = listed.filter(|(node, _)| **node != self.node_id).map(|(_, it)| it.as_str());
        let joined = match &self.cluster.start {
            ClusterStart::Join { address, .. } => address.as_deref(),
            ClusterStart::Members | ClusterStart::Bootstrap => None,
        };
        listed.chain(joined).filter(|address| *address != self.peer.advertise).collect()
    }

    /// The hosts of `client.advertise` and `peer.advertise`.
    pub fn advertised_hosts(&self) -> [String; 2] {
        [&self.client.advertise, &self.peer.advertise]
            .map(|address| host_of(address).trim_matches(['[', ']']).to_owned())
    }

    /// How many nodes may fail while the others go on.
    #[must_use]
    pub fn failures_survived(&self) -> usize {
        self.cluster.initial_members.len().saturating_sub(1) / 2
    }

    /// What is allowed but probably not meant, in one sentence each.
    #[must_use]
    pub fn doubts(&self) -> Vec<String> {
        check::doubts(self)
    }
}

fn client_settings(values: &Values) -> ClientSettings {
    let listen = values.socket("client.listen");
    let memory = Some(values.size("client.memory_max")).filter(|given| *given != 0);
    let workers = given_or_else(values, "client.workers", || machine::workers(memory));
    let memory_max =
        memory.unwrap_or_else(|| machine::memory_for_clients(workers)).max(CLIENT_MEMORY_MIN);
    let for_request = || machine::memory_for_request(memory_max / workers);
    ClientSettings {
        listen,
        listen_further: values.listen("client.listen")[1..].to_vec(),
        advertise: given_or(values.text("client.advertise"), listen.to_string()),
        unix_socket: Some(values.text("client.unix_socket").to_owned()).filter(|it| !it.is_empty()),
        unix_socket_mode: u32::from_str_radix(values.text("client.unix_socket_mode"), 8)
            .expect("a mode is kept in octal"),
        pose: match values.text("client.role") {
            "master" => Pose::Master,
            "standalone" => Pose::Standalone,
            "cluster" => Pose::Cluster,
            _ => Pose::Own,
        },
        connections_max: values.size("client.connections_max"),
        workers,
        request_bytes_max: given_or_else(values, "client.request_bytes_max", for_request).max(1024),
        output_bytes_max: values.size("client.output_bytes_max"),
        memory_max,
        pipeline_max: values.size("client.pipeline_max"),
        request_timeout: Duration::from_millis(values.number("client.request_timeout_ms")),
        idle_timeout: match values.number("client.idle_timeout_ms") {
            0 => None,
            milliseconds => Some(Duration::from_millis(milliseconds)),
        },
        polling: Duration::from_micros(values.number("client.polling_us")),
    }
}

fn presets(values: &Values) -> Vec<(&'static str, String)> {
    let preset = |key: &Key| {
        let Kind::Preset(name) = key.kind else { return None };
        Some((name, values.text(key.path).to_owned())).filter(|(_, value)| !value.is_empty())
    };
    keys().iter().filter_map(preset).collect()
}

fn cluster_start(values: &Values) -> ClusterStart {
    match values.text("cluster.start") {
        "bootstrap" => ClusterStart::Bootstrap,
        "join" => ClusterStart::Join {
            address: Some(values.text("cluster.join").to_owned()).filter(|text| !text.is_empty()),
            observer: values.text("cluster.join_as") == "observer",
        },
        _ => ClusterStart::Members,
    }
}

/// The host of `host:port`, with the brackets of an IPv6 address.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn given_or(given: &str, otherwise: String) -> String {
    if given.is_empty() { otherwise } else { given.to_owned() }
}

/// Zero asks for the share of the machine that pays off.
fn given_or_else<T: TryFrom<u64>>(
    values: &Values,
    path: &'static str,
    share: impl FnOnce() -> T,
) -> T {
    let given = Some(values.number(path)).filter(|given| *given != 0);
    given.and_then(|given| T::try_from(given).ok()).unwrap_or_else(share)
}

fn log_level(name: &str) -> LogLevel {
    match name {
        "error" => LogLevel::Error,
        "warn" => LogLevel::Warn,
        "debug" => LogLevel::Debug,
        "trace" => LogLevel::Trace,
        _ => LogLevel::Info,
    }
}

#[cfg(test)]
mod tests;
