//! Requests to the consensus roles from the rest of the node, and the method that handles each.
//!
//! To give a role a new kind of request, add a variant and its arm here. The daemon, the simulator
//! and the tests all deliver these types, and need no change.

use bytes::Bytes;
use warlock_paxos::{
    Acceptor, Awake, Ballot, Batch, ChangeRequest, Fault, Instant, Leader, LogTime, Membership,
    NodeId, Output, Refusal, Replica, Shortage, Slot, Span,
};

/// A request to the acceptor.
#[derive(Debug)]
pub enum ToAcceptor {
    /// The fault that this node has and when it began, or `None` once it is over.
    Fault(Option<(Fault, Instant)>),
    /// The longest grant that the acceptor asked to have recorded is durable.
    GrantRecorded,
}

impl ToAcceptor {
    /// Calls the handler of this request.
    pub fn deliver(self, acceptor: &mut Acceptor) {
        match self {
            Self::Fault(fault) => acceptor.note_fault(fault),
            Self::GrantRecorded => acceptor.note_grant_recorded(),
        }
    }
}

/// A request to the leader.
#[derive(Debug)]
pub enum ToLeader {
    /// The earliest expiry of a key changed.
    Expiry(Option<LogTime>),
    /// The set of nodes with blocked or subscribed clients changed.
    Listeners(Vec<NodeId>),
    /// The digest of the state before the slot.
    Digest(Slot, u64),
    /// Report up to which slot a majority has confirmed the state.
    ReportConfirmed,
    /// The resource that this node is short of, if any.
    Shortage(Option<Shortage>),
    /// Whether a long batch is being applied in the background.
    Applying(bool),
    /// Whether the last reading of the clocks is on disk, or will be soon.
    ClocksNoted(bool),
    /// The connection to a peer closed.
    PeerDown(NodeId),
    /// The process that led with this ballot has ended.
    Died(Ballot),
    /// Transfer leadership to this node, or to the best candidate.
    Transfer(Option<NodeId>),
    /// The priority of this node changed.
    Priority(u32),
    /// This node now wishes a lease of this length.
    Lease(Span),
    /// Propose the newest feature version that every member supports.
    FinishUpgrade,
    /// The feature version in force lets an outage count that only a majority has measured.
    CountOutages,
    /// Change the membership.
    Change {
        /// Identifies the request until it is answered.
        ticket: u64,
        /// The change.
        request: ChangeRequest,
        /// Only check the change, and return a [`DryRun`].
        dry_run: bool,
    },
}

/// The result of checking a membership change without proposing it.
#[derive(Debug)]
pub struct DryRun {
    /// The ticket of the request.
    pub ticket: u64,
    /// The membership that would result.
    pub outcome: Result<Membership, Refusal>,
}

impl ToLeader {
    /// Calls the handler of this request.
    #[must_use = "the host waits for the result of a dry run"]
    pub fn deliver(
        self,
        leader: &mut Leader,
        now: Instant,
        out: &mut Vec<Output>,
    ) -> Option<DryRun> {
        match self {
            Self::Expiry(deadline) => leader.note_deadline(deadline),
            Self::Listeners(nodes) => leader.note_listeners(nodes),
            Self::Digest(slot, digest) => leader.note_digest(slot, digest),
            Self::ReportConfirmed => leader.report_confirmed(out),
            Self::Shortage(shortage) => leader.note_shortage(shortage),
            Self::Applying(is_applying) => leader.note_applying(now, is_applying),
            Self::ClocksNoted(are_noted) => leader.note_clocks_noted(are_noted),
            Self::PeerDown(node) => leader.handle_peer_down(now, node, out),
            Self::Died(ballot) => leader.handle_death(now, ballot, out),
            Self::Transfer(to) => leader.handle_leave(now, to, out),
            Self::Priority(priority) => leader.note_priority(priority),
            Self::Lease(length) => leader.wish_lease(now, length, out),
            Self::CountOutages => leader.count_unconfirmed_outages(),
            Self::FinishUpgrade => leader.finish_upgrade(now),
            Self::Change { ticket, request, dry_run: false } => {
                leader.handle_change(now, ticket, &request, out);
            }
            Self::Change { ticket, request, dry_run: true } => {
                return Some(DryRun { ticket, outcome: leader.judge(now, &request) });
            }
        }
        None
    }
}

