//! Exactly-once calls within one session: each is repeated until the cluster tells its outcome.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use warlock_resp::Value;

use crate::claims::SessionId;
use crate::client::Client;
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::serials::{CallReply, Serials};

/// The calls of one session.
pub(crate) struct Calls {
    pub(crate) session: SessionId,
    serials: watch::Sender<Serials>,
    /// The highest serial that was abandoned with an unknown outcome.
    abandoned: AtomicU64,
    /// The highest value of `lowest` that the cluster has confirmed.
    confirmed: AtomicU64,
    /// Whether the session is lost to its holders, so that no renewal may prolong their locks.
    is_lost: AtomicBool,
}

/// The sessions of a client in which an abandoned call may still be executed.
#[derive(Default)]
pub(crate) struct Unsettled(Mutex<Vec<Arc<Calls>>>);

/// A call that the client waits for.
struct Pending<'a> {
    calls: &'a Arc<Calls>,
    client: &'a Client,
    serial: u64,
    /// Whether an attempt may still be executed.
    is_unknown: bool,
}

impl Calls {
    pub(crate) fn new(session: SessionId) -> Arc<Self> {
        let (serials, abandoned, confirmed, is_lost) = Default::default();
        Arc::new(Self { session, serials, abandoned, confirmed, is_lost })
    }

    /// Executes a command exactly once, and returns its reply.
    pub(crate) async fn call(
        self: &Arc<Self>,
        client: &Client,
        command: &Command,
        deadline: Instant,
    ) -> Result<Value, Error> {
        // No other call has to come first.
        let arguments = Command::new("0").append(command);
        match self.send(client, "SESSION.CALL", &arguments, deadline).await?.pop() {
            Some(Value::Error(text)) => Err(Error::Server(text)),
            reply => Ok(reply.unwrap_or(Value::Null)),
        }
    }

    /// Repeats `name session serial lowest arguments...` until it is decided, and returns the
    /// result. [`Error::Lost`] means that the session is over, and that nothing was executed.
    pub(crate) async fn send(
        self: &Arc<Self>,
        client: &Client,
        name: &str,
        arguments: &Command,
        deadline: Instant,
    ) -> Result<Vec<Value>, Error> {
        let serial = timeout_at(deadline, self.begin()).await.map_err(|_| {
            Error::Refused("too many calls have begun since one that is unanswered".to_owned())
        })?;
        let mut pending = Pending { calls: self, client, serial, is_unknown: true };
        let command = || {
            let command = Command::new(name).number(self.session.0).number(serial);
            Cow::Owned(vec![command.number(self.lowest()).append(arguments)])
        };
        let (mut was_unknown, pause) = (false, client.options().backoff_min);
        let error = loop {
            let repeated = client.repeat_batch(&command, deadline).await;
            was_unknown |= repeated.was_unknown;
            let reply = match repeated.result {
                Ok(reply) => reply,
                Err(Error::Server(text)) => Value::Error(text),
                Err(error) => break error,
            };
            match CallReply::from(reply) {
                CallReply::Decided(result) => {
                    pending.is_unknown = false;
                    return Ok(result);
                }
                CallReply::Repeat { .. } if Instant::now() + pause < deadline => sleep(pause).await,
                CallReply::Repeat { error, .. } => break Error::Refused(error),
                CallReply::Unknown(reply) => break Error::Unknown(reply),
                CallReply::Rejected(reply) => break Error::Server(reply),
            }
        };
        pending.is_unknown = was_unknown || error.is_unknown();
        Err(match error {
            error if error.is_unknown() => error,
            error if was_unknown => Error::Unknown(error.to_string()),
            error => error.or_loss(),
        })
    }

    /// The renewal of the session, which also lets the cluster drop the replies that have arrived.
    pub(crate) fn renewal(&self) -> Command {
        let renew = Command::new("SESSION.RENEW").arg(self.session.to_string());
        renew.arg("LOWEST").number(self.lowest())
    }

    /// Records that the session must not be renewed any more.
    pub(crate) fn lose(&self) {
        self.is_lost.store(true, Ordering::Relaxed);
    }

    fn lowest(&self) -> u64 {
        self.serials.borrow().lowest()
    }

    async fn begin(&self) -> u64 {
        loop {
            let mut serial = None;
            self.serials.send_if_modified(|serials| {
                serial = serials.begin();
                false
            });
            match serial {
                Some(serial) => return serial,
                None => drop(self.serials.subscribe().wait_for(Serials::has_capacity).await),
            }
        }
    }

    /// Makes the cluster refuse every call that was abandoned so far.
    async fn settle(&self, client: &Client, deadline: Instant) -> Result<(), Error> {
        let abandoned = self.abandoned.load(Ordering::SeqCst);
        let mut serials = self.serials.subscribe();
        let earlier = async { drop(serials.wait_for(|it| it.lowest() > abandoned).await) };
        let unanswered = |_| Error::Refused("the calls before it are unanswered".to_owned());
        timeout_at(deadline, earlier).await.map_err(unanswered)?;
        let command = match self.is_lost.load(Ordering::Relaxed) {
            true => Command::new("SESSION.CLOSE").arg(self.session.to_string()),
            false => self.renewal(),
        };
        match client.repeat_until(&command, deadline).await.result.map_err(Error::or_loss) {
            Ok(_) | Err(Error::Lost(Loss::Ended)) => {}
            Err(error) => return Err(error),
        }
        self.confirmed.fetch_max(abandoned + 1, Ordering::SeqCst);
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.confirmed.load(Ordering::SeqCst) > self.abandoned.load(Ordering::SeqCst)
    }
}

impl Unsettled {
    /// Settles all sessions. Afterwards, no exactly-once call that has failed or was dropped can
    /// take effect any more.
    pub(crate) async fn settle(&self, client: &Client, deadline: Instant) -> Result<(), Error> {
        let sessions = self.sessions().clone();
        for calls in sessions {
            let settled = calls.settle(client, deadline).await;
            settled.map_err(|it| Error::Refused(format!("an earlier call is unsettled: {it}")))?;
            self.sessions().retain(|it| !it.is_settled());
        }
        Ok(())
    }

    /// Whether no abandoned call can still take effect.
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions().is_empty()
    }

    fn sessions(&self) -> MutexGuard<'_, Vec<Arc<Calls>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.is_unknown {
            self.calls.abandoned.fetch_max(self.serial, Ordering::SeqCst);
            let mut sessions = self.client.unsettled().sessions();
            if !sessions.iter().any(|it| Arc::ptr_eq(it, self.calls)) {
                sessions.push(Arc::clone(self.calls));
            }
        }
        self.calls.serials.send_modify(|serials| serials.finish(self.serial));
    }
}
