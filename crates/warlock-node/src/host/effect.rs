//! The effects that the host returns. [`route_effect`](crate::assembly::route_effect) carries them
//! out.

use warlock_paxos::{LogTime, Membership, NodeId, Slot, SnapshotChunk, Span};
use warlock_wal::WalError;

use crate::api::notes::Note;
use crate::api::roles::{ToAcceptor, ToLeader, ToReplica};
use crate::api::worker::Answer;
use crate::apply::machine::Work;
use crate::cluster::operator::changes::JoinReply;
use crate::snapshot::job::SnapshotJob;

/// Why a node stops without being asked to.
#[derive(Debug)]
pub enum Fatal {
    /// Writing or syncing the log failed; the node must not continue (P8).
    Disk(WalError),
    /// A batch of the log could be read only once. The next start treats it as damaged.
    Replay(WalError),
    /// The storage engine cannot be written, and no more changes fit in memory.
    Engine(String),
    /// The log needs a newer feature version than this program has. The text gives the remedy.
    Outdated(String),
    /// The node is no longer a member.
    Retired,
    /// The cluster assigned another node id: restart under that id.
    Renamed,
    /// The node has another address: restart with it.
    Moved,
    /// `cluster.founders_file` lists this node: restart as a founder.
    Listed,
    /// The cluster cannot take the settings of this node. The text gives the remedy.
    Settings(String),
    /// No cluster admits the node.
    NotAdmitted(String),
    /// Another cluster continues from the same state. The text gives the remedy.
    Contested(String),
    /// Restart after [`Recovery::forget`](crate::Recovery::forget) has dropped the state below this
    /// slot, and fetch that state from the peers.
    Reset(Slot),
    /// The state in memory is damaged: restart and rebuild it from disk.
    Recompute,
}

/// A change in this node's relation to its cluster.
#[derive(Debug)]
pub enum Control {
    /// A new membership is in force: connect to its nodes and no others.
    Members(Membership),
    /// This node is not in the membership in force. Stop serving clients, and exit once a quorum of
    /// that membership knows that it is in force: until then the others may need this node's vote.
    Retired(Membership),
    /// Join a cluster. This node is not a member of any.
    Join {
        /// The peer address of a member.
        address: String,
        /// Join without a vote.
        observer: bool,
    },
    /// Answer the join request with this ticket.
    Joined(u64, JoinReply),
    /// Durably record in the identity that a grant of the lease can last this long (L2), and then
    /// deliver [`ToAcceptor::GrantRecorded`].
    RecordGrant(Span),
    /// The leadership transfer is complete: a node that is stopping may exit.
    HandedOver,
}

/// Something that the host needs done.
#[derive(Debug)]
pub enum Effect {
    /// Deliver a request to the acceptor.
    Acceptor(ToAcceptor),
    /// Deliver a request to the leader.
    Leader(ToLeader),
    /// Deliver a request to the replica.
    Replica(ToReplica),
    /// Pass an answer to a worker.
    Answer {
        /// The index of the worker.
        worker: usize,
        /// The answer.
        answer: Answer,
    },
    /// Apply a long batch in the background.
    Apply(Box<Work>),
    /// Run a job on the snapshot files in the background.
    Snapshot(SnapshotJob),
    /// Remove the log files that hold only slots below this one.
    Truncate(Slot),
    /// A snapshot from a peer has replaced the state.
    Installed {
        /// The snapshot covers every slot below this one.
        slot: Slot,
        /// The log time of the state.
        log_time: LogTime,
    },
    /// Send a chunk of a snapshot to a peer.
    SendChunk {
        /// The peer.
        to: NodeId,
        /// The chunk.
        chunk: SnapshotChunk,
    },
    /// Send a note to the host of another member.
    SendNote {
        /// The member.
        to: NodeId,
        /// The note.
        note: Note,
    },
    /// Act on a change in this node's relation to its cluster.
    Control(Control),
    /// Stop the node.
    Fatal(Fatal),
}
