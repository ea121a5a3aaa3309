//! Repeats commands that do no harm twice, until a node answers.
//!
//! A node that is silent may hang, or its reply may be on a long way. So the next attempt goes to
//! another node on a connection of its own, and the earlier one stays valid. The first answer
//! counts. Only if that comes from the other node does the client move there.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use warlock_resp::Value;

use super::{Batch, Client, Deadlines, with_jitter};
use crate::clock;
use crate::command::Command;
use crate::error::Error;
use crate::reply::FromValue;

/// Attempts that wait for a reply at a time: the first, and the latest ones.
const ATTEMPTS_MAX: usize = 4;

/// What came of a command that was repeated until it had an answer.
pub(crate) struct Repeated {
    pub(crate) result: Result<Value, Error>,
    /// A moment before the attempt that has this result was sent, by `clock::now`.
    pub(crate) sent: Duration,
    /// Whether another attempt may have been executed.
    pub(crate) was_unknown: bool,
}

/// An attempt that has no result yet. The replies come as one array.
struct Attempt<'a> {
    client: Client,
    number: usize,
    sent: Duration,
    replies: Pin<Box<dyn Future<Output = Result<Value, Error>> + Send + 'a>>,
}

impl Client {
    /// Executes a command that does no harm twice, on one node after the other, until one answers
    /// or the call timeout has passed.
    pub(crate) async fn repeat(&self, command: &Command) -> Repeated {
        self.repeat_until(command, self.deadline()).await
    }

    pub(crate) async fn repeat_until(&self, command: &Command, deadline: Instant) -> Repeated {
        self.repeat_batch(&|| std::slice::from_ref(command).into(), deadline).await
    }

    /// The result is the first error, or else the last reply.
    pub(crate) async fn repeat_batch(&self, batch: Batch<'_>, deadline: Instant) -> Repeated {
        let repeated = self.repeat_all(batch, Duration::ZERO, deadline).await;
        let only = |replies| {
            let Value::Array(mut replies) = replies else { return replies };
            replies.pop().unwrap_or(Value::Null)
        };
        Repeated { result: repeated.result.map(only), ..repeated }
    }

    /// Repeats commands that change nothing until all are answered, and returns their replies. They
    /// may block for `wait`.
    pub(crate) async fn read(
        &self,
        commands: &[Command],
        wait: Duration,
    ) -> Result<Vec<Value>, Error> {
        let deadline = self.deadline() + wait;
        Vec::from_value(self.repeat_all(&|| commands.into(), wait, deadline).await.result?)
    }

    /// Records that a reply within `usual` is no reason to ask another node.
    pub(crate) fn note_usual(&self, usual: Duration) {
        let milliseconds = u64::try_from(usual.as_millis()).unwrap_or(u64::MAX);
        self.shared.usual_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// Repeats a batch of commands. The result is the first error, or else all replies as an array.
    pub(crate) async fn repeat_all(
        &self,
        batch: Batch<'_>,
        wait: Duration,
        deadline: Instant,
    ) -> Repeated {
        let usual = Duration::from_millis(self.shared.usual_ms.load(Ordering::Relaxed));
        let (timeout, pause) = (self.node_timeout, self.options().backoff_min);
        let (mut client, mut open, mut started) = (self.clone(), Vec::<Attempt<'_>>::new(), 0);
        // When the next attempt begins, and the connection of this client that was overdue.
        let (mut next, mut overdue) = (Instant::now(), None);
        // What a node has said tells more than a later failure to connect.
        let (mut was_unknown, mut refusal) = (false, None);
        loop {
            // An attempt with hardly any time would only give up a good connection.
            let may_repeat = |at: Instant| started == 0 || at + timeout / 4 < deadline;
            let ended = match may_repeat(next) {
                _ if started == 0 => None,
                true => timeout_at(next, first_result(&mut open)).await.ok(),
                false => Some(first_result(&mut open).await),
            };
            let Some((attempt, result)) = ended else {
                if open.last().is_some_and(|latest| latest.number == started) {
                    overdue = overdue.or_else(|| self.serial());
                    client = client.elsewhere();
                }
                if open.len() == ATTEMPTS_MAX {
                    open.remove(1);
                    was_unknown = true;
                }
                (next, started) = (Instant::now() + timeout.max(usual) + wait, started + 1);
                let ends = Deadlines { sending: next.min(deadline), reply: deadline };
                open.push(Attempt::start(&client, started, batch, ends));
                continue;
            };
            let (sent, is_doubtful) = (attempt.sent, was_unknown || !open.is_empty());
            let error = match result {
                Err(error) if error.is_passing() => error,
                // The denial says nothing about the other attempts.
                Err(error) if is_doubtful && error.is_denied() => {
                    let result = Err(Error::Unknown(error.to_string()));
                    return Repeated { result, sent, was_unknown: true };
                }
                result => {
                    self.follow(overdue, &attempt.client);
                    return Repeated { result, sent, was_unknown: is_doubtful };
                }
            };
            if matches!(error, Error::Refused(_)) {
                refusal = Some(error.clone());
            }
            let is_unreached = matches!(error, Error::Connect { .. }) && !error.is_tls();
            let error = refusal.clone().filter(|_| is_unreached).unwrap_or(error);
            let is_hidden = was_unknown && !error.is_unknown();
            was_unknown |= error.is_unknown();
            if attempt.number == started {
                next = if error.is_tls() { deadline } else { Instant::now() + with_jitter(pause) };
            }
            if open.is_empty() && !may_repeat(next) {
                let error = if is_hidden { Error::Unknown(error.to_string()) } else { error };
                return Repeated { result: Err(error), sent, was_unknown };
            }
        }
    }

    /// A client like this one that tries the next node first.
    fn elsewhere(&self) -> Self {
        let place = self.shared.place.try_lock().map(|place| place.after()).unwrap_or_default();
        Self::of_parts(self.dialer(), place, self.node_timeout)
    }

    /// Identifies the present connection, if there is one.
    fn serial(&self) -> Option<u64> {
        Some(self.shared.place.try_lock().ok()?.seat.as_ref()?.link.serial)
    }

    /// Leaves the connection that was `overdue`, if another client has `answered` in its place. The
    /// second lock fails if this client has answered itself.
    fn follow(&self, overdue: Option<u64>, answered: &Self) {
        if let Some(serial) = overdue
            && let Ok(mut own) = self.shared.place.try_lock()
            && let Ok(other) = answered.shared.place.try_lock()
        {
            own.follow(serial, &other);
        }
    }
}

impl<'a> Attempt<'a> {
    fn start(client: &Client, number: usize, batch: Batch<'a>, ends: Deadlines) -> Self {
        let own = client.clone();
        let replies = Box::pin(async move {
            let results = own.execute(batch, ends).await;
            results.into_iter().collect::<Result<_, _>>().map(Value::Array)
        });
        Self { client: client.clone(), number, sent: clock::now(), replies }
    }
}

/// Removes the first attempt that ends. Never completes without one. Safe to cancel.
async fn first_result<'a>(open: &mut Vec<Attempt<'a>>) -> (Attempt<'a>, Result<Value, Error>) {
    poll_fn(|context| {
        for index in 0..open.len() {
            if let Poll::Ready(result) = open[index].replies.as_mut().poll(context) {
                return Poll::Ready((open.remove(index), result));
            }
        }
        Poll::Pending
    })
    .await
}
