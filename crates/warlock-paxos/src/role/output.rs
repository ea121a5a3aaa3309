//! The outputs of the roles. Roles never call each other: they return outputs, and the host routes
//! them.
//!
//! The host guarantees that:
//!
//! - it carries out the outputs of one call in order;
//! - messages from one local role to another arrive in order, although different pairs of roles may
//!   overtake each other;
//! - messages to this node's own id are delivered like any other, without encoding.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::{Ballot, Fault, Instant, LogTime, NodeId, RoundTrips, Slot, Span, Timing};
use crate::membership::{Membership, MembershipRecord, Verdict};
use crate::role::{Commander, Scout};
use crate::wire::{
    Batch, Decision, Heartbeat, Holder, Memory, Message, PValue, ReadIndex, Record, Remind,
};

/// A master that takes this node's proposals, and the route to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mastership {
    /// The master's ballot.
    pub ballot: Ballot,
    /// The first slot with the master's own proposals.
    pub barrier: Slot,
    /// The node to send to: the master itself, or a relay.
    pub via: NodeId,
}

impl Mastership {
    /// The relay between this node and the master, if there is one.
    #[must_use]
    pub fn detour(&self) -> Option<NodeId> {
        (self.via != self.ballot.node).then_some(self.via)
    }
}

/// One thing that the host must do for a role.
#[derive(Clone, Debug, Hash)]
pub enum Output {
    /// The host must send the message to the node, or deliver it here if `to` is this node.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// The host must send the message to all of these nodes, encoding it once.
    Broadcast {
        /// The receivers, which may include this node.
        to: Arc<[NodeId]>,
        /// The message.
        message: Message,
    },
    /// The host must write the record, and carry out `then` only after this and all earlier records
    /// are durable (P1).
    Persist {
        /// The record; `None` only waits for the earlier records.
        record: Option<Record>,
        /// The outputs that depend on the record.
        then: Vec<Self>,
    },
    /// The host must put this into the mailbox of a role of this node.
    Tell(Tell),
    /// The host must start a scout, and ask it for its first outputs.
    SpawnScout(Scout),
    /// The host must start a commander, and ask it for its first outputs.
    SpawnCommander(Commander),
    /// The host must drop the scout of this ballot.
    RetireScout(Ballot),
    /// The host must drop the commander of this slot.
    RetireCommander(Ballot, Slot),
    /// The host must act on the notice itself.
    Notify(Notice),
}

impl Output {
    /// The approximate memory use of a [`Notice::Apply`] that waits for an earlier one; zero for
    /// other outputs.
    #[must_use]
    pub fn unapplied_bytes(&self) -> usize {
        let Self::Notify(Notice::Apply { batch, .. }) = self else { return 0 };
        size_of::<Self>() + batch.as_bytes().len()
    }

    /// Whether this output of the replica has to wait for a batch that is being applied. A proposal
    /// says nothing of the state, and a renewal in it must reach the master before its lease ends.
    #[must_use]
    pub const fn awaits_batch(&self) -> bool {
        !matches!(self, Self::Send { message: Message::Propose(_), .. })
    }
}

/// The outputs of one call, in the order in which the host must carry them out.
pub(crate) type Outputs = Vec<Output>;

/// Shorthands that append the common kinds of [`Output`].
pub(crate) trait Emit {
    fn send(&mut self, to: NodeId, message: Message);
    fn broadcast(&mut self, to: Arc<[NodeId]>, message: Message);
    fn tell(&mut self, tell: Tell);
    fn notify(&mut self, notice: Notice);
    fn log(&mut self, event: Event);
}

impl Emit for Outputs {
    fn send(&mut self, to: NodeId, message: Message) {
        self.push(Output::Send { to, message });
    }

    fn broadcast(&mut self, to: Arc<[NodeId]>, message: Message) {
        self.push(Output::Broadcast { to, message });
    }

    fn tell(&mut self, tell: Tell) {
        self.push(Output::Tell(tell));
    }

    fn notify(&mut self, notice: Notice) {
        self.push(Output::Notify(notice));
    }

    fn log(&mut self, event: Event) {
        self.push(Output::Notify(Notice::Log(event)));
    }
}

