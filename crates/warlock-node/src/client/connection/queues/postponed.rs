//! Restores the order of a connection's replies while the state has postponed some of its commands.
//!
//! The state executes them in order. But a later command may get an error first, for example
//! because its proposal has timed out.

use std::collections::VecDeque;

use warlock_paxos::Instant;
use warlock_store::entry::EntryId;

/// One element for each of the oldest commands in flight, from the first that is postponed.
#[derive(Debug, Default)]
pub(crate) struct Postponed {
    /// Each with the bytes of its command.
    replies: VecDeque<(Reply, usize)>,
    bytes: usize,
    /// Since when the connection has waited for the memory of its worker.
    pub(crate) starved_since: Option<Instant>,
    /// Since when its oldest postponed command has waited to be resumed.
    pub(crate) paused_since: Option<Instant>,
    /// It was not resumed, and had unsent replies then.
    pub(crate) awaits_reader: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Awaited(EntryId),
    Early(Vec<u8>),
}

impl Postponed {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.replies.len()
    }

    /// Bytes of the commands.
    #[inline]
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, reply: Reply, bytes: usize) {
        self.bytes += bytes;
        self.replies.push_back((reply, bytes));
    }

    /// Removes the oldest command if it has this id.
    pub(crate) fn pop_awaited(&mut self, id: EntryId) -> bool {
        self.pop_if(|reply| *reply == Reply::Awaited(id)).is_some()
    }

    /// Removes the oldest command if it has its reply.
    pub(crate) fn pop_early(&mut self) -> Option<Vec<u8>> {
        match self.pop_if(|reply| matches!(reply, Reply::Early(_)))? {
            Reply::Early(bytes) => Some(bytes),
            Reply::Awaited(_) => None,
        }
    }

    fn pop_if(&mut self, test: impl Fn(&Reply) -> bool) -> Option<Reply> {
        let (reply, bytes) = self.replies.pop_front_if(|(reply, _)| test(reply))?;
        self.bytes -= bytes;
        if self.replies.is_empty() {
            self.replies.shrink_to_fit();
        }
        Some(reply)
    }
}
