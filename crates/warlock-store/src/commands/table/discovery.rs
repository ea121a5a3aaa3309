//! Commands by which clients of Redis Sentinel and Redis Cluster find the master.

use crc::{CRC_16_XMODEM, Crc};

use super::ConnectionCommand::{Asking, Cluster, Sentinel};
use super::{CommandSpec, connection};

const HELP: &str = "Show helpful text about the different subcommands";

pub(super) const COMMANDS: &[CommandSpec] = &[
    connection("asking", 1, Asking, "fast", "cluster").categories("connection").docs(
        "3.0.0",
        "O(1)",
        "Accepted, as no slot ever moves",
    ),
    connection("cluster", -2, Cluster, "loading stale", "cluster")
        .docs("3.0.0", "Depends on subcommand", "See the cluster as one shard with all slots")
        .subcommands(&[
            cluster("cluster|help", 2, HELP),
            cluster("cluster|info", 2, "Get the state of the cluster"),
            cluster("cluster|keyslot", 3, "Get the hash slot of a key").usage("name"),
            cluster("cluster|myid", 2, "Get the id of this node"),
            cluster("cluster|myshardid", 2, "Get the id of the shard"),
            cluster("cluster|nodes", 2, "Describe all nodes"),
            cluster("cluster|replicas", 3, "Describe the followers").usage("node-id"),
            cluster("cluster|shards", 2, "Describe the shard"),
            cluster("cluster|slaves", 3, "Describe the followers").usage("node-id"),
            cluster("cluster|slots", 2, "Get the nodes that have the slots"),
        ]),
    connection("sentinel", -2, Sentinel, "loading stale", "sentinel")
        .docs("2.8.4", "Depends on subcommand", "See this node as a sentinel of its cluster")
        .subcommands(&[
            named("sentinel|ckquorum", "Find out whether the master has a quorum"),
            named("sentinel|get-master-addr-by-name", "Get the address of the master"),
            sentinel("sentinel|help", 2, HELP),
            named("sentinel|master", "Describe the master"),
            sentinel("sentinel|masters", 2, "Describe the master under each of its names"),
            sentinel("sentinel|myid", 2, "Get the id of this node"),
            named("sentinel|replicas", "Describe the followers"),
            named("sentinel|sentinels", "Describe the other nodes"),
            named("sentinel|slaves", "Describe the followers"),
        ]),
];

const fn cluster(name: &'static str, arity: i8, summary: &'static str) -> CommandSpec {
    connection(name, arity, Cluster, "loading stale", "cluster").docs("3.0.0", "O(1)", summary)
}

const fn sentinel(name: &'static str, arity: i8, summary: &'static str) -> CommandSpec {
    connection(name, arity, Sentinel, "loading stale", "sentinel").docs("2.8.4", "O(1)", summary)
}

const fn named(name: &'static str, summary: &'static str) -> CommandSpec {
    sentinel(name, 3, summary).usage("master-name")
}

/// The hash slot of a key in Redis Cluster, below 16384: by what stands in its first braces, if
/// anything does.
#[must_use]
pub fn key_slot(key: &[u8]) -> u16 {
    const CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    let behind = memchr::memchr(b'{', key).map(|open| &key[open + 1..]);
    let tag = behind.and_then(|rest| Some(&rest[..memchr::memchr(b'}', rest)?]));
    CHECKSUM.checksum(tag.filter(|tag| !tag.is_empty()).unwrap_or(key)) % 16384
}
