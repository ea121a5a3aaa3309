//! The notes about queries: one line of JSON, and then the bytes of a result, if any.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use warlock_paxos::NodeId;

use crate::api::notes::NOTE_BODY_MAX;
use crate::api::queries::{Query, QueryId};
use crate::limits::QUERY_LENGTH_MAX;

/// Bytes of a result in one note. The rest is for its head.
pub(super) const PART_LENGTH: usize = NOTE_BODY_MAX - 1024;

const _: () = assert!(QUERY_LENGTH_MAX <= PART_LENGTH);

/// What a note says.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Head {
    /// Carry this out, or send its result from `offset` on. `echo` repeats a challenge.
    Ask { id: QueryId, echo: Option<u64>, offset: usize, query: Query },
    /// Ask again with this reading of the sender's clock.
    Challenge { id: QueryId, clock: u64 },
    /// A part of the result follows.
    Part { id: QueryId, part: Part },
    /// Say again whom you hear.
    Probe { id: QueryId },
    /// The sender hears these members. The answer to an inquiry also has its `pauses`.
    Hears {
        id: QueryId,
        nodes: Vec<u16>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pauses: Option<PauseReport>,
    },
    /// `CLIENT UNPAUSE` has ended this pause.
    Ended { id: QueryId },
}

impl Head {
    pub(super) fn hears(id: QueryId, heard: &[NodeId], pauses: Option<PauseReport>) -> Self {
        Self::Hears { id, nodes: heard.iter().map(|node| node.number()).collect(), pauses }
    }
}

/// What a member knows of the pauses of the cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PauseReport {
    /// The remaining time of each pause that the member follows.
    pub(super) in_force: Vec<(QueryId, Query)>,
    /// Whether the member cannot have missed a pause.
    pub(super) is_complete: bool,
}

/// Where some bytes belong.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Part {
    /// When the result was made, by the sender's clock. Parts of two lists must not be joined.
    pub(super) made: u64,
    pub(super) offset: usize,
    /// The length of the whole result.
    pub(super) total: usize,
}

/// One note.
#[derive(Debug)]
pub(super) struct QueryMessage {
    pub(super) head: Head,
    pub(super) bytes: Bytes,
}

impl QueryMessage {
    pub(super) fn encode(&self) -> Bytes {
        let mut body = serde_json::to_vec(&self.head).expect("a head has no map with odd keys");
        body.push(b'\n');
        body.extend_from_slice(&self.bytes);
        body.into()
    }

    /// `None` for a note that only a later release understands.
    pub(super) fn decode(body: &Bytes) -> Option<Self> {
        let end = body.iter().position(|byte| *byte == b'\n')?;
        Some(Self {
            head: serde_json::from_slice(&body[..end]).ok()?,
            bytes: body.slice(end + 1..),
        })
    }
}

/// Messages that are about to leave, with their receivers.
#[derive(Debug, Default)]
pub(super) struct Outbox(VecDeque<(NodeId, QueryMessage)>);

impl Outbox {
    pub(super) fn send(&mut self, to: NodeId, head: Head) {
        self.send_with(to, head, Bytes::new());
    }

    pub(super) fn send_with(&mut self, to: NodeId, head: Head, bytes: Bytes) {
        self.0.push_back((to, QueryMessage { head, bytes }));
    }

    pub(super) fn take(&mut self) -> Option<(NodeId, QueryMessage)> {
        self.0.pop_front()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
