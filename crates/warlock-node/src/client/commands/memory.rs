//! `MEMORY`, except for `USAGE`, which reads the data.

use warlock_resp::{ReplyWriter, Request};

use crate::api::status::NodeStatus;

use crate::client::commands::topology::{self, integer};
use crate::client::connection::state::DATABASES;
use crate::client::worker::Turn;

/// Answers `MEMORY`.
pub(crate) fn run(turn: &Turn, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match request.arg(1).unwrap_or_default().to_ascii_lowercase().as_slice() {
        b"doctor" => reply.verbatim("txt", diagnosis(&Facts::of(turn)).as_bytes()),
        b"stats" => stats(&Facts::of(turn), reply),
        b"purge" => reply.simple("OK"),
        b"malloc-stats" => reply.bulk(b"Stats not supported for the current allocator"),
        _ => {
            if let Some(spec) = warlock_store::lookup(b"memory") {
                warlock_store::help_reply(spec, reply);
            }
        }
    }
}

/// What clients of this node hold: incomplete requests and unsent replies, in bytes.
pub(crate) fn buffered(turn: &Turn) -> u64 {
    let clients = turn.front.registry.all();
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
    fn of(turn: &Turn) -> Self {
        let (process, store) = (turn.front.surroundings.process(), &turn.shared.store);
        let status = topology::status(turn);
        let is_full = |node: &&NodeStatus| node.memory_full;
        Self {
            resident: process.resident_bytes,
            resident_max: process.resident_bytes_max,
            dataset: store.used_bytes(),
            clients: buffered(turn),
            clients_max: turn.front.limits.memory as u64,
            keys: (0..DATABASES).map(|database| store.keys(database)).sum(),
            full: status.nodes.iter().filter(is_full).map(|node| node.id).collect(),
        }
    }
}

/// Answers `MEMORY STATS` with those facts of Redis that this node knows.
fn stats(facts: &Facts, reply: &mut ReplyWriter<'_>) {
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
}

/// `part` of `whole`, with two decimals.
fn percent(part: u64, whole: u64) -> f64 {
    let hundredths = u128::from(part) * 10_000 / u128::from(whole.max(1));
    f64::from(u32::try_from(hundredths).unwrap_or(u32::MAX)) / 100.0
}

/// What `MEMORY DOCTOR` says, to Sam as in Redis.
fn diagnosis(facts: &Facts) -> String {
    let mut issues = Vec::new();
    if !facts.full.is_empty() {
        let nodes: Vec<String> = facts.full.iter().map(|node| format!("n{node}")).collect();
        issues.push(format!(
            "The data takes as much memory as it may on {}: delete keys, or raise \
             backend.memory_max on all nodes.",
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
