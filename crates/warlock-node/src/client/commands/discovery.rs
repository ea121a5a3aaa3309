//! `SENTINEL` and `CLUSTER`: the same cluster, for clients that look for a master in these ways.
//!
//! Every node is its own sentinel, and the cluster has one shard with all slots. Both are answered
//! once a master has confirmed that it is one, so a hand-over delays them and no more.

use std::fmt::Write as _;

use warlock_resp::{ReplyWriter, Request};
use warlock_store::{CommandSpec, key_slot};

use crate::api::status::{NodeStatus, Role, State, Status};
use crate::client::Pose;
use crate::client::commands::topology::{integer, status};
use crate::client::connection::state::Session;
use crate::client::worker::Turn;
use crate::util::address::split_address;

/// Answers `SENTINEL`. Whatever name a client asks for means this cluster.
pub(crate) fn sentinel(
    turn: &Turn,
    spec: &CommandSpec,
    request: Request<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let status = status(turn);
    let (master, name) =
        (master(&status), String::from_utf8_lossy(request.arg(2).unwrap_or_default()));
    match (spec.specific(&request).map_or("", CommandSpec::short_name), master) {
        ("help", _) => warlock_store::help_reply(spec, reply),
        ("myid", _) => reply.bulk(long_id(status.local).as_bytes()),
        ("sentinels", _) => describe_all(&status, |it| it.id != status.local, "sentinel", reply),
        ("replicas" | "slaves", _) => {
            describe_all(&status, |it| it.role != Role::Master, "slave", reply);
        }
        ("get-master-addr-by-name", None) => reply.null_array(),
        ("masters", None) => reply.array(0),
        ("ckquorum", None) => reply.error("NOQUORUM no master with a quorum can be reached"),
        (_, None) => reply.error(NO_MASTER),
        ("get-master-addr-by-name", Some(master)) => {
            let (host, port) = split_address(&master.addr);
            reply.array(2);
            reply.bulk(host.as_bytes());
            reply.bulk(port.to_string().as_bytes());
        }
        ("masters", Some(master)) => {
            reply.array(status.master_names().count());
            status.master_names().for_each(|name| describe(&status, master, name, "master", reply));
        }
        ("ckquorum", Some(_)) => reply.simple("OK the master has a quorum"),
        (_, Some(master)) => describe(&status, master, &name, "master", reply),
    }
}

fn describe_all(
    status: &Status,
    is_meant: impl Fn(&NodeStatus) -> bool,
    kind: &str,
    reply: &mut ReplyWriter<'_>,
) {
    let nodes = || known(status).filter(|node| is_meant(node));
    reply.array(nodes().count());
    nodes().for_each(|node| describe(status, node, &node.addr, kind, reply));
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

/// Answers `CLUSTER`.
pub(crate) fn cluster(
    session: &Session,
    turn: &Turn,
    spec: &CommandSpec,
    request: Request<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let status = status(turn);
    // It asks every server, and gives up databases and keys of several slots if it gets an answer.
    let only_probes = session.client.names().library.starts_with("SE.Redis");
    match (spec.specific(&request).map_or("", CommandSpec::short_name), master(&status)) {
        _ if only_probes && turn.front.identity.pose != Pose::Cluster => {
            reply.error("ERR This instance has cluster support disabled");
        }
        ("help", _) => warlock_store::help_reply(spec, reply),
        ("keyslot", _) => reply.integer(key_slot(&request[2]).into()),
        ("myid", _) => reply.bulk(long_id(status.local).as_bytes()),
        ("myshardid", _) => reply.bulk(long_id(0).as_bytes()),
        ("info", _) => reply.verbatim("txt", summary(&status).as_bytes()),
        (_, None) => reply.error(NO_MASTER),
        ("slots", Some(master)) => slots(&status, master, reply),
        ("shards", Some(_)) => shards(&status, reply),
        ("nodes", Some(master)) => {
            let lines: String = known(&status).map(|it| line(&status, master, it) + "\n").collect();
            reply.verbatim("txt", lines.as_bytes());
        }
        (_, Some(master)) => {
            let followers = || known(&status).filter(|node| node.id != master.id);
            reply.array(followers().count());
            followers().for_each(|node| reply.bulk(line(&status, master, node).as_bytes()));
        }
    }
}

/// Where a command belongs, if this node sends clients on and is not the master.
pub(crate) fn redirection(
    session: &Session,
    turn: &Turn,
    spec: &CommandSpec,
    request: &Request<'_>,
) -> Option<String> {
    // The programs of this project know that any node will do.
    let knows_better = || session.client.names().library.starts_with("warlock-");
    if turn.shared.lease.held(|| turn.now).is_some() || knows_better() {
        return None;
    }
    let (status, slot) = (status(turn), key_slot(spec.keys_named(request).first()?));
    let (host, port) = split_address(&master(&status).filter(|it| it.id != status.local)?.addr);
    Some(format!("MOVED {slot} {host}:{port}"))
}

fn slots(status: &Status, master: &NodeStatus, reply: &mut ReplyWriter<'_>) {
    let followers = || known(status).filter(|node| node.id != master.id && node.state == State::Up);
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
}

fn shards(status: &Status, reply: &mut ReplyWriter<'_>) {
    reply.array(1);
    reply.map(2);
    reply.bulk(b"slots");
    reply.array(2);
    reply.integer(0);
    reply.integer(LAST_SLOT);
    reply.bulk(b"nodes");
    reply.array(known(status).count());
    for node in known(status) {
        let (host, port) = split_address(&node.addr);
        let role = if node.role == Role::Master { "master" } else { "replica" };
        let health = match node.state {
            State::Up => "online",
            State::Recovering => "loading",
            State::Down | State::Faulty => "fail",
        };
        reply.map(7);
        for word in
            ["id", &long_id(node.id), "ip", host, "endpoint", host, "role", role, "health", health]
        {
            reply.bulk(word.as_bytes());
        }
        for (name, number) in [("port", port.into()), ("replication-offset", integer(node.applied))]
        {
            reply.bulk(name.as_bytes());
            reply.integer(number);
        }
    }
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

/// What `CLUSTER INFO` says.
fn summary(status: &Status) -> String {
    let (all, has_master) = (LAST_SLOT + 1, status.master.is_some());
    let served = if has_master { all } else { 0 };
    let numbers = [
        ("slots_assigned", all),
        ("slots_ok", served),
        ("slots_pfail", 0),
        ("slots_fail", all - served),
        ("known_nodes", integer(status.nodes.len() as u64)),
        ("size", 1),
        ("current_epoch", integer(status.view)),
        ("my_epoch", integer(status.view)),
    ];
    let mut text = format!("cluster_state:{}\r\n", if has_master { "ok" } else { "fail" });
    for (name, number) in numbers {
        let _ = write!(text, "cluster_{name}:{number}\r\n");
    }
    text
}

/// The members whose address for clients is known.
fn known(status: &Status) -> impl Iterator<Item = &NodeStatus> {
    status.nodes.iter().filter(|node| !node.addr.is_empty())
}

fn master(status: &Status) -> Option<&NodeStatus> {
    known(status).find(|node| Some(node.id) == status.master)
}

/// The id of a node as Redis has them.
fn long_id(node: u16) -> String {
    format!("{node:040}")
}

const LAST_SLOT: i64 = 16383;

const NO_MASTER: &str = "CLUSTERDOWN no master with a quorum can be reached";
