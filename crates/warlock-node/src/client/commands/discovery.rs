//! `CLUSTER` and `SENTINEL`, for clients that find the master in one of these ways.
//!
//! The cluster appears as one shard with all hash slots, and every node as its own sentinel. Both
//! commands wait until a master has confirmed its role, so a leadership transfer only delays them.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use warlock_resp::ReplyWriter;
use warlock_store::{CommandError, key_slot};

use super::call::{Call, DONE, Outcome, integer};
use super::row::{Function, Needs, Row, command, family, reply_help, subcommand};
use crate::api::replies::NO_MASTER;
use crate::client::Endpoint;
use crate::client::front::Pose;
use crate::status::{NodeStatus, Role, State, Status};
use crate::util::address::split_address;

const HELP: &str = "Show helpful text about the different subcommands";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("asking", 1, |call| call.ok(), "fast", "cluster").categories("connection")
        .docs("3.0.0", "O(1)", "Accepted, as no slot ever moves"),
    family("cluster", "loading stale", "cluster")
        .docs("3.0.0", "Depends on subcommand", "See the cluster as one shard with all slots"),
    cluster("cluster|help", 2, |call| cluster_status(call).and_then(|_| reply_help(call)), HELP),
    cluster("cluster|info", 2, info, "Get the state of the cluster"),
    cluster("cluster|keyslot", 3, slot_of_key, "Get the hash slot of a key").usage("name"),
    cluster("cluster|myid", 2, node_id, "Get the id of this node"),
    cluster("cluster|myshardid", 2, shard_id, "Get the id of the shard"),
    cluster("cluster|nodes", 2, nodes, "Describe all nodes"),
    cluster("cluster|replicas", 3, replicas, "Describe the followers").usage("node-id"),
    cluster("cluster|shards", 2, shards, "Describe the shard"),
    cluster("cluster|slaves", 3, replicas, "Describe the followers").usage("node-id"),
    cluster("cluster|slots", 2, slots, "Get the nodes that have the slots"),
    family("sentinel", "loading stale", "sentinel")
        .docs("2.8.4", "Depends on subcommand", "See this node as a sentinel of its cluster"),
    named("sentinel|ckquorum", check_quorum, "Find out whether the master has a quorum"),
    named("sentinel|get-master-addr-by-name", master_address, "Get the address of the master"),
    named("sentinel|get-primary-addr-by-name", master_address, "Get the address of the master"),
    sentinel("sentinel|help", 2, reply_help, HELP),
    named("sentinel|master", describe_master, "Describe the master"),
    sentinel("sentinel|masters", 2, masters, "Describe the master under each of its names"),
    sentinel("sentinel|myid", 2, sentinel_id, "Get the id of this node"),
    sentinel("sentinel|primaries", 2, masters, "Describe the master under each of its names"),
    named("sentinel|primary", describe_master, "Describe the master"),
    named("sentinel|replicas", followers, "Describe the followers"),
    named("sentinel|sentinels", sentinels, "Describe the other nodes"),
    named("sentinel|slaves", followers, "Describe the followers"),
];

const fn cluster(name: &'static str, arity: i8, function: Function, summary: &'static str) -> Row {
    sentinel(name, arity, function, summary).docs("3.0.0", "O(1)", summary)
}

const fn sentinel(name: &'static str, arity: i8, function: Function, summary: &'static str) -> Row {
    let row = subcommand(name, arity, function, "loading stale");
    row.needs(Needs::FreshState).docs("2.8.4", "O(1)", summary)
}

/// A `SENTINEL` subcommand that takes the name of a master. Every name means this cluster.
const fn named(name: &'static str, function: Function, summary: &'static str) -> Row {
    sentinel(name, 3, function, summary).usage("master-name")
}

/// The status for a `CLUSTER` subcommand. StackExchange.Redis probes every server with one, and
/// gives up databases and multi-key commands if it gets an answer.
fn cluster_status(call: &Call<'_>) -> Result<Arc<Status>, CommandError> {
    let only_probes = call.connection.client.names().library.starts_with("SE.Redis");
    let pose = call.node.front.identity.pose;
    if pose == Pose::Standalone || (only_probes && pose != Pose::Cluster) {
        return Err("ERR This instance has cluster support disabled".into());
    }
    Ok(announced(call))
}

