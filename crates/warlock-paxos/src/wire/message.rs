//! The messages between nodes. `docs/internals/protocol.md` lists senders and receivers.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use wincode::{SchemaRead, SchemaWrite};

use crate::base::{Ballot, Fault, LogTime, NodeId, Origin, Slot, SlotRange, Span, View};
use crate::membership::MembershipRecord;
use crate::wire::{
    Batch, Confirm, Confirmed, FeatureVersion, Holder, Holding, Met, Named, PValue, Poll, Polled,
    ReadLease,
};

/// A message from one node to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub enum Message {
    /// Asks an acceptor to promise a ballot (PMMC 2, phase 1).
    P1a(P1a),
    /// Reports what the acceptor has promised and accepted.
    P1b(Box<P1b>),
    /// Asks an acceptor to accept a pvalue (PMMC 2, phase 2).
    P2a(P2a),
    /// Confirms that the pvalue is durable, or names the higher ballot that forbids it.
    P2b(P2b),
    /// Asks an acceptor to accept a membership for the next reconfiguration slot.
    P2aView(P2aView),
    /// Confirms that the membership is durable, or names the higher ballot that forbids it.
    P2bView(P2bView),
    /// Announces the membership in force (M4).
    InForce(InForce),
    /// Announces how far the log is decided.
    Decision(Decision),
    /// Asks the master to put commands into the log.
    Propose(Propose),
    /// Lists proposals that the leader will never put into the log.
    Declined(Declined),
    /// Reports that the sender is alive, and how it sees the cluster.
    Heartbeat(Box<Heartbeat>),
    /// Answers a heartbeat, and may grant the lease.
    Ack(Ack),
    /// Asks a replica for decided slots.
    Learn(Learn),
    /// Carries decided slots to a replica that is missing them.
    Learned(Learned),
    /// Asks the master, under its lease, for a slot at which a read is linearizable.
    ReadIndex(ReadIndex),
    /// Answers a read index request.
    ReadIndexed(ReadIndexed),
    /// Announces that the master has given up its lease (L5).
    Release(Release),
    /// Asks a node to start an election at once, because the master is leaving (L5).
    HandOver(HandOver),
    /// Asks for help in recovering the sender's lost acceptor state.
    Remind(Remind),
    /// Reports what the sender knows of the receiver's lost votes.
    Reminded(Box<Reminded>),
    /// Asks for a chunk of a snapshot.
    SnapshotFetch(SnapshotFetch),
    /// Carries a chunk of a snapshot.
    SnapshotChunk(SnapshotChunk),
    /// Reports to the receiver's host the boot of each member that the sender has recorded (P7).
    Met(Met),
    /// Carries bytes from host to host, which no role reads. There are at most
    /// [`NOTE_LENGTH_MAX`](crate::limits::NOTE_LENGTH_MAX).
    Note(Bytes),
    /// Tells the master what the holder of a read lease has, and what it wants.
    Holding(Holding),
    /// Grants a read lease.
    ReadLease(ReadLease),
    /// Asks the master for a read index with witnesses (L7).
    Confirm(Confirm),
    /// Answers that request.
    Confirmed(Box<Confirmed>),
    /// Asks an acceptor for its highest ballot (L7).
    Poll(Poll),
    /// Answers that request.
    Polled(Polled),
}

impl Message {
    /// The feature version that a node must support to record or execute the batches in the
    /// message.
    #[must_use]
    pub fn feature_version(&self) -> FeatureVersion {
        let feature_version = |batch: &Batch| batch.stamp().feature_version;
        let newest = if let Self::P2a(p2a) = self {
            Some(feature_version(&p2a.batch))
        } else if let Self::P1b(p1b) = self {
            p1b.pvalues.iter().map(|pvalue| feature_version(&pvalue.batch)).max()
        } else if let Self::Learned(learned) = self {
            learned.batches.iter().map(feature_version).max()
        } else {
            None
        };
        newest.unwrap_or_default()
    }

    /// Whether the message may be large, or must stay ordered behind one that may. No other message
    /// may queue behind these, because late heartbeats, votes and replies are useless.
    ///
    /// A node that heard of a decision before the batch arrived would request the batch again. The
    /// proposals of one node must keep their order too.
    #[must_use]
    pub fn is_content(&self) -> bool {
        match self {
            Self::P2a(_)
            | Self::Decision(_)
            | Self::Propose(_)
            | Self::Declined(_)
            | Self::Learned(_)
            | Self::ReadIndexed(_)
            | Self::Confirmed(_)
            | Self::SnapshotChunk(_)
            | Self::Note(_) => true,
            Self::P1b(p1b) => !p1b.pvalues.is_empty(),
            Self::P1a(_)
            | Self::P2b(_)
            | Self::P2aView(_)
            | Self::P2bView(_)
            | Self::InForce(_)
            | Self::Heartbeat(_)
            | Self::Ack(_)
            | Self::Learn(_)
            | Self::ReadIndex(_)
            | Self::Confirm(_)
            | Self::Poll(_)
            | Self::Polled(_)
            | Self::Release(_)
            | Self::HandOver(_)
            | Self::Remind(_)
            | Self::Reminded(_)
            | Self::SnapshotFetch(_)
            | Self::Holding(_)
            | Self::ReadLease(_)
            | Self::Met(_) => mutant!(HeartbeatBehindContent),
        }
    }
}

