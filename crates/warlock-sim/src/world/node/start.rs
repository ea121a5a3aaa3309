//! Starts, kills and restarts processes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use warlock_node::assembly::{self, Embedder};
use warlock_node::client::limits::Limits;
use warlock_node::{
    Bootstrap, HostOptions, LogUse, Overview, PeerFacts, Recovery, RecoveryOptions, Shared,
    SnapshotWorker, StartRegister,
};
use warlock_paxos::limits::ACCEPTED_BYTES_MAX;
use warlock_paxos::{Instant, Membership, Node, NodeId, Span, Timing};
use warlock_store::Backend;
use warlock_wal::{FaultyDisk, Outcome, Replay, Secret};

use super::super::World;
use super::super::profile::MILLISECOND;
use super::super::queue::{Event, NodeIndex};
use super::front::Front;
use super::peers::BACKLOG_SCALE;
use super::{Process, engine};

/// Parts of a simulated state machine: several, so that commands touch more than one of them, and
/// no more, because a process begins with making them.
pub(super) const SHARDS: usize = 16;

/// The name of every simulated cluster.
pub(super) const CLUSTER: &str = "sim";

impl World {
    /// The spans of the protocol: the defaults, which is what runs.
    pub(in super::super) const TIMING: Timing = Timing::DEFAULT;

    /// Starts the process of a node: it recovers what its disk holds.
    pub(in super::super) fn start(&mut self, index: NodeIndex) {
        let time = self.time;
        self.nodes[index].is_starting = false;
        if self.nodes[index].process.is_some() || self.nodes[index].lost.is_some() {
            return;
        }
        self.counters.starts += 1;
        self.maybe_edit_list(index);
        self.maybe_edit_lease(index);
        let crash = !self.is_calm && self.random.rarely(self.profile.crash_in_recovery);
        let (entropy, steps) = (self.random.bits(), self.random.between(1, 24));
        let seed = self.new_seed();
        let options = self.recovery_options(index, entropy, seed);
        let (disk, forgets) = (self.nodes[index].disk.clone(), self.nodes[index].forgets.take());
        if crash {
            disk.crash_at(disk.steps() + steps);
        }
        let recovered = self.with_backend(options, &disk).and_then(|options| {
            let recovery = forgets
                .map_or(Ok(false), |below| Recovery::forget(disk.clone(), &options, below))
                .and_then(|_| Recovery::run(disk.clone(), &options))
                .map_err(|error| error.to_string())?;
            engine::remove_former(&options, &disk).map(|()| recovery)
        });
        if forgets.is_some() {
            let id = self.nodes[index].id;
            self.checks.immutability.observe_forgotten(id);
        }
        let node = &mut self.nodes[index];
        if node.disk.is_crashed() {
            self.counters.crash_in_recovery += 1;
            self.trace_node(index, || String::from("loses power while it recovers"));
            self.reboot(index, true);
            self.start_later(index, 200 * MILLISECOND);
            return;
        }
        node.disk.crash_at(u64::MAX);
        match recovered {
            Ok(recovery) => {
                node.start += 1;
                node.clock_record.note_start();
                node.scheduler.resume(time);
                self.run_process(index, recovery);
            }
            Err(reason) => self.refused_to_start(index, &reason),
        }
    }

