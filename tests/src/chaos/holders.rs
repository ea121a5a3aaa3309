//! Read leases under chaos: an operator who adds and removes holders whatever else is going on,
//! and the search for a holder that a fault is meant for.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use serde_json::Value as Json;
use warlock_resp::Value;
use warlock_support::client::{Client, text};

use super::arena::Arena;
use super::meter::Meter;
use super::random::Random;
use crate::wait::poll;

/// The operator gives a node this long: it may be paused or cut off.
const PATIENCE: Duration = Duration::from_millis(500);
/// Longest wait for a holder before an episode that is meant for one.
const HOLDER_WAIT: Duration = Duration::from_secs(3);
/// In so many of a hundred cases the operator adds a node, and else removes it.
const ADD_PERCENT: u64 = 88;
/// The field of `INFO` that counts the reads which a node answered under its read lease.
const LOCAL_READS: &str = "reads_leased:";

/// The operator.
#[derive(Debug)]
pub(super) struct Placer {
    /// Each node, and the local reads that it had counted when it was asked last.
    nodes: Vec<(SocketAddr, u64)>,
    random: Random,
    meter: Arc<Meter>,
}

impl Placer {
    /// One for the nodes with these addresses.
    pub(super) fn new(nodes: &[SocketAddr], seed: u64, meter: Arc<Meter>) -> Self {
        let nodes = nodes.iter().map(|address| (*address, 0)).collect();
        Self { nodes, random: Random::new(seed, 2), meter }
    }

    /// Adds all nodes, and then adds or removes one after the other until the run is over. A node
    /// that does not answer is left as it is.
    pub(super) fn run(mut self) {
        for position in 0..self.nodes.len() {
            self.visit(position, "ADD");
        }
        while !self.meter.is_over() {
            thread::park_timeout(Duration::from_millis(self.random.within(50, 600)));
            let position = self.random.index(self.nodes.len());
            let verb = if self.random.percent(ADD_PERCENT) { "ADD" } else { "REMOVE" };
            self.visit(position, verb);
        }
    }

    fn visit(&mut self, position: usize, verb: &str) -> Option<()> {
        let (address, counted) = &mut self.nodes[position];
        let mut client = Client::connect(*address).ok()?;
        client.set_timeout(PATIENCE);
        let info = text(&client.call(&["INFO", "stats"]).ok()?);
        let count = info.lines().find_map(|line| line.strip_prefix(LOCAL_READS)?.parse().ok())?;
        // A lower count is that of a new process.
        let before = std::mem::replace(counted, count);
        self.meter
            .local_reads
            .fetch_add(count.checked_sub(before).unwrap_or(count), Ordering::Relaxed);
        // The node at an address is replaced now and then.
        let Value::Bulk(facts) = client.call(&["WARLOCK", "MEMBERSHIP"]).ok()? else { return None };
        let id = serde_json::from_slice::<Json>(&facts).ok()?["node"].to_string();
        client.call(&["WARLOCK", "LOCAL-READS", verb, &id]).ok().map(drop)
    }
}

impl Arena {
    /// Waits until the membership is stable, and for a while until some follower has a read lease.
    ///
    /// # Errors
    /// The membership does not become stable.
    pub(super) fn await_holder(&self) -> Result<(), String> {
        self.await_members()?;
        // One that has kept writes waiting may have to do without for longer.
        let _ = poll(HOLDER_WAIT, || self.holder(1).ok_or_else(String::new));
        Ok(())
    }

    /// The place of a follower with a read lease, if possible the first from `place` on.
    pub(super) fn holder(&self, place: u16) -> Option<u16> {
        let status = self.free_nodes().find_map(|node| node.status().ok())?;
        let holds = |it: &&Json| it["read_lease"] == true && it["id"] != status["master"];
        let holders = status["nodes"].as_array()?.iter().filter(holds);
        let places =
            holders.filter_map(|it| self.place_of(u16::try_from(it["id"].as_u64()?).ok()?));
        places.min_by_key(|other| (*other < place, *other))
    }
}
