//! What the node tells of itself and its cluster. Keys and users are reached only by commands.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hyper::{HeaderMap, Response};
use warlock_bridge::budget::Budget;
use warlock_bridge::link::{Node, Peer};
use warlock_bridge::places::Places;
use warlock_etcd_messages::{Member, ResponseHeader};

/// The node that the API runs in.
pub trait Host: Node + Cluster {
    /// Has the node report on tables that the users of the API share.
    fn show(&self, tables: Vec<Arc<Places>>);

    /// Makes a budget of the API share its limit with the other clients of the node.
    fn share_memory(&self, budget: &Arc<Budget>);
}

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

    /// The version of etcd that the node reports.
    fn version(&self) -> &str;

    /// Bytes of a request, in protobuf.
    fn request_bytes_max(&self) -> usize;

    /// The node's metrics as text, or the refusal of this visitor.
    fn metrics(&self, visitor: &Peer, headers: &HeaderMap) -> Response<String>;

    /// Looks at the other members for those metrics. It is called every second.
    fn sample_peers(&self);

    /// A hash of this node's keys at a revision or the newest one, with the newest and the
    /// compacted revision. It reads all keys, and checks no right.
    ///
    /// # Errors
    /// An error reply.
    fn hash(&self, revision: Option<i64>) -> Result<(u32, [i64; 2]), String>;

    /// Whether clients can be of different users.
    fn has_users(&self) -> bool;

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