/// A message between two roles of the same node.
#[derive(Clone, Debug, Hash)]
pub enum Tell {
    /// To the acceptor: every slot below `slot` is decided.
    Decided {
        /// The watermark, exclusive.
        slot: Slot,
        /// The batches applied since the last report. The acceptor must write those that it has not
        /// accepted.
        contents: Vec<(Slot, Batch)>,
    },
    /// To the acceptor: a snapshot of everything below the slot was installed.
    Installed(Slot),
    /// To the acceptor: answer a node that has lost its acceptor state.
    Remind {
        /// The requesting node.
        to: NodeId,
        /// The request.
        ask: Remind,
        /// What the leader remembers.
        own: Box<Memory>,
    },
    /// To the acceptor: the state that it has recovered from its peers is durable.
    Reminded(Box<Memory>),
    /// To the leader: a peer's snapshot has replaced the state, so old digests no longer apply.
    Restored,
    /// To the leader: a membership has come into force, and is durable here.
    InForce {
        /// The membership.
        membership: Membership,
        /// Whether this node is part of it, by its id and its data directory (P7).
        admitted: bool,
    },
    /// To the replica: the members have changed.
    Members {
        /// The other nodes.
        others: Arc<[NodeId]>,
        /// Whether this node is a member. If not, it serves no more clients (M4).
        admitted: bool,
    },
    /// To the replica: this membership is in force, and its voters confirm reads (L7).
    Entered(Membership),
    /// To the replica: the acceptor has accepted this pvalue.
    Accepted(PValue),
    /// To the replica: the master has announced a watermark.
    Watermark {
        /// The master's ballot.
        ballot: Ballot,
        /// Every slot below is decided.
        decided: Slot,
    },
    /// To the replica: a quorum has accepted this pvalue, and no holder of a read lease lacks it.
    Chosen(PValue),
    /// To the replica: this node holds the lease, so answer a read index request. Only the replica
    /// knows up to which slot clients have been answered.
    Vouched {
        /// The node to reply to.
        to: NodeId,
        /// The request.
        ask: ReadIndex,
        /// The master's ballot and watermark.
        decision: Decision,
    },
    /// To the replica: a node has decided every slot below `decided`.
    Ahead {
        /// The node.
        node: NodeId,
        /// The node's watermark.
        decided: Slot,
    },
    /// To the replica: the master has changed; `None` if no master can take its proposals.
    Mastership(Option<Mastership>),
    /// To the replica: the round trips to the peers have changed.
    RoundTrips(RoundTrips),
    /// To the leader: the replica has applied more of the log.
    Applied {
        /// Every slot below is applied.
        slot: Slot,
        /// Log time of the newest batch applied.
        log_time: LogTime,
    },
    /// To the leader: the acceptor has promised a ballot, or accepted under it.
    Promised(Ballot),
    /// To the leader: the scout of this ballot, here or on another node, is receiving a promise in
    /// parts and needs more time.
    Collecting(Ballot),
    /// To the leader: its scout has completed phase 1.
    Adopted(Box<Adopted>),
    /// To the leader: a scout or commander has met a higher ballot.
    Preempted {
        /// The ballot that lost.
        ballot: Ballot,
        /// The higher ballot.
        by: Ballot,
    },
    /// To the leader: a quorum has accepted a slot.
    Accomplished {
        /// The ballot of the accepts.
        ballot: Ballot,
        /// The slot chosen.
        slot: Slot,
    },
    /// To the leader: a node has reported how much of the log it holds.
    Held {
        /// The node.
        node: NodeId,
        /// The ballot for which the report counts.
        ballot: Ballot,
        /// Every slot below is durable on the node.
        held: Slot,
    },
    /// To the leader and the replica: a heartbeat has arrived.
    Heard {
        /// The sender.
        from: NodeId,
        /// The heartbeat.
        heartbeat: Arc<Heartbeat>,
    },
}

/// The result of phase 1 (P3).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Adopted {
    /// The ballot that the quorum promised.
    pub ballot: Ballot,
    /// Every slot below this one is known to be decided by one of the quorum.
    pub decided: Slot,
    /// For each slot at or above `decided` the pvalue of the highest ballot.
    pub pvalues: Vec<PValue>,
    /// The lowest log time by the running clocks of the quorum.
    pub log_time: Option<LogTime>,
    /// A voter that reported the highest `decided`.
    pub informant: NodeId,
    /// For the next reconfiguration slot the membership of the highest ballot, if any was accepted.
    pub reconfiguration: Option<MembershipRecord>,
    /// The holders that may have a read lease of a lower ballot, and until when (R5).
    pub holders: BTreeMap<Holder, Instant>,
}

