//! The cluster as `status` prints it: the reply of any release to `WARLOCK STATUS`, in one form.

use serde::{Deserialize, Deserializer, Serialize};
use warlock_errors::ErrorCode;
use warlock_node::status::{
    ArchiveStatus, EtcdStatus, LeaseStatus, LimitUse, MemoryStatus, Role, RollbackStatus,
    SnapshotProgress, SnapshotStage, State, Trouble,
};

use crate::output::counted;

const MIB: u64 = 1024 * 1024;

/// The reply to `WARLOCK STATUS`. Keys that newer nodes add are dropped, so that this program
/// prints the same object for all versions. Values that the node does not know are null.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Status {
    pub(crate) cluster: String,
    pub(crate) view: u64,
    pub(crate) master: Option<u16>,
    /// Why the node does not serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unready: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) feature_version: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lease: Option<LeaseStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) memory: Option<MemoryStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) etcd: Option<EtcdStatus>,
    /// Whether the node that replied has a gateway.
    #[serde(default, skip_serializing)]
    pub(crate) has_gateway: bool,
    /// What reads on the master rest on: `lease` or `quorum`.
    pub(crate) reads: String,
    /// Of the node that replied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rollback: Option<RollbackStatus>,
    /// The archives of the cluster. `None` from a node of 0.6.0, which does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) archives: Option<Vec<ArchiveStatus>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup_age_ms: Option<u64>,
    /// What strangers on the network can do with the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
    /// The certificates that have expired, or soon will: of the node, and in a survey of all nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) certificates: Vec<CertificateNotice>,
    /// The limits that are nine tenths used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) limits: Vec<LimitUse>,
    #[serde(deserialize_with = "nodes")]
    pub(crate) nodes: Vec<Node>,
}

/// A certificate that has expired, or soon will.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct CertificateNotice {
    /// 0 in a node's report about itself.
    #[serde(default)]
    pub(crate) node: u16,
    pub(crate) kind: String,
    pub(crate) is_unusable: bool,
    pub(crate) message: String,
}

/// One member.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Node {
    pub(crate) id: u16,
    #[serde(deserialize_with = "known_text")]
    pub(crate) addr: Option<String>,
    #[serde(deserialize_with = "known_text")]
    pub(crate) peer: Option<String>,
    pub(crate) role: Role,
    pub(crate) state: State,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trouble: Option<Trouble>,
    pub(crate) applied: Option<u64>,
    /// Slots behind the master.
    pub(crate) lag: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lease_ms_left: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) clock_ahead_ms: Option<i64>,
    /// Only in a survey, because each node reports its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rollback: Option<RollbackStatus>,
    /// From the node that replied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) round_trip_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<SnapshotProgress>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) disk_full: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) memory_full: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) feature_version_max: Option<u32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) upgrade_manual: bool,
    /// Whether it should hold a read lease.
    #[serde(default)]
    pub(crate) local_reads: bool,
    /// Whether it should, and holds one now or is the master.
    #[serde(default)]
    pub(crate) read_lease: bool,
    #[serde(default)]
    pub(crate) priority: u32,
    #[serde(default, deserialize_with = "known_text")]
    pub(crate) backend: Option<String>,
    #[serde(deserialize_with = "known_text")]
    pub(crate) version: Option<String>,
}

impl Status {
    pub(crate) fn node(&self, id: u16) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Whether the node is a sole voter that is not at its recorded address.
    pub(crate) fn is_misplaced(&self) -> bool {
        self.unready.as_ref().is_some_and(|it| is_misplaced(it))
    }

    /// The nodes whose addresses may be followed. None if the node belongs to no cluster: there is
    /// then nothing with which to compare whoever answers.
    pub(crate) fn members(&self) -> &[Node] {
        if self.view == 0 { &[] } else { &self.nodes }
    }

    /// Whether the master is about to move the date forward, to the clocks of most voters.
    pub(crate) fn has_late_date(&self) -> bool {
        let voters = Vec::from_iter(self.nodes.iter().filter(|it| it.role != Role::Observer));
        let ahead = voters.iter().filter(|it| it.clock_ahead_ms >= Some(1000));
        self.master.is_some() && ahead.count() > voters.len() / 2
    }

    /// The client addresses of the healthy followers, the most advanced first.
    pub(crate) fn followers(&self) -> Vec<String> {
        let follows = |node: &&Node| node.is_healthy() && Some(node.id) != self.master;
        let mut followers: Vec<&Node> = self.members().iter().filter(follows).collect();
        followers.sort_by_key(|node| std::cmp::Reverse(node.applied));
        followers.into_iter().filter_map(|node| node.addr.clone()).collect()
    }
}

impl Node {
    pub(crate) fn is_healthy(&self) -> bool {
        self.state == State::Up && self.trouble.is_none()
    }

    pub(crate) fn is_down(&self) -> bool {
        self.state == State::Down
    }

    /// Whether it is running, but the peer connection is refused.
    pub(crate) fn is_refused(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.is_refused)
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.disk_full || self.memory_full
    }

    pub(crate) fn is_caught_up(&self) -> bool {
        self.state == State::Up && self.lag.is_some_and(|lag| lag < 100)
    }

    /// How far the node has caught up, as a sentence without its subject.
    pub(crate) fn progress(&self) -> String {
        match (&self.snapshot, self.lag) {
            (Some(SnapshotProgress { slot, bytes, total, stage }), _)
                if *stage == SnapshotStage::Receiving =>
            {
                let (done, all) = (bytes / MIB, total.div_ceil(MIB));
                let percent = bytes.saturating_mul(100) / total.max(&1);
                format!("is receiving the snapshot s{slot}: {done} of {all} MiB, {percent} %")
            }
            (Some(SnapshotProgress { slot, total, .. }), _) => {
                format!("is restoring the snapshot s{slot} of {} MiB", total.div_ceil(MIB))
            }
            (None, Some(lag)) => format!("is {} behind the master", counted(lag, "slot")),
            (None, None) => "is starting".to_owned(),
        }
    }
}

fn nodes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Node>, D::Error> {
    let mut nodes = Vec::<Node>::deserialize(deserializer)?;
    let has_master = nodes.iter().any(|node| node.role == Role::Master);
    for node in &mut nodes {
        // The bootstrap is the first slot, so zero means that the node was never heard.
        node.applied.take_if(|applied| *applied == 0 && node.state == State::Down);
        node.lag.take_if(|_| !has_master || node.applied.is_none());
    }
    Ok(nodes)
}

/// A node sends an empty string for what it does not know about another node.
fn known_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Some(String::deserialize(deserializer)?).filter(|text| !text.is_empty()))
}

/// Whether a sole voter reports that it is not at its address, or is a copy.
pub(crate) fn is_misplaced(message: &str) -> bool {
    [ErrorCode::Misplaced, ErrorCode::CopiedNode].iter().any(|it| it.is_reported_in(message))
}
