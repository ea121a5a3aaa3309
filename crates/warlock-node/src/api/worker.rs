//! The messages between the I/O workers and the core of a node.
//!
//! A worker sends at most one [`WorkerRequest::Write`] and one [`WorkerRequest::Index`] per
//! iteration of its loop. The core sends at most one [`Answer`] of each kind per worker and batch.
//! Threads are therefore woken per batch, not per command.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use warlock_paxos::{Instant, Slot};
use warlock_store::entry::{self, Arrival, EntryId, Head, Kind};
use warlock_store::{Directive, Event};

pub use warlock_store::entry::{Caller, ConnectionId};

use crate::api::jobs::Report;
use crate::api::operations::Operation;
use crate::api::queries::{Query, QueryId};
use crate::scheduler::Permit;
use crate::statistics::{CommandReport, Remarks};

/// Commands for the log that one worker parsed in one turn, of any number of connections.
#[derive(Debug, Default)]
pub struct Chunk {
    /// Index of the worker that waits for the replies.
    pub worker: usize,
    /// Encoded with `warlock_store::entry`, in the order of `calls`.
    pub entries: Vec<u8>,
    /// One for each entry that is answered.
    pub calls: Vec<Caller>,
    /// It is one long command, which enters the log in parts.
    pub has_parts: bool,
    /// Bytes of the long commands in it that need no parts.
    pub whole_bytes: usize,
    /// The connections that it cancels: if it fails, another one has to.
    pub cancelled: Vec<ConnectionId>,
    /// For the slow log and the monitors.
    pub remarks: Remarks,
    /// Those of its entries that have needed one.
    pub permits: Vec<Permit>,
}

impl Chunk {
    /// A directive of the node itself, for which no client waits.
    pub(crate) fn of(directive: Directive<'_>) -> Self {
        let mut chunk = Self::default();
        directive.encode(&mut chunk.entries);
        chunk
    }

    /// One that does nothing. It causes a batch, and may tell it that commands have waited.
    pub(crate) fn nudge(arrival: Option<Arrival>) -> Self {
        let (mut chunk, head) = (Self::default(), Head { arrival, ..Head::of(Kind::Directive) });
        entry::encode(head, Directive::Drop(&[]).words().into_iter(), &mut chunk.entries);
        chunk
    }
}

/// A request of a worker to the core.
#[derive(Debug)]
pub enum WorkerRequest {
    /// Put these commands into the log, apply them, and answer each with its reply.
    Write(Chunk),
    /// Find a slot at which the worker's waiting reads are linearizable. Tickets are never reused.
    Index {
        /// Index of the asking worker.
        worker: usize,
        /// Repeated in the answer.
        ticket: u64,
        /// Under a read lease, the reads wait only for the slots below this one.
        needs: Option<Slot>,
    },
    /// Say how many followers hold everything that this node has applied so far (`WAIT`).
    Wait {
        /// Index of the asking worker.
        worker: usize,
        /// The connection that waits.
        connection: ConnectionId,
        /// Answer as soon as this many hold it ...
        replicas: u64,
        /// ... or when this instant has passed; `None` waits for ever.
        deadline: Option<Instant>,
    },
    /// Do what an operator wants, and say what came of it.
    Operate {
        /// Index of the asking worker.
        worker: usize,
        /// The connection that waits.
        connection: ConnectionId,
        /// What to do.
        operation: Operation,
    },
    /// Have the members carry out a query. [`Answer::Operated`] has their results, one after the
    /// other.
    Query {
        /// Index of the asking worker.
        worker: usize,
        /// The connection that waits.
        connection: ConnectionId,
        /// What to do.
        query: Box<Query>,
    },
    /// Answers [`Answer::Asked`].
    Served {
        /// The query.
        id: QueryId,
        /// Its result.
        result: Bytes,
        /// It is complete only when the log has answered all that was sent before.
        awaits_log: bool,
    },
    /// The client of this connection sends nothing more, and may have given up: what of it waits
    /// for a master is not to be executed. It comes behind the commands that it is about.
    HungUp {
        /// Index of the asking worker.
        worker: usize,
        /// The connection.
        connection: ConnectionId,
    },
    /// Unblock and unsubscribe this connection in the state, after all commands that it has sent.
    Cancel(ConnectionId),
    /// Answers [`Answer::Postponed`]: these paused connections have room for more replies.
    Resume(Vec<ConnectionId>),
    /// A connection has not needed its [`Answer::Permitted`], so it is the turn of the next one.
    PermitUnused,
    /// Tell all workers this: it is for connections that any of them may have.
    Tell(Vec<Bulletin>),
    /// The connection has closed: drop its [`Self::Wait`], [`Self::Operate`] or [`Self::Query`].
    Forget {
        /// Index of the asking worker.
        worker: usize,
        /// The connection that closed.
        connection: ConnectionId,
    },
}