/// Asks an acceptor to promise a ballot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct P1a {
    /// The ballot to promise.
    pub ballot: Ballot,
    /// The candidate has decided every slot below.
    pub decided: Slot,
    /// The ballot is already promised, and the candidate has the parts below this slot.
    pub rest: Option<Slot>,
}

/// Answers a [`P1a`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct P1b {
    /// The ballot that was asked for.
    pub asked: Ballot,
    /// The acceptor's ballot. Equal to `asked`: promised. Higher: preempted. Lower: refused because
    /// of a lease granted to another master (L1) or of the silence after a restart (L2).
    pub promised: Ballot,
    /// The acceptor knows every slot below to be decided. The candidate's replica must fetch those,
    /// as no pvalues are sent for them.
    pub decided: Slot,
    /// The accepted pvalues from `first` to below `rest`, in slot order.
    pub pvalues: Vec<PValue>,
    /// Slots that this acceptor held but cannot read: it abstains for them (P6).
    pub unknown: Vec<SlotRange>,
    /// A lower bound on the log clock; `None` if the acceptor has heard no reading since it
    /// started.
    pub log_time: Option<LogTime>,
    /// The acceptor's view. If it is lower than that of `asked`, the acceptor needs the newer
    /// membership before it can promise.
    pub view: View,
    /// Every slot below is decided, though perhaps unreadable here. Such a slot is never filled
    /// with a no-op, even if no node can read it (P6).
    pub known: Slot,
    /// The membership accepted for the reconfiguration slot after `view`.
    pub reconfiguration: Option<Reconfiguration>,
    /// The first slot that this message describes.
    pub first: Slot,
    /// The first slot of the next part; `None` if no pvalue follows those in this message.
    pub rest: Option<Slot>,
    /// The holders that may have a read lease of a lower ballot, and for how long at most on the
    /// receiver's clock (R5).
    pub holders: Vec<(Holder, Span)>,
}

/// A membership accepted for its reconfiguration slot under a ballot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Reconfiguration {
    /// The ballot under which it was accepted, which belongs to the previous view.
    pub ballot: Ballot,
    /// The accepted membership.
    pub record: MembershipRecord,
}

/// Asks an acceptor to accept a membership for the reconfiguration slot after the ballot's view.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct P2aView {
    /// The ballot of the leader.
    pub ballot: Ballot,
    /// The membership proposed.
    pub record: MembershipRecord,
}

/// Answers a [`P2aView`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct P2bView {
    /// The ballot of the `P2aView` answered.
    pub asked: Ballot,
    /// The acceptor's ballot; higher than `asked` if it refused.
    pub promised: Ballot,
    /// The view of the proposed membership.
    pub view: View,
}

/// Announces the complete newest decided membership, never one that is merely accepted.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct InForce {
    /// The membership.
    pub record: MembershipRecord,
}

/// Asks an acceptor to accept a batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct P2a {
    /// The ballot of the master.
    pub ballot: Ballot,
    /// The slot proposed for.
    pub slot: Slot,
    /// The content proposed.
    pub batch: Batch,
    /// Every slot below this one is decided and applied on the master (L4).
    pub decided: Slot,
}

/// Answers a [`P2a`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct P2b {
    /// The ballot of the `P2a` answered.
    pub asked: Ballot,
    /// The acceptor's ballot; higher than `asked` if it refused.
    pub promised: Ballot,
    /// The slot answered for.
    pub slot: Slot,
    /// Every slot below this one is durable on the acceptor's node.
    pub held: Slot,
}

/// Announces how far the log is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Decision {
    /// The master's ballot. A pvalue accepted under exactly this ballot for a slot below `decided`
    /// is the decided one.
    pub ballot: Ballot,
    /// Every slot below this one is decided and applied on the master (L4).
    pub decided: Slot,
}

/// Asks the master to put commands into the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Propose {
    /// The ballot of the addressed master. A leader with any other ballot ignores the proposal.
    pub ballot: Ballot,
    /// Identifies the proposal.
    pub origin: Origin,
    /// The sequence of the proposal that must directly precede this one; `None` if no earlier one
    /// is outstanding. The master takes each sequence once and in order.
    pub previous: Option<u64>,
    /// Encoded commands.
    pub commands: Bytes,
}

