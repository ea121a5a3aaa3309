//! One connection shared by many callers: a task that writes calls as they come, many at once,
//! and hands each reply to the call it answers.
//!
//! The task knows for every command whether its last byte was given to the system. So when a
//! connection ends, each command without a reply is either surely not executed (the node cannot
//! have read it whole) or of unknown outcome; there is nothing in between.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};
use warlock_resp::{ReplyParser, Value};

use crate::command::Command;
use crate::connection::{Connection, Transport, next_reply, read_some};
use crate::error::Error;
use crate::identity::Identity;
use crate::limits::{OUTPUT_BYTES_SOFT_MAX, QUEUED_CALLS_MAX};
use crate::members::Survey;
use crate::subscriber::Subscriber;

/// How often a connection asks its node for the members.
const SURVEY_EVERY: Duration = Duration::from_secs(2);

/// The callers' end of a connection. When the last one is dropped, the task waits for the
/// replies that somebody still wants, and closes.
#[derive(Clone)]
pub(crate) struct Link {
    calls: mpsc::Sender<Call>,
    /// Tells connections of one client apart.
    pub(crate) serial: u64,
}

/// Commands that are written together, and who waits for their replies.
struct Call {
    bytes: Vec<u8>,
    /// Where each command ends in `bytes`.
    ends: Vec<usize>,
    /// Whether a transaction is open behind them, if they begin or end one.
    opens_transaction: Option<bool>,
    claim: Claim,
    answer: oneshot::Sender<Vec<Result<Value, Error>>>,
}

/// Settles once whether a call goes out or its caller gives up before.
#[derive(Clone, Default)]
struct Claim(Arc<AtomicBool>);

/// Why a connection ended.
enum End {
    Lost(String),
    /// The node does not speak the protocol.
    Garbled(String),
}

impl Link {
    /// Starts the task of a fresh connection.
    pub(crate) fn spawn(
        connection: Connection,
        serial: u64,
        subscriber: Option<Arc<dyn Subscriber>>,
        survey: Option<Survey>,
    ) -> Self {
        let (calls, queue) = mpsc::channel(QUEUED_CALLS_MAX);
        let driver = Driver {
            is_tls: connection.is_tls,
            output: BytesMut::new(),
            input: connection.input,
            parser: connection.parser,
            waiting: VecDeque::new(),
            written: 0,
            appended: 0,
            subscriber,
            survey,
            is_in_transaction: false,
        };
        tokio::spawn(driver.run(connection.stream, queue));
        Self { calls, serial }
    }

    /// Whether the connection is over. It may be over a moment after this says no.
    pub(crate) fn is_closed(&self) -> bool {
        self.calls.is_closed()
    }

    /// Sends `commands` together and waits for their replies, one result for each.
    pub(crate) async fn exchange(
        &self,
        commands: &[Command],
        deadline: Instant,
    ) -> Vec<Result<Value, Error>> {
        let mut bytes = Vec::with_capacity(commands.iter().map(Command::encoded_length_max).sum());
        let encode_one = |command: &Command| {
            command.encode(&mut bytes);
            bytes.len()
        };
        let ends = commands.iter().map(encode_one).collect();
        let claim = Claim::default();
        let (answer, answered) = oneshot::channel();
        let opens_transaction = commands.iter().rev().find_map(opens_transaction);
        let call = Call { bytes, ends, opens_transaction, claim: claim.clone(), answer };
        let exchange = async {
            match self.calls.send(call).await {
                Ok(()) => answered.await.ok(),
                Err(_) => None,
            }
        };
        match timeout_at(deadline, exchange).await {
            Ok(Some(answers)) => answers,
            Ok(None) => refuse_all(commands, claim, "the connection ended"),
            Err(_) => refuse_all(commands, claim, "no reply before the deadline"),
        }
    }

    /// Completes when the connection is over.
    #[cfg(test)]
    pub(crate) async fn closed(&self) {
        self.calls.closed().await;
    }
}

impl Claim {
    /// Whether the caller of this function is the first.
    fn take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}

