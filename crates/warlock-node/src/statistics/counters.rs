//! The counters of a node, which every thread may add to.

use std::sync::atomic::AtomicU64;

use crate::statistics::Statistics;
use crate::statistics::activity::Activity;

/// What the host of a node has counted since the start.
#[derive(Debug, Default)]
pub struct Counters {
    /// Commands answered by this node's front end since its start.
    pub commands_total: AtomicU64,
    /// Times that this node became master.
    pub masterships: AtomicU64,
    /// Elections that this node started.
    pub elections: AtomicU64,
    /// Slots decided, as this node learned of them.
    pub slots_decided: AtomicU64,
    /// Commands applied, from all nodes' clients.
    pub commands_applied: AtomicU64,
    /// Proposals that this node sent to the master or gave to its own leader.
    pub proposals: AtomicU64,
    /// Proposals answered with `-UNKNOWN`.
    pub proposals_unknown: AtomicU64,
    /// Reads that needed an answer of the master, because this node holds no lease.
    pub reads_confirmed: AtomicU64,
    /// Reads that were answered at once under a read lease.
    pub reads_leased: AtomicU64,
    /// Reads under a read lease that had to wait for a pending batch.
    pub reads_waited: AtomicU64,
    /// Snapshots taken or received.
    pub snapshots: AtomicU64,
    /// One while this node takes a snapshot, else zero.
    pub snapshot_running: AtomicU64,
    /// Bytes of snapshots sent to peers.
    pub snapshot_sent_bytes: AtomicU64,
    /// Bytes of peers' snapshots written.
    pub snapshot_received_bytes: AtomicU64,
    /// Bytes of the log sent to peers that came from the disk.
    pub log_sent_bytes: AtomicU64,
    /// Peers that are being sent a snapshot; goes up and down.
    pub snapshot_streams: AtomicU64,
    /// Bytes that the files of the log take on the disk; goes up and down.
    pub log_bytes: AtomicU64,
    /// The largest size that the data has had after a batch, in bytes.
    pub used_bytes_peak: AtomicU64,
    /// Client connections accepted.
    pub connections_total: AtomicU64,
    /// Latencies, locks and recent events.
    pub activity: Activity,
    /// Monitors, and what `CONFIG RESETSTAT` resets.
    pub(crate) statistics: Statistics,
}
