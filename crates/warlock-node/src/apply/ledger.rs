//! Who waits for what is on its way through the log.

use std::collections::VecDeque;

use crate::api::worker::Chunk;

/// The submissions of this node whose fate is open, in their order.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// Ticket, length of the commands, and who waits for them.
    pending: VecDeque<(u64, usize, Chunk)>,
    bytes: usize,
    next_ticket: u64,
}

impl Ledger {
    pub(crate) const fn new() -> Self {
        Self { pending: VecDeque::new(), bytes: 0, next_ticket: 1 }
    }

    /// Keeps who waits for the commands of `chunk`; gives the ticket to submit these with.
    pub(crate) fn enter(&mut self, mut chunk: Chunk) -> (u64, Vec<u8>) {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        let commands = std::mem::take(&mut chunk.entries);
        self.bytes += commands.len();
        self.pending.push_back((ticket, commands.len(), chunk));
        (ticket, commands)
    }

    /// Who waits for a submission whose fate is known.
    ///
    /// # Panics
    /// If tickets are resolved out of order (P5).
    pub(crate) fn resolve(&mut self, ticket: u64) -> Chunk {
        let (front, bytes, chunk) = self.pending.pop_front().expect("every ticket has a chunk");
        assert!(front == ticket, "P5: ticket {ticket} resolved before {front}");
        self.bytes -= bytes;
        chunk
    }

    /// Length of all commands in it.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }
}
