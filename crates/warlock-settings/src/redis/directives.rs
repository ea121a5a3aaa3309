//! What each parameter of Redis and Valkey means for a node.

use warlock_node::client::has_no_effect;
use warlock_resp::units::{parse_count, parse_size};

use crate::given::bare;
use crate::keys::{Kind, key_of};
use crate::value::switch;

/// The databases of every cluster.
const DATABASES: u64 = 16;

/// What a directive with a certain value means.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// This value of this setting.
    Setting(&'static str, String),
    /// The maximum of this setting, which is less than it asks for.
    Lowered(&'static str, u64),
    /// It asks for what a node does anyway.
    Holds,
    /// It has no effect, for this reason, and little depends on it.
    Ignored(&'static str),
    /// A node cannot do what it asks for. This is the cause and the remedy.
    Refused(&'static str),
}

/// The directives that have a setting.
const SETTINGS: &[(&str, &str)] = &[
    ("aclfile", "security.users_file"),
    ("appendfsync", "durability.mode"),
    ("bind", "client.listen"),
    ("dir", "data_dir"),
    ("io-threads", "client.workers"),
    ("log-format", "log.format"),
    ("loglevel", "log.level"),
    ("maxclients", "client.connections_max"),
    ("maxmemory", "backend.memory_max"),
    ("maxmemory-clients", "client.memory_max"),
    ("maxmemory-policy", "cluster.eviction"),
    ("notify-keyspace-events", "cluster.keyspace_events"),
    ("port", "client.listen"),
    ("protected-mode", "security.protected"),
    ("proto-max-bulk-len", "client.request_bytes_max"),
    ("requirepass", "security.password"),
    ("timeout", "client.idle_timeout_ms"),
    ("tls-ca-cert-file", "tls.ca_file"),
    ("tls-cert-file", "tls.cert_file"),
    ("tls-key-file", "tls.key_file"),
    ("unixsocket", "client.unix_socket"),
    ("unixsocketperm", "client.unix_socket_mode"),
];

/// The names of directives, and the cause and remedy. `no` and an empty value are not refused.
const REFUSED: &[(&str, &str)] = &[
    (
        "daemonize",
        "a node stays in the foreground. Run it under systemd or in a container, or append &",
    ),
    (
        "replicaof slaveof",
        "nodes elect their master. Add a node with --join and the peer address of a member, or \
         copy the data of a Redis with `warlock-admin import`",
    ),
    ("sentinel", NO_SENTINEL),
    (
        "cluster-enabled",
        "every node has all keys. For cluster clients, set client.role = \"cluster\"",
    ),
    (
        "rename-command",
        "commands keep their names. Take a command from a user with ACL SETUSER NAME -COMMAND",
    ),
    ("user", "put the rules of users into a file, and name it in security.users_file"),
    (
        "loadmodule",
        "modules run in a backing Redis. Set backend.kind = \"redis\", and add --loadmodule to \
         backend.program",
    ),
    ("include", "convert the file with `warlockd check-config FILE`, and pass that to --config"),
    (
        "tls-port",
        "the client port serves both plain and TLS connections. To refuse plain ones, run \
         CONFIG SET tls-clients required",
    ),
    ("tls-auth-clients", CLIENT_CERTIFICATES),
    (
        "tls-replication tls-cluster",
        "to require TLS between nodes, run CONFIG SET tls-peers required",
    ),
    ("tls-ca-cert-dir", "put the certificates into one file, and name it in tls.ca_file"),
    ("tls-key-file-pass", "remove the passphrase from the key, with `openssl pkey`"),
    (
        "tls-protocols tls-ciphers tls-ciphersuites tls-groups",
        "a node takes TLS 1.2 and 1.3, with a fixed set of ciphers that have forward secrecy",
    ),
    ("tls-expected-peer-name", "name a CA that signs only the nodes in tls.peer_ca_file"),
    ("unixsocketgroup", "the socket gets the group of the node. Run the node with that group"),
    ("preload-file", "start the node, and load the file with `warlock-admin import`"),
];

pub(super) const CLIENT_CERTIFICATES: &str = "a client certificate is a way to log in, and not a \
    condition. Require a login, and run CONFIG SET tls-auth-clients-user CN";

pub(super) const NO_SENTINEL: &str = "Warlock needs no Sentinel: nodes elect their master, and \
    answer Sentinel clients themselves. Give those the client addresses of the nodes";

const LOGS_WRITES: &str = "a node logs every write and takes its own snapshots; durability.mode \
                           says when the log is synced";

/// The names of directives without effect, and the reason. `CONFIG` knows further ones.
const IGNORED: &[(&str, &str)] = &[
    (
        "appendonly save dbfilename appendfilename appenddirname aof-timestamp-enabled \
         aof-load-corrupt-tail-max-size rdb-del-sync-files rdb-version-check shutdown-timeout \
         shutdown-on-sigint shutdown-on-sigterm aof-disable-auto-gc aof-integrity-check \
         aof-offload-write-timeout aof-replication-offset bio-aof-offload-enabled backupdirname \
         backup-sealed-ttl forkless-infrastructure-enabled forkless-policy",
        LOGS_WRITES,
    ),
    (
        "logfile syslog-enabled syslog-ident syslog-facility log-timestamp-format \
         hide-user-data-from-log crash-log-enabled crash-memcheck-enabled ignore-warnings",
        "a node logs to standard error",
    ),
    (
        "pidfile supervised proc-title-template oom-score-adj oom-score-adj-values \
         server-cpulist bio-cpulist aof-rewrite-cpulist bgsave-cpulist socket-mark-id",
        "the service manager looks after the process",
    ),
    (
        "slowlog-log-slower-than slowlog-max-len acllog-max-len",
        "CONFIG SET changes it on a running node",
    ),
    (
        "maxmemory-samples maxmemory-lock-bytes lfu-log-factor lfu-decay-time \
         tls-auth-clients-user",
        "CONFIG SET changes it for the whole cluster",
    ),
    (
        "masterauth masteruser primaryauth primaryuser min-replicas-to-write min-replicas-max-lag \
         min-slaves-to-write min-slaves-max-lag replica-priority slave-priority replica-read-only \
         slave-read-only replica-serve-stale-data slave-serve-stale-data replica-announced \
         replica-ignore-maxmemory slave-ignore-maxmemory replica-ignore-disk-write-errors \
         replica-full-sync-buffer-limit propagation-error-behavior repl-mptcp bind-source-addr \
         dual-channel-replication-enabled repl-compression repl-compression-max-latency \
         repl-rdb-channel repl-throttling-enabled",
        "nodes replicate by consensus: a majority has every write, and every node takes writes",
    ),
    (
        "replica-announce-ip replica-announce-port slave-announce-ip slave-announce-port \
         cluster-announce-ip cluster-announce-port cluster-announce-hostname \
         cluster-announce-tls-port cluster-announce-bus-port cluster-announce-human-nodename \
         cluster-announce-client-ipv4 cluster-announce-client-ipv6 cluster-announce-client-port \
         cluster-announce-client-tls-port",
        "set client.advertise and peer.advertise to the addresses that others reach",
    ),
    (
        "cluster-config-file cluster-node-timeout cluster-port cluster-require-full-coverage \
         cluster-allow-reads-when-down cluster-allow-pubsubshard-when-down \
         cluster-allow-replica-migration cluster-migration-barrier cluster-link-sendbuf-limit \
         cluster-preferred-endpoint-type cluster-replica-no-failover cluster-slave-no-failover \
         cluster-replica-validity-factor cluster-slave-validity-factor cluster-databases \
         cluster-blacklist-ttl cluster-manual-failover-timeout cluster-slot-stats-enabled \
         cluster-config-save-behavior cluster-compatibility-sample-ratio \
         cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-log-max-len \
         cluster-slot-migration-write-pause-timeout slot-migration-max-failover-repl-bytes \
         cluster-bus-port-protected-mode cluster-message-gossip-perc cluster-ping-interval \
         cluster-replica-priority cluster-slot-migration-max-archived-tasks \
         cluster-slot-migration-sync-buffer-drain-timeout",
        "every node has all keys, so there are no hash slots to manage",
    ),
    (
        "client-output-buffer-limit client-query-buffer-limit",
        "client.output_bytes_max and client.request_bytes_max limit all connections alike",
    ),
    (
        "tls-prefer-server-ciphers tls-dh-params-file tls-groups-mode tls-alt-cert-file \
         tls-alt-key-file tls-alt-key-file-pass \
         tls-session-caching tls-session-cache-size tls-session-cache-timeout \
         tls-client-cert-file tls-client-key-file tls-client-key-file-pass \
         tls-auto-reload-interval",
        "TLS has no options besides the certificates",
    ),
    ("acl-pubsub-default", "a new user gets channels only by a rule, such as allchannels"),
    (
        "enable-debug-command enable-module-command enable-protected-configs \
         latency-monitor-threshold latency-tracking latency-tracking-info-percentiles \
         sanitize-dump-payload tracking-table-max-keys locale-collate availability-zone \
         extended-redis-compatibility import-mode hash-seed key-memory-histograms mptcp \
         commandlog-execution-slower-than commandlog-slow-execution-max-len \
         commandlog-request-larger-than commandlog-large-request-max-len \
         commandlog-reply-larger-than commandlog-large-reply-max-len slowlog-entry-max-argc \
         slowlog-entry-max-string-len stream-idmp-duration stream-idmp-maxsize array-slice-size \
         array-sparse-kmax array-sparse-kmin vset-force-single-threaded-execution rdma-bind \
         rdma-port rdma-rx-size rdma-completion-vector list-max-ziplist-entries \
         list-max-ziplist-value lua-replicate-commands gopher-enabled active-defrag-cycle-us \
         bitmap-default-roaring config-rewrite-source-aware debug-context enable-debug-assert \
         enable-script-debug hash-max-template-entries hash-min-template-entries \
         hash-rdb-load-max-template-entries hash-rdb-load-min-template-entries \
         hash-rdb-load-template-disassembly-threshold hotkeys-sampling-percentage hotkeys-top-k \
         hotkeys-window-seconds io-threads-always-active io-threads-client-types \
         lazyexpire-nested-arbitrary-keys lookahead lua-enable-deprecated-api \
         lua-enable-insecure-api maxclients-reserved maxmemory-eval-scripts maxmemory-scripts \
         off-cpu-tracking prefetch-batch-max-size priority-preemptive-poll-interval-us \
         priority-subnets stream-stats",
        TUNING,
    ),
];

const TUNING: &str = "it tunes something that Warlock lacks";

/// Whether Redis has a parameter of this name, in lower case with `-`.
#[must_use]
pub fn is_directive(name: &str) -> bool {
    meaning(name, "").is_some()
}

/// The setting that a parameter of Redis stands for.
#[must_use]
pub fn setting_of(name: &str) -> Option<&'static str> {
    SETTINGS.iter().find(|(directive, _)| *directive == name).map(|(_, path)| *path)
}

/// Whether the value of a directive may have any number of words, instead of one.
#[must_use]
pub fn takes_several_words(name: &str) -> bool {
    let names = "bind save replicaof slaveof sentinel rename-command user loadmodule rdma-bind \
                 client-output-buffer-limit oom-score-adj-values shutdown-on-sigint \
                 shutdown-on-sigterm latency-tracking-info-percentiles ignore-warnings";
    names.split(' ').any(|it| it == name)
}

/// What a directive means, if Redis has it. `value` has its words with blanks between them.
pub(crate) fn meaning(name: &str, value: &str) -> Option<Meaning> {
    let find = |table: &'static [(&str, &str)]| {
        table.iter().find(|(names, _)| names.split(' ').any(|it| it == name)).map(|(_, why)| *why)
    };
    let word = bare(value).to_ascii_lowercase();
    if let Some(path) = setting_of(name) {
        return Some(setting(name, path, value, &word));
    }
    let is_off = word.is_empty() || switch(&word) == Some(false);
    Some(match (name, &*word) {
        ("appendonly", _) if switch(&word) == Some(true) => Meaning::Holds,
        ("logfile", "" | "/dev/stdout" | "/dev/stderr")
        | ("replicaof" | "slaveof", "no one")
        | ("tls-auth-clients", "optional") => Meaning::Holds,
        ("tls-protocols", _) if word.contains("tlsv1.2") => Meaning::Holds,
        ("acl-pubsub-default", "allchannels") => Meaning::Refused(
            "a user gets channels only by a rule. Add &* to each user that has no channel rule",
        ),
        ("databases", _) if parse_count(&word).is_ok_and(|it| it <= DATABASES) => Meaning::Holds,
        ("databases", _) => Meaning::Refused("a cluster has 16 databases, numbered 0 to 15"),
        _ => match find(REFUSED) {
            Some(_) if is_off && name != "sentinel" => Meaning::Holds,
            Some(why) => Meaning::Refused(why),
            None => Meaning::Ignored(find(IGNORED).or(has_no_effect(name).then_some(TUNING))?),
        },
    })
}

/// `word` is the `value` in lower case and without quotes.
fn setting(name: &str, path: &'static str, value: &str, word: &str) -> Meaning {
    let value = match (name, word) {
        ("port", "0") => {
            return Meaning::Refused(
                "a node always has a TCP port. To keep other machines out, bind it to 127.0.0.1",
            );
        }
        ("port", _) if word.parse::<u16>().is_err() || word.starts_with('+') => {
            return Meaning::Refused("it takes a number from 1 to 65535; bind takes the host");
        }
        // Without brackets, the end of an IPv6 address could be a port.
        ("bind", _) => word.split([' ', ',']).map(in_brackets).collect::<Vec<_>>().join(" "),
        ("appendfsync", "everysec" | "no") => {
            return Meaning::Ignored(
                "every write is synced before its reply. To leave that to the operating system, \
                 set durability.mode = \"os\"",
            );
        }
        ("timeout", _) if word != "0" && parse_count(word).is_ok() => format!("{word}s"),
        ("log-format", "legacy" | "logfmt") => "text".to_owned(),
        ("maxmemory-clients", _) if word.ends_with('%') => {
            return Meaning::Ignored("set client.memory_max to a size");
        }
        // Redis takes higher values of these than a node does.
        ("proto-max-bulk-len" | "io-threads" | "maxclients", _) => {
            match (key_of(path).map(|key| key.kind), parse_size(word), parse_count(word)) {
                (Some(Kind::Size(_, most)), Ok(asked), _)
                | (Some(Kind::Number(_, most)), _, Ok(asked))
                    if asked > most =>
                {
                    return Meaning::Lowered(path, most);
                }
                _ => value.to_owned(),
            }
        }
        _ => value.to_owned(),
    };
    Meaning::Setting(path, value)
}

/// An address of `bind`, as `client.listen` takes it.
fn in_brackets(address: &str) -> String {
    let (mark, host) = address.strip_prefix('-').map_or(("", address), |host| ("-", host));
    match host {
        "*" => format!("{mark}0.0.0.0"),
        "::*" => format!("{mark}[::]"),
        _ if host.parse::<std::net::Ipv6Addr>().is_ok() => format!("{mark}[{host}]"),
        _ => address.to_owned(),
    }
}
