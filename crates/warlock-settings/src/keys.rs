//! The table of all settings, with their names, defaults, ranges and descriptions.

use warlock_node::client::limits::REQUEST_LENGTH_MAX;

use super::address::Service::{self, Clients, Etcd, Gateway, Http, Peers};
use super::number::TimeUnit::{self, Microseconds, Milliseconds, Seconds};

/// One setting.
#[derive(Debug)]
pub struct Key {
    /// The name as in `client.listen`; without a dot for keys outside of sections.
    pub path: &'static str,
    /// One line that says what it does.
    pub comment: &'static str,
    pub(crate) kind: Kind,
    pub(crate) standard: Standard,
}

/// What values a key takes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    /// A whole number from the first to the second.
    Number(u64, u64),
    /// The same in bytes, or with a unit.
    Size(u64, u64),
    /// The same in this unit of time, or with another.
    Time(u64, u64, TimeUnit),
    /// A fraction from zero to below this many thousandths.
    Ratio(u64),
    /// 1 to 64 letters, digits, `.`, `_` and `-`.
    Name,
    /// A path.
    Path,
    /// The path of a file, or nothing.
    File,
    /// The permissions of a file, in octal.
    Mode,
    /// Host names and IP addresses.
    Hosts,
    /// The names in a `Host` header, or `*`.
    Sites,
    /// The origins of web pages, or `*`.
    Origins,
    /// True or false.
    Switch,
    /// Any text, or none.
    Text,
    /// A password or its hash, or nothing. It is never shown.
    Password,
    /// Where to listen: one address, for clients several, and for the gateway perhaps none.
    Listen(Service),
    /// `host:port` to connect to, or nothing.
    Advertise(Service),
    /// The same, or the absolute path of a Unix socket.
    Server,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// The first value of the replicated setting with this name in `CONFIG SET`, or nothing.
    Preset(&'static str),
    /// Addresses by node id.
    Members,
}

/// The value of a key that is not given.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Standard {
    /// This value, in TOML.
    Default(&'static str),
    /// Nothing: the key must be given, for example as this TOML.
    Required(&'static str),
}

const NODE_ID_MAX: u64 = 65_535;
const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const GIB: u64 = 1024 * MIB;

/// The highest limit of the data, in bytes.
pub(crate) const DATA_MAX: u64 = warlock_store::Settings::MEMORY_UNLIMITED;

const MEMBERS_EXAMPLE: &str = "\
1 = \"127.0.0.1:7379\"
2 = \"127.0.0.1:7380\"
3 = \"127.0.0.1:7381\"";

/// All settings, in the order of `config/warlock.toml`.
#[must_use]
pub const fn keys() -> &'static [Key] {
    DEFAULTS
}

/// The setting with this path.
pub(crate) fn key_of(path: &str) -> Option<&'static Key> {
    keys().iter().find(|key| key.path == path)
}

impl Key {
    /// The flag without its dashes: the path itself.
    #[must_use]
    pub const fn flag(&self) -> &'static str {
        self.path
    }

    /// The environment variable.
    #[must_use]
    pub fn variable(&self) -> String {
        variable_of(self.path)
    }

    /// What the value of the flag stands for.
    #[must_use]
    pub const fn value_name(&self) -> &'static str {
        match self.kind {
            Kind::Number(..) => "NUMBER",
            Kind::Size(..) => "SIZE",
            Kind::Time(..) => "TIME",
            Kind::Ratio(_) => "FRACTION",
            Kind::Name => "NAME",
            Kind::Path => "DIR",
            Kind::File => "FILE",
            Kind::Mode => "OCTAL",
            Kind::Hosts | Kind::Sites => "HOST,...",
            Kind::Origins => "URL,...",
            Kind::Switch => "BOOL",
            Kind::Text => "TEXT",
            Kind::Password => "PASSWORD",
            Kind::Listen(Clients) => "HOST:PORT,...",
            Kind::Listen(Peers | Http | Gateway | Etcd) | Kind::Advertise(_) => "HOST:PORT",
            Kind::Server => "HOST:PORT|PATH",
            Kind::Choice(_) | Kind::Preset(_) => "WORD",
            Kind::Members => "ID=HOST:PORT,...",
        }
    }

    /// The section; empty for keys outside of sections.
    #[must_use]
    pub fn section(&self) -> &'static str {
        self.path.rsplit_once('.').map_or("", |(section, _)| section)
    }

    /// The name within the section.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.path.rsplit_once('.').map_or(self.path, |(_, name)| name)
    }

    /// The explanation with allowed words and the default, for `--help`.
    #[must_use]
    pub fn help(&self) -> String {
        match self.standard {
            Standard::Default("\"\"") => self.comment.to_owned(),
            Standard::Default(value) => {
                format!("{} [default: {}]", self.comment, value.trim_matches('"'))
            }
            Standard::Required(_) => format!("{} [required with --config]", self.comment),
        }
    }
}

