//! What the node tells of itself and its cluster. Keys and users are reached only by commands.

use std::sync::atomic::AtomicU64;

use warlock_bridge::link::Node;
use warlock_etcd_messages::{Member, ResponseHeader};

/// The node that the API runs in.
pub trait Host: Node + Cluster {}

/// A node's view of its cluster.
pub trait Cluster: Send + Sync + 'static {
    /// The header of a response at this revision.
    fn header(&self, revision: i64) -> ResponseHeader;

    /// The id of the master, while the node reaches one.
    fn master(&self) -> Option<u64>;

    /// The condition of the node.
    fn facts(&self) -> Facts;

    /// The members, whose addresses have no scheme yet, and whether all that are up have told
    /// theirs.
    fn members(&self) -> (Vec<Member>, bool);

    /// Whether the feature version in force records the address of a lease.
    fn has_lease_addresses(&self) -> bool;

    /// Counts the open watches.
    fn watches(&self) -> &AtomicU64;
}

/// The condition of a node.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The last slot that it has applied.
    pub applied: u64,
    /// The memory of the etcd keys and their history, in bytes.
    pub bytes: u64,
    /// It has no vote.
    pub is_learner: bool,
    /// It can serve clients.
    pub is_ready: bool,
    /// The memory or the disks have no room for more keys.
    pub is_full: bool,
}
