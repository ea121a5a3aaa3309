//! A lock that is held: its signal of loss, its guarded commands and its release.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use warlock_resp::Value;

use super::hold::Hold;
use super::reporter::Reporter;
use super::request::Request;
use super::{Lock, Mode};
use crate::claims::Token;
use crate::client::Client;
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::reply::FromValue;
use crate::session::{End, Grant, GrantValues};

/// A lock that is held, and knows how long it may be relied on.
///
/// When it is dropped the lock is released in the background. Call [`release`](Self::release)
/// before the program exits, or other clients must wait for the TTL of its session.
#[must_use = "a guard that is dropped releases its lock"]
pub struct Guard {
    pub(super) request: Request,
    pub(super) mode: Mode,
    /// Whether the guard is for a job that runs once, whose success needs a commit.
    pub(super) is_job: bool,
    token: Token,
    hold: Arc<Hold>,
    reporter: Option<Reporter>,
}

impl Guard {
    /// Creates the guard of a grant. `requested` is when the wait began, by `clock::now`.
    pub(super) fn new(
        lock: &Lock,
        mut request: Request,
        grant: Grant,
        requested: Duration,
    ) -> Self {
        request.token = Some(grant.token);
        let hold = Arc::new(Hold {
            core: Arc::clone(&request.core),
            status: request.status.clone(),
            token: grant.token,
            end: lock.max_hold.map(|limit| grant.time + limit),
            loss: OnceLock::new(),
        });
        let hook = request.core.client.lock_hook();
        let reporter = hook.map(|hook| Reporter::begin(hook, &hold, &lock.name, requested));
        let (mode, is_job, token) = (lock.mode, lock.period.is_some(), grant.token);
        Self { request, mode, is_job, token, hold, reporter }
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock was already lost. After any other error the session keeps
    /// trying.
    pub async fn release(self) -> Result<(), Error> {
        self.release_as(None).await
    }

    /// Releases the lock like [`release`](Self::release), with a reason of 1 to 1,024 bytes for the
    /// lock's history.
    ///
    /// # Errors
    /// As for `release`; [`Error::Server`] for a reason of another length, which is left out.
    pub async fn release_with_reason(self, reason: &str) -> Result<(), Error> {
        self.release_as(Some(reason)).await
    }

    /// Marks the guard as lost, so that the history shows its release as `overdue`. Only for
    /// Warlock's own programs, which stop their work before the longest hold has passed.
    #[doc(hidden)]
    pub fn mark_overdue(&self) {
        self.hold.loss.get_or_init(|| (Loss::HeldTooLong, String::new()));
    }

    /// The fencing token. Hand it to whatever the lock protects.
    #[must_use]
    pub const fn token(&self) -> Token {
        self.token
    }

    /// How much longer the lock is held without another renewal, unless it is force-released; zero
    /// if it is lost. Sends no request.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.hold.left().map(|(left, _)| left).unwrap_or_default()
    }

