//! What a node measures for its metrics, the console and `warlock-admin top`.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_paxos::Ballot;

use super::archives::Archives;
use super::history::History;
use super::journal::Journal;
use super::lock_history::LockHistory;
use super::report::PeerReports;
use super::users::UserActivity;
use crate::statistics::histogram::Histogram;

/// The measurements of one node since its start.
#[derive(Debug, Default)]
pub struct Activity {
    /// From taking up a read of a client of this node to having its reply.
    pub reads: Histogram,
    /// The same for a write. A command that blocks counts until it is blocked.
    pub writes: Histogram,
    /// Syncs of the write-ahead log. The owner of the log counts them.
    pub syncs: Histogram,
    /// The locks of the whole cluster.
    pub locks: LockHistory,
    /// Times that this node became the master although no master had asked it to.
    pub failovers: AtomicU64,
    /// Times that a member was found to have other data than its peers.
    pub divergences: AtomicU64,
    /// When a client last read a whole backup, in microseconds since the Unix epoch; else 0.
    pub last_backup_us: AtomicU64,
    /// The archives of the whole cluster, and its last backup.
    pub archives: Mutex<Archives>,
    /// Where the gateway listens, if there is one.
    pub gateway: OnceLock<SocketAddr>,
    /// The etcd API of this node.
    pub etcd: EtcdActivity,
    /// What each user holds and does on this node.
    pub users: UserActivity,
    /// The setting `backend.memory_max`.
    pub(crate) memory_max: AtomicU64,
    pub(crate) history: Mutex<History>,
    pub(crate) journal: Mutex<Journal>,
    pub(crate) peers: Mutex<PeerReports>,
}

/// What the etcd API and its node tell each other.
#[derive(Debug, Default)]
pub struct EtcdActivity {
    /// The address that clients are told, if the API is on.
    pub address: OnceLock<String>,
    /// The setting `etcd.request_max`, if the API is on.
    pub request_bytes_max: OnceLock<usize>,
    /// Open watches.
    pub watches: AtomicU64,
    /// What stands for the term of Raft. It never falls (E11).
    pub term: AtomicU64,
    /// How often this node has learned of another master, the first one included.
    pub master_changes: AtomicU64,
    /// The node id of the last one.
    master: AtomicU64,
}

impl EtcdActivity {
    /// Takes the ballot of a master that this node reaches.
    pub(crate) fn note_master(&self, ballot: Ballot) {
        let node = ballot.node.number().into();
        let is_other = self.master.swap(node, Ordering::Relaxed) != node;
        self.master_changes.fetch_add(is_other.into(), Ordering::Relaxed);
        self.note_ballot(ballot);
    }

    /// Raises the term to that of a ballot. Rounds start again in each view.
    pub fn note_ballot(&self, ballot: Ballot) {
        const ROUNDS: u64 = 1_000_000_000;
        let term = ballot
            .view
            .number()
            .saturating_mul(ROUNDS)
            .saturating_add(ballot.round.min(ROUNDS - 1));
        self.term.fetch_max(term, Ordering::Relaxed);
    }
}
