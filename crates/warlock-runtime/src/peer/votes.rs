//! Votes that the log thread sends directly.
//!
//! A vote waits for its record to be durable (P1), and the master waits for the vote. By way of the
//! core it would wait for one more thread to wake.

use std::sync::Arc;

use bytes::Bytes;
use warlock_paxos::{Durable, Message};

use super::outbox::Outbox;
use super::{BootBook, frame};

/// Encoded votes whose records are not durable yet.
pub(crate) struct Votes {
    /// In order; those to one peer that follow each other are joined, and counted.
    runs: Vec<(Arc<Outbox>, Vec<u8>, usize)>,
    /// What is durable with the last of the records.
    memory: Durable,
}

impl Default for Votes {
    fn default() -> Self {
        Self { runs: Vec::new(), memory: Durable::NONE }
    }
}

impl Votes {
    pub(super) fn add(
        &mut self,
        outbox: &Arc<Outbox>,
        vote: &Message,
        version: u8,
        memory: Durable,
    ) {
        self.join(Arc::clone(outbox), frame::encode_vote(vote, version), 1);
        self.memory.raise(&memory);
    }

    pub(crate) fn append(&mut self, later: Self) {
        if self.runs.is_empty() {
            self.runs = later.runs;
        } else {
            later
                .runs
                .into_iter()
                .for_each(|(outbox, frames, count)| self.join(outbox, frames, count));
        }
        self.memory.raise(&later.memory);
    }

    /// Sends them. To be called once their records are durable, and not before (P1).
    pub(crate) fn send(self, boots: &BootBook) {
        if self.runs.is_empty() || boots.is_out() {
            return;
        }
        // Otherwise a peer could know of more than this node does, which looks like a rolled-back
        // disk.
        boots.note_durable(&self.memory);
        for (outbox, frames, count) in self.runs {
            outbox.push_joined(Bytes::from(frames).into(), count);
        }
    }

    fn join(&mut self, outbox: Arc<Outbox>, frames: Vec<u8>, count: usize) {
        match self.runs.last_mut() {
            Some((last, joined, joined_count)) if Arc::ptr_eq(last, &outbox) => {
                joined.extend_from_slice(&frames);
                *joined_count += count;
            }
            Some(_) | None => self.runs.push((outbox, frames, count)),
        }
    }
}