/// The environment variable of the setting with this path.
pub(crate) fn variable_of(path: &str) -> String {
    format!("WARLOCK_{}", path.to_uppercase().replace('.', "_"))
}

const DEFAULTS: &[Key] = &[
    Key {
        path: "node_id",
        comment: "Id of this node, 1 to 65535. A joining node gets another id if this one was ever \
                  used.",
        kind: Kind::Number(1, NODE_ID_MAX),
        standard: Standard::Required("1"),
    },
    Key {
        path: "data_dir",
        comment: "Directory for this node's log and snapshots. Nothing else may write there.",
        kind: Kind::Path,
        standard: Standard::Default("\"/var/lib/warlock\""),
    },
    Key {
        path: "cluster.name",
        comment: "Name of the cluster. Nodes with different names refuse each other.",
        kind: Kind::Name,
        standard: Standard::Default("\"warlock\""),
    },
    Key {
        path: "cluster.start",
        comment: "How an empty directory starts: members (initial_members), bootstrap (alone) or \
                  join.",
        kind: Kind::Choice(&["members", "bootstrap", "join"]),
        standard: Standard::Default("\"members\""),
    },
    Key {
        path: "cluster.join",
        comment: "Peer address of a member to join. If empty, the node waits for `warlock-admin \
                  join`.",
        kind: Kind::Advertise(Peers),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "cluster.join_as",
        comment: "Role of a joining node: voter, or observer, which never votes.",
        kind: Kind::Choice(&["voter", "observer"]),
        standard: Standard::Default("\"voter\""),
    },
    Key {
        path: "cluster.upgrade",
        comment: "When an upgrade becomes final: auto, or manual (`warlock-admin upgrade finish`).",
        kind: Kind::Choice(&["auto", "manual"]),
        standard: Standard::Default("\"auto\""),
    },
    Key {
        path: "cluster.eviction",
        comment: "The maxmemory-policy of the cluster. An edit here acts like CONFIG SET.",
        kind: Kind::Preset("maxmemory-policy"),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "cluster.keyspace_events",
        comment: "The notify-keyspace-events of the cluster. An edit here acts like CONFIG SET.",
        kind: Kind::Preset("notify-keyspace-events"),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "cluster.token_file",
        comment: "File with a join token, or with 32 random bytes that all founders share.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "cluster.founders_file",
        comment: "A node that waits to join founds a cluster once this file lists its directory.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "cluster.initial_members",
        comment: "Peer addresses of a new cluster, the same on all nodes. Later edits change no \
                  membership.",
        kind: Kind::Members,
        standard: Standard::Required(MEMBERS_EXAMPLE),
    },
    Key {
        path: "client.listen",
        comment: "Addresses for Redis clients. 0.0.0.0 and [::] listen on every interface.",
        kind: Kind::Listen(Clients),
        standard: Standard::Default("\"127.0.0.1:6379\""),
    },
    Key {
        path: "client.advertise",
        comment: "Client address that status and other nodes report. Empty means client.listen.",
        kind: Kind::Advertise(Clients),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "client.unix_socket",
        comment: "Path of a Unix socket for clients on this machine, besides client.listen.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "client.unix_socket_mode",
        comment: "Permissions of that socket in octal. 770 also admits the group of the node's \
                  user.",
        kind: Kind::Mode,
        standard: Standard::Default("\"700\""),
    },
    Key {
        path: "client.role",
        comment: "Role for clients: own, standalone (behind one address), master (also \
                  with CLUSTER) or cluster.",
        kind: Kind::Choice(&["own", "standalone", "master", "cluster"]),
        standard: Standard::Default("\"own\""),
    },
    Key {
        path: "client.connections_max",
        comment: "Maximum number of client connections, 1 to 1000000.",
        kind: Kind::Number(1, 1_000_000),
        standard: Standard::Default("10000"),
    },
    Key {
        path: "client.workers",
        comment: "Number of I/O threads, 1 to 64. 0 means up to 16, by CPUs, memory and open \
                  files.",
        kind: Kind::Number(0, 64),
        standard: Standard::Default("0"),
    },
    Key {
        path: "client.request_bytes_max",
        comment: "Maximum bytes of a request or transaction, at least 1024. 0 means 32 to \
                  128 MiB, by memory.",
        kind: Kind::Size(0, REQUEST_LENGTH_MAX as u64),
        standard: Standard::Default("0"),
    },
    Key {
        path: "client.output_bytes_max",
        comment: "Maximum bytes of unsent replies for one connection. Beyond it, the connection is \
                  closed.",
        kind: Kind::Size(64 * KIB, 4 * GIB),
        standard: Standard::Default("268435456"),
    },
    Key {
        path: "client.memory_max",
        comment: "Maximum bytes for all connections, at least 64 MiB. 0 means up to 1/8 of memory.",
        kind: Kind::Size(0, 1024 * GIB),
        standard: Standard::Default("0"),
    },
    Key {
        path: "client.pipeline_max",
        comment: "Maximum unanswered commands of one connection. Beyond it, the node stops \
                  reading.",
        kind: Kind::Number(1, 1_000_000),
        standard: Standard::Default("10000"),
    },
    Key {
        path: "client.request_timeout_ms",
        comment: "Milliseconds until a command fails, 100 to 600000. Keep it below the clients' \
                  timeout.",
        kind: Kind::Time(100, 600_000, Milliseconds),
        standard: Standard::Default("3000"),
    },
    Key {
        path: "client.idle_timeout_ms",
        comment: "Milliseconds until an idle connection is closed. 0 means never.",
        kind: Kind::Time(0, u32::MAX as u64, Milliseconds),
        standard: Standard::Default("0"),
    },
    Key {
        path: "client.polling_us",
        comment: "Microseconds to busy-wait for a reply, 0 to 2000. 0 saves CPU time and adds \
                  latency.",
        kind: Kind::Time(0, 2000, Microseconds),
        standard: Standard::Default("2000"),
    },
    Key {
        path: "peer.listen",
        comment: "Address for connections from other nodes.",
        kind: Kind::Listen(Peers),
        standard: Standard::Default("\"127.0.0.1:7379\""),
    },
    Key {
        path: "peer.advertise",
        comment: "Address at which other nodes reach this one. Empty means initial_members, or \
                  peer.listen.",
        kind: Kind::Advertise(Peers),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "http.listen",
        comment: "Address for /metrics, /healthz, /readyz and the status page.",
        kind: Kind::Listen(Http),
        standard: Standard::Default("\"127.0.0.1:9379\""),
    },
    Key {
        path: "gateway.listen",
        comment: "Address of the HTTP API, such as 127.0.0.1:8379. Empty means off.",
        kind: Kind::Listen(Gateway),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "gateway.hosts",
        comment: "Host names under which the API answers, besides localhost and the advertised \
                  names.",
        kind: Kind::Sites,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "gateway.origins",
        comment: "Origins of the web pages that may call the API, such as https://app.example.com.",
        kind: Kind::Origins,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "gateway.announce",
        comment: "Whether the node announces itself and the apps on the local network, by mDNS.",
        kind: Kind::Switch,
        standard: Standard::Default("false"),
    },
    Key {
        path: "gateway.app",
        comment: "The app that gateway.port_of_app serves.",
        kind: Kind::Text,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "gateway.port_of_app",
        comment: "A further port, at which devices open that app by an IP address. 0 means none.",
        kind: Kind::Number(0, 65_535),
        standard: Standard::Default("0"),
    },
    Key {
        path: "gateway.rooms_max",
        comment: "Rooms in which this node votes at a time, 0 to 64. Each takes up to 128 MiB.",
        kind: Kind::Number(0, 64),
        standard: Standard::Default("0"),
    },
    Key {
        path: "gateway.yjs_gc",
        comment: "Whether Yjs documents drop deleted content. Snapshots of Yjs need false.",
        kind: Kind::Switch,
        standard: Standard::Default("true"),
    },
    Key {
        path: "etcd.listen",
        comment: "Address of the etcd API, such as 127.0.0.1:2379. Empty means off.",
        kind: Kind::Listen(Etcd),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "etcd.advertise",
        comment: "Address of this node in the member list of etcd. Empty means etcd.listen.",
        kind: Kind::Advertise(Etcd),
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "etcd.request_max",
        comment: "Maximum size of an etcd request in bytes, like --max-request-bytes of etcd.",
        kind: Kind::Size(KIB, 16 * KIB * KIB),
        standard: Standard::Default("1572864"),
    },
    Key {
        path: "etcd.threads",
        comment: "Number of threads for etcd clients, 1 to 64. 0 means half of the CPUs, up to 8.",
        kind: Kind::Number(0, 64),
        standard: Standard::Default("0"),
    },
    Key {
        path: "etcd.version",
        comment: "Version of etcd that this node reports. It changes no behaviour.",
        kind: Kind::Text,
        standard: Standard::Default("\"3.5.30\""),
    },
    Key {
        path: "registry.enabled",
        comment: "Whether the gateway serves the domain registry.",
        kind: Kind::Switch,
        standard: Standard::Default("false"),
    },
    Key {
        path: "registry.expires_max",
        comment: "Longest expiry of a registration in seconds. A longer one is lowered to it.",
        kind: Kind::Time(1, 365 * 24 * 3600, Seconds),
        standard: Standard::Default("3600"),
    },
    Key {
        path: "security.protected",
        comment: "on: other machines need a login, and their nodes a join token.",
        kind: Kind::Choice(&["on", "off"]),
        standard: Standard::Default("\"on\""),
    },
    Key {
        path: "security.password",
        comment: "Password of the user default, or sha256: and its hash.",
        kind: Kind::Password,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "security.users_file",
        comment: "Redis ACL file with users. Edited lines take effect at a start or reload.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "tls.cert_file",
        comment: "PEM file with this node's certificate chain. Empty means one from the built-in \
                  CA.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "tls.key_file",
        comment: "PEM file with the private key of tls.cert_file, without a passphrase.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "tls.names",
        comment: "Further host names and IP addresses for the built-in certificate, separated by \
                  commas.",
        kind: Kind::Hosts,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "tls.ca_file",
        comment: "PEM file with the CAs that sign client certificates, besides the built-in CA.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "tls.etcd_ca_file",
        comment: "PEM file with CAs whose certificates all log in as tls.etcd_ca_user on the etcd \
                  port.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "tls.etcd_ca_user",
        comment: "The user of the certificates of tls.etcd_ca_file.",
        kind: Kind::Text,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "tls.peer_ca_file",
        comment: "PEM file with the CAs that sign the nodes' certificates. If set, peers must \
                  show one.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "audit.file",
        comment: "File to which the node appends each administrative act as a line of JSON.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "consensus.lease_ms",
        comment: "Master lease in milliseconds, unless the cluster stores one. A failover takes \
                  about this long.",
        kind: Kind::Time(50, 60_000, Milliseconds),
        standard: Standard::Default("500"),
    },
    Key {
        path: "consensus.heartbeat_ms",
        comment: "Milliseconds between heartbeats, at most a quarter of lease_ms.",
        kind: Kind::Time(5, 10_000, Milliseconds),
        standard: Standard::Default("100"),
    },
    Key {
        path: "consensus.clock_error_max",
        comment: "Maximum error of any node's clock rate, 0 to 0.199. The same on all nodes.",
        kind: Kind::Ratio(200),
        standard: Standard::Default("0.05"),
    },
    Key {
        path: "durability.mode",
        comment: "fsync, os or memory. With os or memory, a power loss loses the last writes.",
        kind: Kind::Choice(&["fsync", "os", "memory"]),
        standard: Standard::Default("\"fsync\""),
    },
    Key {
        path: "backend.kind",
        comment: "memory, ordered (prefix scans) or disk, which can be mixed; or redis on all \
                  nodes.",
        kind: Kind::Choice(&["memory", "ordered", "disk", "redis"]),
        standard: Standard::Default("\"memory\""),
    },
    Key {
        path: "backend.memory_max",
        comment: "Maximum bytes of data, the same on all nodes. 0 means half of memory, or no \
                  limit on disk.",
        kind: Kind::Size(0, DATA_MAX),
        standard: Standard::Default("0"),
    },
    Key {
        path: "backend.cache_max",
        comment: "Bytes of memory that the disk backend uses, however much data it has.",
        kind: Kind::Size(MIB, 1024 * GIB),
        standard: Standard::Default("536870912"),
    },
    Key {
        path: "backend.program",
        comment: "Command that the redis backend runs to start its backing Redis, with any \
                  arguments.",
        kind: Kind::Text,
        standard: Standard::Default("\"redis-server\""),
    },
    Key {
        path: "backend.address",
        comment: "Address or socket path of a running Redis to use instead. The node empties it.",
        kind: Kind::Server,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "backend.password_file",
        comment: "File with the password of the Redis at backend.address.",
        kind: Kind::File,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "log.level",
        comment: "Least severe level to log: error, warn, info, debug or trace.",
        kind: Kind::Choice(&["error", "warn", "info", "debug", "trace"]),
        standard: Standard::Default("\"info\""),
    },
    Key {
        path: "log.format",
        comment: "Format of the log on standard error: text, or json with one object per line.",
        kind: Kind::Choice(&["text", "json"]),
        standard: Standard::Default("\"text\""),
    },
    Key {
        path: "wal.segment_bytes",
        comment: "Size of one file of the write-ahead log, 1 MiB to 1 GiB.",
        kind: Kind::Size(MIB, GIB),
        standard: Standard::Default("67108864"),
    },
    Key {
        path: "wal.snapshot_after_bytes",
        comment: "Bytes of log after which a snapshot replaces it. At least segment_bytes.",
        kind: Kind::Size(MIB, 1024 * GIB),
        standard: Standard::Default("268435456"),
    },
    Key {
        path: "wal.undo_seconds",
        comment: "Seconds for which a FLUSHALL or FLUSHDB can be undone. 0 keeps no files for it.",
        kind: Kind::Time(0, 365 * 24 * 3600, Seconds),
        standard: Standard::Default("86400"),
    },
    Key {
        path: "wal.undo_bytes_max",
        comment: "Most bytes kept to undo flushes. They never take over half of the free space.",
        kind: Kind::Size(MIB, 1024 * 1024 * GIB),
        standard: Standard::Default("68719476736"),
    },
];
