//! Has all members carry out a [query](crate::api::queries), by notes between their hosts.
//!
//! ```text
//! asker                         member
//!   Ask            ------------>
//!                  <------------  Challenge: its clock
//!   Ask with that clock -------->  the workers carry it out, once
//!                  <------------  Hears: the members that it hears
//!                  <------------  Part of the result; an Ask fetches the next
//! ```
//!
//! The asker repeats what gets no answer. The challenge shows that a command is recent without
//! comparing two clocks. A node treats itself like any other member.
//!
//! With `client.role = "master"`, a `CONFIG SET` of parameters of the node is a query too.

mod asking;
mod inquiry;
mod message;
mod pauses;
mod serving;

use bytes::Bytes;
use warlock_paxos::{Instant, Membership, NodeId, Span};

use self::asking::Asking;
pub(crate) use self::inquiry::FOREVER;
use self::inquiry::{Inquiry, is_inquiry};
use self::message::{Head, Outbox, PauseReport, QueryMessage};
use self::pauses::Pauses;
use self::serving::{Serving, Verdict};
use crate::api::queries::{Query, QueryId};
use crate::api::worker::{Answer, ConnectionId};
use crate::limits::QUERY_PATIENCE;

/// What this node knows at one moment.
#[derive(Debug)]
pub(crate) struct Situation<'a> {
    pub(crate) now: Instant,
    pub(crate) local: NodeId,
    pub(crate) membership: &'a Membership,
    /// The members that answer heartbeats, and this node.
    pub(crate) heard: Vec<NodeId>,
    pub(crate) has_master: bool,
    /// How long a member may be silent before the others no longer hear it.
    pub(crate) down_after: Span,
    /// The round trip to the farthest member.
    pub(crate) round_trip: Span,
    /// How many chunks this node has taken for the log, and how many of those have their answer.
    pub(crate) chunks: (u64, u64),
    /// A long or postponed command is about to be executed, and not counted among the chunks.
    pub(crate) has_uncounted: bool,
}

impl Situation<'_> {
    /// How long a member may be silent. A result takes two exchanges, and may wait for the log.
    const fn patience(&self) -> Span {
        QUERY_PATIENCE.with_round_trips(2, self.round_trip)
    }
}

/// What the host has to do.
#[derive(Debug, Default)]
pub(crate) struct Actions {
    /// The bodies of notes, with their receivers.
    pub(crate) notes: Vec<(NodeId, Bytes)>,
    /// Answers, with their workers.
    pub(crate) answers: Vec<(usize, Answer)>,
}

/// The queries that this node asks and serves.
#[derive(Debug)]
pub(crate) struct Queries {
    workers: usize,
    asking: Asking,
    serving: Serving,
    pauses: Pauses,
    inquiry: Inquiry,
    outbox: Outbox,
}

impl Queries {
    pub(crate) fn new(workers: usize) -> Self {
        let (asking, serving, pauses, inquiry, outbox) = Default::default();
        Self { workers, asking, serving, pauses, inquiry, outbox }
    }

    /// Takes the query of a client of this node.
    pub(crate) fn ask(
        &mut self,
        at: &Situation<'_>,
        asker: (usize, ConnectionId),
        query: Query,
    ) -> Actions {
        self.asking.begin(at, asker, query);
        self.go_on(at)
    }

    /// Drops the query of a closed connection.
    pub(crate) fn forget(&mut self, asker: (usize, ConnectionId)) {
        self.asking.forget(asker);
    }

    /// Takes a note of another node.
    pub(crate) fn handle_note(
        &mut self,
        at: &Situation<'_>,
        from: NodeId,
        body: &Bytes,
    ) -> Actions {
        let mut out = Actions::default();
        self.inquiry.follow(at);
        if let Some(message) = QueryMessage::decode(body).filter(|_| at.membership.is_member(from))
        {
            self.read(at, from, message, &mut out);
        }
        self.deliver(at, out)
    }

    /// Takes the result of a worker.
    pub(crate) fn handle_served(
        &mut self,
        at: &Situation<'_>,
        id: QueryId,
        result: Bytes,
        awaits_log: bool,
    ) -> Actions {
        self.serving.note_result(at, id, result, awaits_log);
        self.go_on(at)
    }

    /// Repeats what has no answer, and tells the other members of the pause in force.
    pub(crate) fn handle_tick(&mut self, at: &Situation<'_>) -> Actions {
        self.serving.expire(at);
        self.pauses.expire(at.now, at.patience());
        self.asking.probe(&mut self.outbox);
        for member in at.membership.members().iter().filter(|it| it.node != at.local) {
            self.spread(at.now, member.node);
        }
        self.inquire(at)
    }

    /// Queries the other members for the pauses in force, if this node may have missed one.
    pub(crate) fn inquire(&mut self, at: &Situation<'_>) -> Actions {
        self.inquiry.follow(at);
        self.inquiry.probe(at, &mut self.outbox);
        self.go_on(at)
    }

    /// Tells a member that has just connected of the pause in force: it is about to take writes.
    pub(crate) fn handle_peer_up(&mut self, at: &Situation<'_>, peer: NodeId) -> Actions {
        self.spread(at.now, peer);
        self.go_on(at)
    }

