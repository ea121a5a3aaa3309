//! `ROLE` and `WARLOCK`: the cluster as this node sees it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::Serialize;
use warlock_resp::{ReplyWriter, Request};

use crate::api::operations::MembershipFacts;
use crate::api::status::{NodeStatus, State, Status};
use crate::api::worker::{Bulletin, Maintenance};
use crate::util::address::split_address;

use crate::client::Pose;
use crate::client::worker::Turn;

/// The cluster as the core last described it.
pub(crate) fn status(turn: &Turn) -> Arc<Status> {
    Arc::clone(&turn.shared.status.lock())
}

/// Whether clients are told that this node is a master.
pub(crate) fn poses_as_master(turn: &Turn) -> bool {
    let status = status(turn);
    status.master == Some(status.local) || turn.front.identity.pose == Pose::Master
}

/// What Redis calls the way in which this node works.
pub(crate) fn mode(turn: &Turn) -> &'static str {
    if turn.front.identity.pose == Pose::Cluster { "cluster" } else { "standalone" }
}

/// Nodes other than this one that answer, with their client address: what a master calls its
/// followers.
pub(crate) fn others(status: &Status) -> impl Iterator<Item = (&str, u16, &NodeStatus)> {
    let followers =
        status.nodes.iter().filter(|node| node.id != status.local && node.state != State::Down);
    followers.map(|node| {
        let (host, port) = split_address(&node.addr);
        (host, port, node)
    })
}

/// The master's client address, if one is known.
pub(crate) fn master_address(status: &Status) -> Option<(&str, u16)> {
    let master = status.nodes.iter().find(|node| Some(node.id) == status.master)?;
    Some(split_address(&master.addr))
}

/// Slots that this node has applied.
pub(crate) fn applied(turn: &Turn) -> u64 {
    turn.shared.store.next_slot().saturating_sub(1)
}

/// Answers `ROLE`.
pub(crate) fn role(turn: &Turn, reply: &mut ReplyWriter<'_>) {
    let status = status(turn);
    let applied = integer(applied(turn));
    if poses_as_master(turn) {
        let followers: Vec<_> = others(&status).collect();
        reply.array(3);
        reply.bulk(b"master");
        reply.integer(applied);
        reply.array(followers.len());
        for (host, port, node) in followers {
            reply.array(3);
            reply.bulk(host.as_bytes());
            reply.bulk(port.to_string().as_bytes());
            reply.bulk(node.applied.to_string().as_bytes());
        }
        return;
    }
    let master = master_address(&status);
    let (host, port) = master.unwrap_or(("", 0));
    reply.array(5);
    reply.bulk(b"slave");
    reply.bulk(host.as_bytes());
    reply.integer(i64::from(port));
    reply.bulk(if master.is_some() { b"connected" } else { b"connect" });
    reply.integer(applied);
}

/// Answers `WARLOCK`, except for `READY`, which needs a proof and not an opinion, and for what
/// changes the cluster.
pub(crate) fn run(turn: &mut Turn, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    let word = request.arg(1).unwrap_or_default().to_ascii_uppercase();
    match word.as_slice() {
        b"STATUS" => {
            // The rest may be a tick old, but a new cluster never shows an old version.
            let feature_version = turn.shared.store.feature_version();
            json(&Status { feature_version, ..Status::clone(&status(turn)) }, reply);
        }
        b"MEMBERS" => json(&status(turn).nodes, reply),
        b"MEMBERSHIP" => {
            let membership = Arc::clone(&turn.shared.membership.lock());
            let node = turn.front.identity.node;
            json(&MembershipFacts::new(node, &membership), reply);
        }
        b"DIGEST" => {
            // Both of one moment: only then can they be compared with another node's.
            let checkpoint = turn.shared.store.checkpoint();
            reply.map(2);
            reply.bulk(b"applied");
            reply.integer(integer(checkpoint.next_slot.saturating_sub(1)));
            reply.bulk(b"digest");
            reply.bulk(format!("{:016x}", checkpoint.digest).as_bytes());
        }
        b"SNAPSHOT" => {
            turn.shared.snapshot_wanted.store(true, Ordering::Relaxed);
            reply.simple("OK");
        }
        b"DRAIN" => {
            turn.tell(Bulletin::Maintenance(Maintenance::Moving));
            reply.integer(integer(turn.shared.notified.load(Ordering::Relaxed)));
        }
        b"VERSION" => reply.bulk(turn.front.identity.version.as_bytes()),
        b"HELP" => {
            if let Some(spec) = warlock_store::lookup(b"warlock") {
                warlock_store::help_reply(spec, reply);
            }
        }
        _ => reply.error("ERR unknown subcommand. Try WARLOCK HELP."),
    }
}

/// A count as RESP writes it.
pub(crate) fn integer(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn json(value: &impl Serialize, reply: &mut ReplyWriter<'_>) {
    match serde_json::to_vec(value) {
        Ok(text) => reply.bulk(&text),
        Err(error) => reply.error(&format!("ERR cannot describe the cluster: {error}")),
    }
}
