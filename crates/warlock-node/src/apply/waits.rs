//! Requests of workers that wait for the cluster: read indexes and `WAIT`.

use std::collections::BTreeMap;

use warlock_paxos::{Instant, NodeId, Slot};

use crate::api::worker::{Answer, ConnectionId};
use crate::health::overview::Overview;

/// Maps the replica's read tickets to the workers that asked, and to their own tickets.
#[derive(Debug, Default)]
pub(crate) struct ReadTickets {
    open: BTreeMap<u64, OpenRead>,
    last: u64,
}

/// A worker's ticket, and the proof that the replica was asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenRead {
    pub(crate) worker: usize,
    pub(crate) ticket: u64,
    /// This node held a read lease.
    pub(crate) is_leased: bool,
    /// A quorum confirms it (L7).
    pub(crate) is_confirmed: bool,
}

impl ReadTickets {
    /// Returns the ticket under which to ask the replica.
    pub(crate) fn open(&mut self, read: OpenRead) -> u64 {
        self.last += 1;
        self.open.insert(self.last, read);
        self.last
    }

    pub(crate) fn close(&mut self, read: u64) -> Option<OpenRead> {
        self.open.remove(&read)
    }
}

/// A client that waits until `replicas` followers hold every slot below `slot`.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) worker: usize,
    pub(crate) connection: ConnectionId,
    pub(crate) slot: Slot,
    pub(crate) replicas: u64,
    pub(crate) deadline: Option<Instant>,
}

/// How far the log of each node reaches, and the clients that wait for it to advance.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    held: Vec<(NodeId, Slot)>,
    waits: Vec<Wait>,
}

impl Replication {
    /// Replaces the watermarks of all nodes.
    pub(crate) fn note_held(&mut self, mut held: Vec<(NodeId, Slot)>) {
        // A peer may name a node twice.
        if !held.is_sorted_by(|one, next| one.0 < next.0) {
            held.sort_unstable();
            held.dedup_by_key(|(node, _)| *node);
        }
        self.held = held;
    }

    pub(crate) fn wait(&mut self, wait: Wait) {
        self.waits.push(wait);
    }

    /// Drops the wait of a closed connection.
    pub(crate) fn forget(&mut self, worker: usize, connection: ConnectionId) {
        self.waits.retain(|wait| (wait.worker, wait.connection) != (worker, connection));
    }

    /// Removes the waits that are satisfied or overdue, and returns their workers and answers.
    pub(crate) fn take_due(&mut self, now: Instant, overview: &Overview) -> Vec<(usize, Answer)> {
        let master = overview.master().map_or(overview.local(), |ballot| ballot.node);
        let mut answers = Vec::new();
        self.waits.retain(|wait| {
            let holds = |(node, held): &&(NodeId, Slot)| *node != master && *held >= wait.slot;
            // An applied slot was accepted by a quorum, of which at most one is the master.
            let replicas = self.held.iter().filter(holds).count().max(overview.voters() / 2) as u64;
            let is_due = replicas >= wait.replicas || wait.deadline.is_some_and(|at| at <= now);
            if is_due {
                answers.push((wait.worker, Answer::Held { connection: wait.connection, replicas }));
            }
            !is_due
        });
        answers
    }

    /// The watermarks of the other voters that are reachable.
    pub(crate) fn voters(
        &self,
        now: Instant,
        overview: &Overview,
    ) -> impl Iterator<Item = (NodeId, Slot)> {
        self.held.iter().copied().filter(move |&(node, _)| {
            let is_other_voter = overview.membership().is_voter(node) && node != overview.local();
            is_other_voter && overview.answers(now, node)
        })
    }
}
