//! Passes operator commands of the gateway's clients to the master, in notes.
//!
//! A Redis client follows `-NOTMASTER`. A page cannot: it reaches one origin, often a load
//! balancer. The node that has the client judges its rights and records the audit entry.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use warlock_paxos::{Ballot, Instant, NodeId, Span, View};

use crate::api::operations::{Client, Operation};

/// How long a client waits for the master's reply.
const PATIENCE: Span = Span::from_millis(10_000);

/// Requests that a master remembers, so that it carries out no repeated note.
const REMEMBERED_MAX: usize = 256;

const NO_REPLY: &str = "UNKNOWN the master has not replied; look at WARLOCK MEMBERSHIP";

/// Who waits for the reply to an operator command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    Client(Client),
    /// A member, with the number of its request.
    Member(NodeId, u64),
}

/// The body of the note to the master.
#[derive(Deserialize, Serialize)]
struct Request {
    id: u64,
    /// A note that was delayed beyond this master or this view does nothing.
    ballot: String,
    view: u64,
    /// The arguments of `WARLOCK`.
    words: Vec<String>,
}

#[derive(Deserialize, Serialize)]
struct Reply {
    id: u64,
    outcome: Result<String, String>,
}

#[derive(Debug, Default)]
pub(crate) struct Relay {
    last: u64,
    /// The clients of this node, each with the time at which it gives up.
    waiting: BTreeMap<u64, (Client, Instant)>,
    served: VecDeque<Asker>,
}

impl Relay {
    /// The body of the note that passes a command to the master of `ballot`. Without a `client`,
    /// the reply is dropped.
    pub(crate) fn ask(
        &mut self,
        now: Instant,
        client: Option<Client>,
        (ballot, view): (Ballot, View),
        words: Vec<String>,
    ) -> Bytes {
        self.last = now.nanos().max(self.last + 1);
        self.waiting.extend(client.map(|it| (self.last, (it, now.after(PATIENCE)))));
        encode(&Request { id: self.last, ballot: ballot.to_string(), view: view.number(), words })
    }

    /// Reads such a note, unless it is a repetition. There is no operation if it was meant for
    /// another master than that of `ballot`.
    pub(crate) fn take_request(
        &mut self,
        from: NodeId,
        ballot: Option<Ballot>,
        body: &[u8],
    ) -> Option<(Asker, Option<Operation>)> {
        let request: Request = serde_json::from_slice(body).ok()?;
        let asker = Some(Asker::Member(from, request.id)).filter(|it| !self.served.contains(it))?;
        self.served.drain(..self.served.len().saturating_sub(REMEMBERED_MAX));
        self.served.push_back(asker);
        let mut operation = Operation::of_relayed(&request.words)?;
        if let Operation::Change(change) = &mut operation {
            change.view.get_or_insert(View::new(request.view));
        }
        let is_current = ballot.is_some_and(|it| it.to_string() == request.ballot);
        Some((asker, is_current.then_some(operation)))
    }

    /// The body of the note with the reply to the request `id`.
    pub(crate) fn reply(id: u64, outcome: Result<String, String>) -> Bytes {
        encode(&Reply { id, outcome })
    }

    /// Reads such a note. Returns the client that waits for it, and its reply.
    pub(crate) fn take_reply(&mut self, body: &[u8]) -> Option<(Client, Result<String, String>)> {
        let Reply { id, outcome } = serde_json::from_slice(body).ok()?;
        Some((self.waiting.remove(&id)?.0, outcome))
    }

    /// The clients that have waited for too long, each with its reply.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<(Client, Result<String, String>)> {
        let overdue = self.waiting.extract_if(.., |_, (_, deadline)| *deadline <= now);
        overdue.map(|(_, (client, _))| (client, Err(NO_REPLY.to_owned()))).collect()
    }

    pub(crate) fn forget(&mut self, gone: Client) {
        self.waiting.retain(|_, (client, _)| *client != gone);
    }
}

fn encode(body: &impl Serialize) -> Bytes {
    serde_json::to_vec(body).expect("all names are strings").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::worker::ConnectionId;

    #[test]
    fn a_note_counts_once_and_only_for_its_master_and_view() {
        let (mut follower, mut master) = (Relay::default(), Relay::default());
        let (now, client, node) = (Instant::from_nanos(1), (0, ConnectionId(7)), NodeId::new(2));
        let ballot = |round| Ballot { view: View::new(4), round, node: NodeId::new(1) };
        let [first, second] = ["3", "4"].map(|it| {
            follower.ask(
                now,
                Some(client),
                (ballot(1), View::new(4)),
                vec!["remove".into(), it.into()],
            )
        });
        let Some((Asker::Member(_, id), Some(Operation::Change(change)))) =
            master.take_request(node, Some(ballot(1)), &first)
        else {
            panic!("the master takes the request");
        };
        assert_eq!(change.view, Some(View::new(4)));
        assert_eq!(master.take_request(node, Some(ballot(1)), &first), None);
        assert!(matches!(master.take_request(node, Some(ballot(2)), &second), Some((_, None))));
        let reply = Relay::reply(id, Ok("done".into()));
        assert_eq!(follower.take_reply(&reply), Some((client, Ok("done".into()))));
        assert_eq!(follower.take_reply(&reply), None);
        assert_eq!(follower.expire(now.after(PATIENCE)), [(client, Err(NO_REPLY.into()))]);
    }
}
