//! A simulated node: one machine with its clocks, its disk and at most one process.

mod bootstrap;
pub(super) mod clock_record;
mod embedder;
mod engine;
pub(super) mod front;
mod lease;
pub(super) mod log;
pub(super) mod peers;
mod repair;
mod roles;
pub(super) mod start;
pub(super) mod timing;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use warlock_node::assembly::Embedder;
use warlock_node::{Bootstrap, Host, Shared, SnapshotWorker, StartRegister, ToLeader, Work};
use warlock_paxos::{
    Ballot, FeatureVersion, Incarnation, Instant, LogTime, Node, NodeId, Slot, Span,
};
use warlock_wal::{DiskImage, FaultyDisk, Identity, Wal};

use super::World;
use super::clock::Clock;
use super::second_copies::SecondCopy;
use clock_record::ClockRecord;
use front::Front;
use log::LogOp;
use timing::{DiskLatency, Scheduler};

/// An injected memory error.
#[derive(Debug, Default)]
pub(super) struct MemoryError {
    /// The first slot at which it makes the state differ from the log.
    pub(super) slot: Option<Slot>,
    /// The process has started from a snapshot that contains the error.
    pub(super) is_on_disk: bool,
}

/// A simulated machine. It outlives its processes.
pub(super) struct SimNode {
    pub(super) id: NodeId,
    /// The name in the column log.
    pub(super) name: String,
    pub(super) clock: Clock,
    pub(super) disk: FaultyDisk,
    /// Counts starts and ends of processes, so that events of an earlier process are dropped.
    pub(super) start: u32,
    pub(super) memory_error: MemoryError,
    pub(super) process: Option<Box<Process>>,
    pub(super) scheduler: Scheduler,
    /// A start event is queued.
    pub(super) is_starting: bool,
    /// Why the node is permanently down, if it is.
    pub(super) lost: Option<&'static str>,
    /// The disk may corrupt or lose synced data.
    pub(super) is_unreliable: bool,
    pub(super) disk_latency: DiskLatency,
    /// The machine was rolled back to an earlier image.
    pub(super) is_copy: bool,
    /// Another process runs elsewhere on a copy of its directory.
    pub(super) second_copy: Option<Box<SecondCopy>>,
    /// What the disk held once, and in which start of its directory.
    pub(super) image: Option<(DiskImage, u64)>,
    /// Its directory was lost or replaced: peers refuse it.
    pub(super) is_replaced: bool,
    /// The next process discards its state below this slot.
    pub(super) forgets: Option<Slot>,
    /// The newest feature version of its program.
    pub(super) feature_version: FeatureVersion,
    /// When a freeze ended that its clock did not see.
    pub(super) frozen_at: Option<u64>,
    /// Which guarantees the disk has broken.
    pub(super) trust: Trust,
    /// Identifies the current data directory.
    pub(super) incarnation: Incarnation,
    pub(super) clock_record: ClockRecord,
    /// The lease in its settings.
    pub(super) lease: Span,
    /// The initial members in its settings.
    pub(super) listed: BTreeMap<NodeId, String>,
}

/// Syncs after which damage is so far from the end of the log that more may come.
const SYNCS_BETWEEN_DAMAGE: u64 = 4;

/// The recent faults of an unreliable disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Trust {
    /// It says "synced" without doing it now.
    pub(super) is_lying: bool,
    /// It lied since the process started.
    pub(super) lied: bool,
    /// It lost power and has not started since: the last frame of the log may lack its seal.
    pub(super) lost_power: bool,
    /// Syncs since the last damage; damage on damage could hide itself from any reader.
    pub(super) syncs_since_damage: u64,
}

/// A running `warlockd`, without its sockets and threads.
pub(super) struct Process {
    pub(super) node: Node,
    pub(super) host: Host,
    pub(super) shared: Arc<Shared>,
    pub(super) wal: Wal<FaultyDisk>,
    pub(super) desk: SnapshotWorker<FaultyDisk>,
    pub(super) identity: Identity<FaultyDisk>,
    /// The longest grant that is still to be recorded in the identity.
    pub(super) unrecorded_grant: Option<Span>,
    pub(super) founding: Bootstrap,
    /// Decides which boots of peers are accepted.
    pub(super) starts: StartRegister,
    pub(super) front: Front,
    /// Writes that the log thread has not taken.
    pub(super) log: VecDeque<LogOp>,
    /// Writes that the log thread is about to make durable.
    pub(super) syncing: Vec<LogOp>,
    /// How much of that the log has taken already, when it waits for room.
    pub(super) appended: usize,
    /// Since when the log thread is at it and the process was not paused.
    pub(super) syncing_since: u64,
    /// The master that it knows, and since when it has known it without a pause.
    pub(super) master: (Option<Ballot>, u64),
    /// When the snapshot thread will have made the step that it is at.
    pub(super) desk_at: Option<u64>,
    /// The long batch on the applying thread, and whether it has already run.
    pub(super) work: Option<(Box<Work>, bool)>,
    /// The highest ballot given to the log.
    pub(super) ballot: Ballot,
    /// An event is queued to deliver what is left in the mailboxes.
    pub(super) has_work: bool,
    /// What the log clock showed at which time of this node, once it has been heard of.
    pub(super) log_clock: Option<(LogTime, Instant)>,
    /// Reads that the master was asked about, and which slots held acknowledged writes then.
    pub(super) reads: BTreeMap<u64, Slot>,
    /// Until when local reads are allowed, by this node's clock.
    pub(super) serves: Option<Instant>,
    /// The ballot that granted its last read lease, and the end of that lease as its host knows it.
    pub(super) read_lease: (Ballot, Option<Instant>),
}

impl SimNode {
    /// Whether a place near the end of the log may be damaged: together with a seal behind it that
    /// is lost it could look like a clean end, to any reader.
    pub(super) const fn is_hurt_at_the_end(&self) -> bool {
        self.is_unreliable && self.trust.syncs_since_damage < SYNCS_BETWEEN_DAMAGE
    }

    /// Whether a process runs and is not paused.
    pub(super) fn is_awake(&self, time: u64) -> bool {
        self.process.is_some() && !self.scheduler.is_paused(time)
    }
}

impl World {
    /// Passes an operator's request to the leader of a running node, and does what follows.
    pub(super) fn ask_leader(&mut self, index: usize, request: ToLeader) {
        self.embedded(index).tell_leader(request);
        self.settle_if_running(index);
    }

    /// The clocks of a node.
    pub(super) fn now(&self, index: usize) -> Now {
        let clock = &self.nodes[index].clock;
        Now { boot: clock.at(self.time), wall: clock.wall(self.time) }
    }
}

/// What the clocks of a node show.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) boot: Instant,
    pub(super) wall: LogTime,
}
