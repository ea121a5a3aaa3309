//! The `MEMORY` subcommands about the node. `MEMORY USAGE` is a data command.

use super::call::{Call, DONE, NodeView, Outcome, integer};
use super::row::{Row, help, subcommand};
use crate::status::NodeStatus;

const NONDETERMINISTIC: &str =
    "nondeterministic_output request_policy:all_shards response_policy:special";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    subcommand("memory|doctor", 2, |call| call.text(&diagnosis(&Facts::of(call.node))), "")
        .tips(NONDETERMINISTIC)
        .docs("4.0.0", "O(1)", "Say what is wrong with the memory of this node"),
    help("memory|help", "4.0.0"),
    subcommand("memory|malloc-stats", 2, allocator_stats, "").tips(NONDETERMINISTIC)
        .docs("4.0.0", "O(1)", "Get the totals of the allocator"),
    subcommand("memory|purge", 2, |call| call.ok(), "")
        .tips("request_policy:all_shards response_policy:all_succeeded")
        .docs("4.0.0", "O(1)", "Accepted, as the allocator gives memory back by itself"),
    subcommand("memory|stats", 2, stats, "").tips(NONDETERMINISTIC)
        .docs("4.0.0", "O(N) for N clients", "Say what the memory of this node is used for"),
];

fn allocator_stats(call: &mut Call<'_>) -> Outcome {
    let Some(heap) = call.node.front.surroundings.heap() else {
        return call.bulk("Stats not supported for the current allocator");
    };
    call.bulk(format!(
        "Version: {}\nAllocated: {}, active: {}, resident: {}\n",
        heap.allocator, heap.allocated_bytes, heap.active_bytes, heap.resident_bytes
    ))
}

/// Bytes of the incomplete requests and unsent replies of all clients.
pub(super) fn buffered(node: NodeView<'_>) -> u64 {
    let clients = node.front.registry.all();
    clients.iter().map(|client| client.buffered()).map(|(i, o)| (i + o) as u64).sum()
}

/// What memory is used for, in bytes.
struct Facts {
    /// The process, and the most that it ever was.
    resident: u64,
    resident_max: u64,
    dataset: u64,
    clients: u64,
    clients_max: u64,
    keys: u64,
    /// Nodes on which the data takes as much as it may.
    full: Vec<u16>,
}

impl Facts {
    fn of(node: NodeView<'_>) -> Self {
        let (process, store) = (node.front.surroundings.process(), &node.shared.store);
        let status = node.status();
        let is_full = |node: &&NodeStatus| node.memory_full;
        Self {
            resident: process.resident_bytes,
            resident_max: process.resident_bytes_max,
            dataset: store.used_bytes(),
            clients: buffered(node),
            clients_max: node.front.limits.memory as u64,
            keys: store.statistics().keys(),
            full: status.nodes.iter().filter(is_full).map(|node| node.id).collect(),
        }
    }
}

/// Reports the fields of Redis that this node knows.
fn stats(call: &mut Call<'_>) -> Outcome {
    let (facts, reply) = (Facts::of(call.node), &mut call.reply);
    let counts = [
        ("peak.allocated", facts.resident_max),
        ("total.allocated", facts.resident),
        ("clients.normal", facts.clients),
        ("overhead.total", facts.resident.saturating_sub(facts.dataset)),
        ("keys.count", facts.keys),
        ("keys.bytes-per-key", facts.dataset / facts.keys.max(1)),
        ("dataset.bytes", facts.dataset),
    ];
    let shares = [
        ("dataset.percentage", percent(facts.dataset, facts.resident)),
        ("peak.percentage", percent(facts.resident, facts.resident_max)),
    ];
    reply.map(counts.len() + shares.len());
    for (name, bytes) in counts {
        reply.bulk(name.as_bytes());
        reply.integer(integer(bytes));
    }
    for (name, share) in shares {
        reply.bulk(name.as_bytes());
        reply.double(share);
    }
    DONE
}

/// `part` of `whole`, with two decimals.
fn percent(part: u64, whole: u64) -> f64 {
    let hundredths = u128::from(part) * 10_000 / u128::from(whole.max(1));
    f64::from(u32::try_from(hundredths).unwrap_or(u32::MAX)) / 100.0
}

/// The report of `MEMORY DOCTOR`, addressed to Sam as in Redis.
fn diagnosis(facts: &Facts) -> String {
    let mut issues = Vec::new();
    if !facts.full.is_empty() {
        let nodes: Vec<String> = facts.full.iter().map(|node| format!("n{node}")).collect();
        issues.push(format!(
            "The data takes as much memory as it may on {}: delete keys, or raise the limit \
             with CONFIG SET maxmemory.",
            nodes.join(", ")
        ));
    }
    if facts.clients > facts.clients_max / 2 {
        issues.push(
            "Clients hold more than half of client.memory_max, as they do not read their replies \
             or send long requests: CLIENT LIST shows which (qbuf, omem)."
                .to_owned(),
        );
    }
    if issues.is_empty() && facts.dataset < LITTLE {
        return "Hi Sam, this instance is empty or is using very little memory, my issues detector \
                can't be used in these conditions. Please, leave for your mission on Earth and \
                fill it with some data. The new Sam and I will be back to our programming as soon \
                as I finished rebooting.\n"
            .to_owned();
    }
    if issues.is_empty() {
        return "Hi Sam, I can't find any memory issue in your instance. I can only account for \
                what occurs on this base.\n"
            .to_owned();
    }
    let issues: String = issues.iter().map(|issue| format!(" * {issue}\n\n")).collect();
    format!(
        "Sam, I detected a few issues in this Warlock instance memory implants:\n\n{issues}I'm \
         here to keep you safe, Sam. I want to help you.\n"
    )
}

/// With less data than this there is nothing to say, as in Redis; in bytes.
const LITTLE: u64 = 5 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_doctor_names_what_is_wrong_and_nothing_else() {
        let well = || Facts {
            resident: 2 * LITTLE,
            resident_max: 2 * LITTLE,
            dataset: LITTLE,
            clients: 50,
            clients_max: 100,
            keys: 1,
            full: Vec::new(),
        };
        assert!(diagnosis(&well()).contains("can't find any memory issue"));
        assert!(diagnosis(&Facts { dataset: 1, ..well() }).contains("very little memory"));
        let full = diagnosis(&Facts { full: vec![1, 3], ..well() });
        assert!(full.contains("on n1, n3: delete keys") && !full.contains("CLIENT LIST"));
        let crowded = diagnosis(&Facts { clients: 51, dataset: 1, ..well() });
        assert!(crowded.contains("CLIENT LIST") && !crowded.contains("delete keys"));
    }
}