/// Lists proposals that never got a slot and never will, so that they may go to another master.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Declined {
    /// The ballot that they were addressed to.
    pub ballot: Ballot,
    /// The receiver's proposals under that ballot are declined from this sequence on.
    pub from_sequence: u64,
}

/// Whether a node is the master, follows one, or sees none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub enum Standing {
    /// The sender is the master, and holds the lease of a quorum.
    Master {
        /// The sender's ballot.
        ballot: Ballot,
        /// The first slot with this ballot's own proposals. No lower ballot proposed this slot or a
        /// later one.
        barrier: Slot,
    },
    /// The sender hears a master that has a quorum.
    Follower {
        /// The master's ballot.
        ballot: Ballot,
        /// The master's barrier, if the master hears the sender too. The sender then acts as a
        /// relay.
        barrier: Option<Slot>,
    },
    /// The sender sees no master that has a quorum.
    NoMaster,
}

/// Reports that the sender is alive, and how it sees the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Heartbeat {
    /// Counts the sender's heartbeats. The reply repeats it, so that only round trips count.
    pub round: u64,
    /// The view in force on the sender.
    pub view: View,
    /// The highest ballot that the sender has seen.
    pub ballot: Ballot,
    /// Set if the sender leads with `ballot` and asks for its lease to be granted or renewed.
    pub lease: bool,
    /// The sender's relation to the master.
    pub standing: Standing,
    /// The sender has applied every slot below this one.
    pub applied: Slot,
    /// The master's watermark, as in [`Decision`]. Other nodes send what they have applied.
    pub decided: Slot,
    /// For each node, the slot below which it holds the log. Only a master fills this.
    pub held: Vec<(NodeId, Slot)>,
    /// The sender's log clock; `None` if it has heard of no running one.
    pub log_time: Option<LogTime>,
    /// The sender's wall clock, with the log time that it implies; `None` before the first reading,
    /// and while the sender's disk does not record its clocks.
    pub wall: Option<LogTime>,
    /// The digest of the sender's state before a slot, which is equal on all correct replicas.
    pub digest: Option<(Slot, u64)>,
    /// The newest feature version that the sender supports.
    pub feature_version: FeatureVersion,
    /// The resource that keeps the sender from taking more data.
    pub shortage: Option<Shortage>,
    /// The feature version must not rise until an operator says so.
    pub is_upgrade_manual: bool,
    /// The sender's priority while it leads or is fit to, else 0.
    pub priority: u32,
    /// How long a lease is for the sender.
    pub lengths: Option<LeaseLengths>,
    /// The holders to which the master may grant a read lease once a quorum has granted this round
    /// (R3).
    pub holders: Vec<Named>,
}

/// The lengths of a lease, as one node has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct LeaseLengths {
    /// What the node's own settings and state call for.
    pub wished: Span,
    /// What the node goes by. A master asks for grants of this length (L1).
    pub in_force: Span,
}

/// A resource that keeps a node from taking more data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub enum Shortage {
    /// The disk is nearly full.
    Disk,
    /// The data has reached its memory limit.
    Memory,
}

impl Heartbeat {
    /// The heartbeat of a node that has just started in `view` and knows nothing else.
    #[must_use]
    pub const fn first(view: View) -> Self {
        Self {
            round: 0,
            view,
            ballot: Ballot::ZERO,
            lease: false,
            standing: Standing::NoMaster,
            applied: Slot::FIRST,
            decided: Slot::FIRST,
            held: Vec::new(),
            log_time: None,
            wall: None,
            digest: None,
            feature_version: FeatureVersion::FIRST,
            shortage: None,
            is_upgrade_manual: false,
            priority: 0,
            lengths: None,
            holders: Vec::new(),
        }
    }
}

/// Answers a [`Heartbeat`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Ack {
    /// The round answered.
    pub round: u64,
    /// The view in force on the acceptor's node.
    pub view: View,
    /// The acceptor's ballot.
    pub promised: Ballot,
    /// Every slot below is durable on the acceptor: recorded as decided, or accepted under the
    /// heartbeat's ballot.
    pub held: Slot,
    /// Every slot below is recorded as decided on the acceptor, so that a restart remembers it as
    /// such.
    pub recorded: Slot,
    /// The lease asked for in this round is granted (L1).
    pub granted: bool,
    /// The fault of the acceptor's node, and how long it has lasted.
    pub fault: Option<(Fault, Span)>,
    /// The acceptor has just started and promises no new ballot yet (L2).
    pub silent: bool,
    /// The length of the granted lease, which may be less than was asked for (L1).
    pub length: Option<Span>,
}