/// A request to the replica.
#[derive(Debug)]
pub enum ToReplica {
    /// Have commands decided and applied.
    Submit {
        /// Identifies the submission until it is applied or has failed.
        ticket: u64,
        /// Encoded with `warlock_store::entry`.
        commands: Bytes,
        /// When the replica gives up.
        deadline: Instant,
    },
    /// Report when a linearizable read may run.
    Read {
        /// Repeated in the answer.
        ticket: u64,
        /// When the replica gives up.
        deadline: Instant,
        /// Under a read lease, only the pending slots below this one can change the answer; `None`
        /// if any may.
        needs: Option<Slot>,
    },
    /// The same without relying on a clock (L7).
    ConfirmRead {
        /// Repeated in the answer.
        ticket: u64,
        /// When the replica gives up.
        deadline: Instant,
    },
    /// Whether this node is among those that are to hold a read lease.
    LocalReads(bool),
    /// This process is about to end: give the read lease back for good.
    Stopping,
    /// This process runs, maybe after a pause.
    Awake(Awake),
    /// A local snapshot of all slots below this one is stored.
    SnapshotStored(Slot),
    /// This peer gets the slots below this one only as a snapshot.
    WithholdLog(NodeId, Slot),
    /// A snapshot from a peer is written up to this offset.
    SnapshotWritten(Slot, u64),
    /// A snapshot from a peer has replaced the state: its slot and its log time.
    SnapshotInstalled(Slot, LogTime),
    /// A snapshot from a peer could not be installed.
    SnapshotRefused,
    /// Batches that were read from the log on disk for a lagging peer.
    LogRead {
        /// The peer.
        to: NodeId,
        /// The slot of the first batch.
        from: Slot,
        /// Decided batches.
        batches: Vec<Batch>,
    },
    /// Decided batches from this slot on, which follow a damaged part of this node's log.
    OwnLogRead(Slot, Vec<Batch>),
    /// The log on disk now begins at this slot.
    LogStart(Slot),
    /// The connection to a peer closed.
    PeerDown(NodeId),
}

impl ToReplica {
    /// Calls the handler of this request.
    #[inline]
    pub fn deliver(self, replica: &mut Replica, now: Instant, out: &mut Vec<Output>) {
        match self {
            Self::Submit { ticket, commands, deadline } => {
                replica.handle_submit(now, ticket, commands, deadline, out);
            }
            Self::Read { ticket, deadline, needs } => {
                replica.handle_read(now, ticket, deadline, needs, out);
            }
            Self::ConfirmRead { ticket, deadline } => {
                replica.handle_confirmed_read(now, ticket, deadline, out);
            }
            Self::LocalReads(is_wanted) => replica.handle_local_reads(is_wanted, out),
            Self::Stopping => replica.handle_stopping(out),
            Self::Awake(awake) => replica.note_awake(awake),
            Self::SnapshotStored(slot) => replica.note_snapshot(slot),
            Self::WithholdLog(peer, below) => replica.withhold_log(peer, below),
            Self::SnapshotWritten(slot, end) => replica.handle_snapshot_written(slot, end, out),
            Self::SnapshotInstalled(slot, log_time) => {
                replica.handle_snapshot_installed(now, slot, log_time, out);
            }
            Self::SnapshotRefused => replica.handle_snapshot_refused(),
            Self::LogRead { to, from, batches } => replica.handle_log_read(to, from, batches, out),
            Self::OwnLogRead(from, batches) => replica.handle_decided(now, from, &batches, out),
            Self::LogStart(slot) => replica.note_log_start(slot),
            Self::PeerDown(node) => replica.handle_peer_down(node),
        }
    }
}
