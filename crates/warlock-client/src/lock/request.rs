//! A lock request in one session, from before its first command until it is cancelled or released.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use warlock_resp::Value;

use super::Lock;
use crate::claims::Token;
use crate::client::Client;
use crate::command::Command;
use crate::error::Error;
use crate::limits::TIME_LIMIT_MAX;
use crate::reply::FromValue;
use crate::session::{Core, Grant, GrantValues, Session, Status};

/// The time that the cluster always has for an answer, so that a request outlasts a failover.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The round trips that an answer may take in addition: connecting, the session and the request.
const ANSWER_ROUND_TRIPS: u32 = 10;

/// The reply to a request whose job has succeeded within its period.
const DONE: &str = "DONE";

/// The limits of a wait.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    /// When the request leaves the queue.
    end: Option<Instant>,
    /// When the wait fails if the cluster has not answered.
    deadline: Option<Instant>,
}

/// How a request has ended its wait.
pub(super) enum Answer {
    Granted(Grant),
    Busy,
    /// The job of the request has succeeded.
    Done,
}

/// A request. When it is dropped, the session cancels it or releases its grant.
pub(super) struct Request {
    /// Keeps the session open.
    session: Session,
    pub(super) core: Arc<Core>,
    pub(super) name: Vec<u8>,
    pub(super) owner: String,
    pub(super) status: watch::Sender<Status>,
    /// The grant that a guard stands for.
    pub(super) token: Option<Token>,
    /// The command that releases that grant, once the guard is gone.
    pub(super) release: Option<Command>,
    /// Whether the cluster has answered that this owner neither holds the lock nor waits for it.
    pub(super) is_settled: bool,
    /// Whether the grant is to bring the values of the lock's keys.
    pub(super) wants_values: bool,
    /// Whether the reply to an attempt is outstanding.
    is_in_flight: bool,
}

impl Wait {
    pub(super) const UNLIMITED: Self = Self { end: None, deadline: None };

    pub(super) fn new(limit: Duration, client: &Client) -> Self {
        if limit > TIME_LIMIT_MAX {
            return Self::UNLIMITED;
        }
        let now = Instant::now();
        Self { end: Some(now + limit), deadline: Some(now + limit.max(answer_timeout(client))) }
    }

    /// The deadline of a command that is sent now.
    pub(super) fn deadline(self, client: &Client) -> Instant {
        self.deadline.map_or_else(|| client.deadline(), |it| it.min(client.deadline()))
    }

    pub(super) fn is_over(self, time: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= time)
    }

    /// The argument of `QUEUE`; `None` for a single try.
    fn queue_time(self) -> Option<Duration> {
        let Some(end) = self.end else { return Some(Duration::ZERO) };
        end.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
    }
}

impl Request {
    pub(super) fn new(lock: &Lock, core: Arc<Core>) -> Self {
        let owner = core.owner(&lock.label);
        let status = core.stream.requests.register(&owner);
        let (session, name) = (lock.session.clone(), lock.name.clone());
        let (token, release, is_settled, is_in_flight) = (None, None, true, false);
        // A call with an unknown outcome could still change a value after the grant.
        let wants_values = !lock.reads.is_empty() && core.client.unsettled().is_empty();
        Self {
            session,
            core,
            name,
            owner,
            status,
            token,
            release,
            is_settled,
            wants_values,
            is_in_flight,
        }
    }

    /// Waits for a grant. Fails with [`Error::Lost`] if the session is lost.
    pub(super) async fn run(&mut self, lock: &Lock, wait: Wait) -> Result<Answer, Error> {
        let core = Arc::clone(&self.core);
        tokio::select! {
            biased;
            result = self.contend(lock, wait) => result,
            loss = core.lease().ending(Duration::ZERO) => Err(Error::Lost(loss)),
        }
    }