/// Asks a replica for decided slots.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Learn {
    /// The first slot wanted.
    pub from: Slot,
    /// Delay the reply until `from` is decided. A node behind a relay has no other source for it.
    pub wait: bool,
}

/// Answers a [`Learn`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Learned {
    /// The slot of the first batch.
    pub from: Slot,
    /// Decided batches of consecutive slots from `from` on, bounded in bytes; may be empty.
    pub batches: Vec<Batch>,
    /// The answering node knows every slot below this one to be decided.
    pub decided: Slot,
    /// Set if the requested slot is no longer in the log: a snapshot covers every slot below this
    /// one.
    pub snapshot: Option<Slot>,
}

/// Asks the master for a slot at which a read is linearizable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct ReadIndex {
    /// The node that wants to read. A relay may forward the request.
    pub asker: NodeId,
    /// Identifies the read. A repeated request has the same id.
    pub id: u64,
}

/// Answers a [`ReadIndex`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct ReadIndexed {
    /// The request. The reply returns through the relay that forwarded it, if any.
    pub ask: ReadIndex,
    /// The ballot and watermark of a master under its lease; `None` from a node that has none.
    pub index: Option<Decision>,
    /// The answering node has applied every slot below this one, and with it every write that was
    /// acknowledged before.
    pub applied: Slot,
}

/// Announces that a master has given up its lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Release {
    /// The ballot whose grants end.
    pub ballot: Ballot,
}

/// Asks a node to start an election at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct HandOver {
    /// The ballot that was released.
    pub ballot: Ballot,
}

/// Asks for help in recovering the sender's lost acceptor state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Remind {
    /// The sender's view. Nodes in another view do not answer.
    pub view: View,
    /// Identifies the question. No process of a node repeats a question of an earlier process.
    pub question: u64,
}

/// Answers a [`Remind`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Reminded {
    /// The view of the question.
    pub view: View,
    /// The question answered.
    pub question: u64,
    /// What the sender's acceptor and leader remember.
    pub memory: Memory,
    /// The sender has lost acceptor state too.
    pub state_lost: bool,
}

/// What a node knows of the votes that it and other nodes may have cast.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct Memory {
    /// The highest ballot that the node has promised, campaigns with or leads with.
    pub ballot: Ballot,
    /// The node has neither accepted nor proposed this slot or a later one.
    pub end: Slot,
    /// The membership with the highest ballot that the node has accepted or proposed for the next
    /// reconfiguration slot.
    pub reconfiguration: Option<Reconfiguration>,
}

impl Default for Memory {
    fn default() -> Self {
        Self { ballot: Ballot::ZERO, end: Slot::FIRST, reconfiguration: None }
    }
}

impl Memory {
    /// Adds what another node remembers.
    pub fn merge(&mut self, other: Self) {
        self.ballot = self.ballot.max(other.ballot);
        self.end = self.end.max(other.end);
        let ballot = |memory: &Self| memory.reconfiguration.as_ref().map(|it| it.ballot);
        if ballot(&other) > ballot(self) {
            self.reconfiguration = other.reconfiguration;
        }
    }
}

/// Asks for a chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct SnapshotFetch {
    /// The snapshot whose transfer continues; `None` asks for the newest.
    pub slot: Option<Slot>,
    /// Position of the first byte wanted.
    pub offset: u64,
}

/// Carries a chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct SnapshotChunk {
    /// The snapshot covers every slot below this one.
    pub slot: Slot,
    /// Position of the first byte.
    pub offset: u64,
    /// Length of the whole snapshot file in bytes.
    pub total: u64,
    /// The bytes; empty if the snapshot asked for is gone.
    pub bytes: Bytes,
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::wire::Stamp;

    #[test]
    fn who_takes_a_message_needs_the_newest_rules_in_it() {
        let batch = |feature_version| {
            let stamp = Stamp {
                log_time: LogTime::ZERO,
                seed: 1,
                feature_version: FeatureVersion::new(feature_version),
            };
            Batch::no_op(stamp)
        };
        let ballot = Ballot { view: View::new(1), round: 1, node: NodeId::new(1) };
        let slot = Slot::FIRST;
        let p2a = P2a { ballot, slot, batch: batch(5), decided: slot };
        assert_eq!(Message::P2a(p2a).feature_version(), FeatureVersion::new(5));
        let batches = vec![batch(1), batch(7), batch(2)];
        let learned = Learned { from: slot, batches, decided: slot, snapshot: None };
        assert_eq!(Message::Learned(learned).feature_version(), FeatureVersion::new(7));
        assert_eq!(
            Message::Learn(Learn { from: slot, wait: false }).feature_version(),
            FeatureVersion::FIRST
        );
    }
}
