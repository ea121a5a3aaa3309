//! What a node knows of its cluster, as `WARLOCK STATUS`, `INFO`, `ROLE` and the status page show
//! it. The tools read these types too, also from nodes of earlier releases.

mod archive;
mod etcd;
mod lease;
mod membership;
mod memory;
mod rollback;
mod usage;

use std::fmt;

use serde::{Deserialize, Serialize};
use warlock_paxos::{Instant, Member, Span};
use warlock_store::access::Placed;

pub use self::archive::{ArchiveStatus, Archiver};
pub use self::etcd::EtcdStatus;
pub use self::lease::{LeaseSource, LeaseStatus, ShortLease};
pub use self::membership::MembershipFacts;
pub use self::memory::{FeedStatus, MemoryStatus};
pub use self::rollback::{FlushStatus, RollbackStatus};
pub use self::usage::{LimitUse, Usage, UserUsage};

/// The cluster as one node sees it. Its JSON form is a public interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Name of the cluster.
    pub cluster: String,
    /// Number of the membership in force.
    pub view: u64,
    /// Node id of the master, if one with a quorum is known.
    pub master: Option<u16>,
    /// Why this node cannot serve linearizable requests, if it cannot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unready: Option<String>,
    /// The feature version in force, as far as this node has applied the log.
    pub feature_version: u32,
    /// How long the master lease is, and whether that is enough.
    pub lease: LeaseStatus,
    /// Every member, by node id.
    pub nodes: Vec<NodeStatus>,
    /// The reporting node; not part of the JSON.
    #[serde(skip)]
    pub local: u16,
    /// The master's ballot as text, or empty if there is none; not part of the JSON.
    #[serde(skip)]
    pub ballot: String,
    /// When this was true; not part of the JSON.
    #[serde(skip, default = "long_ago")]
    pub at: Instant,
}

const fn long_ago() -> Instant {
    Instant::from_nanos(0)
}

impl Status {
    /// Whether this node has data, and lacks no slot that the master has reported. Until the first
    /// such report the lag is zero, and means nothing.
    pub(crate) fn is_level(&self) -> bool {
        self.nodes.iter().any(|it| it.id == self.local && it.applied > 0 && it.lag == 0)
            && self.nodes.iter().all(|it| Some(it.id) != self.master || it.applied > 0)
    }

    /// What clients of Redis Sentinel may call the cluster: its name, and that of all examples.
    pub fn master_names(&self) -> impl Iterator<Item = &str> {
        const USUAL: &str = "mymaster";
        [USUAL].into_iter().chain(Some(self.cluster.as_str()).filter(|name| *name != USUAL))
    }

    /// The members to which the reporting node has a connection without TLS.
    pub(crate) fn plain_peers(&self) -> Vec<u16> {
        let plain = self.nodes.iter().filter(|it| it.encrypted == Some(false));
        plain.map(|it| it.id).filter(|id| *id != self.local).collect()
    }

    /// The round trip to the farthest voter that answers.
    #[must_use]
    pub fn voters_round_trip(&self) -> Span {
        Span::from_millis(self.voters().filter_map(|node| node.round_trip_ms).max().unwrap_or(0))
    }

    /// How long a command may take: the `configured` time, unless the distance rules that out. It
    /// travels to the master and back, may wait for a slot, and needs a round to a quorum.
    pub(crate) fn request_timeout(&self, configured: Span) -> Span {
        configured.max(Span::ZERO.with_round_trips(2, self.voters_round_trip()))
    }

    /// The members that vote.
    pub fn voters(&self) -> impl Iterator<Item = &NodeStatus> {
        self.nodes.iter().filter(|node| node.role != Role::Observer)
    }

    /// How many more voters may fail, as far as the reporting node sees them; `None` without a
    /// master. `warlock-admin status` asks all nodes.
    #[must_use]
    pub fn survives(&self) -> Option<u32> {
        let able = self.voters().filter(|it| it.is_well() && !it.disk_full && !it.memory_full);
        let spare = able.count().saturating_sub(self.voters().count() / 2 + 1);
        self.master.and(u32::try_from(spare).ok())
    }

    /// Whether the cluster would serve as before without a member, as far as the reporting node
    /// sees. `None` stands for any one. Where no voter can ever be spared, it is enough that the
    /// other is well. `warlock-admin check --can-stop` queries all nodes.
    #[must_use]
    pub fn can_spare(&self, member: Option<&NodeStatus>) -> bool {
        let voters = self.voters().count();
        let majority = voters / 2 + 1;
        let has_room = |it: &NodeStatus| !it.disk_full && !it.memory_full;
        let leaves_enough = |counts: &dyn Fn(&NodeStatus) -> bool| {
            member.is_some_and(|it| it.role == Role::Observer || !counts(it))
                || self.voters().filter(|it| counts(it)).count() >= voters.min(majority + 1)
        };
        let takes_writes = self.voters().filter(|it| has_room(it)).count() >= majority;
        leaves_enough(&NodeStatus::is_well)
            && (!takes_writes || leaves_enough(&|it| it.is_well() && has_room(it)))
    }

