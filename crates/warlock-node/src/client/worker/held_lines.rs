//! Lines for monitors that wait for a read index.
//!
//! A command is shown when it reaches the node, which may be before the node has applied an
//! acknowledged revocation of the monitor's right (A4). So a line is a read like any other.

use std::collections::VecDeque;

use crate::client::limits::SUBSCRIBER_OUTPUT_MAX;

/// The lines that a worker holds back, oldest first, each with the ticket that it waits for.
#[derive(Debug, Default)]
pub(crate) struct HeldLines {
    lines: VecDeque<(u64, Vec<u8>)>,
    bytes: usize,
}

impl HeldLines {
    /// Holds a line until `ticket` is answered. Returns whether there is room for it.
    pub(crate) fn push(&mut self, ticket: u64, line: &[u8]) -> bool {
        let has_room = self.bytes + line.len() <= SUBSCRIBER_OUTPUT_MAX;
        if has_room {
            self.bytes += line.len();
            self.lines.push_back((ticket, line.to_vec()));
        }
        has_room
    }

    /// Removes the oldest line, if it was there when `ticket` was requested.
    pub(crate) fn pop(&mut self, ticket: u64) -> Option<Vec<u8>> {
        let (_, line) = self.lines.pop_front_if(|(awaited, _)| *awaited <= ticket)?;
        self.bytes -= line.len();
        Some(line)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }
}