/// A request or report from a role to the host.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Notice {
    /// The host must apply the batch to the state machine. Slots come without gaps, each once (P5).
    Apply {
        /// The slot.
        slot: Slot,
        /// Its content.
        batch: Batch,
        /// This node's proposals whose clients still wait: the index in the batch, and the ticket.
        tickets: Vec<(usize, u64)>,
    },
    /// The submission with this ticket will not be applied here in time.
    Failed {
        /// The ticket of the submission.
        ticket: u64,
        /// Whether the submission may still take effect.
        fate: Fate,
    },
    /// The read with this ticket may now run on the applied state, or must be refused.
    ReadReady {
        /// The ticket of the read.
        ticket: u64,
        /// Whether a master confirmed it.
        allowed: bool,
    },
    /// Local reads are linearizable until the instant; not at all with `None` (L3).
    Serve(Option<Instant>),
    /// The lease in force on this node has another length now.
    Timing(Timing),
    /// The host must durably record that a grant can last this long, in place of the earlier
    /// record, and then tell the acceptor (L2). No other such notice comes before that.
    RecordGrant(Span),
    /// Other nodes may reveal this batch before it is applied here (R1). Only a node that wants a
    /// read lease gets this notice.
    ///
    /// The slot is pending until the host has finished applying it, or a snapshot covers it. It can
    /// come again, with the same or another batch; all of them count.
    Pending {
        /// The slot.
        slot: Slot,
        /// What may be decided for it.
        batch: Batch,
    },
    /// Until the instant, every write that any node has revealed is applied here or
    /// [pending](Self::Pending) (R7). With `None`, the host must stop relying on that before it
    /// carries out the next output.
    ReadLease(Option<Instant>),
    /// The nodes that have a read lease have changed, as the master reports them. Every node gets
    /// this notice. The list is empty while there is no master.
    Holders(Vec<NodeId>),
    /// The master has changed, as this node sees it.
    Master(Option<Ballot>),
    /// For each node, the slot below which it holds the log, as the master knows it (for `WAIT`).
    Held(Vec<(NodeId, Slot)>),
    /// The readings of this node's clocks.
    Clocks {
        /// The log clock.
        log: LogTime,
        /// This node's wall clock, in microseconds since the Unix epoch.
        wall_micros: u64,
        /// When they were read.
        at: Instant,
    },
    /// The round trips to the peers have changed.
    RoundTrips(RoundTrips),
    /// A peer is missing slots that this node no longer has. The host should take a snapshot.
    SnapshotWanted,
    /// The host must read as many decided batches from its log on disk as fit into `bytes`,
    /// and pass them to the replica; none if the log starts later.
    ReadLog {
        /// The requesting node.
        to: NodeId,
        /// The first slot wanted.
        from: Slot,
        /// The most to read, unless the first batch is larger.
        bytes: usize,
    },
    /// The host must send a chunk of a snapshot to a node.
    ReadSnapshot {
        /// The requesting node.
        to: NodeId,
        /// The snapshot; `None` for the newest.
        slot: Option<Slot>,
        /// The position of the first byte.
        offset: u64,
    },
    /// The host must write a received chunk of a snapshot, and then notify the replica. A chunk at
    /// offset zero begins a new file.
    WriteSnapshot {
        /// The snapshot covers every slot below.
        slot: Slot,
        /// The position of the chunk.
        offset: u64,
        /// The length of the whole snapshot.
        total: u64,
        /// The chunk.
        bytes: bytes::Bytes,
    },
    /// The snapshot is complete. The host must verify and install it, and then notify the replica.
    InstallSnapshot {
        /// The snapshot covers every slot below.
        slot: Slot,
    },
    /// This node's state is wrong or unconfirmed. The host must stop serving it and obtain the
    /// correct one. The notice repeats until then.
    Diverged {
        /// Whether a majority contradicts the state, or no state has a majority.
        fault: Fault,
        /// The newest slot before which the state was confirmed since startup. If there is one, the
        /// state from which the node started is correct.
        right: Option<Slot>,
    },
    /// A majority had the same state as this node before this slot. Sent only on request.
    Confirmed(Slot),
    /// The fault of a responding node, possibly this one, has changed.
    Fault {
        /// The node.
        node: NodeId,
        /// The fault and when it began; `None` if the node is healthy again.
        fault: Option<(Fault, Instant)>,
    },
    /// The leadership transfer is complete. A stopping host may exit.
    HandedOver,
    /// The membership change with this ticket is decided, refused or abandoned.
    ChangeAnswered {
        /// The ticket of the request.
        ticket: u64,
        /// The outcome.
        verdict: Verdict,
    },
    /// This membership is in force from now on, and durable: the host must connect to its nodes at
    /// their addresses, and to no others.
    InForce(Membership),
    /// This node is permanently excluded (M4). The host must stop serving clients.
    ///
    /// It must keep answering peers, even after a restart. It may be the only node that knows the
    /// new view, and without its vote the others could elect no master in the previous one. Its
    /// machine can go once a quorum of the members knows the view.
    Retired,
    /// An event for the operator's log.
    Log(Event),
}

