//! Calls that are repeated until their outcome is known, and executed once.
//!
//! Each call in progress has a *lane* to itself: a session of the cluster, with its next serial.
//! A lane is used again only after a reply that proves that the serial was used. Otherwise its
//! session is closed, so no call depends on the outcome of another, and a late attempt is refused.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use warlock_resp::Value;

use crate::claims::SessionId;
use crate::client::{Client, Repeated, label};
use crate::clock;
use crate::command::Command;
use crate::error::{Error, SESSION_ENDED};
use crate::limits::{ONCE_CALLS_MAX, SESSION_TTL_MAX};
use crate::reply::FromValue;

/// By how much the TTL of a lane exceeds two call timeouts.
const SPARE_TTL: Duration = Duration::from_secs(20);

/// For how long a client makes plain calls after the cluster has refused it a lane.
const REFUSAL_LASTS: Duration = Duration::from_secs(5);

/// The lanes of a client.
pub(crate) struct Lanes {
    turns: Semaphore,
    pool: Mutex<Pool>,
}

#[derive(Default)]
struct Pool {
    /// The one that was used last is at the end. Those that stay here end with their TTL.
    idle: Vec<Lane>,
    /// Sessions that are to be closed, because an attempt may still arrive.
    doubtful: Vec<SessionId>,
    /// By `clock::now`.
    refused_until: Duration,
}

#[derive(Clone, Copy)]
struct Lane {
    session: SessionId,
    /// The next one.
    serial: u64,
    /// Until when the session is certain to last, by `clock::now`.
    end: Duration,
}

/// A lane in use. Its session is closed unless it is given back.
struct Taken<'a> {
    client: &'a Client,
    lane: Lane,
    is_given_back: bool,
}

impl Client {
    /// Executes a command exactly once. If a node or the connection fails, the command is sent
    /// again until the cluster tells its outcome, within the call timeout of the options.
    ///
    /// Any number of tasks may call this at a time; see [`ONCE_CALLS_MAX`]. If the future is
    /// dropped, the command is executed once or not at all. The command must be one about data: not
    /// one about the connection or a node, and not `MULTI`. Use a script for several commands in
    /// one step.
    ///
    /// If the cluster is too old for `SESSION.ONCE`, or the user lacks the rights (`+@lock` has
    /// them), this is the same as [`call`](Self::call).
    ///
    /// # Errors
    /// As for [`call`](Self::call). [`Error::Unknown`] remains for a cluster that does not answer
    /// before the deadline, and for a lost reply that was too large to be kept.
    pub async fn call_once(&self, command: &Command) -> Result<Value, Error> {
        self.once_behind(&[], command).await
    }

