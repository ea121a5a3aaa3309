//! The table of all settings: the one place of names, defaults, ranges and explanations.

use std::fmt::Write as _;

use warlock_node::client::limits::REQUEST_LENGTH_MAX;

/// One setting.
#[derive(Debug)]
pub struct Key {
    /// The name as in `client.listen`; without a dot for keys outside of sections.
    pub path: &'static str,
    /// One line that says what it does.
    pub comment: &'static str,
    pub(super) kind: Kind,
    pub(super) standard: Standard,
}

/// What values a key takes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A whole number from the first to the second.
    Number(u64, u64),
    /// A fraction from zero to below this many thousandths.
    Ratio(u64),
    /// 1 to 64 letters, digits, `.`, `_` and `-`.
    Name,
    /// A path.
    Path,
    /// Any text, or none.
    Text,
    /// An IP address and port to listen on.
    Listen,
    /// `host:port` to connect to, or nothing.
    Advertise,
    /// The same, or the absolute path of a Unix socket.
    Server,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// Addresses by node id.
    Members,
}

/// What holds if nothing is said.
#[derive(Clone, Copy, Debug)]
pub(super) enum Standard {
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
pub(super) const DATA_MAX: u64 = 64 * 1024 * GIB;

/// Settings of earlier releases that have no effect any more. They are accepted with a warning.
pub const RETIRED: &[&str] = &["peer.protocol_max"];

const MEMBERS_EXAMPLE: &str = "\
1 = \"127.0.0.1:7379\"
2 = \"127.0.0.1:7380\"
3 = \"127.0.0.1:7381\"";

/// All settings, in the order of `config/warlock.toml`.
#[must_use]
pub const fn keys() -> &'static [Key] {
    DEFAULTS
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
            Kind::Ratio(_) => "FRACTION",
            Kind::Name => "NAME",
            Kind::Path => "DIR",
            Kind::Text => "TEXT",
            Kind::Listen => "IP:PORT",
            Kind::Advertise => "HOST:PORT",
            Kind::Server => "HOST:PORT|PATH",
            Kind::Choice(_) => "WORD",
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

/// The text of `config/warlock.toml`: every key with its default and one comment.
#[must_use]
pub fn sample() -> String {
    let mut text = String::from(
        "# Settings of one warlockd. Every key is shown with its default; node_id and\n\
         # cluster.initial_members have none and show an example.\n\
         # A flag (--client.listen VALUE) beats a variable (WARLOCK_CLIENT_LISTEN), and that\n\
         # beats this file. `warlockd check-config FILE` explains what is wrong with a file.\n\n",
    );
    let mut section = "";
    for key in DEFAULTS {
        if key.section() != section && !matches!(key.kind, Kind::Members) {
            section = key.section();
            let _ = write!(text, "\n[{section}]\n");
        }
        let (Standard::Default(value) | Standard::Required(value)) = key.standard;
        let _ = if matches!(key.kind, Kind::Members) {
            write!(text, "\n# {}\n[{}]\n{value}\n", key.comment, key.path)
        } else {
            write!(text, "# {}\n{} = {value}\n", key.comment, key.name())
        };
    }
    text
}

/// The environment variable of the setting with this path.
pub(super) fn variable_of(path: &str) -> String {
    format!("WARLOCK_{}", path.to_uppercase().replace('.', "_"))
}

const DEFAULTS: &[Key] = &[
    Key {
        path: "node_id",
        comment: "Id of this node, 1 to 65535; one that joins gets another if it was ever used.",
        kind: Kind::Number(1, NODE_ID_MAX),
        standard: Standard::Required("1"),
    },
    Key {
        path: "data_dir",
        comment: "Directory of this node's log and snapshots; nobody else may write there.",
        kind: Kind::Path,
        standard: Standard::Default("\"/var/lib/warlock\""),
    },
    Key {
        path: "cluster.name",
        comment: "Nodes of clusters with different names refuse each other.",
        kind: Kind::Name,
        standard: Standard::Default("\"warlock\""),
    },
    Key {
        path: "cluster.start",
        comment: "What an empty directory starts: members, bootstrap (alone) or join.",
        kind: Kind::Choice(&["members", "bootstrap", "join"]),
        standard: Standard::Default("\"members\""),
    },
    Key {
        path: "cluster.join",
        comment: "Address for peers of a member to join by; empty: warlock-admin join says it.",
        kind: Kind::Advertise,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "cluster.join_as",
        comment: "What a node that joins becomes: voter, or observer, which never votes.",
        kind: Kind::Choice(&["voter", "observer"]),
        standard: Standard::Default("\"voter\""),
    },
    Key {
        path: "cluster.upgrade",
        comment: "When an upgrade becomes final: auto, or manual (warlock-admin upgrade finish).",
        kind: Kind::Choice(&["auto", "manual"]),
        standard: Standard::Default("\"auto\""),
    },
    Key {
        path: "cluster.initial_members",
        comment: "Founders and their addresses for peers, alike on all; later edits are ignored.",
        kind: Kind::Members,
        standard: Standard::Required(MEMBERS_EXAMPLE),
    },
    Key {
        path: "client.listen",
        comment: "Where Redis clients connect. 0.0.0.0 and [::] listen on every interface.",
        kind: Kind::Listen,
        standard: Standard::Default("\"127.0.0.1:6379\""),
    },
    Key {
        path: "client.advertise",
        comment: "Address for clients that status and other nodes show; empty: as client.listen.",
        kind: Kind::Advertise,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "client.role",
        comment: "What clients hear: own; master, behind one address; cluster, with -MOVED.",
        kind: Kind::Choice(&["own", "master", "cluster"]),
        standard: Standard::Default("\"own\""),
    },
    Key {
        path: "client.connections_max",
        comment: "Most client connections at the same time, 1 to 1000000.",
        kind: Kind::Number(1, 1_000_000),
        standard: Standard::Default("10000"),
    },
    Key {
        path: "client.workers",
        comment: "I/O threads, 1 to 64; 0: half of the processors, 1 to 4.",
        kind: Kind::Number(0, 64),
        standard: Standard::Default("0"),
    },
    Key {
        path: "client.request_bytes_max",
        comment: "Longest request in bytes, 1024 to 134217728 (128 MiB).",
        kind: Kind::Number(KIB, REQUEST_LENGTH_MAX as u64),
        standard: Standard::Default("33554432"),
    },
    Key {
        path: "client.output_bytes_max",
        comment: "Most bytes of replies that wait for one connection; more closes it.",
        kind: Kind::Number(64 * KIB, 4 * GIB),
        standard: Standard::Default("268435456"),
    },
    Key {
        path: "client.memory_max",
        comment: "Most bytes of all connections, 64 MiB or more; 0: 1/8 of memory, up to 1 GiB.",
        kind: Kind::Number(0, 1024 * GIB),
        standard: Standard::Default("0"),
    },
    Key {
        path: "client.pipeline_max",
        comment: "Most unanswered commands of one connection; beyond it the node stops reading.",
        kind: Kind::Number(1, 1_000_000),
        standard: Standard::Default("10000"),
    },
    Key {
        path: "client.request_timeout_ms",
        comment: "Milliseconds until a command fails, 100 to 600000; less than clients wait.",
        kind: Kind::Number(100, 600_000),
        standard: Standard::Default("3000"),
    },
    Key {
        path: "client.idle_timeout_ms",
        comment: "Milliseconds until a connection that says nothing is closed; 0: never.",
        kind: Kind::Number(0, u32::MAX as u64),
        standard: Standard::Default("0"),
    },
    Key {
        path: "client.polling_us",
        comment: "Microseconds to busy-wait for a write, 0 to 2000; 0: less CPU, more latency.",
        kind: Kind::Number(0, 2000),
        standard: Standard::Default("2000"),
    },
    Key {
        path: "peer.listen",
        comment: "Where other nodes connect.",
        kind: Kind::Listen,
        standard: Standard::Default("\"127.0.0.1:7379\""),
    },
    Key {
        path: "peer.advertise",
        comment: "Address at which other nodes reach this one; empty: as in initial_members.",
        kind: Kind::Advertise,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "http.listen",
        comment: "Where /metrics, /healthz, /readyz and the status page are.",
        kind: Kind::Listen,
        standard: Standard::Default("\"127.0.0.1:9379\""),
    },
    Key {
        path: "consensus.lease_ms",
        comment: "Length of the master lease, the same on all nodes; about the time of a failover.",
        kind: Kind::Number(50, 60_000),
        standard: Standard::Default("500"),
    },
    Key {
        path: "consensus.heartbeat_ms",
        comment: "Milliseconds between heartbeats, at most a quarter of lease_ms.",
        kind: Kind::Number(5, 10_000),
        standard: Standard::Default("100"),
    },
    Key {
        path: "consensus.clock_error_max",
        comment: "Largest error of any node's clock rate, 0 to 0.199; the same on all nodes.",
        kind: Kind::Ratio(200),
        standard: Standard::Default("0.05"),
    },
    Key {
        path: "durability.mode",
        comment: "fsync, os or memory; below fsync, losing power loses the last writes.",
        kind: Kind::Choice(&["fsync", "os", "memory"]),
        standard: Standard::Default("\"fsync\""),
    },
    Key {
        path: "backend.kind",
        comment: "memory, ordered (keys by prefix), disk: nodes may differ; redis: all or none.",
        kind: Kind::Choice(&["memory", "ordered", "disk", "redis"]),
        standard: Standard::Default("\"memory\""),
    },
    Key {
        path: "backend.memory_max",
        comment: "Most bytes of data, the same on all nodes; 0: half the memory, or any on disk.",
        kind: Kind::Number(0, DATA_MAX),
        standard: Standard::Default("0"),
    },
    Key {
        path: "backend.cache_max",
        comment: "Bytes of memory for a node of the kind disk, however much data it has.",
        kind: Kind::Number(MIB, 1024 * GIB),
        standard: Standard::Default("536870912"),
    },
    Key {
        path: "backend.program",
        comment: "What a node of the kind redis starts as its side server, with any arguments.",
        kind: Kind::Text,
        standard: Standard::Default("\"redis-server\""),
    },
    Key {
        path: "backend.address",
        comment: "host:port or socket path of a side server that runs already; it is emptied.",
        kind: Kind::Server,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "backend.password_file",
        comment: "A file with the password of that server, if it wants one.",
        kind: Kind::Text,
        standard: Standard::Default("\"\""),
    },
    Key {
        path: "log.level",
        comment: "error, warn, info, debug or trace.",
        kind: Kind::Choice(&["error", "warn", "info", "debug", "trace"]),
        standard: Standard::Default("\"info\""),
    },
    Key {
        path: "log.format",
        comment: "text for people, or json: one object in a line. Both go to standard error.",
        kind: Kind::Choice(&["text", "json"]),
        standard: Standard::Default("\"text\""),
    },
    Key {
        path: "wal.segment_bytes",
        comment: "Size of one file of the write-ahead log, 1 MiB to 1 GiB.",
        kind: Kind::Number(MIB, GIB),
        standard: Standard::Default("67108864"),
    },
    Key {
        path: "wal.snapshot_after_bytes",
        comment: "Bytes of log after which a snapshot replaces it; at least segment_bytes.",
        kind: Kind::Number(MIB, 1024 * GIB),
        standard: Standard::Default("268435456"),
    },
];
