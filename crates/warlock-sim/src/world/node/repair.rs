//! Repairs a node whose state is wrong when no peer can: all others wait for its snapshot.

use warlock_node::Machine;
use warlock_paxos::{LogTime, encode_membership};
use warlock_wal::{Disk, SnapshotMeta, Snapshots};

use super::super::World;
use super::super::profile::MILLISECOND;
use super::super::queue::NodeIndex;
use super::start::{CLUSTER, SHARDS};
use super::{MemoryError, engine};

const AT_REST: &str = "a disk without faults does what it is told";

impl World {
    /// Restarts a node with the state that the decided log leads to. Its stored states may be
    /// wrong too, so they go. Its log and its promises stay.
    pub(in super::super) fn repair_memory(&mut self, index: NodeIndex) {
        let process = self.nodes[index].process.as_ref().expect("a wrong state has a process");
        let slot = process.host.applied();
        let mut machine = Machine::new(warlock_store::new(SHARDS).0, LogTime::ZERO, 0);
        for (slot, batch) in self.checks.log.range(..slot) {
            machine.replay(*slot, batch.clone());
        }
        let meta = SnapshotMeta {
            cluster: CLUSTER.to_owned(),
            node: self.nodes[index].id,
            slot,
            ballot: process.ballot,
            log_time: machine.log_time(),
            feature_version: machine.feature_version(),
            membership: encode_membership(process.node.leader.membership().record()),
        };
        self.counters.memory_repaired += 1;
        self.trace_node(index, || format!("is given the right state before {slot}"));
        self.kill(index, false);
        let disk = &self.nodes[index].disk;
        if disk.open(engine::FILE).is_ok() {
            disk.remove(engine::FILE).expect(AT_REST);
        }
        let snapshots = Snapshots::new(disk.clone());
        snapshots.remove_all().expect(AT_REST);
        let mut writer = snapshots.begin(&meta).expect(AT_REST);
        machine.applier().snapshot().for_each(|chunk| writer.write_chunk(&chunk).expect(AT_REST));
        writer.finish().expect(AT_REST);
        self.nodes[index].memory_error = MemoryError::default();
        // The others have yet to fetch that state, so their master counts as known from now on.
        self.rest_end = self.time;
        self.start_later(index, 50 * MILLISECOND);
    }
}