fn opens_transaction(command: &Command) -> Option<bool> {
    let is = |name| command.starts_with(&[name]);
    (is("MULTI") || is("EXEC") || is("DISCARD")).then(|| is("MULTI"))
}

/// The same verdict for all commands of a call that got no answer: unknown, unless this is in
/// time to keep the task from sending them.
fn refuse_all(commands: &[Command], claim: Claim, reason: &str) -> Vec<Result<Value, Error>> {
    let unsent = claim.take();
    let verdict = |_: &Command| match unsent {
        true => Err(Error::Refused(format!("{reason}, before it was sent"))),
        false => Err(Error::Unknown(reason.to_owned())),
    };
    commands.iter().map(verdict).collect()
}

/// What the task of a connection owns beside the socket.
struct Driver {
    /// TLS holds bytes back until it is flushed, and may send some of a write that then fails.
    is_tls: bool,
    /// Encoded commands that the system has not taken yet.
    output: BytesMut,
    /// Bytes of replies that are not complete.
    input: BytesMut,
    parser: ReplyParser,
    /// Calls whose replies are not complete, in the order sent.
    waiting: VecDeque<Waiting>,
    /// Bytes that the system took, since the greeting.
    written: usize,
    /// Bytes that were ever put into `output`.
    appended: usize,
    subscriber: Option<Arc<dyn Subscriber>>,
    /// `None` while its question is on its way, and if the node is not to be asked.
    survey: Option<Survey>,
    /// A question would become a part of the caller's transaction.
    is_in_transaction: bool,
}

/// A call that is on its way.
struct Waiting {
    /// Position in the stream just behind each command.
    ends: Vec<usize>,
    answers: Vec<Result<Value, Error>>,
    answer: oneshot::Sender<Vec<Result<Value, Error>>>,
    /// If the call is the task's own question for the members.
    survey: Option<Survey>,
}

impl Driver {
    async fn run(mut self, stream: Box<dyn Transport>, mut queue: mpsc::Receiver<Call>) {
        // The socket closes before callers learn of it, so that nothing is sent after a verdict.
        let end = self.drive(stream, &mut queue).await;
        queue.close();
        self.subscriber.iter().for_each(|subscriber| subscriber.end());
        for waiting in self.waiting.drain(..) {
            waiting.finish(self.written, &end);
        }
        while let Ok(call) = queue.try_recv() {
            let Call { ends, answer, .. } = call;
            Waiting { ends, answers: Vec::new(), answer, survey: None }.finish(0, &end);
        }
    }

    /// Runs until the connection is over and returns why.
    async fn drive(&mut self, stream: Box<dyn Transport>, queue: &mut mpsc::Receiver<Call>) -> End {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (mut draining, mut is_flushed) = (false, true);
        // A push may have arrived together with the reply to the subscription.
        if let Err(reason) = self.deliver() {
            return End::Garbled(reason);
        }
        // The members are known by the time that the first call has its reply.
        self.ask_for_members();
        let mut pause = Box::pin(sleep(SURVEY_EVERY));
        loop {
            let room = self.output.len() < OUTPUT_BYTES_SOFT_MAX;
            let has_output = !self.output.is_empty() || !is_flushed;
            let wanted = self.waiting.iter_mut().find(|it| !it.answer.is_closed());
            if draining && wanted.is_none() {
                return End::Lost("the client was dropped".to_owned());
            }
            // Output is limited, and replies end with the calls, so no branch starves a later one.
            tokio::select! {
                biased;
                result = write_some(&mut writer, &self.output), if has_output => match result {
                    Ok(length) => {
                        is_flushed = !self.is_tls || self.output.is_empty();
                        self.output.advance(length);
                        self.written += length;
                    }
                    Err(error) => {
                        self.written += if self.is_tls { self.output.len() } else { 0 };
                        return End::Lost(error.to_string());
                    }
                },
                call = queue.recv(), if room && !draining => match call {
                    Some(call) => self.take(call, queue),
                    None => draining = true,
                },
                result = read_some(&mut reader, &mut self.input) => {
                    if let Err(error) = result {
                        return End::Lost(error.to_string());
                    }
                    if let Err(reason) = self.deliver() {
                        return End::Garbled(reason);
                    }
                }
                () = gave_up(wanted), if draining => {}
                () = &mut pause, if self.survey.is_some() && !draining => {
                    pause.as_mut().reset(Instant::now() + SURVEY_EVERY);
                    if self.survey.as_ref().is_some_and(Survey::is_due) {
                        self.ask_for_members();
                    }
                }
            }
        }
    }