    /// The same for a command behind others that have no effect without it, such as `EXEC`.
    pub(crate) async fn once_behind(
        &self,
        ahead: &[Command],
        command: &Command,
    ) -> Result<Value, Error> {
        let deadline = Instant::now() + self.options().call_timeout;
        let Ok(_turn) = timeout_at(deadline, self.lanes().turns.acquire()).await else {
            return Err(Error::Refused("other calls took all turns until the deadline".to_owned()));
        };
        let mut may_begin_again = true;
        loop {
            let Some(mut taken) = self.lane(deadline).await? else {
                let left = deadline.saturating_duration_since(Instant::now());
                let commands = [ahead, std::slice::from_ref(command)].concat();
                let results = self.pipeline_within(&commands, left).await;
                return results.into_iter().try_fold(Value::Null, |_, result| result);
            };
            let Repeated { result, was_unknown, .. } = taken.call(ahead, command, deadline).await;
            match result {
                Ok(value) => {
                    taken.give_back();
                    return Ok(value);
                }
                // Somebody has closed the session, and no attempt can have reached it before.
                Err(Error::Unknown(reply)) if !was_unknown && reply.starts_with(SESSION_ENDED) => {
                    self.lanes().pool().idle.clear();
                    if !std::mem::take(&mut may_begin_again) {
                        return Err(Error::Unknown(reply));
                    }
                }
                Err(Error::Server(reply)) if was_unknown && may_be_refusal(&reply) => {
                    return Err(Error::Unknown(reply));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// As [`call_once`](Self::call_once), with the reply as a `T`.
    ///
    /// # Errors
    /// The same as `call_once`, and [`Error::Mismatch`] if the reply is not a `T`.
    pub async fn query_once<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        T::from_value(self.call_once(command).await?)
    }

    /// After this, no exactly-once call that has failed or was dropped can take effect any more.
    pub(crate) async fn settle(&self) -> Result<(), Error> {
        let doubtful = self.lanes().pool().doubtful.clone();
        for session in doubtful {
            match self.repeat(&Command::new("SESSION.CLOSE").arg(session.to_string())).await.result
            {
                Ok(_) => {}
                Err(Error::Server(text)) if text.starts_with("NOSESSION") => {}
                Err(error) => {
                    return Err(Error::Refused(format!("an earlier call is unsettled: {error}")));
                }
            }
            self.lanes().pool().doubtful.retain(|it| *it != session);
        }
        Ok(())
    }

    /// A lane that lasts beyond `deadline`; `None` if the cluster gives this client none.
    async fn lane(&self, deadline: Instant) -> Result<Option<Taken<'_>>, Error> {
        let needed = clock::now() + self.options().call_timeout + SPARE_TTL / 4;
        let idle = {
            let mut pool = self.lanes().pool();
            if clock::now() < pool.refused_until {
                return Ok(None);
            }
            std::iter::from_fn(|| pool.idle.pop()).find(|lane| lane.end > clock::now())
        };
        if let Some(lane) = idle {
            let mut taken = Taken { client: self, lane, is_given_back: false };
            if lane.end >= needed || taken.renew(deadline).await.is_ok() {
                return Ok(Some(taken));
            }
        }
        match self.open_lane(deadline).await {
            Ok(taken) => Ok(Some(taken)),
            Err(Error::Server(_)) => {
                self.lanes().pool().refused_until = clock::now() + REFUSAL_LASTS;
                Ok(None)
            }
            // The caller's command was not sent.
            Err(error) if error.is_unknown() => {
                Err(Error::Refused(format!("no session could be opened for it: {error}")))
            }
            Err(error) => Err(error),
        }
    }

    async fn open_lane(&self, deadline: Instant) -> Result<Taken<'_>, Error> {
        let open = Command::new("SESSION.OPEN").arg(ttl(self).as_millis().to_string());
        let open = open.arg("NAME").arg(format!("once:{}", label(self)));
        let session = SessionId::from_value(self.repeat_until(&open, deadline).await.result?)?;
        let lane = Lane { session, serial: 1, end: Duration::ZERO };
        let mut taken = Taken { client: self, lane, is_given_back: false };
        // This shows whether the cluster and the user have `SESSION.ONCE`.
        taken.renew(deadline).await?;
        Ok(taken)
    }
}

impl Lanes {
    pub(crate) fn new() -> Self {
        Self { turns: Semaphore::new(ONCE_CALLS_MAX), pool: Mutex::default() }
    }

    fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Taken<'_> {
    async fn call(&mut self, ahead: &[Command], command: &Command, deadline: Instant) -> Repeated {
        let Lane { session, serial, .. } = self.lane;
        let once = Command::new("SESSION.ONCE").arg(session.to_string()).arg(serial.to_string());
        self.lane.serial += 1;
        let commands = Vec::from_iter(ahead.iter().cloned().chain([once.args(command.words())]));
        self.client.repeat_together(&commands, deadline).await
    }

    async fn renew(&mut self, deadline: Instant) -> Result<(), Error> {
        // A kept reply may be that of the first attempt.
        let sent = clock::now();
        let renew = Command::new("SESSION.RENEW").arg(self.lane.session.to_string());
        self.call(&[], &renew, deadline).await.result?;
        self.lane.end = sent + clock::usable(ttl(self.client));
        Ok(())
    }

    fn give_back(mut self) {
        self.is_given_back = true;
        self.client.lanes().pool().idle.push(self.lane);
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        if self.is_given_back {
            return;
        }
        self.client.lanes().pool().doubtful.push(self.lane.session);
        if let Ok(runtime) = Handle::try_current() {
            let client = self.client.clone();
            // If this fails, the session ends with its TTL.
            runtime.spawn(async move { client.settle().await });
        }
    }
}

fn ttl(client: &Client) -> Duration {
    (client.options().call_timeout.min(SESSION_TTL_MAX) * 2 + SPARE_TTL).min(SESSION_TTL_MAX)
}

/// Whether this error leaves the serial unused, so that an earlier attempt may still be executed.
fn may_be_refusal(reply: &str) -> bool {
    let code = reply.split(' ').next();
    matches!(code, Some("MISMATCH" | "NOSCRIPT" | "OOM" | "SERIAL" | "TRYAGAIN"))
}
