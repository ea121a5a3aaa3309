//! The queries of this node's clients: gathers the results, and decides what silence means.
//!
//! A member is *down* if a majority has answered and none of those that answered hears it. It can
//! then neither write nor confirm a read. A list is complete without it, and a pause or its end
//! reaches it when it returns. Its connections may still exist, so it fails a kill and an unblock.

use std::collections::BTreeMap;

use bytes::Bytes;
use warlock_paxos::{Instant, NodeId, Span};

use super::Situation;
use super::message::{Head, Outbox, Part};
use crate::api::queries::{ID_LENGTH, Query, QueryId};
use crate::api::worker::{Answer, ConnectionId};
use crate::limits::LISTS_GATHERED_MAX;

/// A question without an answer is repeated after this long, on a LAN.
const REPEATED_AFTER: Span = Span::from_millis(250);

const TOO_MANY: &str = "ERR too many clients list the connections of the cluster: try again";

#[derive(Debug, Default)]
pub(super) struct Asking {
    /// In the order of their arrival.
    asks: BTreeMap<QueryId, Ask>,
    last: u64,
}

#[derive(Debug)]
struct Ask {
    asker: (usize, ConnectionId),
    query: Query,
    begun: Instant,
    deadline: Instant,
    members: BTreeMap<NodeId, Progress>,
}

/// What one member has sent.
#[derive(Debug, Default)]
struct Progress {
    /// When it got the last question; `None` if the next one is due.
    asked: Option<Instant>,
    made: u64,
    bytes: Vec<u8>,
    is_complete: bool,
    /// The members that it hears, once it has said so.
    hears: Option<Vec<u16>>,
}

impl Asking {
    pub(super) fn begin(&mut self, at: &Situation<'_>, asker: (usize, ConnectionId), query: Query) {
        self.last = at.now.nanos().max(self.last + 1);
        // Only the others can tell that the node of a listed client is down.
        let is_asked = |node: &NodeId| matches!(query, Query::List(_)) || query.concerns(*node);
        let members = at.membership.members().iter().map(|member| member.node).filter(is_asked);
        let members = members.map(|node| (node, Progress::default())).collect();
        let ask =
            Ask { asker, query, begun: at.now, deadline: at.now.after(at.patience()), members };
        self.asks.insert(QueryId { node: at.local.number(), at: self.last }, ask);
    }

    pub(super) fn forget(&mut self, asker: (usize, ConnectionId)) {
        self.asks.retain(|_, ask| ask.asker != asker);
    }

    /// Takes a part of a result. One that is not the next is ignored.
    pub(super) fn note_part(
        &mut self,
        at: &Situation<'_>,
        id: QueryId,
        from: NodeId,
        part: Part,
        bytes: &[u8],
    ) {
        let Some(ask) = self.asks.get_mut(&id) else { return };
        let Some(progress) = ask.members.get_mut(&from).filter(|it| !it.is_complete) else {
            return;
        };
        if part.made > progress.made {
            (progress.made, progress.bytes, progress.asked) = (part.made, Vec::new(), None);
        }
        if (part.made, part.offset) == (progress.made, progress.bytes.len()) {
            progress.bytes.extend_from_slice(bytes);
            (progress.is_complete, progress.asked) = (progress.bytes.len() >= part.total, None);
            // Only a list is long. The result of another query is not kept for longer.
            if matches!(ask.query, Query::List(_)) && !progress.is_complete {
                ask.deadline = at.now.after(at.patience());
            }
        }
    }

    pub(super) fn note_heard(&mut self, id: QueryId, from: NodeId, nodes: Vec<u16>) {
        if let Some(progress) = self.progress(id, from) {
            progress.hears = Some(nodes);
        }
    }

    /// A member has nothing to do, because the pause that is asked for has been ended already.
    pub(super) fn note_needless(&mut self, id: QueryId, from: NodeId) {
        if let Some(progress) = self.progress(id, from) {
            progress.is_complete = true;
        }
    }

    /// Asks the members that have answered whether they still hear the others.
    pub(super) fn probe(&self, outbox: &mut Outbox) {
        for (&id, ask) in &self.asks {
            let answered = ask.members.iter().filter(|(_, progress)| progress.is_complete);
            answered.for_each(|(node, _)| outbox.send(*node, Head::Probe { id }));
        }
    }

