//! One connection to the node, and what becomes of its requests when it ends.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;
use warlock_resp::{Consumed, ReplyLimits, ReplyParser};

use super::command::Request;
use super::reply::Reply;
use crate::budget::{Budget, Reservation, Shortage};
use crate::limits::{PUSH_BYTES_MAX, REPLY_DEPTH_MAX};
use crate::problem::Problem;

/// The push with which the node says that it has executed nothing but what it has answered.
const FAREWELL: &str = "farewell";

/// Free bytes of the input buffer before a read: at least, and at most within a long string.
const READ_BYTES_MIN: usize = 4096;
const READ_BYTES_MAX: usize = 256 * 1024;

/// The budget limits the length of replies, so the parser limits only their depth.
const REPLY_LIMITS: ReplyLimits = ReplyLimits {
    line_length: usize::MAX,
    bulk_length: usize::MAX,
    values: usize::MAX,
    depth: REPLY_DEPTH_MAX,
    reply_length: usize::MAX,
};

/// Requests go out in the order of [`push`](Self::push). Each keeps its place until all its replies
/// have come, whether or not anybody still waits for them.
pub(super) struct Connection {
    stream: UnixStream,
    output: BytesMut,
    input: BytesMut,
    parser: ReplyParser,
    pending: VecDeque<Pending>,
    /// For the replies to the oldest of them.
    memory: Reservation,
    /// Bytes that the socket has taken since it was opened.
    written: usize,
    may_write: bool,
    has_farewell: bool,
    /// The pushes that were not taken yet, if they are wanted. One that is too long is a null.
    pushes: Option<Vec<Reply>>,
    /// The memory that one of them may take.
    push_room: usize,
    /// On a shared link, the request that has named the present caller.
    introduction: Option<Bytes>,
    _place: OwnedSemaphorePermit,
}

/// A request with the way back to its sender, who takes a dropped one as [`Loss::NotExecuted`].
pub(super) struct Job {
    request: Request,
    /// What names its caller on a shared link.
    introduction: Option<Bytes>,
    since: Instant,
    tx: oneshot::Sender<(Outcome, Option<Reservation>)>,
    _memory: Option<OwnedSemaphorePermit>,
}

/// The other end of a [`Job`].
pub(super) struct Receipt(oneshot::Receiver<(Outcome, Option<Reservation>)>);

pub(super) type Outcome = Result<Vec<Reply>, Loss>;

/// Why a request has no replies.
#[derive(Debug)]
pub(super) enum Loss {
    /// It can be sent again.
    NotExecuted,
    /// It was not executed, and to send it again would not help.
    Refused(Problem),
    /// The connection ended after it was sent.
    InDoubt,
    /// It was executed, and its replies are past a limit.
    TooLarge,
    /// It was executed, and the budget has no room for its replies.
    NoMemory(Shortage),
}

/// The connection has ended, and each of its requests has an outcome.
pub(super) struct Closed;

/// The node has sent something that is not RESP, or that answers no request.
struct Malformed;

struct Pending {
    job: Job,
    /// Where its bytes end among all those of the connection.
    end: usize,
    replies: Vec<Reply>,
    /// The memory that they take.
    size: usize,
    /// Why one of them was dropped.
    loss: Option<Loss>,
}

impl Pending {
    /// Whether its next reply may take `bytes`, which this reserves.
    fn may_take(&mut self, bytes: usize, memory: &mut Reservation) -> bool {
        let size = self.size.saturating_add(bytes);
        if self.loss.is_none() && size > memory.reply_max() {
            self.loss = Some(Loss::TooLarge);
        } else if self.loss.is_none() {
            let outcome = memory.grow_to(size, self.job.request.access.purpose());
            self.loss = outcome.err().map(Loss::NoMemory);
        }
        self.loss.is_none()
    }
}

impl Job {
    pub(super) fn new(request: Request, memory: Option<OwnedSemaphorePermit>) -> (Self, Receipt) {
        let (tx, rx) = oneshot::channel();
        let since = Instant::now();
        (Self { request, introduction: None, since, tx, _memory: memory }, Receipt(rx))
    }

    pub(super) fn on_behalf(self, introduction: Bytes) -> Self {
        Self { introduction: Some(introduction), ..self }
    }

    pub(super) fn finish(self, outcome: Outcome) {
        self.finish_holding(outcome, None);
    }

    /// The `memory` of the replies stays reserved until their receiver runs.
    fn finish_holding(self, outcome: Outcome, memory: Option<Reservation>) {
        // The client may have left.
        _ = self.tx.send((outcome, memory));
    }
}

impl Receipt {
    pub(super) async fn outcome(mut self) -> Outcome {
        self.wait().await
    }

    /// Waits for the outcome, which can be taken once. Cancelling the wait loses nothing.
    pub(super) async fn wait(&mut self) -> Outcome {
        (&mut self.0).await.map_or(Err(Loss::NotExecuted), |(outcome, _)| outcome)
    }

    /// The outcome, if it has arrived.
    pub(super) fn try_outcome(&mut self) -> Option<Outcome> {
        self.0.try_recv().ok().map(|(outcome, _)| outcome)
    }
}

impl Connection {
    pub(super) fn new(
        stream: UnixStream,
        place: OwnedSemaphorePermit,
        budget: &Arc<Budget>,
    ) -> Self {
        Self {
            stream,
            output: BytesMut::new(),
            input: BytesMut::new(),
            parser: ReplyParser::new(REPLY_LIMITS),
            pending: VecDeque::new(),
            memory: budget.reservation(),
            written: 0,
            may_write: true,
            has_farewell: false,
            pushes: None,
            push_room: PUSH_BYTES_MAX,
            introduction: None,
            _place: place,
        }
    }

