//! What holders sent and received, in the order of the true clock.

use std::collections::BTreeMap;
use std::fmt;

use super::{LOCKS, Section, reads_with_grant};

/// The period of the jobs of each lock. Many runs outlast the first period.
const PERIODS_MS: [u64; LOCKS] = [100, 1500];

/// The record of all holders of a run.
#[derive(Debug, Default)]
pub struct HolderLog {
    /// The owner of a request is `h` and its index.
    pub(crate) requests: Vec<LockRequest>,
    /// A section marks what it writes with its index.
    pub(crate) sections: Vec<Section>,
    /// The reason of a force is its index.
    pub(crate) sent: Vec<Sent>,
    /// Errors that leave the outcome open, or that have no effect, are omitted.
    pub(crate) received: Vec<Received>,
    /// The marks in the string of a lock that came with a grant, by the index of that message.
    pub(crate) grant_values: BTreeMap<usize, Vec<usize>>,
    /// Whether some requests are for jobs that run once in a period.
    pub(crate) has_jobs: bool,
}

/// A request for a lock, however often it is sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockRequest {
    pub(crate) session: u64,
    /// The TTL of the session.
    pub(crate) ttl_ms: u64,
    pub(crate) lock: usize,
    pub(crate) is_shared: bool,
    pub(crate) hold_ms: Option<u64>,
}

/// Identifies a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub(crate) actor: usize,
    pub(crate) node: u16,
    pub(crate) opened_ns: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) origin: Origin,
    pub(crate) at_ns: u64,
    /// How many messages all holders had received by then.
    pub(crate) received_before: usize,
    pub(crate) command: Command,
}

/// Requests and sections are named by their indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Open { ttl_ms: u64 },
    Watch { session: u64, is_noloop: bool },
    Renew { session: u64 },
    Close { session: u64 },
    Acquire { request: usize, queue_ms: Option<u64> },
    Cancel { request: usize },
    Release { lock: usize, token: u64, session: Option<u64>, is_overdue: bool },
    Force { lock: usize, token: Option<u64> },
    Read { lock: usize, key: usize, token: Option<u64> },
    Commit { section: usize },
}

#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub(crate) origin: Origin,
    pub(crate) at_ns: u64,
    pub(crate) message: Message,
}

#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// The reply to the command with this index.
    Reply(usize, Reply),
    /// A push of the stream of this session.
    Push(u64, Change),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Done,
    Nil,
    Queued,
    /// The job of the request is done.
    Skipped,
    Fenced,
    NoSession,
    /// A session, a log time or a count.
    Number(u64),
    Granted(Grant),
    Snapshot(Snapshot),
    /// The sections that have marked a key, in the order of their writes.
    Marks(Vec<usize>),
    /// A commit has this many replies.
    Committed(usize),
    /// The number of the write that failed, from 1, unless memory was short.
    Aborted(Option<usize>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) request: usize,
    pub(crate) token: u64,
    /// The log time of the grant, if the message has it.
    pub(crate) time_ms: Option<u64>,
}

/// The start of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) time_ms: u64,
    pub(crate) last_token: u64,
    pub(crate) holds: Vec<Grant>,
    pub(crate) waiting: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Granted(Grant),
    Withdrawn { request: usize, cause: Cause },
    Ended { request: usize, token: u64, cause: Cause },
    Over(Cause),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Timeout,
    Cancelled,
    /// The request's job was done by another holder.
    Done,
    Released,
    Overdue,
    /// The hold was forced by the command with this index.
    Forced(usize),
    SessionExpired,
    SessionClosed,
}

/// How often things happened that holders are there for.
#[derive(Clone, Copy, Debug, Default)]
pub struct HolderTally {
    /// Streams that began with a request in their snapshot.
    pub streams_resumed: u64,
    pub grants_pushed: u64,
    pub grants_with_values: u64,
    pub holds_forced: u64,
    pub holds_overdue: u64,
    pub waits_timed_out: u64,
    pub sessions_over: u64,
    pub commits: u64,
    pub commits_aborted: u64,
    pub jobs_skipped: u64,
}

impl HolderLog {
    /// An empty log, for a run in which holders do or do not request jobs once in a period.
    #[must_use]
    pub fn with_jobs(has_jobs: bool) -> Self {
        Self { has_jobs, ..Self::default() }
    }