/// The outcome of a failed submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    /// It was not executed and never will be.
    NotExecuted,
    /// It may or may not take effect.
    Unknown,
}

/// An event for the operator's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// An election began here.
    Scouting(Ballot),
    /// Phase 1 is complete, and the slots `from..barrier` are being recovered.
    Leading {
        /// The adopted ballot.
        ballot: Ballot,
        /// First slot not known to be decided.
        from: Slot,
        /// The first slot for new proposals.
        barrier: Slot,
    },
    /// The master lease was acquired.
    LeaseHeld(Ballot),
    /// This node has a read lease of the master with this ballot.
    ReadLeaseHeld(Ballot),
    /// This node has lost its read lease.
    ReadLeaseLost(Loss),
    /// A holder has kept writes waiting, and the master no longer renews its read lease.
    HolderLate {
        /// The holder.
        node: NodeId,
        /// How long it must keep up before it gets another.
        pause: Span,
    },
    /// A new master had to wait until the read lease of this node ran out.
    HolderAwaited(NodeId),
    /// The master stepped down, and why.
    SteppedDown(Ballot, Reason),
    /// The master begins to hand over to a voter with a higher priority.
    GivingWay {
        /// The voter.
        node: NodeId,
        /// Its priority.
        priority: u32,
    },
    /// The replica is behind and learns from a node.
    CatchingUp {
        /// The first missing slot.
        from: Slot,
        /// The peer's watermark.
        to: Slot,
        /// The peer that is asked.
        node: NodeId,
    },
    /// The master proposes a membership.
    Changing(Membership),
    /// Peers reported two different decided contents for the slot. One of them has damaged memory.
    Contradicted(Slot),
    /// The log clock has restarted after all nodes were down.
    ClockStarted {
        /// The reading in the newest batch.
        stopped: LogTime,
        /// The current reading.
        started: LogTime,
    },
    /// The wall clocks of a quorum differed from the date, which now follows them.
    DateStepped {
        /// The reading before the step.
        before: LogTime,
        /// The reading after the step.
        after: LogTime,
    },
    /// Too few of the nodes that promised can read the slot. More nodes must promise.
    Unreadable(Slot),
    /// The slot is decided and all electors answered, but too few can read it. No node can lead.
    Lost(Slot),
    /// This node has lost acceptor state, and does not vote until its peers have answered.
    StateLost {
        /// The nodes that have not answered. Empty if so many nodes have lost state that it cannot
        /// be recovered.
        waiting: Vec<NodeId>,
    },
    /// This node has recovered its acceptor state from its peers, and votes again.
    Reminded(Ballot),
}

/// Why a node lost its read lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Loss {
    /// The master did not renew it.
    Expired,
    /// A higher ballot leads.
    NewBallot,
    /// The node is no longer to hold one, or is stopping.
    Returned,
}

/// Why a master stepped down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// No quorum renewed the lease for a whole lease period.
    LeaseLost,
    /// The local log has not synced for a whole lease period.
    DiskStalled,
    /// A higher ballot was promised elsewhere.
    Preempted,
    /// The decided slots could not be recovered in time.
    RecoveryStalled,
    /// A leadership transfer was requested.
    HandedOver,
    /// A new membership came into force, which needs a new ballot.
    ViewChanged,
    /// The master is not part of the new membership.
    Retired,
}
