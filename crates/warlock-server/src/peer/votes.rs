//! Votes that the log thread sends directly.
//!
//! A vote waits for its record to be durable (P1), and the master waits for the vote. By way of the
//! core it would wait for one more thread to wake.

use std::sync::Arc;

use warlock_paxos::Durable;

use super::BootBook;
use super::outbox::Outbox;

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
    pub(super) fn add(&mut self, outbox: &Arc<Outbox>, frame: &[u8], memory: Durable) {
        self.join(outbox, frame, 1);
        self.memory.raise(&memory);
    }

    pub(crate) fn append(&mut self, later: &Self) {
        later.runs.iter().for_each(|(outbox, frames, count)| self.join(outbox, frames, *count));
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
            outbox.push_joined(frames.into(), count);
        }
    }

    fn join(&mut self, outbox: &Arc<Outbox>, frames: &[u8], count: usize) {
        match self.runs.last_mut() {
            Some((last, joined, joined_count)) if Arc::ptr_eq(last, outbox) => {
                joined.extend_from_slice(frames);
                *joined_count += count;
            }
            Some(_) | None => self.runs.push((Arc::clone(outbox), frames.to_vec(), count)),
        }
    }
}