    async fn contend(&mut self, lock: &Lock, wait: Wait) -> Result<Answer, Error> {
        let mut status = self.status.subscribe();
        loop {
            self.status.send_modify(|status| status.must_repeat = false);
            match self.send(lock, wait).await {
                Ok(Value::Null) if self.is_settled => return Ok(Answer::Busy),
                Ok(Value::Null) => return self.cancel().await,
                Ok(Value::Simple(text)) if text == DONE => return Ok(Answer::Done),
                Ok(Value::Simple(_queued)) => {
                    let _waiter = Arc::clone(&self.core.waiters);
                    let changed = status.wait_for(|it| it.must_repeat || it.grant().is_some());
                    tokio::select! {
                        biased;
                        _ = changed => {}
                        () = reach(wait.end) => {}
                    }
                    if self.status.borrow().is_done {
                        return Ok(Answer::Done);
                    } else if self.status.borrow().grant().is_none() && wait.queue_time().is_none()
                    {
                        return self.cancel().await;
                    }
                }
                Ok(reply) => {
                    let (grant, values) = read_grant(reply)?;
                    self.status.send_modify(|status| status.enter_grant(grant, values));
                }
                // `TRYAGAIN` means that the cluster has mistaken the request for a late duplicate.
                Err(error) if error.is_passing() || error.code() == Some("TRYAGAIN") => {
                    let pause = self.core.pause(&error);
                    if wait.is_over(Instant::now() + pause) {
                        let is_told = error.is_passing();
                        return Err(if is_told {
                            error
                        } else {
                            Error::Refused(error.to_string())
                        });
                    }
                    sleep(pause).await;
                }
                Err(error) => return Err(error),
            }
            if let Some(grant) = self.status.borrow().grant() {
                self.core.lease().remaining().map_err(Error::Lost)?;
                return Ok(Answer::Granted(grant));
            }
        }
    }

    /// Sends `LOCK.ACQUIRE` until a node answers. Each attempt names the time that is left.
    async fn send(&mut self, lock: &Lock, wait: Wait) -> Result<Value, Error> {
        let was_settled = std::mem::replace(&mut self.is_settled, false);
        self.is_in_flight = true;
        let deadline = wait.deadline(&self.core.client);
        let client = self.core.requester().with_node_timeout((deadline - Instant::now()) / 2);
        let command = || Cow::Owned(vec![lock.command(self, wait.queue_time())]);
        let repeated = client.repeat_batch(&command, deadline).await;
        self.is_in_flight = false;
        if repeated.was_unknown {
            self.core.stream.expect_late_grant();
        }
        let is_refused = match &repeated.result {
            Ok(Value::Simple(text)) => text == DONE,
            Ok(reply) => *reply == Value::Null,
            Err(error) => !error.is_unknown(),
        };
        self.is_settled = was_settled && is_refused && !repeated.was_unknown;
        repeated.result.map_err(|error| self.core.note(error.or_loss()))
    }

    /// Ends a wait. Only the cluster's answer distinguishes a busy lock from a cluster that is
    /// unavailable.
    async fn cancel(&mut self) -> Result<Answer, Error> {
        let timeout = answer_timeout(&self.core.client);
        let client = self.core.client.with_node_timeout(timeout / 2);
        let cancel = Command::new("LOCK.CANCEL").arg(&self.name).arg(&self.owner);
        let reply = client.repeat_until(&cancel, Instant::now() + timeout).await.result?;
        // A grant that comes too late is released when the request is dropped.
        self.is_settled = reply == Value::Null;
        Ok(if self.status.borrow().is_done { Answer::Done } else { Answer::Busy })
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        if self.is_in_flight {
            self.core.stream.expect_late_grant();
        }
        if self.is_settled {
            return self.core.stream.requests.unregister(&self.owner, self.token);
        }
        let (core, session) = (Arc::clone(&self.core), self.session.clone());
        let (name, owner) = (std::mem::take(&mut self.name), std::mem::take(&mut self.owner));
        let (token, release, status) = (self.token, self.release.take(), self.status.clone());
        self.core.keeper.runtime.spawn(async move {
            let given_up = core.give_up((&name, &owner), release.as_ref(), &status);
            let mut given_up = std::pin::pin!(given_up);
            // The history would show a lock that ends with its session as lost.
            let early = timeout(ANSWER_TIMEOUT, &mut given_up).await;
            drop(session);
            let released = if let Ok(released) = early { released } else { given_up.await };
            core.stream.requests.unregister(&owner, token.or(released));
        });
    }
}

fn answer_timeout(client: &Client) -> Duration {
    ANSWER_TIMEOUT + client.round_trip() * ANSWER_ROUND_TRIPS
}

async fn reach(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Parses a grant. With `HOLD` or `READ` the reply includes the time of the grant, and with `READ`
/// also the values.
fn read_grant(reply: Value) -> Result<(Grant, GrantValues), Error> {
    let Value::Array(parts) = reply else {
        let grant = Grant { token: Token::from_value(reply)?, time: Duration::ZERO };
        return Ok((grant, GrantValues::default()));
    };
    let mut parts = parts.into_iter();
    let mut next = || parts.next().unwrap_or(Value::Null);
    Ok((Grant::read(next(), next())?, GrantValues::read(next())))
}