    /// What is wrong with the reporting node, if anything.
    #[must_use]
    pub fn own_trouble(&self) -> Option<&Trouble> {
        self.nodes.iter().find(|node| node.id == self.local)?.trouble.as_ref()
    }
}

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Node id.
    pub id: u16,
    /// Address for clients, `host:port`; empty while unknown.
    pub addr: String,
    /// Address for peers, `host:port`.
    pub peer: String,
    /// What the node does.
    pub role: Role,
    /// Whether the node answers and is well.
    pub state: State,
    /// What is wrong with it, if anything is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<Trouble>,
    /// Slots that the node has applied.
    pub applied: u64,
    /// Slots that the master has applied and this node not.
    pub lag: u64,
    /// Milliseconds that remain of the master lease; on the master only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms_left: Option<u64>,
    /// Milliseconds by which the node's wall clock is ahead of the date of the log, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// Whole milliseconds of a round trip from the reporting node, if the node answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<u64>,
    /// The snapshot that the node is receiving, if the reporting node is its sender or receiver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotProgress>,
    /// Whether its disk is nearly full, as it said last.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// Whether the data takes as much memory as it may there, as it said last.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub memory_full: bool,
    /// The newest feature version that it supports, as it said last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_version_max: Option<u32>,
    /// Whether its setting `cluster.upgrade` is `manual`, as it said last.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upgrade_manual: bool,
    /// Whether the reporting node's connections to it use TLS; `None` if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
    /// Whether it has said that it has no `tls.cert_file`; not part of the JSON.
    #[serde(skip)]
    pub lacks_certificate: bool,
    /// Its read lease and its priority.
    #[serde(flatten)]
    pub placement: NodePlacement,
    /// What keeps its data, as `backend.kind` says it; empty while unknown.
    pub backend: String,
    /// Version of `warlockd`; empty while unknown.
    pub version: String,
}

impl NodeStatus {
    /// Whether it is up, and nothing is wrong with it.
    #[must_use]
    pub fn is_well(&self) -> bool {
        self.state == State::Up && self.trouble.is_none()
    }
}

/// What an operator wants of a member, and whether it has its read lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePlacement {
    /// Whether it should hold a read lease.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local_reads: bool,
    /// Whether it should, and holds one now or is the master.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_lease: bool,
    /// The healthy voter with the highest priority becomes the master.
    #[serde(default, skip_serializing_if = "is_default")]
    pub priority: u32,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A member as the replicated state names it.
#[must_use]
pub const fn placed(member: &Member) -> Placed {
    Placed { node: member.node.number(), directory: member.incarnation.bits() }
}

/// What is wrong with a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    /// A sentence about the node.
    pub reason: String,
    /// Whether somebody runs there and is refused, or refuses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_refused: bool,
    /// For how many milliseconds that has been so, as far as is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lasts_ms: Option<u64>,
    /// What an operator should do; not part of the JSON.
    #[serde(skip)]
    pub remedy: &'static str,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)?;
        self.lasts_ms.map_or(Ok(()), |lasted| write!(f, " (for {} s)", lasted / 1000))
    }
}

/// How far a node is with the snapshot of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotProgress {
    /// It covers every slot below.
    pub slot: u64,
    /// Bytes that came.
    pub bytes: u64,
    /// Bytes in all.
    pub total: u64,
    /// What is being done with it.
    pub stage: SnapshotStage,
}

/// What a node does with the snapshot of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SnapshotStage {
    /// It comes.
    Receiving,
    /// All of it came; it is verified and restored.
    Installing,
}

/// What a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Holds the master lease.
    Master,
    /// A voter that is not the master.
    Follower,
    /// Applies everything and never votes.
    Observer,
}

/// Whether a node answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// It answers and is level, or nearly.
    Up,
    /// It has not answered for an election timeout.
    Down,
    /// It answers but has still to catch up.
    Recovering,
    /// It answers, but something is wrong with it: it does not count for what is to come.
    Faulty,
}

impl Role {
    /// Its word in the JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Follower => "follower",
            Self::Observer => "observer",
        }
    }
}

impl State {
    /// Its word in the JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::Recovering => "recovering",
            Self::Faulty => "faulty",
        }
    }
}