    /// Whether any time [remains](Self::remaining). Once it is `false`, it stays so.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.hold.left().is_ok()
    }

    /// Completes when the lock must not be relied on any more. Safe to cancel.
    pub async fn lost(&self) -> Loss {
        self.ending(Duration::ZERO).await
    }

    /// Completes like [`lost`](Self::lost), but as soon as no more than `margin` remains. Use it
    /// for work that takes time to stop. More than half of the TTL remains while renewals succeed.
    pub async fn ending(&self, margin: Duration) -> Loss {
        self.hold.ending(margin).await
    }

    /// Describes a loss of this lock with its cause, as far as that is known: the user who forced
    /// it and the reason, the login that was refused, or the nodes that did not answer.
    #[must_use]
    pub fn explain(&self, loss: Loss) -> String {
        self.hold.explain(loss)
    }

    /// Executes a command only if the lock is held at that moment. Pauses of this process and
    /// errors of its clock do not affect this check. A [read](Client::is_read) takes no round of
    /// the log, and no earlier exactly-once call that has failed takes effect after it.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock is not held; else as for [`Client::query`].
    pub async fn query<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        self.require_held()?;
        if self.client().is_read(command).await? {
            return self.read(command).await;
        }
        self.conclude(self.client().call(&self.guarded_write(command)?).await).await
    }

    /// Executes a command like [`query`](Self::query), and repeats it until its outcome is known,
    /// as [`Client::call_once`] does.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock is not held; else as for [`Client::query_once`].
    pub async fn query_once<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        self.require_held()?;
        let client = self.client();
        if client.is_read(command).await? {
            return self.read(command).await;
        }
        let guarded = self.guarded_write(command)?;
        let reply = self.request.core.calls.call(client, &guarded, client.deadline()).await;
        self.conclude(reply).await
    }

    /// Checks with the cluster that the lock is held.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock is not held; else as for [`Client::call`].
    pub async fn check(&self) -> Result<(), Error> {
        match self.client().repeat(&self.command("LOCK.CHECK")).await.result {
            Err(error) if error.code() == Some("FENCED") => Err(self.fenced().await),
            result => result.map(drop),
        }
    }

    pub(super) async fn read<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        let (client, deadline) = (self.client(), self.client().deadline());
        self.require_held()?;
        client.unsettled().settle(client, deadline).await?;
        self.conclude(client.repeat_until(&self.guarded(command)?, deadline).await.result).await
    }

    /// Removes the reply to `command` from the values that came with the grant, if it is there.
    pub(super) fn take_value(&self, command: &Command) -> Option<Value> {
        let mut arguments = command.words().skip(1);
        let is_get = self.request.wants_values && command.starts_with(&["GET"]);
        let key = arguments.next().filter(|_| is_get && arguments.next().is_none())?;
        let mut value = None;
        self.request.status.send_if_modified(|status| {
            let is_own = status.grant().is_some_and(|grant| grant.token == self.token);
            value = status.values.take(key).filter(|_| is_own);
            false
        });
        value
    }

    pub(super) fn client(&self) -> &Client {
        &self.request.core.client
    }

    /// Fails if the guard is lost. After the longest hold, the cluster itself would still execute
    /// commands for a while.
    pub(super) fn require_held(&self) -> Result<(), Error> {
        self.hold.left().map(drop).map_err(Error::Lost)
    }

    /// Records that the cluster has refused this guard's own token, and returns the loss.
    pub(super) async fn fenced(&self) -> Error {
        self.await_events().await;
        let end = End { token: self.token, loss: Loss::Revoked, cause: String::new() };
        self.request.status.send_modify(|status| status.enter_end(end));
        Error::Lost(self.hold.left().err().unwrap_or(Loss::Revoked))
    }

    /// Waits until the stream has delivered all events of the lock so far, if it can.
    async fn await_events(&self) {
        if self.is_held() {
            let _unknown = self.request.core.synchronize(self.client().deadline()).await;
        }
    }

    /// The result of a guarded command, whose `FENCED` may be about another token.
    async fn conclude<T: FromValue>(&self, reply: Result<Value, Error>) -> Result<T, Error> {
        if reply.as_ref().is_err_and(|error| error.code() == Some("FENCED")) {
            self.await_events().await;
            self.require_held()?;
        }
        T::from_value(reply.map_err(|error| self.request.core.note(error))?)
    }

    async fn release_as(mut self, reason: Option<&str>) -> Result<(), Error> {
        let held = self.require_held();
        // Any other lost lock is released in the background, because no node may answer.
        if held != Err(Error::Lost(Loss::HeldTooLong)) {
            held.clone()?;
        }
        let release = self.release_command().args(reason.into_iter().flat_map(|it| ["REASON", it]));
        self.expect_end();
        let released = self.client().repeat(&release).await;
        let result = match released.result.map_err(Error::or_loss) {
            // The attempt whose reply was lost may be what has ended the grant.
            Err(Error::Lost(Loss::Revoked)) if released.was_unknown => Ok(()),
            result => result.map(drop),
        };
        if let Err(Error::Lost(loss)) = result {
            self.hold.loss.get_or_init(|| (loss, String::new()));
        }
        self.request.is_settled = matches!(result, Ok(()) | Err(Error::Lost(_)));
        held.and(result)
    }

    /// Tells the reporter that the holder is about to end the grant. Call it before the request.
    pub(super) fn expect_end(&self) {
        self.reporter.iter().for_each(Reporter::expect_end);
    }

    fn guarded(&self, command: &Command) -> Result<Command, Error> {
        self.require_held()?;
        Ok(self.command("LOCK.GUARD").append(command))
    }

    /// Guards a write, and discards the values that came with the grant, which it may change.
    fn guarded_write(&self, command: &Command) -> Result<Command, Error> {
        self.request.status.send_modify(|status| status.values = GrantValues::default());
        self.guarded(command)
    }

    fn release_command(&self) -> Command {
        let overdue = (self.hold.left() == Err(Loss::HeldTooLong)).then_some("OVERDUE");
        self.request.core.release(&self.request.name, self.token).args(overdue)
    }

    fn command(&self, name: &str) -> Command {
        Command::new(name).arg(&self.request.name).number(self.token.0)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if !self.request.is_settled {
            let _records_a_loss = self.hold.left();
        }
        // The cluster has said that the grant is over.
        self.request.is_settled |= self.request.status.borrow().end(self.token).is_some();
        if !self.request.is_settled {
            self.request.release = Some(self.release_command());
        }
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, token) = (self.request.name.escape_ascii(), self.token);
        write!(f, "Guard {{ name: \"{name}\", token: {token}, remaining: {:?} }}", self.remaining())
    }
}