/// The status with addresses that a client can dial. A node that listens on all addresses and
/// advertises none is named by its address for peers, or by the one that this client has reached.
fn announced(call: &Call<'_>) -> Arc<Status> {
    let mut status = call.node.status();
    let is_anywhere = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    for place in 0..status.nodes.len() {
        let node = &status.nodes[place];
        let (host, port) = split_address(&node.addr);
        let address = match call.connection.client.local() {
            _ if !is_anywhere(host) => continue,
            Endpoint::Tcp(own) if node.id == status.local => {
                SocketAddr::new(own.ip().to_canonical(), port).to_string()
            }
            Endpoint::Tcp(_) | Endpoint::Unix(_) => {
                format!("{}:{port}", node.peer.rsplit_once(':').map_or(host, |it| it.0))
            }
        };
        Arc::make_mut(&mut status).nodes[place].addr = address;
    }
    status
}

fn info(call: &mut Call<'_>) -> Outcome {
    let status = cluster_status(call)?;
    let (all, has_master) = (LAST_SLOT + 1, status.master.is_some());
    let served = if has_master { all } else { 0 };
    let numbers = [
        ("slots_assigned", all),
        ("slots_ok", served),
        ("slots_pfail", 0),
        ("slots_fail", all - served),
        ("known_nodes", integer(status.nodes.len())),
        ("size", 1),
        ("current_epoch", integer(status.view)),
        ("my_epoch", integer(status.view)),
    ];
    let mut text = format!("cluster_state:{}\r\n", if has_master { "ok" } else { "fail" });
    for (name, number) in numbers {
        let _ = write!(text, "cluster_{name}:{number}\r\n");
    }
    call.text(&text)
}

fn slot_of_key(call: &mut Call<'_>) -> Outcome {
    let slot = key_slot(call.args.next()?);
    cluster_status(call).and_then(|_| call.integer(slot))
}

fn node_id(call: &mut Call<'_>) -> Outcome {
    cluster_status(call).and_then(|status| call.bulk(long_id(status.local)))
}

fn shard_id(call: &mut Call<'_>) -> Outcome {
    cluster_status(call).and_then(|_| call.bulk(long_id(0)))
}

fn nodes(call: &mut Call<'_>) -> Outcome {
    let status = cluster_status(call)?;
    let master = master(&status).ok_or(NO_MASTER)?;
    call.text(&known(&status).map(|node| line(&status, master, node) + "\n").collect::<String>())
}

fn replicas(call: &mut Call<'_>) -> Outcome {
    let status = cluster_status(call)?;
    let master = master(&status).ok_or(NO_MASTER)?;
    let followers = || known(&status).filter(|node| node.id != master.id);
    call.reply.array(followers().count());
    followers().for_each(|node| call.reply.bulk(line(&status, master, node).as_bytes()));
    DONE
}

fn shards(call: &mut Call<'_>) -> Outcome {
    let (status, reply) = (cluster_status(call)?, &mut call.reply);
    master(&status).ok_or(NO_MASTER)?;
    // Some clients with TLS use only `tls-port`. TLS shares the port.
    let is_tls = call.connection.login.origin().is_tls;
    reply.array(1);
    reply.map(2);
    reply.bulk(b"slots");
    reply.array(2);
    reply.integer(0);
    reply.integer(LAST_SLOT);
    reply.bulk(b"nodes");
    reply.array(known(&status).count());
    for node in known(&status) {
        let (host, port) = split_address(&node.addr);
        let role = if node.role == Role::Master { "master" } else { "replica" };
        let health = match node.state {
            State::Up => "online",
            State::Recovering => "loading",
            State::Down | State::Faulty => "fail",
        };
        reply.map(7 + usize::from(is_tls));
        for word in
            ["id", &long_id(node.id), "ip", host, "endpoint", host, "role", role, "health", health]
        {
            reply.bulk(word.as_bytes());
        }
        let numbers = [("port", port.into()), ("replication-offset", integer(node.applied))];
        for (name, number) in numbers.into_iter().chain(is_tls.then_some(("tls-port", port.into())))
        {
            reply.bulk(name.as_bytes());
            reply.integer(number);
        }
    }
    DONE
}

fn slots(call: &mut Call<'_>) -> Outcome {
    let (status, reply) = (cluster_status(call)?, &mut call.reply);
    let master = master(&status).ok_or(NO_MASTER)?;
    let followers = || known(&status).filter(|it| it.id != master.id && it.state == State::Up);
    reply.array(1);
    reply.array(3 + followers().count());
    reply.integer(0);
    reply.integer(LAST_SLOT);
    for node in [master].into_iter().chain(followers()) {
        let (host, port) = split_address(&node.addr);
        reply.array(4);
        reply.bulk(host.as_bytes());
        reply.integer(port.into());
        reply.bulk(long_id(node.id).as_bytes());
        reply.map(0);
    }
    DONE
}