/// A message of the core to a worker.
#[derive(Debug)]
pub enum Answer {
    /// Answers [`WorkerRequest::Write`], and tells the events of the same steps.
    Replies(Replies),
    /// The state keeps postponed commands of these connections. Each comes with whether it is
    /// paused, and needs a [`WorkerRequest::Resume`].
    Postponed(Vec<(ConnectionId, bool)>),
    /// The request that this connection holds back may enter the log.
    Permitted(ConnectionId, Permit),
    /// News for all workers.
    Told(Arc<[Bulletin]>),
    /// Answers [`WorkerRequest::Index`]. If `allowed`, the reads under the ticket may now run on
    /// this node's state. Otherwise they get `-CLUSTERDOWN`.
    Indexed {
        /// The ticket asked with.
        ticket: u64,
        /// Whether a master confirmed the read.
        allowed: bool,
    },
    /// Answers [`WorkerRequest::Wait`].
    Held {
        /// The connection that waits.
        connection: ConnectionId,
        /// How many followers hold it.
        replicas: u64,
    },
    /// A member, possibly this one, wants a query carried out.
    Asked {
        /// Repeated in [`WorkerRequest::Served`]; `None` if nobody waits for the result.
        id: Option<QueryId>,
        /// What to do.
        query: Box<Query>,
        /// When a pause begins.
        at: Instant,
    },
    /// Answers [`WorkerRequest::Operate`] and [`WorkerRequest::Query`].
    Operated {
        /// The connection that waits.
        connection: ConnectionId,
        /// JSON that says what is done, or a part of a backup; or the error reply.
        outcome: Result<Bytes, String>,
    },
    /// Answers a [`BackgroundJob`](super::jobs::BackgroundJob). It comes from the owner of the
    /// sockets.
    Reported {
        /// The connection that waits.
        connection: ConnectionId,
        /// What has come of it.
        report: Report,
    },
}

/// News for blocked, subscribed or tracking clients that does not come from the log.
#[derive(Debug)]
pub enum Bulletin {
    /// Keys have changed that were tracked for a connection.
    Invalidated {
        /// The connection that such news is redirected to.
        connection: ConnectionId,
        /// The keys; `None` stands for all.
        keys: Option<Vec<Vec<u8>>>,
    },
    /// The line that `MONITOR` shows for a command, without its time.
    Monitored(Vec<u8>),
    /// A batch had more lines than there is room for.
    MonitorsOverrun,
    /// A worker may track more keys than its limit, and has had no other answer to check that.
    TrackingOverrun,
    /// This connection has to make room for one of another user (T5).
    Displaced(ConnectionId),
    /// The users or the security policy have changed.
    AccessChanged,
    /// For clients that have asked to be told.
    Maintenance(Maintenance),
    /// This node does not know what the log has for its clients.
    Interrupted {
        /// Why.
        reason: &'static str,
        /// Connections that are known to be parked still, in ascending order.
        parked: Vec<ConnectionId>,
    },
}

/// A maintenance notice for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// There is no master, and this counts how often that was so.
    FailingOver(u64),
    /// There is one again.
    FailedOver(u64),
}

/// Replies to the commands of [`WorkerRequest::Write`], in order for each connection.
#[derive(Debug)]
pub struct Replies {
    /// Encoded replies, one after the other.
    bytes: Vec<u8>,
    /// For each reply its connection and where it ends in `bytes`.
    ends: Vec<(ConnectionId, u32)>,
    events: Option<Arc<Events>>,
    /// Places of replies, each with the number of events that come before it.
    marks: Vec<(usize, usize)>,
    /// Places of the replies that concern postponed commands.
    postponements: Vec<(usize, Postponement)>,
    /// On these commands, or on those of replies that came a moment earlier.
    pub(crate) reports: Vec<CommandReport>,
}