    /// Sends the results that no longer wait for the log, and the questions that are due.
    pub(crate) fn go_on(&mut self, at: &Situation<'_>) -> Actions {
        self.inquiry.follow(at);
        self.serving.settle(at, &mut self.outbox);
        self.deliver(at, Actions::default())
    }

    /// Whether a result waits for the log.
    pub(crate) fn awaits_log(&self) -> bool {
        self.serving.awaits_log()
    }

    /// Until when all workers follow every confirmed pause; `None` if they may not now.
    pub(crate) fn pauses_known_until(&self) -> Option<Instant> {
        self.inquiry.known_until()
    }

    fn spread(&mut self, now: Instant, to: NodeId) {
        for (id, query) in self.pauses.to_spread(now) {
            self.outbox.send(to, Head::Ask { id, echo: None, offset: 0, query });
        }
    }

    /// Empties the outbox, and answers the clients whose queries are decided.
    fn deliver(&mut self, at: &Situation<'_>, mut out: Actions) -> Actions {
        loop {
            self.asking.go_on(at, &mut self.outbox, &mut out.answers);
            if self.outbox.is_empty() {
                if self.inquiry.known_until().is_none() && !self.serving.is_pausing() {
                    self.inquiry.conclude(at);
                }
                return out;
            }
            while let Some((to, message)) = self.outbox.take() {
                match to == at.local {
                    true => self.read(at, to, message, &mut out),
                    false => out.notes.push((to, message.encode())),
                }
            }
        }
    }

    fn read(&mut self, at: &Situation<'_>, from: NodeId, message: QueryMessage, out: &mut Actions) {
        match message.head {
            Head::Ask { id, .. } if self.pauses.is_ended(id) => {
                self.outbox.send(from, Head::Ended { id });
            }
            Head::Ask { id, echo, offset, query } => {
                let workers = if is_for_all_workers(&query) { self.workers } else { 1 };
                match self.serving.admit(at, id, echo, &query, workers) {
                    Verdict::New => self.carry_out(at.now, Some(id), &query, out),
                    Verdict::Known => self.serving.send(at, from, id, offset, &mut self.outbox),
                    Verdict::Unconfirmed => {
                        self.outbox.send(from, Head::Challenge { id, clock: at.now.nanos() });
                    }
                    Verdict::NoRoom => {}
                }
            }
            Head::Challenge { id, clock } => {
                let asked = self.asking.open_question(at.now, id, from);
                let spread = || self.pauses.remainder(at.now, id).map(|query| (query, 0));
                if let Some((query, offset)) = asked.or_else(spread) {
                    self.outbox.send(from, Head::Ask { id, echo: Some(clock), offset, query });
                }
            }
            Head::Part { id, part } => self.asking.note_part(at, id, from, part, &message.bytes),
            Head::Probe { id } => {
                let pauses = is_inquiry(id).then(|| PauseReport {
                    in_force: self.pauses.to_spread(at.now),
                    is_complete: self.inquiry.known_until().is_some(),
                });
                self.outbox.send(from, Head::hears(id, &at.heard, pauses));
            }
            Head::Hears { id, pauses, .. } if is_inquiry(id) => {
                self.learn_pauses(at, (id, from), pauses, out);
            }
            Head::Hears { id, nodes, .. } => self.asking.note_heard(id, from, nodes),
            Head::Ended { id } => {
                self.asking.note_needless(id, from);
                if self.pauses.end(at.now, id) {
                    self.carry_out(at.now, None, &Query::Unpause, out);
                }
            }
        }
    }

    /// Takes a member's answer to this node's inquiry, and follows the pauses in it.
    fn learn_pauses(
        &mut self,
        at: &Situation<'_>,
        (probe, from): (QueryId, NodeId),
        report: Option<PauseReport>,
        out: &mut Actions,
    ) {
        if !self.inquiry.awaits(probe) {
            return;
        }
        for (id, query) in report.iter().flat_map(|it| &it.in_force) {
            if self.pauses.contains(*id) || !matches!(query, Query::Pause { .. }) {
                continue;
            }
            // The probe has shown that the answer is recent, so it needs no challenge.
            match self.serving.admit(at, *id, Some(at.now.nanos()), query, self.workers) {
                Verdict::New => self.carry_out(at.now, Some(*id), query, out),
                Verdict::Known => {}
                Verdict::Unconfirmed | Verdict::NoRoom => return,
            }
        }
        self.inquiry.note_answer(at.now, probe, from, report.map(|it| it.is_complete));
    }

    fn carry_out(&mut self, now: Instant, id: Option<QueryId>, query: &Query, out: &mut Actions) {
        match (query, id) {
            (&Query::Pause { millis, all }, Some(id)) => {
                self.pauses.begin(id, now.after(Span::from_millis(millis)), all);
            }
            (Query::Unpause, _) => self.pauses.end_all(),
            _ => {}
        }
        let workers = if is_for_all_workers(query) { self.workers } else { 1 };
        let asked =
            |worker| (worker, Answer::Asked { id, query: Box::new(query.clone()), at: now });
        out.answers.extend((0..workers).map(asked));
    }
}

/// A pause is in force only when every worker follows it. Its end takes the same way, so that it
/// cannot overtake the pause.
const fn is_for_all_workers(query: &Query) -> bool {
    matches!(query, Query::Pause { .. } | Query::Unpause)
}