    /// Adds a request to the next write, unless its client has left.
    pub(super) fn push(&mut self, mut job: Job) {
        if job.request.commands == 0 || job.tx.is_closed() {
            return job.finish(Ok(Vec::new()));
        }
        if job.introduction != self.introduction {
            self.introduction = job.introduction.take();
            self.output.extend_from_slice(self.introduction.as_deref().unwrap_or_default());
        }
        self.output.extend_from_slice(&job.request.bytes);
        let (end, replies) = (self.written + self.output.len(), Vec::with_capacity(1));
        self.pending.push_back(Pending { job, end, replies, size: 0, loss: None });
    }

    /// Sends one request, and waits for its replies.
    pub(super) async fn exchange(&mut self, request: Request) -> Outcome {
        let (job, receipt) = Job::new(request, None);
        self.push(job);
        while !self.pending.is_empty() && self.turn().await.is_ok() {}
        receipt.outcome().await
    }

    /// Keeps the pushes that come from now on, and that take at most `room` bytes.
    pub(super) fn listen(&mut self, room: usize) {
        self.pushes.get_or_insert_default();
        self.push_room = room;
    }

    /// Waits for some of them; none once the connection has ended. To cancel it loses nothing.
    pub(super) async fn pushes(&mut self) -> Vec<Reply> {
        while self.pushes.as_ref().is_some_and(Vec::is_empty) {
            self.input.reserve(PUSH_BYTES_MAX);
            if self.turn().await.is_err() {
                return self.pushes.take().unwrap_or_default();
            }
        }
        self.pushes.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Writes or reads once. To cancel it loses nothing.
    pub(super) async fn turn(&mut self) -> Result<(), Closed> {
        self.input.reserve(self.parser.expected().min(READ_BYTES_MAX) + READ_BYTES_MIN);
        let (mut reader, mut writer) = self.stream.split();
        let wants_write = self.may_write && !self.output.is_empty();
        let read = tokio::select! {
            biased;
            written = writer.write_buf(&mut self.output), if wants_write => {
                // After a failed write, replies may still be there to read.
                self.may_write = written.is_ok();
                self.written += written.unwrap_or(0);
                return Ok(());
            }
            read = reader.read_buf(&mut self.input) => read,
        };
        if read.is_ok_and(|length| length > 0) && self.deliver().is_ok() && !self.has_farewell {
            return Ok(());
        }
        self.settle();
        Err(Closed)
    }

    /// Since when the oldest request has waited, if there is one.
    pub(super) fn busy_since(&self) -> Option<Instant> {
        self.pending.front().map(|it| it.job.since)
    }

    fn deliver(&mut self) -> Result<(), Malformed> {
        loop {
            let may_take = |bytes| match self.pending.front_mut() {
                Some(first) => first.may_take(bytes, &mut self.memory),
                None => bytes <= self.push_room,
            };
            let (length, reply) = self.parser.consume(&self.input, may_take).or(Err(Malformed))?;
            self.input.advance(length);
            let reply = match reply {
                None => return Ok(()),
                Some(Consumed::Value(push @ Reply::Push(_), _)) if is_confirmation(&push) => {
                    Some((push, 0))
                }
                Some(Consumed::Value(push @ Reply::Push(_), _)) => {
                    self.has_farewell |= kind_of(&push) == Some(FAREWELL);
                    if let Some(pushes) = self.pushes.as_mut().filter(|_| !self.has_farewell) {
                        pushes.push(push);
                    }
                    continue;
                }
                Some(Consumed::Skipped { is_push: true }) => {
                    self.pushes.iter_mut().for_each(|pushes| pushes.push(Reply::Null));
                    continue;
                }
                Some(Consumed::Value(reply, size)) => Some((reply, size)),
                Some(Consumed::Skipped { is_push: false }) => None,
            };
            let first = self.pending.front_mut().ok_or(Malformed)?;
            match &reply {
                Some((_, size)) => first.size += size,
                None => _ = first.loss.get_or_insert(Loss::TooLarge),
            }
            first.replies.push(reply.map_or(Reply::Null, |(reply, _)| reply));
            let is_complete = |it: &mut Pending| it.replies.len() == it.job.request.commands;
            if let Some(Pending { job, replies, loss, .. }) = self.pending.pop_front_if(is_complete)
            {
                job.finish_holding(loss.map_or(Ok(replies), Err), self.memory.take());
            }
        }
    }

    /// Tells the unanswered requests what is known of them.
    fn settle(&mut self) {
        self.may_write = false;
        for Pending { job, end, replies, .. } in self.pending.drain(..) {
            let Request { bytes, is_atomic, .. } = &job.request;
            let is_untouched =
                end - bytes.len() >= self.written || (self.has_farewell && replies.is_empty());
            let is_incomplete = *is_atomic && (end > self.written || self.has_farewell);
            let loss = match replies.last() {
                // The node ends a connection with the error about a command that is too long.
                Some(Reply::Error(text)) if is_incomplete => {
                    Loss::Refused(Problem::from_reply(text))
                }
                _ if is_untouched || is_incomplete => Loss::NotExecuted,
                _ => Loss::InDoubt,
            };
            job.finish(Err(loss));
        }
    }
}

fn kind_of(push: &Reply) -> Option<&str> {
    push.as_array()?.first()?.as_str()
}

/// Whether a push stands in place of a reply. The gateway names one channel in each such command.
fn is_confirmation(push: &Reply) -> bool {
    matches!(kind_of(push), Some("subscribe" | "unsubscribe"))
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.settle();
    }
}
