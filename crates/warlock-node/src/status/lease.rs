//! The length of the master lease, as operators see it.

use serde::{Deserialize, Serialize};
use warlock_paxos::{Span, Timing};

/// The lease as one node has it. Its JSON form is a public interface.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseStatus {
    /// Milliseconds of the lease in force.
    pub length_ms: u64,
    /// Where that length comes from.
    pub source: LeaseSource,
    /// The running members that call for that length.
    pub wished_by: Vec<u16>,
    /// Milliseconds between this node's heartbeats.
    pub heartbeat_ms: u64,
    /// `consensus.lease_ms` in this node's settings.
    pub setting_ms: u64,
    /// What an operator has set for the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_ms: Option<u64>,
    /// Set if the lease is too short for a link of this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_short: Option<ShortLease>,
    /// The longest round trip to a voter; not part of the JSON.
    #[serde(skip)]
    pub round_trip: Span,
    /// The timing in this node's settings; not part of the JSON.
    #[serde(skip)]
    pub settings: Option<Timing>,
}

/// Where the length of the lease in force comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LeaseSource {
    /// The settings of a node.
    #[default]
    Settings,
    /// The replicated state.
    Cluster,
    /// A change that is under way.
    Change,
}

/// A link for which the lease is too short.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShortLease {
    /// The node at the other end.
    pub node: u16,
    /// Milliseconds of a round trip to it.
    pub round_trip_ms: u64,
    /// Milliseconds of a lease that is long enough.
    pub needed_ms: u64,
    /// The lease is long enough for a master, but read leases have gaps.
    pub only_read_leases: bool,
    /// All of this in words, with the remedy.
    pub reason: String,
}