/// A line of `CLUSTER NODES`.
fn line(status: &Status, master: &NodeStatus, node: &NodeStatus) -> String {
    let ((host, port), (_, peer_port)) = (split_address(&node.addr), split_address(&node.peer));
    let own = if node.id == status.local { "myself," } else { "" };
    let (failed, link) =
        if node.state == State::Down { (",fail", "disconnected") } else { ("", "connected") };
    let (role, followed, slots) = match node.id == master.id {
        true => ("master", "-".to_owned(), format!(" 0-{LAST_SLOT}")),
        false => ("slave", long_id(master.id), String::new()),
    };
    let (id, epoch) = (long_id(node.id), status.view);
    format!(
        "{id} {host}:{port}@{peer_port} {own}{role}{failed} {followed} 0 0 {epoch} {link}{slots}"
    )
}

fn check_quorum(call: &mut Call<'_>) -> Outcome {
    master(&call.node.status()).ok_or("NOQUORUM no master with a quorum can be reached")?;
    call.reply.simple("OK the master has a quorum");
    DONE
}

fn master_address(call: &mut Call<'_>) -> Outcome {
    match master(&announced(call)).map(|master| split_address(&master.addr)) {
        Some((host, port)) => {
            call.reply.array(2);
            call.reply.bulk(host.as_bytes());
            call.reply.bulk(port.to_string().as_bytes());
        }
        None => call.reply.null_array(),
    }
    DONE
}

fn describe_master(call: &mut Call<'_>) -> Outcome {
    let (status, name) = (announced(call), String::from_utf8_lossy(call.args.next()?));
    describe(&status, master(&status).ok_or(NO_MASTER)?, &name, "master", &mut call.reply);
    DONE
}

fn masters(call: &mut Call<'_>) -> Outcome {
    let status = announced(call);
    let all = || status.master_names().filter_map(|name| Some((name, master(&status)?)));
    call.reply.array(all().count());
    all().for_each(|(name, master)| describe(&status, master, name, "master", &mut call.reply));
    DONE
}

fn sentinel_id(call: &mut Call<'_>) -> Outcome {
    call.bulk(long_id(call.node.status().local))
}

fn followers(call: &mut Call<'_>) -> Outcome {
    describe_all(call, "slave", |_, node| node.role != Role::Master)
}

fn sentinels(call: &mut Call<'_>) -> Outcome {
    describe_all(call, "sentinel", |status, node| node.id != status.local)
}

fn describe_all(
    call: &mut Call<'_>,
    kind: &str,
    is_one: fn(&Status, &NodeStatus) -> bool,
) -> Outcome {
    let status = announced(call);
    let nodes = || known(&status).filter(|node| is_one(&status, node));
    call.reply.array(nodes().count());
    nodes().for_each(|node| describe(&status, node, &node.addr, kind, &mut call.reply));
    DONE
}

fn describe(
    status: &Status,
    node: &NodeStatus,
    name: &str,
    kind: &str,
    reply: &mut ReplyWriter<'_>,
) {
    let (host, port) = split_address(&node.addr);
    let (master_host, master_port) = master(status).map_or(("?", 0), |it| split_address(&it.addr));
    let voters = status.nodes.iter().filter(|node| node.role != Role::Observer).count();
    let others = known(status).count().saturating_sub(1).to_string();
    let is_up = node.state == State::Up;
    let fields = [
        ("name", name.to_owned()),
        ("ip", host.to_owned()),
        ("port", port.to_string()),
        ("runid", long_id(node.id)),
        ("flags", if is_up { kind.to_owned() } else { format!("{kind},s_down,disconnected") }),
        ("role-reported", kind.to_owned()),
        ("config-epoch", status.view.to_string()),
        ("num-slaves", others.clone()),
        ("num-other-sentinels", others),
        ("quorum", (voters / 2 + 1).to_string()),
        ("master-link-status", if is_up { "ok" } else { "err" }.to_owned()),
        ("master-host", master_host.to_owned()),
        ("master-port", master_port.to_string()),
        ("slave-priority", "100".to_owned()),
        ("slave-repl-offset", node.applied.to_string()),
    ];
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

/// The members whose client address is known.
fn known(status: &Status) -> impl Iterator<Item = &NodeStatus> {
    status.nodes.iter().filter(|node| !node.addr.is_empty())
}

/// The master, if its client address is known.
pub(crate) fn master(status: &Status) -> Option<&NodeStatus> {
    known(status).find(|node| Some(node.id) == status.master)
}

/// A node id in the form of Redis.
fn long_id(node: u16) -> String {
    format!("{node:040}")
}

const LAST_SLOT: i64 = 16383;
