//! Operators change the length of the lease, for the cluster and in the settings of single nodes.

use std::fmt::Display;

use warlock_node::ToAcceptor;
use warlock_node::api::worker::{Chunk, WorkerRequest};
use warlock_node::assembly::Embedder;
use warlock_paxos::{Span, Timing};
use warlock_store::{Directive, Settings};

use super::super::World;
use super::super::queue::NodeIndex;

/// The lengths that operators choose, in milliseconds. The longest still lets a healed cluster
/// serve in time.
const LENGTHS: [u64; 3] = [250, 500, 900];

impl World {
    /// An operator sets the lease of the cluster through a node, or leaves it to the settings.
    pub(in super::super) fn set_lease(&mut self, index: NodeIndex) {
        let (length, time) = (self.draw_lease(), self.time);
        let length = if self.random.chance(150) { 0 } else { length };
        if !self.nodes[index].is_awake(time) {
            return;
        }
        self.counters.lease_set += 1;
        self.trace_node(index, || format!("is asked for a lease of {length} ms"));
        self.configure(index, Settings::LEASE, length);
    }

    /// Has a node propose a cluster setting.
    pub(in super::super) fn configure(&mut self, index: NodeIndex, name: &str, to: impl Display) {
        let (changes, mut chunk) = (format!("{name}\n{to}\n"), Chunk::default());
        Directive::Configure(changes.as_bytes()).encode(&mut chunk.entries);
        let request = WorkerRequest::Write(chunk);
        self.embedded(index).with_host(|host, now, out| host.handle_ask(now, request, out));
        self.settle_if_running(index);
    }

    /// An operator may have edited the settings of a node that starts. The old program would be
    /// refused then.
    pub(super) fn maybe_edit_lease(&mut self, index: NodeIndex) {
        if self.profile.weights.lease > 0 && self.stays_newest() && self.random.chance(300) {
            self.counters.lease_edited += 1;
            self.nodes[index].lease = Span::from_millis(self.draw_lease());
        }
    }

    /// The milliseconds of a lease. The shortest would keep no master between regions.
    fn draw_lease(&mut self) -> u64 {
        let shortest = usize::from(self.profile.regions.one_way > 0);
        self.random.pick(&LENGTHS[shortest..])
    }

    /// The timing in the settings of a node.
    pub(super) fn timing_of(&self, index: NodeIndex) -> Timing {
        Self::TIMING.with_lease(self.nodes[index].lease)
    }

    /// No lease of this run is longer.
    pub(in super::super) const fn longest_lease(&self) -> Span {
        match self.profile.weights.lease {
            0 => Self::TIMING.lease(),
            _ => Span::from_millis(LENGTHS[LENGTHS.len() - 1]),
        }
    }

    /// Has the longest grant recorded at the next tick.
    pub(super) fn order_grant_record(&mut self, index: NodeIndex, grant: Span) {
        if let Some(process) = &mut self.nodes[index].process {
            process.unrecorded_grant = Some(grant);
        }
    }

    /// Records the longest grant, unless the disk hangs or fails.
    pub(super) fn record_grant(&mut self, index: NodeIndex) {
        let hangs = self.nodes[index].disk_latency.stall(self.time).is_some();
        let Some(process) = &mut self.nodes[index].process else { return };
        let Some(grant) = process.unrecorded_grant.filter(|_| !hangs) else { return };
        if process.identity.record_grant(grant, true).is_ok() {
            process.unrecorded_grant = None;
            self.counters.grant_recorded += 1;
            self.embedded(index).tell_acceptor(ToAcceptor::GrantRecorded);
        }
    }
}
