//! `lock` during a rolling upgrade, before feature version 7 is in force. The nodes have no stream
//! of a session yet, so a waiter repeats its request, and a holder checks its lock at each renewal.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use warlock_client::{Client, Command, Error, FromValue, Loss, SessionId, Token, Value};

use super::channel::now;
use super::watchdog::LOOK_EVERY;
use crate::cli::LockRequest;

/// The pause before a request or a failed renewal is repeated.
const REPEAT_PAUSE: Duration = Duration::from_millis(100);

/// A session for one lock.
#[derive(Clone)]
pub(super) struct Session {
    client: Client,
    ttl: Duration,
    id: Option<SessionId>,
}

/// A lock whose session is renewed until this is dropped.
pub(super) struct Grant {
    pub(super) token: Token,
    /// Until when the lock holds, by [`now`], or why it is lost.
    lease: watch::Receiver<Result<Duration, Loss>>,
    hold_end: Duration,
    release: (Client, Command),
    _renewals: JoinSet<()>,
}

impl Session {
    pub(super) const fn new(client: Client, ttl: Duration) -> Self {
        Self { client, ttl, id: None }
    }

    /// Waits for the lock until `end`, by [`now`]. `None` if it is busy.
    pub(super) async fn acquire(
        &mut self,
        request: &LockRequest,
        end: Option<Duration>,
        max_hold: Option<Duration>,
    ) -> Result<Option<Grant>, Error> {
        loop {
            let sent = now();
            let left = end.map(|end| end.saturating_sub(sent));
            let outcome = match self.request(request, left).await {
                Ok(Some(token)) => return Ok(Some(self.hold(request, token, sent, max_hold))),
                Err(error) if code(&error) == Some("NOSESSION") => {
                    self.id = None;
                    continue;
                }
                Err(error) if code(&error).is_some_and(|it| it != "TRYAGAIN") => return Err(error),
                outcome => outcome.map(|_| None),
            };
            if end.is_some_and(|end| now() >= end) {
                return outcome;
            }
            sleep(REPEAT_PAUSE).await;
        }
    }

    /// Ends the session, which also withdraws its request.
    pub(super) async fn close(&self) -> Result<(), Error> {
        let Some(id) = self.id else { return Ok(()) };
        self.client.query(&Command::new("SESSION.CLOSE").arg(id.to_string())).await
    }

    async fn request(
        &mut self,
        request: &LockRequest,
        left: Option<Duration>,
    ) -> Result<Option<Token>, Error> {
        let name = self.client.options().name.clone().unwrap_or_default();
        if self.id.is_none() {
            let open = Command::new("SESSION.OPEN").arg(self.ttl.as_millis().to_string());
            self.id = Some(self.client.query(&open.arg("NAME").arg(&name)).await?);
        }
        let acquire = Command::new("LOCK.ACQUIRE").arg(&request.name);
        let mut acquire =
            acquire.arg(format!("{name}#{}", self.id())).arg("SESSION").arg(self.id());
        acquire = match request.shared {
            true => acquire.arg("SHARED"),
            false => acquire.arg("PERMITS").arg(request.permits.unwrap_or(1).to_string()),
        };
        if left != Some(Duration::ZERO) {
            acquire = acquire.arg("QUEUE").arg(left.map_or(0, |it| it.as_millis() + 1).to_string());
        }
        let reply = self.renew_with(acquire).await?;
        if matches!(reply, Value::Simple(_)) { Ok(None) } else { FromValue::from_value(reply) }
    }

    fn hold(
        &self,
        request: &LockRequest,
        token: Token,
        mut sent: Duration,
        max_hold: Option<Duration>,
    ) -> Grant {
        let command = |name| Command::new(name).arg(&request.name).arg(token.to_string());
        // The clocks of holder and cluster may differ in rate by 5 %.
        let (session, usable, check) = (self.clone(), self.ttl * 19 / 20, command("LOCK.CHECK"));
        let ((end, lease), mut renewals) = (watch::channel(Ok(sent + usable)), JoinSet::new());
        renewals.spawn(async move {
            loop {
                sleep((sent + session.ttl / 3).saturating_sub(now()).max(REPEAT_PAUSE)).await;
                let began = now();
                let outcome = match session.renew_with(check.clone()).await {
                    _ if now() >= sent + usable => Err(Loss::Unconfirmed),
                    Ok(_) => Ok(began + usable),
                    Err(error) if code(&error) == Some("NOSESSION") => Err(Loss::Ended),
                    Err(error) if matches!(code(&error), Some("FENCED" | "NOPERM")) => {
                        Err(Loss::Revoked)
                    }
                    Err(_) => continue,
                };
                sent = began;
                if end.send(outcome).is_err() || outcome.is_err() {
                    return;
                }
            }
        });
        let hold_end = max_hold.map_or(Duration::MAX, |limit| now() + limit);
        let release = (self.client.clone(), command("LOCK.RELEASE"));
        Grant { token, lease, hold_end, release, _renewals: renewals }
    }

    /// Renews the session, and returns the reply to `command`. A node that is slow is left.
    async fn renew_with(&self, command: Command) -> Result<Value, Error> {
        let commands = [Command::new("SESSION.RENEW").arg(self.id()), command];
        let limit = self.ttl / 8 + self.client.round_trip() * 8;
        let replies = self.client.pipeline_within(&commands, limit).await;
        replies.into_iter().try_fold(Value::Null, |_, reply| reply)
    }

    fn id(&self) -> String {
        self.id.map(|id| id.to_string()).unwrap_or_default()
    }
}

impl Grant {
    /// The time that remains, and the loss that ends it.
    pub(super) fn remaining(&self) -> (Duration, Loss) {
        match *self.lease.borrow() {
            Ok(end) if self.hold_end < end => {
                (self.hold_end.saturating_sub(now()), Loss::HeldTooLong)
            }
            Ok(end) => (end.saturating_sub(now()), Loss::Unconfirmed),
            Err(loss) => (Duration::ZERO, loss),
        }
    }

    /// Completes when no more than `margin` remains.
    pub(super) async fn ending(&self, margin: Duration) -> Loss {
        loop {
            match self.remaining() {
                (left, _) if left > margin => sleep((left - margin).min(LOOK_EVERY)).await,
                (_, loss) => return loss,
            }
        }
    }

    pub(super) async fn release(self) -> Result<(), Error> {
        self.release.0.query(&self.release.1).await
    }
}

/// The code of an error reply. The other errors are failures of nodes or of the network.
fn code(error: &Error) -> Option<&str> {
    let Error::Server(text) = error else { return None };
    text.split(' ').next()
}