/// What a reply says of a postponed command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Postponement {
    /// The oldest command without an answer is postponed under this id. The reply is empty.
    Begins(EntryId),
    /// This is the reply to the command that was postponed under this id.
    Ends(EntryId),
}

/// One thing for a worker to pass on.
#[derive(Clone, Copy, Debug)]
pub enum Delivery<'a> {
    /// The reply to the oldest command of a connection; no bytes if that is parked.
    Reply(ConnectionId, &'a [u8]),
    /// News of a postponed command.
    Postponed(ConnectionId, Postponement, &'a [u8]),
    /// An event.
    Event(&'a Event),
}

impl Replies {
    /// These `bytes`, in which the replies end at `ends`.
    #[must_use]
    pub fn new(bytes: Vec<u8>, ends: Vec<(ConnectionId, u32)>) -> Self {
        let (marks, reports) = (Vec::new(), Vec::new());
        Self { bytes, ends, events: None, marks, postponements: Vec::new(), reports }
    }

    /// The same with these reports.
    pub(crate) fn with_reports(mut self, reports: Vec<CommandReport>) -> Self {
        self.reports = reports;
        self
    }

    /// The same, where the replies at these places concern postponed commands.
    pub(crate) fn with_postponements(mut self, places: Vec<(usize, Postponement)>) -> Self {
        self.postponements = places;
        self
    }

    /// The same between these events.
    pub(crate) fn among(mut self, events: Option<Arc<Events>>, marks: Vec<(usize, usize)>) -> Self {
        (self.events, self.marks) = (events, marks);
        self
    }

    /// Gives all replies and events to `take`, in the order of the log. The events of a step follow
    /// its reply, except for the glimpses that a transaction needs to complete that.
    pub fn deliver<'a>(&'a self, mut take: impl FnMut(Delivery<'a>)) {
        let events = self.events.as_ref().map_or(&[][..], |events| &events.list);
        let (mut marks, mut told) = (self.marks.iter().peekable(), 0);
        let mut postponements = self.postponements.iter().peekable();
        let follows = |event: &&Event| !matches!(event, Event::Glimpsed { .. });
        for (place, (connection, bytes)) in self.iter().enumerate() {
            if let Some((_, before)) = marks.next_if(|(marked, _)| *marked == place) {
                let due = &events[mem::replace(&mut told, *before)..*before];
                due.iter().filter(follows).for_each(|event| take(Delivery::Event(event)));
            }
            if let Some(event @ Event::Glimpsed { connection: of, .. }) = events.get(told)
                && *of == connection
            {
                take(Delivery::Event(event));
            }
            take(match postponements.next_if(|(marked, _)| *marked == place) {
                None => Delivery::Reply(connection, bytes),
                Some((_, news)) => Delivery::Postponed(connection, *news, bytes),
            });
        }
        events[told..].iter().filter(follows).for_each(|event| take(Delivery::Event(event)));
    }

    /// How many commands they answer for the first time.
    #[must_use]
    pub fn count(&self) -> usize {
        let late = self.postponements.iter().filter(|it| matches!(it.1, Postponement::Ends(_)));
        self.ends.len() - late.count()
    }

    /// The bytes of all replies.
    pub(crate) const fn length(&self) -> usize {
        self.bytes.len()
    }

    /// Each reply, and who gets it.
    pub fn iter(&self) -> impl Iterator<Item = (ConnectionId, &[u8])> {
        let mut rest = 0;
        self.ends.iter().map(move |&(connection, end)| {
            let start = mem::replace(&mut rest, end as usize);
            (connection, &self.bytes[start..end as usize])
        })
    }
}

/// Events that all workers share; they count as undelivered until the last one is done.
#[derive(Debug)]
pub(crate) struct Events {
    list: Vec<Event>,
    bytes: usize,
    undelivered: Undelivered,
}

impl Events {
    pub(crate) fn new(list: Vec<Event>, undelivered: &Undelivered) -> Self {
        let bytes = list.iter().map(Event::length).sum();
        undelivered.0.fetch_add(bytes, Ordering::Relaxed);
        Self { list, bytes, undelivered: undelivered.clone() }
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        self.undelivered.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Counts the bytes of the events that the workers have not given to their connections.
#[derive(Clone, Debug, Default)]
pub struct Undelivered(Arc<AtomicUsize>);

impl Undelivered {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}
