//! The parameters of `CONFIG` that have a meaning in Warlock, under their names in redis.conf.

use self::Change::{Cluster, Never, Node, Security, Setting};
use super::local;
use crate::client::front::Front;
use crate::client::limits::SUBSCRIBER_OUTPUT_MAX;
use crate::client::state::DATABASES;

/// The name of a parameter, its value on a node, and what `CONFIG SET` may do to it.
pub(super) type Parameter = (&'static str, fn(&Front) -> String, Change);

/// What `CONFIG SET` may do to a parameter, besides setting the value that it already has.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    /// Nothing: the value follows from this setting of the node.
    Setting(&'static str),
    /// Nothing, for this reason.
    Never(&'static str),
    /// Change one of the cluster's settings through the log, on all nodes and durably.
    Cluster,
    /// Change the security policy or the password of `default`, likewise.
    Security,
    /// Change this node at once, until it restarts.
    Node(local::Setter),
}

const MAJORITY: &str = "a majority has every write, and no other number is enough";

/// By name. Those without an effect are in `knobs.rs`.
pub(super) const PARAMETERS: &[Parameter] = &[
    ("acl-pubsub-default", |_| "resetchannels".to_owned(), Never("give each user its channels")),
    ("acllog-max-len", |front| front.denials.length_max().to_string(), Node(local::acl_log_length)),
    ("appendfsync", |_| "always".to_owned(), Setting("durability.mode")),
    ("appendonly", |_| "yes".to_owned(), Never("every write goes into the log")),
    ("batch-budget", |_| String::new(), Cluster),
    (
        "client-output-buffer-limit",
        |front| {
            let (normal, subscriber) = (front.limits.output_hard, SUBSCRIBER_OUTPUT_MAX);
            format!("normal {normal} 0 0 slave 0 0 0 pubsub {} 0 0", subscriber.min(normal))
        },
        Setting("client.output_bytes_max"),
    ),
    (
        "client-query-buffer-limit",
        |front| front.limits.request.request_length.to_string(),
        Setting("client.request_bytes_max"),
    ),
    ("clock-free-reads", |_| String::new(), Cluster),
    ("cluster-enabled", |_| "no".to_owned(), Never("every node has all keys")),
    ("consensus.lease_ms", |_| String::new(), Cluster),
    ("databases", |_| DATABASES.to_string(), Never("the number of databases is fixed")),
    ("dir", |front| front.identity.data_dir.display().to_string(), Setting("data_dir")),
    ("etcd-history-bytes", |_| String::new(), Cluster),
    ("etcd-renew-by-address", |_| String::new(), Cluster),
    ("http-auth", |_| String::new(), Security),
    ("io-threads", |front| front.workers.to_string(), Setting("client.workers")),
    ("join-token", |_| String::new(), Security),
    (
        "latency-monitor-threshold",
        |front| front.slow_log.spikes.threshold_ms().to_string(),
        Node(local::latency_threshold),
    ),
    ("latency-tracking", |_| "yes".to_owned(), Never("the times of commands are always kept")),
    (
        "latency-tracking-info-percentiles",
        |_| "50 99 99.9".to_owned(),
        Never("LATENCY HISTOGRAM has the whole distribution"),
    ),
    ("lfu-decay-time", |_| String::new(), Cluster),
    ("lfu-log-factor", |_| String::new(), Cluster),
    ("logfile", |_| String::new(), Never("the log goes to standard error")),
    ("loglevel", local::shown_log_level, Node(local::log_level)),
    ("maxclients", |front| front.tuning.connections_max().to_string(), Node(local::clients_max)),
    ("maxmemory", |_| String::new(), Cluster),
    ("maxmemory-clients", |front| front.limits.memory.to_string(), Setting("client.memory_max")),
    ("maxmemory-lock-bytes", |_| String::new(), Cluster),
    ("maxmemory-policy", |_| String::new(), Cluster),
    ("maxmemory-samples", |_| String::new(), Cluster),
    ("min-replicas-max-lag", |_| "10".to_owned(), Never(MAJORITY)),
    ("min-replicas-to-write", |_| "0".to_owned(), Never(MAJORITY)),
    ("module-commands", |_| String::new(), Cluster),
    ("notify-keyspace-events", |_| String::new(), Cluster),
    ("port", |front| front.port.to_string(), Setting("client.listen")),
    ("protected-mode", |_| String::new(), Security),
    (
        "proto-max-bulk-len",
        |front| front.limits.request.argument_length.to_string(),
        Setting("client.request_bytes_max"),
    ),
    ("replica-read-only", |_| "no".to_owned(), Never("every node takes writes")),
    ("requirepass", |_| String::new(), Security),
    ("save", |_| String::new(), Setting("wal.snapshot_after_bytes")),
    (
        "slowlog-log-slower-than",
        |front| front.slow_log.threshold_us().to_string(),
        Node(local::slow_log_threshold),
    ),
    (
        "slowlog-max-len",
        |front| front.slow_log.length_max().to_string(),
        Node(local::slow_log_length),
    ),
    ("timeout", local::shown_timeout, Node(local::timeout)),
    ("tls-auth-clients-user", |_| String::new(), Security),
    ("tls-clients", |_| String::new(), Security),
    ("tls-http", |_| String::new(), Security),
    ("tls-peers", |_| String::new(), Security),
    ("tracking-table-max-keys", local::shown_tracked_max, Node(local::tracked_max)),
    (
        "unixsocket",
        |front| front.unix_socket.map_or("", |it| it.path).to_owned(),
        Setting("client.unix_socket"),
    ),
    (
        "unixsocketperm",
        |front| format!("{:o}", front.unix_socket.map_or(0, |it| it.mode)),
        Setting("client.unix_socket_mode"),
    ),
];

/// Second names that Redis or Valkey has, each with the name of its parameter or knob.
pub(super) const ALIASES: &[(&str, &str)] = &[
    ("busy-reply-threshold", "lua-time-limit"),
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
    ("hash-max-ziplist-entries", "hash-max-listpack-entries"),
    ("hash-max-ziplist-value", "hash-max-listpack-value"),
    ("lease-ms", "consensus.lease_ms"),
    ("lease_ms", "consensus.lease_ms"),
    ("list-max-ziplist-size", "list-max-listpack-size"),
    ("min-slaves-max-lag", "min-replicas-max-lag"),
    ("min-slaves-to-write", "min-replicas-to-write"),
    ("repl-ping-slave-period", "repl-ping-replica-period"),
    ("slave-lazy-flush", "replica-lazy-flush"),
    ("slave-read-only", "replica-read-only"),
    ("zset-max-ziplist-entries", "zset-max-listpack-entries"),
    ("zset-max-ziplist-value", "zset-max-listpack-value"),
];

/// Other parameters of Redis, by the beginnings of their names, and why none can be set.
const ABSENT: &[(&[&str], &str)] = &[
    (&["aclfile"], "users are read from security.users_file in the settings of the node"),
    (
        &["aof-", "appenddirname", "appendfilename", "dbfilename", "rdb-"],
        "the node writes no RDB or AOF file: use `warlock-admin backup` or `warlock-admin export`",
    ),
    (&["bind"], "the node listens on client.listen in its settings"),
    (&["aof_", "bgsave", "bio", "server_cpulist", "server-cpulist"], "pin the node with taskset"),
    (&["cluster-"], "every node has all keys, and `warlock-admin` changes the members"),
    (
        &["consensus", "heartbeat", "lease"],
        "a running cluster changes only consensus.lease_ms, and its heartbeats follow that",
    ),
    (
        &["daemonize", "pidfile", "supervised", "syslog-", "oom-score-adj", "shutdown-"],
        "the node runs in the foreground, and leaves that to its service manager",
    ),
    (&["crash-", "ignore-warnings", "proc-title-"], "it concerns the process of Redis"),
    (&["enable-"], "the commands and parameters that it would enable do not exist"),
    (
        &["master", "primary", "repl", "slave"],
        "nodes replicate by consensus; to copy the data of a Redis, use `warlock-admin import`",
    ),
    (&["sanitize-dump-payload"], "RESTORE always checks the whole payload"),
    (&["tls-"], "TLS shares the port, with the certificates of [tls] in the settings of the node"),
];

/// Why a parameter of Redis that is in no table cannot be set. The name is in lower case.
pub(super) fn why_absent(name: &str) -> Option<&'static str> {
    let is_meant = |starts: &[&str]| starts.iter().any(|start| name.starts_with(start));
    ABSENT.iter().find(|(starts, _)| is_meant(starts)).map(|(_, why)| *why)
}
