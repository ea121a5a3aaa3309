//! The names of the cases.

use std::sync::LazyLock;

use clap::ValueEnum;
use clap::builder::PossibleValue;

/// A case of the suite, in the order of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Case {
    /// SET against Valkey and Redis, one operation in flight on each of 50 connections.
    Set,
    /// SET against Valkey and Redis, 16 in flight on each connection.
    SetPipelined,
    /// SET of 4 KiB against Valkey and Redis, one operation in flight on each of 50 connections.
    SetLarge,
    /// GET on the master against Valkey and Redis.
    Get,
    /// GET on the master against Valkey and Redis, 16 in flight on each connection.
    GetPipelined,
    /// Half GET, half SET against Valkey and Redis.
    Mixed,
    /// SET of one connection against Valkey and Redis.
    SetAlone,
    /// SET through a follower, and GET there without and with a read lease.
    Follower,
    /// Commands of the other types against Valkey and Redis, 16 in flight on each connection.
    Types,
    /// BullMQ jobs against Valkey.
    Bullmq,
    /// Stream consumers, a rate limiter, Django sessions and cached pages against Valkey.
    Applications,
    /// Locks of one client against Redis, and their hand-over to the next of a hundred.
    Locks,
    /// Native locks of 50 clients against SET NX and a release script on Valkey.
    LockRate,
    /// The locks of the Python package against redis-py's own on Valkey.
    Python,
    /// The script that releases a lock, against Redis.
    Scripts,
    /// A read-only script of one GET, against Valkey.
    ReadScripts,
    /// Processor time for 100,000 sessions.
    Sessions,
    /// SET and locks against an etcd cluster.
    EtcdNative,
    /// The etcd API against etcd: single keys, a list, watches and a failover.
    Etcd,
    /// Instructions, system calls, allocations, syncs and bytes per operation, against budgets.
    Counts,
    /// Processor time of every data command on one node against Valkey, at two sizes.
    Sweep,
    /// Syncs per write.
    Fsyncs,
    /// System calls per operation.
    SystemCalls,
    /// Heap allocations per operation.
    Allocations,
    /// Time to the first write after the master was killed.
    Failover,
    /// Pause of writes when the master is asked to stop.
    Handover,
    /// What clients notice when nodes come and go.
    Membership,
    /// Memory per key.
    Memory,
    /// Memory and processor time with 2.6 million values, against Valkey.
    ManyKeys,
    /// Values of a million elements: one place in them, and all of them beside writers.
    Large,
    /// Commands on millions of keys or elements: whether they cost the mastership.
    Sweeps,
    /// Memory of hashes, lists and sorted sets against Redis.
    MemoryTypes,
    /// Processor time and syncs at rest.
    Idle,
    /// Snapshots taken while clients write.
    Snapshot,
    /// A node that was away gets a snapshot while clients write.
    CatchUp,
    /// A new node gets a snapshot and a vote while clients write.
    Join,
    /// Start of a node against Redis loading its RDB file.
    Restart,
    /// The log, the snapshots and the restart of a full cache, also with slow syncs.
    Growth,
    /// Clients that wait for elements, or listen for messages.
    Listeners,
    /// Writes to keys that clients track.
    Caches,
    /// Misses of LRU and LFU under a Zipf load, against Redis.
    Eviction,
    /// Import from a Redis that runs, while clients write to both sides.
    Import,
    /// What `warlock-archive` loses and costs, and how fast it restores.
    Archive,
    /// Memory of `warlock-archive run` with 1 and with 10 GiB of data.
    ArchiveMemory,
    /// The back end `ordered` against `memory`, and keys by their prefix.
    Ordered,
    /// The back end `disk` with eight times as much data as memory.
    Disk,
    /// The back end `redis` against one such server alone.
    Redis,
    /// A user with key patterns against no login.
    Users,
    /// TLS on all links against Valkey with TLS, and against no TLS.
    Tls,
    /// Time to the first write after the master was killed, with TLS on all links.
    FailoverTls,
    /// SET under a feed and beside one, and the time until 1,000 followers have a change.
    Feeds,
    /// GET over HTTP, against the JSON gateway of etcd.
    Gateway,
    /// Look-ups in the domain registry, with 100,000 and with a million hyperties.
    Registry,
    /// Bulk writes against plain TCP, and latencies, with 80 ms between the nodes.
    Distance,
    /// For the manual: lock, read, write and release through the libraries.
    Section,
    /// For the manual: the first section of a process, and one section a second.
    SectionCold,
    /// System calls of each library for a section, against budgets.
    SectionCalls,
    /// For the manual: SET, GET, locks and BullMQ against Valkey.
    AgainstValkey,
    /// For the manual: locks and writes against Valkey with two replicas and WAIT.
    AgainstReplicatedValkey,
    /// For the manual: locks and writes against ZooKeeper.
    AgainstZookeeper,
    /// For the manual: calls on single keys and the lock service against etcd.
    AgainstEtcd,
    /// For the manual: TLS and a user against neither.
    TlsCost,
    /// For the manual: `clock-free-reads` against reads under the lease.
    ClockFreeReads,
    /// For the manual: the build of `cargo install` against the one under test.
    ReleaseCost,
    /// For the manual: latency and throughput of writes, from 1 to 1,000 clients.
    Latency,
    /// For the manual: the pause of writes when the master is stopped, dies or falls silent.
    Pauses,
    /// For the manual: memory per key, beside Valkey.
    KeySize,
}

impl Case {
    /// The cases of a run that names none. Those for the manual repeat loads of the others.
    pub fn all() -> Vec<Self> {
        Self::value_variants().iter().copied().take_while(|&it| it != Self::Section).collect()
    }

    /// Its name on the command line and in the report.
    pub fn name(self) -> &'static str {
        static VALUES: LazyLock<Vec<PossibleValue>> = LazyLock::new(|| {
            Case::value_variants().iter().filter_map(Case::to_possible_value).collect()
        });
        VALUES[self as usize].get_name()
    }
}