    /// The period of a request, if it is for a job. All jobs of a lock have the same period.
    pub(crate) fn period_ms(&self, request: usize) -> Option<u64> {
        let LockRequest { lock, is_shared, .. } = self.requests[request];
        (self.has_jobs && reads_with_grant(request) && !is_shared).then_some(PERIODS_MS[lock])
    }

    /// Counts the messages of each kind.
    #[must_use]
    pub fn tally(&self) -> HolderTally {
        let grants_with_values = self.grant_values.len() as u64;
        let mut tally = HolderTally { grants_with_values, ..HolderTally::default() };
        for Received { message, .. } in &self.received {
            let counter = match message {
                Message::Reply(_, Reply::Snapshot(it)) if it.holds.len() + it.waiting.len() > 0 => {
                    &mut tally.streams_resumed
                }
                Message::Reply(_, Reply::Committed(_)) => &mut tally.commits,
                Message::Reply(_, Reply::Aborted(_)) => &mut tally.commits_aborted,
                Message::Reply(_, Reply::Skipped) => &mut tally.jobs_skipped,
                Message::Push(_, Change::Granted(_)) => &mut tally.grants_pushed,
                Message::Push(_, Change::Over(_)) => &mut tally.sessions_over,
                Message::Push(_, change) => match change.cause() {
                    Some(Cause::Forced(_)) => &mut tally.holds_forced,
                    Some(Cause::Overdue) => &mut tally.holds_overdue,
                    Some(Cause::Done) => &mut tally.jobs_skipped,
                    Some(Cause::Timeout) => &mut tally.waits_timed_out,
                    Some(_) | None => continue,
                },
                Message::Reply(..) => continue,
            };
            *counter += 1;
        }
        tally
    }

    pub(crate) fn send(&mut self, origin: Origin, command: Command, at_ns: u64) -> usize {
        self.sent.push(Sent { origin, at_ns, received_before: self.received.len(), command });
        self.sent.len() - 1
    }

    /// Every grant that any holder has learnt of, by token.
    pub(crate) fn grants(&self) -> BTreeMap<u64, Grant> {
        let mut grants = BTreeMap::<u64, Grant>::new();
        for grant in self.received.iter().flat_map(|it| it.message.grants()) {
            let known = grants.entry(grant.token).or_insert(*grant);
            known.time_ms = known.time_ms.or(grant.time_ms);
        }
        grants
    }

    /// The commands, each with its reply if it has one.
    pub(crate) fn exchanges(&self) -> Vec<(Command, Option<&Reply>)> {
        let mut exchanges = Vec::from_iter(self.sent.iter().map(|sent| (sent.command, None)));
        for Received { message, .. } in &self.received {
            if let Message::Reply(sent, reply) = message {
                exchanges[*sent].1 = Some(reply);
            }
        }
        exchanges
    }

    /// Whether what a received message tells had happened before a command was executed.
    pub(crate) fn precedes(&self, received: usize, sent: usize) -> bool {
        let (Received { origin, message, .. }, later) = (&self.received[received], self.sent[sent]);
        let is_ahead = matches!(message, Message::Reply(earlier, _) if *earlier < sent);
        received < later.received_before || (is_ahead && *origin == later.origin)
    }

    /// A received message, for a person.
    pub(crate) fn describe(&self, received: usize) -> String {
        let Received { origin, at_ns, message } = &self.received[received];
        let what = match message {
            Message::Reply(sent, reply) => format!("{reply:?} for {:?}", self.sent[*sent].command),
            Message::Push(session, change) => format!("{change:?} of session {session}"),
        };
        format!("({origin} gets {what} at {} ms)", at_ns / 1_000_000)
    }
}

impl Message {
    pub(crate) fn grants(&self) -> &[Grant] {
        match self {
            Self::Reply(_, Reply::Granted(grant)) | Self::Push(_, Change::Granted(grant)) => {
                std::slice::from_ref(grant)
            }
            Self::Reply(_, Reply::Snapshot(snapshot)) => &snapshot.holds,
            Self::Reply(..) | Self::Push(..) => &[],
        }
    }
}

impl Change {
    pub(crate) const fn cause(self) -> Option<Cause> {
        match self {
            Self::Granted(_) => None,
            Self::Withdrawn { cause, .. } | Self::Ended { cause, .. } | Self::Over(cause) => {
                Some(cause)
            }
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a{} on n{}", self.actor, self.node)
    }
}