    fn ask_for_members(&mut self) {
        let Some(survey) = self.survey.take_if(|_| !self.is_in_transaction) else { return };
        let mut bytes = Vec::new();
        Identity::open_question().encode(&mut bytes);
        self.output.extend_from_slice(&bytes);
        self.appended += bytes.len();
        let (ends, (answer, _nobody)) = (vec![self.appended], oneshot::channel());
        self.waiting.push_back(Waiting { ends, answers: Vec::new(), answer, survey: Some(survey) });
    }

    /// Takes a call and whatever queued behind it, so that one write carries them all.
    fn take(&mut self, first: Call, queue: &mut mpsc::Receiver<Call>) {
        let mut next = Some(first);
        while let Some(call) = next {
            if !call.answer.is_closed() && call.claim.take() {
                let base = self.appended;
                self.output.extend_from_slice(&call.bytes);
                self.appended += call.bytes.len();
                self.waiting.push_back(Waiting {
                    answers: Vec::with_capacity(call.ends.len()),
                    ends: call.ends.into_iter().map(|end| base + end).collect(),
                    answer: call.answer,
                    survey: None,
                });
                self.is_in_transaction = call.opens_transaction.unwrap_or(self.is_in_transaction);
            }
            let room = self.output.len() < OUTPUT_BYTES_SOFT_MAX;
            next = if room { queue.try_recv().ok() } else { None };
        }
    }

    /// Hands every complete reply to its call.
    fn deliver(&mut self) -> Result<(), String> {
        while let Some(value) = next_reply(&mut self.parser, &mut self.input)? {
            if let Value::Push(parts) = value {
                if let Some(subscriber) = &self.subscriber {
                    subscriber.push(parts);
                }
                continue;
            }
            let Some(front) = self.waiting.front_mut() else {
                // A node that turns a connection away says why without being asked.
                let Value::Error(text) = value else {
                    return Err("a reply to no command".to_owned());
                };
                return Err(text);
            };
            front.answers.push(if let Value::Error(text) = value {
                Err(Error::from_reply(text))
            } else {
                Ok(value)
            });
            if front.answers.len() == front.ends.len() {
                let complete = self.waiting.pop_front().expect("there is a front");
                if let (Some(survey), [Ok(reply)]) = (complete.survey, &complete.answers[..]) {
                    self.survey = survey.enter(reply).then_some(survey);
                }
                // The caller may have given up; then nobody wants the reply.
                let _unwanted = complete.answer.send(complete.answers);
            }
        }
        Ok(())
    }
}

impl Waiting {
    /// Answers what has no reply, after `written` bytes of the stream went out.
    fn finish(mut self, written: usize, end: &End) {
        for position in &self.ends[self.answers.len()..] {
            self.answers.push(Err(match (end, *position <= written) {
                (End::Lost(reason), true) => Error::Unknown(reason.clone()),
                (End::Garbled(reason), true) => Error::Protocol(reason.clone()),
                // The node cannot have read the whole command.
                (End::Lost(reason) | End::Garbled(reason), false) => Error::Refused(reason.clone()),
            }));
        }
        let _unwanted = self.answer.send(self.answers);
    }
}

/// Writes a part of `output`, or flushes if that is empty. Safe to cancel.
async fn write_some(writer: &mut (impl AsyncWrite + Unpin), output: &[u8]) -> io::Result<usize> {
    if output.is_empty() { writer.flush().await.map(|()| 0) } else { writer.write(output).await }
}

/// Completes when the caller of `waiting` does not want its replies any more.
async fn gave_up(waiting: Option<&mut Waiting>) {
    match waiting {
        Some(waiting) => waiting.answer.closed().await,
        None => std::future::pending().await,
    }
}
