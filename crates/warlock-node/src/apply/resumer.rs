//! Resumes the connections that the state has paused, at the pace of their clients.
//!
//! The worker of a paused connection is asked behind its replies, and answers when they have room.
//! One `RESUME` is in the log at a time, so a node adds at most one budget to a batch. Every tick
//! repeats the question, so a lost proposal or a slow reader costs only time.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use warlock_store::Directive;

use crate::api::worker::{Answer, Chunk, ConnectionId};

/// Connections that one directive resumes.
const RESUMED_MAX: usize = 8192;

/// A connection of this node with postponed entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PostponedQueue {
    pub(crate) connection: ConnectionId,
    /// `None` if no client waits for the replies.
    pub(crate) worker: Option<usize>,
    pub(crate) is_paused: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Resumer {
    /// A copy from the state machine, as of the last batch.
    queues: Vec<PostponedQueue>,
    /// The paused connections whose workers were asked, and those that have room.
    asked: BTreeSet<ConnectionId>,
    ready: BTreeSet<ConnectionId>,
    /// The ticket of the directive that is in the log.
    ticket: Option<u64>,
}

impl Resumer {
    pub(crate) fn note_state(&mut self, queues: impl Iterator<Item = PostponedQueue>) {
        self.queues.clear();
        self.queues.extend(queues);
        if self.queues.is_empty() {
            self.ready.clear();
            self.asked.clear();
        }
    }

    /// Records that a submission has failed, or was applied.
    pub(crate) fn note_resolved(&mut self, ticket: u64) {
        if self.ticket.take_if(|own| *own == ticket).is_some() {
            self.asked.clear();
        }
    }

    /// Takes the answer of a worker. It does not count if more replies are about to follow.
    pub(crate) fn note_room(&mut self, connections: Vec<ConnectionId>) {
        if self.ticket.is_none() && !self.is_idle() {
            self.ready.extend(connections);
        }
    }

    /// The questions to the workers about newly paused connections, or about `all` queues.
    pub(crate) fn questions(&mut self, all: bool) -> impl Iterator<Item = (usize, Answer)> {
        let mut by_worker = BTreeMap::<usize, Vec<_>>::new();
        for &PostponedQueue { connection, worker, is_paused } in &self.queues {
            let is_news = is_paused && self.ticket.is_none() && self.asked.insert(connection);
            match worker {
                Some(worker) if all || is_news => {
                    by_worker.entry(worker).or_default().push((connection, is_paused));
                }
                None if is_paused && self.ticket.is_none() => _ = self.ready.insert(connection),
                Some(_) | None => {}
            }
        }
        by_worker.into_iter().map(|(worker, queues)| (worker, Answer::Postponed(queues)))
    }

    /// The directive that is due, if any. It must be submitted under `ticket`.
    pub(crate) fn next_directive(&mut self, ticket: u64) -> Option<Chunk> {
        if self.ready.is_empty() {
            return None;
        }
        self.ticket = Some(ticket);
        let ready = mem::take(&mut self.ready).into_iter().take(RESUMED_MAX);
        let ids = Vec::from_iter(ready.flat_map(|connection| connection.0.to_le_bytes()));
        Some(Chunk::of(Directive::Resume(&ids)))
    }

    /// Whether this node has no postponed entries.
    pub(crate) const fn is_idle(&self) -> bool {
        self.queues.is_empty()
    }

    /// Whether entries will be executed without a further answer of a worker.
    pub(crate) fn has_running(&self) -> bool {
        let is_running = |it: &PostponedQueue| !it.is_paused || self.ready.contains(&it.connection);
        self.ticket.is_some() || self.queues.iter().any(is_running)
    }
}
