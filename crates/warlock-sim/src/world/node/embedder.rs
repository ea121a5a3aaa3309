//! The simulator's side of the [assembled node](warlock_node::assembly): requests reach the roles
//! at once, and I/O becomes events in virtual time.

use warlock_node::api::worker::Answer;
use warlock_node::assembly::{self, Embedder};
use warlock_node::{
    Control, Effect, Fatal, Host, SnapshotJob, StartRegister, ToAcceptor, ToLeader, ToReplica, Work,
};
use warlock_paxos::{Instant, Message, NodeId, Slot, SnapshotChunk};

use super::super::World;
use super::super::queue::NodeIndex;
use super::Process;
use super::log::LogOp;

/// One node of the world. Every call does nothing once its process has ended.
pub(in super::super) struct Embedded<'a> {
    world: &'a mut World,
    index: NodeIndex,
    /// A slot whose digest is to be checked if the next call of the host applies it.
    applying: Option<Slot>,
}

impl World {
    /// The node at `index`, as the assembly sees it.
    pub(in super::super) const fn embedded(&mut self, index: NodeIndex) -> Embedded<'_> {
        Embedded { world: self, index, applying: None }
    }
}

impl Embedded<'_> {
    /// Checks the state's digest right after `slot` is applied, before any effect follows.
    pub(super) const fn applying(mut self, slot: Option<Slot>) -> Self {
        self.applying = slot;
        self
    }

    /// The running process, and the time on its clock.
    fn process(&mut self) -> Option<(&mut Process, Instant)> {
        let now = self.world.now(self.index).boot;
        Some((self.world.nodes[self.index].process.as_mut()?, now))
    }
}

impl Embedder for Embedded<'_> {
    fn with_host(&mut self, act: impl FnOnce(&mut Host, Instant, &mut Vec<Effect>)) {
        let Some((process, now)) = self.process() else { return };
        let mut effects = Vec::new();
        act(&mut process.host, now, &mut effects);
        let applied = process.host.applied();
        if let Some(slot) = self.applying.take().filter(|slot| applied > *slot) {
            self.world.observe_applied(self.index, slot);
        }
        for effect in effects {
            if self.process().is_some() {
                assembly::route_effect(self, effect);
            }
        }
    }

    fn with_starts<T>(&mut self, act: impl FnOnce(&mut StartRegister) -> T) -> Option<T> {
        self.process().map(|(process, _)| act(&mut process.starts))
    }

    fn tell_acceptor(&mut self, request: ToAcceptor) {
        let Some((process, _)) = self.process() else { return };
        request.deliver(&mut process.node.acceptor);
    }

    fn tell_leader(&mut self, request: ToLeader) {
        let Some((process, now)) = self.process() else { return };
        let mut dry_run = None;
        process.node.with_leader(now, |leader, out| dry_run = request.deliver(leader, now, out));
        if let Some(dry_run) = dry_run {
            assembly::handle_dry_run(self, dry_run);
        }
    }

    fn tell_replica(&mut self, request: ToReplica) {
        self.world.observe_request(self.index, &request);
        let Some((process, now)) = self.process() else { return };
        process.node.with_replica(|replica, out| request.deliver(replica, now, out));
    }

    fn answer(&mut self, worker: usize, answer: Answer) {
        self.world.answer(self.index, worker, answer);
    }

    fn apply(&mut self, work: Box<Work>) {
        self.world.begin_work(self.index, work);
    }

    fn run_snapshot_job(&mut self, job: SnapshotJob) {
        let is_write = matches!(job, SnapshotJob::Take { .. } | SnapshotJob::WriteBack { .. });
        if !(is_write && self.world.spares_snapshot(self.index)) {
            self.world.order(self.index, job);
        }
    }

    fn truncate_log(&mut self, below: Slot) {
        self.world.write_log(self.index, LogOp::Truncate(below));
    }

    fn send_chunk(&mut self, to: NodeId, chunk: SnapshotChunk) {
        // An injected memory error must not spread to a peer.
        if self.world.nodes[self.index].memory_error.slot.is_none_or(|wrong| wrong >= chunk.slot) {
            self.world.send(self.index, to, &Message::SnapshotChunk(chunk));
        }
    }

    fn send_note(&mut self, to: NodeId, note: &Message) {
        if self.world.nodes[self.index].process.is_some() {
            self.world.send(self.index, to, note);
        }
    }

    fn control(&mut self, control: Control) {
        match control {
            Control::Members(membership) => self.world.enter_membership(self.index, &membership),
            Control::RecordGrant(grant) => self.world.order_grant_record(self.index, grant),
            // Simulated operators add nodes and stop processes themselves.
            Control::Join { .. }
            | Control::Joined(..)
            | Control::Retired(_)
            | Control::HandedOver => {}
        }
    }

    fn stop(&mut self, fatal: Fatal) {
        match fatal {
            Fatal::Outdated(reason) => self.world.left_behind(self.index, &reason),
            Fatal::Disk(_) | Fatal::Replay(_) | Fatal::Engine(_) => {
                self.world.stop_by_disk(self.index);
            }
            Fatal::Reset(below) => self.world.reset_node(self.index, below),
            Fatal::Recompute => self.world.recompute(self.index),
            // Only the daemon's own tasks find these.
            Fatal::Retired
            | Fatal::Renamed
            | Fatal::Moved
            | Fatal::Listed
            | Fatal::Settings(_)
            | Fatal::NotAdmitted(_)
            | Fatal::Contested(_) => {}
        }
    }
}
