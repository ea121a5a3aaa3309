//! What a host asks of its owner.

use bytes::Bytes;
use warlock_paxos::{
    Batch, ChangeRequest, Fault, Incarnation, Instant, LogTime, Membership, NodeId, Shortage, Slot,
    SnapshotChunk,
};

#[cfg(doc)]
use super::Host;
use crate::api::worker::Answer;
use crate::apply::machine::Work;
use crate::snapshot::worker::SnapshotJob;

/// Why a node ends before it is asked to.
#[derive(Clone, Debug)]
pub enum Fatal {
    /// Writing or syncing failed; the node must not go on (P8).
    Disk(String),
    /// The engine cannot be written, and memory holds no more changes; says why.
    Engine(String),
    /// The log has something for which this program is too old; says what to do.
    Outdated(String),
    /// The node is no member any more.
    Retired,
    /// The cluster gave the node another name than it runs under: it must start again.
    Renamed,
    /// No cluster takes the node.
    NotAdmitted(String),
    /// Another cluster goes on with what this one began with; says what to do.
    Contested(String),
    /// The node is to forget its state below this slot, and to get it from its peers.
    Reset(Slot),
    /// The node is to compute its state anew, from what is on its disk.
    Recompute,
}

/// A node that wants to belong to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// The id that it wishes for, if any.
    pub node: Option<NodeId>,
    /// Its data directory (P7).
    pub incarnation: Incarnation,
    /// Where it listens for peers.
    pub address: String,
    /// It wants no vote.
    pub observer: bool,
}

/// The answer to a [`JoinRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinReply {
    /// The node is part of this membership; if it has no vote and wants one, it must ask again.
    Member(Membership),
    /// Only the master can tell, which listens for peers here.
    Elsewhere(String),
    /// Not now: ask again. Says why, and the membership that the node is part of so far.
    Later(String, Option<Membership>),
    /// No, and asking again does not help.
    Refused(String),
}

/// What the owner of a [`Host`] has to do.
#[derive(Debug)]
pub enum Effect {
    /// The owner must hand the answer to the worker; for one worker in order.
    Answer {
        /// Index of the worker.
        worker: usize,
        /// The answer.
        answer: Answer,
    },
    /// The owner must give the commands to the replica.
    Submit {
        /// Names the submission until it is applied or failed.
        ticket: u64,
        /// Encoded with `warlock_store::entry`.
        commands: Bytes,
        /// When the replica gives up.
        deadline: Instant,
    },
    /// The owner must give a wish to read linearizably to the replica.
    Read {
        /// Repeated in the answer.
        ticket: u64,
        /// When the replica gives up.
        deadline: Instant,
    },
    /// The owner must run the work on a thread of its own, and then give it to
    /// [`Host::handle_applied`]. Until then nothing that the replica wants done after the batch may
    /// be done.
    Apply(Box<Work>),
    /// The owner must tell the leader the earliest expiry of a key, which changed.
    Expiry(Option<LogTime>),
    /// The owner must tell the leader the nodes whose clients wait or listen, which changed.
    Listeners(Vec<NodeId>),
    /// The owner must tell the leader the digest of the state before the slot.
    Digest(Slot, u64),
    /// The owner must tell the acceptor what is wrong with this node, since that instant.
    Fault(Option<(Fault, Instant)>),
    /// The owner must tell the leader what this node has too little of.
    Shortage(Option<Shortage>),
    /// The owner must give the job to the [`SnapshotWorker`](crate::SnapshotWorker), let that make its
    /// steps beside everything else, and give what comes of them to
    /// [`Host::handle_snapshot_event`].
    Snapshot(SnapshotJob),
    /// The owner must tell the replica that a snapshot of everything below the slot is stored.
    Stored(Slot),
    /// The owner must have log files dropped that hold only slots below this one, and tell the
    /// replica that the log on disk begins there.
    Truncate(Slot),
    /// The owner must tell the replica that a snapshot of a peer is written up to a position.
    Written(Slot, u64),
    /// The owner must tell the replica what the log on disk has for a peer.
    LogRead {
        /// Who asked.
        to: NodeId,
        /// The first slot wanted.
        from: Slot,
        /// Decided batches from there on.
        batches: Vec<Batch>,
    },
    /// The owner must tell the replica that a snapshot of a peer is the state now.
    Installed {
        /// It covers every slot below.
        slot: Slot,
        /// Log time of the state.
        log_time: LogTime,
    },
    /// The owner must tell the replica that a snapshot of a peer could not be installed.
    Refused,
    /// The owner must send a part of a snapshot to the node.
    SendChunk {
        /// Who asked.
        to: NodeId,
        /// The part.
        chunk: SnapshotChunk,
    },
    /// The owner must have the leader handle the wish for another membership or, for a `dry_run`,
    /// have it judged and give the outcome to [`Host::handle_judged`].
    Change {
        /// Names the wish until it is answered.
        ticket: u64,
        /// The wish.
        request: ChangeRequest,
        /// Only judge it.
        dry_run: bool,
    },
    /// The owner must have the leader, which is master, hand over to the node, or to the fittest.
    Transfer(Option<NodeId>),
    /// Have the leader ask for the newest feature version that every member supports.
    FinishUpgrade,
    /// The owner must have this node, which is no member of anything, join a cluster.
    Join {
        /// A member's address for peers.
        address: String,
        /// Without a vote.
        observer: bool,
    },
    /// The owner must end the node in order, and start it again after
    /// [`Recovery::forget`](crate::Recovery::forget) with this slot.
    Reset(Slot),
    /// The owner must end the node in order, and start it again: its memory is damaged, and what is
    /// on its disk is not.
    Recompute,
    /// The owner must answer a node that wants to join; names who asked.
    Joined(u64, JoinReply),
    /// The membership in force is another: the owner must connect with its nodes and no others.
    Members(Membership),
    /// This node is not part of the membership in force: the owner must serve no clients any more,
    /// and end the node once a quorum of that membership knows that it is in force. Until then the
    /// others may need its word.
    Retired(Membership),
    /// The owner must stop the node.
    Fatal(Fatal),
    /// The orderly hand-over is complete: an owner that is stopping may exit.
    HandedOver,
}