    /// What the directory of a node is opened with.
    pub(in super::super) fn recovery_options(
        &self,
        index: NodeIndex,
        entropy: u64,
        seed: Secret,
    ) -> RecoveryOptions<'static> {
        RecoveryOptions {
            cluster: CLUSTER,
            node: self.nodes[index].id,
            segment_bytes: self.profile.segment_bytes,
            shards: SHARDS,
            backend: Backend::Memory,
            former: None,
            seed,
            entropy,
            grant: self.timing_of(index).grant(),
            feature_version: self.nodes[index].feature_version,
            boot: 0,
            syncs: true,
            crew: |work| work(),
        }
    }

    fn run_process(&mut self, index: NodeIndex, recovery: Recovery<FaultyDisk>) {
        let (now, node) = (self.now(index).boot, self.nodes[index].id);
        let membership = recovery.membership.clone().unwrap_or_else(Membership::unknown);
        self.observe_restart(index, &recovery.roles, recovery.recorded);
        self.observe_view(index, &membership, recovery.incarnation);
        self.remembers_only(index, recovery.roles.leader.applied);
        let admitted = membership.admits(node, recovery.incarnation);
        self.counters.retired_start += u64::from(recovery.membership.is_some() && !admitted);
        let overview = overview(node, &membership, self.members());
        let status = overview.status(now, recovery.roles.leader.applied);
        let long_batch = self.long_batch();
        let options = self.host_options(index, &recovery, overview, long_batch);
        let Recovery { wal, snapshots, applier, reader, roles, replay, identity, life, .. } =
            recovery;
        let timing = self.timing_of(index);
        let mut starts = StartRegister::new(node, life, identity.notes(), timing.patience(), now);
        starts.enter(now, &membership);
        self.nodes[index].incarnation = identity.incarnation();
        self.nodes[index].trust.lost_power = false;
        let can_clock_stop = self.is_virtual(index);
        let shared = Arc::new(Shared { can_clock_stop, ..Shared::new(reader, status) });
        let limits = client_limits(options.long_command);
        let machine = self.machine(applier, &shared.store, roles.leader.log_time);
        let ballot = roles.leader.ballot;
        let (host, mut roles) =
            assembly::assemble(options, Arc::clone(&shared), machine, roles, timing, now);
        roles.replica.limit_log(self.profile.log_kept, 16 * self.profile.log_kept);
        roles.acceptor.limit_accepted(ACCEPTED_BYTES_MAX / BACKLOG_SCALE);
        if self.stays_newest() {
            roles.acceptor.limit_promise(self.profile.promise_bytes_max);
        }
        let started = replayed(Node::new(node, roles, now), replay, now);
        let listed = self.nodes[index].listed.clone();
        let founding = Bootstrap::resumed(node, listed, &identity, recovery.membership.is_some());
        self.nodes[index].process = Some(Box::new(Process {
            node: started,
            front: Front::new(&shared, node.number(), self.profile.workers, limits, now),
            host,
            shared,
            wal,
            desk: SnapshotWorker::new(snapshots),
            identity,
            unrecorded_grant: None,
            founding,
            starts,
            log: VecDeque::new(),
            syncing: Vec::new(),
            appended: 0,
            syncing_since: self.time,
            master: (None, self.time),
            desk_at: None,
            work: None,
            ballot,
            has_work: false,
            log_clock: None,
            reads: BTreeMap::new(),
            serves: None,
            read_lease: (ballot, None),
        }));
        self.nodes[index].clock.begin();
        self.trace_node(index, || String::from("starts"));
        self.observe_zombie(index, admitted);
        self.observe_started(index);
        self.settle(index);
        if let Some(process) = &mut self.nodes[index].process {
            process.host.handle_recovered(now);
            process.node.wait_for_applying();
        }
        self.connect_all(index);
    }

    /// Half of the machines are virtual, unless all clocks stop.
    const fn is_virtual(&self, index: NodeIndex) -> bool {
        self.profile.stops_clocks || index.is_multiple_of(2) == self.profile.is_first_virtual
    }

    fn host_options(
        &self,
        index: NodeIndex,
        recovery: &Recovery<FaultyDisk>,
        overview: Overview,
        long_batch: usize,
    ) -> HostOptions {
        HostOptions {
            node: self.nodes[index].id,
            support: self.support(index),
            request_timeout: Span::from_nanos(self.profile.request_timeout),
            long_command: self.profile.slow.long_command,
            long_batch,
            memory_max: self.profile.cast.memory_max(),
            machine_memory: None,
            snapshot_after_bytes: self.profile.snapshot_after,
            undo: Self::undo_limits(index),
            log_reserve_bytes: 2 * self.profile.segment_bytes,
            log_start: recovery.log_start,
            fallback: recovery.fallback,
            kept: recovery.kept,
            // It matters only with a backing Redis.
            follows_reset: false,
            incarnation: recovery.incarnation,
            overview,
        }
    }

    /// A node that runs dials all others, and does what it does every tenth of a second.
    fn connect_all(&mut self, index: NodeIndex) {
        let start = self.nodes[index].start;
        for other in 0..self.nodes.len() {
            if other != index {
                let link = self.network.link(index, other);
                self.network.links[link].close();
                self.network.links[link].retry = 0;
                let at = self.time + self.random.below(5 * MILLISECOND);
                self.queue.push(at, Event::Dial { link, start });
            }
        }
        self.queue.push(self.time, Event::Tick { node: index, start });
    }

    /// What a node does every tenth of a second.
    pub(in super::super) fn tick(&mut self, index: NodeIndex) {
        let now = self.now(index).boot;
        let start = self.nodes[index].start;
        let Some(process) = &mut self.nodes[index].process else { return };
        let log = LogUse { written: process.wal.stats().bytes_written, held: process.wal.bytes() };
        let (tells, ballot) = (process.starts.handle_tick(now), process.ballot);
        self.embedded(index).with_host(|host, now, out| host.handle_tick(now, log, ballot, out));
        self.record_grant(index);
        self.record_met(index);
        if tells {
            self.tell_met(index);
        }
        self.settle(index);
        self.found(index);
        self.vary_batch_budget(index);
        self.make_room(index);
        self.sweep(index);
        let at = self.time + warlock_node::TICK.nanos();
        self.queue.push(at, Event::Tick { node: index, start });
    }

    /// Starts a node within `span` nanoseconds.
    pub(in super::super) fn start_later(&mut self, index: NodeIndex, span: u64) {
        let at = self.time + self.random.between(MILLISECOND, span.max(2 * MILLISECOND));
        let node = &mut self.nodes[index];
        if !node.is_starting && node.lost.is_none() {
            node.is_starting = true;
            self.queue.push(at, Event::Start { node: index });
        }
    }

    /// Ends a process at once, between two steps of its disk if it is at work. With `power`, the
    /// machine loses power with it; what was not synced may be lost.
    pub(in super::super) fn kill(&mut self, index: NodeIndex, power: bool) {
        if self.nodes[index].process.is_none() {
            return;
        }
        if self.random.chance(700) && self.crash_in_io(index) {
            self.counters.crash_in_io += 1;
        }
        self.end(index, power);
        self.reboot(index, power);
    }

    /// The process is gone: its connections break, and nobody remembers what it had in memory.
    pub(in super::super) fn end(&mut self, index: NodeIndex, power: bool) {
        let node = &self.nodes[index];
        if node.is_unreliable && node.image.is_none() && self.profile.weights.set_back > 0 {
            self.take_image(index);
        }
        self.observe_end(index);
        self.end_for_actors(index);
        self.trace_node(index, || String::from(if power { "loses power" } else { "ends" }));
        if !power {
            self.send_obituaries(index);
        }
        let Some(process) = self.nodes[index].process.take() else { return };
        let clients = process.front.clients();
        drop(process);
        let node = &mut self.nodes[index];
        node.start += 1;
        node.scheduler.resume(self.time);
        node.disk_latency.end_stall_at(self.time);
        node.clock.thaw(self.time);
        for event in node.scheduler.take_deferred() {
            self.queue.push(self.time, event);
        }
        for other in 0..self.nodes.len() {
            if other == index {
                continue;
            }
            let own = self.network.link(index, other);
            self.network.links[own].close();
            // A killed process says goodbye through its system, a machine without power does not.
            let silence = if power { self.random.between(1, 2000) } else { 1 };
            let theirs = self.network.link(other, index);
            self.break_at(theirs, self.time + silence * MILLISECOND);
        }
        for (client, connection) in clients {
            let silence = if power { self.random.between(1, 500) } else { 1 };
            let at = self.time + silence * MILLISECOND;
            self.queue.push(at, Event::ClientClosed { client, connection });
        }
    }

    /// What the disk holds after a process or its machine went down.
    fn reboot(&mut self, index: NodeIndex, power: bool) {
        let outcome = match power {
            true => self.random.pick(&[Outcome::Lost, Outcome::Torn, Outcome::Reordered]),
            false => Outcome::Kept,
        };
        let node = &mut self.nodes[index];
        let has_lied = node.trust.is_lying || node.trust.lied;
        let state_lost = power && has_lied && node.is_unreliable;
        // One that may not fail any more, as another node does in its place, has written it back.
        let is_kept = node.is_hurt_at_the_end() || (has_lied && !state_lost);
        let outcome = if is_kept && power { Outcome::Kept } else { outcome };
        match outcome {
            Outcome::Kept => {}
            Outcome::Lost => self.counters.disk_lost += 1,
            Outcome::Torn | Outcome::Reordered => self.counters.disk_torn += 1,
        }
        node.disk = node.disk.restart(outcome);
        node.trust.is_lying = false;
        node.trust.lost_power |= outcome != Outcome::Kept;
        if power {
            node.clock.reboot(self.time, &mut self.random);
        }
        if state_lost {
            // The disk said "synced" and forgot: no reader can tell (the log ends cleanly, only
            // earlier), and a promise may be gone. The rule for such a node is P7, a new member
            // in its place; here it stays down.
            self.lose(index, "its disk lied about a sync and then lost power");
        }
    }

    /// A node that may never vote again.
    pub(in super::super) fn lose(&mut self, index: NodeIndex, reason: &'static str) {
        self.trace_node(index, || format!("is lost: {reason}"));
        self.nodes[index].lost = Some(reason);
    }

    /// The log could not be written: the node stops itself (P8), and is started again later.
    pub(in super::super) fn stop_by_disk(&mut self, index: NodeIndex) {
        self.counters.stopped_by_disk += 1;
        self.trace_node(index, || String::from("stops: its log cannot be written"));
        self.end(index, false);
        // What a failed sync left in caches would pretend to be durable: its machine is rebooted.
        self.reboot(index, true);
        self.start_later(index, 500 * MILLISECOND);
    }

    fn refused_to_start(&mut self, index: NodeIndex, reason: &str) {
        self.counters.refused_start += 1;
        self.trace_node(index, || format!("refuses to start: {reason}"));
        if self.nodes[index].is_unreliable {
            self.lose(index, "it found its disk damaged");
        } else if self.is_calm {
            self.refusal_without_reason(index, reason);
        } else {
            // A full or failing disk: it works again after a while.
            self.reboot(index, true);
            self.start_later(index, 500 * MILLISECOND);
        }
    }

    /// All nodes with addresses, which nothing uses.
    fn members(&self) -> BTreeMap<NodeId, String> {
        self.nodes.iter().map(|node| (node.id, node.name.clone())).collect()
    }

    /// What no other data directory is made of.
    pub(in super::super) fn new_seed(&mut self) -> Secret {
        let mut bytes = [0; Secret::LENGTH];
        bytes[..8].copy_from_slice(&self.random.bits().to_le_bytes());
        bytes[8..16].copy_from_slice(&self.random.bits().to_le_bytes());
        Secret::new(bytes)
    }
}

/// What every simulated node says of itself when it connects.
pub(super) fn peer_facts() -> PeerFacts {
    PeerFacts { version: String::from("sim"), ..PeerFacts::default() }
}

fn overview(
    node: NodeId,
    membership: &Membership,
    addresses: BTreeMap<NodeId, String>,
) -> Overview {
    let patience = World::TIMING.patience();
    Overview::new(node, CLUSTER.to_owned(), membership, addresses, peer_facts(), patience)
}

fn client_limits(long_command: usize) -> Limits {
    let limits = Limits { long_command, ..Limits::DEFAULT };
    // The links would carry all such short commands whole, and leave their parts untested.
    if long_command <= 200 { Limits { whole_command_time: Span::ZERO, ..limits } } else { limits }
}

/// Has `node` apply the log on its disk.
fn replayed(mut node: Node, replay: Replay<FaultyDisk>, now: Instant) -> Node {
    for part in replay {
        let part = part.expect("no fault strikes between the recovery and the replay");
        node.with_replica(|replica, out| replica.start(now, part, out));
    }
    node
}