    /// Sends the questions that are due, and answers the clients whose queries are decided.
    pub(super) fn go_on(
        &mut self,
        at: &Situation<'_>,
        outbox: &mut Outbox,
        out: &mut Vec<(usize, Answer)>,
    ) {
        let mut lists = 0;
        self.asks.retain(|&id, ask| {
            let is_list = matches!(ask.query, Query::List(_));
            let is_queued = is_list && lists >= LISTS_GATHERED_MAX;
            let outcome = match is_queued {
                true => (at.now >= ask.deadline).then(|| Err(TOO_MANY.to_owned())),
                false => ask.outcome(at),
            };
            if let Some(outcome) = outcome {
                let (worker, connection) = ask.asker;
                out.push((worker, Answer::Operated { connection, outcome }));
                return false;
            }
            if !is_queued {
                ask.put_questions(at, id, outbox);
            }
            lists += usize::from(is_list);
            true
        });
    }

    /// The query that `member` still has to answer, and the offset of the part that is needed.
    pub(super) fn open_question(
        &self,
        now: Instant,
        id: QueryId,
        member: NodeId,
    ) -> Option<(Query, usize)> {
        let ask = self.asks.get(&id)?;
        let progress = ask.members.get(&member).filter(|progress| !progress.is_complete)?;
        Some((ask.query.after(now.since(ask.begun)), progress.bytes.len()))
    }

    fn progress(&mut self, id: QueryId, member: NodeId) -> Option<&mut Progress> {
        self.asks.get_mut(&id)?.members.get_mut(&member)
    }
}

impl Ask {
    fn put_questions(&mut self, at: &Situation<'_>, id: QueryId, outbox: &mut Outbox) {
        let (now, wait) = (at.now, REPEATED_AFTER.with_round_trips(1, at.round_trip));
        for (&node, progress) in &mut self.members {
            let is_due = progress.asked.is_none_or(|asked| now.since(asked) >= wait);
            if is_due && !progress.is_complete {
                progress.asked = Some(now);
                let (offset, query) =
                    (progress.bytes.len(), self.query.after(now.since(self.begun)));
                outbox.send(node, Head::Ask { id, echo: None, offset, query });
            }
        }
    }

    /// The joined results or the error reply, once waiting cannot change them.
    fn outcome(&self, at: &Situation<'_>) -> Option<Result<Bytes, String>> {
        let answered = || self.members.iter().filter(|(_, progress)| progress.is_complete);
        let silent = self.members.iter().filter(|(_, progress)| !progress.is_complete);
        let silent: Vec<NodeId> = silent.map(|(node, _)| *node).collect();
        let is_late = at.now >= self.deadline;
        let is_heard_here = silent.iter().any(|node| at.heard.contains(node));
        if is_heard_here && !is_late {
            return None;
        }
        let length: usize = answered().map(|(_, progress)| progress.bytes.len()).sum();
        let is_whole = match &self.query {
            _ if silent.is_empty() => true,
            Query::Kill { filter, .. } => filter.names_peer() && length > 0,
            Query::Unblock { .. } => false,
            _ if !at.membership.is_quorum(|node| answered().any(|it| *it.0 == node)) => false,
            Query::List(_) | Query::Pause { .. } | Query::Unpause | Query::Configure(_) => {
                let hears_one =
                    |hears: &Vec<u16>| silent.iter().any(|it| hears.contains(&it.number()));
                let mut others = answered().filter(|(node, _)| **node != at.local);
                let is_heard = others.any(|(_, it)| it.hears.as_ref().is_none_or(hears_one));
                if is_heard && !is_late {
                    return None;
                }
                !is_heard && !is_heard_here
            }
        };
        let results = || answered().map(|(_, progress)| &progress.bytes[..]).collect::<Vec<_>>();
        Some(if is_whole {
            Ok(results().concat().into())
        } else {
            Err(self.failure(&silent, length))
        })
    }

    /// The error reply if the `silent` members are missed, and the others have sent `length` bytes.
    fn failure(&self, silent: &[NodeId], length: usize) -> String {
        let nodes: Vec<String> = silent.iter().map(NodeId::to_string).collect();
        let meaning = match self.query {
            Query::List(_) => {
                "the list would be incomplete. Try again, or add SCOPE NODE".to_owned()
            }
            Query::Kill { .. } => format!(
                "matching connections may still be open there. The other nodes have closed {}",
                length / ID_LENGTH
            ),
            Query::Unblock { .. } => "the client may still be blocked. Try again".to_owned(),
            Query::Pause { .. } => {
                "clients may still run commands there. The other nodes are paused".to_owned()
            }
            Query::Configure(_) => {
                "the old values may still hold there. The other nodes have changed".to_owned()
            }
            Query::Unpause => {
                "clients may still be paused there. The other nodes have resumed".to_owned()
            }
        };
        format!("ERR no answer from {}: {meaning}", nodes.join(", "))
    }
}
