//! Queues the commands that cannot enter the log yet, because there is no master or too much is
//! undecided.

use std::collections::{BTreeSet, VecDeque};

use warlock_paxos::{Awake, Instant, Span};
use warlock_resp::RequestSpans;
use warlock_store::entry::{self, Entries, Kind};
use warlock_store::{Directive, NAME_LENGTH};

use crate::api::worker::{Chunk, ConnectionId};

/// No part has this name, so a command that consists of it is not executed.
const NO_PART: [u8; NAME_LENGTH] = [0; NAME_LENGTH];

/// Chunks in the order in which they came.
#[derive(Debug, Default)]
pub(crate) struct HeldBack {
    /// Each with the end of its time.
    chunks: VecDeque<(Instant, Chunk)>,
    /// The connections whose clients hung up while there was no master. Such a client may have
    /// retried elsewhere, so its commands here must not be executed later.
    hung_up: BTreeSet<(usize, ConnectionId)>,
}

impl HeldBack {
    pub(crate) fn push(&mut self, due: Instant, chunk: Chunk) {
        self.chunks.push_back((due, chunk));
    }

    /// A client ended its side of the connection while there was no master.
    pub(crate) fn note_hung_up(&mut self, worker: usize, connection: ConnectionId) {
        self.hung_up.insert((worker, connection));
    }

    pub(crate) fn note_awake(&mut self, awake: Awake) {
        self.chunks.iter_mut().for_each(|(due, _)| *due = awake.postponed(*due));
    }

    /// The next chunk and its deadline. Without a master only an overdue one: refusals keep order.
    pub(crate) fn pop(
        &mut self,
        now: Instant,
        has_master: bool,
        timeout: Span,
    ) -> Option<(Instant, Chunk)> {
        if self.chunks.is_empty() {
            self.hung_up.clear();
        }
        let next = self.chunks.pop_front_if(|(due, _)| has_master || *due <= now);
        let (due, mut chunk) = next?;
        self.strike(&mut chunk);
        // Time spent behind other commands, rather than without a master, does not count.
        let due = if has_master && due <= now { now.after(timeout) } else { due };
        Some((due, chunk))
    }

    pub(crate) fn count(&self) -> usize {
        self.chunks.len()
    }

    /// Replaces the commands of clients that hung up by one that does nothing.
    fn strike(&self, chunk: &mut Chunk) {
        let is_gone = |connection| self.hung_up.contains(&(chunk.worker, connection));
        if self.hung_up.is_empty() || !chunk.calls.iter().any(|call| is_gone(call.connection)) {
            return;
        }
        let (mut entries, mut left) = (Entries::new(&chunk.entries), Vec::new());
        let (mut spans, mut calls) = (RequestSpans::default(), chunk.calls.iter());
        while let Some(entry) = entries.next(&mut spans) {
            let (head, request) = entry.expect("commands were encoded by a front end");
            let has_call = head.kind != Kind::Directive || Directive::parse(&request).is_answered();
            match has_call && is_gone(calls.next().expect("it has a call").connection) {
                true => Directive::Run(&NO_PART).encode(&mut left),
                false => entry::encode(head, request.args(), &mut left),
            }
        }
        chunk.entries = left;
    }
}

#[cfg(test)]
mod tests {
    use warlock_resp::Protocol;
    use warlock_store::entry::{Caller, Head};

    use super::*;

    #[test]
    fn only_the_commands_of_a_client_that_hung_up_are_struck() {
        let command = |name: &[u8], out: &mut Vec<u8>| {
            entry::encode(Head::command(0), [name].into_iter(), out);
        };
        let entries = |is_struck: bool| {
            let mut entries = Vec::new();
            Directive::Address(b"10.0.0.1:1").encode(&mut entries);
            command(b"FLUSHDB", &mut entries);
            match is_struck {
                true => Directive::Run(&NO_PART).encode(&mut entries),
                false => command(b"GONE", &mut entries),
            }
            command(b"LAST", &mut entries);
            entries
        };
        let call = |id| Caller { connection: ConnectionId(id), protocol: Protocol::Resp2 };
        let (mut held, now) = (HeldBack::default(), Instant::from_nanos(0));
        let calls = [1, 2, 3].map(call).to_vec();
        held.push(now, Chunk { entries: entries(false), calls, ..Chunk::default() });
        held.note_hung_up(0, ConnectionId(2));
        let (_, chunk) = held.pop(now, true, Span::ZERO).unwrap();
        assert_eq!(chunk.entries, entries(true));
    }
}
